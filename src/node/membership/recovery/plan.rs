//! Decides which shards have lost their quorum, and where each is rebuilt from. No I/O here.
//!
//! The replicas decide, because the shard map can be outdated. The map only adds shards that no survivor holds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use raft::{NodeId, generation_of, node_of};
use serde::{Deserialize, Serialize};
use storage::SLOTS;

use super::inventory::{Contents, Held, Inventory, State};
use talus_admin::routes::Recovery;
use talus_server::shards::map::Row;

/// The input of the plan.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub survivors: BTreeMap<NodeId, Inventory>,
    pub rows: BTreeMap<u16, Row>,
}

#[derive(Debug)]
pub(super) struct Plan {
    /// The nodes to expel.
    pub lost: BTreeSet<NodeId>,
    /// The node with the best replica of the system shard, if that shard has no quorum.
    pub system: Option<(NodeId, Contents)>,
    /// The data shards without a quorum, in slot order.
    pub repairs: Vec<Repair>,
}

/// How one data shard is rebuilt.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Repair {
    pub slots: Range<u16>,
    /// The node of its first voter.
    pub node: NodeId,
    pub source: Source,
    pub used: Used,
    /// The first slots of the other shards that a [`Source::Replica`] still covers.
    pub descendants: BTreeSet<u16>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Source {
    Replica(Contents),
    /// A replica that missed the split which created the shard.
    Ancestor(Contents),
    Backup,
    Empty,
}

/// The highest numbers that the old incarnation is known to have used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Used {
    pub term: u64,
    pub index: u64,
    pub generation: u16,
}

impl Used {
    fn include(&mut self, term: u64, index: u64, members: impl IntoIterator<Item = NodeId>) {
        self.term = self.term.max(term);
        self.index = self.index.max(index);
        self.generation = members.into_iter().map(generation_of).fold(self.generation, u16::max);
    }
}

impl Survey {
    pub fn plan(&self, request: &Recovery) -> Plan {
        let mut spare =
            BTreeMap::from_iter(self.survivors.iter().map(|(id, it)| (*id, it.spare_bytes)));
        let (ranges, mut repairs) = (self.ranges(), Vec::new());
        for slots in ranges.iter().filter(|it| !self.has_quorum(it.start)).cloned() {
            let first = slots.start;
            let (node, source) = match self.best_replica(first) {
                _ if request.discard.contains(&first) => (None, Source::Empty),
                _ if request.from_backup.contains(&first) => (None, Source::Backup),
                Some((id, it)) if it.slots.start == first => {
                    (Some(id), Source::Replica(it.clone()))
                }
                Some((id, it)) => (Some(id), Source::Ancestor(it.clone())),
                None => (None, Source::Backup),
            };
            let node = node.or_else(|| self.place(first, &mut spare));
            let covered = match &source {
                Source::Replica(it) => slots.end..it.slots.end,
                _ => 0..0,
            };
            let starts = ranges.iter().map(|it| it.start);
            let descendants = starts.filter(|it| covered.contains(it)).collect();
            let used = self.used(first);
            repairs.extend(node.map(|node| Repair { slots, node, source, used, descendants }));
        }
        let system = self.best_system().filter(|_| !self.has_system_quorum());
        let system = system.map(|(id, it)| (id, it.system.clone()));
        Plan { lost: self.lost(), system, repairs }
    }

    /// The survivor with the most recent log of the system shard.
    pub fn best_system(&self) -> Option<(NodeId, &Inventory)> {
        let all = self.survivors.iter().map(|(id, it)| (*id, it));
        all.max_by_key(|(_, it)| (it.system.last, !it.is_read_replica, it.system.applied))
    }

    pub fn used_by_system(&self) -> Used {
        let mut used = Used::default();
        for it in self.survivors.values() {
            used.include(it.system.term, it.system.last.index, None);
        }
        used
    }

    /// The nodes that an earlier recovery has expelled on at least one survivor.
    pub fn expelled(&self) -> BTreeSet<NodeId> {
        self.survivors.values().flat_map(|it| &it.expelled).copied().collect()
    }

    /// A survivor that is still opening its replica of a shard.
    pub fn opening(&self, first: u16) -> Option<NodeId> {
        self.holders(first).find(|(_, held)| held.state == State::Opening).map(|(id, _)| id)
    }

