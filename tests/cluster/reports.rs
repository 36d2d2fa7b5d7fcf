//! Health, logs, metrics and dry runs agree with each other and with what the commands do.

use std::io::Write;
use std::process::{Command, Stdio};

use needs::needs;
use serde_json::json;

use super::advice::{await_advice, follow, run};
use super::finalize::await_output;
use super::shards::{await_steady, await_votes, with_a_bystander};
use super::shards_faults::with_a_spare;
use crate::processes::{Cluster, Node, until, url_at};

/// Waits until the dry run is refused with `cause`, and then until the real command is. Neither may have an effect.
fn assert_both_refused(node: &Node, args: &[&str], cause: &str) {
    await_output(node, &[args, &["--dry-run"]].concat(), cause);
    until(cause, || {
        let (code, text) = node.cli(args);
        assert_eq!(code, 3, "{args:?}: {text}");
        text.contains(cause)
    });
    assert_eq!(node.get("/v1/shards")["leaving"], json!([]));
}

fn await_metric(node: &Node, name: &str, value: f64) {
    until(name, || node.metric(name) == Some(value));
}

/// Five nodes. The first three hold shard 0; the first, second and fourth hold shard 8192.
fn with_two_placements() -> Cluster {
    let mut cluster = with_a_spare(&[]);
    let [third, fourth] = [2, 3].map(|at| cluster.id(at).to_string());
    let moving = ["move", "8192", "--from", &third, "--to", &fourth];
    cluster.wait_for("the move", |it| it.nodes[0].cli(&moving).0 == 0);
    cluster.join(&[]);
    await_votes(&cluster);
    cluster
}

#[test]
fn every_report_follows_the_weakest_shard() {
    let mut cluster = with_two_placements();
    let [second, third] = [1, 2].map(|at| cluster.id(at).to_string());
    let healthy = "healthy: 5 of 5 nodes, can lose 1; weakest: shard 0; 2 of 2 shards serve";
    await_output(&cluster.nodes[0], &["health"], healthy);
    await_metric(&cluster.nodes[0], "talus_failures_tolerated", 1.0);

    cluster.nodes[2].kill();
    let (node, weak) = (&cluster.nodes[0], "can lose 0; weakest: shard 0; 2 of 2 shards serve");
    await_output(node, &["health"], weak);
    until("the event", || node.get("/v1/events").to_string().contains("under-replicated: shard"));
    await_output(node, &["shards"], &format!("under-replicated; unreachable: {third}"));
    await_metric(node, "talus_failures_tolerated", 0.0);
    await_metric(node, "talus_shards_under_replicated", 1.0);
    assert!(!node.log().contains("can lose 2"), "{}", node.log());
    follow(node, "talus cluster shards");
    for verb in ["drain", "undrain"] {
        assert_both_refused(node, &[verb, &third], &format!("node {third} does not answer"));
    }

    cluster.nodes[1].kill();
    let node = &cluster.nodes[0];
    let lost = "no quorum: 1 of 3 voters there, 2 needed; weakest: shard 0; 1 of 2 shards serve";
    await_output(node, &["health"], lost);
    await_metric(node, "talus_shards_unavailable", 1.0);
    until("the log", || node.log().contains("unavailable: shard"));
    assert!(!node.get("/v1/alerts").to_string().contains("cluster remove"));
    assert_both_refused(node, &["remove", &second], "shard 0 has no quorum");
    let forced =
        |id: &str, text: &str| await_output(node, &["remove", id, "--force", "--dry-run"], text);
    forced(&second, "afterwards: 1 of 3 voters there, 2 needed: no quorum");
    forced("1", "shards 0, 8192 have no majority without node 1");

    let recover = await_advice(node, "talus cluster recover");
    until("the preview", || run(node, &recover).1.contains("--unsafe"));
}

#[test]
fn a_removal_is_refused_while_no_node_can_take_the_replicas() {
    let cluster = with_a_bystander();
    let [holder, other] = &cluster.nodes[..] else { unreachable!() };
    assert_eq!(other.say("CONFIG SET storage.disk_free_min 1000000gb"), "OK");
    until("a full disk", || holder.get("/v1/shards")["lacks_room"] == true);
    assert_both_refused(holder, &["remove", "1"], "no other node has enough disk space");
    assert_eq!(other.say("CONFIG SET storage.disk_free_min 1mb"), "OK");
    await_output(holder, &["remove", "1", "--dry-run"], "would be removed; replica moves: 4");
}

#[test]
fn a_replacement_that_is_refused_promotes_no_node() {
    let cluster = with_a_bystander();
    let [holder, other] = &cluster.nodes[..] else { unreachable!() };
    let id = cluster.id(1).to_string();
    await_output(holder, &["demote", &id], "is a learner");
    await_output(holder, &["replace", "1", &id, "--dry-run"], "replica moves: 4");
    assert_both_refused(holder, &["replace", "4711", &id], "4711 is not a member");
    assert_eq!(other.say("CONFIG SET storage.disk_free_min 1000000gb"), "OK");
    await_output(holder, &["replace", "1", &id, "--dry-run"], "not enough disk space on node");
    assert_eq!(holder.get("/v1/cluster")["members"][1]["role"], "learner");
}

#[test]
fn a_split_can_be_previewed() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let listed = ["would have 4 shards", "slots 4096, 8192, 12288", "cannot be undone", "SWAPDB"];
    node.expect(&["split", "--shards=4", "--dry-run"], 0, &listed);
    assert_eq!(node.get("/v1/shards")["splits"], json!([]));
    assert_eq!(node.say("SWAPDB 0 1"), "OK");

    node.expect(&["split", "--shards=2"], 0, &["8192-16383"]);
    node.expect(&["split", "--at=8192", "--dry-run"], 0, &["nothing would change"]);
    let (_, later) = node.cli(&["split", "--at=100", "--dry-run"]);
    assert!(later.contains("would have 3 shards") && !later.contains("SWAPDB"), "{later}");
    assert_both_refused(node, &["split", "--shards=1"], "shards do not merge");
    assert_both_refused(node, &["split", "--at=0"], "must be between");
}

#[needs(script)]
#[test]
fn a_split_asks_first_on_a_terminal() {
    let cluster = Cluster::start(1);
    let split = |flags: &str, answer: &str| {
        let url = url_at(cluster.nodes[0].port, "");
        let line = format!("'{}' cluster split {flags} --url {url}", env!("CARGO_BIN_EXE_talus"));
        let mut script = Command::new("script");
        script.args(["-qec", &line, "/dev/null"]).env("SHELL", "/bin/sh");
        let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut keyboard = child.stdin.take().unwrap();
        keyboard.write_all(answer.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).contains("[y/N]"))
    };
    assert_eq!(split("--shards=8", "n\n"), (false, true));
    assert_eq!(split("--shards=2", "y\n"), (true, true));
    assert_eq!(split("--shards=3 --yes", ""), (true, false));
    await_steady(&cluster, 3);
}
