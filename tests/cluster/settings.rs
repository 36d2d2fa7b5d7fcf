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

/// The first word of the error that a request is answered with; empty if there is none.
fn refusal(node: &Node, request: &[&str]) -> String {
    let Reply::Error(error) = node.ask(request) else { return String::new() };
    error.to_string().split(' ').next().unwrap().to_owned()
}

#[test]
fn all_nodes_refuse_writes_while_the_leader_lacks_replicas() {
    let mut cluster = Cluster::start_with(3, &["--set=raft.replica_silence_max_s=1"]);
    cluster.nodes.iter().for_each(|node| set(node, "min-replicas-to-write", "2"));
    let leader = cluster.await_leader();
    let (asked, away) = ((leader + 1) % 3, (leader + 2) % 3);
    let write = |it: &Cluster, key| refusal(&it.nodes[asked], &["INCR", key]);
    cluster.wait_for("a write", |it| write(it, "a").is_empty());
    cluster.nodes[away].kill();
    cluster.wait_for("a refusal", |it| write(it, "a") == "NOREPLICAS");
    assert_eq!(write(&cluster, "refused"), "NOREPLICAS");
    assert_eq!(cluster.nodes[asked].ask(&["GET", "refused"]), Reply::Null);
    cluster.nodes[away].restart();
    cluster.wait_for("a write again", |it| write(it, "a").is_empty());
    cluster.assert_equal_digests();
}

#[test]
fn data_above_maxmemory_is_kept_until_a_policy_evicts_some() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    fill(node, 400);
    set(node, "maxmemory", "3m");
    assert_eq!(refusal(node, &["SET", "0", "x"]), "OOM");
    let keys = Vec::from_iter((0..200).map(|key| key.to_string()));
    let delete = Vec::from_iter(["DEL"].into_iter().chain(keys.iter().map(String::as_str)));
    assert_eq!(node.ask(&delete), Reply::Integer(200));
    cluster.wait_for("room", |_| refusal(node, &["SET", "0", "x"]).is_empty());
    assert_eq!(node.ask(&["DBSIZE"]), Reply::Integer(201));
    set(node, "maxmemory", "1m");
    set(node, "maxmemory-policy", "allkeys-lru");
    cluster.wait_for("eviction", |_| node.number("data_bytes") <= 1_000_000);
    let left = node.ask(&["DBSIZE"]);
    assert!(matches!(left, Reply::Integer(60..100)), "{left:?}");
}
