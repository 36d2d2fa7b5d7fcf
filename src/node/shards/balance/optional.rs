//! Moves that run only while the cluster balances: they remove surplus voters and even out size and load.
//!
//! The usage of a node is a vector of size and load, each relative to the mean of all nodes. Every balancing move lowers the
//! sum of the squared lengths of these vectors, so balancing ends and never returns to an earlier placement. A single
//! combined weight would accept all large shards on one node and all busy shards on another.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use raft::NodeId;

use super::{Host, Layout, Zone, sharing};
use talus_server::shards::map::Move;

/// Below this mean of requests per second and node, load counts proportionally less than size.
const FULL_LOAD: f64 = 1000.0;
/// Without the replica, the source must still exceed the target by this fraction of the replica.
const REPLICA_MARGIN: f64 = 0.5;
/// It must also exceed the target by this fraction of a node's mean usage.
const MEAN_MARGIN: f64 = 0.05;

/// What a replica or a node uses. Integers keep sums independent of the order in which moves complete.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    /// Bytes, including an allowance per slot.
    pub size: u64,
    /// Requests per second.
    pub load: u64,
}

/// Relative size and load.
type Vector = (f64, f64);

fn dot(a: Vector, b: Vector) -> f64 {
    a.0 * b.0 + a.1 * b.1
}

/// Makes size and load comparable. It does not depend on where replicas are.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scale {
    factors: Vector,
    mean: Vector,
}

impl Scale {
    pub fn of(shards: impl Iterator<Item = Usage>, voters: usize, hosts: usize) -> Self {
        let share = voters as f64 / hosts.max(1) as f64;
        let add = |sum: Vector, it: Usage| (sum.0 + it.size as f64, sum.1 + it.load as f64);
        let total = shards.fold((0.0, 0.0), add);
        let (size, load) = (total.0 * share, total.1 * share);
        let factors = (1.0 / size.max(1.0), 1.0 / load.max(FULL_LOAD));
        Self { factors, mean: (size * factors.0, load * factors.1) }
    }

    /// A sort key for how much a host already uses of the resources that a shard needs.
    pub fn cost(&self, shard: Usage, host: Usage) -> u64 {
        // Non-negative floats are ordered like their bits.
        dot(self.vector(shard), self.vector(host)).to_bits()
    }

    fn vector(&self, usage: Usage) -> Vector {
        (usage.size as f64 * self.factors.0, usage.load as f64 * self.factors.1)
    }
}

/// The targets in one zone, arranged so that a search can stop early.
struct Targets {
    zone: Zone,
    by_size: Vec<(NodeId, Vector)>,
    least_load: f64,
}

impl Layout {
    pub(super) fn next_optional(&self) -> Option<Move> {
        self.next_surplus().or_else(|| self.next_balancing())
    }

    /// Whether an optional move that was chosen earlier for the same targets is still safe.
    pub(super) fn is_still_valid(&self, it: &Move) -> bool {
        let Some(shard) = self.shards.get(&it.shard) else { return false };
        let is_safe = match it.to {
            Some(to) => self.fits(to, it.shard, shard) && self.crowding_change(it).is_le(),
            None => shard.voters.len() > self.policy.voters,
        };
        is_safe && self.is_healthy(shard) && it.from.is_some_and(|it| shard.voters.contains(&it))
    }

    fn next_surplus(&self) -> Option<Move> {
        let mut oversized = self.shards.iter().filter(|it| it.1.voters.len() > self.policy.voters);
        oversized.find_map(|(first, shard)| {
            let it = Move { shard: *first, from: self.most_dispensable(shard), to: None };
            self.allows(&it).then_some(it)
        })
    }

    /// The best move off the most used node that has one.
    fn next_balancing(&self) -> Option<Move> {
        let mut sources = Vec::from_iter(&self.hosts);
        sources.sort_by_cached_key(|(_, host)| self.scale.cost(host.usage, host.usage));
        let targets = self.targets_by_zone();
        sources.into_iter().rev().find_map(|(node, host)| self.best_from(*node, host, &targets))
    }

    fn targets_by_zone(&self) -> Vec<Targets> {
        let mut zones = BTreeMap::<Zone, Vec<(NodeId, Vector)>>::new();
        for (node, host) in self.targets() {
            zones.entry(host.zone).or_default().push((node, self.scale.vector(host.usage)));
        }
        let arrange = |(zone, mut by_size): (Zone, Vec<(NodeId, Vector)>)| {
            by_size.sort_by(|(_, a), (_, b)| a.0.total_cmp(&b.0));
            let least_load = by_size.iter().map(|(_, it)| it.1).fold(f64::INFINITY, f64::min);
            Targets { zone, by_size, least_load }
        };
        zones.into_iter().map(arrange).collect()
    }

    fn best_from(&self, from: NodeId, host: &Host, targets: &[Targets]) -> Option<Move> {
        let source = self.scale.vector(host.usage);
        let (mut best, mut best_gain) = (None, 0.0);
        for first in host.shards.iter().rev().copied() {
            let shard = &self.shards[&first];
            let replica = self.scale.vector(shard.usage);
            let square = dot(replica, replica);
            let margin = (REPLICA_MARGIN * square).max(MEAN_MARGIN * dot(replica, self.scale.mean));
            // Half of the amount by which the move lowers the sum of squares.
            let gain = |to: Vector| dot(replica, (source.0 - to.0, source.1 - to.1)) - square;
            let zones = LazyCell::new(|| self.remaining_zones(shard, Some(from)));
            for Targets { zone, by_size, least_load } in targets {
                for (to, usage) in by_size {
                    let needed = margin.max(best_gain);
                    if gain((usage.0, *least_load)) <= needed {
                        break;
                    }
                    if gain(*usage) <= needed || !self.fits(*to, first, shard) {
                        continue;
                    }
                    let crowds = sharing(&zones, *zone) > sharing(&zones, host.zone);
                    if crowds || !self.is_healthy(shard) {
                        break;
                    }
                    best = Some(Move { shard: first, from: Some(from), to: Some(*to) });
                    best_gain = gain(*usage);
                }
            }
        }
        best
    }
}
