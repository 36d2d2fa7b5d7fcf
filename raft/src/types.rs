//! What openraft is told about us: the types of the log, of members and of votes.
//!
//! Only [`Types`] depends on the state machine; entries, log ids, votes and memberships do not,
//! so the log store and the codec are written once for every state machine.

use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use openraft::RaftTypeConfig;
use openraft::impls::{BoxedErrorSource, InlineBatch, leader_id_adv};
use tokio::sync::oneshot;

use crate::machine::StateMachine;
use crate::stage::Proposed;

/// A member of a shard. Never reused, not even after the member was removed.
pub type NodeId = u64;
/// The bits of a member's id that are those of its node.
const NODE_BITS: u32 = 48;

/// The id under which a node is a member of a shard. A replica that comes to it by a move has a generation that no
/// earlier one of that shard had, for it knows nothing of what those have promised; all others have 0.
pub fn member_id(node: NodeId, generation: u16) -> NodeId {
    u64::from(generation) << NODE_BITS | node
}

/// The node of a member: its id in the system shard.
pub fn node_of(member: NodeId) -> NodeId {
    member & ((1 << NODE_BITS) - 1)
}

/// See [`member_id`].
pub fn generation_of(member: NodeId) -> u16 {
    (member >> NODE_BITS) as u16
}

/// Who leads in a term: term and node, totally ordered.
pub type LeaderId = leader_id_adv::LeaderId<u64, NodeId>;
/// Position of an entry and the leader that wrote it.
pub type LogId = openraft::LogId<LeaderId>;
/// What a node promised: the leader it follows, and whether a quorum granted that one.
pub type Vote = openraft::Vote<LeaderId>;
/// What an entry carries.
pub type Payload = openraft::EntryPayload<Command, Membership>;
/// One entry of the log.
pub type Entry = openraft::Entry<LeaderId, Payload>;
/// Voters (two sets of them while one replaces another) and learners.
pub type Membership = openraft::Membership<NodeId, Node>;
/// A membership and the entry it came from.
pub type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
/// Which state a snapshot holds.
pub type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;

/// A Raft group of this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShardId(pub u32);

impl ShardId {
    /// That with which a cluster begins. Every node has a replica of it. It has all keys until it splits, and none then.
    pub const SYSTEM: Self = Self(0);

    /// Any other shard, by its first slot. A split takes slots from the end, so that never changes.
    pub fn from_slot(first: u16) -> Self {
        Self(u32::from(first) + 1)
    }

    /// That slot; none of the system shard.
    pub fn first_slot(self) -> Option<u16> {
        self.0.checked_sub(1)?.try_into().ok()
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Sixteen random bytes drawn when a cluster is founded. A message that carries another cluster's
/// is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClusterId(pub [u8; 16]);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Where a member can be reached, `host:port` each, and what it may become.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Node {
    /// For Redis clients.
    pub resp: String,
    /// For the other members.
    pub rpc: String,
    /// For people and their monitoring.
    pub http: String,
    /// A learner for good: nothing makes it a voter but an explicit promotion.
    pub replica: bool,
    /// A place that an operator keeps for a learner that is to come.
    pub reserved: bool,
    /// The failure domain, or empty. It is current only in the system shard.
    pub zone: String,
    /// A learner of the system shard that may be promoted automatically.
    pub standby: bool,
}

/// What an entry of the application carries; opaque here.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Command {
    /// The command.
    pub bytes: Bytes,
    /// When this node proposed it, if it did.
    pub proposed: Proposed,
}

/// A command that came from elsewhere, or from an earlier life of this node.
impl From<Bytes> for Command {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, proposed: Proposed::default() }
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Commands carry users' data, which never goes to a log file.
        write!(f, "{} bytes", self.bytes.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// openraft's type configuration for the state machine `S`.
pub struct Types<S>(PhantomData<fn() -> S>);

impl<S> fmt::Debug for Types<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Types")
    }
}

impl<S> Clone for Types<S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for Types<S> {}

impl<S> Default for Types<S> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<S> PartialEq for Types<S> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<S> Eq for Types<S> {}

impl<S> PartialOrd for Types<S> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<S> Ord for Types<S> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl<S: StateMachine> RaftTypeConfig for Types<S> {
    type D = Command;
    type R = S::Reply;
    type NodeId = NodeId;
    type Node = Node;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Node>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = openraft_rt_tokio::TokioRuntime;
    type Responder<T>
        = Responder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// Takes the result of a write, and when there was one, to whoever waits for it. A dropped one
/// leaves the outcome unknown.
pub struct Responder<T> {
    answer: oneshot::Sender<(T, Range<Instant>)>,
    committed: Option<Instant>,
}

impl<T> Responder<T> {
    /// With the outcome goes the time from the commit until then.
    pub(crate) fn new(answer: oneshot::Sender<(T, Range<Instant>)>) -> Self {
        Self { answer, committed: None }
    }
}

impl<S: StateMachine, T: Send + 'static> openraft::raft::responder::Responder<Types<S>, T>
    for Responder<T>
{
    fn on_commit(&mut self, _: LogId) {
        self.committed = Some(Instant::now());
    }

    fn on_complete(self, result: T) {
        let now = Instant::now();
        // A client that went away needs no answer.
        let _ = self.answer.send((result, self.committed.unwrap_or(now)..now));
    }
}
