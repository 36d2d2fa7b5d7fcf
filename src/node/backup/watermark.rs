//! Publishes the watermarks of the shards that this node leads, in one object and without waking an idle shard.
//!
//! A leader samples the time and then the end of its log. It then asks the other voters for their votes, with one request
//! per node. If a quorum still votes for it, no successor had been elected at the sampled time, so its log had every write
//! acknowledged by then. The sample becomes a watermark in a later round of the archiver, if the archive has reached it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft::{Ballot, NodeId, ShardId, node_of};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::api::orders::{self, Order};
use talus_backup::{Error, Repository, Result, Watermark};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_server::{Replica, Shards};

/// How long a node repeats a watermark that it no longer renews. The next leader may not reach the location.
const RETENTION_MS: u64 = 3_600_000;
/// How long one stalled replica may delay the watermarks of the others.
const BALLOT_MAX: Duration = Duration::from_secs(1);

/// A shard, one of its members, and that member's [vote](Ballot::vote).
type Vote = (u32, NodeId, (u64, NodeId));

/// A future watermark.
struct Sample {
    shard: ShardId,
    time_ms: u64,
    ballot: Ballot,
}

impl Sample {
    /// Samples a replica that believes that it leads.
    async fn of(replica: Arc<Replica>) -> Option<Self> {
        let (consensus, time_ms) = (&replica.consensus, replica.packer.now_ms().saturating_sub(1));
        let ballot = timeout(BALLOT_MAX, consensus.ballot()).await.ok()??;
        let leads = ballot.is_elected && ballot.vote.1 == consensus.node();
        leads.then_some(Self { shard: consensus.shard(), time_ms, ballot })
    }

    /// Whether votes that were read after the sample prove that its leader had no successor.
    fn has_quorum(&self, votes: &BTreeSet<Vote>) -> bool {
        let vote = self.ballot.vote;
        let agrees = |id: &&NodeId| **id == vote.1 || votes.contains(&(self.shard.0, **id, vote));
        self.ballot.voter_sets.iter().all(|set| 2 * set.iter().filter(agrees).count() > set.len())
    }

    /// The watermark, if the sampled log has been applied and archived.
    fn watermark(&self, shards: &Shards, archived: &BTreeMap<ShardId, u64>) -> Option<Watermark> {
        let (replica, index) = (shards.replica(self.shard)?, self.ballot.last_log);
        let reached = replica.consensus.applied().min(*archived.get(&self.shard)?);
        // The slots are read last, because the sampled log may include a split.
        let slots = replica.current.load().slots();
        (index <= reached).then_some(Watermark { slots, index, time_ms: self.time_ms })
    }
}

/// The current votes of this node's replicas of some shards.
pub(crate) async fn votes(shards: Arc<Shards>, wanted: Vec<u32>) -> Vec<Vote> {
    let replicas = Vec::from_iter(wanted.into_iter().filter_map(|it| shards.replica(ShardId(it))));
    let read = |replica: Arc<Replica>| async move {
        let ballot = timeout(BALLOT_MAX, replica.consensus.ballot()).await.ok()??;
        Some((replica.consensus.shard().0, replica.consensus.node(), ballot.vote))
    };
    join_all(replicas.into_iter().map(read)).await.into_iter().flatten().collect()
}

/// Samples the shards that this node leads, and keeps the samples that a quorum confirms.
async fn confirmed_samples(shards: Arc<Shards>) -> Vec<Sample> {
    let (system, mut led) = (&*shards.system, shards.replicas());
    led.retain(|replica| replica.leads());
    let sampled = join_all(led.into_iter().map(Sample::of)).await;
    let mut samples = Vec::from_iter(sampled.into_iter().flatten());
    // A recovery replaces a shard without the votes of its old members, but expels their nodes from the system shard.
    if samples.is_empty() || system.consensus.read_index().await.is_err() {
        return Vec::new();
    }
    let mut wanted = BTreeMap::<NodeId, Vec<u32>>::new();
    for sample in &samples {
        for member in sample.ballot.voter_sets.iter().flatten() {
            wanted.entry(node_of(*member)).or_default().push(sample.shard.0);
        }
    }
    wanted.retain(|id, _| *id != system.identity.node && system.consensus.is_present(*id));
    let answers = join_all(wanted.into_iter().map(|(id, shards)| ask(system, id, shards))).await;
    let votes = BTreeSet::from_iter(answers.into_iter().flatten().flatten());
    samples.retain(|sample| sample.has_quorum(&votes));
    samples
}

