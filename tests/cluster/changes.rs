//! The change feed, over RESP and as server-sent events. Its guarantees under faults are for the workload `watch` of
//! the harness.

use std::io::{BufRead, BufReader};
use std::time::Duration;

use resp::client::Client;
use serde_json::{Value, json};

use super::redis_server::items;
use crate::load::Counting;
use crate::processes::{Cluster, Node, flat, until, url_at};

/// A client that asks for the changes after those that it has got.
pub struct Watcher {
    pub client: Client,
    options: &'static str,
    cursor: String,
}

impl Watcher {
    /// From now on.
    pub fn new(node: &Node, options: &'static str) -> Self {
        let cursor = node.say("TALUS CHANGES").trim().into();
        Self { client: node.client().unwrap(), options, cursor }
    }

    /// The changes of each entry, in words; or the error.
    pub fn next(&mut self) -> Vec<String> {
        let line = format!("TALUS CHANGES AFTER {} {}", self.cursor, self.options);
        let reply = self.client.request(&Vec::from_iter(line.split_whitespace())).unwrap();
        let Ok([cursor, entries]) = <[_; 2]>::try_from(items(reply.clone())) else {
            return vec![flat(&reply)];
        };
        self.cursor = flat(&cursor);
        let changes =
            |entry| Vec::from_iter(items(items(entry).remove(1)).iter().map(flat)).join(", ");
        items(entries).into_iter().map(changes).collect()
    }
}

fn start(voters: usize) -> Cluster {
    let cluster = Cluster::start(voters);
    assert!(cluster.nodes[0].say("TALUS CHANGES").starts_with("NOTKEPT the change backlog is"));
    assert_eq!(cluster.nodes[0].say("TALUS BACKLOG 10000000"), "OK");
    cluster
}

#[test]
fn a_watcher_is_told_the_effects_on_its_keys() {
    let cluster = start(1);
    let node = &cluster.nodes[0];
    let mut watcher = Watcher::new(node, "PREFIX a PREFIX b");
    let mut sets = Watcher::new(node, "TYPE set");
    let undone = "redis.call('SET','a','never')return(string.rep('xxxx',1e9))";
    for (request, told) in [
        ("MSET a 1 x 2 b 3", "0 a string set SET a 1, 0 b string set SET b 3"),
        ("INCR a", "0 a string incrby SET a 2"),
        ("SETNX a 5", ""),
        (&format!("EVAL {undone} 0"), ""),
        ("SADD s m", ""),
        ("SUNIONSTORE a s", "0 a string sunionstore DEL a, 0 a set sunionstore SADD a m"),
        ("RENAME b y", "0 b string rename_from DEL b"),
        ("RENAME x b", "0 b string rename_to NullArray"),
        ("RENAME b b2", "0 b2 string rename_to RENAME b b2"),
        ("SPOP a", "0 a set spop DEL a"),
        ("FLUSHDB", "0 Null Null flushdb FLUSHDB"),
    ] {
        node.say(request);
        assert_eq!(watcher.next().concat(), told, "{request}");
    }
    assert_eq!(sets.next().len(), 4);

    watcher.options = "BLOCK 0";
    node.say("SET a 1 PX 300");
    let mut told = watcher.next();
    if told.len() == 1 {
        told.extend(watcher.next());
    }
    assert!(told[0].starts_with("0 a string set SET a 1 PXAT 1"), "{told:?}");
    assert_eq!(told[1..], ["0 a string expired DEL a"]);
}

