//! Placement decisions in small clusters.

use super::*;

const POLICY: Policy = Policy { voters: 3, corrects_zones: true, moves_per_node: Some(2) };

/// The inputs of the planner.
#[derive(Clone)]
pub(super) struct World {
    pub rows: BTreeMap<u16, Row>,
    pub plan: Plan,
    pub nodes: Nodes,
    pub policy: Policy,
}

impl World {
    /// Equal shards, all on `voters` and led by the first of them.
    pub fn new(shards: u16, voters: &[NodeId], hosts: &[NodeId]) -> Self {
        let width = storage::SLOTS / shards;
        let row = |first: u16| Row {
            end: first + width,
            leader: voters[0],
            voters: set(voters),
            bytes: Some(100),
            ..Row::default()
        };
        Self {
            rows: (0..shards).map(|it| (it * width, row(it * width))).collect(),
            plan: Plan::default(),
            nodes: Nodes { hosts: set(hosts), ..Nodes::default() },
            policy: POLICY,
        }
    }

    /// Each character is the zone of one node, starting with node 1.
    pub fn in_zones(mut self, zones: &str) -> Self {
        self.nodes.zones = (1..).zip(zones.chars().map(String::from)).collect();
        self
    }

    fn unreachable(mut self, nodes: &[NodeId]) -> Self {
        self.nodes.unreachable = set(nodes);
        self
    }

    fn lost(mut self, nodes: &[NodeId]) -> Self {
        self.nodes.lost = set(nodes);
        self.unreachable(nodes)
    }

    fn with_shard(mut self, first: u16, voters: &[NodeId]) -> Self {
        let row = self.rows.entry(first).or_default();
        (row.leader, row.voters) = (voters[0], set(voters));
        self
    }

    pub fn layout(&self) -> Layout {
        Layout::of(&self.rows, &self.plan, self.nodes.clone(), self.policy)
    }

    /// Revises the plan, and returns its running moves.
    pub fn schedule(&mut self, balances: bool) -> Vec<Move> {
        self.layout().schedule(&mut self.plan, balances);
        self.plan.moves().collect()
    }

    /// The source and target of the next required move.
    fn next(&self) -> Option<(Option<NodeId>, Option<NodeId>)> {
        self.layout().next_move(false).map(|it| (it.from, it.to))
    }
}

fn set(nodes: &[NodeId]) -> BTreeSet<NodeId> {
    nodes.iter().copied().collect()
}

fn swap(shard: u16, from: NodeId, to: NodeId) -> Move {
    Move { shard, from: Some(from), to: Some(to) }
}

#[test]
fn a_replica_goes_where_it_fits_and_goes_on_until_that_disk_is_full() {
    let with = |spare: u64| {
        let mut world = World::new(1, &[1, 2, 3], &[1, 2, 4, 5]);
        world.nodes.spare.insert(4, spare);
        world.layout()
    };
    let [first, second] = [400, 300].map(|spare| with(spare).next_move(false).expect("moves"));
    assert_eq!((first.to, second.to), (Some(4), Some(5)));
    assert!(with(1).allows(&first) && !with(0).allows(&first));
}

#[test]
fn previewed_and_concurrent_moves_fit_on_the_disk_together() {
    let mut world = World::new(16, &[1, 2, 3], &[1, 2, 3, 4]);
    world.nodes.spare.insert(4, 500);
    world.policy.moves_per_node = Some(8);
    assert_eq!((world.layout().moves().len(), world.schedule(true).len()), (2, 2));
}

#[test]
fn three_more_nodes_get_half_and_no_replica_moves_twice() {
    let world = World::new(16, &[1, 2, 3], &[1, 2, 3, 4, 5, 6]);
    assert_eq!(world.next(), None);
    let moves = world.layout().moves();
    for node in 1..=6 {
        let is_its = |it: &&Move| Some(node) == if node <= 3 { it.from } else { it.to };
        assert_eq!(moves.iter().filter(is_its).count(), 8, "node {node}");
    }
    assert_eq!(moves.len(), 24);
}

