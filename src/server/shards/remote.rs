//! Reads whose replies are made whole, at this node's replica of a shard or at another node's.
//!
//! Another node always takes the barrier: the next read may go to a third one. Its replies are held in memory, so they have
//! the budget of a write.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use prost::Message;
use proto::log::v1::{Batch, Item};
use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::{ReadReply, ReadRequest};
use raft::{NodeId, Wait};
use resp::{Protocol, Reply, ReplyError};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{Route, Shards};
use crate::read::consistency::catch_up_anonymously;
use crate::read::locks::BatchWaits;
use crate::session::Query;
use crate::{Server, read};
use talus_base::config::Consistency;

/// With so many bytes of replies the other items are left to another call.
const REPLY_BYTES_ENOUGH: usize = 1 << 20;
/// How long a node that is present may take over a call, unless the shard is busy.
const CALL_MAX: Duration = Duration::from_secs(30);
/// Between two looks whether it is, and between two rounds of calls.
const PAUSE: Duration = Duration::from_millis(20);

/// The options of a read, which hold on whichever node serves it.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub server: &'a Arc<Server>,
    pub consistency: Consistency,
    /// Whether the read updates the access time of its keys; see `CLIENT NO-TOUCH`.
    pub touches: bool,
}

impl<'a> Reader<'a> {
    pub fn linearizable(server: &'a Arc<Server>) -> Self {
        Self { server, consistency: Consistency::Linearizable, touches: true }
    }

    pub fn of(server: &'a Arc<Server>, query: &Query) -> Self {
        Self { server, consistency: query.consistency, touches: query.touches }
    }
}

/// A reply for each item.
///
/// # Errors
/// `CLUSTERDOWN` when no replica can be read in time.
pub async fn read(
    reader: Reader<'_>,
    shards: &Shards,
    route: &Route,
    items: &[&Item],
) -> Result<Vec<Reply>, ReplyError> {
    let (mut replies, patience) =
        (Vec::new(), reader.server.config.now().raft.read_timeout_ms.duration());
    let mut deadline = Instant::now() + patience;
    while let rest @ [_, ..] = &items[replies.len()..] {
        let answered = match route.serving() {
            Some(replica) => read_here(reader, &replica, rest).await,
            None => fetch(reader, shards, route, rest).await,
        };
        match answered {
            Ok(more) => {
                replies.extend(more);
                deadline = Instant::now() + patience;
            }
            Err(error) if Instant::now() >= deadline => return Err(error),
            // It may be about to be born, or to go.
            Err(_) => sleep(PAUSE).await,
        }
    }
    Ok(replies)
}

async fn read_here(
    reader: Reader<'_>,
    replica: &crate::Replica,
    items: &[&Item],
) -> Result<Vec<Reply>, ReplyError> {
    catch_up_anonymously(replica, reader.consistency).await?;
    let (mut replies, mut waits) = (Vec::with_capacity(items.len()), BatchWaits::default());
    for item in items {
        replies.push(read::item(reader, replica, item, &mut waits).await?);
        tokio::task::coop::consume_budget().await;
    }
    Ok(replies)
}

/// The replies to the first items, at least one, from the first node that gives them. By then this node has the users that
/// were in force there.
///
/// # Errors
/// `CLUSTERDOWN` when none does.
pub async fn fetch(
    reader: Reader<'_>,
    shards: &Shards,
    route: &Route,
    items: &[&Item],
) -> Result<Vec<Reply>, ReplyError> {
    let mut batch = BytesMut::new();
    items.iter().for_each(|item| proto::log::put_item(item, &mut batch));
    let request = ReadRequest { route: None, batch: batch.freeze(), no_touch: !reader.touches };
    let consensus = &shards.system.consensus;
    for node in route.nodes().into_iter().filter(|node| consensus.is_present(*node)) {
        let Some(ReadReply { replies, users }) = ask(shards, route, node, request.clone()).await
        else {
            continue;
        };
        if users > reader.server.access().users().version {
            read::barrier(&shards.system).await?;
        }
        if let Ok(replies) = resp::decode_replies(&replies) {
            return Ok(replies);
        }
    }
    Err(ReplyError::ClusterDown("cannot read: no replica of the shard answers".into()))
}

pub(super) async fn ask(
    shards: &Shards,
    route: &Route,
    node: NodeId,
    request: ReadRequest,
) -> Option<ReadReply> {
    let deadline =
        shards.system.consensus.progress().deadline(Wait::RemoteRead(route.shard), CALL_MAX);
    let (channel, route) = shards.call(node, route.shard)?;
    let mut client = ClusterClient::new(channel).max_decoding_message_size(usize::MAX);
    let is_gone = async {
        while shards.system.consensus.is_present(node) {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        reply = deadline.run(client.read(ReadRequest { route: Some(route), ..request })) => {
            Some(reply?.ok()?.into_inner())
        }
        () = is_gone => None,
    }
}

/// Answers another node.
///
/// # Errors
/// When the shard cannot be read here.
pub async fn serve_read(server: Arc<Server>, request: ReadRequest) -> Result<ReadReply, Status> {
    let (_, replica) = server.shards.load().asked_for(request.route.as_ref())?;
    let batch =
        Batch::decode(request.batch).map_err(|it| Status::invalid_argument(it.to_string()))?;
    let unavailable = |error: ReplyError| Status::unavailable(error.to_string());
    read::barrier(&replica).await.map_err(unavailable)?;
    let reader = Reader { touches: !request.no_touch, ..Reader::linearizable(&server) };
    let (mut replies, mut waits) = (BytesMut::new(), BatchWaits::default());
    for item in &batch.items {
        let reply = read::item(reader, &replica, item, &mut waits).await.map_err(unavailable)?;
        let encode = || resp::encode(&reply, Protocol::Node, &mut replies);
        proto::codec::without_stalling(reply.held_bytes(), encode);
        if replies.len() >= REPLY_BYTES_ENOUGH {
            break;
        }
        tokio::task::coop::consume_budget().await;
    }
    Ok(ReadReply { replies: replies.freeze(), users: server.access().users().version })
}
