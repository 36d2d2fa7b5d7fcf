//! `talus migrate` from a real Redis Cluster: failovers on both sides, flushes, resharding and the cutover.

use std::time::Duration;

use needs::needs;
use resp::Reply;
use resp::client::Client;

use super::following::{await_no_lag, replace_leader, status};
use super::redis_cluster::RedisCluster;
use super::sources::{Source, expect, redis, valkey};
use crate::processes::{Cluster, Node, flat, until};

pub fn start(source: &RedisCluster, node: &Node) {
    let masters = format!("all {} masters", source.masters.len());
    expect(node, &format!("migrate start {}", source.url()), 0, &[&masters]);
    await_no_lag(node);
}

fn keys(listed: &str) -> Vec<&str> {
    let mut keys = Vec::from_iter(listed.split_whitespace());
    keys.sort_unstable();
    keys
}

#[track_caller]
pub fn assert_same_keys(source: &RedisCluster, node: &Node) {
    let listed = Vec::from_iter(source.masters.iter().map(|master| master.say("KEYS *")));
    assert_eq!(keys(&node.say("KEYS *")), keys(&listed.join(" ")));
}

pub fn load_library(server: &Source, name: &str) {
    let code =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return 1 end)");
    assert_eq!(flat(&server.client().request(&["FUNCTION", "LOAD", &code]).unwrap()), name);
}

