//! The coordination of cross-shard transactions: conflicts, waits, pauses and failures.
//!
//! The keys `b`, `c`, `d` and `a` are in the four quarters of the slots.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use resp::client::Client;
use resp::{Protocol, Reply};

use super::finalize::await_level;
use super::shards::{await_steady, play, with_a_bystander};
use crate::processes::{Cluster, Node, PATIENCE, flat, until};

/// Appends to its keys and holds their locks until the key `go` exists. Then it appends to the keys in its arguments.
const HOLD: &str = "for _, key in ipairs(KEYS) do redis.call('append', key, 's') end
    while #redis.call('keys', 'go') == 0 do end
    for _, key in ipairs(ARGV) do redis.call('append', key, 's') end
    return 'done'";

/// `CONFIG SET` needs a quorum, which may just be returning.
fn set(node: &Node, setting: &str) {
    until(setting, || node.say(&format!("CONFIG SET shards.{setting}")) == "OK");
}

/// Raises the limits that a slow machine could reach.
fn patient(cluster: Cluster) -> Cluster {
    for node in &cluster.nodes {
        set(node, "transaction_timeout_ms 3600000");
        set(node, "transaction_calls_max 1000000");
        set(node, "lock_wait_ms 60000");
    }
    cluster
}

fn one_node() -> Cluster {
    let cluster = Cluster::start_with(1, &["--shards", "4"]);
    await_steady(&cluster, 4);
    patient(cluster)
}

fn requests(lines: &str) -> Vec<Vec<&str>> {
    lines.split("; ").map(|line| line.split(' ').collect()).collect()
}

/// The reply to the last request of a pipeline.
fn last(client: &mut Client, lines: &str) -> String {
    flat(&client.pipeline(&requests(lines)).unwrap().pop().unwrap())
}

/// Sends requests on a new connection without waiting for their replies.
fn begin(node: &Node, requests: &[Vec<&str>]) -> Client {
    let mut client = node.client().unwrap();
    requests.iter().for_each(|request| client.send(request).unwrap());
    client.flush().unwrap();
    client
}

fn hold(node: &Node, arguments: &str) -> Client {
    begin(node, &[["EVAL", HOLD].into_iter().chain(arguments.split(' ')).collect()])
}

fn next(client: &mut Client) -> String {
    flat(&client.receive().unwrap())
}

/// A script that is holding its keys has an intent in every shard.
fn await_intents(node: &Node, count: u64) {
    until("the number of intents", || node.number("cross_shard_intents") == count);
}

#[test]
fn multi_watch_and_numbered_writes_work_at_any_node() {
    let cluster = patient(with_a_bystander());
    let [host, bystander] = &cluster.nodes[..] else { unreachable!() };
    for (node, other) in [(host, bystander), (bystander, host)] {
        let client = &mut node.client().unwrap();
        assert_eq!(last(client, "MULTI; SET a 1; SET b 5; INCR a; GET b; EXEC"), "OK OK 2 5");
        assert_eq!(other.say("MGET a b"), "2 5");
        assert!(last(client, "MULTI; INCR b; LPOP a; EXEC").starts_with("6 WRONGTYPE"));
        // The primary, another participant, and a shard without a command.
        for key in ["{a}w", "{b}w", "{c}w"] {
            assert_eq!(last(client, &format!("WATCH {key}")), "OK");
            assert_eq!(other.say(&format!("SET {key} changed")), "OK");
            assert!(last(client, "MULTI; INCR a; INCR b; EXEC").starts_with("Null"), "{key}");
        }
        assert_eq!(last(client, "WATCH b c d; MULTI; INCR a; EXEC"), "3");

        let (session, again) = (last(client, "CLIENT SESSION NEW"), &mut other.client().unwrap());
        last(again, &format!("CLIENT SESSION {session}; WATCH b"));
        let numbered = "CLIENT SEQ 1; MULTI; INCR a; INCR b; EXEC";
        assert_eq!(last(client, numbered), "4 7");
        assert_eq!(last(again, numbered), "4 7", "the stored reply wins over the failed WATCH");
        assert_eq!(last(again, numbered), "4 7");
        assert_eq!(last(&mut node.client().unwrap(), "MULTI; GET a; GET b; EXEC"), "4 7");
    }
    let (client, large) = (&mut bystander.client().unwrap(), "x".repeat(3 << 20));
    assert_eq!(last(client, &format!("MULTI; SET a {large}; INCR b; EXEC")), "OK 8");
    assert_eq!(host.say("STRLEN a"), large.len().to_string());
    await_intents(host, 0);
}

