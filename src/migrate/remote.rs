//! A running cluster as the target of an import: written to as by any client, with the rights of its user.
//!
//! A value of several parts is put together under another name, and renamed when it is whole.
//!
//! Invariants
//! * Under its own name a value is whole, whenever the import ends. What is left under the other one expires.
//! * Nothing that may have been applied is sent again, unless that does no harm.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use resp::{Reply, Request};
use storage::slot_of;

use super::requests::{self, BATCH_WEIGHT};
use super::server::{Server, array, strange};
use super::{Connection, OnConflict, Tally, Target, about};
use talus_commands::rdb::{Key, Part, Record};

/// How long a value that is not whole outlives its last part.
const UNFINISHED_MS: u64 = 10 * 60 * 1000;
/// So often, and after such pauses, a request is sent that the cluster has no time or no leader for.
const TRIES_MAX: usize = 60;
const PAUSE: Duration = Duration::from_millis(500);

/// A connection to it, and what waits to be sent.
pub struct Remote {
    connection: Connection,
    on_conflict: OnConflict,
    db: u32,
    /// Values that are one request each.
    batch: Vec<(Key, Request)>,
    weight: usize,
    large: Option<Large>,
    conflicts: Tally,
    /// Whether the cluster accepts the streams of Redis 8, once that is known.
    has_redis_8_streams: Option<bool>,
}

/// A value whose parts are coming.
enum Large {
    /// The cluster has the key already.
    Unwanted,
    Unfinished {
        name: Bytes,
        exists: bool,
    },
}

impl Target for Remote {
    fn put(&mut self, record: Record) -> io::Result<()> {
        match self.adapt(record)? {
            Record::Omitted(_) => Ok(()),
            Record::Library(source) => self.library(&source),
            Record::Whole(key, value) => self.whole(key, &value),
            Record::Part(key, part) => self.part(&key, &part),
            Record::End(key) => self.end(&key),
            Record::LeftOut(..) => match self.large.take() {
                Some(Large::Unfinished { name, .. }) => {
                    self.connection.ask(request!["DEL", name]).map(drop)
                }
                _ => Ok(()),
            },
        }
    }

    fn flush(&mut self) -> io::Result<Tally> {
        self.send_batch().map(|()| std::mem::take(&mut self.conflicts))
    }
}

impl Remote {
    /// The cluster at the other end of a new connection.
    pub fn new(connection: Connection, on_conflict: OnConflict) -> Self {
        let (batch, conflicts) = (Vec::new(), Tally::default());
        Self {
            connection,
            on_conflict,
            db: 0,
            batch,
            weight: 0,
            large: None,
            conflicts,
            has_redis_8_streams: None,
        }
    }

    /// Converts a stream for a cluster below feature level 5.
    fn adapt(&mut self, record: Record) -> io::Result<Record> {
        let Some(key) = record.key().filter(|_| record.has_redis_8_stream()) else {
            return Ok(record);
        };
        if self.has_redis_8_streams.is_none() {
            // Without parameters, this changes nothing. Unlike INFO, it needs only the permissions of a writer.
            let reply = self.connection.try_ask(request!["XCFGSET", key.name])?;
            let says =
                |text: &str| matches!(&reply, Reply::Error(it) if it.to_string().contains(text));
            self.has_redis_8_streams = Some(!says("unknown command") && !says("feature level"));
        }
        Ok(if self.has_redis_8_streams == Some(true) { record } else { record.into_portable() })
    }

    fn replaces(&self) -> bool {
        self.on_conflict == OnConflict::Replace
    }

    fn conflict(&mut self, what: impl std::fmt::Display) -> io::Result<()> {
        if self.on_conflict == OnConflict::Fail {
            return Err(io::Error::other(format!("{what} already exists on the target")));
        }
        self.conflicts.note(what);
        Ok(())
    }

    fn select(&mut self, db: u32) -> io::Result<()> {
        if db != self.db {
            self.send_batch()?;
            self.connection.ask(request!["SELECT", db])?;
            self.db = db;
        }
        Ok(())
    }

    fn library(&mut self, source: &Bytes) -> io::Result<()> {
        let first_line = source.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let library = format!("the library {}", first_line.escape_ascii());
        match self.connection.try_ask(requests::load(source, self.replaces()))? {
            Reply::Error(error) if error.to_string().ends_with("already exists") => {
                self.conflict(library)
            }
            Reply::Error(error) => Err(io::Error::other(format!("{library}: {error}"))),
            _ => Ok(()),
        }
    }

    fn whole(&mut self, key: Key, value: &Part) -> io::Result<()> {
        self.select(key.db)?;
        let request = requests::create(&key, value, self.replaces());
        self.weight += requests::weight(&request);
        self.batch.push((key, request));
        if self.weight < BATCH_WEIGHT { Ok(()) } else { self.send_batch() }
    }

