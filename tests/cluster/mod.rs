//! Clusters of real processes: kills, restarts, joins, removals; nothing acknowledged is lost.

mod access;
mod acl_files;
mod addresses;
mod advice;
mod audit;
mod backup;
mod backup_archives;
mod backup_outages;
mod backup_restore;
mod backup_shards;
mod blocking;
mod changes;
mod client_stats;
mod clocks;
mod conditional;
mod console;
mod damage;
mod databases;
mod diagnostics;
mod doctor;
mod doors;
mod effects;
mod export;
mod exporter;
mod failover;
mod finalize;
mod following;
mod following_cluster;
mod following_credentials;
mod following_random;
mod following_shards;
mod heavy;
mod identity;
mod import;
mod import_cluster;
mod import_files;
mod import_pika;
mod join;
mod large_values;
mod leaders;
mod logs;
mod long_writes;
mod maintenance;
mod members;
mod migrate;
mod mock_pika;
mod modules;
mod monitor;
mod passwords;
mod pika;
mod prometheus;
mod pubsub;
mod quorum;
mod reads;
mod recovery;
mod recovery_shards;
mod redirect_scans;
mod redis_cluster;
mod redis_replicas;
mod redis_server;
mod relatives;
mod reports;
mod retries;
mod rolling;
mod scripts;
mod seeding;
mod settings;
mod shards;
mod shards_export;
mod shards_faults;
mod shards_feed;
mod shards_limits;
mod shards_outages;
mod shards_plan;
mod shards_reads;
mod shards_repair;
mod shards_rounds;
mod sketches;
mod sources;
mod stats;
mod strangers;
mod streams_redis8;
mod supervisor;
mod sync;
mod telemetry;
mod throttle;
mod tls;
mod traces;
mod tracking;
mod tracking_writes;
mod transactions_coordinator;
mod transactions_copies;
mod transactions_multikey;
mod transactions_scripts;
mod unattended;
mod upgrade;
mod usage;
mod users;
mod verify;
mod vote_checks;
mod zones;

use std::time::Duration;

use crate::load::{Counting, Load, assert_found};
use crate::processes::{Cluster, Node};
use resp::Reply;

/// Gives the once-a-second background tasks a turn, before a test asserts that they did nothing.
fn settle() {
    std::thread::sleep(Duration::from_millis(1500));
}

#[test]
fn a_single_node_keeps_what_it_acknowledged_over_kill_9() {
    let mut cluster = Cluster::start(1);
    for round in 0..3 {
        let load = Load::paced(&cluster.addresses(), ["a", "b", "c"][round], Duration::ZERO);
        load.await_writes(100);
        cluster.nodes[0].kill();
        let tallies = load.stop();
        cluster.nodes[0].restart();
        cluster.await_leader();
        assert_found(&cluster.nodes[0].address(), &tallies);
    }
}

#[test]
fn a_killed_leader_is_replaced_and_rejoins() {
    let mut cluster = Cluster::start(3);
    let load = Load::start(&cluster.addresses(), "k");
    load.await_writes(100);
    let leader = cluster.await_leader();
    cluster.nodes[leader].kill();
    load.await_writes(100);
    cluster.nodes[leader].restart();
    load.await_writes(100);
    let tallies = load.stop();
    cluster.await_health();
    for node in &cluster.nodes {
        assert_found(&node.address(), &tallies);
    }
    cluster.assert_equal_digests();
}

#[test]
fn killed_followers_and_whole_clusters_come_back() {
    let mut cluster = Cluster::start(3);
    let load = Load::start(&cluster.addresses(), "f");
    load.await_writes(100);
    let follower = (cluster.await_leader() + 1) % 3;
    cluster.nodes[follower].kill();
    load.await_writes(100);
    cluster.nodes[follower].restart();
    load.await_writes(100);
    for node in &mut cluster.nodes {
        node.kill();
    }
    let tallies = load.stop();
    for node in &mut cluster.nodes {
        node.restart();
    }
    cluster.await_leader();
    cluster.await_health();
    for node in &cluster.nodes {
        assert_found(&node.address(), &tallies);
    }
    cluster.assert_equal_digests();
}

