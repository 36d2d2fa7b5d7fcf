//! Servers of Redis and Valkey that load or follow what Talus gives out, and what it means that they have the same.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::Path;

use bytes::Bytes;
use resp::Reply;
use resp::client::Client;

use super::sources::{Source, redis, valkey};
use crate::processes::{Node, flat, until};

/// Which of the two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flavor {
    /// Debian's, which knows no deadlines of fields.
    Redis,
    Valkey,
}

/// A process, which tells the end of its log if a test fails.
pub struct RedisServer(Source);

impl Deref for RedisServer {
    type Target = Source;

    fn deref(&self) -> &Source {
        &self.0
    }
}

impl RedisServer {
    /// One that has loaded an RDB file, or is empty.
    pub fn start(flavor: Flavor, rdb: Option<&Path>) -> Self {
        let program = if flavor == Flavor::Redis { redis() } else { valkey() };
        let mut options =
            "--logfile log --enable-debug-command yes --sanitize-dump-payload yes".to_owned();
        if let Some((dir, name)) = rdb.and_then(|rdb| rdb.parent().zip(rdb.file_name())) {
            options += &format!(" --dir {} --dbfilename {}", dir.display(), name.display());
        }
        let server = Self(Source::start(&program, &options));
        until("the data to be loaded", || server.say("PING") == "PONG");
        server
    }

    /// A replica that has got the data of a node.
    pub fn replica_of(flavor: Flavor, node: &Node) -> Self {
        let server = Self::start(flavor, None);
        server.follow(node);
        server.catch_up(node);
        server
    }

    pub fn follow(&self, node: &Node) {
        assert_eq!(self.say(&format!("REPLICAOF 127.0.0.1 {}", node.port)), "OK");
    }

    /// Waits until it has all that a node has now.
    pub fn catch_up(&self, node: &Node) {
        until("the link", || self.info("master_link_status") == "up");
        // A read first: the node may have yet to apply what was written through others.
        node.ask(&["DBSIZE"]);
        let offset = node.number("repl_backlog_offset");
        until("the offset", || self.info("master_repl_offset").parse::<u64>().unwrap() >= offset);
    }

    /// A field of INFO; empty if there is none.
    pub fn info(&self, field: &str) -> String {
        let text = self.say("INFO everything");
        text.lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))
            .unwrap_or_default()
            .into()
    }

    /// How often it has asked for all data and got it.
    pub fn full_syncs(&self) -> usize {
        self.log().matches("Full resync from").count()
    }

    fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.path("log")).unwrap_or_default()).into()
    }

    /// The first key that a node has otherwise, and how both have it.
    pub fn difference(&self, node: &Node) -> Option<(Bytes, String)> {
        let (ours, theirs) = (contents(&mut node.client().unwrap()), contents(&mut self.client()));
        let place =
            ours.keys().chain(theirs.keys()).find(|key| ours.get(*key) != theirs.get(*key))?;
        let [ours, theirs] = [&ours, &theirs].map(|all| all.get(place).map_or("nothing", |it| it));
        let same = ours.chars().zip(theirs.chars()).take_while(|(one, other)| one == other).count();
        let near =
            |text: &str| text.chars().skip(same.saturating_sub(200)).take(600).collect::<String>();
        Some((
            place.1.clone(),
            format!("{place:?} is\n{}\nat Talus, and\n{}", near(ours), near(theirs)),
        ))
    }

    #[track_caller]
    pub fn assert_equals(&self, node: &Node) {
        assert_eq!(self.difference(node), None);
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            log.lines()
                .skip(log.lines().count().saturating_sub(15))
                .for_each(|line| eprintln!("{line:.300}"));
        }
    }
}

