//! Reads the backlog of one shard, on this node or another.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream, StreamExt};
use prost::Message;
use proto::node::v1::{BacklogPage, BacklogPiece, BacklogRecord, BacklogRequest, ShardState};
use raft::{NodeId, ShardId, Wait};
use resp::ReplyError;
use storage::{After, Store, View};
use tokio::sync::Semaphore;
use tonic::Status;

use super::{RETRY_PAUSE, status, unavailable};
use crate::read::barrier;
use crate::read::consistency::applied_index;
use crate::{Replica, Server, Shards, damage, now};
use talus_commands::effects::Position;
use talus_replication::threads::Place;

/// A page ends with the record that reaches this size.
pub(super) const PAGE_BYTES: u64 = 256 << 10;
/// A page is sent in pieces, because one record can exceed the message size limit.
const PIECE_BYTES: usize = 1 << 20;
/// The time limit for another node's first reply, unless the shard is busy with a long write.
const CALL_MAX: Duration = Duration::from_secs(30);

/// The replies to a backlog request.
pub type BacklogStream = BoxStream<'static, Result<BacklogPiece, Status>>;

/// The slots and log index of a state.
pub(super) fn state_of(view: &View<'_>, epoch: u32) -> ShardState {
    let (slots, index) = (view.slots(), applied_index(view.applied()));
    let has_locks = view.has_locks();
    ShardState { first: slots.start.into(), end: slots.end.into(), index, epoch, has_locks }
}

pub(super) fn position_of(state: &ShardState) -> Position {
    Position { index: state.index, epoch: state.epoch }
}

/// The records after a log index, or without an index only the state of the shard.
///
/// A data shard must be known to exist, and is read behind a barrier. `None` is the system shard, whose barrier the
/// caller takes. On return, this node has users that are at least as new as the records.
pub(super) async fn fetch(
    server: &Server,
    shards: &Shards,
    first: Option<u16>,
    after: Option<u64>,
) -> Result<BacklogPage, ReplyError> {
    let Some(first) = first else {
        return read_backlog(&shards.system, move |store| read_page(store, after)).await;
    };
    let (route, started) = (shards.learn(first), now());
    let patience = server.config.now().raft.read_timeout_ms.duration();
    let mut failure = Status::unavailable("no node has a replica that is ready");
    loop {
        for node in shards.sources(&route) {
            let page = match node == shards.system.identity.node {
                true => read_here(shards, route.shard, after).await,
                false => ask(shards, node, route.shard, after).await,
            };
            match page {
                Ok(page) => {
                    if page.users > server.access().users().version {
                        barrier(&shards.system).await?;
                    }
                    return Ok(page);
                }
                Err(status) => failure = status,
            }
        }
        if started.elapsed() >= patience {
            return Err(unavailable(first, failure.message()));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn ask(
    shards: &Shards,
    node: NodeId,
    shard: ShardId,
    after: Option<u64>,
) -> Result<BacklogPage, Status> {
    let (mut client, route) = shards.shared_call(node, shard)?;
    let deadline = shards.system.consensus.progress().deadline(Wait::RemoteRead(shard), CALL_MAX);
    let reply = deadline.run(client.backlog(BacklogRequest { route: Some(route), after })).await;
    let reply = reply.ok_or_else(|| Status::deadline_exceeded("the request timed out"))?;
    let (mut pieces, mut bytes) = (reply?.into_inner(), BytesMut::new());
    while let Some(piece) = pieces.message().await? {
        bytes.extend_from_slice(&piece.data);
    }
    // The state is encoded last, so a page that has it is complete.
    let page = BacklogPage::decode(bytes.freeze()).ok().filter(|page| page.state.is_some());
    page.ok_or_else(|| Status::data_loss("the reply is incomplete"))
}

/// Serves a page to another node.
///
/// # Errors
/// The shard has no replica here, or no leader with a quorum.
pub async fn serve_backlog(
    server: Arc<Server>,
    request: BacklogRequest,
) -> Result<BacklogStream, Status> {
    let task = server.threads.at(Place::Clients).spawn(encode_page(Arc::clone(&server), request));
    let bytes = task.await.map_err(|error| Status::internal(error.to_string()))??;
    let pieces = bytes.chunks(PIECE_BYTES).map(|it| BacklogPiece { data: bytes.slice_ref(it) });
    Ok(stream::iter(Vec::from_iter(pieces)).map(Ok).boxed())
}

async fn encode_page(server: Arc<Server>, request: BacklogRequest) -> Result<Bytes, Status> {
    let shards = server.shards.load_full();
    let shard = ShardId(shards.system.broadcast.admit(request.route.as_ref())?.shard);
    let mut page = read_here(&shards, shard, request.after).await?;
    page.users = server.access().users().version;
    Ok(proto::codec::without_stalling(page.encoded_len(), || page.encode_to_vec()).into())
}

async fn read_here(
    shards: &Shards,
    shard: ShardId,
    after: Option<u64>,
) -> Result<BacklogPage, Status> {
    let replica = shards.served(shard)?;
    barrier(&replica).await.map_err(status)?;
    read_backlog(&replica, move |store| read_page(store, after)).await.map_err(status)
}

fn read_page(store: &Store, after: Option<u64>) -> storage::Result<BacklogPage> {
    let epoch = store.feed_epoch()?;
    let state = state_of(&store.view(0, 0), epoch);
    let latest = state.index;
    let mut page = BacklogPage { state: Some(state), reached: latest, ..BacklogPage::default() };
    if after.is_some_and(|after| after > latest) {
        page.not_kept = format!("the position is beyond the latest log index, {latest}");
        return Ok(page);
    }
    let Some(backlog) = store.backlog()? else {
        page.not_kept =
            "the change backlog is disabled; run TALUS BACKLOG <bytes> to retain future changes"
                .into();
        return Ok(page);
    };
    let Some(after) = after else { return Ok(page) };
    let Some(records) = store.records(&backlog, After::Index(after), PAGE_BYTES)? else {
        page.not_kept = format!("the changes after log index {after} are not in the backlog");
        return Ok(page);
    };
    let unfinished = records.last().filter(|last| last.index < backlog.last_index);
    page.reached = unfinished.map_or(latest, |last| last.index.min(latest));
    let records = records.into_iter().take_while(|record| record.index <= latest);
    page.records = records
        .map(|it| BacklogRecord { index: it.index, stream: it.stream, notes: it.notes })
        .collect();
    Ok(page)
}

/// Reads the backlog of a local replica. It fails if the replica is damaged.
pub(super) async fn read_backlog<T: Send + 'static>(
    replica: &Replica,
    read: impl FnOnce(&Store) -> storage::Result<T> + Send + 'static,
) -> Result<T, ReplyError> {
    let store = replica.current.load_full();
    off_thread(move || damage::checked(&store, read(&store))).await
}

/// Runs `work` on a thread that may block. Few run at a time, because a record may be large.
pub(super) async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    static READERS: Semaphore = Semaphore::const_new(4);
    let turn = READERS.acquire().await;
    let work = move || {
        let _turn = turn;
        work()
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(found) => found,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The process ends.
        Err(_) => std::future::pending().await,
    }
}
