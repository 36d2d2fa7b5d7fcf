//! Decides which moves run concurrently: repairs first, then zone corrections, then balancing.
//!
//! Each move is chosen as if all earlier ones had completed. Balancing moves wait in a queue and may overtake each other
//! there, so the order in which moves complete does not change which moves are made, and a preview lists exactly those.

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;

use super::Layout;
use super::required::IsBusy;
use talus_server::shards::map::{Move, Plan, Queue};

/// The maximum number of queued moves. The plan is rewritten whenever a move starts or ends.
const QUEUE_MAX: usize = 128;

/// Chooses the repair or the zone correction of a shard.
type Chooser = fn(&Layout, u16, IsBusy<'_>) -> Option<Move>;

/// A set of concurrent moves.
struct Batch<'a> {
    current: &'a Layout,
    /// The layout after all of them.
    projected: Layout,
    moves: Vec<Move>,
    /// The number of moves that each node sends or receives.
    counts: BTreeMap<NodeId, usize>,
}

impl<'a> Batch<'a> {
    fn of(current: &'a Layout, moves: impl IntoIterator<Item = Move>) -> Self {
        let projected = current.clone();
        let mut batch = Self { current, projected, moves: Vec::new(), counts: BTreeMap::new() };
        moves.into_iter().for_each(|it| batch.add(it));
        batch
    }

    fn add(&mut self, it: Move) {
        for node in self.current.participants(&it) {
            *self.counts.entry(node).or_default() += 1;
        }
        self.projected.apply(&it);
        self.moves.push(it);
    }

    fn is_busy(&self, node: NodeId) -> bool {
        match self.current.policy.moves_per_node {
            Some(limit) => self.counts.get(&node).is_some_and(|count| *count >= limit),
            None => !self.moves.is_empty(),
        }
    }

    fn has_capacity(&self, it: &Move) -> bool {
        !self.current.participants(it).any(|node| self.is_busy(node))
            && self.moves.iter().all(|other| other.shard != it.shard)
    }

    /// Adds a new move if it can start now, and returns whether it did.
    fn start(&mut self, it: Move) -> bool {
        let can_start = self.has_capacity(&it) && !self.current.has_old_learner(&it);
        if can_start {
            self.add(it);
        }
        can_start
    }

    fn start_required(&mut self, shards: Vec<u16>, choose: Chooser) {
        for shard in shards {
            if self.has_capacity(&Move { shard, from: None, to: None }) {
                let chosen = choose(&self.projected, shard, &|node| self.is_busy(node));
                chosen.into_iter().for_each(|it| _ = self.start(it));
            }
        }
    }

    /// Starts the balancing moves that can run now, and returns the others.
    fn start_optional(&mut self) -> Option<Queue> {
        let has_queue = self.current.policy.moves_per_node.is_some();
        let limit = if has_queue { QUEUE_MAX } else { 1 };
        let mut moves = self.projected.clone().optional_moves(limit);
        // The moves of one shard keep their order.
        let mut seen = BTreeSet::new();
        moves.retain(|it| !(seen.insert(it.shard) && self.start(*it)));
        let targets = self.current.target_ids();
        (has_queue && !moves.is_empty()).then_some(Queue { targets, moves })
    }
}

impl Layout {
    /// Updates the running and queued moves of the plan from which this layout was built.
    pub fn schedule(&self, plan: &mut Plan, balances: bool) {
        let (repairs, others): (Vec<_>, Vec<_>) =
            self.continuing().into_iter().partition(|it| self.is_repair(it));
        let continued = repairs.len();
        let mut batch = Batch::of(self, repairs);
        batch.start_required(self.weakest_first(), Self::repair);
        let claimed: BTreeSet<NodeId> =
            batch.moves[continued..].iter().flat_map(|it| self.participants(it)).collect();
        for it in others {
            // Only a new repair displaces a move. A node that exceeds its limit after an election does not.
            let is_displaced = match self.policy.moves_per_node {
                Some(_) => self.participants(&it).any(|node| claimed.contains(&node)),
                None => !claimed.is_empty(),
            };
            if !is_displaced || batch.has_capacity(&it) {
                batch.add(it);
            }
        }
        batch.start_required(self.crowded(balances), Self::correction);
        let may_balance = balances && batch.projected.next_required(true).is_none();
        plan.queue = if may_balance { batch.start_optional() } else { None };
        plan.set_moves(batch.moves);
    }

    /// All moves until the cluster is balanced, starting with those in progress.
    pub fn moves(mut self) -> Vec<Move> {
        let mut moves = self.continuing();
        moves.iter().for_each(|it| self.apply(it));
        while self.next_required(true).is_some() {
            let repairs = self.weakest_first().into_iter().map(|it| (it, Self::repair as Chooser));
            let crowded = self.crowded(true).into_iter();
            for (first, choose) in
                repairs.chain(crowded.map(|it| (it, Self::correction as Chooser)))
            {
                let chosen = choose(&self, first, &|_| false);
                moves.extend(chosen.inspect(|it| self.apply(it)));
            }
        }
        moves.extend(self.optional_moves(usize::MAX));
        moves
    }

    /// Whether the shard and the nodes of a move are free to start it.
    pub fn has_capacity(&self, it: &Move) -> bool {
        Batch::of(self, self.running.iter().copied()).has_capacity(it)
    }

    /// Whether a cancelled move has left a learner at the target of this one. That learner may still replace a voter, and
    /// must not replace a second one.
    pub fn has_old_learner(&self, it: &Move) -> bool {
        self.shards
            .get(&it.shard)
            .zip(it.to)
            .is_some_and(|(shard, to)| shard.learners.contains(&to))
    }

    /// The running moves that are unfinished, possible, compatible with the zone rule, and not in the way of a repair of their own shard.
    fn continuing(&self) -> Vec<Move> {
        let continues = |it: &Move| {
            self.allows(it)
                && !it.is_done(&self.shards[&it.shard].voters)
                && !self.would_revert(it)
                && (self.is_repair(it) || self.repair(it.shard, &|_| false).is_none())
        };
        self.running.iter().copied().filter(continues).collect()
    }

    /// The nodes that do the work of a move: the shard's leader sends the snapshot, and the target receives it.
    fn participants(&self, it: &Move) -> impl Iterator<Item = NodeId> + use<> {
        self.shards.get(&it.shard).map(|shard| shard.leader).into_iter().chain(it.to)
    }

    fn target_ids(&self) -> BTreeSet<NodeId> {
        self.targets().map(|(node, _)| node).collect()
    }

    /// The queued moves up to the first invalid one, followed by new ones.
    fn optional_moves(mut self, limit: usize) -> Vec<Move> {
        let queue = self.queue.take().filter(|it| it.targets == self.target_ids());
        let mut moves = Vec::new();
        for it in queue.into_iter().flat_map(|queue| queue.moves) {
            if !self.is_still_valid(&it) {
                break;
            }
            self.apply(&it);
            moves.push(it);
        }
        while moves.len() < limit {
            let Some(it) = self.next_optional() else { break };
            self.apply(&it);
            moves.push(it);
        }
        moves
    }
}
