//! Resends the items that a shard has refused without effect: after a split, at a lock, or for their other shards.
//!
//! Invariants
//! * Refused items are retried in their order. A shard also refuses the later items of a batch that name the same slots.
//! * No such refusal reaches a client.

use std::borrow::Cow;
use std::slice::from_ref;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use proto::log::v1::Item;
use resp::{Reply, ReplyError};

use super::transactions::{LockWait, named_keys};
use super::{Route, Shards, Way};
use crate::Client;
use talus_commands::Command;
use talus_replication::keyspace::{placement, users};

/// After this many refused resends, an item runs as a transaction, which can reserve its keys.
const RESENDS_MAX: u32 = 2;
/// A script then holds locks itself, which could make all later scripts escalate. It therefore waits this long first.
const SCRIPT_WAIT_MIN: Duration = Duration::from_millis(500);
/// The number of items that are resent together. It grows while they succeed.
const WINDOW_MIN: usize = 16;

impl Shards {
    /// Whether a reply says that nothing was done, and that its item has to be [dispatched](Self::dispatch) again.
    /// A split that it reports is known from now on.
    pub(crate) fn is_sent_on(&self, reply: &Reply) -> bool {
        let Reply::Error(ReplyError::Beyond { end }) = reply else { return is_deferred(reply) };
        self.learn(*end);
        true
    }

    /// Retries the refused items, and replaces their replies.
    pub(super) fn retry_refused<'a>(
        &'a self,
        way: Way<'a>,
        items: &'a [Item],
        replies: &'a mut [Reply],
    ) -> BoxFuture<'a, ()> {
        let mut open =
            Vec::from_iter((0..replies.len()).filter(|at| self.is_sent_on(&replies[*at])));
        Box::pin(async move {
            let (mut wait, mut resends, mut window) = (LockWait::default(), 0, open.len());
            while let Some(&head) = open.first() {
                // That item will be sent again, and these must not overtake it.
                if replies[..head].iter().any(users::is_outdated) {
                    return open
                        .iter()
                        .for_each(|at| replies[*at] = ReplyError::OutdatedUser.into());
                }
                let reply = match replies[head] {
                    Reply::Error(ReplyError::SpansShards) => {
                        Some(self.across_shards(way, &items[head]).await)
                    }
                    Reply::Error(ReplyError::Locked) => {
                        self.await_keys(way, &items[head], &mut wait, &mut resends).await
                    }
                    _ => None,
                };
                let answers = match reply {
                    Some(reply) => vec![reply],
                    None => {
                        let batch =
                            Vec::from_iter(open.iter().take(window).map(|at| items[*at].clone()));
                        self.send_leg(way, &batch).await
                    }
                };
                let before = open.len();
                open.iter().zip(answers).for_each(|(at, reply)| replies[*at] = reply);
                open.retain(|at| self.is_sent_on(&replies[*at]));
                window = WINDOW_MIN.max(4 * (before - open.len()));
                if open.first() != Some(&head) {
                    resends = 0;
                    // The items behind one that has timed out have waited just as long.
                    if !wait.has_timed_out() {
                        wait = LockWait::default();
                    }
                }
            }
        })
    }

    /// Handles an item that has met a lock. Returns its reply, or `None` when it should be resent.
    async fn await_keys(
        &self,
        way: Way<'_>,
        item: &Item,
        wait: &mut LockWait,
        resends: &mut u32,
    ) -> Option<Reply> {
        if *resends >= RESENDS_MAX && may_escalate(item, wait.total()) {
            *resends = 0;
            let (client, item) = as_transaction(way, item);
            return self.escalate(client, &item, wait).await;
        }
        *resends += 1;
        let keys = named_keys(item);
        // It may have been refused only to keep it behind another item.
        if *resends == 1 && !LockWait::sees_lock(self, &keys) {
            return None;
        }
        wait.wait(self, &keys).await.err().map(Reply::Error)
    }

    /// Runs an item as a cross-shard transaction.
    pub(super) async fn across_shards(&self, way: Way<'_>, item: &Item) -> Reply {
        if matches!(way, Way::Read(_)) {
            // The caller checks a read against this node's users. An empty read brings those up to date.
            let route = self.route_of(placement::slots(item).next().unwrap_or(0));
            let empty = Item { transaction: true, user: users::SERVER, ..Item::default() };
            let reply = self.send(way, &route, from_ref(&empty)).await.swap_remove(0);
            if reply.is_error() {
                return reply;
            }
        }
        let (client, item) = as_transaction(way, item);
        self.transact(client, &item).await
    }

    /// Sends an item to one particular shard until it meets no lock. A flush needs a shard without any, so it pauses it.
    pub(super) async fn send_past_locks(&self, way: Way<'_>, route: &Route, item: &Item) -> Reply {
        let (mut wait, mut paused) = (LockWait::default(), None);
        loop {
            let reply = self.send(way, route, from_ref(item)).await.swap_remove(0);
            if !matches!(reply, Reply::Error(ReplyError::Locked)) {
                return reply;
            }
            let flushes = has_command(item, |it| matches!(it.name, "flushall" | "flushdb"));
            let waited = if flushes && paused.is_none() {
                let slots = route.first()..self.table.load().end_of(route.first());
                self.pause_transactions(slots).boxed().await.map(|it| paused = Some(it))
            } else {
                wait.wait(self, &[]).await
            };
            if let Err(error) = waited {
                return error.into();
            }
        }
    }
}

