//! The read barrier: which index must be applied before a read may answer.
//!
//! All reads that wait share one round. A round begins after every read in it arrived, and asks
//! the quorum, through the leader, how far the log was committed at that time. Reads that come
//! during a round wait for the next one. A round that fails is tried again for whoever still has
//! time, together with everybody who came meanwhile.
//!
//! A round tries a vote check (`votes`), which all shards share, unless a caller needs heartbeats.

mod exchange;
mod votes;

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, Raft};
use proto::node::v1 as wire;
use proto::node::v1::read_index_reply::Outcome;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::adapter::Adapter;
use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::mutant::Mutant;
use crate::network::{Calls, Sender};
use crate::options::Options;
use crate::peers::{Peers, Purpose};
use crate::progress::{Deadline, Wait};
use crate::recency::Moment;
use crate::status::Roles;
use crate::types::{Node, NodeId, Types};
pub(crate) use exchange::Exchanges;
pub(crate) use votes::Votes;

/// Why a read cannot be linearizable now. The read itself did nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Nobody leads, as far as this node knows.
    #[error("no leader is known")]
    NoLeader,
    /// The leader could not reach a quorum.
    #[error("the leader has no quorum")]
    NoQuorum,
    /// The index is known, but this node has not applied it in time.
    #[error("this node lags behind")]
    Timeout,
    /// Too many reads wait already.
    #[error("too many reads are waiting (raft.reads_max)")]
    Busy,
    /// This node is shutting down.
    #[error("consensus has stopped")]
    Stopped,
}

/// What another node is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RemoteAnswer {
    Index(u64),
    NotLeader(Option<NodeId>),
}

/// How a round confirms the leader.
#[derive(Clone, Copy)]
enum Proof {
    Heartbeats,
    /// Falls back to heartbeats.
    Votes,
}

impl<S: StateMachine> Consensus<S> {
    /// An index that this node has applied, and that no write acknowledged before this call
    /// exceeds: a state read now is linearizable.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        self.read_index_by(Proof::Heartbeats).await
    }

    /// Like [`read_index`](Self::read_index), but shares its messages with other shards and may not renew the lease.
    #[doc(hidden)]
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        self.read_index_by(Proof::Votes).await
    }

    async fn read_index_by(&self, proof: Proof) -> Result<u64, ReadError> {
        let unasked = Mutant::NoReadBarrier.is_on()
            || (Mutant::LongLease.is_on() && self.status().is_leader());
        if self.reads_are_local() || unasked {
            return Ok(self.applied());
        }
        // A leader that was quiesced refuses writes until a quorum has answered its heartbeats.
        let proof = if self.stir() { Proof::Heartbeats } else { proof };
        self.barrier().ask(proof).await
    }
}

enum Ask {
    Local(oneshot::Sender<Result<u64, ReadError>>, Instant, Proof),
    Remote(oneshot::Sender<Result<RemoteAnswer, ReadError>>, Instant),
}

impl Ask {
    fn deadline(&self) -> Instant {
        match self {
            Self::Local(_, deadline, _) | Self::Remote(_, deadline) => *deadline,
        }
    }

    fn fail(self, error: ReadError) {
        // Whoever asked may have left.
        let _ = match self {
            Self::Local(reply, ..) => reply.send(Err(error)).is_ok(),
            Self::Remote(reply, _) => reply.send(Err(error)).is_ok(),
        };
    }
}

/// Where reads wait.
#[derive(Clone)]
pub(crate) struct Barrier {
    asks: mpsc::Sender<Ask>,
    patience: Duration,
}

impl Barrier {
    /// An index that this node has applied and that no write finished before this call exceeds.
    async fn ask(&self, proof: Proof) -> Result<u64, ReadError> {
        let (reply, answer) = oneshot::channel();
        self.submit(Ask::Local(reply, Instant::now() + self.patience, proof))?;
        answer.await.unwrap_or(Err(ReadError::Stopped))
    }

    /// The same for another node, which waits for the index itself.
    pub async fn ask_as_remote(&self) -> Result<RemoteAnswer, ReadError> {
        let (reply, answer) = oneshot::channel();
        self.submit(Ask::Remote(reply, Instant::now() + self.patience))?;
        answer.await.unwrap_or(Err(ReadError::Stopped))
    }

