//! The effects of one log entry as a record of the backlog.
//!
//! ```text
//! stream   requests, as a Redis sends them to its replicas: the first is SELECT; MULTI and EXEC enclose
//!          the effects of an item that has several
//! notes    for each of those: database 1 | kind 1: 0 is none, else as in a header | length 1, event
//! ```
//! A request without an event is for replicas alone. The notes have only the low byte of the database, so readers
//! take it from SELECT.
//!
//! `TALUS.PART id parts` and `TALUS.PART` enclose a shard's part of a cross-shard transaction. Redis replicas never
//! receive them, because a sharded cluster has none.

use bytes::{Bytes, BytesMut};
use resp::{Reply, decode_replies, encode_request, number};
use storage::{Effect, Fault, Kind, Record, Txn};

const PART: &str = "TALUS.PART";

/// The record of the entry that is being applied.
#[derive(Default)]
pub struct Recorder {
    stream: BytesMut,
    notes: Vec<u8>,
    /// The database that is selected at the end of the stream.
    db: Option<u32>,
}

impl Recorder {
    /// Takes over the effects of an item that has ended.
    pub fn end_item(&mut self, txn: &mut Txn<'_>) {
        let effects = txn.take_effects();
        let is_transaction = effects.len() > 1;
        for (number, Effect { db, kind, event, request }) in effects.into_iter().enumerate() {
            if self.db.replace(db) != Some(db) {
                self.frame(&["SELECT", &db.to_string()]);
            }
            if is_transaction && number == 0 {
                self.frame(&["MULTI"]);
            }
            self.stream.extend_from_slice(&request);
            self.notes.extend([db as u8, kind.map_or(0, |kind| kind as u8 + 1), event.len() as u8]);
            self.notes.extend_from_slice(event.as_bytes());
        }
        if is_transaction {
            self.frame(&["EXEC"]);
        }
    }

    /// Like [`Self::end_item`], for one of the `parts` of a cross-shard transaction. It is recorded even without effects.
    #[doc(hidden)]
    pub fn end_part(&mut self, txn: &mut Txn<'_>, id: &str, parts: u32) {
        if !txn.is_split() || !txn.records_effects() {
            return self.end_item(txn);
        }
        self.frame(&[PART, id, &parts.to_string()]);
        self.end_item(txn);
        self.frame(&[PART]);
    }

    fn frame(&mut self, words: &[&str]) {
        encode_request(words, &mut self.stream);
        self.notes.extend([0; 3]);
    }

    /// Puts it into the backlog.
    ///
    /// # Errors
    /// A fault, or that it takes too long where others wait.
    pub fn end_entry(self, txn: &mut Txn<'_>) -> storage::Result<()> {
        txn.append_to_backlog(&self.stream, &self.notes)
    }
}

/// An effect that was read from a record.
pub(super) struct Recorded {
    pub db: u32,
    pub kind: Option<Kind>,
    pub event: String,
    pub request: Vec<Bytes>,
}

/// Identifies the cross-shard transaction that made a change.
#[derive(Debug, Clone)]
pub(super) struct Transaction {
    pub id: Bytes,
    /// The number of shards in which it changed data.
    pub parts: u64,
}

/// Consecutive effects: a part of a cross-shard transaction, or the writes between such parts.
pub(super) type Group = (Option<Transaction>, Vec<Recorded>);

/// The effects in a record that have an event.
pub(super) fn decode(record: &Record) -> storage::Result<Vec<Group>> {
    let (mut notes, mut db) = (&record.notes[..], 0);
    let requests = decode_replies(&record.stream).ok();
    let all: Option<Vec<Recorded>> = requests
        .and_then(|all| all.into_iter().map(|it| recorded(it, &mut notes, &mut db)).collect());
    let damaged = || Fault::Damaged {
        what: "backlog",
        detail: format!("the record of entry {}", record.index),
    };
    Ok(all.and_then(grouped).ok_or_else(damaged)?)
}

fn grouped(effects: Vec<Recorded>) -> Option<Vec<Group>> {
    let mut groups: Vec<Group> = vec![(None, Vec::new())];
    for effect in effects {
        if !effect.event.is_empty() {
            groups.last_mut()?.1.push(effect);
            continue;
        }
        let transaction = match &effect.request[..] {
            [name, id, parts] if name == PART => {
                Some(Transaction { id: id.clone(), parts: number::parse_u64(parts)? })
            }
            [name] if name == PART => None,
            _ => continue,
        };
        groups.push((transaction, Vec::new()));
    }
    Some(groups)
}

fn recorded(request: Reply, notes: &mut &[u8], db: &mut u32) -> Option<Recorded> {
    let Reply::Array(words) = request else { return None };
    let word = |word| if let Reply::Bulk(word) = word { Some(word) } else { None };
    let request: Vec<Bytes> = words.into_iter().map(word).collect::<Option<_>>()?;
    if let [name, index] = &request[..]
        && name == "SELECT"
    {
        *db = number::parse_u64(index)?.try_into().ok()?;
    }
    let &[_, kind, len] = notes.split_off(..3)? else { return None };
    Some(Recorded {
        db: *db,
        kind: kind.checked_sub(1).and_then(|at| Kind::SUPPORTED.get(usize::from(at)).copied()),
        event: String::from_utf8(notes.split_off(..usize::from(len))?.to_vec()).ok()?,
        request,
    })
}