/// What is under each key of each database, as ordinary commands tell it.
fn contents(client: &mut Client) -> BTreeMap<(u32, Bytes), String> {
    let mut all = BTreeMap::new();
    for db in 0..16 {
        let asked = [
            vec!["SELECT".into(), db.to_string()],
            vec!["DBSIZE".into()],
            vec!["KEYS".into(), "*".into()],
        ];
        let [_, size, keys] = client.pipeline(&asked).unwrap().try_into().unwrap();
        // It counts the keys that have expired, and that a replica was never told to remove.
        all.insert((db, "(number of keys)".into()), flat(&size));
        for key in items(keys) {
            let Reply::Bulk(key) = key else { panic!("{key:?}") };
            all.insert((db, key.clone()), content(client, &key));
        }
    }
    let libraries = items(client.request(&["FUNCTION", "LIST", "WITHCODE"]).unwrap());
    all.insert((0, "(libraries)".into()), sorted(libraries.iter().map(flat)));
    all
}

fn content(client: &mut Client, key: &Bytes) -> String {
    let mut ask = |line: &str| {
        let word =
            |word: &'_ str| if word == "<key>" { key.clone() } else { word.to_owned().into() };
        client.request(&Vec::from_iter(line.split(' ').map(word))).unwrap()
    };
    let (kind, deadline) = (flat(&ask("TYPE <key>")), flat(&ask("PEXPIRETIME <key>")));
    let value = match &*kind {
        "string" => format!("{:?}", ask("GET <key>")),
        "list" => format!("{:?}", ask("LRANGE <key> 0 -1")),
        "set" => sorted(items(ask("SMEMBERS <key>")).iter().map(|it| format!("{it:?}"))),
        "zset" => {
            // Each prints its own digits.
            let scored = |pair: &[Reply]| {
                format!("{:?} {} ", pair[0], flat(&pair[1]).parse::<f64>().unwrap() + 0.0)
            };
            items(ask("ZRANGE <key> 0 -1 WITHSCORES")).chunks(2).map(scored).collect()
        }
        "hash" => return format!("{kind} {deadline} {}", fields(client, key)),
        "stream" => stream(ask),
        _ => String::new(),
    };
    format!("{kind} {deadline} {value}")
}

fn fields(client: &mut Client, key: &Bytes) -> String {
    let pairs = items(client.request(&[b"HGETALL", &key[..]]).unwrap());
    let names = pairs
        .iter()
        .step_by(2)
        .map(|it| if let Reply::Bulk(name) = it { name.clone() } else { panic!("{it:?}") });
    let head =
        ["HPEXPIRETIME".into(), key.clone(), "FIELDS".into(), names.len().to_string().into()];
    let deadlines = items(client.request(&Vec::from_iter(head.into_iter().chain(names))).unwrap());
    let deadlines = deadlines.into_iter().chain(std::iter::repeat(Reply::Integer(-1)));
    sorted(pairs.chunks(2).zip(deadlines).map(|field| format!("{field:?}")))
}

fn stream(mut ask: impl FnMut(&str) -> Reply) -> String {
    let named = |facts: &[Reply], names: &[&str]| -> Vec<String> {
        let wanted = facts.chunks(2).filter(|fact| names.contains(&&*flat(&fact[0])));
        wanted.map(|fact| flat(&fact[1])).collect()
    };
    let facts = ["last-generated-id", "max-deleted-entry-id", "entries-added"];
    let mut told = named(&items(ask("XINFO STREAM <key>")), &facts);
    for group in items(ask("XINFO GROUPS <key>")) {
        let facts = named(&items(group), &["name", "consumers", "last-delivered-id"]);
        let pending = items(ask(&format!("XPENDING <key> {} - + 1000000", facts[0])));
        let without_idle =
            pending.into_iter().map(items).map(|it| format!("{:?}", [&it[0], &it[1], &it[3]]));
        told.extend(facts.into_iter().chain(without_idle));
    }
    format!("{told:?} {:?}", ask("XRANGE <key> - +"))
}

/// Those of an array; none of anything else.
pub fn items(reply: Reply) -> Vec<Reply> {
    if let Reply::Array(items) = reply { items } else { Vec::new() }
}

fn sorted(all: impl Iterator<Item = String>) -> String {
    let mut all: Vec<_> = all.collect();
    all.sort();
    all.concat()
}
