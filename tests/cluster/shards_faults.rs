//! What shards promise to operators, also while nodes are killed, paused or spoiled.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use resp::Reply;

use super::shards::{QUARTERS, await_steady, await_votes, play, replicas_in, with_a_bystander};
use super::verify::{KEY, spoil_one};
use crate::load::{Load, assert_found};
use crate::processes::{Cluster, Node, PATIENCE, flat};

/// A snapshot of a shard that is [filled](fill) takes [`SNAPSHOT_MIN`] at least.
const SLOW: [&str; 2] = ["--set", "raft.snapshot_bytes_per_s=1mb"];
/// With this it takes most of a minute.
const CRAWLING: [&str; 2] = ["--set", "shards.move_bytes_per_s=64kb"];
const SNAPSHOT_MIN: Duration = Duration::from_secs(2);
const VALUES: usize = 48;
const VALUE_BYTES: usize = 64 << 10;

/// Writes three megabytes that cannot be compressed to the shard from slot 0.
fn fill(node: &Node) {
    fill_with(node, (0..VALUES).map(|number| format!("{{b}}{number}")));
}

/// Gives each key [`VALUE_BYTES`] that cannot be compressed.
pub fn fill_with(node: &Node, keys: impl Iterator<Item = String>) {
    let (mut client, mut value) = (node.client().unwrap(), vec![0; VALUE_BYTES]);
    for key in keys {
        rand::fill(&mut value[..]);
        assert_eq!(client.request(&[b"SET", key.as_bytes(), &value]).unwrap(), Reply::OK);
    }
}

fn assert_filled(node: &Node) {
    let lengths = Vec::from_iter((0..VALUES).map(|it| vec!["STRLEN".into(), format!("{{b}}{it}")]));
    let expected = vec![Reply::Integer(VALUE_BYTES as i64); VALUES];
    assert_eq!(node.client().unwrap().pipeline(&lengths).unwrap(), expected);
}

/// A metric of the shard that begins at a slot.
pub fn of_shard(node: &Node, name: &str, first: u16) -> Option<f64> {
    node.metric(&format!("talus_shard_{name}{{shard=\"{first}\"}}"))
}

/// The place of the node that leads the shard from slot 0.
pub fn await_shard_leader(cluster: &Cluster) -> usize {
    let leader = || cluster.nodes.iter().position(|it| of_shard(it, "leads", 0) == Some(1.0));
    let found = std::cell::Cell::new(None);
    cluster.wait_for("a leader of the shard", |_| {
        found.set(leader());
        found.get().is_some()
    });
    found.get().unwrap()
}

/// Has the node that gets it ask for a move of the shard from slot 0; nodes are named by their places.
pub fn begin_move(cluster: &Cluster, from: usize, to: usize) {
    let [from_id, to_id] = [from, to].map(|at| cluster.id(at).to_string());
    let args = ["move", "0", "--from", &from_id, "--to", &to_id, "--no-wait"];
    cluster.wait_for("a move to begin", |it| it.nodes[to].cli(&args).0 == 0);
}

/// Two shards on three nodes, and a fourth node without any.
pub fn with_a_spare(args: &[&str]) -> Cluster {
    let mut cluster = Cluster::start_with(3, args);
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    cluster.join(args);
    await_votes(&cluster);
    cluster
}

pub fn warnings(node: &Node) -> String {
    node.get("/v1/cluster")["warnings"].to_string()
}

#[test]
fn a_node_has_metrics_of_its_replicas_and_of_what_its_clients_ask() {
    let cluster = with_a_bystander();
    let [holder, bystander] = &cluster.nodes[..] else { unreachable!() };
    let before = of_shard(holder, "applied_index", 4096).unwrap();
    play(&mut bystander.client().unwrap(), "SET c 1 → OK \n GET c → 1");
    for (name, value) in [("slots", 4096.0), ("leads", 1.0), ("led", 1.0), ("voters", 1.0)] {
        assert_eq!(of_shard(holder, name, 4096), Some(value), "{name}");
        assert_eq!(of_shard(bystander, name, 4096), None, "{name}");
    }
    assert!(of_shard(holder, "applied_index", 4096).unwrap() > before);
    assert_eq!(of_shard(bystander, "requests_total", 4096), Some(2.0));
    assert_eq!([holder, bystander].map(|it| it.say("WAITAOF 1 0 0")), ["1 0", "0 0"]);

    fill(holder);
    assert_eq!(holder.say("SAVE"), "OK");
    cluster.wait_for("its files", |_| holder.metric("talus_store_live_bytes").unwrap() > 2e6);
}

