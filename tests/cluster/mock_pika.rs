//! Mocks of Pika and of a Codis proxy. They reproduce the deviations from Redis that matter to an import.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use parking_lot::Mutex;
use resp::{Decoder, Limits, Protocol, Reply, ReplyError};

/// The order in which `TYPE` and `TTL` search the namespaces of Pika 3. `PTTL` swaps the last two.
const TYPES: [&str; 5] = ["string", "hash", "list", "zset", "set"];

pub trait Behavior: Send + 'static {
    /// `None` closes the connection.
    fn answer(&mut self, db: &mut usize, words: &[&str]) -> Option<Reply>;
}

/// A server on a loopback port, for the rest of the test process.
pub struct Mock<B> {
    pub address: String,
    pub state: Arc<Mutex<B>>,
}

impl<B: Behavior> Mock<B> {
    pub fn start(behavior: B, password: Option<&'static str>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, state) =
            (listener.local_addr().unwrap().to_string(), Arc::new(Mutex::new(behavior)));
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                std::thread::spawn(move || serve(stream, &state, password));
            }
        });
        Self { address, state }
    }
}

fn serve(
    mut stream: TcpStream,
    state: &Mutex<impl Behavior>,
    password: Option<&str>,
) -> io::Result<()> {
    let (mut decoder, mut input) = (Decoder::new(Limits::default()), BytesMut::new());
    let (mut db, mut is_admitted, mut buffer) = (0, password.is_none(), vec![0; 1 << 16]);
    while let count @ 1.. = stream.read(&mut buffer)? {
        input.extend_from_slice(&buffer[..count]);
        let mut output = BytesMut::new();
        while let Some(request) = decoder.decode(&mut input).unwrap() {
            let words = Vec::from_iter(request.iter().map(|word| str::from_utf8(word).unwrap()));
            let reply = match words[..] {
                ["AUTH", given] => {
                    is_admitted = password == Some(given);
                    if is_admitted { Reply::OK } else { error("ERR invalid password") }
                }
                _ if !is_admitted => error("NOAUTH Authentication required"),
                _ => {
                    state.lock().answer(&mut db, &words).ok_or(io::ErrorKind::ConnectionAborted)?
                }
            };
            resp::encode(&reply, Protocol::Resp2, &mut output);
        }
        stream.write_all(&output)?;
    }
    Ok(())
}

fn error(text: &'static str) -> Reply {
    ReplyError::Raw(text.into()).into()
}

fn text(text: impl ToString) -> Reply {
    Reply::Bulk(text.to_string().into())
}

fn texts(all: impl IntoIterator<Item = impl ToString>) -> Reply {
    Reply::Array(all.into_iter().map(text).collect())
}

fn page(next: impl ToString, all: impl IntoIterator<Item = impl ToString>) -> Reply {
    Reply::Array(vec![text(next), texts(all)])
}

struct Value {
    /// A stream has one entry per word, with the IDs `1-0`, `2-0` and so on.
    words: Vec<String>,
    expiry: Option<Instant>,
}

pub struct Pika {
    version: &'static str,
    /// Values by type and name.
    databases: Vec<BTreeMap<(String, String), Value>>,
    /// Commands that an operator has blocked.
    pub blocked: &'static [&'static str],
    /// Whether another client keeps moving the shared `SCAN` cursors ahead.
    pub has_other_scans: bool,
    /// A command and its second argument at which the connection is closed once.
    pub hang_up_at: Option<[&'static str; 2]>,
}

impl Pika {
    pub fn new(version: &'static str, databases: usize) -> Self {
        let databases = (0..databases).map(|_| BTreeMap::new()).collect();
        Self { version, databases, blocked: &[], has_other_scans: false, hang_up_at: None }
    }

    pub fn put(&mut self, db: usize, kind: &str, name: &str, words: &str) {
        let value = Value { words: words.split(' ').map(String::from).collect(), expiry: None };
        self.databases[db].insert((kind.into(), name.into()), value);
    }

    pub fn expire(&mut self, kind: &str, name: &str, seconds: u64) {
        let value = self.databases[0].get_mut(&(kind.into(), name.into())).unwrap();
        value.expiry = Some(Instant::now() + Duration::from_secs(seconds));
    }

    fn get(&self, db: usize, kind: &str, name: &str) -> Option<&Value> {
        self.databases[db].get(&(kind.into(), name.into()))
    }

    fn names(&self, db: usize, kind: &str) -> Vec<&str> {
        self.databases[db].keys().filter(|key| key.0 == kind).map(|key| key.1.as_str()).collect()
    }

    fn kind(&self, db: usize, name: &str) -> &str {
        let is_stream = self.version >= "4" && self.get(db, "stream", name).is_some();
        let kind = TYPES.into_iter().find(|kind| self.get(db, kind, name).is_some());
        kind.unwrap_or(if is_stream { "streams" } else { "none" })
    }

    fn ttl(&self, db: usize, name: &str, order: [&str; 5], unit: i64) -> Reply {
        Reply::Integer(match order.into_iter().find_map(|kind| self.get(db, kind, name)) {
            Some(value) => {
                value.expiry.map_or(-1, |at| (at - Instant::now()).as_secs() as i64 * unit)
            }
            None if self.kind(db, name) == "streams" => 0,
            None => -2,
        })
    }

