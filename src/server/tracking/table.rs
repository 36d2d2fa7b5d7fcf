//! Which clients a change concerns, and how they are told.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use resp::{Protocol, Reply};
use storage::{Calls, Change, Touched};

use super::prefixes::Prefixes;
use super::readers::Readers;
use crate::Pushes;
use crate::clients::Client;
use talus_base::config::Live;
use talus_commands::acl::Users;

/// Where a client of RESP2 hears of invalidations.
const CHANNEL: &str = "__redis__:invalidate";

/// A client that tracks.
pub struct Tracker {
    pub client: Arc<Client>,
    /// Who is told instead.
    pub redirect: Option<Arc<Client>>,
    /// None, unless it has asked for BCAST.
    pub prefixes: Vec<Bytes>,
}

/// How much is tracked.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    pub clients: usize,
    pub keys: usize,
    /// Each key counted once for each of its readers.
    pub items: usize,
    pub prefixes: usize,
}

/// The clients that track, and what.
pub struct Table {
    pushes: Pushes,
    config: Live,
    trackers: BTreeMap<u64, Tracker>,
    /// The ids of those without BCAST, by their marks as authors.
    authors: BTreeMap<u64, u64>,
    readers: Readers,
    prefixes: Prefixes,
}

impl Table {
    /// Nobody tracks yet.
    pub fn new(pushes: Pushes, config: Live) -> Self {
        let (trackers, authors, readers, prefixes) = Default::default();
        Self { pushes, config, trackers, authors, readers, prefixes }
    }

    /// Adds a client, or changes its options.
    pub fn add(&mut self, tracker: Tracker) {
        let id = tracker.client.id();
        tracker.prefixes.iter().for_each(|prefix| self.prefixes.add(prefix, id));
        if tracker.prefixes.is_empty() {
            self.authors.insert(tracker.client.tracking.mark(), id);
        }
        self.trackers.insert(id, tracker);
    }

    /// Removes a client. It stays among the readers of its keys, where it is passed over: to find them would take long.
    pub fn remove(&mut self, id: u64) {
        let Some(tracker) = self.trackers.remove(&id) else { return };
        self.authors.remove(&tracker.client.tracking.mark());
        tracker.prefixes.iter().for_each(|prefix| self.prefixes.remove(prefix, id));
    }

    /// A client reads keys.
    pub fn remember(&mut self, id: u64, keys: &[&Bytes]) {
        self.readers.add_all(keys, id);
    }

    /// The client that an author is, if it is at this node and its reads are remembered.
    pub fn reader(&self, author: u64) -> Option<u64> {
        self.authors.get(&author).copied()
    }

    /// Scripts have read keys.
    pub fn remember_script_reads(&mut self, calls: &Calls) {
        for (author, key) in &calls.reads {
            if let Some(id) = self.reader(*author) {
                self.readers.add(key, id);
                // Each key that goes has at least a byte.
                self.evict(1 + key.len());
            }
        }
    }

    /// Invalidates up to so many keys while there are too many. Returns how many.
    pub fn evict(&mut self, count_max: usize) -> usize {
        let config = self.config.now();
        let keys_max = config.limits.tracked_keys_max as usize;
        let bytes_max = config.limits.tracked_bytes_max.as_usize();
        for count in 0..count_max {
            let Some((key, ids)) = self.readers.evict(keys_max, bytes_max) else { return count };
            self.tell_readers(&ids, &key);
        }
        count_max
    }

    /// Tells of changes that were committed.
    pub fn applied(&mut self, touched: &Touched, users: &Users) {
        if !touched.emptied.is_empty() {
            return self.invalidate_all();
        }
        self.remember_script_reads(&touched.calls);
        touched.changes().for_each(|(key, change)| self.invalidate(key, change));
        self.broadcast(touched, users);
    }

    fn invalidate(&mut self, key: &[u8], change: &Change) {
        let Some(mut ids) = self.readers.take(key) else { return };
        let is_author = |id: &u64| self.trackers.get(id).is_some_and(|it| it.has_made(change));
        // Who is not told stays a reader: it may have read the key after this change, in the same transaction.
        if let Some(at) = ids.iter().position(is_author) {
            self.readers.add(key, ids.swap_remove(at));
        }
        self.tell_readers(&ids, key);
    }

    fn tell_readers(&self, ids: &[u64], key: &[u8]) {
        let trackers = ids.iter().filter_map(|id| self.trackers.get(id));
        self.tell_keys(trackers.filter(|tracker| tracker.prefixes.is_empty()), [key]);
    }