    /// Includes nodes that were removed by force, which remain voters of their shards.
    fn lost(&self) -> BTreeSet<NodeId> {
        let members = self.survivors.values().flat_map(|it| &it.members);
        let mapped = self.rows.values().flat_map(|row| row.voters.union(&row.learners));
        let voters = self.contents().flat_map(|it| it.voter_sets.iter().flatten());
        let nodes = members.chain(mapped).chain(voters).map(|member| node_of(*member));
        nodes.filter(|node| !self.survivors.contains_key(node)).collect()
    }

    /// Shards only split, so every boundary that any source knows is still a boundary.
    pub fn ranges(&self) -> Vec<Range<u16>> {
        let mut bounds = BTreeSet::from([0, SLOTS]);
        bounds.extend(self.rows.iter().flat_map(|(first, row)| [*first, row.end]));
        bounds.extend(self.survivors.values().flat_map(|it| it.replicas.keys().copied()));
        bounds.extend(self.contents().map(|it| it.slots.end));
        bounds.iter().zip(bounds.iter().skip(1)).map(|(first, end)| *first..*end).collect()
    }

    fn contents(&self) -> impl Iterator<Item = &Contents> {
        self.survivors.values().flat_map(|it| it.replicas.values()).filter_map(Held::contents)
    }

    fn holders(&self, first: u16) -> impl Iterator<Item = (NodeId, &Held)> {
        self.survivors.iter().filter_map(move |(id, it)| Some((*id, it.replicas.get(&first)?)))
    }

    pub fn best_replica(&self, first: u16) -> Option<(NodeId, &Contents)> {
        let all = self.survivors.iter().filter_map(|(id, it)| Some((*id, it.covering(first)?)));
        all.max_by_key(|(id, it)| (it.slots.start, it.last, !self.survivors[id].is_read_replica))
    }

    fn has_system_quorum(&self) -> bool {
        let logs = self.survivors.iter().map(|(id, it)| (*id, &it.system));
        can_elect(&logs.collect(), |node| self.survivors.contains_key(&node))
    }

    fn has_quorum(&self, first: u16) -> bool {
        let logs = self.holders(first).filter_map(|(_, it)| Some((it.member, it.contents()?)));
        can_elect(&logs.collect(), |member| self.can_vote(first, member))
    }

    fn can_vote(&self, first: u16, member: NodeId) -> bool {
        let Some(node) = self.survivors.get(&node_of(member)) else { return false };
        match node.replicas.get(&first) {
            Some(it) => it.member == member && !matches!(it.state, State::Damaged | State::Removed),
            // The node will create the replica from the map, or when its parent applies the split.
            None => self.rows.contains_key(&first) || node.covering(first).is_some(),
        }
    }

    /// Chooses the node with the most disk space for a shard that is not rebuilt from a replica.
    fn place(&self, first: u16, spare: &mut BTreeMap<NodeId, u64>) -> Option<NodeId> {
        let (node, bytes) = spare.iter_mut().max_by_key(|(id, bytes)| {
            let node = &self.survivors[*id];
            let is_damaged = node.replicas.get(&first).is_some_and(|it| it.state == State::Damaged);
            (!node.is_read_replica, !is_damaged, **bytes)
        })?;
        *bytes = bytes.saturating_sub(self.rows.get(&first).and_then(|row| row.bytes).unwrap_or(0));
        Some(*node)
    }

    fn used(&self, first: u16) -> Used {
        let mut used = Used::default();
        // A shard that is not in the map yet continues the log of its parent.
        if let Some((_, row)) = self.rows.range(..=first).next_back() {
            used.include(row.term, row.version, row.voters.union(&row.learners).copied());
        }
        for (_, held) in self.holders(first) {
            used.include(0, held.since, [held.member]);
        }
        for it in self.survivors.values().filter_map(|it| it.covering(first)) {
            used.include(it.term, it.last.index, it.voter_sets.iter().flatten().copied());
        }
        used
    }
}

/// Whether any member can win an election. Each campaigns with the voters in its own log, so a membership that only a
/// learner has received decides nothing.
fn can_elect(logs: &BTreeMap<NodeId, &Contents>, can_vote: impl Fn(NodeId) -> bool) -> bool {
    logs.iter().any(|(member, own)| {
        let grants =
            |id: NodeId| can_vote(id) && logs.get(&id).is_none_or(|it| it.last <= own.last);
        let wins =
            |set: &BTreeSet<NodeId>| 2 * set.iter().filter(|id| grants(**id)).count() > set.len();
        own.voter_sets.iter().any(|set| set.contains(member)) && own.voter_sets.iter().all(wins)
    })
}
