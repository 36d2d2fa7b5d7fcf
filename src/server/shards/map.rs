//! What the system shard knows of the others: where each is, and what is to become of them.
//!
//! Both are notes in its state ([`talus_replication::keyspace::shard`]), in JSON. Each leader writes the row of its own shard, under the log
//! index that it has applied there: so a late one changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use raft::{NodeId, node_of};
use serde::{Deserialize, Serialize};
use storage::{SLOTS, View};
use utoipa::ToSchema;

use talus_replication::keyspace::shard;

/// The name of the note that is the plan; the others are named by the first slots of their shards.
pub const PLAN: &str = "plan";

/// One state of it.
#[derive(Debug, Clone, Default)]
pub struct Map {
    /// By first slot. None until the first split.
    pub rows: BTreeMap<u16, Row>,
    /// What is to be done.
    pub plan: Plan,
    /// How often that was changed.
    pub plan_version: u64,
}

/// A shard, as its leader has told last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// The log index of the shard at which this was so.
    #[serde(skip)]
    pub version: u64,
    /// The slot after its last one.
    pub end: u16,
    /// The term of its leader.
    pub term: u64,
    /// The node that leads it.
    pub leader: NodeId,
    /// Ids of members, not of nodes.
    pub voters: BTreeSet<NodeId>,
    /// The same.
    pub learners: BTreeSet<NodeId>,
    /// About how large it is; unknown while it has rows of the other side of a split.
    pub bytes: Option<u64>,
}

/// What operators have asked for and is not done yet. Whoever leads goes on with it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Plan {
    /// Slots at which shards are to begin.
    pub splits: BTreeSet<u16>,
    /// Whether replicas are moved until the nodes have about as much.
    pub is_balancing: bool,
    /// Nodes that are to be removed once they have no replicas.
    pub leaving: BTreeSet<NodeId>,
    /// The first of the [moves in progress](Self::moves). Below feature level 5 it is the only one, and the fields after
    /// it are empty.
    pub moving: Option<Move>,
    /// The other moves in progress.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub also_moving: Vec<Move>,
    /// Balancing moves that have not started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<Queue>,
    /// The members of the system shard that its leader cannot reach.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub absent: BTreeMap<NodeId, Absence>,
    /// By first slot: the member IDs of damaged replicas. An entry remains until the replica has been replaced.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub damaged: BTreeMap<u16, BTreeSet<NodeId>>,
    /// By first slot: the nodes that accept no new replica of that shard.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unfit: BTreeMap<u16, BTreeSet<NodeId>>,
    /// By first slot: the average requests per second. Idle shards are omitted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub load: BTreeMap<u16, u64>,
}

/// Balancing moves that wait for their shard or their nodes to become free.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queue {
    /// The nodes that accepted replicas when the moves were chosen. The queue is discarded if they change.
    pub targets: BTreeSet<NodeId>,
    /// The moves, in the order in which they were chosen.
    pub moves: Vec<Move>,
}

/// The downtime of a node.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    /// A lower bound of the downtime. It stops growing when repair starts.
    pub seconds: u64,
    /// Whether the node was drained when it last answered.
    pub was_drained: bool,
}

impl Plan {
    /// The moves in progress, at most one per shard.
    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.moving.iter().chain(&self.also_moving).copied()
    }

    /// The move in progress in the shard that starts at slot `first`.
    pub fn move_of(&self, first: u16) -> Option<Move> {
        self.moves().find(|it| it.shard == first)
    }

    /// Replaces the moves in progress.
    pub fn set_moves(&mut self, moves: impl IntoIterator<Item = Move>) {
        let mut moves = moves.into_iter();
        self.moving = moves.next();
        self.also_moving = moves.collect();
    }

    /// Whether a split, move, rebalance or removal is pending.
    pub fn has_work(&self) -> bool {
        !self.splits.is_empty()
            || self.is_balancing
            || !self.leaving.is_empty()
            || self.moving.is_some()
            || self.queue.is_some()
    }
}