#[test]
fn a_new_cluster_is_degraded_until_its_shards_have_their_voters_and_moves_keep_to_their_rate() {
    // The lower rate keeps the move going until the degraded state has been checked.
    let args = [["--shards=2", "--set=shards.move_bytes_per_s=256kb"], SLOW].concat();
    let mut cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 2);
    fill(&cluster.nodes[0]);
    cluster.join(&SLOW);
    await_votes(&cluster);
    let founder = &cluster.nodes[0];
    founder.expect(&["health"], 1, &["degraded", "of the shards short of voters"]);
    assert!(warnings(founder).contains("fewer voters"));
    let begun = Instant::now();
    let received = cluster.nodes[1].metric("talus_replication_input_bytes_total").unwrap();
    let remaining = SNAPSHOT_MIN.saturating_sub(Duration::from_secs_f64(received / 1e6));
    assert_eq!(founder.say("CONFIG SET shards.move_bytes_per_s 0"), "OK");
    cluster.wait_for("a vote", |it| of_shard(&it.nodes[1], "votes", 0) == Some(1.0));
    assert!(begun.elapsed() > remaining, "the move took {:?}", begun.elapsed());
    cluster.await_health();
    assert!([0, 8192].iter().all(|first| of_shard(founder, "voters", *first) == Some(2.0)));
    assert!(!warnings(founder).contains("fewer voters"));
}

#[test]
fn a_node_that_joins_after_a_split_is_not_sent_the_keys() {
    let args = ["--set", "shards.voters=1", "--set", "raft.log_keep_bytes=1mb"];
    let mut cluster = Cluster::start_with(1, &args);
    let (founder, links) = (&cluster.nodes[0], tempfile::tempdir().unwrap());
    fill_with(founder, (0..320).map(|it| it.to_string()));
    assert_eq!(founder.say("SAVE"), "OK");
    // As shards keep them that are too large to rewrite all their files.
    let snapshots = founder.dir().join("life-1/shard-0/snapshots");
    assert!(
        Command::new("cp").arg("-al").args([&snapshots, links.path()]).status().unwrap().success()
    );
    let is_small = || {
        Command::new("du").arg("-sm").arg(&snapshots).output().unwrap().stdout.starts_with(b"1\t")
    };
    assert!(!is_small());
    founder.expect(&["split", "--shards", "2"], 0, &[]);
    cluster.wait_for("a snapshot without keys", |_| is_small());
    cluster.join(&args);
    await_votes(&cluster);
    let received = cluster.nodes[1].metric("talus_replication_input_bytes_total").unwrap();
    assert!(received < 1e6, "{received} bytes");
}

#[test]
fn a_move_needs_one_snapshot_although_more_is_written_meanwhile_than_the_log_keeps() {
    let args = [
        "--shards=2",
        "--set=shards.voters=1",
        "--set=shards.move_bytes_per_s=1mb",
        "--set=raft.log_keep_bytes=1mb",
    ];
    let mut cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 2);
    let keys =
        |megabytes: usize| (0..(megabytes << 20) / VALUE_BYTES).map(|it| format!("{{b}}{it}"));
    fill_with(&cluster.nodes[0], keys(12));
    cluster.join(&args);
    await_votes(&cluster);
    let [sender, receiver] = &cluster.nodes[..] else { unreachable!() };
    let snapshots = || receiver.metric("talus_snapshots_received_total").unwrap();
    let before = snapshots();
    begin_move(&cluster, 0, 1);
    let received = || receiver.metric("talus_replication_input_bytes_total").unwrap();
    cluster.wait_for("a part of the data", |_| received() > 200_000.0);
    fill_with(sender, keys(6));
    assert_eq!(sender.say("SAVE"), "OK");
    await_steady(&cluster, 2);
    assert_eq!(snapshots() - before, 1.0);
    assert_filled(receiver);
}

