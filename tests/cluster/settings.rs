//! What Redis's settings of snapshots, size and replicas do here.

use bytes::Bytes;
use resp::Reply;

use crate::processes::{Cluster, Node};

fn set(node: &Node, name: &str, value: &str) {
    assert_eq!(node.ask(&["CONFIG", "SET", name, value]), Reply::OK);
}

/// Writes keys of 10 000 bytes that cannot be compressed.
fn fill(node: &Node, keys: usize) {
    let value = || (0..1250).flat_map(|_| rand::random::<u64>().to_le_bytes()).collect::<Bytes>();
    let request = |key: usize| vec!["SET".into(), key.to_string().into(), value()];
    let replies = node.client().unwrap().pipeline(&Vec::from_iter((0..keys).map(request)));
    assert_eq!(replies.unwrap(), vec![Reply::OK; keys]);
}

#[test]
fn snapshots_and_the_log_follow_the_settings_of_redis() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    fill(node, 500);
    assert_eq!(node.number("rdb_changes_since_last_save"), 500);
    set(node, "save", "3600 1 1 500");
    cluster.wait_for("a save", |_| node.number("rdb_saves") == 1);
    assert_eq!(node.number("rdb_changes_since_last_save"), 0);
    let purged = || node.number("raft_purged_index");
    assert_eq!(purged(), 0);
    set(node, "repl-backlog-size", "1mb");
    cluster.wait_for("a shorter log", |_| purged() > 0);
    let applied = node.number("master_repl_offset");
    node.ask(&["BGREWRITEAOF"]);
    cluster.wait_for("no log", |_| purged() >= applied && node.number("aof_rewrites") == 1);
}
