//! What this node knows of a shard, for people, metrics and routing.
//!
//! Taken from openraft's metrics: at once when leader, term or membership change, otherwise a few
//! times a second, so that it costs nothing per write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Instant as _, Raft, ServerState};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::adapter::Adapter;
use crate::machine::StateMachine;
use crate::probe::Probes;
use crate::types::{LogId, Node, NodeId, Types, node_of};

/// What a node does in its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Role {
    /// Receives the log, has no vote.
    #[default]
    Learner,
    /// Receives the log and votes.
    Follower,
    /// Stands for election.
    Candidate,
    /// Takes writes.
    Leader,
    /// Takes part no more.
    Stopped,
}

/// State of a shard as one node sees it. Indexes are 0 where there is none yet.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Status {
    /// The node that says this.
    pub node: NodeId,
    /// What it does.
    pub role: Role,
    /// Who leads, if known.
    pub leader: Option<NodeId>,
    /// The current term.
    pub term: u64,
    /// Last index of the log.
    pub last_log: u64,
    /// Last index known to be committed.
    pub committed: u64,
    /// Last index that the state machine has applied.
    pub applied: u64,
    /// Last index in the current snapshot.
    pub snapshot: u64,
    /// Last index that was removed from the log.
    pub purged: u64,
    /// Index of the entry that the membership comes from.
    pub membership_index: u64,
    /// Members with a vote. While one replaces another, of the old and the new set.
    pub voters: BTreeSet<NodeId>,
    /// Each of which has to agree by a majority: one set, or two while one voter replaces another.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// Members without.
    pub learners: BTreeSet<NodeId>,
    /// Where members are reached.
    pub members: BTreeMap<NodeId, Node>,
    /// At the leader: the index up to which each member's log equals the leader's.
    pub replication: BTreeMap<NodeId, u64>,
    /// At the leader: milliseconds since each other member last answered.
    pub silent_ms: BTreeMap<NodeId, u64>,
    /// Why consensus does not run.
    pub fault: Option<String>,
}

impl Status {
    /// Whether this node leads.
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Whether there are two sets of voters.
    pub fn is_joint(&self) -> bool {
        self.voter_sets.len() > 1
    }

    /// Whether the entry that the members come from is applied here. Until it is committed, the next leader may undo it.
    pub fn are_members_applied(&self) -> bool {
        self.applied >= self.membership_index
    }

    /// In the system shard: the zone of a node, or of a data shard member's node. Empty if it has none.
    pub fn zone_of(&self, id: NodeId) -> &str {
        self.members.get(&node_of(id)).map_or("", |node| node.zone.as_str())
    }

    /// In the system shard: whether a node is a voter or a [standby](Node::standby).
    pub fn is_full_member(&self, id: NodeId) -> bool {
        self.voters.contains(&id) || self.members.get(&id).is_some_and(|node| node.standby)
    }

    /// Where the leader is reached, if known.
    pub fn leader_node(&self) -> Option<&Node> {
        self.members.get(&self.leader?)
    }

    /// At the leader: [`replication`](Self::replication) of the other members.
    pub fn matched_by_others(&self) -> Vec<u64> {
        let others = self.replication.iter().filter(|(id, _)| **id != self.node);
        others.map(|(_, index)| *index).collect()
    }

    pub(crate) fn of<S: StateMachine>(metrics: &RaftMetrics<Types<S>>, applied: u64) -> Self {
        let stored = &metrics.membership_config;
        let membership = stored.membership();
        let index = |id: &Option<LogId>| id.map_or(0, |id| id.index);
        let committed = metrics.cluster_committed.max(metrics.local_committed);
        let replication = metrics.replication.iter().flatten();
        let heartbeat = metrics.heartbeat.iter().flatten();
        Self {
            node: metrics.id,
            role: role(metrics),
            leader: metrics.current_leader.filter(|id| *id != crate::recovery::NO_MEMBER),
            term: metrics.current_term,
            last_log: metrics.last_log_index.unwrap_or(0),
            committed: index(&committed),
            applied,
            snapshot: index(&metrics.snapshot),
            purged: index(&metrics.purged),
            membership_index: index(stored.log_id()),
            voters: membership.voter_ids().collect(),
            voter_sets: membership.get_joint_config().clone(),
            learners: membership.non_write_voter_ids().collect(),
            members: membership.nodes().map(|(id, node)| (*id, node.clone())).collect(),
            replication: replication.map(|(id, matched)| (*id, index(matched))).collect(),
            silent_ms: heartbeat
                .filter(|(id, _)| **id != metrics.id)
                .filter_map(|(id, at)| Some((*id, at.as_ref()?.elapsed().as_millis() as u64)))
                .collect(),
            fault: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }
}

fn role<S: StateMachine>(metrics: &RaftMetrics<Types<S>>) -> Role {
    if metrics.running_state.is_err() {
        return Role::Stopped;
    }
    match metrics.state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Stopped,
    }
}

/// Follows vote, role, leader and members. openraft tells of those with every message of a leader, changed or not.
pub(crate) struct Roles<S: StateMachine> {
    metrics: WatchReceiverOf<Types<S>, RaftServerMetrics<Types<S>>>,
    seen: RaftServerMetrics<Types<S>>,
}

impl<S: StateMachine> Roles<S> {
    pub fn of(raft: &Raft<Types<S>, Adapter<S>>) -> Self {
        let metrics = raft.server_metrics();
        let seen = metrics.borrow_watched().clone();
        Self { metrics, seen }
    }

    /// Whether this node led after the last change.
    pub fn leads(&self) -> bool {
        self.seen.state == ServerState::Leader
    }

    /// Waits for the next change. False when consensus has ended.
    pub async fn changed(&mut self) -> bool {
        while self.metrics.changed().await.is_ok() {
            let now = self.metrics.borrow_and_update();
            self.seen.last_leader_contact = now.last_leader_contact;
            if self.seen != *now {
                self.seen = now.clone();
                return true;
            }
        }
        false
    }
}

/// How often data may change without a change of leader or membership being waited for.
const REFRESH: Duration = Duration::from_millis(200);

/// Keeps a status up to date on the current runtime. Probes, if its voters are theirs, know of it first:
/// nobody leads by clocks that do not count.
pub(crate) fn follow<S: StateMachine>(
    raft: Raft<Types<S>, Adapter<S>>,
    applied: watch::Receiver<u64>,
    probes: Option<Arc<Probes>>,
) -> watch::Receiver<Status> {
    let (mut roles, mut data) = (Roles::of(&raft), raft.data_metrics());
    let first = current(&raft, &applied);
    probes.iter().for_each(|probes| probes.note_voters(&first));
    let (sender, receiver) = watch::channel(first);
    tokio::spawn(async move {
        loop {
            let slow = async {
                sleep(REFRESH).await;
                data.changed().await
            };
            let runs = tokio::select! {
                runs = roles.changed() => runs,
                changed = slow => changed.is_ok(),
                () = sender.closed() => return,
            };
            let status = current(&raft, &applied);
            probes.iter().for_each(|probes| probes.note_voters(&status));
            sender.send_if_modified(|old| std::mem::replace(old, status.clone()) != status);
            if !runs {
                return;
            }
        }
    });
    receiver
}

/// The status as of now.
pub(crate) fn current<S: StateMachine>(
    raft: &Raft<Types<S>, Adapter<S>>,
    applied: &watch::Receiver<u64>,
) -> Status {
    let metrics = raft.metrics().borrow_watched().clone();
    Status::of::<S>(&metrics, *applied.borrow())
}