#[test]
fn a_watcher_is_told_only_what_it_may_read_and_what_is_whole() {
    let cluster = start(1);
    let node = &cluster.nodes[0];
    node.say("ACL SETUSER ann on >secret %R~a* %W~b* +@write +talus|changes");
    assert!(node.say("ACL DRYRUN ann TALUS BACKLOG 0").contains("no permissions"));
    let (mut ann, mut late) = (Watcher::new(node, "BLOCK 0"), Watcher::new(node, ""));
    ann.client.request(&["AUTH", "ann", "secret"]).unwrap();
    node.say("MSET a 1 b 2");
    assert_eq!(ann.next(), ["0 a string set SET a 1"]);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| ann.next());
        until("the watcher", || node.say("CLIENT LIST").contains("flags=b"));
        node.say("ACL SETUSER ann -talus|changes");
        node.say("SET a 2");
        assert!(waiting.join().unwrap()[0].starts_with("NOPERM"));
    });

    node.say("TALUS BACKLOG 100");
    node.say("SET a 3");
    assert!(late.next()[0].starts_with("NOTKEPT the changes after log index"));
    let status = ureq::get(url_at(node.port, &format!("/v1/changes?after={}", late.cursor))).call();
    assert!(matches!(status, Err(ureq::Error::StatusCode(410))), "{status:?}");
    assert!(node.say("TALUS CHANGES AFTER 999999").starts_with("NOTKEPT the position is beyond"));
    assert!(node.say("TALUS CHANGES AFTER abc-1").starts_with("NOTKEPT the cursor belongs to"));
}

/// Name, id and data of the events of a node, until it breaks off.
pub fn events(
    node: &Node,
    query: &str,
    last_id: Option<&str>,
) -> impl Iterator<Item = (String, String, Value)> + use<> {
    let request = ureq::get(url_at(node.port, &format!("/v1/changes?{query}")));
    let request =
        last_id.into_iter().fold(request, |request, id| request.header("Last-Event-ID", id));
    let response =
        request.config().timeout_global(Some(Duration::from_secs(60))).build().call().unwrap();
    let mut lines =
        BufReader::new(response.into_body().into_reader()).lines().map_while(Result::ok);
    std::iter::from_fn(move || {
        let mut field = |name: &str| Some(lines.next()?.strip_prefix(name)?.to_owned());
        let (name, id, data, _end) =
            (field("event: ")?, field("id: ")?, field("data: ")?, field("")?);
        Some((name, id, serde_json::from_str(&data).unwrap()))
    })
}

#[test]
fn events_go_on_at_another_node_after_an_export() {
    let mut cluster = start(3);
    let leader = cluster.await_leader();
    let other = (leader + 1) % 3;
    let counting = Counting::start(&[cluster.nodes[other].address()], "count");
    until("a count", || cluster.nodes[leader].say("EXISTS count") == "1");
    let mut export =
        ureq::get(url_at(cluster.nodes[leader].port, "/v1/export?format=json")).call().unwrap();
    let query =
        format!("prefix=count&after={}", export.headers()["talus-log-index"].to_str().unwrap());
    let exported: Value = export.body_mut().read_json().unwrap();
    let mut count: i64 = exported["value"].as_str().unwrap().parse().unwrap();
    let mut last_id = String::new();
    let mut hear = |(_, id, data): (String, String, Value)| {
        for change in data["changes"].as_array().into_iter().flatten() {
            count += 1;
            let command = json!(["SET", "count", count.to_string()]);
            assert_eq!(
                *change,
                json!({"db": 0, "key": "count", "type": "string", "event": "incrby", "command": command})
            );
        }
        (count, id)
    };
    for (number, event) in events(&cluster.nodes[leader], &query, None).enumerate() {
        last_id = hear(event).1;
        if number == 20 {
            cluster.nodes[leader].kill();
        }
    }
    let mut rest = events(&cluster.nodes[other], &query, Some(&last_id));
    rest.by_ref().take(20).for_each(|event| drop(hear(event)));
    let counted = counting.stop();
    cluster.nodes[other].say("SET other key");
    // Behind a read, a token covers what other connections have written.
    cluster.nodes[other].say("DBSIZE");
    let written: u64 =
        cluster.nodes[other].say("CLIENT TOKEN").split_once('-').unwrap().1.parse().unwrap();
    let last =
        rest.map(|event| (event.0.clone(), event.2["index"].as_u64().unwrap(), hear(event).0));
    let bookmark = last.into_iter().find(|(_, index, _)| *index >= written).unwrap();
    assert_eq!((&*bookmark.0, bookmark.2), ("bookmark", counted));
}
