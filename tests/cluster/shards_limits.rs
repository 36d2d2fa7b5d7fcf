//! Limits of size, work and rate mean with shards what they did without.

use super::shards::{await_steady, await_votes, play, replicas_in, with_a_bystander};
use super::shards_faults::fill_with;
use crate::processes::{Cluster, Node, flat};

/// Sets so many keys whose names begin alike.
fn set_many(node: &Node, prefix: &str, count: usize) {
    let requests =
        Vec::from_iter((0..count).map(|it| vec!["INCR".into(), format!("{prefix}{it}")]));
    let mut client = node.client().unwrap();
    for some in requests.chunks(500) {
        assert!(client.pipeline(some).unwrap().iter().all(|reply| !reply.is_error()));
    }
}

#[test]
fn files_that_a_split_shares_count_once_towards_maxmemory() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    fill_with(node, (0..480).map(|it| it.to_string()));
    let mut client = node.client().unwrap();
    play(&mut client, "SAVE → OK \n CONFIG SET maxmemory 40mb → OK");
    std::thread::scope(|scope| {
        let splitting = scope.spawn(|| node.expect(&["split", "--shards", "8"], 0, &[]));
        while !splitting.is_finished() {
            play(&mut client, "MSET a 1 b 1 → OK");
        }
    });
}

#[test]
fn keys_are_evicted_above_the_limit_of_all_shards_together() {
    let cluster = Cluster::start_with(1, &["--shards", "4"]);
    await_steady(&cluster, 4);
    let node = &cluster.nodes[0];
    set_many(node, "{a}", 1500);
    set_many(node, "{b}", 100);
    let limit = "CONFIG SET maxmemory-policy allkeys-lru storage.evict_above_keys 1000";
    assert_eq!(node.say(limit), "OK");
    cluster.wait_for("eviction", |_| node.number("evicted_keys") >= 600);
    assert_eq!(node.say("DBSIZE"), "1000");
}

#[test]
fn shards_with_more_keys_than_a_write_may_pass_are_read() {
    let cluster = Cluster::start_with(1, &["--shards=2", "--set=limits.request_steps_max=1000000"]);
    await_steady(&cluster, 2);
    let node = &cluster.nodes[0];
    set_many(node, "{b}", 20_000);
    let mut client = node.client().unwrap();
    play(&mut client, "KEYS *}7 → {b}7 \n SLOTSINFO → 3300 20000 \n KEYS * → ERR too many keys");

    let keys = (0..20_000).map(|it| format!("{{b}}{it}"));
    let exists = Vec::from_iter(["EXISTS".into()].into_iter().chain(keys));
    let replies = client.pipeline(&[vec!["MULTI".into()], exists, vec!["EXEC".into()]]).unwrap();
    assert_eq!(flat(&replies[2]), "20000");
}

#[test]
fn a_move_is_given_up_for_a_full_disk_and_is_hurried_by_a_higher_rate() {
    let cluster = with_a_bystander();
    let [sender, receiver] = &cluster.nodes[..] else { unreachable!() };
    fill_with(sender, (0..160).map(|it| format!("{{b}}{it}")));
    let set = |node: &Node, it: &str| assert_eq!(node.say(&format!("CONFIG SET {it}")), "OK");
    let args = ["move", "0", "--from", "1", "--to", &cluster.id(1).to_string()];
    let received = || receiver.metric("talus_replication_input_bytes_total").unwrap();
    let move_and_set = |node: &Node, setting: &str| {
        cluster.wait_for("room", |_| sender.get("/v1/shards")["moves"][0].is_object());
        let before = received();
        std::thread::scope(|scope| {
            let moving = scope.spawn(|| sender.cli(&args));
            cluster.wait_for("a part of the data", |_| received() > before + 100_000.0);
            set(node, setting);
            cluster.wait_for("its end", |_| moving.is_finished());
            moving.join().unwrap().0
        })
    };
    set(sender, "shards.move_bytes_per_s 64kb");
    assert_eq!(move_and_set(receiver, "storage.disk_free_min 1000000gb"), 1);
    sender.expect(&args, 3, &["not enough disk space"]);
    sender.expect(&["balance", "--start"], 1, &["no target node has enough disk space"]);
    cluster.wait_for("the copy to be deleted", |_| replicas_in(receiver) == 0);
    set(receiver, "storage.disk_free_min 1mb");
    assert_eq!(move_and_set(sender, "shards.move_bytes_per_s 0"), 0);
}

