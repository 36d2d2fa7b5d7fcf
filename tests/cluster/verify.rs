//! A replica's store is changed behind its back: it is found, taken out of service, and rebuilt.

use std::time::Duration;

use resp::Reply;
use storage::{Options, Shared, Store, slot_of};
use talus::identity::DataDir;
use talus::keyspace::Home;

use crate::load::{Load, assert_found};
use crate::processes::{Cluster, Node, url_at};

/// The key whose value is spoiled.
pub const KEY: &str = "balance";

/// A cluster in which one node has another value of the key than the log gave it.
pub fn with_one_spoiled(voters: usize, spoiled: usize) -> Cluster {
    spoil_one(Cluster::start(voters), spoiled)
}

/// The same for a cluster that is already running.
pub fn spoil_one(mut cluster: Cluster, spoiled: usize) -> Cluster {
    let node = &mut cluster.nodes[spoiled];
    assert_eq!(node.ask(&["SET", KEY, "100"]), Reply::OK);
    assert_eq!(node.ask(&["GET", KEY]), Reply::bulk("100"));
    node.expect(&["verify"], 0, &["no difference was found"]);
    assert_eq!(node.stop(), Some(0));
    spoil(node);
    node.restart();
    cluster.await_health();
    cluster
        .wait_for("the wrong value", |c| c.nodes[spoiled].ask(&["GET", KEY]) == Reply::bulk("900"));
    cluster
}

fn spoil(node: &Node) {
    let life = DataDir::open(node.dir()).unwrap().life().unwrap().unwrap();
    let (options, shared) = (Options::default(), Shared::new(32 << 20));
    let dir = Home::new(life.shard_dir(), options.clone(), shared.clone()).current_dir().unwrap();
    let store = Store::open(&dir, &options, &shared).unwrap();
    let (applied, mut txn) = (store.applied().unwrap(), store.begin());
    txn.set_string(KEY.as_bytes(), b"900", None).unwrap();
    store.commit(txn, applied).unwrap();
    store.close().unwrap();
}

fn metric(node: &Node, name: &str) -> f64 {
    let mut answer = ureq::get(url_at(node.port, "/metrics")).call().unwrap();
    let text = answer.body_mut().read_to_string().unwrap();
    let line = text.lines().find(|line| line.starts_with(&format!("talus_{name}")));
    line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
}

fn assert_out_of_service(node: &Node) {
    let stale_read = [vec!["CLIENT", "CONSISTENCY", "stale"], vec!["GET", KEY]];
    let replies = node.client().unwrap().pipeline(&stale_read).unwrap();
    assert_eq!(replies[0], Reply::OK);
    let is_refused =
        matches!(&replies[1], Reply::Error(it) if it.to_string().contains("differs from"));
    assert!(is_refused, "{replies:?}");
    assert!(!node.is_ready() && metric(node, "diverged") == 1.0);
}

#[test]
fn a_replica_that_differs_is_named_stays_out_and_is_rebuilt() {
    let mut cluster = with_one_spoiled(3, 2);
    let [sound, id] = [0, 2].map(|node| cluster.id(node).to_string());
    let (asked, slot) = (&cluster.nodes[0], slot_of(KEY.as_bytes()));
    let mut others = ureq::post(url_at(asked.port, &format!("/v1/verify?last={}", slot - 1)))
        .send_empty()
        .unwrap();
    assert_eq!(others.body_mut().read_json::<serde_json::Value>().unwrap()["equal"], true);
    asked.expect(&["digest"], 1, &["DIFFERENT"]);
    asked.expect(&["rebuild", &id], 3, &["is not marked as diverged"]);

    asked.expect(&["verify"], 1, &[&format!("node {id} differs in slots {}", slot / 1024 * 1024)]);
    assert_out_of_service(&cluster.nodes[2]);
    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    assert_out_of_service(&cluster.nodes[2]);
    let asked = &cluster.nodes[0];
    asked.expect(&["status"], 1, &["DIVERGED", &format!("rebuild {id}")]);
    asked.expect(&["transfer", &id], 3, &["does not answer"]);
    asked.expect(&["rebuild", &sound], 3, &["is not marked as diverged"]);

    asked.expect(&["rebuild", &id], 0, &["has joined again"]);
    cluster.wait_for("its vote", |c| c.voters() == 3 && c.nodes[2].is_ready());
    assert_eq!(cluster.nodes[2].ask(&["GET", KEY]), Reply::bulk("100"));
    cluster.nodes[2].expect(&["verify"], 0, &["no difference was found"]);
}

#[test]
fn a_leader_that_differs_is_found_by_schedule_under_load() {
    let cluster = with_one_spoiled(3, 2);
    let spoiled = &cluster.nodes[2];
    spoiled.expect(&["transfer", &spoiled.address()], 0, &["leads"]);
    let load = Load::paced(&cluster.addresses()[..2], "v", Duration::from_millis(10));
    for node in &cluster.nodes {
        assert_eq!(node.ask(&["CONFIG", "SET", "raft.verify_interval_s", "2"]), Reply::OK);
    }
    cluster.wait_for("the alarm", |_| spoiled.log().contains("it is out of service"));
    assert_out_of_service(spoiled);
    assert!(cluster.nodes.iter().any(|node| metric(node, "verifications_failed") > 0.0));
    cluster.wait_for("another leader", |c| c.leader().is_some_and(|leader| leader != 2));
    assert_found(&cluster.nodes[0].address(), &load.stop());
    assert!(cluster.nodes[..2].iter().all(|it| it.ask(&["GET", KEY]) == Reply::bulk("100")));
}

#[test]
fn of_two_that_differ_neither_is_condemned() {
    let cluster = with_one_spoiled(2, 1);
    cluster.nodes[0].expect(&["verify"], 1, &["no majority agrees"]);
    assert!(cluster.nodes.iter().all(|node| metric(node, "diverged") == 0.0));
}
