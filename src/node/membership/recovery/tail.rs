//! Applies the log entries that a data shard's survivor does not know to be committed.
//!
//! A lost leader may have acknowledged any of them, but a later leader may also have overwritten them. That is
//! acceptable for the slots that are being recovered. It must not affect slots that now belong to other shards.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use raft::{Committed, ShardId};
use tokio::task::spawn_blocking;

use talus_base::identity::Roster;
use talus_replication::keyspace::split;
use talus_server::Replica;

/// Applies the log of a shard that is recovered with the slots before `end`.
///
/// A split at or above `end` never copies data to a child. If it is at the first slot of one of `descendants`, it only
/// narrows the parent. Otherwise, neither it nor any later entry is applied.
pub(super) async fn commit(
    replica: &Replica,
    roster: &Arc<Roster>,
    end: u16,
    descendants: &BTreeSet<u16>,
) -> io::Result<()> {
    let (consensus, member) = (&replica.consensus, replica.consensus.node());
    let foreign = end..replica.current.load().slots().end;
    let log = replica.wal.shard(Roster::log_of(consensus.shard(), member), None).reader();
    let as_split = |entry: &Committed| split::slot_in(entry).map(|at| (entry.index, at));
    let splits = consensus.scan_unapplied(log, as_split).await?;
    let (last, children) = select(&splits, foreign, descendants);
    for first in children {
        // A split leaves a listed child alone, even if it is replayed after a crash. The child's leader fills this
        // empty replica, unless any row of the map omits the member and so removes it.
        let (roster, shard) = (Arc::clone(roster), ShardId::from_slot(first));
        spawn_blocking(move || roster.bear(shard, member, 0, |_| Ok(())).map(drop)).await??;
    }
    consensus.commit_log_up_to(last).await
}

/// The last index to apply, and the children that must be listed first. `splits` are pairs of log index and slot.
fn select(
    splits: &[(u64, u16)],
    foreign: Range<u16>,
    descendants: &BTreeSet<u16>,
) -> (u64, Vec<u16>) {
    let mut children = Vec::new();
    for (index, at) in splits.iter().filter(|(_, at)| foreign.contains(at)) {
        if !descendants.contains(at) {
            return (index - 1, children);
        }
        children.push(*at);
    }
    (u64::MAX, children)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_split_of_the_recovered_slots_copies_data() {
        let of = |splits: &[(u64, u16)]| select(splits, 100..300, &[100, 200].into());
        assert_eq!(of(&[(7, 99)]), (u64::MAX, vec![]), "within the recovered slots");
        assert_eq!(of(&[(7, 300)]), (u64::MAX, vec![]), "void");
        assert_eq!(of(&[(7, 200), (9, 100)]), (u64::MAX, vec![200, 100]));
        assert_eq!(of(&[(7, 200), (9, 150), (11, 100)]), (8, vec![200]), "overwritten");
        assert_eq!(select(&[(7, 100)], 100..300, &BTreeSet::new()), (6, vec![]));
    }
}
