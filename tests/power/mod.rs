//! Loss of power: what was acknowledged is there when it comes back, on however many nodes.
//!
//! Every node has a disk of its own, which forgets under load whatever was not fsynced. That kill
//! -9 cannot show: what a process has written survives it. That takes root.

mod count;
mod full;
mod stall;

use std::path::PathBuf;
use std::time::Duration;

use crate::load::{Load, Tally, assert_found};
use crate::processes::{Cluster, Node, until};
use count::{Count, Counting};
use jepsen::cluster::disk::{self, Store};
use jepsen::cluster::guard::{self, Guard};
use needs::needs;

const DISK_MEGABYTES: u64 = 512;

/// Small, so that within seconds segments are filled, snapshots taken and the log is purged.
const SETTINGS: &[&str] = &[
    "--set=raft.log_segment_bytes=4mb",
    "--set=raft.snapshot_log_bytes=2mb",
    "--set=raft.log_keep_bytes=1mb",
    "--set=storage.memory_bytes=32mb",
];

/// A cluster on disks whose power can be cut. The order of the fields is that of their end: a disk
/// is unmounted when no process uses it any more.
struct Machines {
    cluster: Cluster,
    disks: Vec<Store>,
    acknowledged: Vec<Tally>,
    counts: Vec<Count>,
    _guard: Guard,
    _dir: tempfile::TempDir,
}

impl Machines {
    /// So many voters.
    fn start(voters: usize) -> Self {
        Self::with(voters, DISK_MEGABYTES, SETTINGS)
    }

    fn with(voters: usize, megabytes: u64, settings: &[&str]) -> Self {
        let (dir, mark) = (tempfile::tempdir().unwrap(), guard::mark());
        let _guard = Guard::new(&mark).unwrap();
        let image = |number| dir.path().join(format!("{number}.ext4"));
        let disk = |number| Store::ext4(image(number), megabytes << 20, &mark, number).unwrap();
        let disks: Vec<Store> = (0..voters as u32).map(disk).collect();
        let places: Vec<PathBuf> = disks.iter().map(|disk| disk.path().to_owned()).collect();
        let cluster = Cluster::start_in(&places, settings);
        Self { cluster, disks, acknowledged: Vec::new(), counts: Vec::new(), _guard, _dir: dir }
    }

    /// All nodes, the leader first.
    fn by_role(&self) -> Vec<usize> {
        let leader = self.cluster.await_leader();
        let voters = self.cluster.nodes.len();
        (0..voters).map(|offset| (leader + offset) % voters).collect()
    }

    /// Under load the power of `victims` fails and comes back. Those that are `away` have been
    /// killed before, and know nothing of what is then acknowledged.
    fn lose_power(&mut self, name: &'static str, victims: &[usize], away: &[usize]) {
        away.iter().for_each(|node| self.cluster.nodes[*node].kill());
        let addresses: Vec<String> = self.cluster.nodes.iter().map(Node::address).collect();
        let work =
            (Load::paced(&addresses, name, Duration::ZERO), Counting::start(&addresses, name));
        // Meanwhile the counting clients write megabytes, which rotates and purges the log.
        work.0.await_writes(1200 / addresses.len());
        self.cut_power(victims, away.len());
        victims.iter().for_each(|node| self.disks[*node].power_on().unwrap());
        [victims, away].concat().iter().for_each(|node| self.cluster.nodes[*node].restart());
        self.cluster.await_leader();
        self.take_in(name, work);
        self.cluster.await_health();
        self.cluster.await_convergence();
        self.assert_kept();
    }

    /// Nodes without a disk end by themselves, and say so. The last one that is up has nobody to
    /// elect it, hence nothing to write, and may not notice.
    fn cut_power(&mut self, victims: &[usize], away: usize) {
        let others = self.disks.len() - victims.len() - away;
        let expected = if others > 0 { victims.len() } else { (victims.len() - 1).max(1) };
        let nodes = &mut self.cluster.nodes;
        let said: Vec<usize> = victims.iter().map(|node| nodes[*node].log().len()).collect();
        disk::cut_power(victims.iter().map(|node| self.disks[*node].path())).unwrap();
        until("the nodes without a disk to exit", || {
            victims.iter().filter(|node| nodes[**node].has_ended()).count() >= expected
        });
        for (node, said) in victims.iter().zip(said) {
            let node = &mut nodes[*node];
            assert!(!node.has_ended() || says_so(node, said), "a node ends without a word");
            node.kill();
        }
    }

    /// Ends the work of clients, and keeps what was acknowledged for all rounds to come.
    fn take_in(&mut self, name: &str, (load, counting): (Load, Counting)) {
        let tallies = load.stop();
        let written: usize = tallies.iter().map(|tally| tally.acknowledged.len()).sum();
        let uncertain: usize = tallies.iter().map(|tally| tally.uncertain).sum();
        println!("{name}: {written} writes acknowledged, {uncertain} uncertain");
        self.acknowledged.extend(tallies);
        self.counts.extend(counting.stop());
    }

    fn assert_kept(&self) {
        for node in &self.cluster.nodes {
            assert_found(&node.address(), &self.acknowledged);
            self.counts.iter().for_each(|count| count.assert_exact(&node.address()));
        }
        self.cluster.assert_equal_digests();
    }
}

/// Whether a node has said that it stops because of a fault, after so many bytes of its log.
fn says_so(node: &Node, said: usize) -> bool {
    let is_fatal = |line: &str| line.contains("node stops") || line.starts_with("error: ");
    node.log()[said..].lines().any(is_fatal)
}

#[needs(disks)]
#[test]
fn a_single_node_that_loses_power_keeps_what_it_acknowledged() {
    let mut machines = Machines::start(1);
    for round in ["a", "b", "c"] {
        machines.lose_power(round, &[0], &[]);
    }
}

#[needs(disks)]
#[test]
fn a_majority_that_loses_power_keeps_what_it_acknowledged() {
    let mut machines = Machines::start(3);
    let nodes = machines.by_role();
    machines.lose_power("with the leader", &nodes[..2], &[]);
    let nodes = machines.by_role();
    machines.lose_power("all but the leader", &nodes[1..], &[]);
    let nodes = machines.by_role();
    machines.lose_power("all who know", &nodes[..2], &nodes[2..]);
}

#[needs(disks)]
#[test]
fn a_whole_cluster_that_loses_power_keeps_what_it_acknowledged() {
    let mut machines = Machines::start(3);
    for round in ["a", "b", "c"] {
        machines.lose_power(round, &[0, 1, 2], &[]);
    }
}
