//! Who a member is: not a copy of its files, not an older state of them, not an empty directory at its
//! address.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use resp::Reply;

use super::finalize::await_output;
use super::quorum::readiness;
use crate::processes::{Cluster, Node};

const GONE: &str = "--original-is-gone";

/// A copy of a node's data, made as somebody would who has to make room on a disk.
fn copy(cluster: &Cluster, node: usize) -> PathBuf {
    let copy = cluster.dir().join("copy");
    let source = cluster.nodes[node].dir();
    assert!(Command::new("cp").arg("-r").args([source, &copy]).status().unwrap().success());
    copy
}

/// What a node says to somebody who reads, if it is an error.
fn refusal(node: &Node) -> Option<String> {
    match node.ask(&["GET", "k"]) {
        Reply::Error(error) => Some(error.to_string()),
        _ => None,
    }
}

fn is_superseded(node: &Node) -> bool {
    refusal(node).is_some_and(|text| text.contains("another data directory has its identity"))
}

fn warnings(node: &Node) -> String {
    node.get("/v1/cluster")["warnings"].to_string()
}

/// Fails unless the node has said so once at the level of errors, and has no part in the cluster.
fn assert_refused(cluster: &Cluster, refused: &Node) {
    cluster.wait_for("it to know", |_| is_superseded(refused));
    cluster.wait_for("the log line", |_| refused.log().contains("another process has used"));
    let (code, text) = refused.cli(&["status"]);
    assert_eq!(code, 3, "{text}");
    assert!(text.contains("was refused by its cluster") && text.contains("--join"), "{text}");
    let log = refused.log();
    assert_eq!(log.matches("another process has used this node's identity").count(), 1, "{log}");
}

#[test]
fn no_acknowledged_write_is_lost_by_a_copied_directory() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "v"]), Reply::OK);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let mut other = Node::new(copy(&cluster, 1), &[]);
    other.spawn();
    cluster.nodes[2].restart();
    cluster.wait_for("the copy to refuse", |_| other.log().contains("error: "));
    assert!(other.log().contains(GONE), "{}", other.log());
    let written = cluster.nodes[2].ask(&["SET", "acked", "yes"]);
    assert!(written.is_error(), "one of three has acknowledged a write");
    cluster.nodes[2].kill();
    cluster.nodes.iter_mut().for_each(Node::restart);
    cluster.await_health();
    cluster.assert_equal_digests();
}

#[test]
fn an_original_that_comes_back_after_its_copy_is_refused() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "v"]), Reply::OK);
    // Later the member may have the address of the copy.
    let id = cluster.id(1).to_string();
    cluster.nodes.iter_mut().for_each(Node::kill);
    // Whoever gives the option is wrong.
    let mut other = Node::new(copy(&cluster, 1), &[GONE]);
    other.restart();
    cluster.nodes[2].restart();
    cluster.wait_for("a write", |_| other.ask(&["SET", "acked", "yes"]) == Reply::OK);
    other.kill();
    cluster.nodes[2].kill();
    for node in [2, 1, 0] {
        cluster.nodes[node].restart();
    }
    assert_refused(&cluster, &cluster.nodes[1]);
    for node in [0, 2] {
        let there = |c: &Cluster| c.nodes[node].ask(&["GET", "acked"]) == Reply::bulk("yes");
        cluster.wait_for("what was acknowledged", there);
    }
    await_output(&cluster.nodes[0], &["status"], "refused");
    // As the warning says.
    cluster.wait_for("the alarm", |c| warnings(&c.nodes[2]).contains("two data directories"));
    let (code, text) = cluster.nodes[0].cli(&["remove", &id]);
    assert_eq!(code, 0, "{text}");
    cluster.nodes.remove(1).kill();
    cluster.join(&[]);
    cluster.wait_for("three voters", |c| (c.voters(), c.members()) == (3, 3));
    cluster.await_health();
    assert_eq!(warnings(&cluster.nodes[0]), "[]");
    cluster.assert_equal_digests();
}

#[test]
fn an_older_copy_beside_the_original_is_refused_and_alarms() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "v"]), Reply::OK);
    let twin = (cluster.await_leader() + 1) % 3;
    cluster.nodes[twin].kill();
    let copy = copy(&cluster, twin);
    cluster.nodes[twin].restart();
    cluster.await_health();
    let mut other = Node::new(copy, &[GONE]);
    other.restart();
    assert_refused(&cluster, &other);
    let all_warn = |c: &Cluster| c.nodes.iter().all(|n| warnings(n).contains("two data"));
    cluster.wait_for("the alarm", all_warn);
    assert!(!is_superseded(&cluster.nodes[twin]), "the original was refused");
    for node in &cluster.nodes {
        assert_eq!(node.ask(&["SET", "k", "w"]), Reply::OK);
        assert!(node.log().matches("with outdated state for this member").count() <= 1);
    }
    cluster.await_health();
}

