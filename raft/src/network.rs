//! Consensus traffic to the other members, the calling side.
//!
//! Replication uses one stream with appends in flight; heartbeats follow each other on a stream of another
//! connection, so that neither waits for the other. Errors tell openraft what to do next: a node
//! that cannot be reached or refuses is left alone for a while, anything else is tried again.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt, TryFutureExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{
    RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use proto::node::v1 as wire;
use proto::node::v1::consensus_client::ConsensusClient;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::convert::{
    entry_out, log_id_in, required_vote, some_log_id_in, some_log_id_out, vote_in, vote_out,
};
use crate::greeting::greet;
use crate::machine::StateMachine;
use crate::observe::Growth;
use crate::options::Options;
use crate::peers::{Peers, Purpose};
use crate::probe::{Probes, probe};
use crate::recency::Recency;
use crate::snapshot::send::{self, SendError};
use crate::snapshot::{Snapshot, SnapshotDir};
use crate::speakers::Speakers;
use crate::stage::{Meter, OnStage};
use crate::types::{ClusterId, LogId, Node, NodeId, ShardId, Types, Vote};
use answers::{Answers, Unanswered, answers};
pub(crate) use calls::Calls;

mod answers;
mod calls;

/// Who speaks for which shard.
#[derive(Clone)]
pub(crate) struct Sender {
    pub cluster: ClusterId,
    pub shard: ShardId,
    pub node: NodeId,
    pub speakers: Speakers,
    pub probes: Arc<Probes>,
    pub recency: Arc<Recency>,
}

impl Sender {
    /// Where a message to a member belongs; none before the two have greeted each other.
    pub fn route(&self, target: NodeId) -> Option<wire::Route> {
        let starts = (self.speakers.greeted(target)?, self.speakers.own()?);
        Some(self.route_between(target, starts))
    }

    /// Whether a message is meant for this shard on this node of this cluster.
    pub fn expects(&self, route: &wire::Route) -> Result<(), String> {
        let Self { cluster, shard, node, .. } = self;
        if route.cluster.as_ref() != cluster.0.as_slice() {
            return Err(format!("this node belongs to cluster {cluster}"));
        }
        if route.shard != shard.0 || route.target != *node {
            return Err(format!("this is node {node}, not node {}", route.target));
        }
        if self.speakers.is_expelled(route.source) {
            return Err("the cluster was recovered without the sender".into());
        }
        Ok(())
    }

    /// Where a message to a member belongs, between these starts of target and sender.
    pub fn route_between(&self, target: NodeId, starts: (u64, u64)) -> wire::Route {
        let cluster = bytes::Bytes::copy_from_slice(&self.cluster.0);
        let (target_start, source_start) = starts;
        let (shard, source) = (self.shard.0, self.node);
        wire::Route { cluster, shard, target, source, target_start, source_start }
    }
}

/// Makes clients to the members of one shard.
pub(crate) struct Network {
    pub sender: Sender,
    pub peers: Peers,
    pub options: Arc<Options>,
    pub growth: Arc<Growth>,
    pub on_stage: OnStage,
}

impl Network {
    fn client(&self, target: NodeId, node: &Node, purpose: Purpose) -> Client {
        Client {
            sender: self.sender.clone(),
            target,
            purpose,
            logged: node.clone(),
            connection: None,
            heartbeats: Calls::default(),
            last_empty: None,
            last_stream: None,
            peers: self.peers.clone(),
            options: Arc::clone(&self.options),
            growth: Arc::clone(&self.growth),
            on_stage: Arc::clone(&self.on_stage),
        }
    }
}

impl<S: StateMachine> RaftNetworkFactory<Types<S>> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: NodeId, node: &Node) -> Client {
        self.client(target, node, Purpose::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Node) -> Client {
        self.client(target, node, Purpose::Control)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Node) -> Client {
        self.client(target, node, Purpose::Snapshot)
    }
}

/// One member, for one purpose.
pub(crate) struct Client {
    sender: Sender,
    target: NodeId,
    purpose: Purpose,
    /// Where the log has it.
    logged: Node,
    /// Where it was after so many moves of members.
    connection: Option<(u64, ConsensusClient<Channel>)>,
    heartbeats: Calls<wire::AppendRequest, Streaming<wire::AppendReply>>,
    /// After which entry, and when, a stream last began without entries.
    last_empty: Option<(Option<LogId>, Instant)>,
    last_stream: Option<Unanswered>,
    peers: Peers,
    options: Arc<Options>,
    growth: Arc<Growth>,
    on_stage: OnStage,
}

