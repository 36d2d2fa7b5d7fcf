//! Runs the planner against a seeded model of a cluster in three zones, in which moves complete in random order.

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;
use rand::rngs::ChaCha8Rng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::tests::World;
use talus_server::shards::map::{Move, Row};

const MOVES_PER_NODE: usize = 4;
const ROUNDS_MAX: usize = 2000;

struct Simulation {
    world: World,
    rng: ChaCha8Rng,
}

/// The number of zones with a voter. The zone of a node is its ID modulo 3.
fn zones_in(row: &Row) -> usize {
    BTreeSet::from_iter(row.voters.iter().map(|node| node % 3)).len()
}

impl Simulation {
    /// Shards of random size on random nodes. One in ten is busy, and one in ten is placed without regard to zones.
    fn new(seed: u64, nodes: u64, shards: u16) -> Self {
        println!("seed {seed}");
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let hosts = Vec::from_iter(1..=nodes);
        let mut world = World::new(shards, &[1], &hosts).in_zones(&"abc".repeat(34));
        world.policy.moves_per_node = Some(MOVES_PER_NODE);
        for (first, row) in &mut world.rows {
            let ignores_zones = rng.random_bool(0.1);
            row.voters.clear();
            while row.voters.len() < 3 {
                let node: u64 = rng.random_range(1..=nodes);
                if ignores_zones || row.voters.iter().all(|it| it % 3 != node % 3) {
                    row.voters.insert(node);
                    row.leader = node;
                }
            }
            row.bytes = Some(rng.random_range(500_u64..1500) << 20);
            let rates = if rng.random_bool(0.1) { 1000_u64..4000 } else { 0..400 };
            world.plan.load.insert(*first, rng.random_range(rates));
        }
        Self { world, rng }
    }

    /// Runs until the planner is idle, and returns the completed moves.
    fn converge(&mut self, balances: bool) -> Vec<Move> {
        let mut completed = Vec::new();
        for _ in 0..ROUNDS_MAX {
            let running = self.world.schedule(balances);
            if running.is_empty() {
                assert_eq!(self.world.layout().next_move(balances), None);
                return completed;
            }
            self.check_limits(&running);
            for it in running {
                if self.rng.random_bool(0.8) {
                    self.complete(it);
                    completed.push(it);
                }
            }
        }
        panic!("the planner is still busy after {} moves", completed.len());
    }

    fn check_limits(&self, running: &[Move]) {
        assert_eq!(BTreeSet::from_iter(running.iter().map(|it| it.shard)).len(), running.len());
        let mut counts = BTreeMap::<NodeId, usize>::new();
        for it in running {
            for node in it.to.into_iter().chain([self.world.rows[&it.shard].leader]) {
                assert!(!self.world.nodes.unreachable.contains(&node), "{it:?}");
                *counts.entry(node).or_default() += 1;
            }
        }
        assert!(counts.values().all(|count| *count <= MOVES_PER_NODE), "{counts:?}");
    }

    fn complete(&mut self, it: Move) {
        let row = self.world.rows.entry(it.shard).or_default();
        let zones = zones_in(row);
        row.voters = it.applied_to(&row.voters);
        let is_repair = it.from.is_some_and(|node| self.world.nodes.lost.contains(&node));
        assert!(row.voters.len() >= 3 && (is_repair || zones_in(row) >= zones), "{it:?}");
        self.elect(it.shard);
    }

    fn elect(&mut self, first: u16) {
        let row = self.world.rows.entry(first).or_default();
        let reachable = row.voters.difference(&self.world.nodes.unreachable);
        row.leader = *reachable.choose(&mut self.rng).expect("a voter is reachable");
    }

    fn assert_zone_rule(&self) {
        assert!(self.world.rows.values().all(|row| row.voters.len() == 3 && zones_in(row) == 3));
        assert!(self.world.layout().misplaced().is_empty());
    }

    /// Balances, and checks that exactly the previewed moves were made.
    fn balance(&mut self) -> usize {
        let (mut previewed, mut made) = (self.world.layout().moves(), self.converge(true));
        previewed.sort_by_key(|it| it.shard);
        made.sort_by_key(|it| it.shard);
        assert_eq!(made, previewed);
        self.assert_zone_rule();
        made.len()
    }

