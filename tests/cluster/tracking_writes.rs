//! A tracking client receives the invalidations for its own write together with the reply.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use resp::{Reply, ReplyDecoder};

use super::shards::{await_steady, await_votes};
use crate::processes::{Cluster, Node, PATIENCE, flat};

/// A slow node must not fall back to invalidating everything.
const PATIENT: &str = "--set=raft.read_timeout_ms=60000";

/// Requests, and their replies and invalidations in Redis's order. `!k` invalidates a key, and `!` all keys.
const CASES: [(&str, &str); 8] = [
    ("SET a 2", "OK,!a"),
    ("SET a 2;GET a", "OK,!a,2"),
    ("MULTI;INCR a;EXEC", "OK,QUEUED,2,!a"),
    (r#"EVAL "return redis.call('DEL', 'a')" 1 {a}other"#, "1,!a"),
    ("BLPOP b 0", "b x,!b"),
    ("DEL a c", "1,!a"),
    ("DEL c;DEL a", "0,1,!a"),
    ("DEL c;FLUSHALL", "0,!,OK"),
];

struct Tracker(TcpStream);

impl Tracker {
    /// Sends requests that are separated by semicolons. Like a caching client, it stops reading at the last reply,
    /// so it returns only the pushes that have arrived by then.
    fn exchange(&mut self, requests: &str) -> Vec<String> {
        self.0.write_all((requests.replace(';', "\r\n") + "\r\n").as_bytes()).unwrap();
        let (mut input, mut decoder) = (BytesMut::new(), ReplyDecoder::default());
        let (mut frames, mut pending) = (Vec::new(), requests.split(';').count());
        while pending > 0 {
            let mut buffer = [0; 4096];
            let count = self.0.read(&mut buffer).unwrap();
            assert!(count > 0, "the connection was closed");
            input.extend_from_slice(&buffer[..count]);
            while let Some(frame) = decoder.decode(&mut input).unwrap() {
                pending -= usize::from(!matches!(frame, Reply::Push(_)));
                frames.push(match frame {
                    Reply::Push(push) if push[1] == Reply::Null => "!".to_owned(),
                    Reply::Push(push) => format!("!{}", flat(&push[1])),
                    reply => flat(&reply),
                });
            }
        }
        // Each shard reports its own flush.
        frames.dedup_by(|next, previous| next == "!" && previous == "!");
        frames
    }
}

fn check(node: &Node, rounds: usize) {
    let mut client = Tracker(TcpStream::connect(node.address()).unwrap());
    client.0.set_read_timeout(Some(PATIENCE)).unwrap();
    let (mut exact, mut total) = (0, 0);
    for mode in ["", "BCAST", "NOLOOP"].repeat(rounds) {
        client.exchange(&format!("HELLO 3;CLIENT TRACKING OFF;CLIENT TRACKING ON {mode}"));
        for (requests, expected) in CASES {
            let before = client.exchange("SET a 1;RPUSH b x;GET a;LLEN b");
            let frames = client.exchange(requests);
            let is_sent = |frame: &&str| mode != "NOLOOP" || !matches!(*frame, "!a" | "!b");
            let is_exact = frames == Vec::from_iter(expected.split(',').filter(is_sent));
            // An election on an overloaded machine can invalidate everything at any time.
            let is_flushed = before.iter().chain(&frames).any(|frame| frame == "!");
            assert!(is_exact || is_flushed, "{mode} {requests}: {frames:?}");
            (exact, total) = (exact + usize::from(is_exact), total + 1);
        }
    }
    assert!(exact > total / 2, "whole-cache invalidations replace those of keys");
}

#[test]
fn a_flush_invalidates_before_its_reply_unless_it_is_nested() {
    let cluster = Cluster::start(1);
    let mut client = Tracker(TcpStream::connect(cluster.nodes[0].address()).unwrap());
    client.exchange("HELLO 3;CLIENT TRACKING ON");
    assert_eq!(client.exchange("INCR a;FLUSHDB;INCR a"), ["1", "!", "OK", "1"]);
    assert_eq!(client.exchange("MULTI;FLUSHALL;EXEC"), ["OK", "QUEUED", "OK", "!"]);
}

#[test]
fn own_writes_invalidate_on_the_leader_and_on_followers() {
    let cluster = Cluster::start_with(3, &[PATIENT]);
    cluster.nodes.iter().for_each(|node| check(node, 2));
}

#[test]
fn own_writes_invalidate_with_and_without_a_local_replica() {
    let args = ["--shards=4", "--set=shards.voters=1", PATIENT];
    let mut cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 4);
    cluster.join(&args);
    await_votes(&cluster);
    cluster.wait_for("the new node to find the shards", |it| {
        it.nodes[1].say("CLUSTER INFO").contains("cluster_slots_ok:16384")
            && it.nodes[1].say("DBSIZE") == "0"
    });
    cluster.nodes.iter().for_each(|node| check(node, 2));
}
