//! The log for people.

use std::time::Duration;

use rustix::process::{Signal, kill_process};

use crate::processes::{Cluster, Node};

#[test]
fn a_dead_leader_takes_a_few_lines() {
    let mut cluster = Cluster::start(3);
    let mut dead = cluster.nodes.remove(cluster.await_leader());
    let before = Vec::from_iter(cluster.nodes.iter().map(|node| node.log().lines().count()));
    dead.kill();
    let at = cluster.await_leader();
    let leader = &cluster.nodes[at];
    let says = |text: String| cluster.wait_for(&text, |_| leader.log().contains(&text));
    says(format!("at {} leads in term", leader.address()));
    says(format!(
        "at {} does not answer (2 of 3 voters reachable, can lose 0); start it",
        dead.address()
    ));
    std::thread::sleep(Duration::from_secs(2));
    assert!(leader.log().lines().count() - before[at] < 10, "{}", leader.log());
    dead.restart();
    says(format!("at {} answers again (3 of 3 voters reachable, can lose 1)", dead.address()));
}

#[test]
fn sighup_opens_the_file_again() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("talus.log");
    let cluster = Cluster::start_with(1, &["--log-file", file.to_str().unwrap()]);
    let has = |text| std::fs::read_to_string(&file).is_ok_and(|log| log.contains(text));
    cluster.wait_for("a line", |_| has("leads"));
    std::fs::remove_file(&file).unwrap();
    kill_process(cluster.nodes[0].pid(), Signal::HUP).unwrap();
    cluster.wait_for("a new file", |_| has("SIGHUP"));
    assert!(!cluster.nodes[0].ask(&["SET", "k", "v"]).is_error());
}

#[test]
fn a_log_that_nobody_reads_holds_nobody_up() {
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe").display().to_string();
    let first = format!("mkfifo {pipe} && exec 2<>{pipe}");
    let mut node = Node::start_after(&first, dir.path(), &[]);
    for line in 0..40 {
        assert_eq!(node.say(&format!("DEBUG LOG {line}{}", "x".repeat(60_000))), "OK");
    }
    assert_eq!(node.say("SET k v"), "OK");
    assert_eq!(node.stop(), Some(0));
}