    fn submit(&self, ask: Ask) -> Result<(), ReadError> {
        self.asks.try_send(ask).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => ReadError::Busy,
            mpsc::error::TrySendError::Closed(_) => ReadError::Stopped,
        })
    }
}

/// Runs the rounds of one shard.
pub(crate) struct Rounds<S: StateMachine> {
    pub raft: Raft<Types<S>, Adapter<S>>,
    pub applied: watch::Receiver<u64>,
    pub sender: Sender,
    pub peers: Peers,
    pub options: Arc<Options>,
}

/// The way to the leader.
type Indexes = Calls<wire::ReadIndexRequest, tonic::Streaming<wire::ReadIndexReply>>;

/// What a round found out.
enum Round {
    Index(u64),
    NotLeader(Option<(NodeId, Node)>),
    Failed(ReadError),
}

/// What a round has come to.
struct Found {
    index: u64,
    /// Whether it gives this node the lease.
    has_led: bool,
}

/// Between two attempts of a round.
const PAUSE: Duration = Duration::from_millis(10);

/// After a failed vote check, a shard uses heartbeats for this multiple of the time that the check took.
const BACKOFF_FACTOR: u32 = 10;

impl<S: StateMachine> Rounds<S> {
    /// Starts the rounds on the current runtime.
    pub fn start(self) -> Barrier {
        let (asks, queue) = mpsc::channel(self.options.reads_max);
        let patience = self.options.read_timeout;
        tokio::spawn(self.run(queue));
        Barrier { asks, patience }
    }

