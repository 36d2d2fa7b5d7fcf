//! Reads of keys that cross-shard transactions have locked.
//!
//! A transaction may have committed while a shard still has its old values, so a read of a locked key is refused with
//! [`ReplyError::Locked`]. It waits at the local replica first, and then goes to the dispatcher.
//!
//! Invariants
//! * Named keys are checked in the view that answers, before any part of the reply is written.
//! * A listing or a read of one key waits once, for the intents that it finds after its barrier. Later ones were
//!   undecided when it arrived, so it is ordered before them. A read of several keys cannot be: it might see a write
//!   that follows such a transaction.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use proto::log::v1::Item;
use raft::{Mutant, ReadError};
use resp::ReplyError;
use storage::View;

use super::look::LOG_TIME;
use super::unreadable;
use crate::session::Query;
use crate::shards::Scope;
use crate::shards::transactions::named_keys;
use crate::{Replica, Server, damage, now};
use talus_base::config::Consistency;
use talus_commands::{Command, Reach, resolve_at};
use talus_replication::keyspace::placement;
use talus_replication::transaction::{Key, TxnId, errors, rows};

/// Local waits are few and short, because the key may be locked again and the replica may be cut off.
const LOCAL_WAITS_MAX: u32 = 3;
const LOCAL_WAIT_MAX: Duration = Duration::from_secs(1);
/// The single-key reads of a batch share this time, because another node may be waiting for their replies.
const BATCH_WAIT_MAX: Duration = Duration::from_millis(250);

fn respects_locks(consistency: Consistency) -> bool {
    consistency != Consistency::Stale && !Mutant::ReadIgnoresLocks.is_on()
}

pub(super) fn lists_keys(command: &Command) -> bool {
    Scope::restricts(command) || command.reach() == Reach::Cursor
}

fn reads_one_key(command: &Command, request: &[Bytes]) -> bool {
    command.sole_slot(request).is_some() && command.name != "sort_ro"
}

fn commands_of(item: &Item) -> impl Iterator<Item = (&'static Command, &[Bytes])> {
    item.requests.iter().filter_map(|it| Some((resolve_at(u32::MAX, &it.args).ok()?, &it.args[..])))
}

fn is_listing(item: &Item) -> bool {
    !item.transaction && commands_of(item).any(|(command, _)| lists_keys(command))
}

fn holder(view: &View<'_>, db: u32, key: &[u8]) -> Result<Option<TxnId>, ReplyError> {
    let holder = view.lock_holder(db, key).map_err(|fault| damage::of_view(view, &fault))?;
    Ok(holder.map(TxnId::from_bytes))
}

fn check_key(view: &View<'_>, db: u32, key: &[u8]) -> Result<(), ReplyError> {
    holder(view, db, key)?.map_or(Ok(()), |_| Err(ReplyError::Locked))
}

/// Refuses a query that names a locked key, and makes the view detect the keys that it does not name.
/// A listing is refused until it `has_waited`, and a read of one key no longer than that.
#[inline]
pub(super) fn check_query(
    view: &View<'_>,
    query: &Query,
    has_waited: bool,
) -> Result<(), ReplyError> {
    if !view.has_locks() || !respects_locks(query.consistency) {
        return Ok(());
    }
    let is_listing = lists_keys(query.command);
    let ignores_locks = is_listing || (has_waited && reads_one_key(query.command, &query.request));
    view.respect_locks(!ignores_locks);
    if ignores_locks {
        return if has_waited { Ok(()) } else { Err(ReplyError::Locked) };
    }
    query.command.keys_of(&query.request).try_for_each(|(key, _)| check_key(view, query.db, key))
}

/// As [`check_query`]. A listing passes, because it has been through [`BatchWaits::before_item`].
pub(super) fn check_item(
    view: &View<'_>,
    item: &Item,
    consistency: Consistency,
) -> Result<(), ReplyError> {
    if !view.has_locks() || !respects_locks(consistency) || is_listing(item) {
        return Ok(());
    }
    placement::check(view, item)?;
    view.respect_locks(true);
    named_keys(item).iter().try_for_each(|key| check_key(view, key.db, &key.name))
}

/// As [`check_item`], for a MULTI whose reply is streamed. The patterns of SORT_RO would find a lock too late.
pub(crate) fn check_streamed(
    view: &View<'_>,
    item: &Item,
    consistency: Consistency,
) -> Result<(), ReplyError> {
    let sorts = || commands_of(item).any(|(command, _)| command.name == "sort_ro");
    if view.has_locks() && respects_locks(consistency) && sorts() {
        return Err(ReplyError::Locked);
    }
    check_item(view, item, consistency)
}

/// The time that the single-key reads of a batch have waited for locks.
#[derive(Default)]
pub struct BatchWaits(Duration);

