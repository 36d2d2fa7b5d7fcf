//! What the host of replicas and the leader of a shard decide. Nothing is changed here and nothing waited for.
//!
//! Invariants
//! * No replica begins empty while an older one at its node has its first slot: that may yet bear it, which spares a
//!   copy. Unless the older one is stalled, for then the child may need this vote.
//! * Only a row that is later than the one which made a replica can end it.
//! * A shard that is not settled neither splits nor changes its members.
//! * A damaged member is removed only if the undamaged voters are a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft::{Consensus, NodeId, ShardId, Status, node_of};
use storage::{SLOTS, Store};

use talus_base::identity::{Listed, Roster, SetAside};
use talus_replication::keyspace::Keyspace;
use talus_replication::keyspace::shard::Common;
use talus_server::damage::checked;
use talus_server::shards::map::{Map, Move, Row};

/// A size is told anew when it has changed by so many bytes, and by a quarter.
const BYTES_TOLD_MIN: u64 = 1 << 20;

/// The next thing to do for a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Take over the users, functions and limits of the system shard.
    Adopt,
    /// End the last split.
    Settle,
    /// Give the slots from this one on to a child.
    Split(u16),
    /// A learner at this node.
    Add(NodeId),
    /// A vote for this member.
    Promote(NodeId),
    /// The second member for the first.
    Replace(NodeId, NodeId),
    /// This member goes.
    Remove(NodeId),
}

/// The replica that a row gives a node, if that is to begin empty now. `stores` are those of the replicas that are open there;
/// one `is_stalled` if it has had no leader for long.
pub fn missing(
    node: NodeId,
    first: u16,
    row: &Row,
    roster: &Roster,
    stores: impl FnOnce() -> BTreeMap<ShardId, Arc<Store>>,
    is_stalled: impl Fn(ShardId) -> bool,
) -> Option<Listed> {
    let member = row.member_at(node).filter(|it| roster.admits(ShardId::from_slot(first), *it))?;
    if roster.quarantine.unfit().contains(&first) {
        return None;
    }
    let stores = stores();
    let may_bear = |(shard, store): (&ShardId, &Arc<Store>)| {
        store.applied().is_some() && store.slots().contains(&first) && !is_stalled(*shard)
    };
    // One that is yet to be opened may, too. It is looked for last, for it may have been born just now.
    let is_closed = |(shard, it): &(ShardId, Listed)| {
        !stores.contains_key(shard) && !roster.is_set_aside(*shard, it.member)
    };
    let is_free = !stores.iter().any(may_bear) && !roster.running().iter().any(is_closed);
    is_free.then_some(Listed { member, since: row.version, is_removed: false })
}

/// Whether a map says that a replica has left its shard.
pub fn is_removed(map: &Map, shard: ShardId, listed: Listed) -> bool {
    let names =
        |row: &Row| row.voters.contains(&listed.member) || row.learners.contains(&listed.member);
    let row = shard.first_slot().and_then(|first| map.rows.get(&first));
    row.is_some_and(|row| row.version > listed.since && !names(row))
}

/// The voters of shard `first` that are neither damaged nor `member`.
fn healthy_others(map: &Map, first: u16, member: NodeId) -> Vec<NodeId> {
    let is_damaged = |id: &NodeId| map.plan.damaged.get(&first).is_some_and(|it| it.contains(id));
    let voters = map.rows.get(&first).into_iter().flat_map(|row| &row.voters);
    voters.copied().filter(|id| *id != member && !is_damaged(id)).collect()
}

/// Whether shard `first` lacks a majority of undamaged, reachable voters without the voter `member`.
pub(super) fn is_needed(
    map: &Map,
    first: u16,
    member: NodeId,
    is_down: impl Fn(NodeId) -> bool,
) -> bool {
    let mut working = healthy_others(map, first, member);
    working.retain(|id| !is_down(node_of(*id)));
    let row = map.rows.get(&first);
    row.is_some_and(|row| row.voters.contains(&member) && 2 * working.len() <= row.voters.len())
}

/// Whether to open a replica that is set aside, which happens at most once per start. It has its log and its vote, and
/// checksums keep it from returning wrong data. A shard without a row may never have had a quorum.
pub(super) fn may_reopen(map: &Map, replica: &SetAside, is_down: impl Fn(NodeId) -> bool) -> bool {
    let &SetAside { first, member, is_new, is_diverged, .. } = replica;
    let is_wanted = !map.rows.contains_key(&first) || is_needed(map, first, member, is_down);
    is_wanted && !is_new && !is_diverged
}