#[test]
fn a_token_is_met_at_a_node_while_a_replica_leaves_it() {
    let cluster = with_a_spare(&[]);
    let from = (await_shard_leader(&cluster) + 1) % 3;
    let node = &cluster.nodes[from];
    let script = format!("SET b 1 → OK \n CLIENT WAITTOKEN {} → OK", node.say("CLIENT TOKEN"));
    let mut client = node.client().unwrap();
    begin_move(&cluster, from, 3);
    let begun = Instant::now();
    while replicas_in(node) == 2 {
        assert!(begun.elapsed() < PATIENCE, "the replica stays");
        play(&mut client, &script);
    }
}

#[test]
fn a_limit_holds_in_all_shards_when_it_is_acknowledged_and_in_those_that_come_later() {
    let cluster = with_a_bystander();
    let mut client = cluster.nodes[1].client().unwrap();
    let mut encodes = |limit: &str, encoding: &str| {
        play(&mut client, limit);
        for key in QUARTERS {
            let script =
                format!("HSET {key} 1 x 2 x 3 x → 3 \n OBJECT ENCODING {key} → {encoding}");
            play(&mut client, &format!("{script} \n DEL {key} → 1"));
        }
    };
    encodes("CONFIG SET hash-max-listpack-entries 3 → OK", "listpack");
    encodes("CONFIG SET hash-max-listpack-entries 2 → OK", "hashtable");
    cluster.nodes[0].expect(&["split", "--shards", "8"], 0, &[]);
    encodes("", "hashtable");
}

#[test]
fn wait_counts_the_replicas_of_the_shard_that_has_fewest() {
    let mut cluster = with_a_spare(&[]);
    let mut client = cluster.nodes[3].client().unwrap();
    play(&mut client, "MSET a 1 b 1 → OK \n WAIT 2 0 → 2 \n WAIT 3 100 → 2");
    // From here on the third node has only the shard of `a`.
    begin_move(&cluster, 2, 3);
    await_steady(&cluster, 2);
    cluster.nodes[2].kill();
    play(&mut client, "MSET a 2 b 2 → OK \n WAIT 1 0 → 1 \n WAIT 2 300 → 1");
    cluster.nodes[2].restart();
    play(&mut client, "WAIT 2 0 → 2");
}

#[test]
fn a_write_that_only_some_shards_can_do_is_uncertain() {
    let args = ["--set", "shards.voters=1", "--set", "raft.write_timeout_ms=1500"];
    let mut cluster = Cluster::start_with(3, &args);
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    cluster.nodes[0].expect(&["balance", "--start"], 0, &[]);
    let holder = await_shard_leader(&cluster);
    cluster.nodes[holder].kill();
    let node = &cluster.nodes[(holder + 1) % 3];
    cluster.wait_for("a definite refusal", |_| node.say("SET b 1").starts_with("CLUSTERDOWN"));
    play(&mut node.client().unwrap(), "MSET a 1 b 1 → UNCERTAIN \n GET a → 1");
}

#[test]
fn a_shard_without_a_leader_is_warned_of_also_by_who_has_led_it() {
    const WARNING: &str = "has no contact with a leader of the shard from slot 0";
    let mut cluster = Cluster::start_with(2, &["--shards", "2"]);
    await_steady(&cluster, 2);
    let leader = await_shard_leader(&cluster);
    cluster.nodes[1 - leader].kill();
    let node = &cluster.nodes[leader];
    cluster.wait_for("it to notice", |_| of_shard(node, "led", 0) == Some(0.0));
    assert!(!warnings(node).contains(WARNING), "an election may take a while");
    cluster.wait_for("the warning", |_| warnings(node).contains(WARNING));
    cluster.nodes[1 - leader].restart();
    cluster.wait_for("its end", |it| !warnings(&it.nodes[leader]).contains(WARNING));
}