#[test]
fn leaders_spread_only_over_the_nodes_that_come_first_by_priority() {
    let mut cluster = Cluster::start(2);
    cluster.join(&["--set=node.priority=200"]);
    await_votes(&cluster);
    let last = &cluster.nodes[2];
    last.expect(&["split", "--shards", "6"], 0, &[]);
    // Without that, each would stay at two.
    cluster.wait_for("leaders to spread", |it| {
        let led = Vec::from_iter(it.nodes.iter().map(|node| node.number("shards_led")));
        led.iter().max() == Some(&3)
            && led.iter().sum::<u64>() == 6
            && last.number("shards_led") < 2
    });
}

#[test]
fn a_node_beyond_the_seventh_takes_replicas_and_the_place_of_a_voter() {
    let args = ["--set", "shards.voters=1"];
    let mut cluster = Cluster::start_with(1, &args);
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 2"), "OK");
    (1..7).for_each(|_| cluster.join(&args));
    await_votes(&cluster);
    cluster.join(&args);
    let [first, last] = [0, 7].map(|at| cluster.id(at).to_string());
    let moving = ["move", "0", "--from", &first, "--to", &last];
    cluster.wait_for("the move", |it| it.nodes[1].cli(&moving).0 == 0);
    assert!(replicas_in(&cluster.nodes[7]) > 0);
    cluster.nodes[1].expect(&["replace", &first, &last], 0, &[]);
    cluster.nodes.remove(0).kill();
    await_votes(&cluster);
    assert_eq!(cluster.nodes[6].say("MGET a b"), "1 2");
}

#[test]
fn idle_shards_close_their_files_and_no_client_notices() {
    let mut cluster = Cluster::start_with(3, &["--set", "shards.suspend_after_ms=200"]);
    cluster.nodes[0].expect(&["split", "--shards", "4"], 0, &[]);
    let when_closed = |cluster: &Cluster, script| {
        let is_closed = |node: &Node| node.number("shards_suspended") == 4;
        cluster.wait_for("stores to close", |it| it.nodes[1..].iter().all(is_closed));
        play(&mut cluster.nodes[1].client().unwrap(), script);
    };
    when_closed(&cluster, "MSET a 1 b 2 c 3 d 4 → OK");
    let large = format!("SET e {} → OK \n DEL e → 1 \n EXISTS e → 0", "v".repeat(50_000));
    play(&mut cluster.nodes[1].client().unwrap(), &large);
    cluster.wait_for("logs to leave", |it| it.nodes[1].number("log_bytes_in_memory") < 50_000);
    cluster.nodes[1].kill();
    cluster.nodes[1].restart();
    when_closed(&cluster, "MGET a b → 1 2 \n KEYS c → c");
    when_closed(&cluster, "PEXPIRE d 4000 → 1");
    when_closed(&cluster, "PING → PONG");
    cluster.nodes[0].kill();
    cluster.wait_for("the key to expire", |it| it.nodes[1].say("DBSIZE") == "3");
    when_closed(&cluster, "INCR c → 4");
    cluster.nodes[0].restart();
    cluster.assert_equal_digests();
}

#[test]
fn a_node_that_restarts_beside_closed_streams_learns_what_is_committed() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].expect(&["split", "--shards", "4"], 0, &[]);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 2 c 3 d 4"), "OK");
    // Streams are closed after ten seconds.
    std::thread::sleep(std::time::Duration::from_secs(12));
    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    assert_eq!(cluster.nodes[2].say("MGET a b c d"), "1 2 3 4");
    assert_eq!(cluster.nodes[1].say("MSET a 5 b 6 c 7 d 8"), "OK");
    cluster.assert_equal_digests();
}

#[test]
fn keys_stay_in_the_cache_when_their_shard_splits() {
    let cluster = Cluster::start(1);
    let (node, keys) = (&cluster.nodes[0], Vec::from_iter((0..5000).map(|at| format!("key{at}"))));
    let mut client = node.client().unwrap();
    client.pipeline(&Vec::from_iter(keys.iter().map(|key| vec!["SET", key, key]))).unwrap();
    node.expect(&["split", "--shards", "4"], 0, &[]);
    let reads = || {
        // The figures of shards are taken once a second.
        std::thread::sleep(std::time::Duration::from_millis(2500));
        node.number("store_disk_reads")
    };
    let before = reads();
    let values = client.pipeline(&Vec::from_iter(keys.iter().map(|key| vec!["GET", key]))).unwrap();
    assert_eq!(Vec::from_iter(values.iter().map(flat)), keys);
    assert!(reads() < before + 1000);
}