/// Whether a shard is back to its former number of healthy voters, or to `wanted`, without a replica that was set aside.
pub(super) fn is_replaced(map: &Map, replica: &SetAside, wanted: usize) -> bool {
    let &SetAside { first, member, since, voters, .. } = replica;
    is_removed(map, replica.shard(), Listed { member, since, is_removed: false })
        && healthy_others(map, first, member).len() >= voters.min(wanted)
}

/// The next damaged member that a leader removes. The planner then restores the number of voters.
fn next_to_remove(status: &Status, damaged: &BTreeSet<NodeId>) -> Option<NodeId> {
    let has_majority = 2 * status.voters.difference(damaged).count() > status.voters.len();
    damaged.iter().copied().find(|id| has_majority && status.members.contains_key(id))
}

/// The row of a shard with data, by a status of its leader; none at others, and while its members change.
pub fn row_of(status: &Status, store: &Store, bytes: Option<u64>) -> Option<Row> {
    let is_steady = status.is_leader() && !status.is_joint() && status.are_members_applied();
    is_steady.then(|| Row {
        version: status.applied,
        end: store.slots().end,
        term: status.term,
        leader: node_of(status.node),
        voters: status.voters.clone(),
        learners: status.learners.clone(),
        bytes,
    })
}

/// Whether the row of the shard from a slot is news to a map.
pub fn is_untold(map: &Map, first: u16, row: Row) -> bool {
    let Some(told) = map.rows.get(&first) else { return true };
    let has_grown = match (told.bytes, row.bytes) {
        (Some(old), Some(new)) => old.abs_diff(new) > BYTES_TOLD_MIN.max(old / 4),
        (old, new) => old != new,
    };
    has_grown || Row { version: told.version, bytes: told.bytes, ..row } != *told
}

/// What the leader of a shard is to do next, by its `own` part in it and its node's part in the `system` shard.
pub fn next_change(
    map: &Map,
    common: &Common,
    store: &Store,
    own: &Consensus<Keyspace>,
    system: &Consensus<Keyspace>,
) -> Option<Change> {
    if !store.is_split() {
        return (!map.plan.splits.is_empty()).then_some(Change::Split(0));
    }
    let slots = store.slots();
    if !store.is_settled() {
        let has_child_led = slots.end == SLOTS || map.rows.contains_key(&slots.end);
        return has_child_led.then_some(Change::Settle);
    }
    if slots.is_empty() {
        return None;
    }
    if checked(store, common.is_news_to(&store.view(0, 0))).ok()? {
        return Some(Change::Adopt);
    }
    if let Some(damaged) = map.plan.damaged.get(&slots.start)
        && let Some(member) = own.glance(|status| next_to_remove(status, damaged))
    {
        return Some(Change::Remove(member));
    }
    let mut for_good: BTreeSet<_> = system.glance(|it| {
        it.members.iter().filter(|(_, node)| node.replica).map(|(id, _)| *id).collect()
    });
    for_good.retain(|node| map.plan.unfit.get(&slots.start).is_none_or(|it| !it.contains(node)));
    // The child would have the learner of a move, too, and send it all the data once more.
    let is_copied = own.glance(|it| it.learners.iter().any(|id| !for_good.contains(&node_of(*id))));
    // From the middle, so that the halves go on side by side.
    let splits = Vec::from_iter(map.plan.splits.range(slots.start + 1..slots.end));
    if let Some(at) = splits.get(splits.len() / 2).filter(|_| !is_copied) {
        return Some(Change::Split(**at));
    }
    let moving = map.plan.move_of(slots.start);
    own.glance(|status| change_of_members(status, moving, &for_good))
}

/// Learners are those of the move, and one at each node that is a learner for good.
fn change_of_members(
    status: &Status,
    moving: Option<Move>,
    for_good: &BTreeSet<NodeId>,
) -> Option<Change> {
    let at = |members: &BTreeSet<NodeId>, node| {
        members.iter().copied().find(|id| Some(node_of(*id)) == node)
    };
    let Move { from, to, .. } = moving.unwrap_or(Move { shard: 0, from: None, to: None });
    let is_wanted = |node: NodeId| Some(node) == to || for_good.contains(&node);
    if let Some(stray) = status.learners.iter().find(|id| !is_wanted(node_of(**id))) {
        return Some(Change::Remove(*stray));
    }
    let is_missing = |node: &&NodeId| !status.members.keys().any(|id| node_of(*id) == **node);
    if let Some(node) = to.iter().chain(for_good).find(is_missing) {
        return Some(Change::Add(*node));
    }
    match (at(&status.voters, from), at(&status.learners, to)) {
        // A sole voter has nobody to hand the lead to before the new one votes.
        (Some(old), Some(new)) if status.voters.len() > 1 => Some(Change::Replace(old, new)),
        (_, Some(new)) => Some(Change::Promote(new)),
        (old, None) => old.map(Change::Remove),
    }
}

