//! A state of the world, and the laws by which it is judged.
//!
//! Raft is taken on trust: a group is one committed log, which grows while a quorum of its voters
//! has the files to hold it. A node that is slow, cut off or down is one that takes no step.
//!
//! Invariants
//! * Logs only grow. An entry that changes nothing is left out, which keeps the world finite.
//! * A replica of the child has applied the child's whole log to the store that it began with.

use crate::rules::{Law, Scenario};
use crate::writes::{Batch, Data, FORWARDERS, Forwarder};

/// Three voters at most, and a spare.
pub const NODES: usize = 4;
/// The replica id that the child inherits on each node. Ids are compared within a node only.
pub const INHERITED: u8 = 1;

/// How far the split has come, by the parent's log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    #[default]
    Whole,
    Prepared,
    Pending,
    Done,
    Cancelled,
}

/// The parent's replicated state after some entry.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Parent {
    pub phase: Phase,
    pub voters: [bool; NODES],
    pub data: Data,
}

impl Parent {
    /// Whether the slot is in its range.
    pub fn owns(&self) -> bool {
        !matches!(self.phase, Phase::Pending | Phase::Done)
    }
}

/// The child's committed state.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Child {
    pub log: Vec<Batch>,
    /// The replica id of the voter on each node.
    pub voters: [Option<u8>; NODES],
    /// The node of each learner that was ever added, in the order of their ids.
    pub invited: Vec<u8>,
    /// The last of them has not become a voter yet.
    pub is_moving: bool,
}

impl Child {
    /// Node and replica id of each learner that was ever added.
    pub fn invitations(&self) -> impl Iterator<Item = (usize, u8)> {
        self.invited.iter().map(|&node| usize::from(node)).zip(INHERITED + 1..)
    }

    /// Node and replica id of the learner.
    pub fn learner(&self) -> Option<(usize, u8)> {
        self.invitations().last().filter(|_| self.is_moving)
    }
}

/// What a node's table of replicas says of the child.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Row {
    pub id: u8,
    pub is_deleted: bool,
}

/// A machine. `applied` and `birth` are in memory, the rest is on its disk.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Node {
    /// The index up to which the parent is applied.
    pub applied: u8,
    /// How many steps of a birth are taken.
    pub birth: u8,
    /// The index from which the parent is replayed after a loss of power.
    pub flushed: u8,
    /// What the child's store began with.
    pub store: Option<Data>,
    /// The log has the child's record.
    pub has_record: bool,
    pub row: Option<Row>,
    pub is_lost: bool,
    /// For the laws alone: a bit for each replica id that was ever listed here.
    pub ever_listed: u8,
}

impl Node {
    /// The id of the replica that is listed and not deleted.
    pub fn listed(&self) -> Option<u8> {
        self.row.filter(|row| !row.is_deleted).map(|row| row.id)
    }

    /// Whether the replica `id` runs here, with data.
    pub fn holds(&self, id: u8) -> bool {
        self.listed() == Some(id) && self.has_record && self.store.is_some()
    }
}

/// All there is.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct World {
    /// The parent's log, as its state at each index.
    pub log: Vec<Parent>,
    pub child: Child,
    pub nodes: [Node; NODES],
    /// The parent's leader has heard that it may release. That may be long ago.
    pub is_confirmed: bool,
    pub forwarders: [Forwarder; FORWARDERS],
    /// Writes that the client knows to be done.
    pub acknowledged: u8,
    /// Forwarders to which it has handed the next one.
    pub attempts: u8,
}

impl World {
    /// One shard, and nothing has happened.
    pub fn new(scenario: &Scenario) -> Self {
        let voters = std::array::from_fn(|node| node < scenario.voters);
        Self { log: vec![Parent { voters, ..Parent::default() }], ..Self::default() }
    }

    /// The parent's committed state.
    pub fn parent(&self) -> Parent {
        self.log[self.log.len() - 1]
    }

    /// The index of the entry that gave the slot away.
    pub fn split_index(&self) -> Option<u8> {
        self.log.iter().position(|parent| !parent.owns()).map(|index| index as u8)
    }

    /// Whether a quorum of the parent's voters has its log.
    pub fn parent_commits(&self) -> bool {
        let voters = (0..NODES).filter(|&node| self.parent().voters[node]);
        is_quorum(voters.map(|node| !self.nodes[node].is_lost))
    }

    /// Whether a quorum of the child's voters has its data.
    pub fn child_commits(&self) -> bool {
        is_quorum(self.holders(self.child.voters))
    }

    /// For each of some voters of the child, whether it has the data.
    pub fn holders(&self, voters: [Option<u8>; NODES]) -> impl Iterator<Item = bool> {
        voters.into_iter().zip(&self.nodes).filter_map(|(id, node)| Some(node.holds(id?)))
    }

    /// What the voters of the child began with, as far as they run.
    pub fn child_stores(&self) -> impl Iterator<Item = Data> {
        let voters = self.child.voters.into_iter().zip(&self.nodes);
        voters.filter_map(|(id, node)| node.store.filter(|_| id.is_some_and(|id| node.holds(id))))
    }

    /// A store of the child, after the child's log.
    pub fn replayed(&self, mut store: Data, scenario: &Scenario) -> Data {
        for &batch in &self.child.log {
            store.apply(batch, true, scenario);
        }
        store
    }

    /// The laws that one state can break.
    pub fn check(&self, scenario: &Scenario) -> Result<(), Law> {
        let parent = self.parent();
        if parent.owns() && self.child_commits() {
            return Err(Law::OneOwner);
        }
        if parent.owns() {
            return self.check_data(parent.data);
        }
        self.child_stores().try_for_each(|store| self.check_data(self.replayed(store, scenario)))
    }

    fn check_data(&self, data: Data) -> Result<(), Law> {
        if data.counters[..usize::from(self.acknowledged)].contains(&0) {
            return Err(Law::NothingLost);
        }
        if data.counters.iter().any(|&count| count > 1) { Err(Law::AtMostOnce) } else { Ok(()) }
    }

    /// Whether the split is over, and every shard serves.
    pub fn has_ended(&self) -> bool {
        match self.parent().phase {
            Phase::Cancelled => self.parent_commits(),
            Phase::Done => self.parent_commits() && self.child_commits(),
            _ => false,
        }
    }
}

/// Whether more than half say yes.
pub fn is_quorum(voters: impl Iterator<Item = bool>) -> bool {
    voters.map(|yes| if yes { 1 } else { -1 }).sum::<i32>() > 0
}
