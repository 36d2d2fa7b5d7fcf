//! Submits writes to one shard, and uploads those that are too large for one log entry.

use std::borrow::Borrow;

use proto::log::v1::Item;
use resp::{Reply, ReplyError};

use super::retries::is_deferred;
use super::{Route, Shards};
use crate::connection::oversize;
use talus_base::telemetry::traces::Parent;
use talus_commands::COMPATIBILITY_LEVEL;
use talus_replication::router::Awaited;
use talus_replication::upload;

impl Shards {
    /// Submits writes in order and returns their replies.
    pub(super) async fn submit_to(
        &self,
        route: &Route,
        items: &[impl Borrow<Item>],
        trace: Option<&Parent>,
    ) -> Vec<Reply> {
        let mut replies = Vec::new();
        while let rest @ [first, ..] = &items[replies.len()..] {
            let small = rest.iter().position(|item| upload::is_large(item.borrow()));
            match small.unwrap_or(rest.len()) {
                0 => replies.push(Box::pin(self.submit_large(route, first.borrow(), trace)).await),
                all if all == items.len() => return self.enqueue(route, items, trace).await,
                count => replies.extend(self.enqueue(route, &rest[..count], trace).await),
            }
            // The shard keeps the order only within one batch.
            if replies.iter().any(is_deferred) {
                replies.resize(items.len(), ReplyError::Locked.into());
            }
        }
        replies
    }

    async fn submit_large(&self, route: &Route, item: &Item, trace: Option<&Parent>) -> Reply {
        let level = self.system.level();
        match oversize::check(&self.live, level, upload::bytes_of(item)) {
            Err(error) => error.into(),
            Ok(()) if level >= COMPATIBILITY_LEVEL => {
                upload::write(&route.router, item, trace).await
            }
            Ok(()) => self.enqueue(route, std::slice::from_ref(item), trace).await.swap_remove(0),
        }
    }

    async fn enqueue(
        &self,
        route: &Route,
        items: &[impl Borrow<Item>],
        trace: Option<&Parent>,
    ) -> Vec<Reply> {
        // Created first, so that the wait for admission counts towards the timeout.
        let (awaited, replies) = Awaited::new(items.len());
        if let Err(busy) = route.router.admit().await {
            return vec![busy.into(); items.len()];
        }
        self.rounds.submit_to(&route.router, items.iter().map(Borrow::borrow), awaited, trace);
        replies.await
    }
}