#[test]
fn a_node_that_leaves_is_replaced_if_it_can_be() {
    let next = |hosts: &[NodeId], down: &[NodeId]| {
        World::new(1, &[1, 2, 3], hosts).unreachable(down).next()
    };
    assert_eq!(next(&[1, 2, 4], &[]), Some((Some(3), Some(4))));
    assert_eq!(next(&[1, 2], &[]), Some((Some(3), None)));
    assert_eq!(next(&[1, 2, 4], &[4]), None, "it waits for the unreachable target");
    assert_eq!(next(&[1, 2, 4], &[1]), None, "there is no leader");
    assert_eq!(next(&[], &[]), None);
    assert_eq!(next(&[1, 2, 4], &[2, 3]), None, "there is no quorum");
    assert_eq!(next(&[1, 2], &[2]), None, "there would be none");
    assert_eq!(next(&[1], &[3]), Some((Some(3), None)), "the dead one goes first");
}

#[test]
fn a_lost_voter_is_replaced_or_keeps_its_vote() {
    let world = World::new(1, &[1, 2, 3], &[1, 2, 3, 4]);
    assert_eq!(world.clone().unreachable(&[3]).next(), None);
    assert_eq!(world.lost(&[3]).next(), Some((Some(3), Some(4))));
    assert_eq!(World::new(1, &[1, 2, 3], &[1, 2, 3]).lost(&[3]).next(), None);
    assert_eq!(World::new(1, &[1, 2, 3, 4], &[1, 2, 3]).lost(&[3]).next(), Some((Some(4), None)));
}

#[test]
fn the_weakest_shard_that_has_a_quorum_is_repaired_first() {
    let world = World::new(4, &[1, 2, 3], &[1, 2, 6]).unreachable(&[4, 5]);
    let mut world = world.with_shard(4096, &[1, 4, 5]).with_shard(8192, &[1, 2, 5]);
    let expected = [swap(8192, 5, 6), swap(0, 3, 6), swap(12288, 3, 6)];
    assert_eq!(world.layout().moves(), expected);
    assert_eq!(world.schedule(false), expected[..2]);
}

#[test]
fn a_repair_displaces_only_the_optional_moves_in_its_way() {
    let world = World::new(4, &[1, 2, 3], &[1, 2, 3, 4, 5, 6]).lost(&[6]);
    let mut world = world.with_shard(0, &[1, 2, 6]).with_shard(8192, &[2, 1, 3]);
    world.policy.moves_per_node = Some(1);
    world.plan.set_moves([swap(4096, 3, 4), swap(8192, 3, 5)]);
    assert_eq!(world.schedule(false), [swap(0, 6, 4), swap(8192, 3, 5)]);
}

#[test]
fn an_optional_move_yields_to_a_repair_of_its_shard_unless_it_is_half_done() {
    let continued = |it: Move| {
        let mut world = World::new(1, &[1, 2, 3], &[1, 2, 4]);
        world.plan.set_moves([it]);
        world.schedule(false)
    };
    assert_eq!(continued(swap(0, 2, 4)), [swap(0, 3, 4)]);
    assert_eq!(continued(swap(0, 2, 1)), [swap(0, 2, 1)]);
}

#[test]
fn a_move_waits_until_the_learner_of_a_cancelled_one_is_removed() {
    let mut world = World::new(1, &[1, 2, 3], &[1, 2, 4]);
    world.rows.entry(0).or_default().learners.insert(raft::member_id(4, 1));
    assert!(world.schedule(false).is_empty() && world.next().is_some());
}

#[test]
fn a_damaged_replica_is_replaced_on_its_node_unless_that_is_unfit() {
    let mut world = World::new(2, &[1, 2, 3], &[1, 2, 3, 4]);
    world.plan.damaged.insert(0, [3].into());
    assert!(!world.clone().unreachable(&[2]).layout().is_up(0));
    let mut world = world.with_shard(0, &[1, 2]);
    assert_eq!(world.next(), Some((None, Some(3))));
    world.plan.unfit.insert(0, [3].into());
    assert_eq!(world.next(), Some((None, Some(4))));
}