    /// One message for each prefix, with all of its keys.
    fn broadcast(&self, touched: &Touched, users: &Users) {
        let mut by_prefix = BTreeMap::<_, Vec<_>>::new();
        for (key, change) in touched.changes() {
            for prefix in self.prefixes.of(key) {
                by_prefix.entry(prefix).or_default().push((key, change));
            }
        }
        for (prefix, changes) in by_prefix {
            let trackers = self.prefixes.clients(prefix).filter_map(|id| self.trackers.get(id));
            self.tell_changes(trackers, &changes, users);
        }
    }

    /// Tells each client of the changes that others have made to keys that it may read. Those who hear of all share a
    /// message.
    fn tell_changes<'a>(
        &self,
        trackers: impl Iterator<Item = &'a Tracker>,
        changes: &[(&[u8], &Change)],
        users: &Users,
    ) {
        let mut told_all = Vec::new();
        for tracker in trackers {
            let Some(user) = tracker.client.login.user_among(users) else { continue };
            let told = changes
                .iter()
                .filter(|(key, change)| !tracker.has_made(change) && user.may_read(key));
            if told.clone().count() == changes.len() {
                told_all.push(tracker);
            } else {
                self.tell_keys([tracker], told.map(|(key, _)| *key));
            }
        }
        self.tell_keys(told_all, changes.iter().map(|(key, _)| *key));
    }

    /// Tells one client of keys.
    pub fn invalidate_for(&self, id: u64, keys: &[&Bytes]) {
        self.tell_keys(self.trackers.get(&id), keys.iter().map(|key| &key[..]));
    }

    /// Invalidates the whole cache of one client.
    pub fn invalidate_all_for(&self, id: u64) {
        self.tell(self.trackers.get(&id), &Reply::Null);
    }

    /// Tells all clients to drop everything.
    pub fn invalidate_all(&mut self) {
        self.readers = Readers::default();
        self.tell(self.trackers.values(), &Reply::Null);
    }

    fn tell_keys<'a>(
        &self,
        trackers: impl IntoIterator<Item = &'a Tracker>,
        keys: impl IntoIterator<Item = &'a [u8]>,
    ) {
        let mut keys = Vec::from_iter(keys);
        keys.sort_unstable();
        keys.dedup();
        if !keys.is_empty() {
            let keys = keys.into_iter().map(|key| Reply::bulk(key.to_vec()));
            self.tell(trackers, &Reply::Array(keys.collect()));
        }
    }

    /// The message is written once for each protocol.
    fn tell<'a>(&self, trackers: impl IntoIterator<Item = &'a Tracker>, keys: &Reply) {
        let (mut in_resp2, mut in_resp3) = (None, None);
        for client in trackers.into_iter().filter_map(|it| it.recipient(&self.pushes)) {
            let protocol = client.protocol();
            let (push, words) = match protocol {
                Protocol::Resp2 => (&mut in_resp2, &["message", CHANNEL][..]),
                _ => (&mut in_resp3, &["invalidate"][..]),
            };
            let write = || {
                let words = words.iter().copied().map(Reply::bulk).chain([keys.clone()]);
                self.pushes.write(&Reply::Push(words.collect()), protocol)
            };
            push.get_or_insert_with(write).send(client);
        }
    }

    /// How much is tracked.
    pub fn counts(&self) -> Counts {
        let (keys, items) = self.readers.counts();
        Counts { clients: self.trackers.len(), keys, items, prefixes: self.prefixes.count() }
    }
}

impl Tracker {
    /// Whether a change is its own, and it has asked for NOLOOP. What expires is nobody's change.
    fn has_made(&self, change: &Change) -> bool {
        let is_marked = change.author != 0 && change.author == self.client.tracking.author();
        is_marked && !change.event.ends_with(storage::EXPIRED)
    }

    /// The connection that gets its invalidations, if that can take any. It is told if that is gone.
    fn recipient(&self, pushes: &Pushes) -> Option<&Client> {
        let speaks_resp3 = |client: &Client| client.protocol() == Protocol::Resp3;
        let own = Some(&*self.client).filter(|client| speaks_resp3(client));
        let Some(other) = self.redirect.as_deref() else { return own };
        if other.is_killed() || other.mailbox.is_closed() {
            self.client.tracking.note_broken_redirect();
            let words = vec![Reply::bulk("tracking-redir-broken"), Reply::count(other.id())];
            pushes.write(&Reply::Push(words), Protocol::Resp3).send(own?);
            return None;
        }
        (speaks_resp3(other) || other.is_subscriber()).then_some(other)
    }
}
