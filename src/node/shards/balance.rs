//! The placement model: where replicas are, which moves are possible, and where to split. It performs no I/O.
//!
//! `required` chooses repairs and zone corrections, `optional` chooses balancing moves, and `schedule` decides which of them
//! run concurrently.
//!
//! Invariants
//! * No move leaves a shard with fewer voters than are wanted and can be had.
//! * No move is chosen or kept unless its shard has a quorum before and after it.
//! * Balancing never spreads a shard less evenly over zones, so it cannot undo a zone correction.

mod optional;
mod required;
mod schedule;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use raft::{NodeId, node_of};

use optional::{Scale, Usage};
use talus_server::shards::map::{Move, Plan, Queue, Row};

/// The size that each slot adds to its shard, so that empty shards are spread too.
const SLOT_BYTES: u64 = 16 << 10;

/// The state of the nodes.
#[derive(Debug, Clone, Default)]
pub struct Nodes {
    /// The nodes that may hold voters.
    pub hosts: BTreeSet<NodeId>,
    /// Nodes that have not answered for a while, or are no longer members.
    pub unreachable: BTreeSet<NodeId>,
    /// Unreachable nodes whose repair delay has passed.
    pub lost: BTreeSet<NodeId>,
    /// Nodes that may be stopped at any time, and are therefore not chosen as targets.
    pub drained: BTreeSet<NodeId>,
    /// The bytes by which the data of each node may grow, if known.
    pub spare: BTreeMap<NodeId, u64>,
    /// The zone of each node. An empty name means none.
    pub zones: BTreeMap<NodeId, String>,
}

/// The settings that affect placement.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    /// The number of voters per shard, if there are enough hosts.
    pub voters: usize,
    /// Whether zone corrections run even while balancing is off.
    pub corrects_zones: bool,
    /// The limit of concurrent moves per node. `None` allows one move in the cluster and no queue, as below level 5.
    pub moves_per_node: Option<usize>,
}

/// A shard. All IDs are node IDs.
#[derive(Debug, Clone)]
struct Shard {
    usage: Usage,
    bytes: u64,
    leader: NodeId,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    /// Voters whose replica is damaged. The shard's leader removes them.
    damaged: BTreeSet<NodeId>,
    /// Nodes that had a damaged replica, and are the preferred targets for its replacement.
    preferred: BTreeSet<NodeId>,
    /// Nodes that accept no replica of this shard.
    unfit: BTreeSet<NodeId>,
}

/// A node that may hold voters.
#[derive(Debug, Clone, Default)]
struct Host {
    zone: Zone,
    usage: Usage,
    shards: BTreeSet<u16>,
}

/// A number that identifies a zone within one layout. A node without a zone shares it with no other node.
type Zone = Option<usize>;

/// The shards, the nodes and the planned moves at one moment.
#[derive(Debug, Clone)]
pub struct Layout {
    shards: BTreeMap<u16, Shard>,
    hosts: BTreeMap<NodeId, Host>,
    nodes: Nodes,
    policy: Policy,
    scale: Scale,
    running: Vec<Move>,
    queue: Option<Queue>,
}

impl Shard {
    fn of(first: u16, row: &Row, plan: &Plan) -> Self {
        let bytes = row.bytes.unwrap_or(0);
        let damaged = || plan.damaged.get(&first).into_iter().flatten().copied();
        Self {
            usage: Usage {
                size: u64::from(row.end - first) * SLOT_BYTES + bytes,
                load: plan.load.get(&first).copied().unwrap_or(0),
            },
            bytes,
            leader: row.leader,
            voters: row.voting_nodes(),
            learners: row.learners.iter().copied().map(node_of).collect(),
            damaged: damaged().filter(|it| row.voters.contains(it)).map(node_of).collect(),
            preferred: damaged().map(node_of).collect(),
            unfit: plan.unfit.get(&first).cloned().unwrap_or_default(),
        }
    }
}

impl Host {
    fn add(&mut self, first: u16, usage: Usage) {
        if self.shards.insert(first) {
            self.usage.size += usage.size;
            self.usage.load += usage.load;
        }
    }