    fn scan(&self, db: usize, cursor: usize, count: usize) -> Reply {
        let all = Vec::from_iter(self.databases[db].keys());
        // Pika 3.5 cannot find a cursor that points into the streams, and starts over.
        let is_lost = self.version < "4" && all.get(cursor).is_some_and(|key| key.0 == "stream");
        let cursor = if is_lost { 0 } else { cursor };
        let from = cursor + usize::from(self.has_other_scans && cursor > 0);
        let next = if from + count < all.len() { cursor + count } else { 0 };
        page(next, all.iter().skip(from).take(count).map(|key| &key.1))
    }

    fn stream(&self, db: usize, words: &[&str]) -> Reply {
        let name = if words[0] == "XINFO" { words[2] } else { words[1] };
        let Some(Value { words: entries, .. }) = self.get(db, "stream", name) else {
            return error("ERR no such key");
        };
        let length = Reply::Integer(entries.len() as i64);
        match *words {
            ["XLEN", _] => length,
            ["XINFO", "STREAM", _] => {
                let last = text(format!("{}-0", entries.len()));
                Reply::Array(vec![text("length"), length, text("last-generated-id"), last])
            }
            ["XRANGE", _, from, "+", "COUNT", count] => {
                let (ms, seq) = from.split_once('-').unwrap_or((from, "0"));
                let later = (1_usize..)
                    .zip(entries)
                    .filter(|(id, _)| (*id, 0) >= (number(ms), number(seq)));
                let entries =
                    later.map(|(id, word)| page(format!("{id}-0"), ["word", word.as_str()]));
                Reply::Array(entries.take(number(count)).collect())
            }
            _ => error("ERR a real Pika may crash here"),
        }
    }
}

fn number(word: &str) -> usize {
    word.parse().unwrap()
}

impl Behavior for Pika {
    fn answer(&mut self, selected: &mut usize, words: &[&str]) -> Option<Reply> {
        if self.hang_up_at.take_if(|it| words[0] == it[0] && words.get(2) == Some(&it[1])).is_some()
        {
            return None;
        }
        let (db, has_streams) = (*selected, self.version >= "3.5.3");
        let elements =
            |kind| self.get(db, kind, words[1]).map_or(&[][..], |value| &value.words[..]);
        Some(match *words {
            _ if self.blocked.contains(&words[0]) => error("NOPERM the command is blocked"),
            ["INFO", "server"] => {
                text(format!("# Server\r\npika_version:{}\r\nprocess_id:1\r\n", self.version))
            }
            ["INFO", "keyspace"] => text("# Keyspace\r\n"),
            ["SELECT", _] if self.version < "3.1" => Reply::OK,
            ["SELECT", db] if number(db) < self.databases.len() => {
                *selected = number(db);
                Reply::OK
            }
            ["SELECT", _] => error("ERR invalid DB index"),
            ["SCAN", cursor, "COUNT", count] => self.scan(db, number(cursor), number(count)),
            ["SCANX", kind, from, "COUNT", count] if TYPES.contains(&kind) => {
                let mut names = self.names(db, kind).into_iter().filter(|name| *name >= from);
                let listed = Vec::from_iter(names.by_ref().take(number(count)));
                page(names.next().unwrap_or_default(), listed)
            }
            ["KEYS", "*", "stream"] if has_streams => texts(self.names(db, "stream")),
            ["XLEN" | "XRANGE" | "XINFO", ..] if has_streams => self.stream(db, words),
            ["TYPE", name] => text(self.kind(db, name)),
            ["EXISTS", name] => Reply::Integer((self.kind(db, name) != "none").into()),
            ["TTL", name] => self.ttl(db, name, TYPES, 1),
            ["PTTL", name] if self.version == "4.0.0" => self.ttl(db, name, TYPES, 1),
            ["PTTL", name] => self.ttl(db, name, ["string", "hash", "list", "set", "zset"], 1000),
            ["GETRANGE", _, "0", _] => text(elements("string").concat()),
            ["LRANGE", _, from, to] => {
                texts(elements("list").iter().take(number(to) + 1).skip(number(from)))
            }
            ["HSCAN", ..] => page(0, elements("hash")),
            ["SSCAN", ..] => page(0, elements("set")),
            ["ZSCAN", ..] => page(0, elements("zset")),
            _ => error("ERR unknown command"),
        })
    }
}

/// A Codis proxy. Each slot has a backend and, during a migration, a previous one.
pub struct Proxy {
    pub slots: Vec<[String; 2]>,
    /// Replaces the table after it has been read once.
    pub next: Option<Vec<[String; 2]>>,
}

impl Behavior for Proxy {
    fn answer(&mut self, _: &mut usize, words: &[&str]) -> Option<Reply> {
        match *words {
            ["INFO", _] => Some(error("ERR backend server not found")),
            ["SLOTSMAPPING"] => {
                let rows = self.slots.iter().enumerate().map(|(id, [backend, from])| {
                    Reply::Array(vec![text(id), text(backend), text(from), Reply::NullArray])
                });
                let table = Reply::Array(rows.collect());
                if let Some(next) = self.next.take() {
                    self.slots = next;
                }
                Some(table)
            }
            _ => None,
        }
    }
}
