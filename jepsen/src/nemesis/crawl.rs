//! A follower that crawls: connected and answering, but far slower than the log grows.
//!
//! The leader may keep four times `raft.log_keep_bytes` for it, and no more. So an entry that has more
//! than that behind it must be purged soon, whether the follower has got it or not. Of shards, one is written to,
//! and leader and follower are its.

use std::time::Duration;

use super::effect::{Installed, Outcome, resolve};
use super::fault::Who;
use super::{ballast, links};
use crate::client::Trouble;
use crate::cluster::{Cluster, Problem};
use crate::wait::retry_for;

/// How long a snapshot and a purge may take that are due.
const PURGE_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(250);
/// The hash tag of what is written, and its slot.
const TAG: (&str, u16) = ("{b}", 3300);

pub(super) fn crawl<'a>(cluster: &'a Cluster, who: &Who, bytes_per_s: u64) -> Installed<'a> {
    cluster.wait_until_well()?;
    let shard = cluster.shard_of(TAG.1);
    let leads = leader(cluster, shard)?;
    let kept = kept_bytes(cluster, leads).map_err(|trouble| Problem::new("crawl", trouble))?;
    let mut followers = cluster.voters_in(shard);
    followers.retain(|node| *node != leads);
    // The node itself, or the next one that follows.
    let follower = |node| followers.iter().find(|it| **it >= node).or(followers.first()).copied();
    let slow = Who::Nodes(resolve(cluster, who)?.into_iter().filter_map(follower).collect());
    Ok(links::slow(cluster, &slow, bytes_per_s)?.driven(move |until| {
        let mut outcome = Err(Problem::new("crawl", "there was no time for it"));
        while until.sleep(PAUSE) {
            match outrun(cluster, shard, 4 * kept, || until.lasts()) {
                Ok(index) => outcome = Ok(expect_purge(cluster, shard, index)?),
                Err(problem) => outcome = outcome.or(Err(problem)),
            }
        }
        outcome
    }))
}

fn leader(cluster: &Cluster, shard: Option<u16>) -> Result<u32, Problem> {
    cluster.leader_in(shard).ok_or_else(|| Problem::new("leader", "nobody leads now"))
}

fn kept_bytes(cluster: &Cluster, node: u32) -> Result<usize, Trouble> {
    let [_name, bytes] = cluster.command(node, &["CONFIG", "GET", "repl-backlog-size"])?.tuple()?;
    Ok(bytes.some_number()?.unsigned_abs() as usize)
}

/// Writes until an entry that the follower cannot have yet has more than `bytes` behind it. Its index.
fn outrun(
    cluster: &Cluster,
    shard: Option<u16>,
    bytes: usize,
    lasts: impl Fn() -> bool,
) -> Result<f64, Problem> {
    let leader = leader(cluster, shard)?;
    ballast::pour_at(cluster, leader, TAG.0)?;
    let index = cluster.metric_in(shard, leader, "last_log_index")?;
    for _ in 0..=bytes.div_ceil(ballast::BYTES) {
        if !lasts() {
            return Err(Problem::new("crawl", "there was no time to outrun the follower"));
        }
        ballast::pour_at(cluster, leader, TAG.0)?;
    }
    // Only what a snapshot holds can go.
    cluster.snapshot(leader).map(|()| index)
}

fn expect_purge(cluster: &Cluster, shard: Option<u16>, index: f64) -> Outcome {
    retry_for(PURGE_MAX, || {
        let leader = leader(cluster, shard)?;
        let purged = cluster.metric_in(shard, leader, "purged_index")?;
        (purged >= index).then_some(()).ok_or_else(|| {
            let what = format!("keeps its log from {purged} on for a follower that crawls");
            Problem::impossible(format!("node {leader} {what}, although {index} is too old"))
        })
    })
}
