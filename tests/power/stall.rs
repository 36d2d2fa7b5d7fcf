//! A disk that hangs takes its node out, and nothing else.

use std::time::Duration;

use needs::needs;

use super::{DISK_MEGABYTES, Machines};
use crate::load::{Load, assert_found};
use crate::processes::Node;

/// These keys are in each quarter of the slots.
const WRITE: &str = "MSET a 1 b 1 c 1 d 1";

fn assert_goes_on_without(
    stalled: usize,
    name: &'static str,
    Machines { cluster, disks, .. }: &Machines,
) {
    let (node, other) = (&cluster.nodes[stalled], &cluster.nodes[(stalled + 1) % 3]);
    let load = Load::paced(&cluster.addresses(), name, Duration::from_millis(10));
    let frozen = disks[stalled].freeze().unwrap();
    cluster.wait_for("a write", |_| other.say(WRITE) == "OK");
    cluster.wait_for("it to be out", |_| !node.is_ready());
    other.expect(&["status"], 1, &["unreachable", "stalled"]);
    assert_eq!(other.say("INCR a"), "2");
    drop(frozen);
    cluster.await_health();
    cluster.wait_for("it to be back", |_| node.is_ready() && node.say("GET a") == "2");
    assert_found(&node.address(), &load.stop());
    cluster.assert_equal_digests();
}

#[needs(disks)]
#[test]
fn a_cluster_goes_on_without_a_leader_or_a_follower_whose_disk_hangs() {
    let machines = Machines::start(3);
    assert_goes_on_without(machines.by_role()[0], "leader", &machines);
    assert_goes_on_without(machines.by_role()[1], "follower", &machines);
}

#[needs(disks)]
#[test]
fn shards_go_on_without_a_leader_whose_disk_hangs() {
    let machines = Machines::start(3);
    let cluster = &machines.cluster;
    cluster.nodes[0].expect(&["split", "--shards", "4"], 0, &[]);
    let leads = |node: &Node| {
        let series = |quarter| format!("talus_shard_leads{{shard=\"{}\"}}", 4096 * quarter);
        (0..4).any(|quarter| node.metric(&series(quarter)) == Some(1.0))
    };
    cluster.wait_for("each to lead a shard", |it| it.nodes.iter().all(leads));
    assert_goes_on_without(machines.by_role()[1], "{b}", &machines);
}

#[needs(disks)]
#[test]
fn the_only_voter_of_a_shard_still_tells_that_its_disk_hangs() {
    let machines = Machines::with(3, DISK_MEGABYTES, &["--set=shards.voters=1"]);
    let cluster = &machines.cluster;
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    cluster.wait_for("one voter each", |it| it.nodes[0].get("/v1/shards")["is_steady"] == true);
    let leads = |node: &Node| node.metric("talus_shard_leads{shard=\"0\"}") == Some(1.0);
    let voter = cluster.nodes.iter().position(leads).unwrap();
    let load = Load::paced(&cluster.addresses(), "{b}", Duration::from_millis(10));
    let frozen = machines.disks[voter].freeze().unwrap();
    cluster.wait_for("it to be out", |it| !it.nodes[voter].is_ready());
    cluster.nodes[(voter + 1) % 3].expect(&["status"], 1, &["stalled"]);
    drop(frozen);
    cluster.await_health();
    assert_found(&cluster.nodes[voter].address(), &load.stop());
}

#[needs(disks)]
#[test]
fn a_voter_that_starts_while_the_disk_of_the_leader_hangs_makes_a_quorum() {
    let mut machines = Machines::start(3);
    let (roles, cluster) = (machines.by_role(), &mut machines.cluster);
    cluster.nodes[roles[2]].kill();
    let _frozen = machines.disks[roles[0]].freeze().unwrap();
    cluster.nodes[roles[2]].restart();
    cluster.wait_for("a write", |it| it.nodes[roles[1]].say(WRITE) == "OK");
}
