//! The commands that Redis writes to its AOF and sends to its replicas, as the requests that have their effects here.

mod modules;
mod translate;

use std::io;

use bytes::{Bytes, BytesMut};
use resp::{Decoder, Limits, Request, number};

use super::import::missing_database;
use super::invalid;
use talus_commands::databases;
use translate::translate;

/// What is applied together: one command, or a transaction.
#[derive(Debug, Default, PartialEq)]
pub struct Unit {
    /// Each with its database. None, if the command changes no data.
    pub requests: Vec<(u32, Request)>,
    /// Descriptions of the commands whose name or options are not supported.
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
    is_oversized: bool,
    has_omissions: bool,
    unit_bytes_max: usize,
    databases: u32,
    level: u32,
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
            is_oversized: false,
            has_omissions: false,
            unit_bytes_max,
            databases: databases::MAX,
            level: talus_commands::feature_level(),
        }
    }

    /// Makes a write to a database that the target lacks an error.
    pub fn with_databases(self, databases: u32) -> Self {
        Self { databases, ..self }
    }

    /// Translates the following commands for a target at this feature level.
    pub(crate) fn set_level(&mut self, level: u32) {
        // The default of `Limits::level` is 0, which no command has.
        self.level = level.max(1);
    }

    /// Sets whether any data before the first command was skipped.
    pub(crate) fn set_omissions(&mut self, has_omissions: bool) {
        self.has_omissions = has_omissions;
    }

    /// Appends received bytes.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
        self.end += bytes.len() as u64;
    }

    /// The bytes that have come and are in no unit yet.
    pub fn unfinished_bytes(&self) -> u64 {
        self.end - self.offset
    }

    /// Whether [`Self::next`] has failed because a unit exceeds the size limit.
    pub(crate) fn is_oversized(&self) -> bool {
        self.is_oversized
    }

    /// The next unit, if all of it has come.
    #[expect(clippy::should_implement_trait, reason = "more units can follow a `None`")]
    pub fn next(&mut self) -> io::Result<Option<Unit>> {
        self.read().map_err(|why| invalid(format!("{why}, after byte {}", self.offset)))
    }

    fn read(&mut self) -> Result<Option<Unit>, String> {
        while let Some(request) = self.decoder.decode(&mut self.buffer).map_err(|error| {
            self.is_oversized = matches!(error, resp::ProtocolError::Request);
            error.to_string()
        })? {
            self.take(request)?;
            let offset = self.end - self.buffer.len() as u64;
            if !self.is_in_transaction {
                self.offset = offset;
                return Ok(Some(Unit { offset, db: self.db, ..std::mem::take(&mut self.unit) }));
            }
            if offset - self.offset > self.unit_bytes_max as u64 {
                self.is_oversized = true;
                return Err("a transaction is too large".into());
            }
        }
        Ok(None)
    }

    fn take(&mut self, request: Request) -> Result<(), String> {
        match &request[0].to_ascii_lowercase()[..] {
            b"multi" => self.is_in_transaction = true,
            b"exec" => self.is_in_transaction = false,
            b"select" => {
                let db = request.get(1).and_then(|db| number::parse_u64(db)?.try_into().ok());
                self.db = db.ok_or("SELECT is damaged")?;
            }
            // The last are notes in an AOF.
            b"ping" | b"replconf" | b"publish" | b"spublish" | [b'#', ..] => {}
            _ if self.db >= self.databases => {
                let why = missing_database(self.db, self.databases);
                return Err(format!("database {} is out of range: {why}", self.db));
            }
            _ => {
                let requests = translate(request, self.level, &mut self.unit.unknown);
                for request in requests {
                    match modules::unsupported(&request, self.has_omissions) {
                        Some(description) => self.unit.unknown.push(description),
                        None => self.unit.requests.push((self.db, request)),
                    }
                }
                self.has_omissions |= !self.unit.unknown.is_empty();
            }
        }
        Ok(())
    }
}

/// The name of a request and its first argument, which is a key more often than not.
pub fn shown(request: &[Bytes]) -> String {
    let word = |word: &Bytes| word[..word.len().min(60)].escape_ascii().to_string();
    request.iter().take(2).map(word).collect::<Vec<_>>().join(" ")
}

/// The error of a command that does not exist here.
pub fn unknown(command: &str) -> io::Error {
    invalid(format!(
        "unsupported command `{command}` (unknown name or option); use --skip-unknown-commands to skip such commands"
    ))
}
