//! Lists the databases and keys of Pika, and recognizes the values that it stores differently from Redis.
//!
//! Pika's `SCAN` cursors index a table that all clients share, so one client's scan can move another's. `SCANX`
//! continues at a key name instead. It lists one type at a time and omits streams, which `KEYS * stream` lists.

use std::io;

use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use resp::{Reply, number};

use crate::dataset::{Listing, Position};
use crate::server::{Server, bytes, page, strange, strings};
use talus_commands::databases;
use talus_commands::rdb::Key;

/// The first stages of a listing. Pika 3 keeps a namespace per type, and `TYPE` and `TTL` search them in this order.
const TYPES: [&str; 5] = ["string", "hash", "list", "zset", "set"];
const STREAMS: usize = TYPES.len();
/// Fallback stages that use `SCAN`.
const SCAN_STREAMS: usize = STREAMS + 1;
const SCAN_ALL: usize = STREAMS + 2;
/// A cursor is a sum of counts, so a prime count rarely collides with other clients' cursors.
const SCAN_COUNT: usize = 997;
const PIPELINE_MAX: usize = 256;
/// Indexes for Codis slot migration, which Pika stores as ordinary sets.
const INTERNAL_PREFIXES: [&[u8]; 2] =
    [b"_internal:slotkey:4migrate:", b"_internal:slottag:4migrate:"];

pub const HYPERLOGLOG: &str = "probably a Pika HyperLogLog, which is copied as a plain string that PFCOUNT \
     rejects; rebuild it with PFADD";

/// Whether a string looks like Pika's 2^17 registers of five bits, which have no header.
pub fn is_hyperloglog(string: &[u8]) -> bool {
    string.len() == 1 << 17 && string.iter().all(|register| *register < 32)
}

/// The capabilities of a Pika server.
#[derive(Clone, Copy)]
pub struct Pika {
    version: (u32, u32),
    has_streams: bool,
}

impl Pika {
    /// Recognizes Pika by the text of `INFO server`.
    pub fn detect(server: &mut impl Server, info: &str) -> io::Result<Option<Self>> {
        let Some(version) = info.lines().find_map(|line| line.strip_prefix("pika_version:")) else {
            return Ok(None);
        };
        let mut numbers = version.trim().split('.').map_while(|number| number.parse().ok());
        let version = numbers.next().zip(numbers.next()).ok_or_else(|| strange("INFO"))?;
        let has_streams = version >= (3, 5)
            && !is_error(&server.try_ask(request!["XLEN", "talus-probe"])?, "unknown");
        Ok(Some(Self { version, has_streams }))
    }

    /// A bound on the number of databases. Before 3.1, `SELECT` can succeed without having an effect.
    pub fn databases_max(self) -> u32 {
        if self.version < (3, 1) { 1 } else { databases::MAX }
    }

    fn has_namespaces(self) -> bool {
        self.version < (4, 0)
    }

    /// Corrects the replies to `TYPE` for streams, which are `none` in Pika 3.5 and `streams` in Pika 4.
    pub fn correct_types(
        self,
        server: &mut impl Server,
        names: &[Bytes],
        types: &mut [Reply],
    ) -> io::Result<()> {
        for (name, reply) in names.iter().zip(types) {
            let is_stream = match bytes(reply).as_deref() {
                Some(b"streams") => true,
                Some(b"none") if self.has_streams => {
                    is_stream(&server.try_ask(request!["XLEN", name])?)?
                }
                _ => false,
            };
            if is_stream {
                *reply = Reply::bulk("stream");
            }
        }
        Ok(())
    }

    /// The next keys of the selected database `db`.
    pub fn list(
        self,
        server: &mut impl Server,
        db: u32,
        from: &Position,
        count: usize,
    ) -> io::Result<Listing> {
        let mut listing = match from.stage {
            ..STREAMS => self.list_type(server, db, from, count)?,
            STREAMS => self.list_streams(server, db)?,
            _ => scan(server, db, from)?,
        };
        listing.keys.retain(|key| !INTERNAL_PREFIXES.iter().any(|prefix| key.starts_with(prefix)));
        if matches!(from.stage, STREAMS | SCAN_STREAMS) {
            let names = std::mem::take(&mut listing.keys);
            for (length, name) in ask_each(server, "XLEN", &names)?.iter().zip(names) {
                listing.keys.extend(is_stream(length)?.then_some(name));
            }
        }
        if self.has_namespaces() && (1..SCAN_ALL).contains(&from.stage) {
            remove_shadowed(server, db, TYPES.get(from.stage).unwrap_or(&"stream"), &mut listing)?;
        }
        Ok(listing)
    }

