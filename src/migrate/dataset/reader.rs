//! One connection to one shard of a dataset: it lists databases and keys, and marks errors that may pass.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use resp::{Reply, Request};
use serde::{Deserialize, Serialize};

use super::Purpose;
use crate::pika::Pika;
use crate::server::{Server, page, strange};
use crate::topology::resharded;
use crate::values::Values;
use crate::{Connection, Endpoint, Local, about};
use talus_commands::rdb::Key;

/// The kind of error after which a new connection, possibly to another master, may succeed.
pub const INTERRUPTED: ErrorKind = ErrorKind::NotConnected;
/// Pika 4 may iterate over a whole database to fill one page with keys of a rare type.
const PIKA_REPLY_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Where the listing of a database continues. The default is its start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Position {
    /// Pika is listed in several stages.
    pub stage: usize,
    pub cursor: String,
    /// The process that issued the cursor, if the shard can fail over.
    process: String,
}

impl Position {
    pub fn new(stage: usize, cursor: impl Display) -> Self {
        Self { stage, cursor: cursor.to_string(), process: String::new() }
    }
}

/// One page of keys.
#[derive(Default)]
pub struct Listing {
    pub keys: Vec<Bytes>,
    /// Values that exist but cannot be copied, with the reason.
    pub left_out: Vec<(Key, String)>,
    /// Why the listing may be incomplete.
    pub gap: Option<String>,
    /// `None` after the last page.
    pub next: Option<Position>,
    /// The cursor came from another process, so this is the first page again.
    pub has_restarted: bool,
}

impl Listing {
    pub fn new(keys: Vec<Bytes>, next: Option<Position>) -> Self {
        Self { keys, next, ..Self::default() }
    }
}

pub struct Reader {
    pub values: Values<Link>,
    process: String,
}

impl Reader {
    pub fn of_store(store: Local, purpose: Purpose) -> io::Result<Self> {
        let link = Link { server: Box::new(store), may_reconnect: false };
        Ok(Self { values: Values::new(link, None, purpose)?, process: String::new() })
    }

    pub fn connect(endpoint: &Endpoint, is_shard: bool, purpose: Purpose) -> io::Result<Self> {
        let mut connection = Connection::open(endpoint)?;
        let info = connection.info("server").map_err(about(endpoint))?;
        // A node that does not know the command lists all keys anyway.
        if is_talus(&info)
            && info.contains("redis_mode:cluster")
            && let Reply::Error(error) = connection.request_forwarding()?
            && error.code() != "ERR"
        {
            return Err(io::Error::other(format!(
                "{endpoint}: CLIENT ROUTING is refused: {error}"
            )));
        }
        let pika = Pika::detect(&mut connection, &info)?;
        if pika.is_some() {
            connection.socket.set_read_timeout(Some(PIKA_REPLY_TIMEOUT))?;
        } else if !is_shard && purpose == Purpose::Compare {
            // For a Talus node that redirects clients to its leader. Other servers refuse or ignore it.
            connection.try_ask(request!["READONLY"])?;
        }
        let process =
            if is_shard { format!("{endpoint} {}", connection.process()?) } else { String::new() };
        let link = Link { server: Box::new(connection), may_reconnect: false };
        let mut values = Values::new(link, pika, purpose)?;
        // Only now, because `MOVED` is a normal reply to the probes. Pika closes idle connections by default.
        values.server.may_reconnect = is_shard || pika.is_some();
        Ok(Self { values, process })
    }

    /// The databases that may have keys. Pika's `INFO keyspace` does not list them reliably.
    pub fn databases(&mut self) -> io::Result<Vec<u32>> {
        if self.values.pika.is_none() {
            return self.values.server.databases();
        }
        let mut count = 1;
        while self.values.select(count)? {
            count += 1;
        }
        Ok((0..count).collect())
    }

    /// About `count` keys of a database.
    pub fn list(&mut self, db: u32, from: &Position, count: usize) -> io::Result<Listing> {
        if !self.values.select(db)? {
            return Err(io::Error::other(format!("database {db} cannot be selected")));
        }
        let start = Position::default();
        let has_restarted = *from != start && from.process != self.process;
        let from = if has_restarted { &start } else { from };
        let mut listing = match self.values.pika {
            Some(pika) => pika.list(&mut self.values.server, db, from, count)?,
            None => self.scan(from, count)?,
        };
        if let Some(next) = &mut listing.next {
            next.process.clone_from(&self.process);
        }
        Ok(Listing { has_restarted, ..listing })
    }

    fn scan(&mut self, from: &Position, count: usize) -> io::Result<Listing> {
        let cursor = if from.cursor.is_empty() { "0".into() } else { from.cursor.clone() };
        let reply = self.values.server.ask(request!["SCAN", cursor, "COUNT", count])?;
        let (next, keys) = page(&reply).ok_or_else(|| strange("SCAN"))?;
        Ok(Listing::new(
            keys,
            (next != "0").then(|| Position::new(0, String::from_utf8_lossy(&next))),
        ))
    }
}

/// A server whose redirects and outages become [`INTERRUPTED`] errors, so that they are not blamed on a key.
pub struct Link {
    server: Box<dyn Server + Send>,
    may_reconnect: bool,
}

impl Link {
    fn mark(&self, error: io::Error) -> io::Error {
        if self.may_reconnect { interrupted(error) } else { error }
    }
}

impl Server for Link {
    fn ask_all(&mut self, requests: &[Request]) -> io::Result<Vec<Reply>> {
        let replies = self.server.ask_all(requests).map_err(|error| self.mark(error))?;
        for reply in replies.iter().filter(|_| self.may_reconnect) {
            let Reply::Error(error) = reply else { continue };
            match error.code().as_str() {
                "ASK" | "TRYAGAIN" => return Err(resharded(error)),
                "MOVED" | "CLUSTERDOWN" | "LOADING" | "MASTERDOWN" => {
                    return Err(interrupted(error));
                }
                _ => {}
            }
        }
        Ok(replies)
    }

    fn databases(&mut self) -> io::Result<Vec<u32>> {
        self.server.databases().map_err(|error| self.mark(error))
    }
}

/// Recognizes Talus by the text of `INFO server`.
pub fn is_talus(info: &str) -> bool {
    info.contains("talus_version:")
}

pub fn interrupted(why: impl Display) -> io::Error {
    io::Error::new(INTERRUPTED, why.to_string())
}