/// Whether an item has met a lock or needs a transaction. Later items must not overtake it.
pub(super) fn is_deferred(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(ReplyError::Locked | ReplyError::SpansShards))
}

fn has_command(item: &Item, holds: fn(&Command) -> bool) -> bool {
    item.requests.iter().any(|it| talus_commands::resolve_at(u32::MAX, &it.args).is_ok_and(holds))
}

/// Whether a single-shard item that has `waited` for locks may run as a transaction.
fn may_escalate(item: &Item, waited: Duration) -> bool {
    let is_ordinary = |it: &Command| !it.is_internal() && it.stays_with_keys();
    // A blocking command would lose its place in the log's queue.
    item.waiter == 0
        && has_command(item, is_ordinary)
        && (waited >= SCRIPT_WAIT_MIN || !has_command(item, Command::is_script))
}

/// The tracking client and the item for a transaction. The permissions of a read are checked by its caller, so the log
/// needs its user only for the calls of a script.
fn as_transaction<'a>(way: Way<'a>, item: &'a Item) -> (Option<&'a Client>, Cow<'a, Item>) {
    match way {
        Way::Log(_) => (None, Cow::Borrowed(item)),
        Way::Tracked(client, _) => (Some(client), Cow::Borrowed(item)),
        Way::Read(_) => {
            let user =
                if has_command(item, Command::is_script) { item.user } else { users::SERVER };
            (None, Cow::Owned(Item { user, session: 0, wants_index: false, ..item.clone() }))
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn item(line: &'static str) -> Item {
        users::own_item(line.split(' ').map(Bytes::from).collect())
    }

    #[test]
    fn only_ordinary_requests_escalate_and_scripts_do_so_late() {
        assert!(may_escalate(&item("INCR k"), Duration::ZERO));
        assert!(!may_escalate(&item("EVAL return 1 k"), Duration::ZERO));
        assert!(may_escalate(&item("EVAL return 1 k"), SCRIPT_WAIT_MIN));
        let waiter = Item { waiter: 1, ..item("BLPOP k 0") };
        for item in [waiter, item("TALUS.VERSION k"), item("SCAN 0"), Item::default()] {
            assert!(!may_escalate(&item, SCRIPT_WAIT_MIN), "{item:?}");
        }
    }
}