    fn list_type(
        self,
        server: &mut impl Server,
        db: u32,
        from: &Position,
        count: usize,
    ) -> io::Result<Listing> {
        let start = Bytes::from_iter(percent_decode_str(&from.cursor));
        let reply = server.try_ask(request!["SCANX", TYPES[from.stage], start, "COUNT", count])?;
        if let Reply::Error(error) = reply {
            return Ok(fall_back(SCAN_ALL, format!("keys in db {db}: SCANX is refused ({error})")));
        }
        let (next, keys) = page(&reply).ok_or_else(|| strange("SCANX"))?;
        let stage = from.stage + usize::from(next.is_empty());
        let next = Position::new(stage, percent_encode(&next, NON_ALPHANUMERIC));
        Ok(Listing::new(keys, (stage < STREAMS || self.has_streams).then_some(next)))
    }

    fn list_streams(self, server: &mut impl Server, db: u32) -> io::Result<Listing> {
        let reply = server.try_ask(request!["KEYS", "*", "stream"])?;
        if let Reply::Error(error) = reply {
            let why = format!("streams in db {db}: `KEYS * stream` is refused ({error})");
            return Ok(fall_back(SCAN_STREAMS, why));
        }
        let keys = strings(&reply).ok_or_else(|| strange("KEYS"))?;
        // Pika 3.5 supports streams in only some generic commands, so an empty reply is double-checked.
        let next =
            (keys.is_empty() && self.has_namespaces()).then(|| Position::new(SCAN_STREAMS, 0));
        Ok(Listing::new(keys, next))
    }
}

fn fall_back(stage: usize, why: String) -> Listing {
    let gap =
        format!("possibly some {why}, and Pika's SCAN can skip keys while other clients scan");
    Listing { gap: Some(gap), ..Listing::new(Vec::new(), Some(Position::new(stage, 0))) }
}

fn scan(server: &mut impl Server, db: u32, from: &Position) -> io::Result<Listing> {
    let give_up = |why: &str| {
        let what = if from.stage == SCAN_ALL { "keys" } else { "streams" };
        Listing {
            gap: Some(format!("any remaining {what} in db {db}: {why}")),
            ..Listing::default()
        }
    };
    let reply = server.try_ask(request!["SCAN", from.cursor, "COUNT", SCAN_COUNT])?;
    if let Reply::Error(error) = reply {
        return Ok(give_up(&format!("SCAN is refused ({error})")));
    }
    let (next, keys) = page(&reply).ok_or_else(|| strange("SCAN"))?;
    let next = number::parse_u64(&next).ok_or_else(|| strange("SCAN"))?;
    // Pika starts over when it does not know a cursor, possibly forever.
    if (1..=from.cursor.parse::<u64>().unwrap_or(0)).contains(&next) {
        return Ok(give_up("Pika lost the SCAN cursor"));
    }
    Ok(Listing::new(keys, (next != 0).then(|| Position::new(from.stage, next))))
}

/// Reports the listed values of type `listed` whose name also holds a type that takes precedence.
fn remove_shadowed(
    server: &mut impl Server,
    db: u32,
    listed: &str,
    listing: &mut Listing,
) -> io::Result<()> {
    let names = std::mem::take(&mut listing.keys);
    for (reply, name) in ask_each(server, "TYPE", &names)?.iter().zip(names) {
        let visible = bytes(reply).unwrap_or_default();
        match TYPES.into_iter().find(|kind| visible == *kind && *kind != listed) {
            Some(kind) => listing.left_out.push((
                Key { db, name, deadline: None },
                format!(
                    "its {listed} value, because the key also holds a {kind}; check the TTL, \
                     since Pika reports only one per name"
                ),
            )),
            None => listing.keys.push(name),
        }
    }
    Ok(())
}

fn ask_each(
    server: &mut impl Server,
    command: &'static str,
    names: &[Bytes],
) -> io::Result<Vec<Reply>> {
    let mut replies = Vec::with_capacity(names.len());
    for names in names.chunks(PIPELINE_MAX) {
        replies.extend(
            server.ask_all(&Vec::from_iter(names.iter().map(|name| request![command, name])))?,
        );
    }
    Ok(replies)
}

/// Interprets a reply to `XLEN`. A deleted stream can remain with a length of 0.
fn is_stream(length: &Reply) -> io::Result<bool> {
    match length {
        Reply::Integer(length) => Ok(*length > 0),
        _ if is_error(length, "no such key") || is_error(length, "wrongtype") => Ok(false),
        Reply::Error(error) => Err(io::Error::other(format!("XLEN is refused: {error}"))),
        _ => Err(strange("XLEN")),
    }
}

fn is_error(reply: &Reply, phrase: &str) -> bool {
    matches!(reply, Reply::Error(error) if error.to_string().to_lowercase().contains(phrase))
}
