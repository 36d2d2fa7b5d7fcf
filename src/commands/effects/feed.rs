//! The change feed: what a watcher asks for, which effects it is told of, and in what form.
//!
//! Invariants
//! * A watcher learns neither name nor value of a key that it may not read.
//! * The changes of an entry are told together, or not at all.

use std::ops::Range;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use serde_json::{Value, json};
use storage::{Kind, Record};

use super::Cursor;
use super::record::{Recorded, Transaction, decode};
use crate::acl::User;
use crate::errors::refuse;
use crate::export::json_of;
use crate::{Args, Parse, keys_of};

/// Every key of every change is compared with each of them.
const PREFIXES_MAX: usize = 64;

/// TALUS CHANGES [AFTER cursor] [BLOCK milliseconds] [PREFIX prefix]... [TYPE type]... [PARTS ALL]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Watch {
    /// A cursor or a log index; without one, from now on.
    pub after: Option<Bytes>,
    /// For how long to wait if there is nothing to tell; 0 is without end.
    pub block_ms: Option<u64>,
    /// None means all keys.
    prefixes: Vec<Bytes>,
    /// None means all kinds.
    kinds: Vec<Kind>,
    /// Whether a part of a cross-shard transaction is reported even if it has no visible change.
    wants_all_parts: bool,
}

/// What a watcher is told at once.
#[derive(Debug, Default)]
pub struct Page {
    /// The id of the cluster.
    pub cluster: String,
    /// It has been told all up to this log index; 0 with shards.
    pub index: u64,
    /// In the order of each shard's log.
    pub entries: Vec<Entry>,
    /// The position before the entries.
    #[doc(hidden)]
    pub from: Cursor,
    /// The position after the page.
    #[doc(hidden)]
    pub to: Cursor,
}

/// The changes that one entry of the log has made.
#[derive(Debug)]
pub struct Entry {
    /// Its log index.
    pub index: u64,
    changes: Vec<Change>,
    /// The slots that its shard had at that index, in a sharded cluster.
    slots: Option<Range<u16>>,
}

#[derive(Debug, Default)]
struct Change {
    db: u32,
    /// None where whole databases change.
    key: Option<Bytes>,
    kind: Option<Kind>,
    event: String,
    /// None for a value that comes from a key of which the watcher is not told, and for the flush of one shard.
    request: Option<Vec<Bytes>>,
    transaction: Option<Transaction>,
}

impl Parse for Watch {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut watch = Self::default();
        while !args.is_empty() {
            if args.keyword_with_value("BLOCK") {
                watch.block_ms = Some(args.timeout_ms()?);
            } else {
                watch.set(args.next()?, args.bytes()?)?;
            }
        }
        Ok(watch)
    }
}

impl Watch {
    /// Takes one of the options `after`, `prefix`, `type` and `parts`.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn set(&mut self, option: &[u8], value: Bytes) -> Result<(), ReplyError> {
        match &option.to_ascii_lowercase()[..] {
            b"after" => self.after = Some(value),
            b"prefix" if self.prefixes.len() < PREFIXES_MAX => self.prefixes.push(value),
            b"prefix" => return Err(refuse(format!("ERR more than {PREFIXES_MAX} prefixes"))),
            b"type" => {
                let kind = Kind::SUPPORTED
                    .iter()
                    .copied()
                    .find(|it| value.eq_ignore_ascii_case(it.name().as_bytes()));
                let kind = kind.ok_or_else(|| refuse("ERR unknown type name"))?;
                self.kinds.retain(|known| *known != kind);
                self.kinds.push(kind);
            }
            b"parts" if value.eq_ignore_ascii_case(b"all") => self.wants_all_parts = true,
            _ => return Err(ReplyError::Syntax),
        }
        Ok(())
    }

    /// What it is told of a record, if anything. Without a user it may read all keys.
    ///
    /// # Errors
    /// The record is damaged.
    pub fn entry(&self, record: &Record, user: Option<&User>) -> storage::Result<Option<Entry>> {
        let mut changes = Vec::new();
        for (transaction, effects) in decode(record)? {
            let before = changes.len();
            let visible = effects.into_iter().filter_map(|effect| self.change(effect, user));
            changes.extend(visible.map(|it| Change { transaction: transaction.clone(), ..it }));
            if self.wants_all_parts && transaction.is_some() && changes.len() == before {
                changes.push(Change { event: "part".into(), transaction, ..Change::default() });
            }
        }
        let entry = Entry { index: record.index, changes, slots: None };
        Ok(Some(entry).filter(|entry| !entry.changes.is_empty()))
    }

    fn change(&self, effect: Recorded, user: Option<&User>) -> Option<Change> {
        let Recorded { db, kind, event, request } = effect;
        if kind.is_some_and(|kind| !self.kinds.is_empty() && !self.kinds.contains(&kind)) {
            return None;
        }
        let is_seen = |key: &Bytes| {
            let is_asked_for =
                self.prefixes.is_empty() || self.prefixes.iter().any(|it| key.starts_with(it));
            is_asked_for && user.is_none_or(|user| user.may_read_in(db, key))
        };
        let keys: Vec<_> = keys_of(&request).map(|key| is_seen(key).then(|| key.clone())).collect();
        let change =
            |key, event, request| Some(Change { db, key, kind, event, request, transaction: None });
        match &keys[..] {
            [] if kind.is_none() => change(None, event, Some(request)),
            [Some(key)] | [Some(_), Some(key)] => change(Some(key.clone()), event, Some(request)),
            [Some(from), None] => change(
                Some(from.clone()),
                "rename_from".into(),
                Some(vec!["DEL".into(), from.clone()]),
            ),
            [None, Some(to)] => change(Some(to.clone()), event, None),
            _ => None,
        }
    }
}

