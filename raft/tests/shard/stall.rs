//! Disks and state machines that hang.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use raft::Options;

use super::support::{eventually, leader, three};

#[tokio::test]
async fn a_leader_whose_disk_hangs_is_replaced_although_writes_keep_coming() {
    let mut nodes = three(Options::default()).await;
    let stalled = nodes.remove(leader(&nodes).await);
    stalled.disk_hangs.store(true, Relaxed);
    let is_replaced = || {
        drop(stalled.consensus.write("meanwhile".into()));
        nodes.iter().any(|node| node.consensus.status().is_leader())
    };
    eventually("another leader", is_replaced).await;
    let next = &nodes[leader(&nodes).await];
    next.write("after").await.expect("written");
    assert!(stalled.consensus.is_withdrawn());
    stalled.disk_hangs.store(false, Relaxed);
    eventually("it to catch up", || stalled.items() == next.items()).await;
}

#[tokio::test]
async fn nobody_withdraws_when_all_disks_hang() {
    let nodes = three(Options::default()).await;
    let at = &nodes[leader(&nodes).await];
    let hang = |hangs| nodes.iter().for_each(|node| node.disk_hangs.store(hangs, Relaxed));
    hang(true);
    drop(at.consensus.write("meanwhile".into()));
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(!nodes.iter().any(|node| node.consensus.is_withdrawn()));
    hang(false);
    eventually("the write", || nodes.iter().all(|node| node.items().len() == 1)).await;
}

#[tokio::test]
async fn a_leader_that_applies_nothing_hands_over() {
    let mut nodes = three(Options::default()).await;
    let stuck = nodes.remove(leader(&nodes).await);
    stuck.list.lock().apply_takes = Duration::from_secs(600);
    drop(stuck.consensus.write("first".into()));
    assert_eq!(nodes[leader(&nodes).await].write("second").await, Ok(Some(2)));
    eventually("it to want no lead", || stuck.consensus.is_unfit()).await;
}

#[tokio::test]
async fn a_leader_that_applies_more_slowly_than_its_followers_is_not_stalled() {
    let mut nodes = three(Options::default()).await;
    let slow = nodes.remove(leader(&nodes).await);
    slow.list.lock().apply_computes = true;
    drop(slow.consensus.write("first".into()));
    tokio::time::sleep(Duration::from_secs(5)).await;
    let is_unfit = slow.consensus.is_unfit();
    slow.list.lock().apply_computes = false;
    assert!(!is_unfit);
}
