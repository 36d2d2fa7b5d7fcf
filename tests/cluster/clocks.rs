//! Wrong wall clocks: one of three, a jump on a single node, and the way back from a log time that is ahead.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

use resp::Reply;

use super::backup::Backups;
use super::finalize::await_output;
use crate::processes::{Cluster, Node, until, url_at};

const DAY_NS: i64 = 86_400 * 1_000_000_000;
const TEN_YEARS_NS: i64 = 10 * 365 * DAY_NS;
const AHEAD: &str = "talus_log_time_ahead_seconds";

/// Adds a voter with the harness's clock. Returns what sets by how many nanoseconds that is wrong.
fn add_with_clock(cluster: &mut Cluster, args: &[&str]) -> impl Fn(i64) + use<> {
    let (library, path) = (cluster.dir().join("clock.so"), cluster.dir().join("clock"));
    let build = ["-shared", "-fPIC", "jepsen/src/cluster/clock.c", "-o"];
    assert!(Command::new("cc").args(build).arg(&library).status().unwrap().success());
    let file = File::create(&path).unwrap();
    file.set_len(24).unwrap();
    let first = format!("export LD_PRELOAD={} JEPSEN_CLOCK={}", library.display(), path.display());
    cluster.nodes.push(Node::start_after(&first, cluster.dir(), args));
    cluster.await_voters(cluster.nodes.len());
    move |nanoseconds| file.write_all_at(&nanoseconds.to_ne_bytes(), 0).unwrap()
}

fn assert_time_is_right(cluster: &Cluster) {
    let (id, leader) = (cluster.id(2).to_string(), &cluster.nodes[2]);
    cluster.wait_for("it to lead", |_| leader.cli(&["transfer", &id]).0 == 0);
    let before = talus::clock::wall_clock_ms() as i64;
    assert_eq!(leader.ask(&["SET", "brief", "v", "EX", "100"]), Reply::OK);
    let right = before - 1000..talus::clock::wall_clock_ms() as i64 + 1000;
    for node in &cluster.nodes {
        assert!(matches!(node.ask(&["TTL", "lasting"]), Reply::Integer(3000..=3601)));
        let deadline = node.ask(&["PEXPIRETIME", "brief"]);
        assert!(matches!(deadline, Reply::Integer(at) if right.contains(&(at - 100_000))));
    }
}

#[test]
fn a_leader_with_a_wrong_clock_keeps_the_time_of_the_others() {
    let mut cluster = Cluster::start(2);
    let join = cluster.nodes[0].address();
    let shift = add_with_clock(&mut cluster, &["--join", &join]);
    cluster.nodes[0].ask(&["SET", "lasting", "v", "EX", "3600"]);
    assert_time_is_right(&cluster);
    shift(-TEN_YEARS_NS);
    until("it to adopt the jump", || cluster.nodes[2].log().contains("differs from the majority"));
    assert_time_is_right(&cluster);
    shift(TEN_YEARS_NS);
    assert_time_is_right(&cluster);
    cluster.wait_for("it to say so", |c| c.nodes[2].log().contains("clock"));
    let trouble = |c: &Cluster| super::telemetry::events(&c.nodes[0], "trouble", c.id(2));
    cluster.wait_for("the others to hear of it", |c| !trouble(c).is_empty());
    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    assert_time_is_right(&cluster);
}

fn assert_absolute_expiry_works(node: &Node) {
    let at = (talus::clock::unix_seconds() + 3600).to_string();
    // These keys are in different halves of the slots.
    for key in ["{a}login", "{b}login"] {
        assert_eq!(node.ask(&["SET", key, "v", "EXAT", &at]), Reply::OK);
        let ttl = node.ask(&["TTL", key]);
        assert!(matches!(ttl, Reply::Integer(3000..=3601)), "{ttl:?}");
    }
    assert!(node.metric(AHEAD).unwrap() < 1.0);
}

#[test]
fn a_brief_jump_on_a_single_node_expires_nothing() {
    let mut cluster = Cluster::empty();
    let shift = add_with_clock(&mut cluster, &[]);
    let node = &mut cluster.nodes[0];
    assert_eq!(node.say("SET lasting v EX 3600"), "OK");
    shift(DAY_NS);
    assert_eq!(node.say("INCR during"), "1");
    assert_eq!(node.say("GET lasting"), "v");
    node.expect(&["status"], 0, &["has jumped"]);
    shift(0);
    assert_absolute_expiry_works(node);
    node.kill();
    node.restart();
    assert_absolute_expiry_works(node);
    assert_eq!(node.say("GET lasting"), "v");
}

#[test]
fn log_time_that_is_ahead_is_reported_and_reset_in_a_new_cluster() {
    for shards in [1, 2] {
        let (mut cluster, backups) = (Cluster::empty(), Backups::new());
        let shift = add_with_clock(&mut cluster, &["--backup-location", &backups.location]);
        let node = &mut cluster.nodes[0];
        if shards > 1 {
            node.expect(&["split", "--shards", "2"], 0, &[]);
        }
        assert_eq!(node.say("SET expired v EX 3600"), "OK");
        // A process trusts the clock with which it starts.
        node.kill();
        shift(DAY_NS);
        node.restart();
        until("readiness", || node.is_ready());
        assert_eq!(node.say("MSET a 1 b 2"), "OK");
        shift(0);
        await_output(node, &["health"], "degraded: log time is ahead");
        assert!(node.get("/v1/alerts").to_string().contains("into a new cluster"));
        assert_eq!(node.say("MSET a 3 b 4"), "OK");
        assert!(node.metric(AHEAD).unwrap() > 80_000.0 && node.is_ready());

        backups.create(node);
        for mut new in [backups.found("restored", &[]), import_export_of(node)] {
            new.await_health();
            assert_eq!(new.nodes[0].say("MGET a b"), "3 4");
            assert_eq!(new.nodes[0].say("EXISTS expired"), "0");
            assert_absolute_expiry_works(&new.nodes[0]);
            new.join(&[]);
            until("readiness", || new.nodes[1].is_ready());
            assert_absolute_expiry_works(&new.nodes[1]);
        }
    }
}

fn import_export_of(node: &Node) -> Cluster {
    let new = Cluster::start(1);
    for (verb, port) in [("export", node.port), ("import", new.nodes[0].port)] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_talus"));
        command.args([verb, "rdb"]).arg(new.dir().join("data.rdb"));
        let output = command.args(["--url", &url_at(port, "")]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    new
}
