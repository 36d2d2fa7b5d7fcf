//! The leader's end of the streams from other nodes' outboxes.

use std::pin::Pin;

use prost::Message;
use proto::log::v1::Batch;
use proto::node::v1::{ForwardReply, ForwardRequest, Route};
use raft::{NodeId, ShardId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Status, Streaming};

use super::Router;
use super::link::TRACES_MAX;
use super::outbox::Verdict;
use super::packer::{Done, Packer};

/// Answers of a forward stream.
pub type ForwardStream = Pin<Box<dyn Stream<Item = Result<ForwardReply, Status>> + Send>>;

/// Feeds forwarded batches to the packers of their shards, which `find` knows, and streams what becomes of them. That is
/// work for clients, done on their threads. `any` is a router of this node.
pub fn serve_forward(
    any: &Router,
    find: impl Fn(ShardId) -> Option<Packer> + Send + 'static,
    mut batches: Streaming<ForwardRequest>,
) -> ForwardStream {
    let (context, tracer) = (any.inner.context.clone(), any.inner.telemetry.tracer.clone());
    let (answers, replies) = mpsc::unbounded_channel();
    any.inner.home().spawn(async move {
        // The end of the stream or its breaking: the sender sees to what is unanswered.
        while let Ok(Some(request)) = batches.message().await {
            let shard = ShardId(request.route.as_ref().map_or(0, |route| route.shard));
            if request.route.as_ref().is_some_and(|it| context.system.is_expelled(it.source)) {
                return;
            }
            let here = (&context.cluster[..], shard, context.node);
            let Some((sequence, commands)) = check(&request, here) else { return };
            let done = Done::Remote { sequence, answers: answers.clone() };
            let ids = request.traces.as_chunks().0.iter().take(TRACES_MAX);
            let traces = ids.filter_map(|ids| Some(tracer.as_ref()?.remote(ids))).collect();
            match find(shard) {
                Some(packer) => {
                    packer.push(request.batch, commands, talus_base::clock::now(), traces, done)
                }
                None => done.tell(Verdict::NotLeader),
            }
        }
    });
    Box::pin(UnboundedReceiverStream::new(replies).map(Ok))
}

/// The number of a batch that is meant for this node, and how many commands it has; none when it is not. All of
/// the batch is decoded: what no replica can decode must not get into the log, where it would
/// end them all, at every start.
fn check(request: &ForwardRequest, here: (&[u8], ShardId, NodeId)) -> Option<(u64, usize)> {
    let Route { cluster, shard, target, .. } = request.route.as_ref()?;
    if (&cluster[..], ShardId(*shard), *target) != here {
        return None;
    }
    let batch = Batch::decode(request.batch.clone()).ok()?;
    Some((batch.origin?.sequence, batch.items.len()))
}

#[cfg(test)]
mod tests {
    use proto::log::v1::{Item, Origin};

    use super::*;

    #[test]
    fn a_batch_that_cannot_be_decoded_is_not_taken() {
        let request = |batch: Vec<u8>| {
            let route = Some(Route { target: 2, ..Route::default() });
            ForwardRequest { route, batch: batch.into(), ..ForwardRequest::default() }
        };
        let origin = Some(Origin { sequence: 7, ..Origin::default() });
        let whole = Batch { origin, items: vec![Item::default()] }.encode_to_vec();
        assert_eq!(check(&request(whole.clone()), (&[], ShardId(0), 2)), Some((7, 1)));
        assert_eq!(check(&request(whole.clone()), (&[], ShardId(0), 3)), None, "another node");
        assert_eq!(check(&request(whole.clone()), (&[], ShardId(1), 2)), None, "another shard");
        // An item of one byte, which announces a number.
        let broken = [whole, vec![0x12, 1, 0x08]].concat();
        assert_eq!(check(&request(broken), (&[], ShardId(0), 2)), None);
    }
}