    fn send_batch(&mut self) -> io::Result<()> {
        self.weight = 0;
        for tries in 1.. {
            let (keys, requests): (Vec<_>, Vec<_>) = self.batch.drain(..).unzip();
            let replies = self.connection.ask_all(&requests)?;
            for ((key, request), reply) in keys.into_iter().zip(requests).zip(replies) {
                match reply {
                    _ if tries < TRIES_MAX && is_postponed(&reply) => {
                        self.batch.push((key, request))
                    }
                    Reply::Null => self.conflict(key)?,
                    Reply::Error(error) if error.code() == "BUSYKEY" => self.conflict(key)?,
                    Reply::Error(error) => return Err(io::Error::other(format!("{key}: {error}"))),
                    _ => {}
                }
            }
            if self.batch.is_empty() {
                break;
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn begin(&mut self, key: &Key) -> io::Result<Large> {
        self.select(key.db)?;
        if self.replaces()
            || self.transact(vec![request!["EXISTS", key.name]])? == [Reply::Integer(0)]
        {
            return Ok(Large::Unfinished { name: other_name(&key.name), exists: false });
        }
        self.conflict(key).map(|()| Large::Unwanted)
    }

    fn part(&mut self, key: &Key, part: &Part) -> io::Result<()> {
        let mut large = self.large.take().map_or_else(|| self.begin(key), Ok)?;
        if let Large::Unfinished { name, exists } = &mut large {
            let mut all = vec![request!["EXISTS", *name]];
            all.extend(requests::add(name, part));
            all.push(request!["PEXPIRE", *name, UNFINISHED_MS]);
            let replies = self.transact(all).map_err(about(key))?;
            check(&replies, *exists).map_err(about(key))?;
            *exists = replies.last() == Some(&Reply::Integer(1));
        }
        self.large = Some(large);
        Ok(())
    }

    fn end(&mut self, key: &Key) -> io::Result<()> {
        let Some(Large::Unfinished { name, exists: true }) = self.large.take() else {
            return Ok(());
        };
        let deadline = |at| request!["PEXPIREAT", name, at];
        let replies = self.transact(vec![
            request!["EXISTS", name],
            key.deadline.map_or_else(|| request!["PERSIST", name], deadline),
            request![if self.replaces() { "RENAME" } else { "RENAMENX" }, name, key.name],
            request!["DEL", name],
        ]);
        let replies = replies.map_err(about(key))?;
        check(&replies[..2], true).map_err(about(key))?;
        match &replies[2] {
            Reply::Integer(0) => self.conflict(key),
            // Unless its deadline has passed meanwhile.
            Reply::Error(error) if !error.to_string().ends_with("no such key") => {
                Err(io::Error::other(format!("{key}: {error}")))
            }
            _ => Ok(()),
        }
    }

    /// The replies to requests that are applied together.
    fn transact(&mut self, requests: Vec<Request>) -> io::Result<Vec<Reply>> {
        let count = requests.len();
        let all = [vec![request!["MULTI"]], requests, vec![request!["EXEC"]]].concat();
        for tries in 1.. {
            let replies = self.connection.ask_all(&all)?;
            match replies.iter().find(|reply| reply.is_error()) {
                Some(reply) if tries < TRIES_MAX && is_postponed(reply) => {
                    std::thread::sleep(PAUSE)
                }
                Some(Reply::Error(error)) => return Err(io::Error::other(error.to_string())),
                _ => match replies.last().and_then(array) {
                    Some(replies) if replies.len() == count => return Ok(replies.to_vec()),
                    _ => break,
                },
            }
        }
        Err(strange("EXEC"))
    }
}

/// Whether a request was not applied, and may be later.
fn is_postponed(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(error) if ["BUSY", "CLUSTERDOWN"].contains(&error.code().as_str()))
}

/// Whether the replies of a transaction are no errors, and the first one, to EXISTS, is as expected.
fn check(replies: &[Reply], existed: bool) -> io::Result<()> {
    match replies.iter().find(|reply| reply.is_error()) {
        _ if replies[0] != Reply::Integer(existed.into()) => Err(io::Error::other(
            "the partially written value expired or was deleted on the target",
        )),
        Some(Reply::Error(error)) => Err(io::Error::other(error.to_string())),
        _ => Ok(()),
    }
}

/// A name that nobody else has, in the slot of a key: RENAME may have to stay in one.
fn other_name(key: &[u8]) -> Bytes {
    let slot = slot_of(key);
    let tag = (0_u32..).find(|tag| slot_of(tag.to_string().as_bytes()) == slot);
    format!("talus-import:{{{}}}:{:016x}", tag.unwrap_or_default(), rand::random::<u64>()).into()
}
