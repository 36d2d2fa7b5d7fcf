//! Client-side caching: clients are told when keys change that they may have cached
//! (<https://redis.io/docs/latest/develop/reference/client-side-caching/>).
//!
//! Every node applies every change, or hears of it from one that does, so each tells its own clients, and a change of leader is no matter. As in Redis,
//! a key is known by its name alone, in whichever database.
//!
//! Invariants
//! * A key is remembered before it is read, and a change is told after it can be read. So a change is in the reply,
//!   or is told, or both. What a script reads is known only afterwards: it is remembered before any later change is
//!   told, or else invalidated at once.
//! * A connection writes no push between the moment a key is remembered and the reply: no invalidation overtakes
//!   the value that it is about.
//! * The invalidations for a client's own write are queued before its reply is sent, and are sent with that reply.
//! * No invalidation is dropped. A key for which there is no room is invalidated, and so are all when this node may
//!   have missed changes; a client that does not take them is disconnected.
//! * BCAST names only keys that the user may read when they change.

mod prefixes;
mod readers;
mod table;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use resp::{Reply, ReplyError};
use storage::{Calls, Touched};
use tokio::task::coop;

use super::access::Access;
use super::{Client, Server};
use crate::read::barrier;
pub use table::Counts;
use table::{Table, Tracker};
use talus_commands::Command;
use talus_commands::verbs::{TrackingOptions, TrackingVerb};

/// Keys that are remembered or evicted while whoever applies the log may be waiting.
const KEYS_AT_ONCE: usize = 64;
/// How often a node makes sure that it still hears of changes.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// What the clients of this node have cached.
#[derive(Default)]
pub struct Tracking {
    /// There is one while any client tracks.
    table: Mutex<Option<Table>>,
    /// Whether there is: spares the lock.
    is_used: AtomicBool,
}

impl Tracking {
    fn with_table<T>(&self, work: impl FnOnce(&mut Table) -> T) -> Option<T> {
        if self.is_used.load(Ordering::Acquire) {
            self.table.lock().as_mut().map(work)
        } else {
            None
        }
    }

    /// Remembers the keys of requests that are about to be answered, if the client caches them.
    pub async fn remember<'r>(&self, client: &Client, keys: impl FnOnce() -> Vec<&'r Bytes>) {
        if !client.tracking.tracks_reads() {
            return;
        }
        for some in keys().chunks(KEYS_AT_ONCE) {
            self.with_table(|table| table.remember(client.id(), some));
            self.evict().await;
            coop::consume_budget().await;
        }
    }

    /// Remembers what scripts have read of the committed state, which is still locked.
    pub fn remember_script_reads(&self, calls: &Calls) {
        if !calls.reads.is_empty() {
            self.with_table(|table| table.remember_script_reads(calls));
        }
    }

    /// Tells a client not to cache what its script has read of a snapshot, since which anything may have changed.
    /// Some keys were remembered before.
    pub fn invalidate_script_reads(&self, calls: &Calls, remembered: Vec<&Bytes>) {
        let mut seen = BTreeSet::from_iter(remembered);
        for (author, key) in calls.reads.iter().filter(|(_, key)| seen.insert(key)) {
            self.with_table(|table| {
                table.reader(*author).map(|id| table.invalidate_for(id, &[key]))
            });
        }
    }

    /// Invalidates keys until the table is within its limits.
    pub async fn evict(&self) {
        while self.with_table(|table| table.evict(KEYS_AT_ONCE)) == Some(KEYS_AT_ONCE) {
            coop::consume_budget().await;
        }
    }

    /// Tells one client not to cache keys that it has read without their being remembered.
    pub fn invalidate_for(&self, client: &Client, keys: &[&Bytes]) {
        self.with_table(|table| table.invalidate_for(client.id(), keys));
    }

    /// Invalidates the whole cache of one client.
    pub(crate) fn invalidate_all_for(&self, client: &Client) {
        self.with_table(|table| table.invalidate_all_for(client.id()));
    }

    /// Tells of changes that were committed.
    pub fn applied(&self, touched: &Touched, access: &Access) {
        self.with_table(|table| table.applied(touched, &access.users()));
    }

    /// Tells all clients to drop everything.
    pub fn invalidate_all(&self) {
        self.with_table(Table::invalidate_all);
    }

    /// Tracks nothing for a client any more.
    pub fn turn_off(&self, client: &Client) {
        if client.tracking.is_on() {
            let mut table = self.table.lock();
            table.iter_mut().for_each(|table| table.remove(client.id()));
            table.take_if(|table| table.counts().clients == 0);
            self.is_used.store(table.is_some(), Ordering::Release);
            client.tracking.turn_off();
        }
    }

    /// For INFO.
    pub fn counts(&self) -> Counts {
        self.with_table(|table| table.counts()).unwrap_or_default()
    }
}

/// The keys of those requests whose replies a client may cache. Of a script they are those that it declares.
pub fn cached_keys<'r>(
    requests: impl IntoIterator<Item = (&'static Command, &'r [Bytes])>,
) -> Vec<&'r Bytes> {
    let requests = requests.into_iter();
    let mut keys = Vec::with_capacity(requests.size_hint().0);
    let reads = requests.filter(|(command, _)| command.is_read() || command.is_script());
    reads
        .flat_map(|(command, request)| command.keys_of(request))
        .for_each(|(key, _)| keys.push(key));
    keys
}

/// CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
pub async fn carry_out(server: &Server, client: &Arc<Client>, verb: TrackingVerb) -> Reply {
    match verb {
        TrackingVerb::On(options) => {
            server.shards.load_full().listen().await;
            turn_on(server, client, options).map(|()| Reply::OK).into()
        }
        TrackingVerb::Off => {
            server.observers.tracking.turn_off(client);
            Reply::OK
        }
        TrackingVerb::Caching(is_cached) => {
            client.tracking.opt(is_cached).map(|()| Reply::OK).into()
        }
        TrackingVerb::GetRedirect => Reply::Integer(client.tracking.redirect()),
        TrackingVerb::Info => client.tracking.info_reply(),
    }
}

fn turn_on(
    server: &Server,
    client: &Arc<Client>,
    asked: TrackingOptions,
) -> Result<(), ReplyError> {
    let redirect = asked.redirect.map(|id| find_client(server, id)).transpose()?;
    let prefixes = client.tracking.turn_on(asked)?.prefixes;
    redirect.iter().chain([client]).for_each(|client| client.expect_pushes());
    let tracking = &server.observers.tracking;
    let mut table = tracking.table.lock();
    let table =
        table.get_or_insert_with(|| Table::new(server.pushes.clone(), server.config.clone()));
    table.add(Tracker { client: Arc::clone(client), redirect, prefixes });
    tracking.is_used.store(true, Ordering::Release);
    Ok(())
}

fn find_client(server: &Server, id: i64) -> Result<Arc<Client>, ReplyError> {
    let text = "ERR The client ID you want redirect to does not exist";
    let found = u64::try_from(id).ok().and_then(|id| server.clients.get(id));
    found.ok_or_else(|| ReplyError::Raw(text.into()))
}

/// A node that is cut off hears of no changes, yet answers PING: its clients would trust their caches for ever.
pub async fn invalidate_while_cut_off(server: Arc<Server>) {
    let tracking = &server.observers.tracking;
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        if tracking.counts().clients > 0 && barrier(&server.replica.load_full()).await.is_err() {
            tracking.invalidate_all();
        }
    }
}
