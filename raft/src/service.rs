//! Consensus traffic from the other members, the answering side.
//!
//! Every message says which cluster, shard and node it is meant for, and is refused if that is
//! not here: an address that was given to another node must not let one cluster talk into
//! another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::ready;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
};
use parking_lot::{Mutex, RwLock};
use prost::Message;
use proto::node::v1 as wire;
use proto::node::v1::append_reply::Outcome;
use proto::node::v1::consensus_server::{self, ConsensusServer};
use proto::node::v1::read_index_reply;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use crate::consensus::Consensus;
use crate::contact::Lost;
use crate::convert::{
    Malformed, entry_in, log_id_out, required_vote, some_log_id_in, some_log_id_out, vote_in,
    vote_out,
};
use crate::greeting;
use crate::machine::StateMachine;
use crate::read::RemoteAnswer;
use crate::snapshot::{Manifest, SnapshotDir};
use crate::stage::Stage;
use crate::types::{Entry, LogId, ShardId, Types, Vote, generation_of};

/// Chunks of a snapshot between the network and the disk.
const CHUNKS_MAX: usize = 4;

/// The shards of this node, for the other nodes.
pub struct ConsensusService<S: StateMachine> {
    shards: Arc<RwLock<BTreeMap<ShardId, Consensus<S>>>>,
}

impl<S: StateMachine> Clone for ConsensusService<S> {
    fn clone(&self) -> Self {
        Self { shards: Arc::clone(&self.shards) }
    }
}

impl<S: StateMachine> Default for ConsensusService<S> {
    fn default() -> Self {
        Self { shards: Arc::default() }
    }
}

impl<S: StateMachine> ConsensusService<S> {
    /// Starts to answer for a shard.
    pub fn register(&self, consensus: Consensus<S>) {
        self.shards.write().insert(consensus.shard(), consensus);
    }

    /// Stops to answer for a shard.
    pub fn unregister(&self, shard: ShardId) {
        self.shards.write().remove(&shard);
    }

    /// The gRPC service, with messages limited to `message_bytes_max`.
    pub fn server(&self, message_bytes_max: usize) -> ConsensusServer<Self> {
        ConsensusServer::new(self.clone())
            .max_decoding_message_size(message_bytes_max)
            .max_encoding_message_size(message_bytes_max)
    }

    fn shard(&self, route: &Option<wire::Route>) -> Result<Consensus<S>, Status> {
        let route = route.as_ref().ok_or_else(|| Status::invalid_argument("no route"))?;
        let consensus = self.find(route)?;
        consensus.check_route(route).map_err(Status::failed_precondition)?;
        Ok(consensus)
    }

    fn find(&self, route: &wire::Route) -> Result<Consensus<S>, Status> {
        let shard = ShardId(route.shard);
        let consensus = self.shards.read().get(&shard).cloned();
        // An earlier or later replica of this node is not the one that is meant.
        let consensus =
            consensus.filter(|it| generation_of(it.node()) == generation_of(route.target));
        consensus.ok_or_else(|| Status::not_found(format!("shard {shard} is not on this node")))
    }
}

#[tonic::async_trait]
impl<S: StateMachine> consensus_server::Consensus for ConsensusService<S> {
    type AppendStream = BoxStream<'static, Result<wire::AppendReply, Status>>;
    type ReadIndexesStream = BoxStream<'static, Result<wire::ReadIndexReply, Status>>;
    type CheckVotesStream = BoxStream<'static, Result<wire::CheckVotesReply, Status>>;

    async fn greet(
        &self,
        request: Request<wire::Greeting>,
    ) -> Result<Response<wire::GreetingReply>, Status> {
        let mut greeting = request.into_inner();
        let route = greeting.route.take();
        let route = route.ok_or_else(|| Status::invalid_argument("no route"))?;
        let consensus = self.find(&route)?;
        consensus
            .probes()
            .check_taking_part()
            .map_err(|why| Status::unavailable(why.to_string()))?;
        greeting::answer(consensus.sender(), &route, greeting).await.map(Response::new)
    }