impl Client {
    fn connected<S: StateMachine>(
        &mut self,
    ) -> Result<ConsensusClient<Channel>, RPCError<Types<S>>> {
        let moves = self.sender.probes.addresses.moves();
        if let Some((_, client)) = self.connection.as_ref().filter(|(seen, _)| *seen == moves) {
            return Ok(client.clone());
        }
        let client = self.peers.consensus(&self.address(), self.purpose);
        let client = client.map_err(|bad| unreachable::<S>(&bad))?;
        self.connection = Some((moves, client.clone()));
        Ok(client)
    }

    fn address(&self) -> String {
        self.sender.probes.addresses.rpc_of(self.target, &self.logged)
    }

    /// Nobody may lead without knowing the clocks of a majority.
    async fn learn_clock<S: StateMachine>(
        &self,
        limit: Duration,
    ) -> Result<(), RPCError<Types<S>>> {
        if !self.sender.probes.has_heard(self.target) {
            let address = self.address();
            let asked = probe(&self.sender, &self.peers, self.target, &address);
            self.call::<S, _>(RPCTypes::Vote, limit, asked.map_ok(tonic::Response::new)).await?;
        }
        Ok(())
    }

    /// Where messages to this member belong. Who is there is greeted first, unless that was done.
    async fn route<S: StateMachine>(
        &mut self,
        limit: Duration,
    ) -> Result<wire::Route, RPCError<Types<S>>> {
        self.sender.probes.check_taking_part().map_err(|why| unreachable::<S>(&why))?;
        if let Some(route) = self.sender.route(self.target) {
            return Ok(route);
        }
        let client = self.connected::<S>()?;
        let greeted = greet(&self.sender, client, self.target);
        let greeted = tokio::time::timeout(limit, greeted).await;
        let greeted = greeted.map_err(|_| unreachable::<S>(&"the peer handshake timed out"))?;
        greeted.map_err(|status| failed::<S>(&status))?;
        let route = self.sender.route(self.target);
        route
            .ok_or_else(|| unreachable::<S>(&"another process has taken over this node's identity"))
    }

    /// One call, within the time openraft gives it.
    async fn call<S: StateMachine, T>(
        &self,
        action: RPCTypes,
        limit: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, RPCError<Types<S>>> {
        match tokio::time::timeout(limit, call).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => {
                // Another process may be there now; but a replica that is missing tells nothing of that.
                if status.code() != Code::NotFound {
                    self.sender.speakers.part(self.target);
                }
                Err(failed::<S>(&status))
            }
            Err(_) => {
                let (id, target) = (self.sender.node, self.target);
                Err(RPCError::Timeout(Timeout { action, id, target, timeout: limit }))
            }
        }
    }

