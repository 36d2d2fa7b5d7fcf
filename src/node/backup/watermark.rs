//! Publishes the watermarks of the shards that this node leads, in one object and without waking an idle shard.
//!
//! A leader samples the time and then the end of its log, which has every write acknowledged by that time. The sample
//! becomes a watermark when the archive has reached it.

use std::time::Duration;

use raft::{NodeId, ShardId};

use talus_backup::{Error, Repository, Result, Watermark};
use talus_server::Replica;

/// How long a node repeats a watermark that it no longer renews. The next leader may not reach the location.
const RETENTION_MS: u64 = 3_600_000;

/// A future watermark.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    index: u64,
    time_ms: u64,
}

impl Sample {
    /// Samples a leader. The time goes back to its last contact with a quorum, because it may have been deposed since.
    pub fn of(replica: &Replica) -> Option<Self> {
        let (consensus, now_ms) = (&replica.consensus, replica.packer.now_ms());
        let (last_log, voters) =
            consensus.glance(|it| it.is_leader().then(|| (it.last_log, it.voters.clone())))?;
        let silence = |id: &NodeId| match *id == consensus.node() {
            true => Some(Duration::ZERO),
            false => consensus.silence_of(*id),
        };
        let mut silences = Vec::from_iter(voters.iter().filter_map(silence));
        silences.sort();
        let age_ms = silences.get(voters.len() / 2)?.as_millis() as u64;
        let index = last_log.max(consensus.applied());
        Some(Self { index, time_ms: now_ms.saturating_sub(age_ms + 1) })
    }

    /// The watermark, if the sample has been applied and `archived` covers it.
    pub fn confirm(self, replica: &Replica, archived: u64) -> Option<Watermark> {
        let Self { index, time_ms } = self;
        // The slots are read last, because the sampled log may include a split.
        (index <= archived.min(replica.consensus.applied())).then(|| Watermark {
            slots: replica.current.load().slots(),
            index,
            time_ms,
        })
    }
}

/// The watermarks of this node.
#[derive(Default)]
pub(super) struct Publisher {
    /// None until those of the previous process have been read.
    published: Option<Vec<Watermark>>,
    /// Why the last attempt failed.
    pub error: Option<Error>,
}

impl Publisher {
    /// Publishes new watermarks. If all shards are idle, that happens only when `is_idle_turn` is set.
    pub async fn publish(
        &mut self,
        to: &Repository,
        node: NodeId,
        new: Vec<Watermark>,
        is_idle_turn: bool,
    ) {
        if new.is_empty() {
            self.error = None;
        } else if is_idle_turn || self.error.is_some() || !new.iter().all(|it| self.is_idle(it)) {
            self.error = self.write(to, node, new).await.err();
        }
    }

    fn is_idle(&self, new: &Watermark) -> bool {
        self.published.iter().flatten().any(|old| old.slots == new.slots && old.index == new.index)
    }

    async fn write(&mut self, to: &Repository, node: NodeId, new: Vec<Watermark>) -> Result<()> {
        // A directory that has been moved away must not be recreated.
        if to.archive(ShardId::SYSTEM).span().await?.is_none() {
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

    #[test]
    fn a_watermark_stays_until_it_is_renewed_or_old() {
        let mark = |slots, time_ms| Watermark { slots, index: 1, time_ms };
        let old = vec![mark(0..8, 20), mark(0..4, 30), mark(8..9, 9)];
        let new = mark(0..4, RETENTION_MS + 10);
        assert_eq!(merge(old, vec![new.clone()]), [mark(0..8, 20), new]);
    }
}