    async fn probe(
        &self,
        request: Request<wire::ProbeRequest>,
    ) -> Result<Response<wire::ProbeReply>, Status> {
        let wire::ProbeRequest { route, rpc } = request.into_inner();
        let route = route.ok_or_else(|| Status::invalid_argument("no route"))?;
        let reply = self.find(&route)?.answer_probe(&route, &rpc);
        reply.map(Response::new).map_err(Status::failed_precondition)
    }

    async fn append(
        &self,
        request: Request<Streaming<wire::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        // Answered at once: the caller waits for the headers before it has anything to send.
        let (service, mut requests) = (self.clone(), request.into_inner());
        let replies = stream::once(async move {
            let opened = match requests.message().await {
                Ok(Some(first)) => service.append_stream(first, requests),
                Ok(None) => Ok(stream::empty().boxed()),
                Err(status) => Err(status),
            };
            opened.unwrap_or_else(|status| stream::iter([Err(status)]).boxed())
        });
        Ok(Response::new(replies.flatten().boxed()))
    }

    async fn append_once(
        &self,
        request: Request<wire::AppendRequest>,
    ) -> Result<Response<wire::AppendReply>, Status> {
        let consensus = self.shard(&request.get_ref().route)?;
        count_received(&consensus, request.get_ref());
        let request = append_in::<S>(request.into_inner()).map_err(malformed)?;
        consensus.heard_from_leader();
        let reply = consensus.raft().append_entries(request).await.map_err(stopped)?;
        Ok(Response::new(append_out::<S>(reply)))
    }