    async fn run(self, mut asks: mpsc::Receiver<Ask>) {
        let mut waiting = Vec::new();
        let mut failure = ReadError::NoLeader;
        let calls = Indexes::default();
        let mut next_check = Instant::now();
        loop {
            if waiting.is_empty() {
                match asks.recv().await {
                    Some(ask) => waiting.push(ask),
                    None => return,
                }
            }
            while waiting.len() < self.options.reads_max
                && let Ok(ask) = asks.try_recv()
            {
                waiting.push(ask);
            }
            let now = Instant::now();
            for ask in waiting.extract_if(.., |ask| ask.deadline() <= now) {
                ask.fail(failure);
            }
            if waiting.is_empty() {
                continue;
            }
            let begun = self.sender.recency.now();
            if now >= next_check
                && waiting.iter().all(|ask| matches!(ask, Ask::Local(_, _, Proof::Votes)))
            {
                let limit = Duration::from_millis(self.options.election_min_ms)
                    .min(self.options.read_timeout / 2);
                // Boxed, so that idle shards keep no memory for it.
                if let Ok(Some(index)) = Box::pin(timeout(limit, self.check_votes())).await {
                    let found = Found { index, has_led: false };
                    self.release(std::mem::take(&mut waiting), found, begun);
                    continue;
                }
                next_check = Instant::now() + now.elapsed().min(limit) * BACKOFF_FACTOR;
            }
            match self.round(&mut waiting, &calls).await {
                Ok(found) => self.release(std::mem::take(&mut waiting), found, begun),
                Err(ReadError::Stopped) => {
                    waiting.drain(..).for_each(|ask| ask.fail(ReadError::Stopped));
                    return;
                }
                Err(error) if waiting.is_empty() => failure = error,
                Err(error) => {
                    failure = error;
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// One attempt. Other nodes that asked a node which does not lead are told so.
    async fn round(&self, waiting: &mut Vec<Ask>, calls: &Indexes) -> Result<Found, ReadError> {
        let leader = match self.as_leader().await {
            Round::Index(index) => return Ok(Found { index, has_led: self.votes() }),
            Round::Failed(error) => return Err(error),
            Round::NotLeader(leader) => leader,
        };
        let id = leader.as_ref().map(|(id, _)| *id);
        for ask in waiting.extract_if(.., |ask| matches!(ask, Ask::Remote(..))) {
            if let Ask::Remote(reply, _) = ask {
                let _ = reply.send(Ok(RemoteAnswer::NotLeader(id)));
            }
        }
        if waiting.is_empty() {
            return Err(ReadError::NoLeader);
        }
        let (id, node) = leader.ok_or(ReadError::NoLeader)?;
        self.ask_leader(id, &node, calls).await.map(|index| Found { index, has_led: false })
    }

    /// A leader without a vote gets no lease: if it leaves a single voter behind, that may elect itself at once.
    fn votes(&self) -> bool {
        let members = Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config);
        members.voter_ids().any(|id| id == self.sender.node)
    }

    async fn as_leader(&self) -> Round {
        let option = LinearizerOption::new(Some(Duration::ZERO), true);
        let option = option.with_wait_timeout(self.options.lease());
        match self.raft.get_read_linearizer(option).await {
            Ok(_) if Mutant::NoTermGate.is_on() => Round::Index(*self.applied.borrow()),
            Ok(linearizer) => Round::Index(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Round::NotLeader(forward.leader_id.zip(forward.leader_node))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Round::Failed(ReadError::NoQuorum)
            }
            Err(RaftError::Fatal(_)) => Round::Failed(ReadError::Stopped),
        }
    }

    async fn ask_leader(&self, id: NodeId, node: &Node, calls: &Indexes) -> Result<u64, ReadError> {
        if id == self.sender.node {
            // It was just elected, or is about to hand over.
            return Err(ReadError::NoLeader);
        }
        let address = self.sender.probes.addresses.rpc_of(id, node);
        let client = self.peers.consensus(&address, Purpose::Control);
        let mut client = client.map_err(|_| ReadError::NoLeader)?;
        let route = Some(self.sender.route(id).ok_or(ReadError::NoLeader)?);
        let request = wire::ReadIndexRequest { route };
        let asked = async {
            match calls.call(id, request.clone(), |requests| client.read_indexes(requests)).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => {
                    client.read_index(request).await.map(tonic::Response::into_inner)
                }
                reply => reply,
            }
        };
        let mut roles = Roles::of(&self.raft);
        let reply = tokio::select! {
            biased;
            reply = timeout(self.options.lease(), asked) => reply,
            // A leader that hangs must not delay reads once it has been replaced.
            _ = roles.changed() => return Err(ReadError::NoLeader),
        };
        match reply.ok().and_then(Result::ok).and_then(|reply| reply.outcome) {
            Some(Outcome::Index(index)) => Ok(index),
            Some(Outcome::Unavailable(_)) => Err(ReadError::NoQuorum),
            Some(Outcome::Leader(_)) | None => Err(ReadError::NoLeader),
        }
    }

    /// Answers everybody, local reads once the index is applied here.
    fn release(&self, waiting: Vec<Ask>, Found { index, has_led }: Found, begun: Moment) {
        let (mut behind, mut latest) = (Vec::new(), None);
        let applied = *self.applied.borrow();
        if applied >= index {
            self.sender.recency.confirm(begun, has_led);
        }
        for ask in waiting {
            match ask {
                Ask::Remote(reply, _) => {
                    let _ = reply.send(Ok(RemoteAnswer::Index(index)));
                }
                Ask::Local(reply, ..) if applied >= index => {
                    let _ = reply.send(Ok(applied));
                }
                Ask::Local(reply, deadline, _) => {
                    behind.push(reply);
                    latest = latest.max(Some(deadline));
                }
            }
        }
        if let Some(latest) = latest {
            let (wait, timeout) = (Wait::Read(self.sender.shard), self.options.read_timeout);
            let deadline =
                self.sender.probes.progress.deadline(wait, timeout).since(latest - timeout);
            let recency = Arc::clone(&self.sender.recency);
            let confirm = move || recency.confirm(begun, has_led);
            tokio::spawn(catch_up(self.applied.clone(), index, confirm, behind, deadline));
        }
    }
}

/// Releases reads when an index is applied, or the last of them has waited long enough.
async fn catch_up(
    applied: watch::Receiver<u64>,
    index: u64,
    confirm: impl FnOnce(),
    waiting: Vec<oneshot::Sender<Result<u64, ReadError>>>,
    deadline: Deadline,
) {
    let answer = reach(applied, index, deadline).await.inspect(|_| confirm());
    for reply in waiting {
        let _ = reply.send(answer);
    }
}

/// Waits until an index is applied, and returns what is.
pub(crate) async fn reach(
    mut applied: watch::Receiver<u64>,
    index: u64,
    deadline: Deadline,
) -> Result<u64, ReadError> {
    match deadline.run(applied.wait_for(|applied| *applied >= index)).await {
        Some(Ok(applied)) => Ok(*applied),
        Some(Err(_)) => Err(ReadError::Stopped),
        None => Err(ReadError::Timeout),
    }
}
