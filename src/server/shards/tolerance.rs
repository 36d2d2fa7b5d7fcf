//! How many more nodes a cluster can lose. Health, events, metrics and dry runs all use [`Tolerance::of`].

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use raft::{NodeId, Status};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Shards;
use super::map::{Map, Row};
use crate::Server;

/// A member counts as unreachable when it has answered no probe for this long.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Quorum size and remaining fault tolerance. In a sharded cluster, this describes the weakest shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Quorum {
    /// Number of voters. During a membership change, this describes the configuration closer to losing its
    /// quorum.
    pub voters: usize,
    /// Voters required for a quorum.
    pub needed: usize,
    /// Voters that are reachable.
    pub reachable: usize,
    /// Additional voter failures that the cluster can tolerate.
    pub spare: usize,
}

impl Quorum {
    /// The quorum of `voters`, given which nodes are up.
    pub fn of(voters: &[u64], is_up: impl Fn(&u64) -> bool) -> Self {
        let reachable = voters.iter().filter(|id| is_up(id)).count();
        let needed = voters.len() / 2 + 1;
        Self { voters: voters.len(), needed, reachable, spare: reachable.saturating_sub(needed) }
    }

    /// Whether enough voters are reachable.
    pub fn holds(&self) -> bool {
        self.reachable >= self.needed
    }

    fn margin(&self) -> isize {
        self.reachable as isize - self.needed as isize
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Quorum { voters, needed, reachable, spare } = self;
        write!(f, "{reachable} of {voters} voters there, {needed} needed: ")?;
        if self.holds() { write!(f, "can lose {spare}") } else { f.write_str("no quorum") }
    }
}

/// The state of a shard's replicas. The most severe one applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// All voters are reachable and intact.
    #[default]
    Healthy,
    /// The voters could be spread more evenly over the zones.
    Misplaced,
    /// The shard has a quorum, but a voter is missing, unreachable or damaged.
    UnderReplicated,
    /// The shard has no quorum.
    Unavailable,
}

/// The nodes that hold the voters of one data shard.
#[derive(Debug, Clone, Default)]
pub struct Placement {
    /// The shard's first slot.
    pub first: u16,
    /// The nodes with a voter.
    pub voters: Vec<NodeId>,
    /// The nodes whose voter is damaged.
    pub damaged: Vec<NodeId>,
    /// The number of voters that the shard should have.
    pub wanted: usize,
    /// Whether the voters break the zone rule. The planner determines this.
    pub is_misplaced: bool,
}

impl Placement {
    /// The placements of all shards in `map`. A slot range that no shard covers follows as a shard without voters.
    pub fn all(server: &Server, map: &Map) -> Vec<Self> {
        let status = server.replica.load().consensus.status();
        let is_host = |id: &&NodeId| {
            let node = &status.members[*id];
            let stays = !map.plan.leaving.contains(*id);
            status.is_full_member(**id) && !node.replica && !node.reserved && stays
        };
        let hosts = status.members.keys().filter(is_host).count();
        let wanted = hosts.min(server.config.now().shards.voters as usize);
        let placement = |(first, row): (&u16, &Row)| Self {
            first: *first,
            voters: Vec::from_iter(row.voting_nodes()),
            damaged: map.plan.damaged.get(first).map_or_else(Vec::new, |members| {
                members.intersection(&row.voters).copied().map(raft::node_of).collect()
            }),
            wanted,
            is_misplaced: false,
        };
        // After a restore, a shard runs shortly before its leader has published its row.
        let runs_here = |first: u16| {
            let route = server.shards.load().route_of(first);
            route.shard.first_slot() == Some(first) && route.replica().is_some()
        };
        let missing = gaps(map).into_iter().filter(|first| !runs_here(*first));
        let missing = missing.map(|first| Self { first, ..Self::default() });
        map.rows.iter().map(placement).chain(missing).collect()
    }

    /// The distinct voter sets of some shards, in ascending order.
    pub fn voter_sets(shards: &[Self]) -> Vec<Vec<NodeId>> {
        let sets = shards.iter().map(|it| it.voters.clone()).filter(|it| !it.is_empty());
        Vec::from_iter(BTreeSet::from_iter(sets))
    }

