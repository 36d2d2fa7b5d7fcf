//! Where to split, and which replica to move next. No I/O here.
//!
//! Invariants
//! * No move leaves a shard with fewer voters than are wanted and can be had.
//! * Each move that is not needed for that makes the nodes more alike, so they end.
//! * One move holds up all others, so none is chosen or kept for which its shard has no quorum.

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;

use talus_server::shards::map::{Map, Move};

/// What a slot weighs beside its data: requests, too, are spread by slot.
const SLOT_BYTES: u64 = 16 << 10;

/// Shards and nodes, as far as that matters here.
#[derive(Debug, Clone)]
pub struct Layout {
    /// By first slot: its weight, and the nodes of its voters.
    shards: BTreeMap<u16, (u64, BTreeSet<NodeId>)>,
    /// Those that may have voters.
    nodes: BTreeSet<NodeId>,
    /// Those that have not answered for a while, or are no members any more.
    away: BTreeSet<NodeId>,
    /// The shards that one of those has led last.
    leaderless: BTreeSet<u16>,
    /// Those that may be stopped at any time. No move to one is chosen: a shard could come to depend on them.
    drained: BTreeSet<NodeId>,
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
        drained: BTreeSet<NodeId>,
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
        let leaderless = map
            .rows
            .iter()
            .filter(|(_, row)| away.contains(&row.leader))
            .map(|(first, _)| *first)
            .collect();
        let bytes = map.rows.iter().filter_map(|(first, row)| Some((*first, row.bytes?))).collect();
        let voters = voters.min(nodes.len());
        Self { shards: shards.collect(), voters, nodes, away, leaderless, drained, bytes, spare }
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
        let Some((_, voters)) = self.shards.get(&it.shard) else { return false };
        self.is_up(it.shard)
            && it.to.is_none_or(can_take)
            && self.has_quorum(&it.applied_to(voters))
    }

    /// Whether the shard of a slot has a leader and a quorum, or nothing is known of it.
    pub fn is_up(&self, slot: u16) -> bool {
        self.shards.range(..=slot).next_back().is_none_or(|(first, (_, voters))| {
            !self.leaderless.contains(first) && self.has_quorum(voters)
        })
    }

    fn has_quorum(&self, voters: &BTreeSet<NodeId>) -> bool {
        2 * self.present(voters) > voters.len()
    }

    /// Whether a move adds a voter that is missing, takes one off a node that may have none, or has given its vote already.
    pub fn needs(&self, it: &Move) -> bool {
        let votes = |node| self.shards.get(&it.shard).is_some_and(|(_, all)| all.contains(&node));
        it.from.is_none_or(|node| !self.nodes.contains(&node)) || it.to.is_some_and(votes)
    }

    /// Whether a move that is under way goes on. One that is only wished for gives way to one that is needed.
    pub fn keeps(&self, it: &Move) -> bool {
        self.allows(it)
            && !it.is_done(&self.shards[&it.shard].1)
            && (self.needs(it) || self.next_move(false).is_none())
    }

    /// The next move: that which the weakest shard needs, or else, if it `balances`, the one that helps most.
    pub fn next_move(&self, balances: bool) -> Option<Move> {
        let loads = self.loads();
        let needed = self.shards.keys().filter_map(|shard| self.needed(*shard, &loads));
        let urgent = needed.min_by_key(|it| self.present(&self.shards[&it.shard].1));
        if urgent.is_some() || !balances {
            return urgent;
        }
        let surplus = self.shards.keys().find_map(|shard| self.surplus(*shard, &loads));
        surplus.or_else(|| self.best(&loads))
    }

    /// Whether no move would help, also when those that are away or drained come back.
    pub fn is_balanced(&self) -> bool {
        let (away, leaderless, drained) = Default::default();
        Self { away, leaderless, drained, ..self.clone() }.next_move(true).is_none()
    }

    /// Whether nothing moves only because a node is away or drained.
    pub fn awaits_node(&self) -> bool {
        self.next_move(true).is_none() && !self.is_balanced()
    }

    /// How many shards have too few voters, without those that are away and are not to come back.
    pub fn short_of_voters(&self) -> usize {
        let gone = &self.away - &self.nodes;
        self.shards.values().filter(|(_, it)| it.difference(&gone).count() < self.voters).count()
    }

    /// All moves from here on.
    pub fn moves(mut self) -> Vec<Move> {
        let next = move || {
            let it = self.next_move(true)?;
            let (_, voters) = self.shards.get_mut(&it.shard)?;
            *voters = it.applied_to(voters);
            let bytes = self.bytes.get(&it.shard).unwrap_or(&0);
            if let Some(spare) = it.to.and_then(|node| self.spare.get_mut(&node)) {
                *spare -= bytes;
            }
            Some(it)
        };
        std::iter::from_fn(next).collect()
    }

    /// How many of these are not away.
    fn present(&self, nodes: &BTreeSet<NodeId>) -> usize {
        nodes.difference(&self.away).count()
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
        let stays = |node| !self.away.contains(&node) && !self.drained.contains(&node);
        let can_take = |node: &&NodeId| stays(**node) && self.has_room(**node, shard);
        let free = self.nodes.difference(&self.shards[&shard].1).filter(can_take);
        free.copied().min_by_key(|node| loads[node])
    }

    /// Of several voters that have to go, one that is away goes first: the others make the quorum for that.
    fn needed(&self, shard: u16, loads: &BTreeMap<NodeId, u64>) -> Option<Move> {
        let (_, voters) = &self.shards[&shard];
        let from = voters.difference(&self.nodes).copied().min_by_key(|it| !self.away.contains(it));
        let staying = voters.intersection(&self.nodes).count();
        let to = if staying < self.voters { Some(self.lightest(shard, loads)?) } else { None };
        let it = Move { shard, from, to };
        (self.voters > 0 && from.or(to).is_some() && self.allows(&it)).then_some(it)
    }

    /// Drops a voter of a shard that has too many: one that is away, or else the heaviest.
    fn surplus(&self, shard: u16, loads: &BTreeMap<NodeId, u64>) -> Option<Move> {
        let (_, voters) = self.shards.get(&shard).filter(|(_, it)| it.len() > self.voters)?;
        let from = voters.iter().copied().max_by_key(|it| (self.away.contains(it), loads.get(it)));
        Some(Move { shard, from, to: None }).filter(|it| self.allows(it))
    }

    /// A replica moves only if its node stays the heavier one, or nearly: sizes are known roughly. A shard with a voter
    /// away is left alone, for it would come to depend on another node.
    fn best(&self, loads: &BTreeMap<NodeId, u64>) -> Option<Move> {
        let healthy = self.shards.iter().filter(|(_, (_, voters))| voters.is_disjoint(&self.away));
        let gains = healthy.filter_map(|(first, (weight, voters))| {
            let from = *voters.iter().max_by_key(|node| loads.get(node))?;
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
    use talus_server::shards::map::Row;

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
        Layout::of(map, nodes, away, BTreeSet::new(), BTreeMap::new(), 3)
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
        assert_eq!(next(&[1, 2, 4], &[2, 3]), None, "there is no quorum");
        assert_eq!(next(&[1, 2], &[2]), None, "there would be none");
        assert_eq!(next(&[1], &[3]), Some((Some(3), None)), "the dead one goes first");
    }

    #[test]
    fn the_weakest_shard_that_has_a_quorum_is_repaired_first() {
        let mut map = map(4, &[1, 2, 3]);
        for (first, voters) in [(4096, [1, 4, 5]), (8192, [1, 2, 5])] {
            map.rows.entry(first).or_default().voters = voters.into();
        }
        let moves = layout(&map, &[1, 2, 6], &[4, 5]).moves();
        assert_eq!(Vec::from_iter(moves.iter().map(|it| it.shard)), [8192, 0, 12288]);
    }

    #[test]
    fn only_a_move_that_is_not_needed_gives_way() {
        let (map, it) = (map(2, &[1, 2, 3]), Move { shard: 8192, from: Some(2), to: Some(4) });
        let keeps = |nodes| layout(&map, nodes, &[]).keeps(&it);
        assert!(keeps(&[1, 2, 3, 4]) && keeps(&[1, 3, 4]) && !keeps(&[1, 2, 4]));
        assert!(layout(&map, &[1, 2, 4], &[]).keeps(&Move { to: Some(1), ..it }), "half made");
    }

    #[test]
    fn a_balance_waits_for_a_node_that_is_away() {
        for away in [3, 4] {
            assert!(layout(&map(4, &[1, 2, 3]), &[1, 2, 3, 4], &[away]).awaits_node());
        }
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
