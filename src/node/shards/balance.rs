//! Where to split, and which replica to move next. No I/O here.
//!
//! Invariants
//! * No move leaves a shard with fewer voters than are wanted and can be had.
//! * Each move that is not needed for that makes the nodes more alike, so they end.

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;

use crate::server::shards::map::{Map, Move};

/// What a slot weighs beside its data: requests, too, are spread by slot.
const SLOT_BYTES: u64 = 16 << 10;

/// Shards and nodes, as far as that matters here.
#[derive(Debug, Clone)]
pub struct Layout {
    /// By first slot: its weight, and the nodes of its voters.
    shards: BTreeMap<u16, (u64, BTreeSet<NodeId>)>,
    /// Those that may have voters.
    nodes: BTreeSet<NodeId>,
    /// Those that have not answered for a while: they get nothing new, and their shards are left alone while they lead.
    away: BTreeSet<NodeId>,
    stuck: BTreeSet<u16>,
    /// The size of each shard, and by how much the data of each node may grow, as far as they are known.
    bytes: BTreeMap<u16, u64>,
    spare: BTreeMap<NodeId, u64>,
    /// How many voters a shard is to have.
    voters: usize,
}

impl Layout {
    /// That of a map, with so many voters for each shard if there are as many nodes.
    pub fn of(
        map: &Map,
        nodes: BTreeSet<NodeId>,
        away: BTreeSet<NodeId>,
        spare: BTreeMap<NodeId, u64>,
        voters: usize,
    ) -> Self {
        let weight = |first: u16, end: u16, bytes: Option<u64>| {
            u64::from(end - first) * SLOT_BYTES + bytes.unwrap_or(0)
        };
        let shards = map
            .rows
            .iter()
            .map(|(first, it)| (*first, (weight(*first, it.end, it.bytes), it.voting_nodes())));
        let stuck = map
            .rows
            .iter()
            .filter(|(_, row)| away.contains(&row.leader))
            .map(|(first, _)| *first)
            .collect();
        let bytes = map.rows.iter().filter_map(|(first, row)| Some((*first, row.bytes?))).collect();
        let voters = voters.min(nodes.len());
        Self { shards: shards.collect(), voters, nodes, away, stuck, bytes, spare }
    }

    /// Whether a node has room for a replica, its compactions, and half as much again: sizes are known roughly.
    pub fn has_room(&self, node: NodeId, shard: u16) -> bool {
        let bytes = self.bytes.get(&shard).unwrap_or(&0);
        let needed = bytes + bytes / 2 + storage::Stats::compaction_bytes_of(*bytes);
        self.spare.get(&node).is_none_or(|spare| *spare > needed)
    }

    /// Whether nothing moves only because no disk has the room.
    pub fn lacks_room(&self, balances: bool) -> bool {
        let roomy = Self { spare: BTreeMap::new(), ..self.clone() };
        self.next_move(balances).is_none() && roomy.next_move(balances).is_some()
    }

    /// Whether a move can still be made.
    pub fn allows(&self, it: &Move) -> bool {
        let can_take = |node| {
            self.nodes.contains(&node)
                && !self.away.contains(&node)
                && self.spare.get(&node) != Some(&0)
        };
        self.shards.contains_key(&it.shard)
            && !self.stuck.contains(&it.shard)
            && it.to.is_none_or(can_take)
    }

    /// The next move: one that is needed, or else, if it `balances`, the one that helps most.
    pub fn next_move(&self, balances: bool) -> Option<Move> {
        let loads = self.loads();
        let mut open = self.shards.iter().filter(|(first, _)| !self.stuck.contains(first));
        let needed =
            open.clone().find_map(|(first, (_, voters))| self.needed(*first, voters, &loads));
        needed.or_else(|| {
            let surplus =
                open.find(|(_, (_, voters))| voters.len() > self.voters).filter(|_| balances);
            let heaviest = |voters: &BTreeSet<NodeId>| {
                voters
                    .iter()
                    .copied()
                    .max_by_key(|node| (self.away.contains(node), loads.get(node)))
            };
            let drop = surplus.map(|(first, (_, voters))| Move {
                shard: *first,
                from: heaviest(voters),
                to: None,
            });
            drop.or_else(|| balances.then(|| self.best(&loads))?)
        })
    }

