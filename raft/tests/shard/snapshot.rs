//! Snapshots: taken while writes go on, sent in pieces, resumed, installed as a whole.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::support::list::{Shared, State};
use super::support::{CLUSTER, Disk, LONG, TestNode, eventually, info};
use bytes::Bytes;
use raft::{Options, SnapshotError, founding_record};

const ITEM: usize = 4 << 10;

fn options() -> Options {
    Options {
        snapshot_chunk_bytes: 64 << 10,
        snapshot_bytes_per_second: Some(8 << 20),
        snapshot_log_bytes: 2 << 20,
        log_bytes_kept: 1 << 20,
        ..Options::default()
    }
}

async fn fill(node: &TestNode, items: usize) {
    let item = Bytes::from(vec![b'x'; ITEM]);
    for _ in 0..items / 64 {
        let writes = (0..64).map(|_| node.consensus.write(item.clone()));
        for answer in futures::future::join_all(writes).await {
            answer.expect("written");
        }
    }
}

async fn alone() -> TestNode {
    alone_with(options()).await
}

async fn alone_with(options: Options) -> TestNode {
    let node = Disk::new(1).await.start(options).await;
    node.consensus.initialize([(1, node.info())].into()).await.expect("founded");
    eventually("a leader", || node.consensus.status().is_leader()).await;
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_lagging_learner_resumes_a_broken_transfer_under_writes() {
    let leader = Arc::new(alone().await);
    fill(&leader, 2048).await;
    eventually("a purge", || leader.consensus.status().purged > 1000).await;
    let size = (2048 * ITEM) as u64;
    let mut learner = Disk::new(2).await;
    let proxy = learner.proxy().await;
    let learner = learner.start(options()).await;
    let done = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn({
        let (leader, done) = (leader.clone(), done.clone());
        async move {
            while !done.load(Ordering::Relaxed) {
                leader.write("meanwhile").await.expect("written");
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        }
    });
    leader.consensus.add_learner(2, info(proxy.address)).await.expect("added");
    eventually("half of the snapshot", || proxy.forwarded() > size / 2).await;
    assert!(learner.items().is_empty());
    proxy.cut();
    eventually("the snapshot", || learner.items().len() >= 2048).await;
    let forwarded = proxy.forwarded();
    assert!(forwarded < size + size / 4, "sent again from the start: {forwarded} of {size}");
    done.store(true, Ordering::Relaxed);
    writer.await.expect("writes went on");
    eventually("the rest", || learner.items() == leader.items()).await;
    assert!(learner.consensus.status().snapshot > 0, "kept for others that lag");
    let copy = learner.disk.dir.path().join("shard/installing");
    eventually("the copy it was installed from to go", || !copy.exists()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_snapshot_is_sent_without_the_thread_of_consensus() {
    let leader =
        alone_with(Options { snapshot_bytes_per_second: Some(2 << 20), ..options() }).await;
    fill(&leader, (8 << 20) / ITEM).await;
    leader.consensus.snapshot(LONG).await.expect("taken");
    eventually("a purge", || leader.consensus.status().purged > 0).await;
    let mut learner = Disk::new(2).await;
    let proxy = learner.proxy().await;
    let learner = learner.start(options()).await;
    leader.consensus.add_learner(2, info(proxy.address)).await.expect("added");
    eventually("its first chunks", || proxy.forwarded() > 256 << 10).await;
    let held = leader.hold_up();
    eventually("all chunks", || proxy.forwarded() > 8 << 20).await;
    drop(held);
    eventually("the snapshot", || learner.items() == leader.items()).await;
}

/// It answers every append, each a little late, so that nothing else ends the stream to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_slow_member_keeps_no_log_from_being_purged() {
    let leader = alone().await;
    let mut learner = Disk::new(2).await;
    let proxy = learner.proxy().await;
    let learner = learner.start(options()).await;
    leader.consensus.add_learner(2, info(proxy.address)).await.expect("added");
    leader.write("first").await.expect("written");
    eventually("the first item", || learner.items().len() == 1).await;
    proxy.slow_down(500);
    fill(&leader, 4096).await;
    let lacks_purged = || {
        let status = leader.consensus.status();
        status.replication.get(&2).is_some_and(|matched| *matched < status.purged)
    };
    eventually("a purge of what it lacks", lacks_purged).await;
    proxy.slow_down(0);
    eventually("the rest", || learner.items().len() == leader.items().len()).await;
    assert_eq!(learner.items(), leader.items());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_entry_crosses_a_link_that_takes_longer_than_a_stream_may_be_idle() {
    let options = Options { idle_timeout: Duration::from_millis(300), ..Options::default() };
    let leader = alone_with(options.clone()).await;
    let mut learner = Disk::new(2).await;
    let proxy = learner.proxy().await;
    let learner = learner.start(options).await;
    leader.consensus.add_learner(2, info(proxy.address)).await.expect("added");
    proxy.slow_down(100);
    leader.consensus.write(vec![b'x'; 24 << 20].into()).await.expect("written");
    eventually("the item", || learner.items().len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_log_after_a_snapshot_is_kept_while_that_is_sent_up_to_a_bound() {
    let leader =
        alone_with(Options { snapshot_bytes_per_second: Some(64 << 10), ..options() }).await;
    let purged = || leader.consensus.status().purged;
    fill(&leader, (4 << 20) / ITEM).await;
    let sent = leader.consensus.snapshot(LONG).await.expect("taken");
    eventually("a purge", || purged() > 0).await;
    let learner = Disk::new(2).await.start(options()).await;
    leader.consensus.add_learner(2, learner.info()).await.expect("added");
    eventually("its first chunk", || !learner.consensus.tasks().is_empty()).await;
    let sent = sent.max(leader.consensus.status().snapshot);
    fill(&leader, (3 << 20) / ITEM).await;
    leader.consensus.snapshot(LONG).await.expect("taken");
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert!(purged() <= sent, "{} is beyond {sent}", purged());
    fill(&leader, (3 << 20) / ITEM).await;
    eventually("a purge all the same", || purged() > sent).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_restarts_from_its_snapshot() {
    let node = alone().await;
    fill(&node, 1024).await;
    node.write("last").await.expect("written");
    eventually("a purge", || node.consensus.status().purged > 100).await;
    let items = node.items();
    let again = node.kill().start(options()).await;
    again.consensus.wait_recovered(LONG).await.expect("recovers");
    assert_eq!(again.items(), items);
    let before = again.consensus.status().snapshot;
    again.write("new").await.expect("written");
    assert!(again.consensus.snapshot(LONG).await.expect("taken") > before);
    let dir = again.disk.dir.path().join("shard/snapshots");
    let count = || std::fs::read_dir(&dir).expect("reads").count();
    eventually("one snapshot", || count() == 1).await;
}

/// The power failed when the state of a snapshot was on disk and the purge of the log was not. What that log
/// ends with is of a later term than the snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_log_that_ends_before_the_state_goes_on_after_it() {
    const HELD: u64 = 100;
    let node = alone().await;
    node.write("lost").await.expect("written");
    let (info, disk) = (node.info(), node.kill());
    let next = |record, _| founding_record(record, 1, info.clone()).ok();
    let record = (0..HELD).fold(None, next).expect("a record");
    let list = Shared::default();
    *list.lock() = State::at(record);
    let node = disk.start_with(list, CLUSTER, options()).await;
    eventually("a leader", || node.consensus.status().is_leader()).await;
    let written = tokio::time::timeout(LONG, node.write("next")).await;
    assert_eq!(written.expect("it goes on"), Ok(Some(1)));
    assert!(node.consensus.applied() > HELD);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_snapshot_that_is_asked_for_while_one_is_taken_comes_after_it() {
    let node = Arc::new(alone().await);
    node.write("first").await.expect("written");
    node.list.lock().checkpoints_hang = true;
    let begun = node.list.lock().checkpoints_begun;
    let asked = Arc::clone(&node);
    let first = tokio::spawn(async move { asked.consensus.snapshot(LONG).await });
    eventually("the first to begin", || node.list.lock().checkpoints_begun > begun).await;
    assert!(!first.is_finished(), "it takes its time");
    node.write("second").await.expect("written");
    let index = node.consensus.applied();
    let none = node.consensus.snapshot(Duration::from_millis(1)).await;
    assert!(matches!(none, Err(SnapshotError::Late { index: late, .. }) if late == index));
    node.list.lock().checkpoints_hang = false;
    // Nobody waits for it any more, and it comes.
    eventually("the second", || node.consensus.status().snapshot >= index).await;
    assert!(first.await.expect("it ends").expect("taken") < index);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_snapshot_waits_for_room_to_be_installed_unless_the_node_stops() {
    let leader = alone().await;
    fill(&leader, 1024).await;
    eventually("a purge", || leader.consensus.status().purged > 0).await;
    let (patient, stopped) = (Disk::new(2).await, Disk::new(3).await);
    let (patient, stopped) = (patient.start(options()).await, stopped.start(options()).await);
    for (learner, attempts) in [(&patient, 2), (&stopped, usize::MAX)] {
        learner.list.lock().installs_without_room = attempts;
        leader.consensus.add_learner(learner.id(), learner.info()).await.expect("added");
    }
    eventually("all items", || patient.items() == leader.items()).await;
    eventually("an attempt", || stopped.list.lock().installs_without_room < usize::MAX).await;
    tokio::time::timeout(LONG, stopped.consensus.shutdown()).await.expect("it stops");
    assert_eq!([patient, stopped].map(|node| node.fault.lock().clone()), [None, None]);
}