impl BatchWaits {
    /// Makes a listing or a read of one key wait for the current holders. Returns whether it may ignore locks now.
    pub(super) async fn before_item(
        &mut self,
        server: &Server,
        replica: &Replica,
        item: &Item,
        consistency: Consistency,
    ) -> Result<bool, ReplyError> {
        if !replica.current.load().has_transactions() || !respects_locks(consistency) {
            return Ok(false);
        }
        if is_listing(item) {
            return Box::pin(await_all(server, replica)).await.map(|()| true);
        }
        let has_one_key =
            !item.transaction && commands_of(item).any(|(it, args)| reads_one_key(it, args));
        let limit = server.config.now().shards.lock_wait_ms.duration().min(BATCH_WAIT_MAX);
        if !has_one_key || self.0 >= limit {
            return Ok(false);
        }
        let (begun, holders) = (now(), Holders::of(replica, named_keys(item))?);
        let have_ended = Box::pin(holders.await_end(server, replica, limit - self.0)).await;
        self.0 += now() - begun;
        have_ended
    }
}

/// Waits for the transactions that now hold locks in a replica.
pub(crate) async fn await_all(server: &Server, replica: &Replica) -> Result<(), ReplyError> {
    Holders::all(replica)?.await_or_fail(server, replica).await
}

/// Waits for those that hold some keys. Each key, taken alone, can then be read even if it is locked again.
pub(crate) async fn await_keys(
    server: &Server,
    replica: &Replica,
    db: u32,
    names: &[Bytes],
) -> Result<(), ReplyError> {
    let keys = Vec::from_iter(names.iter().map(|name| Key { db, name: name.clone() }));
    Holders::of(replica, keys)?.await_or_fail(server, replica).await
}

/// The number of times that one read has waited at the local replica.
#[derive(Default)]
pub(crate) struct LocalWaits(u32);

impl LocalWaits {
    /// Waits after an item was refused as locked. Returns whether to try it again at this replica.
    pub async fn for_item(&mut self, server: &Server, replica: &Replica, item: &Item) -> bool {
        if self.0 == LOCAL_WAITS_MAX {
            return false;
        }
        self.0 += 1;
        let Ok(holders) = Holders::blocking(replica, item) else { return false };
        let limit = server.config.now().shards.lock_wait_ms.duration().min(LOCAL_WAIT_MAX);
        matches!(holders.await_end(server, replica, limit).await, Ok(true))
    }
}

/// The transactions that a read waits for.
#[derive(Default)]
struct Holders {
    /// The names of their intent rows.
    intents: BTreeSet<Vec<u8>>,
    /// The first locked key, if it is known.
    key: Option<Key>,
}

impl Holders {
    fn of(replica: &Replica, keys: Vec<Key>) -> Result<Self, ReplyError> {
        let (store, mut holders) = (replica.current.load(), Self::default());
        let view = store.view(0, LOG_TIME);
        for key in keys {
            if let Some(id) = holder(&view, key.db, &key.name)? {
                holders.intents.insert(rows::name(rows::INTENTS, id));
                holders.key.get_or_insert(key);
            }
        }
        Ok(holders)
    }

    fn all(replica: &Replica) -> Result<Self, ReplyError> {
        let (store, mut holders) = (replica.current.load(), Self::default());
        let listed = store.view(0, LOG_TIME).for_each_system(rows::INTENTS, |name, _| {
            holders.intents.insert(name.to_vec());
            ControlFlow::Continue(())
        });
        damage::checked(&store, listed).map(|()| holders)
    }

    /// The holders of an item's keys, or all if it may have met a key that it does not name.
    fn blocking(replica: &Replica, item: &Item) -> Result<Self, ReplyError> {
        let named = Self::of(replica, named_keys(item))?;
        let reads_unnamed = commands_of(item).any(|(it, _)| it.is_script() || it.name == "sort_ro");
        if is_listing(item) || (named.intents.is_empty() && reads_unnamed) {
            return Self::all(replica);
        }
        Ok(named)
    }

    fn have_ended(&mut self, replica: &Replica) -> bool {
        let store = replica.current.load();
        let view = store.view(0, LOG_TIME);
        self.intents.retain(|name| !matches!(view.system(name), Ok(None)));
        self.intents.is_empty()
    }

    /// Returns whether they have ended within `limit`.
    async fn await_end(
        mut self,
        server: &Server,
        replica: &Replica,
        limit: Duration,
    ) -> Result<bool, ReplyError> {
        if self.intents.is_empty() {
            return Ok(true);
        }
        let (begun, mut applied) = (now(), replica.consensus.watch_applied());
        let deadline = tokio::time::Instant::now() + limit;
        let ended = loop {
            if self.have_ended(replica) {
                break Ok(true);
            }
            match tokio::time::timeout_at(deadline, applied.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => break Err(unreadable(&ReadError::Stopped)),
                Err(_) => break Ok(false),
            }
        };
        let key = self.key.as_ref().map(|key| (key.db, &key.name[..]));
        server.telemetry.note_lock_wait(key, now() - begun);
        ended
    }

    async fn await_or_fail(self, server: &Server, replica: &Replica) -> Result<(), ReplyError> {
        let limit = server.config.now().shards.lock_wait_ms.duration();
        if self.await_end(server, replica, limit).await? {
            return Ok(());
        }
        server.telemetry.counters.lock_timeouts.increment();
        Err(errors::lock_timeout())
    }
}
