//! Service resumes when the leader goes, with and without warning. `benches/failover.sh` and
//! `benches/deadlines.sh` measure how long that takes.

use std::time::{Duration, Instant};

use crate::load::{Load, assert_found};
use crate::processes::Cluster;

const KILLS: usize = 5;

#[test]
fn a_leader_that_dies_is_replaced_every_time() {
    let mut cluster = Cluster::start(3);
    let load = Load::start(&cluster.addresses(), "k");
    load.await_writes(50);
    for _ in 0..KILLS {
        let leader = cluster.await_leader();
        cluster.nodes[leader].kill();
        load.await_writes(20);
        cluster.nodes[leader].restart();
        cluster.await_health();
    }
    let tallies = load.stop();
    for node in &cluster.nodes {
        assert_found(&node.address(), &tallies);
    }
    cluster.assert_equal_digests();
}

#[test]
fn a_leader_that_is_gone_is_replaced_only_after_its_lease() {
    let long = ["min_ms=2400", "max_ms=2500"].map(|it| format!("--set=raft.election_timeout_{it}"));
    let mut cluster = Cluster::start_with(3, &[&long[0], &long[1]]);
    cluster.await_acquaintance();
    let leader = cluster.await_leader();
    let begun = Instant::now();
    // The write renews the lease.
    assert_eq!(cluster.nodes[leader].say("SET k v"), "OK");
    cluster.nodes[leader].kill();
    cluster.await_leader();
    assert!(begun.elapsed() >= Duration::from_secs(2), "{:?}", begun.elapsed());
}

#[test]
fn a_leader_that_is_told_to_stop_hands_over() {
    let mut cluster = Cluster::start(3);
    for name in ["s", "t"] {
        let leader = cluster.await_leader();
        let mut others = cluster.addresses();
        others.remove(leader);
        let load = Load::start(&others, name);
        load.await_writes(50);
        assert_eq!(cluster.nodes[leader].stop(), Some(0));
        assert!(cluster.has_leader(), "it went before somebody else led");
        load.await_writes(50);
        let tallies = load.stop();
        for tally in &tallies {
            assert!(tally.refused.is_empty() && tally.uncertain == 0, "a write failed");
        }
        cluster.nodes[leader].restart();
        cluster.await_health();
        assert_found(&cluster.nodes[leader].address(), &tallies);
    }
    cluster.assert_equal_digests();
}