#[test]
fn replicas_are_compared_while_the_leaders_of_shards_change() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].expect(&["split", "--shards", "8"], 0, &[]);
    let (asked, killed) = (cluster.await_leader(), (cluster.await_leader() + 1) % 3);
    let leads = |node: &Node| (0..8).any(|it| of_shard(node, "leads", it * 2048) == Some(1.0));
    cluster.wait_for("leaders to spread", |it| leads(&it.nodes[killed]));
    cluster.nodes[killed].kill();
    let view = cluster.nodes[asked].get("/v1/digest");
    assert_eq!(view["shards"].as_array().unwrap().len(), 8);
    cluster.nodes[killed].restart();
    cluster.await_health();
    cluster.wait_for("leaders to spread again", |it| {
        it.assert_equal_digests();
        leads(&it.nodes[killed])
    });
}

#[test]
fn a_node_that_differs_is_rebuilt_only_while_no_shard_needs_it() {
    // From level 5 on, only the replica is replaced.
    let mut cluster = spoil_one(Cluster::start_with(3, &["--set=node.feature_level_max=4"]), 2);
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    (0..2).for_each(|_| cluster.join(&[]));
    await_votes(&cluster);
    let id = cluster.id(2).to_string();
    // Leaders may still be spreading, and no digest is had across that.
    cluster.wait_for("it to be found", |it| {
        it.nodes[0].cli(&["verify"]);
        it.nodes[2].metric("talus_diverged") == Some(1.0)
    });
    cluster.nodes[1].kill();
    let is_refused = |it: &Cluster| {
        let (code, text) = it.nodes[0].cli(&["rebuild", &id, "--dry-run"]);
        code == 3 && text.contains(&format!("no majority without node {id}"))
    };
    cluster.wait_for("a refusal", is_refused);
    cluster.nodes[0].expect(&["rebuild", &id], 3, &["no majority"]);

    cluster.nodes[1].restart();
    cluster.wait_for("a rebuild", |it| it.nodes[0].cli(&["rebuild", &id]).0 == 0);
    await_votes(&cluster);
    await_steady(&cluster, 2);
    cluster.await_health();
    assert!(cluster.nodes.iter().all(|node| node.say(&format!("GET {KEY}")) == "100"));
}

#[test]
fn a_move_ends_although_its_receiver_or_its_sender_is_killed() {
    let mut cluster = with_a_spare(&SLOW);
    fill(&cluster.nodes[0]);
    let load = Load::paced(&cluster.addresses()[..2], "m", Duration::from_millis(50));
    let received = |node: &Node| node.metric("talus_replication_input_bytes_total").unwrap();
    let mut to = 3;
    for kills_receiver in [true, false] {
        // The leader both sends the snapshot and gives its replica up.
        let (from, before) = (await_shard_leader(&cluster), received(&cluster.nodes[to]));
        begin_move(&cluster, from, to);
        cluster.wait_for("a part of the data", |it| received(&it.nodes[to]) > before + 500_000.0);
        assert_eq!(of_shard(&cluster.nodes[to], "votes", 0), Some(0.0), "the move is over");
        let victim = &mut cluster.nodes[if kills_receiver { to } else { from }];
        victim.kill();
        victim.restart();
        cluster.wait_for("the move", |it| {
            let votes = [from, to].map(|at| of_shard(&it.nodes[at], "votes", 0));
            votes == [None, Some(1.0)]
        });
        await_steady(&cluster, 2);
        assert_filled(&cluster.nodes[to]);
        to = from;
    }
    assert_found(&cluster.nodes[3].address(), &load.stop());
}