    /// Whether no move would help, also when those that are away come back.
    pub fn is_balanced(&self) -> bool {
        let (away, stuck) = Default::default();
        Self { away, stuck, ..self.clone() }.next_move(true).is_none()
    }

    /// Whether nothing moves only because a node is away.
    pub fn awaits_node(&self) -> bool {
        self.next_move(true).is_none() && !self.is_balanced()
    }

    /// How many shards have too few voters.
    pub fn short_of_voters(&self) -> usize {
        self.shards.values().filter(|(_, voters)| voters.len() < self.voters).count()
    }

    /// All moves from here on.
    pub fn moves(mut self) -> Vec<Move> {
        let next = move || {
            let it = self.next_move(true)?;
            let (_, voters) = self.shards.get_mut(&it.shard)?;
            voters.retain(|node| Some(*node) != it.from);
            voters.extend(it.to);
            let bytes = self.bytes.get(&it.shard).unwrap_or(&0);
            if let Some(spare) = it.to.and_then(|node| self.spare.get_mut(&node)) {
                *spare -= bytes;
            }
            Some(it)
        };
        std::iter::from_fn(next).collect()
    }

    fn loads(&self) -> BTreeMap<NodeId, u64> {
        let mut loads = BTreeMap::from_iter(self.nodes.iter().map(|node| (*node, 0)));
        for (weight, voters) in self.shards.values() {
            voters
                .iter()
                .for_each(|node| _ = loads.entry(*node).and_modify(|load| *load += weight));
        }
        loads
    }

    /// The node that has least, of those that could take a replica of a shard.
    fn lightest(&self, shard: u16, loads: &BTreeMap<NodeId, u64>) -> Option<NodeId> {
        let can_take = |node: &&NodeId| !self.away.contains(node) && self.has_room(**node, shard);
        let free = self.nodes.difference(&self.shards[&shard].1).filter(can_take);
        free.copied().min_by_key(|node| loads[node])
    }

    fn needed(
        &self,
        shard: u16,
        voters: &BTreeSet<NodeId>,
        loads: &BTreeMap<NodeId, u64>,
    ) -> Option<Move> {
        let from = voters.difference(&self.nodes).next().copied();
        let staying = voters.intersection(&self.nodes).count();
        let to = if staying < self.voters { Some(self.lightest(shard, loads)?) } else { None };
        (self.voters > 0 && (from.is_some() || to.is_some())).then_some(Move { shard, from, to })
    }

