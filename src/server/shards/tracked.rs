//! Writes of clients that use `CLIENT TRACKING`.
//!
//! A remote leader replies before this node has applied the write. The client would then keep reading the old value
//! from its cache, so its replies wait until this node has queued the invalidations.

use std::borrow::Borrow;

use proto::log::v1::Item;
use raft::Wait;
use resp::Reply;

use super::{Route, Shards};
use crate::Client;
use talus_base::telemetry::traces::Parent;

impl Shards {
    /// Submits writes to one shard, and returns their replies once their invalidations are queued. If this node
    /// cannot confirm that, it invalidates the client's whole cache.
    pub(super) async fn submit_tracked(
        &self,
        client: &Client,
        route: &Route,
        items: &[impl Borrow<Item>],
        trace: Option<&Parent>,
    ) -> Vec<Reply> {
        let mut indexed = Vec::with_capacity(items.len());
        for item in items {
            indexed.push(Item { wants_index: true, ..Borrow::<Item>::borrow(item).clone() });
        }
        let answers = self.submit_to(route, &indexed, trace);
        let (mut replies, mut last, mut lacks_index) =
            (Vec::with_capacity(items.len()), None, false);
        for (answer, item) in answers.await.into_iter().zip(items) {
            let (reply, index) = answer.split_index();
            last = last.max(index);
            lacks_index |= index.is_none() && may_be_applied(&reply);
            replies.push(match index {
                Some(index) if Borrow::<Item>::borrow(item).wants_index => reply.with_index(index),
                _ => reply,
            });
        }
        if lacks_index || !self.observe(route, last).await {
            self.observers.tracking.invalidate_all_for(client);
        }
        replies
    }

    /// Waits until this node's observers have seen a shard's log up to an index. Returns whether they have.
    pub(super) async fn observe(&self, route: &Route, index: Option<u64>) -> bool {
        let Some(index) = index else { return true };
        match route.serving() {
            Some(replica) => {
                replica.consensus.reach(index).await.is_ok() && route.serving().is_some()
            }
            None => {
                let limit = self.live.now().raft.read_timeout_ms.duration();
                let progress = self.system.consensus.progress();
                let deadline = progress.deadline(Wait::RemoteRead(route.shard), limit);
                deadline.run(route.relay.reach(index)).await.unwrap_or(false)
            }
        }
    }
}

/// Whether a write with this reply may have taken effect.
pub(super) fn may_be_applied(reply: &Reply) -> bool {
    match reply {
        Reply::Error(error) => error.code() == "UNCERTAIN",
        _ => true,
    }
}
