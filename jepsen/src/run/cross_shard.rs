//! The suite that runs cross-shard transactions under every fault.

use super::suite::{Job, job};

/// Timeouts that let abandoned locks be released, and lock waits end, before a client gives up.
pub(super) const SETTINGS: &[(&str, &str)] =
    &[("shards.transaction_timeout_ms", "1000"), ("shards.lock_wait_ms", "4000")];

const WORKLOADS: [&str; 3] = ["append-cross", "bank-cross", "queue-cross"];
/// These run only under the first three combinations of faults.
const VARIANTS: [&str; 2] = ["lua-cross", "blocking-cross"];

const FAULTS: &[&[&str]] = &[
    &["split", "shard-move", "partition", "kill"],
    &["balance", "handover", "pause"],
    &["failover", "delay", "client-reset"],
    &["power", "torn-tail"],
    &["snapshot", "term"],
    &["clock", "outage"],
    &["clock-ahead", "loss", "slow", "cpu"],
    &["fsync-error", "slow-fsync"],
    &["disk-hang", "crawl"],
    &["disk-low"],
    &["disk-full"],
    &["wipe", "replace"],
    &["member"],
    &["transfer", "client-cut", "costly"],
    &["move", "twin", "memory"],
    &["upgrade"],
    &["zone-lost"],
    &["node-lost"],
    &["replica-damaged"],
    &["recover"],
];

/// The variants, then three passes over all faults. The workloads rotate, so each pass uses all of them.
pub fn suite() -> Vec<Job> {
    let mut jobs = Vec::new();
    for workload in VARIANTS {
        jobs.extend(FAULTS[..3].iter().copied().map(|faults| run(workload, faults)));
    }
    for pass in 0..WORKLOADS.len() {
        let pairs = WORKLOADS.into_iter().cycle().skip(pass).zip(FAULTS.iter().copied());
        jobs.extend(pairs.map(|(workload, faults)| run(workload, faults)));
    }
    jobs
}

fn run(workload: &'static str, faults: &'static [&'static str]) -> Job {
    // A node leaves only after its replicas have moved.
    let stretch = if faults.contains(&"member") { 3 } else { 1 };
    Job { stretch, ..job(workload, faults, 5, 30 + 15 * faults.len() as u64).sharded() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Row;
    use std::collections::BTreeSet;

    #[test]
    fn each_workload_meets_every_fault() {
        let jobs = suite();
        assert!(jobs.iter().all(|job| Row::named(job.workload).is_some_and(Row::spans_shards)));
        for workload in WORKLOADS {
            let own = jobs.iter().filter(|job| job.workload == workload);
            let met = BTreeSet::from_iter(own.flat_map(|job| job.nemeses));
            assert_eq!(met, BTreeSet::from_iter(crate::nemesis::names()), "{workload}");
        }
    }
}