#[test]
fn a_node_that_was_paused_through_splits_and_a_move_gives_no_stale_answer() {
    let mut cluster = with_a_spare(&[]);
    let paused = await_shard_leader(&cluster);
    let mut clients = ["linearizable", "lease"].map(|level| {
        let mut client = cluster.nodes[paused].client().unwrap();
        play(&mut client, &format!("CLIENT CONSISTENCY {level} → OK"));
        play(&mut client, "MSET a old b old c old d old → OK \n MGET a b c d → old old old old");
        client
    });
    let mut writer = cluster.nodes[paused].client().unwrap();
    play(&mut writer, "PING → PONG");
    cluster.nodes[paused].freeze();
    let other = &cluster.nodes[3];
    cluster.wait_for("the splits", |_| other.cli(&["split", "--shards", "4"]).0 == 0);
    begin_move(&cluster, paused, 3);
    cluster.wait_for("the move", |_| other.get("/v1/shards")["is_steady"] == true);
    assert_eq!(of_shard(other, "votes", 0), Some(1.0));
    assert_eq!(other.say("MSET a new b new c new d new"), "OK");

    // These are the first that it sees when it wakes.
    for client in &mut clients {
        QUARTERS.iter().for_each(|key| client.send(&["GET", key]).unwrap());
        client.flush().unwrap();
    }
    let counters = QUARTERS.map(|key| format!("{{{key}}}count"));
    counters.iter().for_each(|key| writer.send(&["INCR", key]).unwrap());
    writer.flush().unwrap();
    cluster.nodes[paused].thaw();
    for key in counters {
        let (answer, value) =
            (flat(&writer.receive().unwrap()), cluster.nodes[3].ask(&["INCR", &key]));
        match (answer.split(' ').next().unwrap(), flat(&value).as_str()) {
            ("1", "2") | ("CLUSTERDOWN", "1") | ("UNCERTAIN", "1" | "2") => {}
            outcome => panic!("{key}: {outcome:?}"),
        }
        cluster.wait_for("a write through it", |it| {
            it.nodes[paused].say(&format!("SET {key} 9")) == "OK"
        });
    }
    for client in &mut clients {
        for answer in QUARTERS.map(|_| flat(&client.receive().unwrap())) {
            assert!(answer == "new" || answer.starts_with("CLUSTERDOWN"), "{answer}");
        }
    }
    let node = &cluster.nodes[paused];
    cluster.wait_for("its replicas to be as the map says", |_| {
        [0, 4096, 12288].map(|first| of_shard(node, "led", first)) == [None, Some(1.0), Some(1.0)]
    });
    assert_eq!(node.say("MGET a b c d"), "new new new new");
}

#[test]
fn a_voter_that_skips_splits_by_snapshots_gets_each_shard() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    assert_eq!(cluster.nodes[0].say("MSET a old b old c old d old"), "OK");
    cluster.nodes[2].kill();
    cluster.wait_for("the splits", |it| it.nodes[0].cli(&["split", "--shards", "4"]).0 == 0);
    assert_eq!(cluster.nodes[0].say("MSET a new b new"), "OK");
    for (node, first) in cluster.nodes[..2].iter().flat_map(|node| [(node, 0), (node, 8192)]) {
        purge_log(&cluster, node, first);
    }
    cluster.nodes[2].restart();
    let node = &cluster.nodes[2];
    cluster.wait_for("its replicas", |_| {
        (0..4).all(|it| of_shard(node, "slots", it * 4096) == Some(4096.0))
    });
    cluster.await_health();
    play(&mut node.client().unwrap(), "MGET a b c d → new new old old \n DBSIZE → 4");
    cluster.assert_equal_digests();
}

#[test]
fn a_node_that_restarts_is_ready_when_its_replicas_have_caught_up() {
    let mut cluster = Cluster::start_with(3, &CRAWLING);
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    cluster.nodes[2].kill();
    assert_ready_with_the_data(cluster);
}

#[test]
fn a_node_that_has_missed_the_first_split_is_ready_when_its_replicas_have_caught_up() {
    let mut cluster = Cluster::start_with(3, &CRAWLING);
    cluster.nodes[2].kill();
    cluster.wait_for("the split", |it| it.nodes[0].cli(&["split", "--shards", "2"]).0 == 0);
    assert_ready_with_the_data(cluster);
}

/// Restarts the third node, which is down, when it needs a snapshot.
fn assert_ready_with_the_data(mut cluster: Cluster) {
    cluster.wait_for("a leader", |it| it.nodes[0].say("SET b 1") == "OK");
    fill(&cluster.nodes[0]);
    cluster.nodes[..2].iter().for_each(|node| purge_log(&cluster, node, 0));
    cluster.nodes[2].restart();
    let [first, second, late] = &cluster.nodes[..] else { unreachable!() };
    let received = || late.metric("talus_replication_input_bytes_total").unwrap();
    cluster.wait_for("a part of the data", |_| received() > 200_000.0);
    assert!(!late.is_ready());
    first.expect(&["health"], 1, &["degraded"]);
    for node in [first, second] {
        assert_eq!(node.say("CONFIG SET shards.move_bytes_per_s 0"), "OK");
    }
    cluster.wait_for("readiness", |_| late.is_ready());
    assert_filled(late);
    cluster.await_health();
}

