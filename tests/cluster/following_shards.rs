//! `talus migrate` from a real Redis Cluster into shards whose slot ranges differ from those of its masters.

use std::time::Duration;

use needs::needs;

use super::following::{await_no_lag, replace_leader, status};
use super::following_cluster::{assert_same_keys, increment_until_blocked, load_library, start};
use super::redis_cluster::RedisCluster;
use super::shards::{QUARTERS, await_steady, await_votes};
use super::shards_faults::await_shard_leader;
use super::sources::{Source, assert_same, expect, redis, run};
use crate::processes::{Cluster, Node, flat, until, url_at};

fn move_replica(cluster: &Cluster, shard: &str, from: usize, to: usize) {
    let [from, to] = [from, to].map(|node| cluster.id(node).to_string());
    let args = ["move", shard, "--from", &from, "--to", &to];
    cluster.wait_for("the move", |it| it.nodes[0].cli(&args).0 == 0);
}

/// Four shards with one replica each. The last node holds only shard 4096, which has the key `c`.
fn unreplicated_shards(nodes: usize) -> Cluster {
    let mut cluster = Cluster::start_with(1, &["--shards", "4", "--set", "shards.voters=1"]);
    await_steady(&cluster, 4);
    if nodes > 1 {
        (1..nodes).for_each(|_| cluster.join(&["--set", "shards.voters=1"]));
        await_votes(&cluster);
        move_replica(&cluster, "4096", 0, nodes - 1);
    }
    cluster
}

fn has_problem(node: &Node, text: &str) -> bool {
    status(node)["problem"].as_str().is_some_and(|problem| problem.contains(text))
}

#[needs(redis)]
#[test]
fn every_write_arrives_once_through_moves_crashes_and_a_source_failover() {
    let (mut source, mut cluster) = (RedisCluster::start(&redis(), 3, 1, ""), Cluster::start(3));
    cluster.nodes[0].expect(&["split", "--shards", "4"], 0, &[]);
    await_steady(&cluster, 4);
    cluster.join(&[]);
    await_votes(&cluster);
    move_replica(&cluster, "4096", 1, 3);
    move_replica(&cluster, "8192", 2, 3);
    source.fill(600);
    let port = source.masters[0].port;
    let writers =
        QUARTERS.map(|key| std::thread::spawn(move || increment_until_blocked(port, key)));
    let await_writes = |source: &RedisCluster, node: &Node| {
        for key in QUARTERS {
            let get = format!("GET {key}");
            let seen: u64 = source.masters[source.shard_of(key)].say(&get).parse().unwrap_or(0);
            until("more writes", || node.say(&get).parse().is_ok_and(|it: u64| it > seen));
        }
    };
    expect(&cluster.nodes[3], &format!("migrate start {}", source.url()), 0, &["all 3 masters"]);
    until("the copies", || status(&cluster.nodes[1])["phase"] == "following");
    let copies = status(&cluster.nodes[1])["copies"].clone();

    // After this move, every node lacks one shard.
    move_replica(&cluster, "0", 0, 3);
    let other = replace_leader(&mut cluster);
    await_writes(&source, &cluster.nodes[other]);
    let shard_leader = await_shard_leader(&cluster);
    cluster.nodes[shard_leader].kill();
    cluster.nodes[shard_leader].restart();
    cluster.await_health();
    let node = &cluster.nodes[other];
    await_writes(&source, node);
    assert_eq!(status(node)["copies"], copies);
    source.fail_over(0);
    await_writes(&source, node);
    until("all streams", || status(node)["lag_bytes"].is_u64());

    expect(node, "migrate cutover", 0, &["3 masters", "refuses writes"]);
    assert_same(&source.masters[0], node);
    for (key, writer) in QUARTERS.iter().zip(writers) {
        assert_eq!(node.say(&format!("INCR {key}")), (writer.join().unwrap() + 1).to_string());
    }
    cluster.assert_equal_digests();
}