    fn remove(&mut self, first: u16, usage: Usage) {
        if self.shards.remove(&first) {
            self.usage.size -= usage.size;
            self.usage.load -= usage.load;
        }
    }
}

impl Layout {
    /// Builds the layout for the rows of a map and a plan.
    pub fn of(rows: &BTreeMap<u16, Row>, plan: &Plan, nodes: Nodes, mut policy: Policy) -> Self {
        policy.voters = policy.voters.min(nodes.hosts.len());
        let shards: BTreeMap<u16, Shard> =
            rows.iter().map(|(first, row)| (*first, Shard::of(*first, row, plan))).collect();
        let host = |node: &NodeId| {
            let name = nodes.zones.get(node).filter(|name| !name.is_empty());
            let zone = name.and_then(|name| nodes.zones.values().position(|it| it == name));
            (*node, Host { zone, ..Host::default() })
        };
        let mut hosts: BTreeMap<NodeId, Host> = nodes.hosts.iter().map(host).collect();
        for (first, shard) in &shards {
            for node in &shard.voters {
                hosts.entry(*node).and_modify(|host| host.add(*first, shard.usage));
            }
        }
        let scale = Scale::of(shards.values().map(|it| it.usage), policy.voters, hosts.len());
        let (running, queue) = (plan.moves().collect(), plan.queue.clone());
        Self { shards, hosts, nodes, policy, scale, running, queue }
    }

    /// The number of voters that each shard should have.
    pub fn wanted_voters(&self) -> usize {
        self.policy.voters
    }

    /// Whether a node has disk space for a replica, its compactions, and a margin of 50% because sizes are estimates.
    pub fn has_room(&self, node: NodeId, first: u16) -> bool {
        self.nodes.spare.get(&node).is_none_or(|spare| {
            let bytes = self.shards.get(&first).map_or(0, |it| it.bytes);
            *spare > bytes + bytes / 2 + storage::Stats::compaction_bytes_of(bytes)
        })
    }

    /// Whether nothing moves only because no target has enough disk space.
    pub fn lacks_room(&self, balances: bool) -> bool {
        let mut unlimited = self.clone();
        unlimited.nodes.spare.clear();
        self.next_move(balances).is_none() && unlimited.next_move(balances).is_some()
    }

    /// Whether a move can still be made.
    pub fn allows(&self, it: &Move) -> bool {
        let Some(shard) = self.shards.get(&it.shard) else { return false };
        let accepts = |node| {
            self.hosts.contains_key(&node)
                && !self.nodes.unreachable.contains(&node)
                && !shard.unfit.contains(&node)
                && self.nodes.spare.get(&node) != Some(&0)
        };
        self.is_up(it.shard)
            && it.to.is_none_or(accepts)
            && self.has_quorum(shard, &it.applied_to(&shard.voters))
    }

    /// Whether the shard of a slot has a leader and a quorum, or nothing is known of it.
    pub fn is_up(&self, slot: u16) -> bool {
        self.shards.range(..=slot).next_back().is_none_or(|(_, shard)| {
            !self.is_down(shard, shard.leader) && self.has_quorum(shard, &shard.voters)
        })
    }

    /// The most urgent required move or, if there is none and the cluster `balances`, the next optional one.
    pub fn next_move(&self, balances: bool) -> Option<Move> {
        self.next_required(balances).or_else(|| balances.then(|| self.next_optional())?)
    }

    /// Whether no move would help, even after the unreachable and drained nodes return. Lost nodes are not expected back.
    pub fn is_balanced(&self) -> bool {
        self.with_only_lost(&self.nodes.lost).next_move(true).is_none()
    }

    /// Whether nothing moves only because a node is unreachable or drained.
    pub fn awaits_node(&self) -> bool {
        let blocks_repair = || self.with_only_lost(&BTreeSet::new()).next_repair().is_some();
        self.next_move(true).is_none() && (!self.is_balanced() || blocks_repair())
    }

    /// The number of shards with too few voters, not counting unreachable voters that are being removed.
    pub fn short_of_voters(&self) -> usize {
        let gone = &self.nodes.unreachable - &self.nodes.hosts;
        let is_short = |it: &&Shard| it.voters.difference(&gone).count() < self.policy.voters;
        self.shards.values().filter(is_short).count()
    }