/// Increments a key, following redirects, until the source is blocked or gone. Returns the last acknowledged value.
pub fn increment_until_blocked(port: u16, key: &str) -> i64 {
    let (mut client, mut value) = (Client::connect(("127.0.0.1", port)).unwrap(), 0);
    loop {
        match client.request(&["INCR", key]).unwrap() {
            Reply::Integer(next) => value = next,
            error => match Vec::from_iter(flat(&error).split(' '))[..] {
                ["MOVED", _, address] => client = Client::connect(address).unwrap(),
                ["NOREPLICAS", ..] => return value,
                _ => {}
            },
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[needs(redis)]
#[test]
fn every_write_arrives_once_through_failovers_on_both_sides() {
    let (mut source, mut cluster) = (RedisCluster::start(&redis(), 3, 1, ""), Cluster::start(3));
    source.fill(900);
    let counters = [0, 1, 2].map(|shard| source.key_in(shard, "count"));
    let port = source.masters[0].port;
    let writers =
        counters.clone().map(|key| std::thread::spawn(move || increment_until_blocked(port, &key)));
    let await_writes = |source: &RedisCluster, node: &Node| {
        for (master, key) in source.masters.iter().zip(&counters) {
            let get = format!("GET {key}");
            let seen: u64 = master.say(&get).parse().unwrap_or(0);
            until("more writes", || node.say(&get).parse().is_ok_and(|it: u64| it > seen));
        }
    };
    let start = format!("migrate start {}", source.replicas[0].url());
    expect(&cluster.nodes[1], &start, 0, &["all 3 masters"]);
    until("the copies", || status(&cluster.nodes[1])["phase"] == "following");
    let copies = status(&cluster.nodes[1])["copies"].clone();
    let other = replace_leader(&mut cluster);
    let node = &cluster.nodes[other];
    await_writes(&source, node);
    assert_eq!(status(node)["copies"], copies);
    source.fail_over(0);
    await_writes(&source, node);
    until("all streams", || status(node)["lag_bytes"].is_u64());

    expect(node, "migrate cutover", 0, &["3 masters", "refuses writes"]);
    for (key, writer) in counters.iter().zip(writers) {
        assert_eq!(node.say(&format!("GET {key}")), writer.join().unwrap().to_string());
    }
    assert_same_keys(&source, node);
    source.kill_master(0);
    assert!(source.masters[0].say(&format!("INCR {}", counters[0])).starts_with("NOREPLICAS"));
    cluster.assert_equal_digests();
}

#[needs(redis)]
#[test]
fn a_lossy_failover_of_the_given_node_recopies_only_its_slots() {
    let (mut source, mut cluster) = (RedisCluster::start(&redis(), 3, 1, ""), Cluster::start(1));
    source.fill(300);
    start(&source, &cluster.nodes[0]);
    source.await_replica(0);
    // Talus receives a write that the Redis replica misses.
    source.replicas[0].say("CONFIG SET masterauth wrong; CLIENT KILL TYPE master");
    let lost = source.key_in(0, "lost");
    source.masters[0].say(&format!("SET {lost} 1"));
    until("the write", || cluster.nodes[0].say(&format!("GET {lost}")) == "1");
    cluster.nodes[0].kill();
    source.kill_master(0);
    cluster.nodes[0].restart();
    let node = &cluster.nodes[0];
    await_no_lag(node);
    assert_eq!((node.say("DBSIZE"), source.key_count()), ("300".into(), 300));
    assert_same_keys(&source, node);
    assert!(source.masters[1].say("INFO stats").contains("sync_full:1\r"));

    for master in &source.masters {
        master.say("CONFIG SET cluster-node-timeout 1000");
    }
    let dead = format!("127.0.0.1:{}", source.replicas[0].port);
    let is_failed =
        |line: &str| line.contains(&dead) && line.contains(",fail") && !line.contains('?');
    until("the failure to be agreed on", || {
        source.masters.iter().all(|master| master.say("CLUSTER NODES").lines().any(is_failed))
    });
    expect(node, "migrate cutover", 0, &[&format!("failed node {dead} was not blocked")]);
}

#[needs(valkey)]
#[test]
fn a_flush_affects_only_the_slots_and_databases_of_its_master() {
    let source = RedisCluster::start(&valkey(), 2, 0, "--cluster-databases 2");
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let second_database = || {
        flat(
            &node.client().unwrap().pipeline(&[vec!["SELECT", "1"], vec!["KEYS", "*"]]).unwrap()[1],
        )
    };
    source.fill(300);
    let [first, second] = [0, 1].map(|shard| source.key_in(shard, "k"));
    source.masters[0].say(&format!("SELECT 1; SET {first} 1"));
    source.masters[1].say(&format!("SELECT 1; SET {second} 1"));
    start(&source, node);

    let flush = format!("MULTI; SET before{second} 1; FLUSHDB; INCR after{second}; EXEC");
    assert_eq!(source.masters[1].say(&flush), "OK OK 1");
    await_no_lag(node);
    assert_same_keys(&source, node);
    assert_eq!(keys(&second_database()).len(), 2);

    source.masters[0].say("FLUSHALL");
    await_no_lag(node);
    assert_eq!((node.say("KEYS *"), second_database()), (format!("after{second}"), second));
    assert_eq!(status(node)["copies"], 1);
}

#[needs(redis)]
#[test]
fn a_resharding_blocks_the_cutover_and_stops_the_migration() {
    let (source, cluster) = (RedisCluster::start(&redis(), 2, 0, ""), Cluster::start(1));
    let node = &cluster.nodes[0];
    // Only the topology shows the move of an empty slot.
    for (shard, has_key) in [(0, true), (1, false)] {
        let key = source.key_in(shard, "moved");
        if has_key {
            source.masters[shard].say(&format!("SET {key} 1"));
        }
        start(&source, node);
        let open = format!("slot {} is open", source.open_slot(&key, 1 - shard));
        expect(node, "migrate status", 1, &[&open]);
        expect(node, "migrate cutover --source-stopped", 3, &[&open]);
        source.move_slot(&key, 1 - shard);
        expect(node, "migrate cutover", 3, &["resharded"]);
        until("the migration to stop", || status(node)["phase"] == "stopped");
        expect(node, "migrate status", 1, &["resharded"]);
        expect(node, "migrate abort", 0, &[]);
    }
    source.masters[0].say("CLUSTER DELSLOTS 0");
    expect(node, &format!("migrate start {}", source.url()), 3, &["serves slots 0;"]);
}

#[needs(redis)]
#[test]
fn a_failed_cutover_leaves_every_node_writable() {
    let (source, cluster) = (RedisCluster::start(&redis(), 2, 1, ""), Cluster::start(1));
    let node = &cluster.nodes[0];
    let assert_needed = |replicas: &str| {
        for server in source.masters.iter().chain(&source.replicas) {
            let found = server.say("CONFIG GET min-replicas-to-write");
            assert_eq!(found, format!("min-replicas-to-write {replicas}"));
        }
    };
    source.masters.iter().for_each(|master| load_library(master, "early"));
    start(&source, node);
    load_library(&source.masters[1], "late");
    expect(node, "migrate cutover", 3, &["function library late"]);
    load_library(&source.masters[0], "late");

    source.masters[1].say("ACL SETUSER default -config|set");
    expect(node, "migrate cutover", 3, &["NOPERM", "was undone"]);
    assert_needed("0");
    source.masters[1].say("ACL SETUSER default +config");
    expect(node, "migrate cutover", 0, &[]);
    assert_needed("2000000");
    assert_eq!([node.say("FCALL early 0"), node.say("FCALL late 0")], ["1", "1"]);
}

#[needs(redis)]
#[test]
fn level_4_refuses_several_masters() {
    let source = RedisCluster::start(&redis(), 2, 0, "");
    let cluster = Cluster::start_with(1, &["--set", "node.feature_level_max=4"]);
    let start = format!("migrate start {}", source.url());
    expect(&cluster.nodes[0], &start, 3, &["2 masters", "feature level 5"]);
    assert_eq!(cluster.nodes[0].say("SET a b"), "OK");
}
