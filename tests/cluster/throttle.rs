//! The setting and the metric of the background I/O throttle.

use super::shards_faults::fill_with;
use crate::processes::{Cluster, Node};

/// Takes a snapshot of new data, which checksums its files. Returns the seconds spent throttled meanwhile.
fn throttled_during_a_snapshot(node: &Node) -> f64 {
    let total = || node.metric("talus_background_io_throttled_seconds_total").unwrap();
    let before = total();
    fill_with(node, (0..64).map(|it| it.to_string()));
    assert_eq!(node.say("SAVE"), "OK");
    total() - before
}

#[test]
fn the_throttle_follows_its_setting_and_reports_its_pauses() {
    // With small write buffers, these writes would count as heavy load and bypass the throttle.
    let options = ["--set=storage.background_io_percent=10", "--set=storage.memory_bytes=1gb"];
    let cluster = Cluster::start_with(1, &options);
    let node = &cluster.nodes[0];
    let set =
        |percent: u32| node.say(&format!("CONFIG SET storage.background_io_percent {percent}"));
    cluster.wait_for("pauses", |_| throttled_during_a_snapshot(node) > 0.0);

    assert_eq!(set(100), "OK");
    cluster.wait_for("the pauses to end", |_| throttled_during_a_snapshot(node) == 0.0);
    for invalid in [0, 9, 101] {
        assert!(set(invalid).contains("between 10 and 100"));
    }
    assert_eq!(throttled_during_a_snapshot(node), 0.0);

    assert_eq!(set(10), "OK");
    cluster.wait_for("the pauses to resume", |_| throttled_during_a_snapshot(node) > 0.0);
}
