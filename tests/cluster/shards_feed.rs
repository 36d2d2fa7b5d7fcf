//! The change feed of a sharded cluster, also through a node without replicas.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::changes::{Watcher, events};
use super::finalize::await_level;
use super::redis_server::items;
use super::shards::{QUARTERS, await_steady, await_votes, with_a_bystander};
use crate::load::Counting;
use crate::processes::{Cluster, Node, PATIENCE, flat, until, url_at};

const ALONE: &str = "--set=shards.voters=1";

/// A copy of some counters, which must receive every increment once and in order.
struct Mirror {
    cursor: String,
    counts: BTreeMap<String, u64>,
}

impl Mirror {
    fn export(node: &Node) -> Self {
        let mut export = ureq::get(url_at(node.port, "/v1/export?format=json")).call().unwrap();
        let cursor = export.headers()["talus-cursor"].to_str().unwrap().to_owned();
        let mut counts = BTreeMap::<String, u64>::new();
        for line in export.body_mut().read_to_string().unwrap().lines() {
            let row: Value = serde_json::from_str(line).unwrap();
            let [key, count] = ["key", "value"].map(|field| row[field].as_str().unwrap());
            assert_eq!(counts.insert(key.into(), count.parse().unwrap()), None, "{key}");
        }
        Self { cursor, counts }
    }

    /// Applies one page, and returns whether it had changes.
    fn follow(&mut self, node: &Node) -> bool {
        let reply = node.ask(&["TALUS", "CHANGES", "AFTER", &self.cursor]);
        assert!(!reply.is_error(), "{}: {reply:?}", self.cursor);
        let [cursor, entries] = <[_; 2]>::try_from(items(reply)).unwrap();
        let entries = items(entries);
        for change in entries.iter().flat_map(|entry| items(items(entry.clone()).remove(1))) {
            let change = items(change);
            let key = flat(&change[1]);
            let count = self.counts.entry(key.clone()).or_default();
            *count += 1;
            assert_eq!(flat(&change[4]), format!("SET {key} {count}"));
        }
        self.cursor = flat(&cursor);
        !entries.is_empty()
    }
}

#[test]
fn the_feed_continues_an_export_across_splits_and_moves() {
    let mut cluster = Cluster::start_with(1, &[ALONE]);
    assert_eq!(cluster.nodes[0].say("TALUS BACKLOG 50000000"), "OK");
    let counting = Counting::start(&cluster.addresses(), "a");
    let mut mirrors = Vec::new();
    let mut export = |node: &Node| {
        mirrors.push(Mirror::export(node));
        QUARTERS.iter().for_each(|key| assert!(!node.ask(&["INCR", key]).is_error()));
    };
    export(&cluster.nodes[0]);
    cluster.nodes[0].expect(&["split", "--shards", "2", "--keep-backlog"], 0, &[]);
    cluster.join(&[ALONE]);
    until("the new node", || {
        cluster.nodes[1].is_ready() && cluster.nodes[1].say("EXISTS a") == "1"
    });
    export(&cluster.nodes[1]);
    cluster.nodes[0].expect(&["split", "--shards", "4", "--no-wait"], 0, &[]);
    (0..3).for_each(|_| export(&cluster.nodes[1]));
    await_steady(&cluster, 4);
    counting.stop();
    await_votes(&cluster);
    let [from, to] = [0, 1].map(|node| cluster.id(node).to_string());
    cluster.nodes[0].expect(&["move", "8192", "--from", &from, "--to", &to], 0, &[]);
    export(&cluster.nodes[0]);

    let expected = Mirror::export(&cluster.nodes[1]).counts;
    assert_eq!((expected.len(), expected["b"]), (4, 6));
    for mut mirror in mirrors {
        let mut nodes = cluster.nodes.iter().cycle();
        while mirror.follow(nodes.next().unwrap()) {}
        assert_eq!(mirror.counts, expected);
    }
}

/// Each event is read over a new connection, which resumes from the ID of the previous one.
fn assert_flush_is_reported_by_shard(node: &Node) {
    let (name, mut id, data) = events(node, "prefix=x", None).next().unwrap();
    assert_eq!((&*name, data), ("bookmark", json!({ "index": null })));
    assert_eq!(node.say("FLUSHALL"), "OK");
    let flush = json!([{"db": 0, "key": null, "type": null, "event": "flushall", "command": null}]);
    let mut slots = Vec::new();
    for _ in 0..4 {
        let (_, next, data) = events(node, "prefix=x", Some(&id)).next().unwrap();
        assert_eq!(data["changes"], flush);
        slots.push(data["slots"].clone());
        id = next;
    }
    slots.sort_by_key(|range| range[0].as_u64());
    assert_eq!(json!(slots), json!([[0, 4095], [4096, 8191], [8192, 12287], [12288, 16383]]));
    assert_eq!(events(node, "prefix=x", Some(&id)).next().unwrap().0, "bookmark");
}

