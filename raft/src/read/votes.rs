//! Vote checks: a read index without heartbeats and without a message to the Raft core.
//!
//! After a read has arrived, a majority reports that its vote still names the same leader. No later leader was therefore
//! elected before the read, and the commit index of that leader covers every write that any client has seen.
//!
//! Invariants
//! * [`Votes`] learns of a vote before it is granted, and of a commit before it is applied.
//! * A leader reports an index only after it has committed an entry of its own term.
//! * The majority is one of the leader's latest voters. The configuration before them is committed and its majorities
//!   overlap theirs, so every possible election includes a member that has answered. Joint configurations use heartbeats.
//! * Every answer, including the node's own, is taken after the read arrived. Their order does not matter.
//! * A check promises nothing about future votes, so it grants no lease and depends on no clock.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::{Raft, ServerState};
use parking_lot::Mutex;
use proto::node::v1::VoteState;

use super::Rounds;
use crate::adapter::Adapter;
use crate::consensus::Consensus;
use crate::convert::vote_out;
use crate::machine::StateMachine;
use crate::mutant::Mutant;
use crate::network::Sender;
use crate::types::{LogId, NodeId, Types, Vote};

/// What a replica has passed to its log in this process. openraft's metrics show the same, but too late.
#[derive(Debug, Default)]
pub(crate) struct Votes(Mutex<Logged>);

#[derive(Debug, Default, Clone, Copy)]
struct Logged {
    vote: Option<Vote>,
    /// The last commit and the last membership entry since that vote.
    committed: Option<LogId>,
    membership: Option<LogId>,
}

impl Votes {
    pub fn on_vote(&self, vote: Vote) {
        *self.0.lock() = Logged { vote: Some(vote), ..Logged::default() };
    }

    pub fn on_commit(&self, committed: Option<LogId>) {
        self.0.lock().committed = committed;
    }

    pub fn on_membership(&self, entry: LogId) {
        self.0.lock().membership = Some(entry);
    }

    fn logged(&self) -> Logged {
        *self.0.lock()
    }
}

impl Logged {
    /// The commit index, if `node` leads and the vote and membership from its metrics are current.
    fn commit_as_leader(&self, node: NodeId, vote: Vote, membership: Option<LogId>) -> Option<u64> {
        let leads = vote.committed && vote.leader_id.node_id == node;
        let is_current = self.vote == Some(vote) && membership >= self.membership;
        let committed = self.committed.filter(|id| id.leader_id == vote.leader_id)?;
        (leads && is_current).then_some(committed.index)
    }
}

/// A local replica's answer to a vote check.
fn state_of<S: StateMachine>(
    raft: &Raft<Types<S>, Adapter<S>>,
    sender: &Sender,
    applied: u64,
) -> VoteState {
    // The metrics are read first, so that any later change shows in what was logged.
    let metrics = raft.server_metrics().borrow_watched().clone();
    let logged = sender.recency.votes.logged();
    if metrics.state == ServerState::Shutdown {
        return VoteState::default();
    }
    let vote = Some(vote_out(&logged.vote.unwrap_or(metrics.vote)));
    let members = &metrics.membership_config;
    let committed = logged.commit_as_leader(sender.node, metrics.vote, *members.log_id());
    match (committed, members.membership().get_joint_config().as_slice()) {
        (Some(committed), [voters]) if metrics.state == ServerState::Leader => {
            // A follower can learn of a commit, and serve it, before the leader has logged it.
            let index = committed.max(sender.recency.told());
            let index = if Mutant::NoTermGate.is_on() { applied } else { index };
            VoteState { vote, read_index: Some(index), voters: voters.iter().copied().collect() }
        }
        _ => VoteState { vote, ..VoteState::default() },
    }
}

/// The read index that the answers of distinct members prove.
fn proven_index(answers: &[(NodeId, VoteState)]) -> Option<u64> {
    let (_, leader) = answers.iter().find(|(_, state)| state.read_index.is_some())?;
    let agreeing = answers
        .iter()
        .filter(|(id, state)| state.vote == leader.vote && leader.voters.contains(id));
    let is_majority = 2 * agreeing.count() > leader.voters.len();
    leader.read_index.filter(|_| is_majority || Mutant::VoteCheckWithoutMajority.is_on())
}

impl<S: StateMachine> Consensus<S> {
    /// Answers another node's vote check.
    pub(crate) fn vote_state(&self) -> VoteState {
        let state = state_of(self.raft(), self.sender(), self.applied());
        if state.read_index.is_some() {
            // A quiesced leader must be woken by heartbeats, or it would refuse the next write.
            if self.is_resting() {
                return VoteState::default();
            }
            self.stir();
        }
        state
    }
}

impl<S: StateMachine> Rounds<S> {
    /// Returns a read index, or `None` if the caller has to use heartbeats.
    pub(super) async fn check_votes(&self) -> Option<u64> {
        let (own, probes) = (self.sender.node, &self.sender.probes);
        probes.check_taking_part().ok()?;
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let (leader, members) = (metrics.current_leader?, metrics.membership_config);
        let voters = Vec::from_iter(members.voter_ids());
        let applied = *self.applied.borrow();
        let state = state_of(&self.raft, &self.sender, applied);
        // A learner may have no connection to the followers.
        if !voters.contains(&own) || (leader == own && state.read_index.is_none()) {
            return None;
        }
        let ask = |id: NodeId| {
            let address = probes.addresses.rpc_of(id, members.get_node(&id)?);
            let route = self.sender.route(id)?;
            let answer = probes.exchanges.ask(&self.peers, address, route, self.options.lease());
            Some(async move { (id, answer.await.unwrap_or_default()) })
        };
        let mut pending = FuturesUnordered::new();
        if leader != own {
            pending.push(ask(leader)?);
        }
        // Of three voters, a follower and its leader are a majority.
        if leader == own || voters.len() > 3 {
            pending.extend(
                voters.into_iter().filter(|id| ![own, leader].contains(id)).filter_map(ask),
            );
        }
        let mut answers = vec![(own, state)];
        loop {
            if let Some(index) = proven_index(&answers) {
                return Some(index);
            }
            let (id, state) = pending.next().await?;
            if id == leader && state.read_index.is_none() {
                return None;
            }
            answers.push((id, state));
        }
    }
}

#[cfg(test)]
mod tests;