#[test]
fn a_running_node_is_silent_once_a_copy_speaks_for_it() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "v"]), Reply::OK);
    let twin = (cluster.await_leader() + 1) % 3;
    // The copy knows everything that the original has promised when it is made.
    cluster.nodes[twin].freeze();
    let copy = copy(&cluster, twin);
    cluster.nodes[twin].thaw();
    let mut other = Node::new(copy, &[GONE]);
    other.restart();
    assert_refused(&cluster, &cluster.nodes[twin]);
    assert!(!is_superseded(&other), "both were refused");
    assert_eq!(cluster.nodes[(twin + 1) % 3].ask(&["SET", "k", "w"]), Reply::OK);
}

/// Restarts in every order, of nodes whose peers are away: nobody may be taken for a copy.
#[test]
fn nodes_that_only_restart_are_never_refused() {
    let mut cluster = Cluster::start(3);
    for round in 0..4 {
        let away = round % 3;
        cluster.nodes[away].kill();
        for _ in 0..3 {
            for node in (0..3).filter(|node| *node != away) {
                cluster.nodes[node].kill();
                cluster.nodes[node].restart();
            }
        }
        cluster.nodes.iter_mut().for_each(Node::kill);
        cluster.nodes.iter_mut().for_each(Node::restart);
        cluster.await_health();
    }
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "v"]), Reply::OK);
    for node in &cluster.nodes {
        assert_eq!(warnings(node), "[]");
        let refused = ["another process has used", "rejected a process"];
        assert!(!refused.iter().any(|text| node.log().contains(text)), "{}", node.log());
    }
}

#[test]
fn a_wiped_node_that_founds_a_cluster_at_its_old_address_serves_nobody() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "v"]), Reply::OK);
    let wiped = (cluster.await_leader() + 1) % 3;
    let (id, name) = (cluster.id(wiped).to_string(), cluster.nodes[wiped].get("/v1/cluster"));
    let name = name["cluster"].as_str().unwrap().to_owned();
    let node = cluster.nodes.remove(wiped).move_to(cluster.dir().join("empty"), &[]);
    let took = cluster.wait_for("it to know", |_| refusal(&node).is_some());
    println!("it has served an empty cluster for {took:?}");
    let said = refusal(&node).unwrap();
    assert!(
        said.starts_with(&format!("CLUSTERDOWN cluster {name} lists this address as")),
        "{said}"
    );
    assert!(said.contains("--join"), "{said}");
    assert!(node.ask(&["SET", "k", "w"]).is_error());
    let (code, text) = node.cli(&["status"]);
    assert!(code == 3 && text.contains(&name), "{text}");
    let (is_ready, why) = readiness(&node);
    assert!(!is_ready && why.contains(&name), "{why}");
    assert_eq!(node.log().matches("lists this address as").count(), 1, "{}", node.log());
    // Silence is no consent: the cluster that is meant may be down.
    cluster.nodes.iter_mut().for_each(Node::kill);
    std::thread::sleep(Duration::from_millis(2500));
    assert!(refusal(&node).is_some(), "it serves while the others are away");
    cluster.nodes.iter_mut().for_each(Node::restart);
    cluster.await_leader();
    let (code, text) = cluster.nodes[0].cli(&["remove", &id]);
    assert_eq!(code, 0, "{text}");
    cluster.wait_for("it to serve as what it is", |_| refusal(&node).is_none());
    assert_eq!(node.ask(&["GET", "k"]), Reply::Null);
}

#[test]
fn members_restart_although_the_one_they_joined_by_was_wiped() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "v"]), Reply::OK);
    let _wiped = cluster.nodes.remove(0).move_to(cluster.dir().join("empty"), &[]);
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    cluster.await_leader();
    cluster.wait_for("it to serve", |c| c.nodes[0].ask(&["GET", "k"]) == Reply::bulk("v"));
}

#[test]
fn a_wrong_address_given_to_another_cluster_stops_nobody() {
    let cluster = Cluster::start(1);
    let node = Node::start(cluster.dir(), &[]);
    assert_eq!(node.ask(&["SET", "k", "v"]), Reply::OK);
    let (code, text) = cluster.nodes[0].cli(&["add-learner", &node.address()]);
    assert_eq!(code, 0, "{text}");
    std::thread::sleep(Duration::from_millis(2500));
    assert_eq!(node.ask(&["GET", "k"]), Reply::bulk("v"));
}