    async fn vote(
        &self,
        request: Request<wire::VoteRequest>,
    ) -> Result<Response<wire::VoteReply>, Status> {
        let message = request.into_inner();
        let consensus = self.shard(&message.route)?;
        let vote = required_vote(&message.vote).map_err(malformed)?;
        let mut request = VoteRequest::new(vote, some_log_id_in(&message.last_log_id));
        request.leadership_transfer_from =
            message.transfer_from.as_ref().map(vote_in).or_else(|| {
                // An older node does not tell who has asked it. That has led in the term before.
                let own = message.transfer.then(|| consensus.0.metrics().vote);
                own.filter(|own| own.leader_id.term + 1 == vote.leader_id.term)
            });
        // Who asks has missed its leader, which may only rest.
        consensus.stir();
        let raft = consensus.raft();
        let reply = match message.pre_vote {
            true => raft.pre_vote(request).await,
            false => raft.vote(request).await,
        };
        let reply = reply.map_err(stopped)?;
        Ok(Response::new(wire::VoteReply {
            vote: Some(vote_out(&reply.vote)),
            granted: reply.vote_granted,
            last_log_id: some_log_id_out(&reply.last_log_id),
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferRequest>,
    ) -> Result<Response<wire::TransferReply>, Status> {
        let message = request.into_inner();
        let consensus = self.shard(&message.route)?;
        let from = required_vote(&message.from).map_err(malformed)?;
        let last = some_log_id_in(&message.last_log_id);
        let request = TransferLeaderRequest::new(from, message.to, last);
        let answer = consensus.raft().handle_transfer_leader(request).await.map_err(stopped)?;
        let refused = answer.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(wire::TransferReply { refused }))
    }

    async fn offer_snapshot(
        &self,
        request: Request<wire::SnapshotOffer>,
    ) -> Result<Response<wire::SnapshotWants>, Status> {
        let message = request.into_inner();
        let consensus = self.shard(&message.route)?;
        let vote = required_vote(&message.vote).map_err(malformed)?;
        let manifest = message.manifest.ok_or_else(|| malformed(Malformed("no manifest")))?;
        let manifest = Manifest::from_wire(manifest).map_err(malformed)?;
        let receiver = consensus.receiver();
        let whole = manifest.clone();
        let offered = crate::beside::blocking(move || receiver.offer(vote, manifest)).await;
        Ok(Response::new(match offered {
            Ok((_, files)) if let Err(why) = consensus.reserve_room(whole.bytes_of(&files)) => {
                wire::SnapshotWants { refused: why.into(), ..Default::default() }
            }
            Ok((transfer, files)) => wire::SnapshotWants { transfer, files, ..Default::default() },
            Err(error) => wire::SnapshotWants { refused: error.to_string(), ..Default::default() },
        }))
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotChunk>>,
    ) -> Result<Response<wire::SnapshotReply>, Status> {
        let mut chunks = request.into_inner();
        let first = chunks.message().await?.ok_or_else(|| malformed(Malformed("no chunk")))?;
        let consensus = self.shard(&first.route)?;
        let reply = match receive(&consensus, first, chunks).await {
            Ok(vote) => wire::SnapshotReply { vote: Some(vote_out(&vote)), ..Default::default() },
            Err(error) => {
                tracing::warn!(%error, "snapshot not received");
                wire::SnapshotReply { refused: error.to_string(), ..Default::default() }
            }
        };
        Ok(Response::new(reply))
    }

    async fn read_index(
        &self,
        request: Request<wire::ReadIndexRequest>,
    ) -> Result<Response<wire::ReadIndexReply>, Status> {
        self.clone().index_for(request.into_inner()).await.map(Response::new)
    }

    async fn read_indexes(
        &self,
        request: Request<Streaming<wire::ReadIndexRequest>>,
    ) -> Result<Response<Self::ReadIndexesStream>, Status> {
        let service = self.clone();
        let replies = request.into_inner().and_then(move |it| service.clone().index_for(it));
        Ok(Response::new(replies.boxed()))
    }

    async fn check_votes(
        &self,
        request: Request<Streaming<wire::CheckVotesRequest>>,
    ) -> Result<Response<Self::CheckVotesStream>, Status> {
        let service = self.clone();
        Ok(Response::new(request.into_inner().map_ok(move |it| service.votes_for(it)).boxed()))
    }
}

impl<S: StateMachine> ConsensusService<S> {
    fn votes_for(&self, request: wire::CheckVotesRequest) -> wire::CheckVotesReply {
        let state = |route| self.shard(&Some(route)).map(|it| it.vote_state()).unwrap_or_default();
        wire::CheckVotesReply { states: request.routes.into_iter().map(state).collect() }
    }

    async fn index_for(
        self,
        request: wire::ReadIndexRequest,
    ) -> Result<wire::ReadIndexReply, Status> {
        let consensus = self.shard(&request.route)?;
        consensus.stir();
        let outcome = match consensus.barrier().ask_as_remote().await {
            Ok(RemoteAnswer::Index(index)) => read_index_reply::Outcome::Index(index),
            Ok(RemoteAnswer::NotLeader(leader)) => {
                read_index_reply::Outcome::Leader(leader.unwrap_or_default())
            }
            Err(error) => read_index_reply::Outcome::Unavailable(error.to_string()),
        };
        Ok(wire::ReadIndexReply { outcome: Some(outcome) })
    }

    /// Feeds a stream of appends to its shard. A message for somebody else ends the stream.
    fn append_stream(
        &self,
        first: wire::AppendRequest,
        rest: Streaming<wire::AppendRequest>,
    ) -> Result<BoxStream<'static, Result<wire::AppendReply, Status>>, Status> {
        let consensus = self.shard(&first.route)?;
        let refused = Arc::new(Mutex::new(None));
        let requests = accepted(consensus.clone(), first, rest, Arc::clone(&refused));
        let results = consensus.raft().stream_append(requests);
        let replies = results.map_err(stopped).and_then(move |it| reply(consensus.clone(), it));
        let refusal = stream::iter([()]).filter_map(move |()| {
            let refused = refused.lock().take();
            async move { refused.map(Err) }
        });
        Ok(replies.chain(refusal).boxed())
    }
}

/// openraft answers a heartbeat whatever the disk does. But a member whose disk hangs must not pass for one that can lead, or
/// be part of a quorum.
async fn reply<S: StateMachine>(
    consensus: Consensus<S>,
    result: AppendResult<Types<S>>,
) -> Result<wire::AppendReply, Status> {
    let heartbeat = Duration::from_millis(consensus.options().heartbeat_ms);
    if let Some(stall) = consensus.log().stall(heartbeat) {
        stall.await.map_err(stopped)?;
    }
    Ok(append_out::<S>(result))
}

/// A stream that brings more than the disk takes is read no further until less than this waits: a few heartbeats' worth on a
/// slow disk.
const UNWRITTEN_BYTES_MAX: u64 = 8 << 20;

/// The appends of a stream up to the first that is not for this shard and node.
fn accepted<S: StateMachine>(
    consensus: Consensus<S>,
    first: wire::AppendRequest,
    rest: Streaming<wire::AppendRequest>,
    refused: Arc<Mutex<Option<Status>>>,
) -> BoxStream<'static, AppendEntriesRequest<Types<S>>> {
    let log = Arc::clone(consensus.log());
    let messages = stream::once(ready(Ok(first))).chain(rest);
    let messages = messages.then(move |message| {
        let log = Arc::clone(&log);
        async move {
            let has_entries = message.as_ref().is_ok_and(|message| !message.entries.is_empty());
            if has_entries && let Some(room) = log.has_room(UNWRITTEN_BYTES_MAX) {
                // Of a log that has failed, consensus hears itself.
                let _ = room.await;
            }
            message
        }
    });
    let accepted = messages.scan((), move |(), message| {
        let accepted = message.and_then(|message| {
            let route = message.route.as_ref();
            let route = route.ok_or_else(|| Status::invalid_argument("no route"))?;
            consensus.check_route(route).map_err(Status::failed_precondition)?;
            if !message.entries.is_empty() && consensus.refuses_entries() {
                return Err(Status::unavailable(Lost::DiskFull.to_string()));
            }
            count_received(&consensus, &message);
            append_in::<S>(message).map_err(malformed)
        });
        ready(match accepted {
            Ok(request) => {
                consensus.heard_from_leader();
                Some(request)
            }
            Err(status) => {
                *refused.lock() = Some(status);
                None
            }
        })
    });
    accepted.boxed()
}

