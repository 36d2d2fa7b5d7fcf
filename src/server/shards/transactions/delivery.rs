//! Sends transaction messages to the log of a shard.
//!
//! A message is resent only after a reply that proves that it had no effect.

use std::slice::from_ref;
use std::sync::Arc;

use futures::FutureExt;
use proto::log::v1::Item;
use raft::ShardId;
use resp::{Reply, ReplyError};
use tokio::runtime::Handle;

use crate::read;
use crate::shards::{Route, Shards};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_replication::keyspace::users;
use talus_replication::router::{Awaited, Router};
use talus_replication::transaction::{Message, Vote};

impl Shards {
    /// Sends a message to a shard that is known to exist, and returns its vote.
    ///
    /// # Errors
    /// The shard did not vote. The message may have been applied if the code is `UNCERTAIN`.
    #[doc(hidden)]
    pub async fn send_message(
        &self,
        shard: ShardId,
        message: &Message,
    ) -> Result<Vote, ReplyError> {
        let (route, item) = (self.route_to(shard), message.item());
        let mut was_upgraded = false;
        loop {
            self.system.serves()?;
            match Vote::of(self.submit_to(&route, from_ref(&item), None).await.swap_remove(0)) {
                // Its entry ended behind a refused request.
                Err(ReplyError::Locked) => {}
                Err(error) if error.to_string().starts_with("ERR unknown command") => {
                    if std::mem::replace(&mut was_upgraded, true) {
                        return Err(ReplyError::CrossSlot);
                    }
                    self.raise_level(&route).boxed().await?;
                }
                vote => return vote,
            }
        }
    }

    fn route_to(&self, shard: ShardId) -> Arc<Route> {
        let Some(first) = shard.first_slot() else { return Arc::clone(&self.system_route) };
        let route = self.route_of(first);
        if route.shard == shard { route } else { self.learn(first) }
    }

    /// Brings a shard to the cluster's feature level, if that supports transactions.
    async fn raise_level(&self, route: &Route) -> Result<(), ReplyError> {
        read::barrier(&self.system).await?;
        if self.system.level() < COMPATIBILITY_LEVEL {
            return Err(ReplyError::CrossSlot);
        }
        self.refresh();
        let item = Item { is_part: true, ..users::own_item(self.common().request.clone()) };
        // A failure shows when the message is resent.
        self.submit_to(route, from_ref(&item), None).await;
        Ok(())
    }
}

/// Submits a message now, behind this node's earlier ones, and does not wait for the vote.
pub(super) fn post(router: &Router, message: &Message) {
    let Ok(runtime) = Handle::try_current() else { return };
    let (router, item) = (router.clone(), message.item());
    let submit = move || {
        let (awaited, replies) = Awaited::new(1);
        router.submit([&item], awaited, None);
        replies
    };
    let first = submit();
    runtime.spawn(async move {
        let mut replies = first.await;
        while matches!(replies[..], [Reply::Error(ReplyError::Locked)]) {
            replies = submit().await;
        }
    });
}

/// Whether a message that failed with this error may have been applied.
pub(super) fn is_uncertain(error: &ReplyError) -> bool {
    error.code() == "UNCERTAIN"
}
