//! Changes of membership: who has a copy of the log and who votes.
//!
//! Changes run at the leader, one at a time, each on the condition that the membership is still
//! the one it was decided on. A node first learns the log and votes only once it has caught up;
//! that may take long, so it is waited for before it is the change's turn: nothing else, above all
//! no leader that has to go, waits with it. Before anything is proposed, the change is tried
//! against the members that answer after it was asked for: who was heard a moment before may be dead
//! by now. One that would leave no quorum is refused and names who is silent.
//!
//! Invariants
//! * An id is the index of an entry, so no id is ever given twice.
//! * A change that was proposed is driven to its end even if its caller is gone.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::metrics::RaftMetrics;
use openraft::raft::{ClientWriteResponse, Precondition, VoteRequest};
use openraft::{ChangeMembers, Instant as _, LinearizerOption};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep, timeout};

use crate::consensus::{Consensus, Inner};
use crate::machine::StateMachine;
use crate::options::{FOUNDER_MAX, VOTERS_MAX};
use crate::probe::rank;
use crate::types::{LogId, Node, NodeId, ShardId, StoredMembership, Types, Vote};

mod among;
mod catch_up;
mod preflight;
mod refusal;
mod standby;

pub use refusal::MembershipError;
pub(crate) use refusal::leads;
use standby::ending_standby;

type Result<T> = std::result::Result<T, MembershipError>;
type Metrics<S> = RaftMetrics<Types<S>>;
type Outcome<S, T> = std::result::Result<T, RaftError<Types<S>, ClientWriteError<Types<S>>>>;

/// Changes of membership.
impl<S: StateMachine> Consensus<S> {
    /// An id that no member has, had or will have.
    pub async fn allocate_node_id(&self) -> Result<NodeId> {
        self.exclusively(|inner| async move { inner.allocate_node_id().await }).await
    }

    /// Adds a member without a vote. A learner at its address that does not answer gives way: its
    /// node cannot be there any more, or never came to be. A voter stays, because what it has
    /// promised counts.
    pub async fn add_learner(&self, id: NodeId, node: Node) -> Result<()> {
        self.exclusively(move |inner| async move { inner.add_learner(id, node).await }).await
    }

    /// Gives an id to a new node and adds it without a vote.
    pub async fn join(&self, node: Node) -> Result<NodeId> {
        self.exclusively(move |inner| async move {
            if let Some(known) = holder(&inner.leading()?, &node) {
                return Err(taken(&node, known));
            }
            let id = inner.allocate_node_id().await?;
            inner.add_learner(id, node).await?;
            Ok(id)
        })
        .await
    }

    /// Gives a member a vote, once its log has caught up. `force` skips the checks.
    pub async fn promote(&self, id: NodeId, force: bool) -> Result<()> {
        self.detached(move |inner| async move {
            inner.ready_to_vote(id, force).await?;
            let _turn = inner.turn().await?;
            inner.promote(id, force).await
        })
        .await
    }

    /// Takes a member's vote; it keeps its copy. At the leader, leadership moves first and the
    /// call ends with [`MembershipError::NotLeader`]: it is to be repeated there.
    pub async fn demote(&self, id: NodeId, force: bool) -> Result<()> {
        self.exclusively(move |inner| async move { inner.drop_voter(id, true, force).await }).await
    }

    /// Removes a member. Of the leader itself, see [`demote`](Self::demote).
    pub async fn remove(&self, id: NodeId, force: bool) -> Result<()> {
        self.exclusively(move |inner| async move { inner.remove(id, force).await }).await
    }

    /// Removes `old` and gives its vote, or its place as a standby, to `new`, in one change.
    pub async fn replace(&self, old: NodeId, new: NodeId, force: bool) -> Result<()> {
        self.detached(move |inner| async move {
            inner.check_voter(old)?;
            inner.ready_to_vote(new, force).await?;
            let _turn = inner.turn().await?;
            inner.replace(old, new, force).await
        })
        .await
    }

    /// Hands leadership to `to`, or to whoever comes first by priority and has most of the log.
    /// Returns the new leader.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Result<NodeId> {
        self.check_priority(to)?;
        self.detached(move |inner| async move {
            // It does not wait for the state machine, which may be the reason.
            inner.confirmed().await?;
            let _turn = inner.settled().await?;
            inner.transfer(to).await
        })
        .await
    }

    /// Runs a change when it is its turn.
    async fn exclusively<T, F>(
        &self,
        change: impl FnOnce(Arc<Inner<S>>) -> F + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send,
    {
        self.detached(move |inner| async move {
            let _turn = inner.turn().await?;
            change(Arc::clone(&inner)).await
        })
        .await
    }

    /// Runs a change on the shard's runtime, where it goes on even if the caller does not wait.
    async fn detached<T, F>(
        &self,
        change: impl FnOnce(Arc<Inner<S>>) -> F + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let task = self.inner().handle().spawn(change(self.inner()));
        task.await.unwrap_or(Err(MembershipError::Stopped))
    }
}