#[test]
fn opposite_lock_orders_do_not_deadlock() {
    let cluster = one_node();
    let node = &cluster.nodes[0];
    let mut clients = [hold(node, "1 a b"), hold(node, "1 b a")];
    await_intents(node, 8);
    assert_eq!(node.say("SET go 1"), "OK");
    assert_eq!(clients.each_mut().map(next), ["done", "done"]);
    assert_eq!(node.say("MGET a b"), "ss ss");
    assert!(node.number("cross_shard_retries") > 0);
}

#[test]
fn writes_wait_for_a_lock_in_pipeline_order_or_fail_without_effect() {
    let cluster = one_node();
    let node = &cluster.nodes[0];
    let mut holder = hold(node, "2 a b");
    await_intents(node, 4);
    set(node, "lock_wait_ms 50");
    let client = &mut node.client().unwrap();
    for lines in ["APPEND a lost", "GET b", "MGET c b", "MULTI; SET a lost; SET c lost; EXEC"] {
        let reply = last(client, lines);
        assert!(reply.starts_with("BUSY") && reply.contains("shards.lock_wait_ms"), "{reply}");
    }
    assert!(node.number("lock_timeouts") >= 4);
    set(node, "lock_wait_ms 60000");

    let lines = "SET d sent; COPY a {a}2; APPEND {a}2 1; APPEND a 2; RENAME a {c}2; APPEND {c}2 3";
    let mut writer = begin(node, &requests(lines));
    until("the pipeline", || node.say("GET d") == "sent");
    assert_eq!(node.say("SET go 1"), "OK");
    assert_eq!(next(&mut holder), "done");
    assert_eq!([(); 6].map(|()| next(&mut writer)), ["OK", "1", "2", "2", "OK", "3"]);
    play(client, "MGET {a}2 {c}2 → s1 s23 \n EXISTS a c → 0");
}

#[test]
fn a_transaction_invalidates_its_clients_cache_in_all_shards() {
    let cluster = one_node();
    let client = &mut cluster.nodes[0].client().unwrap();
    client.hello(Protocol::Resp3).unwrap();
    play(client, "MSET {a}x 1 {b}x 2 → OK \n CLIENT TRACKING ON → OK");
    assert_eq!(last(client, "MULTI; GET {a}x; GET {b}x; EXEC"), "1 2");
    assert_eq!(last(client, "MULTI; INCR {a}x; INCR {b}x; EXEC"), "2 3");
    let mut pushes = String::new();
    until("the invalidations", || {
        play(client, "PING → PONG");
        pushes.extend(client.take_push().map(|push| flat(&push)));
        pushes.contains("{a}x") && pushes.contains("{b}x")
    });
}

#[test]
fn a_split_behind_a_long_transaction_does_not_block_others() {
    let cluster = one_node();
    let node = &cluster.nodes[0];
    let (mut holder, mut client) = (hold(node, "2 a b"), node.client().unwrap());
    await_intents(node, 4);
    let others = thread::spawn(move || {
        for count in 1..=20 {
            let reply = last(&mut client, "MULTI; INCR {a}n; INCR {b}n; INCR c; INCR d; EXEC");
            assert_eq!(reply, format!("{count} {count} {count} {count}"));
            thread::sleep(Duration::from_millis(75));
        }
        assert_eq!(last(&mut client, "SET go 1"), "OK");
    });
    node.expect(&["split", "--shards", "5"], 0, &[]);
    others.join().unwrap();
    assert_eq!(next(&mut holder), "done");
    assert_eq!(node.say("MGET a b"), "s s");
}

#[test]
fn a_flush_waits_for_open_transactions_and_an_endless_one_fails() {
    let cluster = one_node();
    let node = &cluster.nodes[0];
    let mut holder = hold(node, "2 a b");
    await_intents(node, 4);
    let mut flusher = begin(node, &requests("FLUSHALL"));
    // Gives the flush time to meet the locks.
    thread::sleep(Duration::from_millis(200));
    assert_eq!(node.say("SET go 1"), "OK");
    assert_eq!([next(&mut holder), next(&mut flusher)], ["done", "OK"]);
    assert_eq!(node.say("DBSIZE"), "0");

    set(node, "transaction_timeout_ms 10");
    let reply = next(&mut hold(node, "2 a b"));
    assert!(reply.contains("exceeds shards.transaction_timeout_ms (10)"), "{reply}");
    await_intents(node, 0);
    assert_eq!(node.say("EXISTS a b"), "0");
}