    /// The shard's quorum, given which nodes are up.
    pub fn quorum(&self, is_up: impl Fn(&NodeId) -> bool) -> Quorum {
        Quorum::of(&self.voters, |id| is_up(id) && !self.damaged.contains(id))
    }

    /// The shard's condition, given which nodes are up.
    pub fn condition(&self, is_up: impl Fn(&NodeId) -> bool) -> Condition {
        match self.quorum(is_up) {
            it if !it.holds() => Condition::Unavailable,
            it if it.reachable < it.voters.max(self.wanted) => Condition::UnderReplicated,
            _ if self.is_misplaced => Condition::Misplaced,
            _ => Condition::Healthy,
        }
    }
}

/// The first slots of the ranges that have no row, as while parts of a restore have yet to join. The child of a
/// pending split is not a gap: it has the voters of its parent. Nor is shard 0, which always exists but can publish
/// its first row after its children.
fn gaps(map: &Map) -> Vec<u16> {
    let is_covered = |slot: u16| map.row_of(slot).is_some_and(|(_, row)| slot < row.end);
    let starts = map.rows.values().map(|row| row.end);
    starts
        .filter(|it| *it < storage::SLOTS && !is_covered(*it) && !map.plan.splits.contains(it))
        .collect()
}

/// The health of a cluster's shards. A shard is identified by its first slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardSummary {
    /// Number of data shards.
    pub total: usize,
    /// Number of data shards that have a quorum.
    pub serving: usize,
    /// The shard that tolerates the fewest failures; null for the system shard.
    pub weakest: Option<u16>,
    /// Shards without a quorum.
    pub unavailable: Vec<u16>,
    /// Shards that have a quorum, but a missing, unreachable or damaged voter.
    pub under_replicated: Vec<u16>,
    /// Shards whose voters could be spread more evenly over the zones.
    pub misplaced: Vec<u16>,
}

impl ShardSummary {
    /// The text that follows a quorum in messages. It is empty for an unsharded cluster.
    pub fn suffix(summary: Option<&Self>) -> String {
        let Some(Self { total, serving, weakest, .. }) = summary else { return String::new() };
        let weakest = weakest.map_or_else(|| "system shard".into(), |it| format!("shard {it}"));
        format!("; weakest: {weakest}; {serving} of {total} shards serve")
    }
}

/// The fault tolerance of a whole cluster.
#[derive(Debug, Clone)]
pub struct Tolerance {
    /// The quorum of the weakest shard.
    pub quorum: Quorum,
    /// None for an unsharded cluster.
    pub shards: Option<ShardSummary>,
}

impl Tolerance {
    /// Finds the weakest among the voter sets of the system shard and the data shards. The first one wins a tie.
    pub fn of(system: &[Vec<NodeId>], data: &[Placement], is_up: impl Fn(&NodeId) -> bool) -> Self {
        let system = system.iter().map(|voters| (None, Quorum::of(voters, &is_up)));
        let all = system.chain(data.iter().map(|it| (Some(it.first), it.quorum(&is_up))));
        let weakest = all.min_by_key(|(_, quorum)| quorum.margin());
        let (weakest, quorum) = weakest.unwrap_or_else(|| (None, Quorum::of(&[], &is_up)));
        let with = |condition: Condition| -> Vec<u16> {
            data.iter().filter(|it| it.condition(&is_up) == condition).map(|it| it.first).collect()
        };
        let unavailable = with(Condition::Unavailable);
        let summary = ShardSummary {
            total: data.len(),
            serving: data.len() - unavailable.len(),
            weakest,
            unavailable,
            under_replicated: with(Condition::UnderReplicated),
            misplaced: data.iter().filter(|it| it.is_misplaced).map(|it| it.first).collect(),
        };
        Self { quorum, shards: (!data.is_empty()).then_some(summary) }
    }

    /// The tolerance of this node's cluster if the nodes in `up` are the reachable ones.
    pub fn with(server: &Server, system: &Status, up: &BTreeSet<NodeId>) -> Self {
        let sets = system.voter_sets.iter().map(|set| Vec::from_iter(set.iter().copied()));
        let data = Placement::all(server, &server.shards.load().map());
        Self::of(&Vec::from_iter(sets), &data, |id| up.contains(id))
    }

