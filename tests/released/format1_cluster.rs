//! A stopped cluster with store format 1 resumes as the same cluster, with every acknowledged write.
//!
//! The three voters of `format-1-cluster.tar.xz` were killed in different states. Node 3 lacks the later writes. Node 2 has
//! them only in its log. Node 1, the leader, has them in its store, and its log ends with `SET uncommitted 1`. Databases 8
//! to 15 received random writes, so equal digests show that replay matches what the old release did on node 1.

use std::fs::File;
use std::process::Command;

use tempfile::TempDir;

use super::{output, unpack};
use crate::processes::{Cluster, Node, flat, until, url_at};

/// The members' addresses are part of the data, so the tests take turns.
struct Sample {
    cluster: Cluster,
    dir: TempDir,
    _turn: File,
}

impl Sample {
    fn unpack() -> Self {
        let _turn = File::open("tests/released/format-1-cluster.tar.xz").unwrap();
        _turn.lock().unwrap();
        Self { cluster: Cluster::empty(), dir: unpack("format-1-cluster"), _turn }
    }

    fn start(&mut self, id: u16) -> &Node {
        let port = 17_400 + 10 * id;
        let http = url_at(port, "").replace("http://", "--http=");
        let raft = format!("--raft-port={}", port + 2);
        let mut node = Node::new(self.dir.path().join(format!("n{id}")), &[&http, &raft]);
        node.port = port;
        node.restart();
        self.cluster.nodes.push(node);
        self.cluster.nodes.last().unwrap()
    }

    fn assert_converged(&self) {
        self.cluster.await_health();
        let level = Some(f64::from(talus::commands::FEATURE_LEVEL));
        for node in &self.cluster.nodes {
            until("the feature level to rise", || node.metric("talus_feature_level") == level);
        }
        self.cluster.assert_equal_digests();
    }
}

fn check(node: &Node, uncommitted: &str) {
    for (db, request, reply) in [
        ("0", "EXISTS uncommitted", uncommitted),
        ("0", "MGET counter watched vx", "100 won old"),
        ("0", "EXISTS lost-race restored-list expired", "0"),
        ("0", "GET restored-string", "old"),
        ("0", "BITFIELD_RO saturated GET i8 0", "-128"),
        ("0", "GET renamed", &("abcdefgh".repeat(20_000) + "tail")),
        ("0", "BITPOS sparse 1", "80000000"),
        ("0", "EXPIRETIME ttl", "4102444800"),
        ("1", "DBSIZE", "0"),
        ("2", "KEYS *", "after-flush"),
        ("5", "GET swapped", "twice"),
    ] {
        let mut found = String::new();
        until("a quorum", || {
            let mut client = node.client().unwrap();
            client.request(&["SELECT", db]).unwrap();
            found = flat(&client.request(&Vec::from_iter(request.split(' '))).unwrap());
            !found.starts_with("CLUSTERDOWN")
        });
        assert_eq!(found, reply, "{request}");
    }
}

#[test]
fn the_followers_keep_acknowledged_writes_and_drop_the_uncommitted_tail() {
    let mut sample = Sample::unpack();
    assert!(sample.start(3).say("GET counter").starts_with("CLUSTERDOWN"));
    check(sample.start(2), "0");
    check(&sample.cluster.nodes[0], "0");
    check(sample.start(1), "0");
    sample.cluster.join(&[]);
    sample.cluster.wait_for("the new node to vote", |cluster| cluster.voters() == 4);
    sample.assert_converged();
}

#[test]
fn the_former_leader_commits_its_tail_with_a_node_that_was_installing_a_snapshot() {
    let mut sample = Sample::unpack();
    let copy = ["-r", "n1/life-1/shard-0/snapshots", "n3/life-1/shard-0"];
    output(Command::new("cp").args(copy).current_dir(sample.dir.path()));
    let node = sample.start(3);
    until("the snapshot's index", || node.metric("talus_raft_last_log_index") == Some(756.0));
    check(sample.start(1), "1");
    check(sample.start(2), "1");
    sample.assert_converged();
}
