//! What an operator does to a cluster that goes on serving: changes that are tried first, asked for
//! twice or forced, and drains.

use resp::Reply;

use crate::load::Counting;
use crate::processes::{Cluster, free_port};

#[test]
fn a_change_can_be_tried_repeated_and_forced() {
    let mut cluster = Cluster::start(3);
    cluster.await_health();
    let leader = cluster.await_leader();
    let [alive, dead] = [1, 2].map(|n| (leader + n) % 3);
    let [alive_id, dead_id] = [alive, dead].map(|node| cluster.id(node).to_string());
    let (node, address) = (&cluster.nodes[alive], format!("127.0.0.1:{}", free_port()));
    let effect = ["now:        3 of 3 voters there, 2 needed: can lose 1", "2 needed: can lose 0"];
    node.expect(&["remove", &dead_id, "--dry-run"], 0, &effect);
    node.expect(&["transfer", "--dry-run"], 0, &["would lead"]);
    node.expect(&["promote", &dead_id, "--dry-run"], 0, &["nothing would change"]);
    node.expect(&["add-learner", &address, "--dry-run"], 0, &["would be a learner"]);
    node.expect(&["remove", "4711", "--dry-run"], 3, &["4711 is not a member"]);
    assert_eq!((cluster.members(), cluster.voters(), cluster.leader()), (3, 3, Some(leader)));

    let (_, added) = node.cli(&["add-learner", &address]);
    node.expect(&["add-learner", &address], 0, &[added.trim(), "nothing has changed"]);
    let learner = added.split(' ').nth(1).unwrap();
    node.expect(&["demote", learner], 0, &["is a learner"]);
    node.expect(&["promote", &alive_id], 0, &["is a voter"]);
    node.expect(&["promote", learner, "--force"], 0, &["forced, although", "does not answer"]);
    node.expect(&["remove", &address.replace("127.0.0.1", "localhost")], 0, &["is removed"]);
    node.expect(&["remove", learner], 0, &["or mistyped; nothing has changed"]);
    node.expect(&["remove", &address], 3, &["no member is at", "nothing has changed"]);
    node.expect(&["replace", learner, &alive_id], 0, &["nothing has changed"]);

    cluster.nodes[dead].kill();
    let node = &cluster.nodes[alive];
    node.expect(&["remove", &alive_id, "--dry-run"], 3, &["no quorum"]);
    let loss = ["1 of 2 voters there, 2 needed: no quorum", "cannot serve clients"];
    node.expect(&["remove", &alive_id, "--dry-run", "--force"], 0, &loss);
    node.expect(&["transfer"], 0, &[&format!("node {alive_id} leads")]);
    assert_eq!(node.ask(&["SET", "k", "v"]), Reply::OK);
}

#[test]
fn a_drained_node_does_not_lead_is_not_ready_and_is_the_only_one() {
    let mut cluster = Cluster::start(3);
    cluster.await_health();
    let counting = Counting::start(&cluster.addresses(), "counter");
    let drained = cluster.await_leader();
    let [id, other] = [drained, (drained + 1) % 3].map(|node| cluster.id(node).to_string());
    let node = &cluster.nodes[drained];
    for _ in 0..2 {
        node.expect(&["drain", &id], 0, &["may be stopped"]);
        assert!(!node.is_ready() && cluster.await_leader() != drained);
    }
    node.expect(&["status"], 1, &["drained", &format!("undrain {id}")]);
    node.expect(&["drain", &other], 3, &["leaves 1 of 3 voters"]);
    node.expect(&["transfer", &id], 3, &["has priority 0"]);
    node.expect(&["transfer"], 0, &["leads"]);
    assert_ne!(cluster.await_leader(), drained);
    node.expect(&["undrain", &id], 0, &["is in service"]);
    cluster.wait_for("readiness", |_| node.is_ready());
    assert_eq!(Reply::bulk(counting.stop().to_string()), node.ask(&["GET", "counter"]));

    node.expect(&["drain", &id], 0, &["may be stopped"]);
    cluster.nodes[drained].stop();
    cluster.nodes[drained].restart();
    cluster.await_health();
}