/// Takes a snapshot off the network and hands it to consensus.
async fn receive<S: StateMachine>(
    consensus: &Consensus<S>,
    first: wire::SnapshotChunk,
    mut rest: Streaming<wire::SnapshotChunk>,
) -> std::io::Result<crate::types::Vote> {
    let transfer = consensus.receiver().begin(first.transfer)?;
    // Only from now on: a sender may die after its offer.
    let mut room =
        consensus.reserve_room(transfer.missing_bytes()).map_err(std::io::Error::other)?;
    let _task = consensus.begin("receiving a snapshot");
    let (vote, begun) = (transfer.vote(), Instant::now());
    let (chunks, queue) = mpsc::channel(CHUNKS_MAX);
    let taken = crate::beside::spawn(transfer.take(queue));
    let idle = consensus.options().idle_timeout;
    let forwarded = async {
        let mut next = Some(first);
        while let Some(chunk) = next {
            count_received(consensus, &chunk);
            room.use_up(chunk.data.len() as u64);
            if chunks.send(chunk).await.is_err() {
                // The disk side ended; it says why.
                break;
            }
            let message = tokio::time::timeout(idle, rest.message()).await;
            next = message
                .map_err(|_| std::io::Error::other("the sender made no progress"))?
                .map_err(std::io::Error::other)?;
        }
        Ok::<(), std::io::Error>(())
    };
    let forwarded = forwarded.await;
    drop(chunks);
    let taken = taken.await.map_err(std::io::Error::other)?;
    forwarded?;
    let vote = install(consensus, vote, taken?).await?;
    consensus.on_stage(Stage::SnapshotReceived, begun.elapsed());
    Ok(vote)
}

/// Hands a snapshot to consensus, and returns the vote of this node.
pub(crate) async fn install<S: StateMachine>(
    consensus: &Consensus<S>,
    vote: Vote,
    dir: SnapshotDir,
) -> std::io::Result<Vote> {
    check_commit(&vote, dir.meta().last_log_id).map_err(std::io::Error::other)?;
    let snapshot = openraft::Snapshot { meta: dir.meta().clone(), snapshot: dir };
    let installed = consensus.raft().install_full_snapshot(vote, snapshot).await;
    let installed = installed.map_err(|fatal| std::io::Error::other(fatal.to_string()))?;
    Ok(installed.vote)
}

fn count_received<S: StateMachine>(consensus: &Consensus<S>, message: &impl Message) {
    consensus.on_stage(Stage::Received(message.encoded_len()), Duration::ZERO);
}

