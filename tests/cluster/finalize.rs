//! Holding the feature level with `node.feature_level_max`, and raising it in every shard.

use std::time::Duration;

use serde_json::json;
use talus::commands::FEATURE_LEVEL;

use super::backup::Backups;
use super::shards::{await_steady, await_votes, replicas_in};
use crate::processes::{Cluster, Node, until, url_at};

const HELD: u32 = 4;
const HOLD: &str = "--set=node.feature_level_max=4";
const RELEASE: &str = "CONFIG SET node.feature_level_max 0";

/// Whether the system shard and every other replica on a node are at `level`.
pub fn is_at_level(node: &Node, level: u32) -> bool {
    let mut answer = ureq::get(url_at(node.port, "/metrics")).call().unwrap();
    let metrics = answer.body_mut().read_to_string().unwrap();
    let mut shards = metrics.lines().filter(|line| line.starts_with("talus_shard_feature_level{"));
    node.number("feature_level") == u64::from(level)
        && shards.all(|line| line.rsplit(' ').next().unwrap().parse() == Ok(f64::from(level)))
}

pub fn await_level(cluster: &Cluster, level: u32) {
    cluster.wait_for("the level", |it| it.nodes.iter().all(|node| is_at_level(node, level)));
}

/// Gives the leader time for two polls, after either of which it could raise the level.
pub fn assert_stays_at(cluster: &Cluster, level: u32) {
    std::thread::sleep(Duration::from_millis(2500));
    await_level(cluster, level);
}

/// Waits until `talus cluster ARGS` prints `words`. A member that answers slowly counts as unreachable meanwhile.
pub fn await_output(node: &Node, args: &[&str], words: &str) {
    until(words, || node.cli(args).1.contains(words));
}

#[test]
fn one_member_holds_the_level_until_the_upgrade_is_finalized() {
    let mut cluster = Cluster::start_with(3, &[HOLD]);
    let holder = cluster.id(2);
    cluster.nodes[..2].iter().for_each(|node| assert_eq!(node.say(RELEASE), "OK"));
    assert_stays_at(&cluster, HELD);
    let node = &cluster.nodes[1];
    let held = format!("feature level {HELD}, held by node.feature_level_max on node {holder}");
    await_output(node, &["status"], &held);
    until("the API", || node.get("/v1/cluster")["level_held_up_by"] == json!([holder]));
    until("INFO", || node.info("feature_level_held_up_by") == holder.to_string());
    until("an alert", || node.get("/v1/alerts").to_string().contains("talus cluster finalize"));

    cluster.nodes[2].kill();
    await_output(&cluster.nodes[1], &["finalize"], &format!("node {holder} is unreachable"));
    cluster.nodes[2].restart();
    assert_stays_at(&cluster, HELD);
    for node in &cluster.nodes {
        await_output(node, &["finalize"], &format!("finalized at feature level {FEATURE_LEVEL}"));
    }
    // A leftover setting neither lowers the level nor keeps a node out.
    cluster.join(&[HOLD]);
    await_level(&cluster, FEATURE_LEVEL);
    assert_eq!(cluster.nodes[0].get("/v1/cluster")["level_held_up_by"], json!([]));
}

#[test]
fn the_level_reaches_idle_split_moved_and_restored_shards() {
    let backups = Backups::new();
    let (alone, idle) = ("--set=shards.voters=1", "--set=shards.suspend_after_ms=200");
    let args = [HOLD, alone, idle, "--backup-location", &backups.location];
    let mut cluster = Cluster::start_with(1, &args);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 2"), "OK");
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    backups.create(&cluster.nodes[0]);
    cluster.join(&args);
    await_votes(&cluster);
    let (host, bystander) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert_eq!(replicas_in(bystander), 0);
    until("a leader without shards", || host.cli(&["transfer", &bystander.address()]).0 == 0);
    assert_eq!(host.say(RELEASE), "OK");
    assert_stays_at(&cluster, HELD);
    until("idle shards", || host.number("shards_suspended") == 2);
    assert_eq!(bystander.say(RELEASE), "OK");
    await_level(&cluster, FEATURE_LEVEL);

    host.expect(&["split", "--at", "100"], 0, &[]);
    host.expect(&["move", "100", "--from", "1", "--to", &cluster.id(1).to_string()], 0, &[]);
    let moved = bystander.metric("talus_shard_feature_level{shard=\"100\"}");
    assert_eq!(moved, Some(FEATURE_LEVEL.into()));

    let restored = backups.found("restored", &["--backup", &backups.verified()[0]]);
    await_steady(&restored, 2);
    await_level(&restored, FEATURE_LEVEL);
    assert_eq!(restored.nodes[0].say("MGET a b"), "1 2");
}