#[needs(redis)]
#[test]
fn flushes_functions_expiry_limits_and_an_abort_reach_every_shard() {
    let source = RedisCluster::start(&redis(), 3, 0, "--enable-debug-command yes");
    let cluster = unreplicated_shards(2);
    let (node, master) = (&cluster.nodes[1], &source.masters[1]);
    source.fill(300);
    source.masters.iter().for_each(|master| load_library(master, "early"));
    start(&source, node);
    let sets = QUARTERS.map(|key| format!("SET {key} 1"));
    for write in sets.iter().map(String::as_str).chain(["FLUSHALL", "FUNCTION FLUSH"]) {
        assert!(node.say(write).starts_with("READONLY"), "{write}");
    }
    node.expect(&["split", "--shards", "5"], 3, &["migration"]);

    master.say("DEBUG SET-ACTIVE-EXPIRE 0; SET c 1 PX 100");
    std::thread::sleep(Duration::from_millis(200));
    await_no_lag(node);
    assert_eq!(cluster.nodes[0].say("GET c"), "1");
    master.say("GET c");
    until("the source's deletion", || node.say("EXISTS c") == "0");

    // The limit is that of the shard's leader, and not of the coordinating node.
    node.say("CONFIG SET limits.request_steps_max 1000000");
    master.say("SETRANGE {c}a 2000000 x; COPY {c}a {c}b; INCR c");
    until("the pause", || has_problem(node, "limits.request_steps_max"));
    assert_eq!(node.say("EXISTS c"), "0");
    node.say("CONFIG SET limits.request_steps_max 60000000000");
    until("the later write", || node.say("GET c") == "1");

    // The first master has all of shard 0 and a part of shard 4096.
    assert_eq!(source.masters[0].say("MULTI; SET b 7; FLUSHALL; INCR b; EXEC"), "OK OK 1");
    source.masters.iter().for_each(|master| load_library(master, "late"));
    await_no_lag(node);
    assert_same_keys(&source, node);
    assert_same(master, node);

    expect(node, "migrate abort", 0, &["empty again"]);
    assert_eq!(node.say("DBSIZE"), "0");
    assert!(node.say("FCALL early 1 c").contains("not found"));
    start(&source, node);
    expect(node, "migrate cutover", 0, &[]);
    assert_eq!([node.say("FCALL early 1 c"), node.say("FCALL late 1 a")], ["1", "1"]);
    assert_eq!(node.say("PEXPIRE c 1"), "1");
    until("expiry to resume", || node.say("EXISTS c") == "0");
}

#[needs(redis)]
#[test]
fn a_shard_that_is_ahead_keeps_a_write_only_if_the_new_master_has_it() {
    let mut cluster = unreplicated_shards(1);
    for (is_lossy, value, copies) in [(false, "2", 1), (true, "1", 2)] {
        // Without pings, the recorded offset stays one from which the Redis replica can continue.
        let options = "--repl-ping-replica-period 3600 --repl-timeout 7200";
        let (mut source, node) =
            (RedisCluster::start(&redis(), 1, 1, options), &mut cluster.nodes[0]);
        expect(node, &format!("migrate start {}", source.url()), 0, &[]);
        await_no_lag(node);
        source.masters[0].say("INCR b");
        await_no_lag(node);
        source.await_replica(0);
        if is_lossy {
            source.replicas[0].say("CONFIG SET masterauth wrong; CLIENT KILL TYPE master");
        }
        // One shard applies its part of this transaction, and the other rejects its part.
        node.say("CONFIG SET limits.request_steps_max 1000000");
        let script = "redis.call('SETRANGE', 'a', 2000000, 'x') redis.call('COPY', 'a', '{a}copy') \
                      return redis.call('INCR', 'b')";
        assert_eq!(flat(&source.masters[0].client().request(&["EVAL", script, "0"]).unwrap()), "2");
        until("the pause", || has_problem(node, "paused"));
        assert_eq!([node.say("GET b"), node.say("EXISTS a")], ["2", "0"]);
        if !is_lossy {
            source.await_replica(0);
        }
        node.kill();
        source.kill_master(0);
        node.restart();
        await_no_lag(node);
        assert_eq!(node.say("GET b"), value);
        assert_eq!(status(node)["copies"], copies);
        assert_same_keys(&source, node);
        expect(node, "migrate abort", 0, &[]);
    }
}

#[needs(redis)]
#[test]
fn a_committed_cutover_completes_when_a_shard_returns() {
    let (source, mut cluster) = (RedisCluster::start(&redis(), 2, 0, ""), unreplicated_shards(3));
    source.fill(100);
    start(&source, &cluster.nodes[1]);
    cluster.nodes[2].kill();
    cluster.await_leader();
    let url = url_at(cluster.nodes[1].port, "");
    until("the cutover to be committed", || {
        assert_ne!(run(&format!("migrate cutover --source-gone --url {url}")).0, 0);
        has_problem(&cluster.nodes[1], "the cutover is committed")
    });
    expect(&cluster.nodes[1], "migrate abort", 3, &["too late"]);
    cluster.nodes[2].restart();
    let node = &cluster.nodes[1];
    until("the migration to end", || status(node)["phase"] == "none");
    assert_same_keys(&source, node);
    assert_eq!(node.say("MSET a 1 b 1 c 1 d 1"), "OK");
}

#[needs(redis)]
#[test]
fn a_refused_start_leaves_the_shards_unchanged() {
    let (standalone, source) =
        (Source::start(&redis(), ""), RedisCluster::start(&redis(), 1, 0, ""));
    let cluster = unreplicated_shards(1);
    let (node, start) = (&cluster.nodes[0], format!("migrate start {}", source.url()));
    let advice = ["not a Redis Cluster", "split it afterwards"];
    expect(node, &format!("migrate start {}", standalone.url()), 3, &advice);
    assert_eq!(node.say("INCR c"), "1");
    expect(node, &start, 3, &["has keys in shard 4096"]);
    expect(node, "migrate abort", 3, &["no migration is running"]);
    assert_eq!([node.say("INCR c"), node.say("INCR a")], ["2", "1"]);

    let older = Cluster::start_with(1, &["--shards", "2", "--set", "node.feature_level_max=4"]);
    await_steady(&older, 2);
    expect(&older.nodes[0], &start, 3, &["sharded cluster needs feature level 5"]);
}