impl Page {
    /// From where to go on after a log index, as `CLIENT TOKEN` writes it.
    pub fn cursor(&self, index: u64) -> String {
        format!("{}-{index}", self.cluster)
    }

    /// The cursor for the next request.
    #[doc(hidden)]
    pub fn next_cursor(&self) -> String {
        match self.to.0.is_empty() {
            true => self.cursor(self.index),
            false => format!("{}-{}", self.cluster, self.to),
        }
    }

    /// The reply to TALUS CHANGES.
    pub fn reply(self) -> Reply {
        let cursor = Reply::bulk(self.next_cursor());
        let entries = self.entries.into_iter().map(Entry::reply).collect();
        Reply::Array(vec![cursor, Reply::Array(entries)])
    }

    /// The name, cursor and data of each server-sent event. They are built on demand, because cursors can be long.
    #[doc(hidden)]
    pub fn events(self) -> impl Iterator<Item = (&'static str, String, Value)> + Send {
        let bookmark = || ("bookmark", self.next_cursor(), json!({ "index": self.to.index() }));
        let bookmark = self.entries.is_empty().then(bookmark);
        let Self { cluster, entries, from: mut cursor, .. } = self;
        let event = move |entry: Entry| {
            cursor.advance(entry.slots.as_ref().map(|slots| slots.start), entry.index);
            ("changes", format!("{cluster}-{cursor}"), entry.json())
        };
        entries.into_iter().map(event).chain(bookmark)
    }
}

impl Entry {
    /// Assigns the entry to the slots of a shard. A flush loses its command, which would also delete the keys of the
    /// other shards, including those written after their own flush.
    #[doc(hidden)]
    #[must_use]
    pub fn within(mut self, slots: Option<Range<u16>>) -> Self {
        for change in self.changes.iter_mut().filter(|it| slots.is_some() && it.key.is_none()) {
            change.request = None;
        }
        Self { slots, ..self }
    }

    /// As it is told over HTTP.
    pub fn json(&self) -> Value {
        let changes = Vec::from_iter(self.changes.iter().map(Change::json));
        let mut entry = json!({ "index": self.index, "changes": changes });
        if let Some(bounds) = self.bounds() {
            entry["slots"] = json!(bounds);
        }
        entry
    }

    fn reply(self) -> Reply {
        let slots = self.bounds().map(|bounds| Reply::Array(bounds.map(Reply::count).into()));
        let changes = Reply::Array(self.changes.into_iter().map(Change::reply).collect());
        Reply::Array([Reply::count(self.index), changes].into_iter().chain(slots).collect())
    }

    /// The first and the last slot.
    fn bounds(&self) -> Option<[u16; 2]> {
        self.slots.as_ref().map(|slots| [slots.start, slots.end - 1])
    }
}

impl Change {
    fn reply(self) -> Reply {
        let words = |words: Vec<Bytes>| Reply::Array(words.into_iter().map(Reply::Bulk).collect());
        let mark = |it: Transaction| Reply::Array(vec![Reply::Bulk(it.id), Reply::count(it.parts)]);
        let fields = [
            Reply::count(self.db),
            Reply::bulk_or_null(self.key),
            Reply::bulk_or_null(self.kind.map(|kind| kind.name().into())),
            Reply::bulk(self.event),
            self.request.map_or(Reply::NullArray, words),
        ];
        Reply::Array(fields.into_iter().chain(self.transaction.map(mark)).collect())
    }

    fn json(&self) -> Value {
        let words = |words: &Vec<Bytes>| Vec::from_iter(words.iter().map(|word| json_of(word)));
        let mut change = json!({
            "db": self.db,
            "key": self.key.as_deref().map(json_of),
            "type": self.kind.map(Kind::name),
            "event": self.event,
            "command": self.request.as_ref().map(words),
        });
        if let Some(Transaction { id, parts }) = &self.transaction {
            change["transaction"] = json!({ "id": json_of(id), "parts": parts });
        }
        change
    }
}