/// Has a node drop what it has applied of the log of the shard from a slot.
fn purge_log(cluster: &Cluster, node: &Node, first: u16) {
    let applied = of_shard(node, "applied_index", first);
    cluster.wait_for("a shorter log", |_| {
        node.say("BGREWRITEAOF");
        of_shard(node, "purged_index", first) >= applied
    });
}

/// A frame of HTTP/2 (RFC 9113, section 4.1).
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// That is what a node finds which was held up. Without the connection all shards would stand for election at once.
#[test]
fn a_connection_between_nodes_outlasts_calls_of_all_shards_that_were_given_up_unread() {
    let [headers, reset, settings, ping, go_away] = [1, 3, 4, 6, 7];
    let (end_of_headers, post_to_root, cancel) = (4, [0x83, 0x86, 0x84], 8_u32.to_be_bytes());
    let mut sent =
        [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".into(), frame(settings, 0, 0, &[])].concat();
    for stream in (1..).step_by(2).take(3 * 1024) {
        sent.extend(frame(headers, end_of_headers, stream, &post_to_root));
        sent.extend(frame(reset, 0, stream, &cancel));
    }
    sent.extend(frame(ping, 0, 0, &[0; 8]));

    let cluster = Cluster::start(1);
    let status = cluster.nodes[0].get("/v1/cluster");
    let mut peer = TcpStream::connect(status["members"][0]["rpc"].as_str().unwrap()).unwrap();
    peer.set_read_timeout(Some(PATIENCE)).unwrap();
    peer.write_all(&sent).unwrap();
    let mut head = [0; 9];
    while head[3] != ping {
        peer.read_exact(&mut head).unwrap();
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        peer.read_exact(&mut payload).unwrap();
        assert_ne!(head[3], go_away, "{}", payload.escape_ascii());
    }
}

#[test]
fn a_removal_tells_what_becomes_of_the_shards_of_its_node() {
    let mut cluster = with_a_spare(&[]);
    let id = cluster.id(2).to_string();
    let (orderly, forced) = (["remove", &id, "--dry-run"], ["remove", &id, "--dry-run", "--force"]);
    cluster.nodes[0].expect(&orderly, 0, &["afterwards: 3 of 3 voters there"]);
    cluster.nodes[0].expect(&forced, 0, &["afterwards: 2 of 2 voters there"]);
    cluster.nodes[1].kill();
    let loss = format!("no majority without node {id}: its keys may be lost");
    cluster.wait_for("a warning", |it| it.nodes[0].cli(&forced).1.contains(&loss));
}

#[test]
fn a_balance_that_is_paused_ends_its_move_and_begins_no_other() {
    let mut cluster = Cluster::start_with(1, &["--shards", "8", "--set", "shards.voters=1"]);
    await_steady(&cluster, 8);
    cluster.join(&["--set", "shards.voters=1"]);
    await_votes(&cluster);
    let node = &cluster.nodes[0];
    let view = || node.get("/v1/shards");
    // The first move must last until the balance is paused.
    fill_with(node, (0..128).map(|it| it.to_string()));
    assert_eq!(node.say("CONFIG SET shards.move_bytes_per_s 64kb"), "OK");
    node.expect(&["balance", "--start", "--no-wait"], 0, &[]);
    cluster.wait_for("a move", |_| !view()["moving"].is_null());
    node.expect(&["balance", "--pause", "--no-wait"], 0, &[]);
    assert_eq!(node.say("CONFIG SET shards.move_bytes_per_s 0"), "OK");
    await_steady(&cluster, 8);
    let left = view()["moves"].as_array().unwrap().len();
    assert!((1..4).contains(&left), "{left} of four moves are left");
    assert_eq!(node.say("CONFIG SET shards.balance yes"), "OK");
    node.expect(&["balance", "--pause"], 3, &["shards.balance is on"]);
}
