//! One clock of three is wrong by years.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Duration;

use resp::Reply;

use crate::processes::{Cluster, Node};

const TEN_YEARS_NS: i64 = 10 * 365 * 86_400 * 1_000_000_000;

/// Adds a voter with the harness's clock. Returns what sets by how many nanoseconds that is wrong.
fn join_with_clock(cluster: &mut Cluster) -> impl Fn(i64) + use<> {
    let (library, path) = (cluster.dir().join("clock.so"), cluster.dir().join("clock"));
    let build = ["-shared", "-fPIC", "jepsen/src/cluster/clock.c", "-o"];
    assert!(Command::new("cc").args(build).arg(&library).status().unwrap().success());
    let file = File::create(&path).unwrap();
    file.set_len(24).unwrap();
    let first = format!("export LD_PRELOAD={} JEPSEN_CLOCK={}", library.display(), path.display());
    let join = cluster.nodes[0].address();
    cluster.nodes.push(Node::start_after(&first, cluster.dir(), &["--join", &join]));
    cluster.wait_for("its vote", |c| c.voters() == c.nodes.len());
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
    let shift = join_with_clock(&mut cluster);
    cluster.nodes[0].ask(&["SET", "lasting", "v", "EX", "3600"]);
    assert_time_is_right(&cluster);
    shift(-TEN_YEARS_NS);
    std::thread::sleep(Duration::from_secs(2));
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