#[test]
fn zones_are_corrected_unless_repair_is_off() {
    let mut world = World::new(1, &[1, 2, 3], &[1, 2, 3, 4, 5]).in_zones("aabbc");
    assert_eq!((world.layout().misplaced(), world.next()), (vec![0], Some((Some(2), Some(5)))));
    let spread = world.clone().with_shard(0, &[1, 3, 5]).layout();
    assert!(spread.would_revert(&swap(0, 5, 2)) && !spread.would_revert(&swap(0, 1, 2)));
    world.policy.corrects_zones = false;
    assert_eq!((world.next(), world.layout().moves()), (None, vec![swap(0, 2, 5)]));
}

#[test]
fn a_repair_into_a_crowded_zone_is_cancelled_when_the_lost_node_returns() {
    let mut world = World::new(1, &[1, 2, 3], &[1, 2, 3, 4]).in_zones("abca").lost(&[3]);
    assert_eq!(world.schedule(false), [swap(0, 3, 4)]);
    let mut world = world.lost(&[]);
    assert_eq!(world.clone().unreachable(&[3]).schedule(false), [swap(0, 3, 4)]);
    assert!(world.schedule(false).is_empty());
}

#[test]
fn a_move_continues_after_its_damaged_source_is_removed() {
    let mut world = World::new(1, &[1, 2], &[1, 2, 3, 4]);
    world.plan.damaged.insert(0, [3].into());
    world.plan.set_moves([swap(0, 3, 4)]);
    assert_eq!(world.schedule(false), [swap(0, 3, 4)]);
}

#[test]
fn a_surplus_voter_is_removed_if_the_quorum_depends_on_its_zone() {
    let world = World::new(1, &[1, 2, 3, 4], &[1, 2, 3, 4]).in_zones("aabc");
    assert_eq!((world.layout().misplaced(), world.next()), (vec![0], Some((Some(2), None))));
}

#[test]
fn busy_shards_are_spread_and_light_load_is_ignored() {
    let moves = |rate: u64| {
        let mut world = World::new(8, &[1], &[1, 2]);
        world.policy.voters = 1;
        for first in [0, 2048, 4096, 6144] {
            world = world.with_shard(first, &[2]);
            world.plan.load.insert(first, rate);
        }
        let moves = world.layout().moves();
        [1, 2].map(|node| moves.iter().filter(|it| it.to == Some(node)).count())
    };
    assert_eq!((moves(30), moves(5000)), ([0, 0], [2, 2]));
}

#[test]
fn below_level_5_the_plan_has_one_move_and_only_the_released_fields() {
    let mut world = World::new(16, &[1, 2, 3], &[1, 2, 3, 4, 5, 6]).with_shard(0, &[2, 1, 3]);
    world.policy.moves_per_node = None;
    let first = world.schedule(true);
    assert_eq!(world.schedule(true), first);
    let released =
        serde_json::json!({"splits": [], "is_balancing": false, "leaving": [], "moving": first[0]});
    assert_eq!(serde_json::json!(world.plan), released);
}

#[test]
fn a_balance_waits_for_an_unreachable_node_until_it_is_lost() {
    let world = World::new(4, &[1, 2, 3], &[1, 2, 3, 4]);
    for node in [3, 4] {
        assert!(world.clone().unreachable(&[node]).layout().awaits_node());
    }
    assert!(world.lost(&[4]).layout().is_balanced());
}

#[test]
fn voters_are_added_unasked_and_dropped_only_when_asked() {
    let (few, many) = (World::new(1, &[1], &[1, 2]), World::new(2, &[1, 2, 3, 4], &[1, 2, 3, 4]));
    assert_eq!((few.next(), many.next()), (Some((None, Some(2))), None));
    assert_eq!((few.layout().short_of_voters(), many.layout().short_of_voters()), (1, 0));
    assert!(many.layout().moves().iter().map(|it| it.to).eq([None, None]));
}

#[test]
fn the_widest_shards_are_split_first() {
    let cuts =
        |firsts: &[u16], count| Vec::from_iter(splits(&firsts.iter().copied().collect(), count));
    assert_eq!(cuts(&[0], 4), [4096, 8192, 12288]);
    assert_eq!(cuts(&[0, 4096], 4), [8192, 12288]);
    assert!(cuts(&[0, 8192], 2).is_empty());
    assert_eq!(cuts(&[0], 1024).len(), 1023);
}