fn append_in<S: StateMachine>(
    message: wire::AppendRequest,
) -> Result<AppendEntriesRequest<Types<S>>, Malformed> {
    let vote = required_vote(&message.vote)?;
    let prev_log_id = some_log_id_in(&message.previous);
    let entries = message.entries.into_iter().map(entry_in).collect::<Result<Vec<_>, _>>()?;
    check_origin(&vote, prev_log_id, &entries)?;
    let leader_commit = some_log_id_in(&message.committed);
    check_commit(&vote, leader_commit)?;
    Ok(AppendEntriesRequest { vote, prev_log_id, leader_commit, entries })
}

/// A later leader's commit would pass for one of the entries that it has replaced.
fn check_commit(vote: &Vote, commit: Option<LogId>) -> Result<(), Malformed> {
    match commit.is_none_or(|commit| commit.leader_id <= vote.leader_id) {
        true => Ok(()),
        false => Err(Malformed("a commit of a later leader than the one who sent it")),
    }
}

/// Refuses entries that the leader of this vote cannot have had behind each other. A stream may
/// outlive its leadership by a moment, and read from a log that the next leader rewrites already:
/// taken for true, such an append would break log matching.
fn check_origin(vote: &Vote, previous: Option<LogId>, entries: &[Entry]) -> Result<(), Malformed> {
    let mut last = previous;
    for Entry { log_id, .. } in entries {
        let follows = |before: LogId| {
            before.index + 1 == log_id.index && before.leader_id <= log_id.leader_id
        };
        if !last.is_none_or(follows) {
            return Err(Malformed("entries that do not follow each other"));
        }
        last = Some(*log_id);
    }
    match last.is_none_or(|last| last.leader_id <= vote.leader_id) {
        true => Ok(()),
        false => Err(Malformed("entries of a later leader than the one who sent them")),
    }
}

fn append_out<S: StateMachine>(result: AppendResult<Types<S>>) -> wire::AppendReply {
    let outcome = match result {
        Ok(upto) => Outcome::Matched(wire::Matched { log_id: some_log_id_out(&upto) }),
        Err(AppendError::Conflict { log_id, .. }) => Outcome::Conflict(log_id_out(&log_id)),
        Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(vote_out(&vote)),
    };
    wire::AppendReply { outcome: Some(outcome) }
}

fn malformed(error: Malformed) -> Status {
    Status::invalid_argument(error.to_string())
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LeaderId, Payload};

    fn id(term: u64, index: u64) -> LogId {
        LogId { leader_id: LeaderId { term, node_id: 1 }, index }
    }

    fn check(previous: Option<LogId>, ids: &[LogId]) -> Result<(), Malformed> {
        let entry = |id: &LogId| Entry { log_id: *id, payload: Payload::Blank };
        let entries: Vec<Entry> = ids.iter().map(entry).collect();
        check_origin(&Vote::new_committed(5, 1), previous, &entries)
    }

    #[test]
    fn entries_of_one_log_are_taken() {
        assert_eq!(check(None, &[id(0, 0), id(1, 1)]), Ok(()));
        assert_eq!(check(Some(id(3, 7)), &[id(3, 8), id(5, 9)]), Ok(()));
        assert_eq!(check(Some(id(3, 7)), &[]), Ok(()));
    }

    #[test]
    fn the_commit_of_a_later_leader_is_refused() {
        let later = Malformed("a commit of a later leader than the one who sent it");
        for (term, refusal) in [(5, None), (6, Some(later))] {
            let vote = Some(vote_out(&Vote::new_committed(5, 1)));
            let committed = Some(log_id_out(&id(term, 7)));
            let append = wire::AppendRequest { vote, committed, ..Default::default() };
            assert_eq!(append_in::<crate::tests::support::list::List>(append).err(), refusal);
        }
    }

    #[test]
    fn entries_of_two_logs_are_refused() {
        for (previous, ids) in [
            // The next leader's entry behind one of this leader.
            (id(5, 7), vec![id(6, 8)]),
            // What the next leader brought from an earlier one.
            (id(5, 7), vec![id(4, 8)]),
            (id(3, 7), vec![id(5, 8), id(4, 9)]),
            (id(3, 7), vec![id(3, 9)]),
            (id(6, 7), vec![]),
        ] {
            assert!(check(Some(previous), &ids).is_err(), "{previous:?} {ids:?}");
        }
    }
}
