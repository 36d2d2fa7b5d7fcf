//! Standbys, and the probe flags on which automatic repair depends.

use std::collections::BTreeSet;

use super::support::{Disk, eventually, leader, three};
use raft::{MembershipError, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_successor_of_a_standby_is_a_standby() {
    let nodes = three(Options::default()).await;
    let at = &nodes[leader(&nodes).await].consensus;
    let mut learners = Vec::new();
    for _ in 0..2 {
        let id = at.allocate_node_id().await.expect("an ID");
        let learner = Disk::new(id).await.start(Options::default()).await;
        at.add_learner(id, learner.info()).await.expect("added");
        learners.push(learner);
    }
    let (old, new) = (learners[0].id(), learners[1].id());
    assert_eq!(at.replace(old, new, false).await, Err(MembershipError::NotVoter(old)));
    at.add_standby(old).await.expect("enlisted");
    eventually("the standby", || at.status().is_full_member(old)).await;
    at.replace(old, new, false).await.expect("replaced");
    eventually("the replacement", || at.status().is_full_member(new)).await;
    assert_eq!((at.status().voters.len(), at.status().learners), (3, BTreeSet::from([new])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_shutdown_is_not_reported_as_a_drain() {
    let nodes = three(Options::default()).await;
    let (observer, stopping, id) = (&nodes[0].consensus, &nodes[1].consensus, nodes[1].id());
    stopping.set_stopping(true);
    stopping.set_joining(true);
    eventually("a later probe", || observer.is_joining(id)).await;
    assert!(stopping.is_unfit() && !observer.is_drained(id));
    stopping.set_drained(true);
    eventually("the drain", || observer.is_drained(id)).await;
}
