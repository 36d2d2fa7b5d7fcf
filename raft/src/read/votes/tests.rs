//! The rules of a vote check, and checks between real nodes.

use std::sync::Arc;

use tokio::time::timeout;

use super::*;
use crate::options::Options;
use crate::read::ReadError;
use crate::tests::support::list::List;
use crate::tests::support::{LONG, TestNode, eventually, leader, three};

fn follower(term: u64) -> VoteState {
    VoteState { vote: Some(vote_out(&Vote::new_committed(term, 1))), ..VoteState::default() }
}

#[test]
fn only_a_majority_of_the_leaders_voters_with_its_vote_proves_an_index() {
    let of = |voters: u64| {
        (1, VoteState { read_index: Some(9), voters: (1..=voters).collect(), ..follower(5) })
    };
    assert_eq!(proven_index(&[(2, follower(5)), of(3)]), Some(9));
    assert_eq!(proven_index(&[of(3)]), None);
    assert_eq!(proven_index(&[of(3), (2, follower(6))]), None, "a later term");
    assert_eq!(proven_index(&[of(3), (2, VoteState::default())]), None, "a refusal");
    assert_eq!(proven_index(&[of(3), (4, follower(5))]), None, "not a voter");
    assert_eq!(proven_index(&[of(4), (2, follower(5))]), None, "only half");
    assert_eq!(proven_index(&[of(5), (2, follower(5)), (5, follower(5))]), Some(9));
    assert_eq!(proven_index(&[(2, follower(5)), (3, follower(5))]), None, "no leader");
}

#[test]
fn a_leader_needs_a_commit_of_its_term_and_current_metrics() {
    let (votes, vote) = (Votes::default(), Vote::new_committed(5, 1));
    let id = |term, index| LogId { leader_id: Vote::new(term, 1).leader_id, index };
    let index = |node, membership| votes.logged().commit_as_leader(node, vote, membership);
    votes.on_commit(Some(id(5, 3)));
    assert_eq!(index(1, None), None, "elected before the restart");
    votes.on_vote(vote);
    votes.on_commit(Some(id(4, 7)));
    assert_eq!(index(1, None), None);
    votes.on_commit(Some(id(5, 8)));
    assert_eq!([index(1, None), index(2, None)], [Some(8), None]);
    votes.on_membership(id(5, 9));
    assert_eq!([index(1, Some(id(4, 2))), index(1, Some(id(5, 9)))], [None, Some(8)]);
    votes.on_vote(Vote::new(6, 2));
    assert_eq!(index(1, Some(id(5, 9))), None);
}

/// Three voters that hold no further elections. The first one leads.
async fn stable_cluster() -> Vec<TestNode> {
    let options = Options { election_min_ms: 4000, election_max_ms: 5000, ..Options::default() };
    let mut nodes = three(options).await;
    nodes.iter().for_each(|node| node.consensus.raft().runtime_config().elect(false));
    let first = leader(&nodes).await;
    nodes.swap(0, first);
    nodes
}

/// Waits for a vote check to succeed, without the fallback to heartbeats.
async fn checked_index(consensus: &Consensus<List>) -> u64 {
    let rounds = Rounds {
        raft: consensus.raft().clone(),
        applied: consensus.watch_applied(),
        sender: consensus.sender().clone(),
        peers: consensus.0.peers().clone(),
        options: Arc::new(consensus.options().clone()),
    };
    let checked = async {
        loop {
            match rounds.check_votes().await {
                Some(index) => return index,
                None => tokio::time::sleep(crate::read::PAUSE).await,
            }
        }
    };
    timeout(LONG, checked).await.expect("a vote check succeeds")
}

#[tokio::test]
async fn a_check_covers_acknowledged_writes_and_needs_only_a_majority() {
    let nodes = stable_cluster().await;
    let _stalled = nodes[2].hold_up();
    for count in 1..=10 {
        nodes[0].write("x").await.expect("written");
        let written = nodes[0].consensus.applied();
        for node in &nodes[..2] {
            assert_eq!(checked_index(&node.consensus).await, written);
            assert_eq!(node.consensus.read_barrier().await, Ok(written));
            assert_eq!(node.items().len(), count);
        }
    }
}

#[tokio::test]
async fn a_leader_without_a_majority_serves_no_read() {
    let mut nodes = stable_cluster().await;
    checked_index(&nodes[0].consensus).await;
    for follower in nodes.drain(1..) {
        follower.consensus.shutdown().await;
        eventually("it to withhold its vote", || follower.consensus.vote_state().vote.is_none())
            .await;
    }
    assert_eq!(nodes[0].consensus.read_barrier().await, Err(ReadError::NoQuorum));
}

#[tokio::test]
async fn a_missing_shard_does_not_affect_the_others_in_its_message() {
    let nodes = stable_cluster().await;
    let asker = &nodes[1].consensus;
    let index = checked_index(asker).await;
    let route = asker.sender().route(nodes[0].id()).expect("greeted");
    let answers = [7, 0, 9].map(|shard| {
        let route = proto::node::v1::Route { shard, ..route.clone() };
        asker.probes().exchanges.ask(asker.0.peers(), nodes[0].info().rpc, route, LONG)
    });
    let states = futures::future::try_join_all(answers).await.expect("answered");
    assert_eq!(Vec::from_iter(states.iter().map(|it| it.read_index)), [None, Some(index), None]);
}
