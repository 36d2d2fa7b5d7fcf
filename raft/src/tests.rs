//! What no caller can bring about, on nodes like those of `tests/shard`.

#[allow(dead_code, reason = "these tests use a part of it")]
#[path = "../tests/shard/support/mod.rs"]
pub(crate) mod support;

use std::time::Duration;

use crate::options::Options;
use crate::types::NodeId;
use support::{Disk, TestNode, eventually};

const LONG: Duration = Duration::from_secs(15);

async fn alone() -> TestNode {
    let node = Disk::new(1).await.start(Options::default()).await;
    node.consensus.initialize([(1, node.info())].into()).await.expect("founded");
    eventually("a leader", || node.consensus.status().is_leader()).await;
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_panic_in_consensus_is_a_fault_of_the_node() {
    let node = alone().await;
    node.consensus.raft().external_request(|_| panic!("on purpose")).await.expect("it runs");
    eventually("the node to hear of it", || node.fault.lock().is_some()).await;
}

#[tokio::test]
async fn so_is_one_in_its_task_that_applies() {
    let node = alone().await;
    let _ = node.consensus.raft().with_state_machine::<_, ()>(|_| panic!("on purpose")).await;
    tokio::spawn(node.consensus.write("x".into()));
    eventually("the node to hear of it", || node.fault.lock().is_some()).await;
}

#[tokio::test]
async fn a_follower_rests_through_heartbeats_and_without_them() {
    let nodes = support::three(Options::default()).await;
    let leader = &nodes[support::leader(&nodes).await].consensus;
    let (term, lease) = (leader.status().term, leader.options().lease());
    tokio::time::sleep(lease).await;
    for follower in nodes.iter().filter(|it| it.id() != leader.node()) {
        follower.consensus.0.set_resting(true);
        follower.consensus.0.allow_elections(true).await;
    }
    tokio::time::sleep(lease).await;
    leader.0.set_resting(true);
    tokio::time::sleep(3 * lease).await;
    assert!(nodes.iter().all(|it| it.consensus.is_resting() && it.consensus.status().term == term));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_leadership_that_nobody_takes_over_is_not_lost() {
    const NOBODY: NodeId = 99;
    let node = alone().await;
    let (inner, term) = (node.consensus.inner(), node.consensus.status().term);
    inner.allow_elections(false).await;
    inner.raft().trigger().transfer_leader(NOBODY).await.expect("it runs");
    assert!(node.write("x").await.is_err(), "it waits for another leader");
    inner.resign(NOBODY).await;
    eventually("it to follow", || !node.consensus.status().is_leader()).await;
    inner.allow_elections(true).await;
    let leads_anew = || {
        let status = node.consensus.status();
        status.is_leader() && status.term > term
    };
    eventually("it to lead", leads_anew).await;
    node.consensus.read_index().await.expect("a barrier");
    assert_eq!(node.write("x").await, Ok(Some(1)));
}

#[tokio::test]
async fn a_transfer_does_not_end_the_lease_of_who_has_won_its_term() {
    use proto::node::v1::consensus_server::Consensus as _;
    use proto::node::v1::{LogId, Vote, VoteRequest};

    let options = Options { election_min_ms: 2000, election_max_ms: 3000, ..Default::default() };
    let nodes = support::three(options).await;
    let leader = support::leader(&nodes).await;
    let (asker, voter) = (&nodes[leader].consensus, &nodes[(leader + 1) % 3].consensus);
    let service = crate::ConsensusService::default();
    service.register(voter.clone());
    let won = asker.status().term;
    let other = Some(Vote { term: won, node: 0, committed: true });
    for (term, transfer_from, is_granted) in
        [(won, None, false), (won + 1, other, false), (won + 1, None, true)]
    {
        let request = VoteRequest {
            route: asker.sender().route(voter.node()),
            vote: Some(Vote { term, node: 9, committed: false }),
            last_log_id: Some(LogId { term: won, node: asker.node(), index: 100 }),
            pre_vote: false,
            transfer: true,
            transfer_from,
        };
        let reply = service.vote(tonic::Request::new(request)).await.expect("answers");
        assert_eq!(reply.get_ref().granted, is_granted, "in term {term}");
    }
}

#[tokio::test]
async fn a_demotion_that_is_left_half_done_removes_nobody() {
    let nodes = support::three(Options::default()).await;
    let leader = support::leader(&nodes).await;
    let (consensus, id) = (&nodes[leader].consensus, nodes[(leader + 1) % 3].id());
    // That of a single voter would be one step.
    let demotion = openraft::ChangeMembers::ReplaceAllVoters([consensus.node()].into());
    // Polled once, it proposes its first step and never its second.
    let _ = futures::FutureExt::now_or_never(consensus.raft().change_membership(demotion, true));
    eventually("its end", || !consensus.status().voters.contains(&id)).await;
    assert!(consensus.status().learners.contains(&id));
}

#[tokio::test]
async fn the_entries_behind_a_snapshot_that_comes_after_them_are_applied() {
    use crate::types::{Entry, LogId, Payload, Vote};
    use openraft::raft::AppendEntriesRequest;

    let leader = alone().await;
    leader.write("x").await.expect("written");
    leader.consensus.snapshot(LONG).await.expect("taken");
    let taken = leader.consensus.raft().get_snapshot().await.expect("it runs").expect("taken");
    let LogId { leader_id, index } = taken.meta.last_log_id.expect("not empty");
    let vote = Vote::new_committed(leader_id.term, leader_id.node_id);
    let blank = |index| Entry { log_id: LogId { leader_id, index }, payload: Payload::Blank };
    let mut entries: Vec<Entry> = (0..=index + 1).map(blank).collect();
    entries[0].payload = Payload::Membership(taken.meta.last_membership.membership().clone());
    let last = entries.last().map(|entry| entry.log_id);

    // It is no member, so it hears nothing but this.
    let follower = Disk::new(2).await.start(Options::default()).await;
    let append = |upto: Option<LogId>, entries: Vec<Entry>| {
        let request =
            AppendEntriesRequest { vote, prev_log_id: upto, leader_commit: upto, entries };
        follower.consensus.raft().append_entries(request)
    };
    assert!(append(None, entries).await.expect("it runs").is_ok());
    crate::service::install(&follower.consensus, vote, taken.snapshot).await.expect("it runs");
    assert!(append(last, Vec::new()).await.expect("it runs").is_ok());
    eventually("the last entry", || follower.consensus.applied() > index).await;
}
