//! Moves that run without being requested: repairs, which restore voters and empty departing nodes, and zone corrections.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use raft::{Mutant, NodeId};

use super::{Layout, Shard, sharing};
use talus_server::shards::map::Move;
use talus_server::shards::spread::breaks_zone_rule;

/// Whether a node cannot start another move now. Such a node is chosen only if no equally suitable one is free.
pub(super) type IsBusy<'a> = &'a dyn Fn(NodeId) -> bool;

impl Layout {
    /// Whether a move would start again if it were cancelled.
    pub fn needs(&self, it: &Move) -> bool {
        self.is_repair(it) || (self.policy.corrects_zones && self.crowding_change(it).is_lt())
    }

    /// Whether a zone correction would undo a move. An unreachable source cannot take its replica back.
    pub fn would_revert(&self, it: &Move) -> bool {
        self.policy.corrects_zones
            && it.from.is_some_and(|node| !self.nodes.unreachable.contains(&node))
            && !self.is_repair(it)
            && self.crowding_change(it).is_gt()
    }

    /// The first slots of the shards that break the zone rule. Lost nodes do not count as alternatives.
    pub fn misplaced(&self) -> Vec<u16> {
        let hosts = &self.nodes.hosts - &self.nodes.lost;
        let is_misplaced = |it: &Shard| {
            breaks_zone_rule(&it.voters, &hosts, &self.nodes.zones) || self.has_risky_surplus(it)
        };
        self.shards.iter().filter(|(_, it)| is_misplaced(it)).map(|(first, _)| *first).collect()
    }

    /// Whether a move adds a missing voter, removes a departing one, or has already given its target a vote.
    pub(super) fn is_repair(&self, it: &Move) -> bool {
        let votes =
            |node: NodeId| self.shards.get(&it.shard).is_some_and(|it| it.voters.contains(&node));
        it.from.is_none_or(|node| self.departs(node) || !votes(node)) || it.to.is_some_and(votes)
    }

    /// Compares the number of other voters in the target's zone with that in the source's zone.
    pub(super) fn crowding_change(&self, it: &Move) -> Ordering {
        let (Some(shard), Some(from), Some(to)) = (self.shards.get(&it.shard), it.from, it.to)
        else {
            return Ordering::Equal;
        };
        let zones = self.remaining_zones(shard, it.from);
        sharing(&zones, self.zone_of(to)).cmp(&sharing(&zones, self.zone_of(from)))
    }

    pub(super) fn next_required(&self, balances: bool) -> Option<Move> {
        let correct = |first| self.correction(first, &|_| false);
        self.next_repair().or_else(|| self.crowded(balances).into_iter().find_map(correct))
    }

    pub(super) fn next_repair(&self) -> Option<Move> {
        self.weakest_first().into_iter().find_map(|first| self.repair(first, &|_| false))
    }

    /// The shards that need a repair, ordered by the failures that they tolerate and then by their working voters.
    pub(super) fn weakest_first(&self) -> Vec<u16> {
        let rank = |(first, shard): (&u16, &Shard)| {
            let needs_repair = shard.voters.len() < self.policy.voters
                || shard.voters.iter().any(|node| self.departs(*node));
            needs_repair.then(|| {
                let working = self.working(shard, &shard.voters);
                (working.saturating_sub(shard.voters.len() / 2), working, *first)
            })
        };
        let ranked = BTreeSet::from_iter(self.shards.iter().filter_map(rank));
        ranked.into_iter().map(|(_, _, first)| first).collect()
    }

