//! Votes and leaders follow zones, and lost voters are replaced.

use serde_json::Value;

use super::settle;
use crate::load::{Load, assert_found};
use crate::processes::{Cluster, Node, until};

/// Starts one node for each entry of `zones`, and waits until the first has recorded all zones.
fn start(zones: &[&str], args: &[&str]) -> Cluster {
    let mut cluster = Cluster::start_with(1, &[&["--zone", zones[0]], args].concat());
    for zone in &zones[1..] {
        cluster.join(&[&["--zone", *zone], args].concat());
    }
    cluster.wait_for("the zones", |it| zones_of(&it.nodes[0], |_| true).len() == zones.len());
    cluster
}

fn members(node: &Node) -> Vec<Value> {
    node.get("/v1/cluster")["members"].as_array().unwrap().clone()
}

fn votes(member: &Value) -> bool {
    member["role"] == "voter" || member["role"] == "leader"
}

/// The one-letter zones of the selected members, sorted.
fn zones_of(node: &Node, is_selected: impl Fn(&Value) -> bool) -> String {
    let members = members(node);
    let selected = members.iter().filter(|it| is_selected(it));
    let mut zones = Vec::from_iter(selected.filter_map(|it| it["zone"].as_str()));
    zones.sort_unstable();
    zones.concat()
}

#[track_caller]
fn await_voting_zones(nodes: &[Node], expected: &str) {
    let agrees =
        |node: &Node| zones_of(node, votes) == expected && node.info("raft_voters_changing") == "0";
    until(&format!("voters in {expected}"), || nodes.iter().all(agrees));
}

fn outlast_the_repair_delay() {
    std::thread::sleep(std::time::Duration::from_secs(13));
}

/// Kills the first two nodes under load, and checks that writes continue and that none is lost.
fn lose_first_zone(cluster: &mut Cluster) {
    let load = Load::start(&cluster.addresses()[2..], "z");
    load.await_writes(20);
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    load.await_writes(50);
    assert_found(&cluster.nodes[2].address(), &load.stop());
}

#[test]
fn the_cluster_survives_losing_a_zone_with_half_of_its_nodes() {
    let mut cluster = start(&["a", "a", "b", "c"], &[]);
    await_voting_zones(&cluster.nodes, "abc");
    lose_first_zone(&mut cluster);

    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    cluster.wait_for("the zones of stopped nodes", |it| zones_of(&it.nodes[2], |_| true) == "aabc");
    assert!(cluster.nodes[2].cli(&["status"]).1.contains("ZONE"));

    cluster.nodes[0].restart();
    let node = cluster.nodes.remove(1);
    let dir = node.dir().to_owned();
    cluster.nodes.push(node.move_to(dir, &["--zone=d"]));
    await_voting_zones(&cluster.nodes, "abcd");
}

/// Whether both data shards have one voter in each zone, and all shards are led from `zone`.
fn is_spread_and_led_from(node: &Node, zone: &str) -> bool {
    let view = node.get("/v1/shards");
    let shards = view["shards"].as_array().unwrap();
    let is_placed = |shard: &Value| {
        zones_of(node, |it| shard["voters"].as_array().unwrap().contains(&it["id"])) == "abc"
            && zones_of(node, |it| it["id"] == shard["leader"]) == zone
    };
    view["is_steady"] == true
        && shards.len() == 2
        && shards.iter().all(is_placed)
        && zones_of(node, |it| it["role"] == "leader") == zone
}

#[test]
fn leaders_of_all_shards_prefer_a_zone_and_leave_it_when_it_fails() {
    let mut cluster = start(&["a", "a", "b", "c"], &["--shards=2"]);
    await_voting_zones(&cluster.nodes, "abc");
    for zone in ["c", "a"] {
        for node in &cluster.nodes {
            assert_eq!(node.ask(&["CONFIG", "SET", "node.leader_zone", zone]), resp::Reply::OK);
        }
        cluster.wait_for("the leaders to move", |it| is_spread_and_led_from(&it.nodes[2], zone));
    }
    lose_first_zone(&mut cluster);
}

#[test]
fn a_standby_replaces_a_lost_voter_unless_an_operator_has_demoted_it() {
    let repair = "--set=shards.repair_after_s=10";
    let mut cluster = start(&["a", "a", "b", "c"], &[repair]);
    cluster.join(&["--zone=r", "--replica", repair]);
    await_voting_zones(&cluster.nodes, "abc");
    cluster.nodes[3].kill();
    await_voting_zones(&cluster.nodes[..3], "aab");
    cluster.nodes[3].restart();
    await_voting_zones(&cluster.nodes, "abc");

    let id = cluster.id(1).to_string();
    cluster.wait_for("the demotion", |it| it.nodes[0].cli(&["demote", &id]).0 == 0);
    await_voting_zones(&cluster.nodes, "abc");
    cluster.nodes[3].kill();
    cluster.await_leader();
    outlast_the_repair_delay();
    await_voting_zones(&cluster.nodes[..3], "abc");
}

#[test]
fn without_zones_a_lost_voter_is_demoted_only_in_a_sharded_cluster() {
    let mut cluster = Cluster::start_with(4, &["--set=shards.repair_after_s=10"]);
    let voters = |it: &Cluster| members(&it.nodes[0]).into_iter().filter(votes).count();
    cluster.nodes[3].kill();
    outlast_the_repair_delay();
    assert_eq!(voters(&cluster), 4);

    cluster.nodes[3].restart();
    cluster.await_health();
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    super::shards::await_steady(&cluster, 2);
    cluster.nodes[3].kill();
    cluster.wait_for("the demotion", |it| voters(it) == 3);
    cluster.nodes[3].restart();
    cluster.wait_for("the vote to return", |it| voters(it) == 4);
}

#[test]
fn an_empty_node_does_not_displace_a_standby_that_a_shard_needs() {
    let one_voter = "--set=shards.voters=1";
    let mut cluster = Cluster::start_with(1, &["--zone=a", "--shards=2", one_voter]);
    super::shards::await_steady(&cluster, 2);
    assert_eq!(cluster.nodes[0].say("SET b kept"), "OK");
    for zone in ["--zone=b", "--zone=c"] {
        cluster.join(&[zone, one_voter]);
    }
    await_voting_zones(&cluster.nodes, "abc");
    cluster.join(&["--zone=a", one_voter]);
    cluster.wait_for("the new member", |it| it.members() == 4);
    let id = cluster.id(3).to_string();
    let moving = ["move", "0", "--from", "1", "--to", &id];
    cluster.wait_for("the move", |it| it.nodes[0].cli(&moving).0 == 0);

    let unmounted = cluster.dir().join("unmounted");
    let standby = &mut cluster.nodes[3];
    standby.kill();
    std::fs::rename(standby.dir(), &unmounted).unwrap();
    standby.spawn();
    until("the refusal", || standby.log().contains(&format!("no majority without node {id}")));
    let standby = cluster.nodes.remove(3).move_to(unmounted, &["--zone=a", one_voter]);
    until("the data", || standby.say("GET b") == "kept");
}

#[test]
fn zones_are_recorded_only_from_feature_level_five() {
    let cluster = Cluster::start_with(2, &["--zone=a", "--set=node.feature_level_max=4"]);
    settle();
    assert_eq!(zones_of(&cluster.nodes[0], |_| true), "");
    cluster.wait_for("the finalization", |it| it.nodes[0].cli(&["finalize"]).0 == 0);
    await_voting_zones(&cluster.nodes, "aa");
}
