//! What the keyspace tells its node of the entries that it has applied. Nothing in the state depends on it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use proto::log::v1::{Item, Origin};
use resp::Reply;
use storage::{Store, Touched};

use super::flushes::ScriptFlush;
use crate::transaction::TxnId;
use talus_commands::Wait;
use talus_commands::acl::{Caller, Users};

/// Hears of all that is applied, in order: when it can be read, and before it is answered. Everybody waits
/// meanwhile.
pub trait Observer: Send + Sync {
    /// Entries were committed to a store.
    fn applied(&self, store: &Store, touched: Touched, attempts: Vec<Attempt>);

    /// These are the users from now on.
    fn users_changed(&self, users: Arc<Users>);

    /// Requests of a restricted user were committed; scripts among them may have been denied something.
    fn called(&self, origin: Origin, caller: &Caller);

    /// A script called a command that flushes or swaps databases.
    #[doc(hidden)]
    fn script_flushed(&self, _flush: &ScriptFlush) {}

    /// The steps of a cross-shard transaction did not reproduce their prepared replies, which is a bug.
    #[doc(hidden)]
    fn commit_differed(&self, _id: TxnId) {}

    /// Whether changes should name the hash fields that they affect.
    #[doc(hidden)]
    fn wants_fields(&self) -> bool {
        false
    }

    /// A snapshot has replaced the state: anything may have happened.
    fn replaced(&self);
}

/// A request of a client that waits, at any node.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// See [`Item::waiter`].
    pub waiter: u64,
    /// Where the client is connected.
    pub node: u64,
    /// Which run of that node's process.
    pub incarnation: u64,
    /// The database of the request.
    pub db: u32,
    /// What it goes on waiting for; nothing, if it has got its answer or has left.
    pub wait: Option<Wait>,
    /// The request that says so; else empty.
    pub in_vain: Vec<Bytes>,
    /// Which of the changes that are told with it are its own.
    pub changes: Range<usize>,
}

impl Attempt {
    pub(super) fn new(origin: Origin, item: &Item, reply: &Reply, changes: Range<usize>) -> Self {
        let in_vain = item.requests.first().filter(|_| talus_commands::is_nothing(reply));
        let in_vain = in_vain.map(|request| request.args.clone()).unwrap_or_default();
        let Origin { node, incarnation, .. } = origin;
        Self::of(item.waiter, [node, incarnation], item.db, in_vain, changes)
    }

    /// That of a waiter at a node in one of its runs.
    pub fn of(
        waiter: u64,
        [node, incarnation]: [u64; 2],
        db: u32,
        in_vain: Vec<Bytes>,
        changes: Range<usize>,
    ) -> Self {
        let wait =
            talus_commands::resolve(&in_vain).ok().and_then(|command| command.wait_of(&in_vain));
        Self { waiter, node, incarnation, db, wait, in_vain, changes }
    }
}