#[test]
fn mget_never_sees_half_of_an_atomic_mset_while_shards_split() {
    let cluster = one_node();
    let (node, is_split, begun) = (&cluster.nodes[0], AtomicBool::new(false), Instant::now());
    set(node, "atomic_multi_key yes");
    let work = |mut client: Client, keys: [&str; 4]| {
        let mut count = 0;
        while count < 10 || (!is_split.load(Relaxed) && begun.elapsed() < PATIENCE) {
            count += 1;
            let pairs = keys.map(|key| format!("{key} {}{count}", keys[0])).join(" ");
            assert_eq!(last(&mut client, &format!("MSET {pairs}")), "OK");
            let reply = client.request(&["MGET", "a", "b", "c", "d"]).unwrap();
            let Reply::Array(values) = reply else { panic!("{reply:?}") };
            assert!(values.iter().all(|value| *value == values[0]), "{values:?}");
            thread::sleep(Duration::from_millis(5));
        }
    };
    thread::scope(|scope| {
        for keys in [["a", "b", "c", "d"], ["d", "c", "b", "a"]] {
            let (client, work) = (node.client().unwrap(), &work);
            scope.spawn(move || work(client, keys));
        }
        node.expect(&["split", "--shards", "6"], 0, &[]);
        is_split.store(true, Relaxed);
    });
    assert!(node.number("cross_shard_commits") >= 40);
    await_intents(node, 0);
}

#[test]
fn the_locks_of_a_killed_coordinator_are_released() {
    let mut cluster = patient(with_a_bystander());
    let _holder = hold(&cluster.nodes[1], "2 a b");
    await_intents(&cluster.nodes[0], 4);
    cluster.nodes[1].kill();
    let host = &cluster.nodes[0];
    await_intents(host, 0);
    assert_eq!(last(&mut host.client().unwrap(), "MULTI; APPEND a x; APPEND b x; EXEC"), "1 1");
    until("the counter", || host.number("cross_shard_resolutions") > 0);
}

/// The second node has the only replica of the shard of `d`.
fn with_a_remote_primary() -> Cluster {
    let cluster = patient(with_a_bystander());
    let args = ["move", "8192", "--from", "1", "--to", &cluster.id(1).to_string()];
    cluster.wait_for("the move", |it| it.nodes[0].cli(&args).0 == 0);
    await_steady(&cluster, 4);
    cluster.wait_for("the moved shard", |it| it.nodes.iter().all(|node| node.say("DEL d") == "0"));
    cluster
}

#[test]
fn locks_stay_while_the_primary_is_down() {
    let mut cluster = with_a_remote_primary();
    let _holder = hold(&cluster.nodes[1], "2 d b");
    await_intents(&cluster.nodes[0], 3);
    // Longer than the resolver waits for an unreachable coordinator.
    set(&cluster.nodes[0], "lock_wait_ms 4000");
    cluster.nodes[1].kill();
    let client = &mut cluster.nodes[0].client().unwrap();
    assert_eq!(last(client, "MULTI; INCR a; INCR c; EXEC"), "1 1");
    play(client, "SET b lost → BUSY");

    cluster.nodes[1].restart();
    set(&cluster.nodes[0], "transaction_timeout_ms 100");
    cluster.wait_for("the abort", |it| it.nodes[0].say("EXISTS b d") == "0");
    cluster.nodes.iter().for_each(|node| await_intents(node, 0));
}

#[test]
fn a_lost_decision_takes_effect_everywhere_or_nowhere() {
    let mut cluster = with_a_remote_primary();
    let client = &mut cluster.nodes[0].client().unwrap();
    let increment = "MULTI; INCR d; INCR b; EXEC";
    assert_eq!(last(client, increment), "1 1");
    cluster.nodes[1].freeze();
    let reply = last(client, increment);
    cluster.nodes[1].thaw();
    let host = &cluster.nodes[0];
    set(host, "transaction_timeout_ms 100");
    await_intents(host, 0);
    let mut values = String::new();
    until("the primary", || {
        values = host.say("MGET d b");
        !values.starts_with("CLUSTERDOWN")
    });
    match (reply.split(' ').next(), values.as_str()) {
        (Some("UNCERTAIN"), "1 1" | "2 2") | (Some("CLUSTERDOWN"), "1 1") => {}
        _ => panic!("{values} after {reply}"),
    }
}

#[test]
fn transactions_need_feature_level_5() {
    let cluster = Cluster::start_with(1, &["--set=node.feature_level_max=4"]);
    let node = &cluster.nodes[0];
    await_level(&cluster, 4);
    node.expect(&["split", "--shards", "2"], 0, &[]);
    set(node, "atomic_multi_key yes");
    let (client, increment) = (&mut node.client().unwrap(), "MULTI; INCR a; INCR b; EXEC");
    play(client, "MSET a 1 b 2 → OK \n RENAME a b → CROSSSLOT");
    assert!(last(client, increment).starts_with("CROSSSLOT"));

    assert_eq!(node.say("CONFIG SET node.feature_level_max 0"), "OK");
    // The data shards may still be behind.
    until("the level", || node.number("feature_level") >= 5);
    assert_eq!(last(client, increment), "2 3");
}
