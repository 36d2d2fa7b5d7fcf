//! Pipelines that are cut among shards set out together, and each keeps its order.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;

use resp::Reply;
use resp::client::Client;
use talus::threads::MANY_CLIENTS;

use super::shards::{QUARTERS, await_steady};
use super::shards_faults::of_shard;
use crate::load::await_progress;
use crate::processes::Cluster;

#[test]
fn a_pipeline_over_all_shards_takes_one_sync_on_either_thread() {
    const PIPELINES: u64 = 200;
    let args = ["--shards=4", "--set=raft.threads=1", "--set=server.io_threads=1"];
    let cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 4);
    let (node, pipeline) = (&cluster.nodes[0], QUARTERS.map(|key| vec!["INCR", key]));
    let (mut client, mut counts) = (node.client().unwrap(), 1..);
    // Among many it leaves the thread of consensus. Among few, each connection that asks for a figure goes there, too.
    for (others, moves) in [(0, 2), (MANY_CLIENTS, 1)] {
        let _others = Vec::from_iter((0..others).map(|_| node.client().unwrap()));
        let [syncs, moved] = ["log_syncs", "connections_moved"].map(|it| node.number(it));
        for count in counts.by_ref().take(PIPELINES as usize) {
            assert_eq!(client.pipeline(&pipeline).unwrap(), vec![Reply::Integer(count); 4]);
        }
        assert_eq!(node.number("connections_moved") - moved, moves);
        let syncs = node.number("log_syncs") - syncs;
        assert!(syncs < PIPELINES * 5 / 4, "{syncs} beside {others}");
    }
}

/// Counts on keys of its own until it is told to stop: in pipelines over so many quarters of the slots, several times each.
fn count(mut client: Client, name: usize, quarters: usize, stops: &AtomicBool, done: &AtomicUsize) {
    let incr = |tag| vec!["INCR".to_owned(), format!("{{{tag}}}{name}")];
    let pipeline = Vec::from_iter(QUARTERS[..quarters].repeat(5).into_iter().map(incr));
    for before in (0..).step_by(5).take_while(|_| !stops.load(Relaxed)) {
        let counts = (1..=5).flat_map(|more| vec![Reply::Integer(before + more); quarters]);
        assert_eq!(client.pipeline(&pipeline).unwrap(), Vec::from_iter(counts));
        done.fetch_add(1, Relaxed);
    }
}

#[test]
fn pipelines_count_in_order_and_once_while_shards_split_and_a_leader_dies() {
    let mut cluster = Cluster::start(3);
    let (stops, done) = (AtomicBool::new(false), [(); 24].map(|()| AtomicUsize::new(0)));
    let clients = Vec::from_iter((0..24).map(|at| cluster.nodes[1 + at % 2].client().unwrap()));
    thread::scope(|scope| {
        for (name, client) in clients.into_iter().enumerate() {
            let (stops, done) = (&stops, &done[name]);
            scope.spawn(move || count(client, name, 1 + name / 6, stops, done));
        }
        let faults = scope.spawn(|| {
            cluster.nodes[0].expect(&["split", "--shards", "4"], 0, &[]);
            await_progress(&done, 10);
            let leads = |first| of_shard(&cluster.nodes[0], "leads", first) == Some(1.0);
            cluster.wait_for("a lead to lose", |_| (0..4).map(|it| it * 4096).any(leads));
            cluster.nodes[0].kill();
            await_progress(&done, 10);
        });
        let ended = faults.join();
        stops.store(true, Relaxed);
        ended.unwrap();
    });
    cluster.nodes[0].restart();
    cluster.assert_equal_digests();
}
