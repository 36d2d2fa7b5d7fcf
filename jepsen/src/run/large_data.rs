//! Runs with ten times as much data as the nodes' memory budget.
//!
//! The data is loaded before the workload. During the faults, one client per node reads and rewrites
//! it, which evicts the workload's rows from the caches and keeps compactions running. Each value
//! follows from its key, so any reply can be checked without a history.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::{ChaCha8Rng, SmallRng};
use rand::{RngExt, SeedableRng};

use super::suite::{Job, job};
use crate::check::{Finding, Verdict};
use crate::client::seat::{Addresses, Seat};
use crate::client::{Reply, Trouble};
use crate::cluster::Cluster;
use crate::wait::retry_for;

/// The suite `large-data`.
pub const SUITE: &[Job] = &[
    job("append", &["kill", "partition"], 3, 60),
    job("set", &["power"], 3, 60),
    job("register", &["snapshot", "partition"], 3, 60),
    job("bank", &["power", "partition"], 3, 60),
    job("stream", &["snapshot", "kill"], 3, 60),
    job("ttl", &["kill", "partition"], 3, 60),
    job("append-lua", &["power", "snapshot"], 3, 60),
    job("queue", &["kill", "partition"], 3, 60).sharded(),
];

/// The smallest memory budget that a node accepts. The harness's usual one-megabyte log and snapshot
/// rate are meant for kilobytes of data.
pub(super) const SETTINGS: &[(&str, &str)] = &[
    ("storage.memory_bytes", "32mb"),
    ("storage.memtable_bytes", "32mb"),
    ("raft.snapshot_log_bytes", "32mb"),
    ("raft.snapshot_bytes_per_s", "0"),
];
const MEMORY_BYTES: u64 = 32 << 20;
const VALUE_BYTES: usize = 4000;
/// Keys per request.
const BATCH: u64 = 50;
const BATCHES: u64 = (10 * MEMORY_BYTES).div_ceil(BATCH * VALUE_BYTES as u64);
/// Each node reads about as much as its row cache holds in five seconds.
const CHURN_PAUSE: Duration = Duration::from_millis(100);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const CHECKER: &str = "large-data";

fn numbers(batch: u64) -> Range<u64> {
    batch * BATCH..(batch + 1) * BATCH
}

fn key(number: u64) -> String {
    format!("preloaded:{number}")
}

/// Incompressible, so that the files are as large as the data.
fn value(number: u64) -> Vec<u8> {
    let mut value = vec![0; VALUE_BYTES];
    SmallRng::seed_from_u64(number).fill(&mut value[..]);
    value
}

fn write(seat: &mut Seat<'_>, numbers: impl Iterator<Item = u64>) -> Result<(), Trouble> {
    let mut request = vec![b"MSET".to_vec()];
    request.extend(numbers.flat_map(|number| [key(number).into_bytes(), value(number)]));
    seat.redis()?.write(&request)?.expect_ok()
}

fn read(seat: &mut Seat<'_>, batch: u64) -> Result<Reply, Trouble> {
    let mut request = vec!["MGET".to_owned()];
    request.extend(numbers(batch).map(key));
    seat.redis()?.read(&request)
}

fn compare(node: u32, batch: u64, reply: Reply) -> Result<(), String> {
    let values = reply.elements(BATCH as usize).map_err(|why| format!("node {node}: {why}"))?;
    match numbers(batch).zip(values).find(|(number, it)| *it != Reply::Bulk(value(*number))) {
        None => Ok(()),
        Some((number, Reply::Nil)) => Err(format!("node {node} has lost {}", key(number))),
        Some((number, _)) => Err(format!("node {node} has a wrong value for {}", key(number))),
    }
}

/// Writes all keys, through each node in turn so that none falls behind.
pub(super) fn load(addresses: &Addresses) -> Result<(), String> {
    let mut seats: Vec<_> = (1..=addresses.nodes()).map(|it| Seat::pinned(addresses, it)).collect();
    (0..BATCHES).try_for_each(|batch| {
        let seat = &mut seats[(batch % u64::from(addresses.nodes())) as usize];
        retry_for(RETRY_TIMEOUT, || write(seat, numbers(batch)))
            .map_err(|why| format!("cannot load the data: {why}"))
    })
}

/// Reads and rewrites random keys until the load is `over`. Requests may fail, but replies must be right.
pub(super) fn churn(mut seat: Seat<'_>, seed: u64, over: &AtomicBool) -> Result<(), String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed ^ u64::from(seat.node()));
    while !over.load(Ordering::SeqCst) {
        let batch = rng.random_range(0..BATCHES);
        match read(&mut seat, batch) {
            Ok(reply) => {
                compare(seat.node(), batch, reply)?;
                // Only a key that was just verified is rewritten, so the write cannot hide a loss.
                let _ = write(&mut seat, numbers(batch).take(1));
            }
            Err(impossible @ Trouble::Impossible(_)) => return Err(impossible.to_string()),
            Err(_) => {}
        }
        std::thread::sleep(CHURN_PAUSE);
    }
    Ok(())
}

/// Reads every key on every node.
pub(super) fn verify(cluster: &Cluster, addresses: &Addresses) -> Result<Finding, String> {
    for node in 1..=addresses.nodes() {
        let mut seat = Seat::pinned(addresses, node);
        for batch in 0..BATCHES {
            let reply = retry_for(RETRY_TIMEOUT, || read(&mut seat, batch));
            compare(node, batch, reply.map_err(|why| format!("cannot read the data: {why}"))?)?;
        }
    }
    let bytes = cluster.metric(1, "talus_store_file_bytes").map_err(|why| why.to_string())?;
    let summary = format!("{} keys are intact, {:.0} MB in files", BATCHES * BATCH, bytes / 1e6);
    Ok(Finding::new(CHECKER, Verdict::Valid, summary))
}

pub(super) fn violation(problem: String) -> Finding {
    Finding::new(CHECKER, Verdict::Invalid, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_wrong_values_are_reported() {
        let with_first = |first| {
            let rest = numbers(1).skip(1).map(|number| Reply::Bulk(value(number)));
            compare(2, 1, Reply::Array([first].into_iter().chain(rest).collect()))
        };
        assert_eq!(with_first(Reply::Bulk(value(50))), Ok(()));
        assert_eq!(with_first(Reply::Nil), Err("node 2 has lost preloaded:50".into()));
        let wrong = with_first(Reply::Bulk(value(51)));
        assert_eq!(wrong, Err("node 2 has a wrong value for preloaded:50".into()));
        assert!(compare(2, 1, Reply::Array(Vec::new())).is_err());
    }
}