    async fn ask_vote<S: StateMachine>(
        &mut self,
        request: VoteRequest<Types<S>>,
        pre_vote: bool,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<S>>, RPCError<Types<S>>> {
        let message = wire::VoteRequest {
            route: Some(self.route::<S>(option.hard_ttl()).await?),
            vote: Some(vote_out(&request.vote)),
            last_log_id: some_log_id_out(&request.last_log_id),
            pre_vote,
            transfer: request.leadership_transfer_from.is_some(),
            transfer_from: request.leadership_transfer_from.as_ref().map(vote_out),
        };
        self.learn_clock::<S>(option.hard_ttl()).await?;
        let mut client = self.connected::<S>()?;
        let reply = self.call::<S, _>(RPCTypes::Vote, option.hard_ttl(), client.vote(message));
        let reply = reply.await?;
        let vote = required_vote(&reply.vote).map_err(|error| unreachable::<S>(&error))?;
        Ok(VoteResponse::new(vote, some_log_id_in(&reply.last_log_id), reply.granted))
    }

    /// openraft opens a stream for each commit to a member that awaits its snapshot. One for each heartbeat is enough.
    async fn pace_empty(&mut self, after: Option<LogId>) {
        if let Some((_, last)) = self.last_empty.filter(|(before, _)| *before == after) {
            sleep_until(last + Duration::from_millis(self.options.heartbeat_ms)).await;
        }
        self.last_empty = Some((after, Instant::now()));
    }

    /// A stream of appends, answered in order.
    async fn stream<S: StateMachine>(
        &mut self,
        input: impl Stream<Item = AppendEntriesRequest<Types<S>>> + Send + Unpin + 'static,
    ) -> Result<Answers<S>, RPCError<Types<S>>> {
        // Only when there is something to send: else each shard that rests would try a dead member for ever.
        let mut input = input.fuse();
        let Some(first) = input.next().await else { return Ok(Box::pin(stream::empty())) };
        let idle = self.last_stream.take().filter(Unanswered::was_idle);
        let mut second = None;
        if idle.as_ref().is_some_and(|last| last.has_told(&first)) {
            // openraft begins each stream by telling the commit once more. That waits for news, or no stream would stay closed.
            let Some(news) = input.next().await else { return Ok(Box::pin(stream::empty())) };
            second = Some(news);
        } else if first.entries.is_empty() {
            self.pace_empty(first.prev_log_id).await;
        }
        let input = stream::iter([first].into_iter().chain(second)).chain(input);
        // To go on after a pause is not to take the log up.
        let on_stage = idle.map_or_else(|| Arc::clone(&self.on_stage), |_| crate::unwatched());
        // Boxed, or each idle member would hold room for it.
        Box::pin(self.open(input, on_stage)).await
    }

    /// `on_stage` hears of the first answer.
    async fn open<S: StateMachine>(
        &mut self,
        input: impl Stream<Item = AppendEntriesRequest<Types<S>>> + Send + Unpin + 'static,
        on_stage: OnStage,
    ) -> Result<Answers<S>, RPCError<Types<S>>> {
        let patience = self.options.idle_timeout;
        let mut route = self.route::<S>(patience).await?;
        let unanswered = Unanswered::new(Arc::clone(&self.growth), patience);
        self.last_stream = Some(unanswered.clone());
        let (sent, speakers) = (unanswered.clone(), self.sender.speakers.clone());
        let meter = Meter(Arc::clone(&self.on_stage));
        let recency = Arc::clone(&self.sender.recency);
        let requests = read_ahead(input, Arc::clone(&self.sender.probes)).map(move |request| {
            sent.push(&request);
            // If another process speaks for the member since, the one at this stream has to know.
            route.target_start = speakers.last(route.target);
            meter.sent(append_out(route.clone(), &request, &recency))
        });
        let mut client = self.connected::<S>()?;
        let call = client.append(requests);
        let replies = self.call::<S, _>(RPCTypes::AppendEntries, patience, call).await?;
        Ok(answers::<S>(replies, unanswered, on_stage))
    }
}

/// Takes each item from a task of its own. A connection that is full stops polling, perhaps amid a read of the log; and a
/// purge would wait for that read, with all of consensus behind it. None passes while this node is withdrawn.
fn read_ahead<T: Send + 'static>(
    mut items: impl Stream<Item = T> + Send + Unpin + 'static,
    probes: Arc<Probes>,
) -> ReceiverStream<T> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Ok(room) = sender.reserve().await
            && let Some(item) = items.next().await
        {
            probes.await_taking_part().await;
            room.send(item);
        }
    });
    ReceiverStream::new(receiver)
}

fn append_out<S: StateMachine>(
    route: wire::Route,
    request: &AppendEntriesRequest<Types<S>>,
    recency: &Recency,
) -> wire::AppendRequest {
    // Reads under the lease rely on it: no commit leaves this node by another way.
    recency.tell(request.leader_commit.map_or(0, |id| id.index));
    wire::AppendRequest {
        route: Some(route),
        vote: Some(vote_out(&request.vote)),
        previous: some_log_id_out(&request.prev_log_id),
        committed: some_log_id_out(&request.leader_commit),
        entries: request.entries.iter().map(entry_out).collect(),
    }
}

fn append_result<S: StateMachine>(
    reply: wire::AppendReply,
) -> Result<AppendResult<Types<S>>, RPCError<Types<S>>> {
    use wire::append_reply::Outcome;
    match reply.outcome {
        Some(Outcome::Matched(matched)) => Ok(Ok(some_log_id_in(&matched.log_id))),
        Some(Outcome::Conflict(id)) => {
            Ok(Err(AppendError::Conflict { log_id: log_id_in(&id), hint: None }))
        }
        Some(Outcome::HigherVote(vote)) => Ok(Err(AppendError::HigherVote(vote_in(&vote)))),
        Some(Outcome::Refused(why)) => Err(unreachable::<S>(&why)),
        None => Err(unreachable::<S>(&"empty response to an append request")),
    }
}