async fn ask(system: &Replica, id: NodeId, shards: Vec<u32>) -> Option<Vec<Vote>> {
    let node = system.consensus.glance(|it| it.members.get(&id).cloned())?;
    orders::send(system, id, &node, Order::Votes { shards }).await.ok()
}

/// The watermarks of this node.
#[derive(Default)]
pub(super) struct Publisher {
    /// Runs in its own task, so that a slow node does not delay the archives.
    sampling: Option<JoinHandle<Vec<Sample>>>,
    /// None until those of the previous process have been read.
    published: Option<Vec<Watermark>>,
    /// Why the last attempt failed.
    pub error: Option<Error>,
}

impl Publisher {
    /// Alternately starts sampling and publishes the result. `archived` is the last archived index of each shard.
    pub async fn advance(
        &mut self,
        to: &Repository,
        shards: &Arc<Shards>,
        archived: &BTreeMap<ShardId, u64>,
    ) {
        let system = &shards.system;
        // A single log needs no watermarks, so an idle unsharded cluster makes no requests.
        let has_shards = system.current.load().is_split();
        if !has_shards || system.level() < COMPATIBILITY_LEVEL || archived.is_empty() {
            *self = Self::default();
        } else if self.sampling.is_none() {
            self.sampling = Some(tokio::spawn(confirmed_samples(Arc::clone(shards))));
        } else if let Some(task) = self.sampling.take_if(|task| task.is_finished()) {
            let samples = task.await.unwrap_or_default();
            let new =
                Vec::from_iter(samples.iter().filter_map(|it| it.watermark(shards, archived)));
            self.error = self.write(to, system.identity.node, new).await.err();
        }
    }

    async fn write(&mut self, to: &Repository, node: NodeId, new: Vec<Watermark>) -> Result<()> {
        // A directory that has been moved away must not be recreated.
        if new.is_empty() || to.archive(ShardId::SYSTEM).span().await?.is_none() {
            return Ok(());
        }
        let old = match self.published.take() {
            Some(old) => old,
            None => to.watermarks_of(node).await?,
        };
        let all = merge(old, new);
        to.write_watermarks(node, &all).await?;
        self.published = Some(all);
        Ok(())
    }
}

/// A parent's watermark from before a split stays, because it also covers the child.
fn merge(mut old: Vec<Watermark>, new: Vec<Watermark>) -> Vec<Watermark> {
    let oldest_ms = new.iter().map(|it| it.time_ms).min().unwrap_or(0).saturating_sub(RETENTION_MS);
    old.retain(|old| old.time_ms >= oldest_ms && new.iter().all(|it| it.slots != old.slots));
    old.extend(new);
    old
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_confirmed(voter_sets: &[&[NodeId]], votes: &[Vote]) -> bool {
        let voter_sets = voter_sets.iter().map(|set| set.iter().copied().collect()).collect();
        let ballot = Ballot { vote: (7, 1), is_elected: true, last_log: 9, voter_sets };
        let sample = Sample { shard: ShardId(1), time_ms: 1000, ballot };
        sample.has_quorum(&votes.iter().copied().collect())
    }

    #[test]
    fn a_deposed_leader_gets_no_watermark_although_its_voters_answer() {
        let with = |votes: &[Vote]| is_confirmed(&[&[1, 2, 3]], votes);
        assert!(with(&[(1, 2, (7, 1)), (1, 3, (8, 3))]));
        assert!(!with(&[]));
        assert!(!with(&[(1, 2, (8, 3))]), "a successor in a later term");
        assert!(!with(&[(1, 2, (7, 3))]), "a successor in the same term");
        assert!(!with(&[(9, 2, (7, 1))]), "a vote in another shard");
        assert!(!with(&[(1, raft::member_id(2, 1), (7, 1))]), "another replica on the same node");
    }

    #[test]
    fn every_voter_set_needs_a_majority() {
        let joint: [&[NodeId]; 2] = [&[1, 2, 3], &[2, 3, 4]];
        assert!(!is_confirmed(&joint, &[(1, 2, (7, 1))]));
        assert!(is_confirmed(&joint, &[(1, 2, (7, 1)), (1, 4, (7, 1))]));
        assert!(is_confirmed(&[&[1]], &[]));
    }

    #[test]
    fn a_watermark_stays_until_it_is_renewed_or_old() {
        let mark = |slots, time_ms| Watermark { slots, index: 1, time_ms };
        let old = vec![mark(0..8, 20), mark(0..4, 30), mark(8..9, 9)];
        let new = mark(0..4, RETENTION_MS + 10);
        assert_eq!(merge(old, vec![new.clone()]), [mark(0..8, 20), new]);
    }
}