    /// This layout with every node available except `lost`.
    fn with_only_lost(&self, lost: &BTreeSet<NodeId>) -> Self {
        let mut layout = self.clone();
        layout.nodes.drained.clear();
        (layout.nodes.unreachable, layout.nodes.lost) = (lost.clone(), lost.clone());
        layout
    }

    fn is_down(&self, shard: &Shard, node: NodeId) -> bool {
        self.nodes.unreachable.contains(&node) || shard.damaged.contains(&node)
    }

    fn working(&self, shard: &Shard, voters: &BTreeSet<NodeId>) -> usize {
        voters.iter().filter(|node| !self.is_down(shard, **node)).count()
    }

    fn has_quorum(&self, shard: &Shard, voters: &BTreeSet<NodeId>) -> bool {
        2 * self.working(shard, voters) > voters.len()
    }

    /// Whether all voters work. Otherwise only a repair moves one, because the quorum would depend on the target.
    fn is_healthy(&self, shard: &Shard) -> bool {
        self.working(shard, &shard.voters) == shard.voters.len()
    }

    /// The hosts that may receive replicas now.
    fn targets(&self) -> impl Iterator<Item = (NodeId, &Host)> {
        let Nodes { unreachable, drained, .. } = &self.nodes;
        let hosts = self.hosts.iter().map(|(node, host)| (*node, host));
        hosts.filter(move |(node, _)| !unreachable.contains(node) && !drained.contains(node))
    }

    /// Whether one of the [targets](Self::targets) may receive a replica of this shard.
    fn fits(&self, node: NodeId, first: u16, shard: &Shard) -> bool {
        !shard.voters.contains(&node) && !shard.unfit.contains(&node) && self.has_room(node, first)
    }

    fn zone_of(&self, node: NodeId) -> Zone {
        self.hosts.get(&node)?.zone
    }

    /// The zones of the voters that remain if `from` and all departing voters go.
    fn remaining_zones(&self, shard: &Shard, from: Option<NodeId>) -> Vec<usize> {
        let remains = |node: &NodeId| Some(*node) != from && !self.nodes.lost.contains(node);
        shard.voters.iter().copied().filter(remains).filter_map(|it| self.zone_of(it)).collect()
    }

    /// Changes the layout as a completed move would. The source's disk space is not counted as freed.
    fn apply(&mut self, it: &Move) {
        let Some(shard) = self.shards.get_mut(&it.shard) else { return };
        shard.voters = it.applied_to(&shard.voters);
        if let Some(from) = it.from {
            self.hosts.entry(from).and_modify(|host| host.remove(it.shard, shard.usage));
        }
        if let Some(to) = it.to {
            self.hosts.entry(to).and_modify(|host| host.add(it.shard, shard.usage));
            self.nodes.spare.entry(to).and_modify(|left| *left = left.saturating_sub(shard.bytes));
        }
    }
}

/// How often `zone` occurs in `zones`.
fn sharing(zones: &[usize], zone: Zone) -> usize {
    zones.iter().filter(|it| Some(**it) == zone).count()
}

/// Where shards that begin at these slots are to be split so that they are `count`, and the widest as narrow as may be.
pub fn splits(firsts: &BTreeSet<u16>, count: usize) -> BTreeSet<u16> {
    let ends = firsts.iter().copied().skip(1).chain([storage::SLOTS]);
    let mut ranges: Vec<_> = firsts
        .iter()
        .zip(ends)
        .map(|(first, end)| (u32::from(*first), u32::from(end - first), 1))
        .collect();
    for _ in firsts.len()..count {
        let widest =
            ranges.iter_mut().rev().max_by_key(|(_, width, parts)| (*width << 16) / *parts);
        widest.into_iter().for_each(|(_, _, parts)| *parts += 1);
    }
    let cuts = |(first, width, parts): (u32, u32, u32)| {
        (1..parts).map(move |part| (first + width * part / parts) as u16)
    };
    ranges.into_iter().flat_map(cuts).collect()
}