impl<S: StateMachine> RaftNetworkV2<Types<S>> for Client {
    type SnapshotData = SnapshotDir;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types<S>>,
        option: RPCOption,
    ) -> Result<AppendResult<Types<S>>, RPCError<Types<S>>> {
        let route = self.route::<S>(option.hard_ttl()).await?;
        let message = append_out(route, &request, &self.sender.recency);
        let mut client = self.connected::<S>()?;
        let message = Meter(Arc::clone(&self.on_stage)).sent(message);
        let call = self.heartbeats.call(self.target, message, |requests| client.append(requests));
        let call = call.map_ok(tonic::Response::new);
        let reply = self.call::<S, _>(RPCTypes::AppendEntries, option.hard_ttl(), call).await?;
        // Any other answer ends a stream of appends.
        if !matches!(reply.outcome, Some(wire::append_reply::Outcome::Matched(_))) {
            self.heartbeats.close();
        }
        append_result::<S>(reply)
    }

    fn stream_append<'s, I>(
        &'s mut self,
        input: I,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<Types<S>>, RPCError<Types<S>>>>,
            RPCError<Types<S>>,
        >,
    >
    where
        I: Stream<Item = AppendEntriesRequest<Types<S>>> + Send + Unpin + 'static,
    {
        if self.purpose != Purpose::Append {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            let answers: BoxStream<'s, _> = self.stream::<S>(input).await?;
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types<S>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<S>>, RPCError<Types<S>>> {
        self.ask_vote(request, false, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types<S>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<S>>, RPCError<Types<S>>> {
        self.ask_vote(request, true, option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types<S>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<S>>, RPCError<Types<S>>> {
        let message = wire::TransferRequest {
            route: Some(self.route::<S>(option.hard_ttl()).await?),
            from: Some(vote_out(request.from_leader())),
            to: *request.to_node_id(),
            last_log_id: request.last_log_id().map(crate::convert::log_id_out),
        };
        let mut client = self.connected::<S>()?;
        let call = client.transfer_leader(message);
        let reply = self.call::<S, _>(RPCTypes::TransferLeader, option.hard_ttl(), call).await?;
        if reply.refused.is_empty() {
            return Ok(Ok(()));
        }
        tracing::warn!(target_node = self.target, why = reply.refused, "transfer refused");
        let expected = request.last_log_id().copied();
        Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None }))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types<S>>, StreamingError<Types<S>>> {
        if snapshot.snapshot.is_promised() {
            return Err(Unreachable::from_string("the first snapshot is yet to be taken").into());
        }
        let client = self.connected::<S>()?;
        let route = self.route::<S>(self.options.idle_timeout).await?;
        let pin = self.growth.pin(snapshot.meta.last_log_id.map_or(0, |id| id.index));
        let sending =
            send::send(client, route, &vote, snapshot.snapshot, &self.options, &self.on_stage);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sending => match sent {
                Ok(vote) => {
                    // Until a stream of appends keeps that log by itself.
                    tokio::spawn(tokio::time::sleep(self.options.lease()).map(|()| drop(pin)));
                    Ok(SnapshotResponse::new(vote))
                }
                Err(error) => {
                    tracing::warn!(to = self.target, %error, "snapshot not sent");
                    Err(not_sent(&error))
                }
            },
        }
    }
}

/// Every failure waits a little before the next attempt, which goes on where this one ended.
fn not_sent<S: StateMachine>(error: &SendError) -> StreamingError<Types<S>> {
    StreamingError::Unreachable(Unreachable::from_string(error))
}

fn unreachable<S: StateMachine>(why: &dyn std::fmt::Display) -> RPCError<Types<S>> {
    RPCError::Unreachable(Unreachable::from_string(why))
}

fn failed<S: StateMachine>(status: &Status) -> RPCError<Types<S>> {
    match status.code() {
        Code::Unavailable | Code::FailedPrecondition | Code::NotFound | Code::Unimplemented => {
            unreachable::<S>(status)
        }
        _ => RPCError::Network(NetworkError::from_string(status)),
    }
}
