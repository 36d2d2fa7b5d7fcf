//! Transfers a [part](super::parts) of an export between nodes.
//!
//! ```text
//! caller   shards, format                    start
//! source                   snapshot states           data … data, last
//! ```
//! Only the part that is being copied has been started, so the caller buffers one flow-control window in total.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::ready;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::{ExportReply, ExportRequest};
use raft::{NodeId, ShardId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::parts::{self, Pieces, Snapshots};
use crate::{Server, Shards};
use talus_commands::export::Format;
use talus_replication::threads::Place;

/// The time limit for taking the snapshots of one node. Keepalives detect a failed node sooner.
const OPEN_MAX: Duration = Duration::from_secs(120);

/// The replies to an export request.
pub type ExportStream = BoxStream<'static, Result<ExportReply, Status>>;

/// The receiving end of a part.
struct Download {
    node: NodeId,
    /// Present until the part is started.
    start: Option<mpsc::Sender<ExportRequest>>,
    replies: Streaming<ExportReply>,
    _connection: ClusterClient<Channel>,
}

/// Has another node take snapshots. Returns their description and their keys.
pub(super) async fn open(
    shards: &Shards,
    node: NodeId,
    ids: &[ShardId],
    format: Format,
    pause: Option<u64>,
) -> Result<(ExportReply, Pieces), Status> {
    let (mut client, route) = shards.dedicated_call(node)?;
    let [format, target] = format.names().map(String::from);
    let shards = ids.iter().map(|id| id.0).collect();
    let (start, requests) = mpsc::channel(2);
    let _ = start.try_send(ExportRequest { route: Some(route), shards, format, target, pause });
    let opened = tokio::time::timeout(OPEN_MAX, client.export(ReceiverStream::new(requests))).await;
    let opened = opened.map_err(|_| Status::deadline_exceeded("taking the snapshots timed out"))?;
    let mut replies = opened?.into_inner();
    let head = replies.message().await?.ok_or_else(ended_early)?;
    let download = Download { node, start: Some(start), replies, _connection: client };
    Ok((head, stream::try_unfold(download, Download::next_piece).boxed()))
}

impl Download {
    async fn next_piece(mut self) -> io::Result<Option<(Bytes, Self)>> {
        if let Some(start) = self.start.take() {
            // If the call has failed, the replies report why.
            let _ = start.try_send(ExportRequest::default());
        }
        let reply = self.replies.message().await.and_then(|it| it.ok_or_else(ended_early));
        let node = self.node;
        let reply = reply.map_err(|status| {
            io::Error::other(format!("cannot export from node {node}: {}", status.message()))
        })?;
        Ok((!reply.is_last).then_some((reply.data, self)))
    }
}

fn ended_early() -> Status {
    Status::aborted("the stream ended early")
}

/// Serves a part to another node.
///
/// # Errors
/// A shard has no replica here, or no leader with a quorum.
pub async fn serve_export(
    server: Arc<Server>,
    mut requests: Streaming<ExportRequest>,
) -> Result<ExportStream, Status> {
    let request = requests.message().await?.ok_or_else(ended_early)?;
    let task = server.threads.at(Place::Clients).spawn(open_here(Arc::clone(&server), request));
    let opened = task.await.map_err(|error| Status::internal(error.to_string()))?;
    let Snapshots { preamble, states, keys } = opened?;
    let head = ExportReply {
        shards: states,
        has_streams: preamble.has_streams,
        has_field_ttls: preamble.has_field_ttls,
        ..ExportReply::default()
    };
    let replies = replies_of(keys);
    let rest = async move {
        requests.message().await?.ok_or_else(ended_early)?;
        Ok::<ExportStream, Status>(replies)
    };
    Ok(stream::once(ready(Ok(head))).chain(stream::once(rest).try_flatten()).boxed())
}

/// An error ends the call, so the last reply is sent only after all keys.
fn replies_of(keys: Vec<Pieces>) -> ExportStream {
    let reply = |piece: io::Result<Bytes>| match piece {
        Ok(data) => Ok(ExportReply { data, ..ExportReply::default() }),
        Err(error) => Err(Status::aborted(error.to_string())),
    };
    let last = ExportReply { is_last: true, ..ExportReply::default() };
    stream::iter(keys).flatten().map(reply).chain(stream::once(ready(Ok(last)))).boxed()
}

async fn open_here(server: Arc<Server>, request: ExportRequest) -> Result<Snapshots, Status> {
    let shards = server.shards.load_full();
    shards.system.broadcast.admit(request.route.as_ref())?;
    let ids = Vec::from_iter(request.shards.iter().copied().map(ShardId));
    let format = Format::named(&request.format, &request.target).filter(|_| !ids.is_empty());
    let format = format.ok_or_else(|| Status::invalid_argument("unknown format, or no shards"))?;
    let replicas = parts::latest_replicas(&shards, &ids).await.map_err(super::status)?;
    parts::open(server, replicas, format, request.pause).await.map_err(super::status)
}
