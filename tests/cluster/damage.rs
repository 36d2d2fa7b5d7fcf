//! Damaged and diverged replicas are replaced without an operator, and the last copy is kept.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use resp::Reply;

use super::shards::await_steady;
use super::shards_faults::of_shard;
use super::verify::{KEY, with_one_spoiled};
use crate::processes::{Cluster, Node, flat, until};

const SET_ASIDE: &str = "talus_replicas_set_aside_total";
const DAMAGED: &str = "talus_replicas_damaged";
const VALUE_BYTES: usize = 1 << 20;

/// Stores an incompressible value under `b`, which is in the shard at slot 0, and waits until `node` has it.
fn fill(node: &Node) -> Bytes {
    let mut value = vec![0; VALUE_BYTES];
    rand::fill(&mut value[..]);
    let request: [&[u8]; 3] = [b"SET", b"b", &value];
    assert_eq!(node.client().unwrap().request(&request).unwrap(), Reply::OK);
    let value = Bytes::from(value);
    until("the value", || reads(node, &value));
    value
}

/// Whether `node` returns the value. It may be unavailable, but never wrong.
fn reads(node: &Node, value: &Bytes) -> bool {
    match node.client().unwrap().request(&["GET", "b"]) {
        Ok(Reply::Error(error)) => assert!(error.to_string().starts_with("CLUSTERDOWN"), "{error}"),
        Ok(reply) => {
            assert!(reply == Reply::bulk(value.clone()), "a wrong value");
            return true;
        }
        // The damage was found after the reply had begun.
        Err(_) => {}
    }
    false
}

fn entries(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(Result::unwrap);
    let named = all.filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
    named.map(|it| it.path()).collect()
}

/// Stops a node and returns the directory of the replica whose name begins with `prefix`.
fn stop(node: &mut Node, prefix: &str) -> PathBuf {
    assert_eq!(node.stop(), Some(0));
    entries(&node.dir().join("life-1"), prefix).pop().unwrap()
}

/// The file of a replica that holds the value.
fn largest_table(replica: &Path) -> PathBuf {
    let files = entries(replica, "store-").into_iter().flat_map(|store| entries(&store, "0"));
    files.max_by_key(|file| file.metadata().unwrap().len()).unwrap()
}

/// Inverts one byte in place. A second call repairs the file.
fn flip(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0xff;
    fs::write(file, bytes).unwrap();
}

fn has_set_aside(node: &Node) -> bool {
    node.metric(SET_ASIDE) == Some(1.0)
}

/// Reads the value until the node has found the damage.
fn read_until_found(node: &Node, value: &Bytes) {
    until("the damage to be found", || {
        reads(node, value);
        has_set_aside(node)
    });
}

fn await_repair(cluster: &Cluster, node: &Node) {
    until("the repair", || {
        has_set_aside(node)
            && node.metric(DAMAGED) == Some(0.0)
            && [0, 8192].into_iter().all(|first| of_shard(node, "votes", first) == Some(1.0))
            && entries(&node.dir().join("life-1"), "shard-").len() == 3
    });
    await_steady(cluster, 2);
    cluster.await_health();
}