impl<S: StateMachine> Inner<S> {
    /// The turn to change members, until it is dropped. Whoever has it waits for nothing that a
    /// quorum does not do by itself.
    async fn turn(&self) -> Result<MutexGuard<'_, ()>> {
        self.established().await?;
        self.settled().await
    }

    /// Keeps other changes out, and completes one that was left half done.
    async fn settled(&self) -> Result<MutexGuard<'_, ()>> {
        let turn = self.changes.lock().await;
        self.settle().await?;
        Ok(turn)
    }

    /// Waits until this node leads indeed: until then, openraft refuses changes. Returns an index that it has committed.
    async fn confirmed(&self) -> Result<u64> {
        self.leading()?;
        self.stir();
        let option = LinearizerOption::new(Some(Duration::ZERO), true);
        let option = option.with_wait_timeout(self.options().lease());
        let linearizer =
            self.raft().get_read_linearizer(option).await.map_err(|error| match error {
                RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
                    MembershipError::NotLeader { leader: forward.leader_id }
                }
                RaftError::APIError(_) => MembershipError::Unavailable,
                RaftError::Fatal(_) => MembershipError::Stopped,
            })?;
        let index = linearizer.read_log_id().index();
        let is_committed = |it: &Metrics<S>| it.local_committed.is_some_and(|id| id.index >= index);
        let wait = self.raft().wait(Some(self.options().change_timeout));
        wait.metrics(is_committed, "a commit").await.map_err(|_| MembershipError::Unavailable)?;
        Ok(index)
    }

    /// Waits until it has applied that, too.
    async fn established(&self) -> Result<()> {
        let index = self.confirmed().await?;
        let mut applied = self.applied().clone();
        let reached = applied.wait_for(|applied| *applied >= index);
        match timeout(self.options().change_timeout, reached).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(MembershipError::Stopped),
            Err(_) => Err(MembershipError::Unavailable),
        }
    }

    /// Ends a change that its proposer left half done: two sets of voters become one again.
    pub(crate) async fn settle(&self) -> Result<()> {
        let metrics = self.leading()?;
        let membership = &metrics.membership_config;
        if membership.membership().get_joint_config().len() < 2 {
            return Ok(());
        }
        if membership.log_id() != metrics.committed_membership_config.log_id() {
            return Err(MembershipError::InProgress);
        }
        tracing::info!(shard = %self.shard(), "completing a pending membership change");
        let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
        // The log does not tell a demotion from a removal. A removal can be asked for again, but not undone.
        let may_be_demotion = self.shard() == crate::ShardId::SYSTEM;
        self.change(membership, nothing, may_be_demotion).await
    }

    /// Writes to the log where members have moved. openraft warns that two of them might end up at one node; here
    /// every message names its target.
    pub(crate) async fn log_addresses(&self) -> Result<()> {
        let stored = self.leading()?.membership_config;
        let moved = self.sender().probes.moved(self.node(), stored.membership());
        if moved.is_empty() {
            return Ok(());
        }
        let _turn = self.turn().await?;
        self.change(&stored, ChangeMembers::SetNodes(moved), true).await
    }

    /// The index of an entry written for it, beyond what founders may be called.
    async fn allocate_node_id(&self) -> Result<NodeId> {
        loop {
            let blank = self.within(self.raft().write_blank()).await?;
            if blank.log_id.index > FOUNDER_MAX {
                return Ok(blank.log_id.index);
            }
        }
    }

    async fn add_learner(&self, id: NodeId, node: Node) -> Result<()> {
        let metrics = self.leading()?;
        let stored = &metrics.membership_config;
        match stored.membership().get_node(&id) {
            Some(known) if *known == node => return Ok(()),
            Some(_) => return Err(MembershipError::AlreadyMember(id)),
            None => {}
        }
        let earlier = self.gives_way(&metrics, &node)?;
        let add = ChangeMembers::AddNodes([(id, node)].into());
        let Some(earlier) = earlier else { return self.change(stored, add, true).await };
        tracing::info!(shard = %self.shard(), earlier, id, "replacing an unreachable learner");
        let remove = ChangeMembers::RemoveNodes([earlier].into());
        self.change(stored, ChangeMembers::Batch(vec![remove, add]), true).await
    }

    /// The member whose address a new one has, if it may be removed for it.
    fn gives_way(&self, metrics: &Metrics<S>, node: &Node) -> Result<Option<NodeId>> {
        let lately = 2 * self.options().lease();
        // Whose an address is, the system shard decides.
        match holder(metrics, node).filter(|_| self.shard() == ShardId::SYSTEM) {
            Some(known) if voters(metrics).contains(&known) => Err(taken(node, known)),
            Some(known) if self.heard_within(metrics, lately).contains(&known) => {
                Err(MembershipError::AddressAnswers { address: node.rpc.clone(), node: known })
            }
            learner => Ok(learner),
        }
    }

    async fn promote(&self, id: NodeId, force: bool) -> Result<()> {
        let metrics = self.leading()?;
        check_candidate(&metrics, id, force)?;
        let voters = voters(&metrics);
        if voters.len() >= VOTERS_MAX {
            return Err(MembershipError::TooManyVoters);
        }
        if !force {
            let after = voters.iter().copied().chain([id]).collect();
            self.check_quorum(&format!("promoting node {id}"), &voters, &after).await?;
        }
        let promote = ending_standby(&metrics, id, ChangeMembers::AddVoterIds([id].into()));
        self.change(&metrics.membership_config, promote, true).await
    }

    async fn remove(&self, id: NodeId, force: bool) -> Result<()> {
        let metrics = self.leading()?;
        let stored = &metrics.membership_config;
        let node = stored.membership().get_node(&id).cloned();
        let node = node.ok_or(MembershipError::UnknownMember(id))?;
        if voters(&metrics).contains(&id) {
            self.drop_voter(id, false, force).await?;
        } else {
            self.change(stored, ChangeMembers::RemoveNodes([id].into()), false).await?;
        }
        if self.shard() == ShardId::SYSTEM {
            self.peers().forget(&node.rpc);
        }
        Ok(())
    }

    /// Takes a vote away; `retain`: the member stays as a learner.
    async fn drop_voter(&self, id: NodeId, retain: bool, force: bool) -> Result<()> {
        let metrics = self.leading()?;
        self.check_voter(id)?;
        let before = voters(&metrics);
        if before.len() == 1 && before.contains(&id) {
            return Err(MembershipError::LastVoter(id));
        }
        let after: BTreeSet<NodeId> = before.iter().copied().filter(|voter| *voter != id).collect();
        if !force {
            let verb = if retain { "demoting" } else { "removing" };
            self.check_quorum(&format!("{verb} node {id}"), &before, &after).await?;
        }
        self.leave_first(id).await?;
        let drop = ending_standby(&metrics, id, ChangeMembers::RemoveVoters([id].into()));
        self.change(&metrics.membership_config, drop, retain).await
    }

    async fn replace(&self, old: NodeId, new: NodeId, force: bool) -> Result<()> {
        let metrics = self.leading()?;
        self.check_voter(old)?;
        check_candidate(&metrics, new, force)?;
        let before = voters(&metrics);
        if !before.contains(&old) {
            return self.replace_standby(&metrics, old, new).await;
        }
        if !force {
            let kept = before.iter().copied().filter(|voter| *voter != old);
            let after = kept.chain([new]).collect();
            let change = format!("replacing node {old} by node {new}");
            self.check_quorum(&change, &before, &after).await?;
        }
        self.leave_first(old).await?;
        let swap = ChangeMembers::Batch(vec![
            ChangeMembers::AddVoterIds([new].into()),
            ChangeMembers::RemoveVoters([old].into()),
        ]);
        self.change(&metrics.membership_config, ending_standby(&metrics, new, swap), false).await
    }

    /// A leader that is about to lose its vote hands over while it still leads; otherwise the
    /// others would wait for an election.
    async fn leave_first(&self, id: NodeId) -> Result<()> {
        if id != self.node() {
            return Ok(());
        }
        let leader = self.transfer(None).await?;
        Err(MembershipError::NotLeader { leader: Some(leader) })
    }

    /// `to`, or the best of the other voters, if it could take over now.
    async fn choose_successor(&self, to: Option<NodeId>) -> Result<NodeId> {
        if let Some(to) = to {
            return self.successor_among(&[to].into(), self.options().lease()).await;
        }
        let mut others = voters(&self.leading()?);
        others.remove(&self.node());
        // Who answers first need not come first by priority, so for a while nobody else will do.
        let first = others.iter().map(|id| self.rank_of(*id)).min();
        let preferred = others.iter().copied().filter(|id| Some(self.rank_of(*id)) == first);
        let patience = self.options().lease() / 2;
        match self.successor_among(&preferred.collect(), patience).await {
            Err(refusal) if refusal.may_pass() => self.successor_among(&others, patience).await,
            chosen => chosen,
        }
    }

    /// The best of these that could take over now, or within `limit`.
    async fn successor_among(&self, some: &BTreeSet<NodeId>, limit: Duration) -> Result<NodeId> {
        let asked = Instant::now();
        // This asks all members now, so that their answers need not wait for the next heartbeat.
        self.confirmed().await?;
        let best = |metrics: &Metrics<S>| {
            let answering = self.heard_within(metrics, asked.elapsed());
            let check = |id| self.check_successor(metrics, &answering, id);
            let merit = |id: &NodeId| {
                let is_fit = (answering.contains(id), check(*id).is_ok());
                (is_fit, Reverse(self.rank_of(*id)), matched(metrics, *id), Reverse(*id))
            };
            let best = some.iter().copied().max_by_key(merit);
            check(best.ok_or(MembershipError::LastVoter(self.node()))?)
        };
        self.patiently(limit, best).await
    }

    async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId> {
        let term = self.leading()?.current_term;
        let to = self.choose_successor(to).await?;
        if to == self.node() {
            return Ok(to);
        }
        // The successor is elected at once. Rounds that queue behind the transfer fail.
        let suspension = self.sender().recency.suspend_lease();
        self.raft().trigger().transfer_leader(to).await.map_err(|_| MembershipError::Stopped)?;
        drop(suspension);
        let mut server = self.raft().server_metrics();
        let moved = async {
            loop {
                let now = server.borrow_and_update().clone();
                match now.current_leader {
                    Some(leader) if now.vote.leader_id.term > term => return Some(leader),
                    _ => server.changed().await.ok()?,
                }
            }
        };
        match timeout(self.options().transfer_timeout, moved).await {
            Ok(Some(leader)) if leader == to => Ok(to),
            Ok(leader) => Err(MembershipError::TransferFailed { to, leader }),
            Err(_) => {
                self.resign(to).await;
                Err(MembershipError::TransferFailed { to, leader: None })
            }
        }
    }

    /// Ends this leadership, which openraft never does before somebody is elected. So this node votes for `to`, which has
    /// not asked: then it follows nobody, and whoever may be elected will be.
    pub(crate) async fn resign(&self, to: NodeId) {
        let metrics = self.metrics();
        if !metrics.state.is_leader() {
            return;
        }
        self.stir();
        let leader_id = metrics.vote.leader_id;
        let last = metrics.last_log_index.map(|index| LogId { leader_id, index });
        let mut request = VoteRequest::new(Vote::new(leader_id.term + 1, to), last);
        // Nobody's lease is in the way: it is this node's own.
        request.leadership_transfer_from = Some(metrics.vote);
        // Consensus that has stopped leads no more either.
        let _ = self.raft().vote(request).await;
    }

    fn rank_of(&self, id: NodeId) -> (u32, bool) {
        let probes = &self.sender().probes;
        (rank(probes.priority_of(id)), probes.is_outside_leader_zone(id))
    }

    fn check_successor(
        &self,
        metrics: &Metrics<S>,
        answering: &BTreeSet<NodeId>,
        to: NodeId,
    ) -> Result<NodeId> {
        if metrics.membership_config.membership().get_node(&to).is_none() {
            return Err(MembershipError::UnknownMember(to));
        }
        if !voters(metrics).contains(&to) {
            return Err(MembershipError::NotVoter(to));
        }
        if !answering.contains(&to) {
            return Err(MembershipError::Silent(to));
        }
        self.check_caught_up(metrics, to).map(|()| to)
    }

    /// A standby passes too: an operator can demote or replace it like the voter that it may have been.
    fn check_voter(&self, id: NodeId) -> Result<()> {
        let metrics = self.leading()?;
        let node = metrics.membership_config.membership().get_node(&id);
        match voters(&metrics).contains(&id) || node.is_some_and(|node| node.standby) {
            true => Ok(()),
            false => Err(MembershipError::NotVoter(id)),
        }
    }

    /// Repeats a check until it holds. A refusal that may pass counts once `limit` is over.
    async fn patiently<T>(
        &self,
        limit: Duration,
        check: impl Fn(&Metrics<S>) -> Result<T>,
    ) -> Result<T> {
        let (deadline, mut pause) = (Instant::now() + limit, Duration::from_millis(1));
        loop {
            match check(&self.leading()?) {
                Err(refusal) if refusal.may_pass() && Instant::now() < deadline => {
                    sleep(pause).await;
                    pause = (2 * pause).min(Duration::from_millis(20));
                }
                checked => return checked,
            }
        }
    }

    /// Whether a majority of the voters `before` and of those `after` answers from now on, and
    /// everybody who is given a vote. Who is silent for a lease would not keep a leader either.
    async fn check_quorum(
        &self,
        change: &str,
        before: &BTreeSet<NodeId>,
        after: &BTreeSet<NodeId>,
    ) -> Result<()> {
        let asked = Instant::now();
        let quorums = |metrics: &Metrics<S>| {
            let answering = self.heard_within(metrics, asked.elapsed());
            for voters in [before, after] {
                let silent: Vec<NodeId> = voters.difference(&answering).copied().collect();
                if 2 * silent.len() >= voters.len() {
                    let (change, voters) = (change.to_owned(), voters.len());
                    return Err(MembershipError::NoQuorum { change, voters, silent });
                }
            }
            let mut added = after.difference(before);
            let silent = added.find(|id| !answering.contains(id));
            silent.map_or(Ok(()), |id| Err(MembershipError::Silent(*id)))
        };
        self.patiently(self.options().lease(), quorums).await
    }

    /// Members that have answered what was sent within this time, this one included.
    fn heard_within(&self, metrics: &Metrics<S>, time: Duration) -> BTreeSet<NodeId> {
        let sent = metrics.heartbeat.iter().flatten();
        let sent = sent.filter_map(|(id, at)| Some((*id, at.as_ref()?.elapsed())));
        let heard = sent.filter(|(_, ago)| *ago < time).map(|(id, _)| id);
        heard.chain([self.node()]).collect()
    }

    /// What is known now, if this node leads.
    fn leading(&self) -> Result<Metrics<S>> {
        let metrics = self.metrics();
        if metrics.running_state.is_err() {
            return Err(MembershipError::Stopped);
        }
        if !metrics.state.is_leader() {
            return Err(MembershipError::NotLeader { leader: metrics.current_leader });
        }
        Ok(metrics)
    }

    /// Proposes a change on the condition that the membership is still `base`.
    async fn change(
        &self,
        base: &StoredMembership,
        change: ChangeMembers<NodeId, Node>,
        retain: bool,
    ) -> Result<()> {
        let last_membership_log_id: Option<LogId> = *base.log_id();
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id };
        tracing::info!(shard = %self.shard(), %change, "changing membership");
        self.within(self.raft().change_membership_if(change, retain, [unchanged])).await?;
        Ok(())
    }

    async fn within(
        &self,
        write: impl Future<Output = Outcome<S, ClientWriteResponse<Types<S>>>>,
    ) -> Result<ClientWriteResponse<Types<S>>> {
        match timeout(self.options().change_timeout, write).await {
            Ok(outcome) => outcome.map_err(refusal::of),
            Err(_) => Err(MembershipError::Unknown),
        }
    }
}