    /// The next repair of a shard. A lost voter that cannot be replaced keeps its vote, because its node may return.
    pub(super) fn repair(&self, first: u16, is_busy: IsBusy<'_>) -> Option<Move> {
        let shard = &self.shards[&first];
        let ignored = if Mutant::RepairOnlyRemoves.is_on() { self.nodes.lost.len() } else { 0 };
        let wanted = self.policy.voters.saturating_sub(ignored);
        let without = |departs: &dyn Fn(NodeId) -> bool| {
            let departing = Vec::from_iter(shard.voters.iter().copied().filter(|it| departs(*it)));
            // A voter that is down goes first: the others form the quorum for that change.
            let from = departing.iter().copied().min_by_key(|node| !self.is_down(shard, *node));
            let is_short = shard.voters.len() - departing.len() < wanted;
            let to = if is_short { Some(self.best_target(first, from, is_busy)?) } else { None };
            let it = Move { shard: first, from, to };
            (wanted > 0 && from.or(to).is_some() && self.allows(&it)).then_some(it)
        };
        without(&|node| self.departs(node))
            .or_else(|| without(&|node| !self.hosts.contains_key(&node)))
    }

    /// The shards with several voters in one zone, unless zone corrections are off.
    pub(super) fn crowded(&self, balances: bool) -> Vec<u16> {
        let is_on = balances || self.policy.corrects_zones;
        let crowded = self.shards.iter().filter(|(_, it)| is_on && self.most_in_one_zone(it) > 1);
        // A shard whose surplus voters are being removed is judged afterwards.
        let shrinks = |first: u16| {
            let mut queued = self.queue.iter().flat_map(|queue| &queue.moves);
            balances && queued.any(|it| it.shard == first && it.to.is_none())
        };
        crowded.map(|(first, _)| *first).filter(|first| !shrinks(*first)).collect()
    }

    /// A move that spreads a shard more evenly over zones.
    pub(super) fn correction(&self, first: u16, is_busy: IsBusy<'_>) -> Option<Move> {
        let shard = self.shards.get(&first).filter(|it| self.is_healthy(it))?;
        let from = self.most_dispensable(shard);
        let removal = Move { shard: first, from, to: None };
        let swap =
            self.best_target(first, from, is_busy).map(|to| Move { to: Some(to), ..removal });
        swap.filter(|it| self.crowding_change(it).is_lt())
            .or_else(|| self.has_risky_surplus(shard).then_some(removal))
            .filter(|it| self.allows(it))
    }

    /// The voter to give up: one that is down, or else the most used node in the most crowded zone.
    pub(super) fn most_dispensable(&self, shard: &Shard) -> Option<NodeId> {
        let zones = self.remaining_zones(shard, None);
        shard.voters.iter().copied().max_by_key(|node| {
            let cost = self.hosts.get(node).map(|host| self.scale.cost(shard.usage, host.usage));
            (self.is_down(shard, *node), sharing(&zones, self.zone_of(*node)).max(1), cost)
        })
    }

    fn departs(&self, node: NodeId) -> bool {
        !self.hosts.contains_key(&node) || self.nodes.lost.contains(&node)
    }

    fn most_in_one_zone(&self, shard: &Shard) -> usize {
        let zones = self.remaining_zones(shard, None);
        zones.iter().map(|zone| sharing(&zones, Some(*zone))).max().unwrap_or(0)
    }

    /// Whether surplus voters make a shard in three or more zones depend on one, as four voters in zones a, a, b and c do.
    fn has_risky_surplus(&self, shard: &Shard) -> bool {
        shard.voters.len() > self.policy.voters
            && 2 * self.most_in_one_zone(shard) >= shard.voters.len()
            && BTreeSet::from_iter(self.remaining_zones(shard, None)).len() >= 3
    }

    /// The least used node in the least crowded zone. A damaged replica is replaced on its own node if zones permit.
    fn best_target(&self, first: u16, from: Option<NodeId>, is_busy: IsBusy<'_>) -> Option<NodeId> {
        let shard = &self.shards[&first];
        let zones = self.remaining_zones(shard, from);
        let candidates = self.targets().filter(|(node, _)| self.fits(*node, first, shard));
        let best = candidates.min_by_key(|(node, host)| {
            let cost = self.scale.cost(shard.usage, host.usage);
            (sharing(&zones, host.zone), !shard.preferred.contains(node), is_busy(*node), cost)
        });
        best.map(|(node, _)| node)
    }
}