    /// Loses nodes, and checks that only their replicas move, each of them once.
    fn lose(&mut self, lost: BTreeSet<NodeId>) {
        let held =
            |world: &World| world.rows.values().filter(|it| !it.voters.is_disjoint(&lost)).count();
        let before = held(&self.world);
        self.world.nodes.unreachable.clone_from(&lost);
        for first in Vec::from_iter(self.world.rows.keys().copied()) {
            self.elect(first);
        }
        assert!(self.converge(false).is_empty(), "the repair delay has not passed");
        self.world.nodes.lost.clone_from(&lost);
        assert_eq!((self.converge(false).len(), held(&self.world)), (before, 0));
    }

    fn lose_and_regain_a_zone(&mut self) {
        self.lose(self.world.nodes.hosts.iter().copied().filter(|node| node % 3 == 1).collect());
        self.world.nodes.lost.clear();
        self.world.nodes.unreachable.clear();
        assert_eq!(self.converge(false).len(), self.world.rows.len());
        self.assert_zone_rule();
    }

    /// Checks that the size and the load of each node are within 25% of the mean.
    fn assert_even(&self) {
        let mut nodes = BTreeMap::<NodeId, [u64; 2]>::new();
        for (first, row) in &self.world.rows {
            for node in &row.voters {
                let sums = nodes.entry(*node).or_default();
                sums[0] += row.bytes.unwrap_or(0);
                sums[1] += self.world.plan.load[first];
            }
        }
        assert_eq!(nodes.len(), self.world.nodes.hosts.len());
        for part in [0_usize, 1] {
            let mean = nodes.values().map(|it| it[part]).sum::<u64>() / nodes.len() as u64;
            assert!(nodes.values().all(|it| it[part].abs_diff(mean) <= mean / 4), "{nodes:?}");
        }
    }

    /// Varies all sizes and rates by up to 10%, bypassing the thresholds for recording them. Returns the number of moves.
    fn add_noise(&mut self, times: usize) -> usize {
        let (exact, mut moves) = (self.world.clone(), 0);
        for _ in 0..times {
            for (first, row) in &mut self.world.rows {
                let mut vary = |value: u64| value * self.rng.random_range(90_u64..=110) / 100;
                row.bytes = exact.rows[first].bytes.map(&mut vary);
                self.world.plan.load.insert(*first, vary(exact.plan.load[first]));
            }
            moves += self.converge(true).len();
        }
        moves
    }
}

/// A cluster with 2,000 shards that has corrected its zones, grown from 94 to 100 nodes and balanced.
fn grown(seed: u64) -> Simulation {
    let mut it = Simulation::new(seed, 94, 2000);
    let missing_zones: usize = it.world.rows.values().map(|row| 3 - zones_in(row)).sum();
    assert_eq!(it.converge(false).len(), missing_zones);
    it.world.nodes.hosts.extend(95_u64..=100);
    let concurrent = it.world.clone().schedule(true).len();
    assert!(concurrent >= 12, "{concurrent} concurrent moves");
    let moves = it.balance();
    assert!(moves < 1500, "{moves} moves for 6,000 replicas");
    it.assert_even();
    it
}

#[test]
fn a_hundred_nodes_with_2000_shards_converge_keep_the_zone_rule_and_do_not_oscillate() {
    let mut it = grown(1);
    assert_eq!(it.balance(), 0);
    let moves = it.add_noise(4);
    assert!(moves < 300, "noise moved {moves} of 6,000 replicas");
    it.lose([1, 4, 7].into());
    it.assert_zone_rule();
}

#[test]
fn full_size_a_hundred_nodes_lose_and_regain_a_zone() {
    for seed in 2..5 {
        let mut it = grown(seed);
        it.lose_and_regain_a_zone();
        it.balance();
        it.assert_even();
    }
}

#[test]
fn small_clusters_lose_and_regain_a_zone() {
    for seed in 0..16 {
        let mut it = Simulation::new(seed, 6 + seed % 8, 40);
        it.converge(true);
        it.lose_and_regain_a_zone();
        it.balance();
    }
}

#[test]
fn surplus_voters_are_removed_as_previewed() {
    let mut it = Simulation::new(1, 9, 64);
    for row in it.world.rows.values_mut() {
        (row.leader, row.voters) = (1, (1..=6).collect());
    }
    assert!(it.balance() > 3 * 64);
}