#[cfg(test)]
mod tests {
    use raft::{Node, member_id};

    use super::*;

    fn status(voters: &[NodeId], learners: &[NodeId]) -> Status {
        let members = voters.iter().chain(learners).map(|id| (*id, Node::default())).collect();
        let [voters, learners] = [voters, learners].map(|ids| ids.iter().copied().collect());
        Status { voters, learners, members, ..Status::default() }
    }

    #[test]
    fn a_move_goes_on_from_wherever_it_was_left() {
        let (new, moving) = (member_id(4, 7), Some(Move { shard: 0, from: Some(1), to: Some(4) }));
        let next = |voters, learners| {
            change_of_members(&status(voters, learners), moving, &BTreeSet::new())
        };
        assert_eq!(next(&[1, 2, 3], &[]), Some(Change::Add(4)));
        let with_new = [new];
        assert_eq!(next(&[1, 2, 3], &with_new), Some(Change::Replace(1, new)));
        assert_eq!(next(&[1], &with_new), Some(Change::Promote(new)));
        let (both, done) = ([1, 2, 3, new], [2, 3, new]);
        assert_eq!(next(&both, &[]), Some(Change::Remove(1)));
        assert_eq!(next(&done, &[]), None);
    }

    #[test]
    fn only_a_healthy_majority_removes_a_damaged_member() {
        let three = status(&[1, 2, 3], &[4]);
        assert_eq!(next_to_remove(&three, &[3].into()), Some(3));
        assert_eq!(next_to_remove(&three, &[4].into()), Some(4));
        assert_eq!(next_to_remove(&three, &[2, 3].into()), None);
        assert_eq!(next_to_remove(&status(&[1, 2], &[]), &[2].into()), None);
        assert_eq!(next_to_remove(&status(&[1, 2, member_id(3, 1)], &[]), &[3].into()), None);
    }

    fn map_with(voters: &[NodeId], damaged: &[NodeId]) -> Map {
        let mut map = Map::default();
        let voters = voters.iter().copied().collect();
        map.rows.insert(0, Row { version: 9, voters, ..Row::default() });
        map.plan.damaged.insert(0, damaged.iter().copied().collect());
        map
    }

    fn set_aside() -> SetAside {
        let (cause, is_diverged, is_new) = Default::default();
        SetAside { first: 0, member: 3, since: 5, voters: 3, cause, is_diverged, is_new }
    }

    #[test]
    fn damaged_files_are_kept_until_the_shard_has_all_voters_again() {
        let new = member_id(3, 1);
        assert!(!is_replaced(&map_with(&[1, 2, 3], &[3]), &set_aside(), 3));
        assert!(!is_replaced(&map_with(&[1, 2], &[]), &set_aside(), 3));
        assert!(!is_replaced(&map_with(&[1, 2, new], &[2]), &set_aside(), 3));
        assert!(is_replaced(&map_with(&[1, 2, new], &[]), &set_aside(), 3));
    }

    #[test]
    fn a_needed_replica_is_reopened_after_a_restart_unless_it_has_diverged() {
        let needed = map_with(&[1, 2, 3], &[2, 3]);
        assert!(may_reopen(&needed, &set_aside(), |_| false));
        assert!(!may_reopen(&needed, &SetAside { is_new: true, ..set_aside() }, |_| false));
        assert!(!may_reopen(&needed, &SetAside { is_diverged: true, ..set_aside() }, |_| false));
        let others_intact = map_with(&[1, member_id(2, 1), 3], &[3]);
        assert!(!may_reopen(&others_intact, &set_aside(), |_| false));
        assert!(may_reopen(&others_intact, &set_aside(), |node| node == 2));
        assert!(may_reopen(&Map::default(), &set_aside(), |_| false));
    }

    #[test]
    fn only_learners_for_good_outlast_a_move() {
        let for_good = BTreeSet::from([5]);
        assert_eq!(
            change_of_members(&status(&[1], &[4, 5]), None, &for_good),
            Some(Change::Remove(4))
        );
        assert_eq!(change_of_members(&status(&[1], &[]), None, &for_good), Some(Change::Add(5)));
        assert_eq!(change_of_members(&status(&[1], &[5]), None, &for_good), None);
    }
}