fn doctor(node: &Node) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_talus"));
    command.args(["doctor", "--port", &node.port.to_string(), "--data-dir"]).arg(node.dir());
    let output = command.output().unwrap();
    assert!(!output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

fn split(cluster: &Cluster) {
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    await_steady(cluster, 2);
    let votes = |node: &Node| [0, 8192].map(|it| of_shard(node, "votes", it)) == [Some(1.0); 2];
    cluster.wait_for("all replicas", |it| it.nodes.iter().all(votes));
}

#[test]
fn damage_found_by_a_read_by_a_write_or_at_startup_is_repaired_without_a_spare_node() {
    let mut cluster = Cluster::start(3);
    split(&cluster);
    let value = fill(&cluster.nodes[2]);

    let damaged = stop(&mut cluster.nodes[2], "shard-1.");
    flip(&largest_table(&damaged));
    cluster.nodes[2].restart();
    read_until_found(&cluster.nodes[2], &value);
    await_repair(&cluster, &cluster.nodes[2]);
    assert!(!damaged.exists(), "the replacement has another generation");
    until("the value", || reads(&cluster.nodes[2], &value));
    let events = cluster.nodes[2].get("/v1/events").to_string();
    assert!(events.contains("is set aside") && events.contains("has been replaced"), "{events}");

    flip(&largest_table(&stop(&mut cluster.nodes[2], "shard-1.")));
    cluster.nodes[2].restart();
    let reply = cluster.nodes[0].ask(&["BITOP", "NOT", "{b}inverse", "b"]);
    assert_eq!(flat(&reply), VALUE_BYTES.to_string());
    await_repair(&cluster, &cluster.nodes[2]);

    // Only the log tells an emptied directory from that of a new replica.
    let emptied = stop(&mut cluster.nodes[2], "shard-1.");
    fs::remove_dir_all(&emptied).unwrap();
    fs::create_dir(&emptied).unwrap();
    cluster.nodes[2].restart();
    await_repair(&cluster, &cluster.nodes[2]);
    until("the value", || reads(&cluster.nodes[2], &value));
    cluster.assert_equal_digests();
}

#[test]
fn a_diverged_replica_of_a_shard_is_replaced_and_its_node_stays() {
    let cluster = with_one_spoiled(3, 2);
    let (node, id) = (&cluster.nodes[2], cluster.id(2));
    split(&cluster);
    cluster.wait_for("the difference to be found", |it| {
        it.nodes[0].cli(&["verify"]);
        has_set_aside(node)
    });
    await_repair(&cluster, node);
    assert_eq!((node.ask(&["GET", KEY]), cluster.id(2)), (Reply::bulk("100"), id));
}

#[test]
fn the_last_copy_is_kept_and_reopened_by_a_restart() {
    let mut cluster = Cluster::start_with(1, &["--set", "shards.voters=1"]);
    split(&cluster);
    let node = &mut cluster.nodes[0];
    let value = fill(node);
    let table = largest_table(&stop(node, "shard-1."));
    flip(&table);
    node.restart();
    read_until_found(node, &value);
    assert_eq!(node.say("SET a other-shard"), "OK");
    assert_eq!(node.metric(DAMAGED), Some(1.0));

    assert_eq!(node.stop(), Some(0));
    assert!(doctor(node).contains("the replica of shard 0 is set aside"));
    flip(&table);
    node.restart();
    until("the value", || reads(node, &value));
}

#[test]
fn level_4_restores_a_store_from_its_snapshot_but_sets_nothing_aside() {
    let args = ["--set=shards.voters=1", "--set=node.feature_level_max=4"];
    let mut cluster = Cluster::start_with(1, &args);
    split(&cluster);
    let node = &mut cluster.nodes[0];
    assert_eq!(node.say("SAVE"), "OK");
    let value = fill(node);
    fs::remove_dir_all(stop(node, "shard-1.").join("store-1")).unwrap();
    node.restart();
    until("the value", || reads(node, &value));

    fs::remove_dir_all(stop(node, "shard-1.")).unwrap();
    node.spawn();
    until("the node to exit", || node.has_ended());
    assert!(doctor(node).contains("shard-1.0: missing"));
    assert!(!node.dir().join("life-1/QUARANTINE").exists());
}

#[test]
fn an_unsharded_node_rebuilds_itself() {
    let mut cluster = Cluster::start(3);
    let (value, id) = (fill(&cluster.nodes[2]), cluster.id(2));
    flip(&largest_table(&stop(&mut cluster.nodes[2], "shard-0")));
    cluster.nodes[2].restart();
    let node = &cluster.nodes[2];
    read_until_found(node, &value);
    until("the value", || reads(node, &value));
    cluster.await_voters(3);
    assert_ne!(cluster.id(2), id);
    until("the old files to be deleted", || !node.dir().join("life-2/damaged").exists());
}

#[test]
fn damage_that_stops_a_node_is_remembered_with_advice() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    fill(node);
    fs::remove_file(largest_table(&stop(node, "shard-0"))).unwrap();
    node.spawn();
    until("the node to exit", || node.has_ended());
    assert!(node.log().contains("restore a backup"));
    let report = doctor(node);
    assert!(report.contains("has damaged data") && report.contains(".sst"), "{report}");
}