#[test]
fn increments_count_once_while_leadership_moves() {
    let cluster = Cluster::start(3);
    let counting = Counting::start(&cluster.addresses(), "counter");
    for _ in 0..4 {
        counting.await_writes(50);
        let leader = cluster.await_leader();
        let to = cluster.id((leader + 1) % 3).to_string();
        let (code, text) = cluster.nodes[leader].cli(&["transfer", &to]);
        assert_eq!(code, 0, "transfer: {text}");
    }
    let counted = counting.stop();
    for node in &cluster.nodes {
        assert_eq!(node.ask(&["GET", "counter"]), Reply::bulk(counted.to_string()));
    }
}

#[test]
fn members_leave_and_others_take_their_place() {
    let mut cluster = Cluster::start(3);
    let load = Load::start(&cluster.addresses(), "m");
    let leader = cluster.await_leader();
    let leaving = (leader + 1) % 3;
    let id = cluster.id(leaving).to_string();
    let (code, text) = cluster.nodes[leader].cli(&["remove", &id]);
    assert_eq!(code, 0, "remove: {text}");
    cluster.wait_for("two voters", |c| c.voters() == 2);
    cluster.nodes[leaving].kill();
    cluster.join(&[]);
    cluster.wait_for("three voters", |c| c.voters() == 3);
    let tallies = load.stop();
    assert_found(&cluster.nodes[3].address(), &tallies);
    let (code, text) = cluster.nodes[3].cli(&["status"]);
    assert_eq!(code, 0, "status: {text}");
    cluster.assert_equal_digests();
}

#[test]
fn a_replica_follows_for_good_and_leaves_with_its_data() {
    let mut cluster = Cluster::start(1);
    cluster.nodes[0].ask(&["SET", "before", "1"]);
    let dir = cluster.dir().to_path_buf();
    let replica = Node::start(&dir, &[]);
    let port = cluster.nodes[0].port.to_string();
    assert_eq!(replica.ask(&["REPLICAOF", "127.0.0.1", &port]), Reply::OK);
    cluster.nodes[0].ask(&["SET", "after", "2"]);
    assert_eq!(replica.ask(&["GET", "before"]), Reply::bulk("1"));
    assert_eq!(replica.ask(&["GET", "after"]), Reply::bulk("2"));
    assert_eq!(replica.info("role"), "slave");
    assert_eq!(cluster.nodes[0].info("connected_slaves"), "1");
    assert_eq!(replica.ask(&["SET", "through", "3"]), Reply::OK);
    assert_eq!(cluster.nodes[0].ask(&["WAIT", "1", "0"]), Reply::Integer(1));
    assert_eq!(replica.ask(&["REPLICAOF", "NO", "ONE"]), Reply::OK);
    assert_eq!(replica.ask(&["GET", "through"]), Reply::bulk("3"));
    assert_eq!(replica.ask(&["SET", "own", "4"]), Reply::OK);
    assert_eq!(cluster.nodes[0].ask(&["GET", "own"]), Reply::Null);
    assert_eq!(replica.info("role"), "master");
    cluster.nodes.push(replica);
    cluster.nodes[1].kill();
    cluster.nodes[1].restart();
    assert_eq!(cluster.nodes[1].ask(&["GET", "own"]), Reply::bulk("4"));
}

#[test]
fn a_node_stops_in_good_order() {
    let mut cluster = Cluster::start(1);
    cluster.nodes[0].ask(&["SET", "k", "v"]);
    assert_eq!(cluster.nodes[0].stop(), Some(0));
    cluster.nodes[0].restart();
    cluster.await_leader();
    assert_eq!(cluster.nodes[0].ask(&["GET", "k"]), Reply::bulk("v"));
}
