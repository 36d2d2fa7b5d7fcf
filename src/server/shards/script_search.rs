//! Finds the source of a script that `EVAL` has cached in some shard. The search writes to no log.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::{FuturesUnordered, StreamExt};
use proto::log::v1::Item;
use proto::node::v1::ReadRequest;
use resp::Reply;
use storage::{SLOTS, View};
use tokio::time::{sleep, timeout};

use super::{Route, Shards, remote};
use crate::read;
use talus_replication::keyspace::users;

const RETRY_DELAY: Duration = Duration::from_millis(20);

impl Shards {
    /// The source from the first shard that has it. A shard that does not answer in time counts as not having it,
    /// so that the client gets `NOSCRIPT` and can fall back to `EVAL`.
    pub(super) async fn find_script_source(&self, digest: Bytes) -> Option<Bytes> {
        let request = [Bytes::from("SCRIPT"), Bytes::from("SHOW"), digest];
        let mut searches = FuturesUnordered::new();
        for slots in self.table.load_full().divide(0..SLOTS) {
            searches.push(self.search_slots(slots.start, slots.end, &request));
        }
        let first_hit = async move {
            loop {
                if let Some(source) = searches.next().await? {
                    return Some(source);
                }
            }
        };
        // The calling transaction holds locks, and needs time to finish.
        let limit = self.live.now().shards.transaction_timeout_ms.duration() / 2;
        timeout(limit, first_hit).await.ok().flatten()
    }

    /// Searches one shard of the routing table, and any that have split off it.
    async fn search_slots(&self, first: u16, end: u16, request: &[Bytes]) -> Option<Bytes> {
        let mut route = self.route_of(first);
        loop {
            let answer = self.show_script(&route, request).await;
            match answer {
                Some((_, Reply::Bulk(source))) => return Some(source),
                Some((next, _)) if next >= end => return None,
                Some((next, _)) => route = self.learn(next),
                None => sleep(RETRY_DELAY).await,
            }
        }
    }

    /// The end of a shard's slot range and its linearizable reply, or `None` if it cannot be read now.
    async fn show_script(&self, route: &Route, request: &[Bytes]) -> Option<(u16, Reply)> {
        if let Some(replica) = route.serving() {
            read::barrier(&replica).await.ok()?;
            let command = talus_commands::resolve_at(u32::MAX, request).ok()?;
            let show = |view: &View<'_>| {
                command.answer(view, request, 0).ok().map(|it| (view.slots().end, it))
            };
            return read::of_key(&replica, 0, show).await.ok().flatten();
        }
        let item = Item { is_part: true, ..users::own_item(request.to_vec()) };
        let mut batch = BytesMut::new();
        proto::log::put_item(&item, &mut batch);
        let call = ReadRequest { route: None, batch: batch.freeze(), no_touch: true };
        for node in route.nodes() {
            if !self.system.consensus.is_present(node) {
                continue;
            }
            let Some(answer) = remote::ask(self, route, node, call.clone()).await else { continue };
            if let Ok(replies) = resp::decode_replies(&answer.replies)
                && let [Reply::Array(pair)] = &replies[..]
                && let [Reply::Integer(end), reply] = &pair[..]
            {
                return Some((u16::try_from(*end).ok()?, reply.clone()));
            }
        }
        None
    }
}