    /// A replica moves only if its node stays the heavier one, or nearly: sizes are known roughly.
    fn best(&self, loads: &BTreeMap<NodeId, u64>) -> Option<Move> {
        let open = self.shards.iter().filter(|(first, _)| !self.stuck.contains(first));
        let gains = open.filter_map(|(first, (weight, voters))| {
            let from = *voters
                .iter()
                .filter(|node| !self.away.contains(node))
                .max_by_key(|node| loads.get(node))?;
            let to = self.lightest(*first, loads)?;
            let gap =
                loads.get(&from)?.checked_sub(loads[&to]).filter(|gap| 2 * gap >= 3 * weight)?;
            let gain = u128::from(*weight) * u128::from(gap - weight);
            Some((gain, Move { shard: *first, from: Some(from), to: Some(to) }))
        });
        gains.max_by_key(|(gain, _)| *gain).map(|(_, it)| it)
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::shards::map::Row;

    /// Equal shards, all on the same nodes.
    fn map(shards: u16, voters: &[NodeId]) -> Map {
        let width = storage::SLOTS / shards;
        let row = |first| Row {
            end: first + width,
            leader: voters[0],
            voters: voters.iter().copied().collect(),
            ..Row::default()
        };
        Map {
            rows: (0..shards).map(|it| (it * width, row(it * width))).collect(),
            ..Map::default()
        }
    }

    fn layout(map: &Map, nodes: &[NodeId], away: &[NodeId]) -> Layout {
        let [nodes, away] = [nodes, away].map(|ids| ids.iter().copied().collect());
        Layout::of(map, nodes, away, BTreeMap::new(), 3)
    }

    #[test]
    fn a_replica_goes_where_it_fits_and_goes_on_until_that_disk_is_full() {
        let with = |spare| Layout {
            bytes: [(0, 100)].into(),
            spare: [(4, spare)].into(),
            ..layout(&map(1, &[1, 2, 3]), &[1, 2, 4, 5], &[])
        };
        let [first, second] = [400, 300].map(|spare| with(spare).next_move(false).expect("moves"));
        assert_eq!((first.to, second.to), (Some(4), Some(5)));
        assert!(with(1).allows(&first) && !with(0).allows(&first));
    }

    #[test]
    fn the_moves_that_are_shown_fit_together() {
        let map = map(16, &[1, 2, 3]);
        let bytes = map.rows.keys().map(|first| (*first, 100)).collect();
        let layout = Layout { bytes, spare: [(4, 500)].into(), ..layout(&map, &[1, 2, 3, 4], &[]) };
        assert_eq!(layout.moves().len(), 2);
    }

    #[test]
    fn three_more_nodes_get_half_and_no_replica_moves_twice() {
        let layout = layout(&map(16, &[1, 2, 3]), &[1, 2, 3, 4, 5, 6], &[]);
        assert_eq!(layout.next_move(false), None);
        let moves = layout.moves();
        for node in 1..=6 {
            let is_its =
                |it: &&Move| if node <= 3 { it.from == Some(node) } else { it.to == Some(node) };
            assert_eq!(moves.iter().filter(is_its).count(), 8, "node {node}");
        }
        assert_eq!(moves.len(), 24);
    }

    #[test]
    fn a_node_that_leaves_is_replaced_if_it_can_be() {
        let map = map(1, &[1, 2, 3]);
        let next =
            |nodes, away| layout(&map, nodes, away).next_move(false).map(|it| (it.from, it.to));
        assert_eq!(next(&[1, 2, 4], &[]), Some((Some(3), Some(4))));
        assert_eq!(next(&[1, 2], &[]), Some((Some(3), None)));
        assert_eq!(next(&[1, 2, 4], &[4]), None, "it waits for the node that is away");
        assert_eq!(next(&[1, 2, 4], &[1]), None, "nobody leads");
        assert_eq!(next(&[], &[]), None);
    }

    #[test]
    fn a_balance_waits_for_a_node_that_is_away() {
        let layout = layout(&map(4, &[1, 2, 3]), &[1, 2, 3, 4], &[4]);
        assert!(layout.awaits_node());
    }

    #[test]
    fn voters_are_added_unasked_and_dropped_only_when_asked() {
        let few = layout(&map(1, &[1]), &[1, 2], &[]);
        assert_eq!(few.next_move(false), Some(Move { shard: 0, from: None, to: Some(2) }));
        let many = layout(&map(2, &[1, 2, 3, 4]), &[1, 2, 3, 4], &[]);
        assert_eq!((few.short_of_voters(), many.short_of_voters()), (1, 0));
        assert_eq!(many.next_move(false), None);
        assert!(many.moves().iter().map(|it| it.to).eq([None, None]));
    }

    #[test]
    fn the_widest_shards_are_split_first() {
        let cuts = |firsts: &[u16], count| {
            Vec::from_iter(splits(&firsts.iter().copied().collect(), count))
        };
        assert_eq!(cuts(&[0], 4), [4096, 8192, 12288]);
        assert_eq!(cuts(&[0, 4096], 4), [8192, 12288]);
        assert!(cuts(&[0, 8192], 2).is_empty());
        assert_eq!(cuts(&[0], 1024).len(), 1023);
    }
}