/// The member that has the address of a node.
fn holder<S: StateMachine>(metrics: &Metrics<S>, node: &Node) -> Option<NodeId> {
    let mut nodes = metrics.membership_config.membership().nodes();
    nodes.find(|(_, known)| known.rpc == node.rpc).map(|(id, _)| *id)
}

fn taken(node: &Node, known: NodeId) -> MembershipError {
    MembershipError::AddressTaken { address: node.rpc.clone(), node: known }
}

/// Whether a member may be given a vote, as far as the membership says.
fn check_candidate<S: StateMachine>(metrics: &Metrics<S>, id: NodeId, force: bool) -> Result<()> {
    let node = metrics.membership_config.membership().get_node(&id);
    let node = node.ok_or(MembershipError::UnknownMember(id))?;
    if voters(metrics).contains(&id) {
        return Err(MembershipError::AlreadyVoter(id));
    }
    if node.replica && !force {
        return Err(MembershipError::Replica(id));
    }
    Ok(())
}

fn voters<S: StateMachine>(metrics: &Metrics<S>) -> BTreeSet<NodeId> {
    metrics.membership_config.membership().voter_ids().collect()
}

fn matched<S: StateMachine>(metrics: &Metrics<S>, id: NodeId) -> Option<LogId> {
    metrics.replication.as_ref()?.get(&id).copied().flatten()
}
