//! Two versions in one cluster: the one that is built, and the next one, `examples/next.rs`, which
//! has one command more, of one feature level more.

use std::path::PathBuf;
use std::time::Duration;

use resp::Reply;
use talus::commands::FEATURE_LEVEL;

use crate::load::{Load, assert_found};
use crate::processes::{Cluster, Node, until, url_at};

const NEXT_LEVEL: u32 = FEATURE_LEVEL + 1;

/// Built with the tests; by itself with `cargo build --example next`.
fn next_version() -> PathBuf {
    let next = PathBuf::from(this_version()).with_file_name("examples").join("next");
    assert!(next.exists(), "{} is missing: build the examples", next.display());
    next
}

fn this_version() -> &'static str {
    env!("CARGO_BIN_EXE_talus")
}

fn refusal(reply: Reply) -> String {
    match reply {
        Reply::Error(error) => error.to_string(),
        other => panic!("{other:?} is no refusal"),
    }
}

/// Both versions refuse what not all members know, alone and in a transaction.
fn assert_refused(node: &Node, is_next: bool) {
    let why = refusal(node.ask(&["TICK"]));
    let expected = if is_next { "ERR 'tick' needs feature level" } else { "ERR unknown command" };
    assert!(why.starts_with(expected), "{why}");
    let transaction = [vec!["MULTI"], vec!["INCR", "tried"], vec!["TICK"], vec!["EXEC"]];
    let replies = node.client().unwrap().pipeline(&transaction).unwrap();
    assert!(refusal(replies[3].clone()).starts_with("EXECABORT"), "{replies:?}");
}

fn level(node: &Node) -> u32 {
    node.info("feature_level").parse().unwrap()
}

/// Runs a node as a version that must not go on, and returns what it says.
fn last_words(node: &mut Node) -> String {
    node.spawn();
    until("the node to exit", || node.has_ended());
    node.log()
}

/// Three nodes of this version become nodes of the next one, one after the other. `between` looks at
/// them before each, and is told how many are upgraded.
fn upgrade(cluster: &mut Cluster, between: impl Fn(&Cluster, usize)) {
    for upgraded in 0..cluster.nodes.len() {
        between(cluster, upgraded);
        cluster.nodes[upgraded].stop();
        cluster.nodes[upgraded].run_as(next_version());
        cluster.nodes[upgraded].restart();
        cluster.await_health();
    }
    cluster.wait_for("the level", |c| c.nodes.iter().all(|n| level(n) == NEXT_LEVEL));
}

#[test]
fn a_command_is_refused_until_the_last_member_knows_it() {
    let mut cluster = Cluster::start(3);
    let load = Load::paced(&cluster.addresses(), "u", Duration::from_millis(1));
    upgrade(&mut cluster, |cluster, upgraded| {
        for (at, node) in cluster.nodes.iter().enumerate() {
            assert_refused(node, at < upgraded);
            assert_eq!(level(node), FEATURE_LEVEL);
        }
        cluster.assert_equal_digests();
    });
    cluster.assert_equal_digests();
    for (ticks, node) in (1..).zip(&cluster.nodes) {
        assert_eq!(node.ask(&["TICK"]), Reply::Integer(ticks));
    }
    let tallies = load.stop();
    for node in &cluster.nodes {
        assert_found(&node.address(), &tallies);
        assert_eq!(node.ask(&["GET", "ticks"]), Reply::bulk("xxx"));
        assert_eq!(node.ask(&["EXISTS", "tried"]), Reply::Integer(0));
    }
    cluster.assert_equal_digests();
}

#[test]
fn who_holds_the_level_up_is_shown() {
    let mut cluster = Cluster::start(2);
    let second = cluster.id(1);
    upgrade(&mut cluster, |cluster, upgraded| {
        let text = cluster.nodes[0].cli(&["status"]).1;
        if upgraded == 0 {
            let is_shown = text.contains(&format!("· feature level {FEATURE_LEVEL}"))
                && !text.contains("held up");
            return assert!(is_shown, "{text}");
        }
        assert!(
            text.contains(&format!("feature level {FEATURE_LEVEL}, held up by node {second}")),
            "{text}"
        );
        let view = cluster.nodes[1].get("/v1/cluster");
        assert_eq!(view["level"], FEATURE_LEVEL);
        assert_eq!(view["level_held_up_by"], serde_json::json!([second]));
        let told = |c: &Cluster| c.nodes[0].info("feature_level_held_up_by");
        cluster.wait_for("INFO to tell", |c| told(c) == second.to_string());
    });
    // Who is not there cannot say that it knows what comes next, and is not in the way of what is.
    cluster.nodes[1].kill();
    let view = cluster.nodes[0].get("/v1/cluster");
    assert_eq!(view["level_held_up_by"], serde_json::json!([]), "{view}");
}

#[test]
fn an_older_version_neither_joins_nor_goes_on() {
    let mut cluster = Cluster::start(2);
    upgrade(&mut cluster, |_, _| ());
    assert_eq!(cluster.nodes[0].ask(&["TICK"]), Reply::Integer(1));
    let why = format!("feature level {NEXT_LEVEL}, this version knows {FEATURE_LEVEL}");
    let join = cluster.nodes[0].address();
    let mut late = Node::new(cluster.dir().join("late"), &["--join", &join]);
    let words = last_words(&mut late);
    assert!(words.contains("error: cannot join: ") && words.contains(&why), "{words}");
    assert_eq!(cluster.members(), 2);
    cluster.nodes[1].kill();
    cluster.nodes[1].run_as(this_version().into());
    let words = last_words(&mut cluster.nodes[1]);
    assert!(words.contains(&why), "{words}");
    cluster.nodes[1].run_as(next_version());
    cluster.nodes[1].restart();
    cluster.await_health();
    // Of two voters none has had a quorum meanwhile, so an election may come yet. No digest is had across one.
    cluster.wait_for("equal digests", |it| has_equal_digests(&it.nodes[0]));
}

fn has_equal_digests(node: &Node) -> bool {
    let Ok(mut answer) = ureq::get(url_at(node.port, "/v1/digest")).call() else { return false };
    let view: serde_json::Value = answer.body_mut().read_json().unwrap();
    let is_complete =
        view["replicas"].as_array().unwrap().iter().all(|it| it["digest"].is_string());
    assert!(!is_complete || view["equal"] == true, "replicas differ: {view}");
    is_complete
}

#[test]
fn a_cluster_begins_at_the_level_of_its_founder() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path().join("next"), &[]);
    node.run_as(next_version());
    node.restart();
    assert_eq!(node.ask(&["TICK"]), Reply::Integer(1));
}
