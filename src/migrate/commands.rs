//! The commands that Redis writes to its AOF and sends to its replicas, as the requests that have their effects here.

use std::io;

use bytes::{Bytes, BytesMut};
use resp::{Decoder, Limits, Request, number};

use super::invalid;
use talus_commands::DATABASES;

/// What is applied together: one command, or a transaction.
#[derive(Debug, Default, PartialEq)]
pub struct Unit {
    /// Each with its database. None, if the command changes no data.
    pub requests: Vec<(u32, Request)>,
    /// Commands that do not exist here, for people.
    pub unknown: Vec<String>,
    /// The offset of its last byte, and the database that is selected there.
    pub offset: u64,
    pub db: u32,
}

/// Takes bytes as they come, and gives units.
pub struct Commands {
    decoder: Decoder,
    buffer: BytesMut,
    /// The offset of the last byte that has come, and that of the last unit.
    end: u64,
    offset: u64,
    db: u32,
    unit: Unit,
    is_in_transaction: bool,
    unit_bytes_max: usize,
}

impl Commands {
    /// Those after an offset, at which a database is selected.
    pub fn new(offset: u64, db: u32, unit_bytes_max: usize) -> Self {
        let limits = Limits {
            request_bytes_max: unit_bytes_max,
            args_max: unit_bytes_max,
            ..Limits::default()
        };
        let (decoder, buffer, unit) = (Decoder::new(limits), BytesMut::new(), Unit::default());
        Self {
            decoder,
            buffer,
            end: offset,
            offset,
            db,
            unit,
            is_in_transaction: false,
            unit_bytes_max,
        }
    }

    pub fn feed(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
        self.end += bytes.len() as u64;
    }

    /// The bytes that have come and are in no unit yet.
    pub fn unfinished_bytes(&self) -> u64 {
        self.end - self.offset
    }

    /// The next unit, if all of it has come.
    pub fn next(&mut self) -> io::Result<Option<Unit>> {
        self.read().map_err(|why| invalid(format!("{why}, after byte {}", self.offset)))
    }

    fn read(&mut self) -> Result<Option<Unit>, String> {
        while let Some(request) =
            self.decoder.decode(&mut self.buffer).map_err(|it| it.to_string())?
        {
            self.take(request)?;
            let offset = self.end - self.buffer.len() as u64;
            if !self.is_in_transaction {
                self.offset = offset;
                return Ok(Some(Unit { offset, db: self.db, ..std::mem::take(&mut self.unit) }));
            }
            if offset - self.offset > self.unit_bytes_max as u64 {
                return Err("a transaction is too large".into());
            }
        }
        Ok(None)
    }

    fn take(&mut self, mut request: Request) -> Result<(), String> {
        match &request[0].to_ascii_lowercase()[..] {
            b"multi" => self.is_in_transaction = true,
            b"exec" => self.is_in_transaction = false,
            b"select" => {
                let db = request.get(1).and_then(|db| number::parse_u64(db)?.try_into().ok());
                self.db = db.ok_or("SELECT is damaged")?;
            }
            // The last are notes in an AOF.
            b"ping" | b"replconf" | b"publish" | b"spublish" | [b'#', ..] => {}
            _ if self.db >= DATABASES => {
                return Err(format!("database {} is out of range", self.db));
            }
            b"msetex" => {
                let sets = as_sets(&request).ok_or("MSETEX is damaged")?;
                self.unit.requests.extend(sets.into_iter().map(|set| (self.db, set)));
            }
            _ if talus_commands::find(&request).is_err() => self.unit.unknown.push(shown(&request)),
            name => {
                match name {
                    b"xadd" | b"xtrim" => remove_limit(&mut request),
                    b"set" => remove_comparison(&mut request),
                    _ => {}
                }
                self.unit.requests.push((self.db, request));
            }
        }
        Ok(())
    }
}

/// Redis makes a rough trim an exact one, but leaves its LIMIT, which it overlooks when a master says it.
fn remove_limit(request: &mut Request) {
    let mut at = 2;
    while let [option, value, ..] = request.get(at..).unwrap_or_default() {
        match &option.to_ascii_lowercase()[..] {
            b"nomkstream" => at += 1,
            b"maxlen" | b"minid" => at += 2 + usize::from(value == "=" || value == "~"),
            b"limit" => drop(request.drain(at..at + 2)),
            _ => return,
        }
    }
}

fn is_among(word: &Bytes, options: &[&str]) -> bool {
    options.iter().any(|option| word.eq_ignore_ascii_case(option.as_bytes()))
}

/// Later versions let SET compare the old value. A master passes on only what has succeeded.
fn remove_comparison(set: &mut Request) {
    let compares = |at: &usize| is_among(&set[*at], &["ifeq", "ifne", "ifdeq", "ifdne"]);
    if let Some(at) = (3..set.len() - 1).find(compares) {
        set.drain(at..at + 2);
    }
}

/// `MSETEX count key value ... option ...`, whose condition has held likewise.
fn as_sets(msetex: &[Bytes]) -> Option<Vec<Request>> {
    let count = usize::try_from(number::parse_u64(msetex.get(1)?)?).ok()?;
    let (pairs, options) = msetex[2..].split_at_checked(count.checked_mul(2)?)?;
    let options = Vec::from_iter(options.iter().filter(|it| !is_among(it, &["nx", "xx"])).cloned());
    let set = |pair: &[Bytes]| [&["SET".into()], pair, &options].concat();
    // They are repeated for every key: KEEPTTL, or a deadline.
    (options.len() <= 2).then(|| pairs.chunks(2).map(set).collect())
}

/// The name of a request and its first argument, which is a key more often than not.
pub fn shown(request: &[Bytes]) -> String {
    let word = |word: &Bytes| word[..word.len().min(60)].escape_ascii().to_string();
    request.iter().take(2).map(word).collect::<Vec<_>>().join(" ")
}

/// The error of a command that does not exist here.
pub fn unknown(command: &str) -> io::Error {
    invalid(format!(
        "unsupported command `{command}`; use --skip-unknown-commands to skip such commands"
    ))
}
