//! A move can block others, so it leaves the plan when it cannot finish or is no longer wanted.

use std::time::Instant;

use serde_json::json;

use super::shards::{await_steady, await_votes, replicas_in, with_a_bystander};
use super::shards_faults::{begin_move, fill_with, of_shard, warnings, with_a_spare};
use crate::processes::{Cluster, Node};

/// The shard from slot 0 is on its way to the second node, and would take minutes.
fn amid_a_long_move() -> Cluster {
    let cluster = with_a_bystander();
    fill_with(&cluster.nodes[0], (0..160).map(|it| format!("{{b}}{it}")));
    assert_eq!(cluster.nodes[0].say("CONFIG SET shards.move_bytes_per_s 64kb"), "OK");
    begin_move(&cluster, 0, 1);
    let received = |node: &Node| node.metric("talus_replication_input_bytes_total").unwrap();
    cluster.wait_for("a part of the data", |it| received(&it.nodes[1]) > 100_000.0);
    cluster
}

#[test]
fn a_move_is_cancelled_unless_its_shard_needs_it() {
    let cluster = amid_a_long_move();
    let [sender, receiver] = &cluster.nodes[..] else { unreachable!() };
    receiver.expect(&["cancel-move"], 0, &["no replica moves"]);
    cluster.wait_for("the copy to be deleted", |_| replicas_in(receiver) == 0);
    assert_eq!(receiver.say("DBSIZE"), "160");

    sender.expect(&["demote", "1"], 0, &[]);
    cluster.wait_for("a move", |_| receiver.get("/v1/shards")["moving"]["shard"] == 0);
    receiver.expect(&["cancel-move"], 3, &["needs this move"]);
}

#[test]
fn the_target_of_a_move_is_removed_when_it_can_get_no_vote_any_more() {
    let cluster = amid_a_long_move();
    let sender = &cluster.nodes[0];
    sender.expect(&["remove", &cluster.id(1).to_string()], 0, &["is removed"]);
    let shard = &sender.get("/v1/shards")["shards"][0];
    assert_eq!(json!([shard["voters"], shard["learners"]]), json!([[1], []]));
}

#[test]
fn a_voter_and_the_target_of_a_move_are_not_drained_together() {
    let mut cluster = with_a_spare(&["--set=shards.move_bytes_per_s=64kb"]);
    cluster.join(&[]);
    await_votes(&cluster);
    let node = &cluster.nodes[0];
    fill_with(node, (0..160).map(|it| format!("{{b}}{it}")));
    begin_move(&cluster, 0, 3);
    let [voter, target] = [1, 3].map(|at| cluster.id(at).to_string());
    cluster.wait_for("a drain", |_| node.cli(&["drain", &voter]).0 == 0);
    node.expect(&["drain", &target], 3, &["no quorum"]);
}

#[test]
fn a_shard_without_a_quorum_does_not_keep_another_from_being_repaired() {
    let mut cluster = with_a_spare(&[]);
    let [second, third, fourth] = [1, 2, 3].map(|at| cluster.id(at).to_string());
    let moving = ["move", "8192", "--from", &third, "--to", &fourth];
    cluster.wait_for("the move", |it| it.nodes[0].cli(&moving).0 == 0);
    cluster.join(&[]);
    await_votes(&cluster);
    cluster.nodes[1..3].iter_mut().for_each(Node::kill);
    for id in [second, third] {
        cluster.wait_for("a removal", |it| it.nodes[0].cli(&["remove", &id, "--force"]).0 == 0);
    }
    cluster.wait_for("the repair", |it| of_shard(&it.nodes[4], "votes", 8192) == Some(1.0));
}

#[test]
fn a_dead_node_is_removed_although_only_its_successor_has_the_room() {
    let mut cluster = with_a_spare(&[]);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 2"), "OK");
    assert_eq!(cluster.nodes[3].say("CONFIG SET storage.disk_free_min 1000000gb"), "OK");
    cluster.wait_for("a full disk", |it| it.nodes[0].get("/v1/shards")["lacks_room"] == true);
    let id = cluster.id(2).to_string();
    cluster.nodes.remove(2).kill();
    cluster.nodes[0].expect(&["remove", &id], 0, &["is removed"]);
    assert!(warnings(&cluster.nodes[0]).contains("fewer voters"));
    cluster.join(&[]);
    cluster.wait_for("its replicas", |it| replicas_in(&it.nodes[3]) == 2);
    await_steady(&cluster, 2);
    assert_eq!(cluster.nodes[3].say("MGET a b"), "1 2");
}

#[test]
fn a_balance_waits_for_a_node_that_is_drained() {
    let cluster = with_a_spare(&[]);
    let (node, spare) = (&cluster.nodes[0], cluster.id(3).to_string());
    cluster.wait_for("a drain", |_| node.cli(&["drain", &spare]).0 == 0);
    node.cli(&["balance", "--start", "--no-wait"]);
    cluster.wait_for("it to say so", |_| node.get("/v1/shards")["awaits_node"] == true);
    assert_eq!(replicas_in(&cluster.nodes[3]), 0);
    node.expect(&["undrain", &spare], 0, &[]);
    cluster.wait_for("a move", |it| replicas_in(&it.nodes[3]) == 1);
}

#[test]
fn a_split_waits_for_the_move_of_its_own_shard_only() {
    let cluster = amid_a_long_move();
    let [sender, receiver] = &cluster.nodes[..] else { unreachable!() };
    for at in ["2048", "10240"] {
        sender.expect(&["split", "--at", at, "--no-wait"], 0, &[]);
    }
    cluster.wait_for("the other's split", |_| of_shard(sender, "votes", 10240).is_some());
    assert_eq!(of_shard(sender, "votes", 2048), None);
    assert_eq!(sender.say("CONFIG SET shards.move_bytes_per_s 0"), "OK");
    await_steady(&cluster, 6);
    assert_eq!(of_shard(receiver, "votes", 2048), Some(1.0));
    assert_eq!(sender.say("DBSIZE"), "160");
}

#[test]
fn a_replica_that_awaits_its_data_is_not_told_of_each_write() {
    let cluster = amid_a_long_move();
    let (sender, begun) = (&cluster.nodes[0], Instant::now());
    let (mut client, before) = (sender.client().unwrap(), sender.number("sync_partial_ok"));
    (0..500).for_each(|_| assert!(!client.request(&["INCR", "b"]).unwrap().is_error()));
    let streams = sender.number("sync_partial_ok") - before;
    let heartbeats = begun.elapsed().as_millis() as u64 / 100;
    assert!(streams <= heartbeats + 5, "{streams} in {heartbeats} heartbeats");
}
