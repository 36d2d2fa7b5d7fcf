//! Which keys a transaction changed, and by what: what waiters, tracking and keyspace events live on.
//!
//! Invariants
//! * Every change of a key is here, in the order in which it was made; what was taken back is not.
//! * What one event does to a key in several steps is one change, from its first state to its last.

mod fields;

use std::ops::Range;

use bytes::Bytes;

use crate::calls::Calls;
use crate::effects::Effects;
use crate::header::{Header, Kind};

/// The event by which a key is removed whose time has come.
pub const EXPIRED: &str = "expired";

/// What a transaction changed.
#[derive(Debug, Default, Clone)]
pub struct Touched {
    pub(crate) changes: Vec<Change>,
    /// Their keys, one behind the other.
    keys: Vec<u8>,
    /// The event that is going on.
    event: &'static str,
    /// Changes from this one on are its own.
    begun: usize,
    /// Whose changes are being made.
    pub(crate) author: u64,
    /// Databases that were flushed or swapped: any of their keys may have changed.
    pub emptied: Vec<u32>,
    /// How many large values are gone whose rows are deleted later.
    pub(crate) buried: u64,
    pub(crate) removed: crate::stats::Removed,
    /// What scripts have published.
    pub messages: Vec<Message>,
    /// What they have called.
    pub calls: Calls,
    pub(crate) effects: Effects,
    /// Present while fields are recorded.
    fields: Option<Box<fields::Fields>>,
}

/// A message for subscribers, which is sent only if its transaction is committed.
#[derive(Debug, Clone)]
pub struct Message {
    /// Whether its channel belongs to a slot.
    pub sharded: bool,
    /// The name of that channel.
    pub channel: Bytes,
    /// What subscribers are told.
    pub payload: Bytes,
}

/// What became of a key.
#[derive(Debug, Clone)]
pub struct Change {
    /// The database of the key.
    pub db: u32,
    /// Where [`Touched`] keeps it.
    pub key: Range<usize>,
    /// What happened, by the name that Redis gives it, such as `lpush`; empty where that tells nobody.
    pub event: &'static str,
    /// See [`crate::Txn::set_author`].
    pub author: u64,
    /// What it held, if it was there.
    pub before: Option<Kind>,
    /// What it holds, if it is there.
    pub after: Option<Kind>,
    /// See [`Header::size`]; 0 if it is not there.
    pub size: u64,
    /// The same before.
    pub size_before: u64,
    /// Whether it has got a deadline, or another one.
    pub has_new_deadline: bool,
}

/// A point to which changes can be taken back.
#[derive(Clone, Copy)]
pub(crate) struct Mark {
    changes: usize,
    keys: usize,
    emptied: usize,
    messages: usize,
    removed: crate::stats::Removed,
    buried: u64,
    effects: usize,
    expired_fields: usize,
}

impl Touched {
    /// Each change with its key, in order.
    pub fn changes(&self) -> impl ExactSizeIterator<Item = (&[u8], &Change)> {
        self.changes_from(0)
    }

    /// The same but for the first ones.
    pub(crate) fn changes_from(
        &self,
        first: usize,
    ) -> impl ExactSizeIterator<Item = (&[u8], &Change)> {
        self.changes[first..].iter().map(|change| (&self.keys[change.key.clone()], change))
    }

    /// Database and name of the key of each change.
    pub fn keys(&self) -> impl Iterator<Item = (u32, &[u8])> {
        self.changes().map(|(key, change)| (change.db, key))
    }

    /// The same of keys that were removed because they had expired.
    pub fn expired(&self) -> impl Iterator<Item = (u32, &[u8])> {
        let expired = self.changes().filter(|(_, change)| change.event == EXPIRED);
        expired.map(|(key, change)| (change.db, key))
    }

    /// Adds a change that was made elsewhere.
    pub fn push(&mut self, key: &[u8], change: Change) {
        let key = self.keep(key);
        self.changes.push(Change { key, ..change });
    }

    /// Begins an event, and returns the one before.
    pub(crate) fn begin(&mut self, event: &'static str) -> &'static str {
        self.begun = self.changes.len();
        std::mem::replace(&mut self.event, event)
    }

    /// Takes note of a change.
    pub(crate) fn note(&mut self, db: u32, key: &[u8], old: Option<&Header>, new: Option<&Header>) {
        let is_own = self.changes.len() > self.begun;
        let is_same =
            |last: &mut Change| is_own && last.db == db && &self.keys[last.key.clone()] == key;
        let (key, before, size_before) = match self.changes.pop_if(is_same) {
            Some(last) => (last.key, last.before, last.size_before),
            None => (self.keep(key), old.map(|old| old.kind), old.map_or(0, |old| old.size)),
        };
        let [was, is] = [old, new].map(|header| header.and_then(|header| header.deadline));
        self.changes.push(Change {
            db,
            key,
            event: self.event,
            author: self.author,
            before,
            after: new.map(|new| new.kind),
            size: new.map_or(0, |new| new.size),
            size_before,
            has_new_deadline: is.is_some() && is != was,
        });
    }

    fn keep(&mut self, key: &[u8]) -> Range<usize> {
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        start..self.keys.len()
    }

    /// How far it is. What is before stays as it is.
    pub(crate) fn mark(&mut self) -> Mark {
        self.begun = self.changes.len();
        Mark {
            changes: self.changes.len(),
            keys: self.keys.len(),
            emptied: self.emptied.len(),
            messages: self.messages.len(),
            buried: self.buried,
            removed: self.removed,
            effects: self.effects.list.len(),
            expired_fields: self.effects.expired_fields.len(),
        }
    }

    /// Forgets what came after a mark.
    pub(crate) fn undo_to(&mut self, mark: Mark) {
        self.changes.truncate(mark.changes);
        self.trim_fields();
        self.keys.truncate(mark.keys);
        self.emptied.truncate(mark.emptied);
        self.messages.truncate(mark.messages);
        self.buried = mark.buried;
        self.removed = mark.removed;
        self.begun = mark.changes;
        self.effects.list.truncate(mark.effects);
        self.effects.changes_seen = mark.changes;
        self.effects.expired_fields.truncate(mark.expired_fields);
    }
}