/// A change of the voters of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Move {
    /// The first slot of the shard.
    pub shard: u16,
    /// The node that loses its replica; null if the move only adds a replica.
    pub from: Option<NodeId>,
    /// The node that gains a replica; null if the move only removes a replica.
    pub to: Option<NodeId>,
}

impl Map {
    /// That of a state of the system shard. What a later version has written, and this one cannot read, is left out.
    ///
    /// # Errors
    /// A fault.
    pub fn of(view: &View<'_>) -> storage::Result<Self> {
        let mut map = Self::default();
        if let Some((version, text)) = shard::note_in(view, PLAN)? {
            (map.plan_version, map.plan) =
                (version, serde_json::from_slice(&text).unwrap_or_default());
        }
        if view.is_split() {
            shard::for_each_note(view, |name, version, text| {
                let first = serde_json::from_slice(name).ok();
                let row = serde_json::from_slice(text).ok().map(|row| Row { version, ..row });
                map.rows.extend(first.zip(row));
            })?;
        }
        Ok(map)
    }

    /// Whether its rows have each slot once: no split is half told.
    pub fn is_whole(&self) -> bool {
        let follows = |end, (first, row): (&u16, &Row)| (end == *first).then_some(row.end);
        self.rows.iter().try_fold(0, follows) == Some(SLOTS)
    }

    /// The shard in which a slot is, or was before a split that is not told yet.
    pub fn row_of(&self, slot: u16) -> Option<(u16, &Row)> {
        self.rows.range(..=slot).next_back().map(|(first, row)| (*first, row))
    }

    /// Whether the shard of a slot has a move in progress.
    pub fn moves(&self, slot: u16) -> bool {
        self.row_of(slot).is_some_and(|(first, _)| self.plan.move_of(first).is_some())
    }

    /// Each shard with a move in progress, and the nodes of its voters afterwards. It may have them already.
    pub fn after_moves(&self) -> impl Iterator<Item = (u16, BTreeSet<NodeId>)> {
        self.plan.moves().filter_map(move |it| {
            Some((it.shard, it.applied_to(&self.rows.get(&it.shard)?.voting_nodes())))
        })
    }

    /// The first of [`after_moves`](Self::after_moves).
    #[deprecated(note = "several moves can be in progress; use `after_moves`")]
    pub fn after_move(&self) -> Option<(u16, BTreeSet<NodeId>)> {
        self.after_moves().next()
    }
}

impl Row {
    /// The nodes of its voters.
    pub fn voting_nodes(&self) -> BTreeSet<NodeId> {
        self.voters.iter().copied().map(node_of).collect()
    }

    /// The same, with its leader first.
    pub fn nodes(&self) -> Vec<NodeId> {
        let others = self.voting_nodes().into_iter().filter(|node| *node != self.leader);
        [self.leader].into_iter().chain(others).collect()
    }

    /// The member at a node, if there is one.
    pub fn member_at(&self, node: NodeId) -> Option<NodeId> {
        self.voters.union(&self.learners).copied().find(|member| node_of(*member) == node)
    }
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.from, self.to) {
            (Some(from), Some(to)) => write!(f, "a replica moves from node {from} to node {to}"),
            (None, Some(to)) => write!(f, "node {to} gets a replica"),
            (Some(from), None) => write!(f, "node {from} gives its replica up"),
            (None, None) => write!(f, "nothing moves"),
        }
    }
}

impl Move {
    /// What it makes of the voters of its shard.
    pub fn applied_to(&self, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        voters.iter().copied().filter(|node| Some(*node) != self.from).chain(self.to).collect()
    }

    /// Whether they are as it wants them.
    pub fn is_done(&self, voters: &BTreeSet<NodeId>) -> bool {
        self.from.is_none_or(|from| !voters.contains(&from))
            && self.to.is_none_or(|to| voters.contains(&to))
    }
}