#[test]
fn a_node_without_replicas_serves_the_feed() {
    let cluster = with_a_bystander();
    let (host, node) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert!(node.say("TALUS CHANGES").starts_with("NOTKEPT the change backlog is disabled"));
    assert_eq!(node.say("TALUS BACKLOG 10000000"), "OK");
    assert_eq!(node.say("ACL SETUSER ann on >secret ~a* +talus|changes"), "OK");
    let mut ann = Watcher::new(node, "BLOCK 0");
    ann.client.request(&["AUTH", "ann", "secret"]).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| ann.next());
        until("the consumer", || node.say("CLIENT LIST").contains("flags=b"));
        assert_eq!(host.say("MSET a 1 b 2"), "OK");
        assert_eq!(waiting.join().unwrap(), ["0 a string set SET a 1"]);
    });
    let long = "x".repeat(1_500_000);
    assert!(!host.ask(&["SET", "a", &long]).is_error());
    assert!(ann.next() == [format!("0 a string set SET a {long}")], "it arrives in two pieces");
    assert_flush_is_reported_by_shard(node);

    let cursor = node.say("TALUS CHANGES").trim().to_owned();
    let after = |cursor: &str| node.say(&format!("TALUS CHANGES AFTER {cursor}"));
    let incomplete = cursor.rsplit_once('_').unwrap().0.to_owned();
    for wrong in [incomplete, format!("{cursor}_15000.1"), node.say("CLIENT TOKEN")] {
        assert!(after(&wrong).starts_with("NOTKEPT the position does not match"), "{wrong}");
    }
    assert!(after(&format!("{cursor}_")).starts_with("ERR invalid position"));
    assert_eq!(node.say("SET a 2"), "OK", "slots from 15000 still have their route");
    assert!(after(&cursor).ends_with("0 a string set SET a 2 12288 16383"));
    assert_eq!(node.say("TALUS BACKLOG 0"), "OK");
    assert!(after(&cursor).starts_with("NOTKEPT the change backlog is disabled"));
}

#[test]
fn a_cursor_does_not_survive_an_unsafe_recovery() {
    let mut cluster = Cluster::start(2);
    assert_eq!(cluster.nodes[0].say("TALUS BACKLOG 1000000"), "OK");
    cluster.nodes[0].expect(&["split", "--shards", "2", "--keep-backlog"], 0, &[]);
    cluster.assert_equal_digests();
    let request = format!("TALUS CHANGES AFTER {}", Mirror::export(&cluster.nodes[0]).cursor);
    cluster.nodes[1].kill();
    let node = &cluster.nodes[0];
    until("the recovery", || node.cli(&["recover", "--unsafe"]).0 == 0);
    until("all shards", || node.say("MSET a 1 b 1") == "OK");
    let refusal = node.say(&request);
    assert!(refusal.starts_with("NOTKEPT the cursor predates an unsafe recovery"), "{refusal}");
    let mut mirror = Mirror::export(node);
    assert_eq!(node.say("INCR a"), "2");
    assert!(mirror.follow(node));
}

#[test]
fn only_a_split_with_consent_disconnects_redis_replicas() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut link = BufReader::new(TcpStream::connect(node.address()).unwrap());
    link.get_ref().set_read_timeout(Some(PATIENCE)).unwrap();
    link.get_mut().write_all(b"SYNC\r\n").unwrap();
    link.read_until(b'$', &mut Vec::new()).unwrap();
    assert_eq!(node.info("repl_backlog_active"), "1");
    node.expect(&["split", "--shards", "2", "--keep-backlog", "--dry-run"], 0, &["Redis replicas"]);
    node.expect(&["split", "--shards", "2", "--dry-run"], 3, &["--keep-backlog"]);
    node.expect(&["split", "--shards", "2", "--yes"], 3, &["--keep-backlog"]);
    node.expect(&["split", "--shards", "2", "--keep-backlog"], 0, &[]);
    link.read_to_end(&mut Vec::new()).unwrap();
}

#[test]
fn an_automatic_first_split_waits_until_the_backlog_is_disabled() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    assert_eq!(node.say("TALUS BACKLOG 1000000"), "OK");
    assert_eq!(node.say("SET a 1"), "OK");
    // The consent of a rejected request does not carry over.
    node.expect(&["split", "--at", "16384", "--keep-backlog"], 3, &["between 1 and 16383"]);
    node.expect(&["split", "--at", "7"], 3, &["--keep-backlog"]);
    assert_eq!(node.say("CONFIG SET shards.split_bytes 1"), "OK");
    until("the planner", || node.log().contains("an automatic split is postponed"));
    assert_eq!(node.get("/v1/shards")["splits"], json!([]));
    assert_eq!(node.say("SWAPDB 1 2"), "OK");
    assert_eq!(node.say("TALUS BACKLOG 0"), "OK");
    until("the split", || node.say("SWAPDB 1 2").contains("with shards"));
}

#[test]
fn shards_and_the_backlog_exclude_each_other_at_level_4() {
    let cluster = Cluster::start_with(1, &["--set=node.feature_level_max=4"]);
    let node = &cluster.nodes[0];
    await_level(&cluster, 4);
    assert_eq!(node.say("TALUS BACKLOG 1000000"), "OK");
    node.expect(&["split", "--shards", "2", "--keep-backlog"], 3, &["feature level 5"]);
    assert_eq!(node.say("TALUS BACKLOG 0"), "OK");
    node.expect(&["split", "--shards", "2"], 0, &[]);
    let refusal = |what: &str| format!("ERR {what} is not possible in a cluster with shards");
    assert_eq!(node.say("TALUS BACKLOG 1000000"), refusal("'talus|backlog'"));
    assert_eq!(node.say("TALUS CHANGES"), refusal("the change feed"));

    assert_eq!(node.say("CONFIG SET node.feature_level_max 0"), "OK");
    until("the upgrade", || node.say("TALUS BACKLOG 1000000") == "OK");
    let mut mirror = Mirror::export(node);
    assert_eq!(node.say("INCR a"), "1");
    assert!(mirror.follow(node));
}