    /// The number of shards without a quorum. An unsharded cluster counts as one shard.
    pub fn unavailable(&self) -> usize {
        self.shards.as_ref().map_or(usize::from(!self.quorum.holds()), |it| it.unavailable.len())
    }

    /// The number of under-replicated shards. An unsharded cluster counts as one shard.
    pub fn under_replicated(&self) -> usize {
        let is_short = self.quorum.holds() && self.quorum.reachable < self.quorum.voters;
        self.shards.as_ref().map_or(usize::from(is_short), |it| it.under_replicated.len())
    }
}

/// This node and the members that have recently answered its probes.
pub fn reachable(shards: &Shards) -> BTreeSet<NodeId> {
    let consensus = &shards.system.consensus;
    let is_recent = |id: NodeId| consensus.silence_of(id).is_some_and(|it| it <= SILENCE_MAX);
    let mut members = consensus.glance(|it| BTreeSet::from_iter(it.members.keys().copied()));
    members.retain(|id| is_recent(*id) || consensus.may_be_present(*id));
    members
}

/// Lists things for a message: `shard 0`, `shards 0, 4096`. A long list ends in `and N more`.
pub fn named<T: fmt::Display>(noun: &str, all: &[T]) -> String {
    const SHOWN_MAX: usize = 16;
    let shown = Vec::from_iter(all.iter().take(SHOWN_MAX).map(T::to_string)).join(", ");
    match all.len() {
        1 => format!("{noun} {shown}"),
        count if count > SHOWN_MAX => format!("{noun}s {shown} and {} more", count - SHOWN_MAX),
        _ => format!("{noun}s {shown}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(first: u16, voters: &[NodeId]) -> Placement {
        Placement { first, voters: voters.to_vec(), wanted: 3, ..Placement::default() }
    }

    /// Six nodes; bit N of `down` is set if node N has failed.
    fn six(down: u32) -> Tolerance {
        let data = [shard(0, &[0, 1, 2]), shard(4096, &[2, 3, 4]), shard(8192, &[3, 4, 5])];
        Tolerance::of(&[Vec::from_iter(0..6)], &data, |id| down & (1_u32 << *id) == 0)
    }

    #[test]
    fn the_weakest_shard_is_named() {
        let suffix = |down| ShardSummary::suffix(six(down).shards.as_ref());
        assert_eq!([0, 0b10_0000].map(|down| six(down).quorum.spare), [1, 0]);
        assert_eq!(suffix(0b10_0000), "; weakest: shard 8192; 3 of 3 shards serve");
        assert_eq!(suffix(0b01_1000), "; weakest: shard 4096; 1 of 3 shards serve");
        assert_eq!((six(0b11_0000).unavailable(), six(0b11_0000).under_replicated()), (1, 1));
    }

    #[test]
    fn the_smallest_outage_takes_one_failure_more_than_reported() {
        for down in (0..64).filter(|down| six(*down).quorum.holds()) {
            let outages = (0..64_u32).filter(|more| !six(down | *more).quorum.holds());
            let smallest = outages.map(|more| more.count_ones() as usize).min();
            assert_eq!(smallest, Some(six(down).quorum.spare + 1), "{down:b}");
        }
    }

    #[test]
    fn damaged_and_missing_voters_do_not_count() {
        let damaged = Placement { damaged: vec![1], ..shard(0, &[1, 2, 3]) };
        assert_eq!(damaged.condition(|_| true), Condition::UnderReplicated);
        assert_eq!(damaged.condition(|id| *id != 2), Condition::Unavailable);
        assert_eq!(shard(0, &[1, 2]).condition(|_| true), Condition::UnderReplicated);
    }

    #[test]
    fn uncovered_slots_are_a_gap_unless_they_are_being_split_off() {
        assert!(gaps(&Map::default()).is_empty());
        let row = Row { end: 8192, ..Row::default() };
        let mut map = Map { rows: [(4096, row)].into(), ..Map::default() };
        assert_eq!(gaps(&map), [8192]);
        map.plan.splits.insert(8192);
        assert!(gaps(&map).is_empty());
    }

    #[test]
    fn a_long_list_is_shortened() {
        assert_eq!([named("node", &[1]), named("node", &[1, 2])], ["node 1", "nodes 1, 2"]);
        assert!(named("shard", &[7; 20]).ends_with("7 and 4 more"));
    }
}
