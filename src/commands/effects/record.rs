//! The effects of one log entry as a record of the backlog.
//!
//! ```text
//! stream   requests, as a Redis sends them to its replicas: the first is SELECT; MULTI and EXEC enclose
//!          the effects of an item that has several
//! notes    for each of those: database 1 | kind 1: 0 is none, else as in a header | length 1, event
//! ```
//! A request without an event is for replicas alone. The notes have only the low byte of the database, so readers
//! take it from SELECT.

use bytes::{Bytes, BytesMut};
use resp::{Reply, decode_replies, encode_request, number};
use storage::{Effect, Fault, Kind, Record, Txn};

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

/// The effects in a record that have an event.
pub(super) fn decode(record: &Record) -> storage::Result<Vec<Recorded>> {
    let (mut notes, mut db) = (&record.notes[..], 0);
    let requests = decode_replies(&record.stream).ok();
    let all = requests
        .and_then(|all| all.into_iter().map(|it| recorded(it, &mut notes, &mut db)).collect());
    let damaged = || Fault::Damaged {
        what: "backlog",
        detail: format!("the record of entry {}", record.index),
    };
    let mut all: Vec<Recorded> = all.ok_or_else(damaged)?;
    all.retain(|effect| !effect.event.is_empty());
    Ok(all)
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
