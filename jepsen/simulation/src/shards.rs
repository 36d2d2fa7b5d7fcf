//! Runs in which the cluster splits and replicas move, while all else happens, too.
//!
//! The world requests splits, moves and rebalancing, and the production planner adds moves of its own.
//! Power is made to fail where the files of replicas come and go.
//!
//! In the end all that was planned is done: the shards have each slot once and are settled, and
//! nodes have the replicas that the map gives them, and no others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use raft::{NodeId, ShardId, node_of};
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use storage::SLOTS;
use talus_node::shards::{lead, planner};
use talus_server::Replica;
use talus_server::shards::map::{Map, Move, Plan};

use crate::faults::{Fault, heal, join, promote, restart};
use crate::journal::note;
use crate::operator::Requests;
use crate::parts::Parts;
use crate::world::World;

/// One of these happens beside each other fault. Little would split or move without the last two.
pub const FAULTS: [Fault; 5] = [
    (2, "split", split),
    (4, "move", move_replica),
    (1, "balance", balance),
    (3, "restart", restart),
    (2, "heal", heal),
];

/// Where shards may begin. Each has keys: some at its first slot, some at its last. The first split
/// parts the lists `a` and `b`, so that their transactions span shards; `c` and `d` stay together.
const FIRSTS: [u16; 4] = [0, 7365, 12222, 15496];

/// Whether a seed is such a run: from a million on, every other hundred is.
pub fn are_in(seed: u64) -> bool {
    seed >= 1_000_000 && (seed / 100).is_multiple_of(2)
}

/// If that is planned already, something moves.
fn split(world: &mut World) {
    let at = *FIRSTS.choose(&mut world.rng).expect("some");
    if world.requests().firsts.contains(&at) {
        return move_replica(world);
    }
    let is_first = world.requests().firsts.is_empty();
    world.requests().firsts.extend([0, at]);
    world.requests().pending.splits.insert(at);
    note!("a shard is to begin at {at}");
    let node = world.nodes.keys().copied().choose(&mut world.rng);
    world.doom_amid_replica(node, if is_first { 0 } else { at });
}

fn balance(world: &mut World) {
    if world.requests().firsts.is_empty() {
        return split(world);
    }
    world.requests().pending.is_balancing = true;
}

/// One at a time: to a node that has no replica, or else away from one. The planner restores a missing voter, often on the
/// same node.
fn move_replica(world: &mut World) {
    if world.requests().firsts.is_empty() {
        return split(world);
    }
    let Some(leader) = world.leader() else { return };
    let (status, map) = (leader.consensus.status(), world.map());
    if let Some(moving) = map.plan.moving {
        return world.doom_amid_replica(moving.to.or(moving.from), moving.shard);
    }
    let Some((&shard, row)) = map.rows.iter().choose(&mut world.rng) else { return };
    if !status.are_members_applied() || world.requests().pending.moving.is_some() {
        return;
    }
    if status.voters.len() < 4 && world.rng.random_bool(0.25) {
        // The planner places replicas only on voters of the system shard.
        let (node, consensus) = (&world.nodes[&status.node], leader.consensus.clone());
        return match status.learners.first().copied() {
            Some(learner) => node.spawn(promote(consensus, learner)),
            None => node.spawn(join(consensus, Arc::clone(&world.changes))),
        };
    }
    let voters = row.voting_nodes();
    let from = voters.iter().copied().choose(&mut world.rng).filter(|_| voters.len() > 2);
    let to = status.voters.into_iter().filter(|id| !voters.contains(id)).choose(&mut world.rng);
    let moving = Move { shard, from, to };
    world.requests().pending.moving = Some(moving);
    note!("in the shard at {shard}, {moving}");
    [from, to].into_iter().for_each(|node| world.doom_amid_replica(node, shard));
}

impl World {
    /// Splits come first, and amid all faults they take most of a run. So for a while after it only
    /// replicas move, and only the power fails.
    pub fn move_replicas(&mut self) {
        for _ in 0..10 {
            [heal, restart, move_replica].into_iter().for_each(|happen| happen(self));
            self.run_until(Instant::now() + Duration::from_millis(400));
        }
    }

    pub fn requests(&self) -> MutexGuard<'_, Requests> {
        self.common.requests.as_ref().expect("a run with shards").lock()
    }

    /// The latest that any node has.
    fn map(&self) -> Map {
        let latest = self.parts().into_iter().max_by_key(|it| it.shards.system.consensus.applied());
        latest.map(|parts| parts.map()).unwrap_or_default()
    }

    /// Whether all requests are submitted, and the planner has nothing left to do.
    fn is_planner_idle(&self) -> bool {
        let leader = self.leader().and_then(|it| self.nodes[&it.consensus.node()].parts());
        let Some(parts) = leader else { return false };
        let next = planner::revise(&parts.shards, &self.common.live.config(), Plan::default());
        [&self.requests().pending, &parts.map().plan, &next].iter().all(|it| !it.has_work())
    }

    /// The power of a node may fail amid the files of a shard, the roster, or what follows that.
    fn doom_amid_replica(&mut self, node: Option<NodeId>, first: u16) {
        let files = format!("/shard-{}.", ShardId::from_slot(first));
        let spans = [(&files[..], 120), ("/SHARDS", 6), ("/SHARDS", 30)];
        let (begins, most) = *spans.choose(&mut self.rng).expect("some");
        if let Some(node) = node.filter(|_| self.rng.random_bool(0.6)) {
            self.doom_at(node, begins, most);
        }
    }

    /// See the module.
    pub fn has_done_its_plan(&self) -> bool {
        let Some(requests) = &self.common.requests else { return true };
        let firsts = requests.lock().firsts.clone();
        let ends = firsts.iter().copied().chain([SLOTS]);
        let shards = firsts.iter().copied().map(ShardId::from_slot);
        let mut shards = [ShardId::SYSTEM].into_iter().chain(shards).zip(ends);
        self.is_planner_idle() && shards.all(|(shard, end)| self.is_steady(shard, end))
    }

    fn is_steady(&self, shard: ShardId, end: u16) -> bool {
        let Some(leader) = self.leader_of(shard) else { return false };
        let (status, replicas) = (leader.consensus.status(), self.replicas(shard));
        let store = leader.current.load();
        let is_settled =
            store.slots() == (shard.first_slot().unwrap_or(0)..end) && store.is_settled();
        let members = BTreeSet::from_iter(replicas.iter().map(|it| it.consensus.node()));
        let has_all = |it: &Arc<Replica>| it.consensus.applied() == status.last_log;
        let is_in_place = members == status.voters && replicas.iter().all(has_all);
        let parts = self.nodes[&node_of(status.node)].parts().expect("it leads");
        let is_told =
            !status.is_joint() && !lead::is_untold::<Parts>(&parts.shards, &parts.map(), &leader);
        let hosts = parts.shards.system.consensus.status().voters.len();
        let is_replicated =
            members.len() >= hosts.min(self.common.live.now().shards.voters as usize);
        is_settled && (shard == ShardId::SYSTEM || is_in_place && is_told && is_replicated)
    }
}
