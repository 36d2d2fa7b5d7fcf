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

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_leadership_that_nobody_takes_over_is_not_lost() {
    const NOBODY: NodeId = 99;
    let node = alone().await;
    let (inner, term) = (node.consensus.inner(), node.consensus.status().term);
    inner.raft().trigger().transfer_leader(NOBODY).await.expect("it runs");
    assert!(node.write("x").await.is_err(), "it waits for another leader");
    inner.resign(NOBODY).await;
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
    for (term, is_granted) in [(won, false), (won + 1, true)] {
        let request = VoteRequest {
            route: asker.sender().route(voter.node()),
            vote: Some(Vote { term, node: 9, committed: false }),
            last_log_id: Some(LogId { term: won, node: asker.node(), index: 100 }),
            pre_vote: false,
            transfer: true,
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
    let demotion = openraft::ChangeMembers::RemoveVoters([id].into());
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
    assert!(append(None, entries).await.expect("it runs").is_success());
    crate::service::install(&follower.consensus, vote, taken.snapshot).await.expect("it runs");
    assert!(append(last, Vec::new()).await.expect("it runs").is_success());
    eventually("the last entry", || follower.consensus.applied() > index).await;
}

#[tokio::test]
async fn a_refused_pre_vote_tells_of_no_later_vote_than_that_for_the_leader() {
    use crate::types::{Types, Vote};
    use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
    use support::list::List;

    let options = Options { election_min_ms: 2000, election_max_ms: 3000, ..Default::default() };
    let nodes = support::three(options).await;
    let leader = support::leader(&nodes).await;
    let (asker, leader) = (nodes[(leader + 1) % 3].consensus.inner(), &nodes[leader]);
    let mut network = crate::network::Network {
        sender: asker.sender().clone(),
        peers: asker.peers().clone(),
        options: asker.options().clone().into(),
        growth: Default::default(),
        on_stage: crate::unwatched(),
    };
    let (id, info, term) = (leader.id(), leader.info(), leader.consensus.status().term);
    let mut client = RaftNetworkFactory::<Types<List>>::new_client(&mut network, id, &info).await;
    let request = openraft::raft::VoteRequest::new(Vote::new(term + 1, asker.node()), None);
    let reply = RaftNetworkV2::<Types<List>>::pre_vote(&mut client, request, RPCOption::new(LONG));
    let reply = reply.await.expect("answers");
    assert_eq!((reply.vote_granted, reply.vote), (false, Vote::new(term, id)));
}
