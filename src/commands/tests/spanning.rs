//! Cross-shard plans on two stores that differ in their hash seeds and clocks.
//!
//! The keys `b` and `c` are in the first shard, and `a` and `d` in the second.

use std::sync::Arc;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Options, Shared, Store};

use super::keyspace::words;
use crate::spanning::{Cluster, Failure, Part, Then, first_key_only, keys, plan};
use crate::{COMPATIBILITY_LEVEL, Error, attempt, resolve, run};

const HALF: u16 = storage::SLOTS / 2;
const NOW: u64 = 1_000_000;

struct Pair {
    stores: [Arc<Store>; 2],
    seeds: [u64; 2],
    clocks: [u64; 2],
    level: u32,
    limit: u64,
    /// The events and effects of the last request.
    events: Vec<String>,
    effects: Vec<String>,
    _dirs: [tempfile::TempDir; 2],
}

impl Cluster for Pair {
    fn shard(&self, slot: u16) -> u16 {
        slot / HALF * HALF
    }

    fn shards(&self) -> Vec<u16> {
        vec![0, HALF]
    }

    fn default_shard(&self) -> u16 {
        0
    }

    fn databases(&self) -> u32 {
        16
    }

    fn copy_bytes_max(&self) -> u64 {
        self.limit
    }

    fn random(&self) -> u128 {
        7
    }
}

impl Pair {
    fn new(seeds: [u64; 2]) -> Self {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let options = Options { background: false, ..Options::default() };
        let stores = [0, HALF].map(|first| {
            let dir = dirs[usize::from(first / HALF)].path();
            let store = Store::open(dir, &options, &Shared::new(8 << 20)).unwrap();
            let mut txn = store.begin();
            txn.narrow(first..first + HALF);
            txn.settle(&[]).unwrap();
            store.commit(txn, Bytes::new()).unwrap();
            store
        });
        let (level, events, effects) = (COMPATIBILITY_LEVEL, Vec::new(), Vec::new());
        Self {
            stores,
            seeds,
            clocks: [NOW; 2],
            level,
            limit: 1 << 20,
            events,
            effects,
            _dirs: dirs,
        }
    }

    fn apply(&mut self, part: &Part) -> Reply {
        let at = usize::from(part.shard / HALF);
        let store = Arc::clone(&self.stores[at]);
        let mut txn = store.begin();
        txn.set_entry(1, self.clocks[at], self.seeds[at]);
        txn.set_level(self.level);
        txn.record_effects(true);
        let reply = match attempt(&mut txn, |txn| run(txn, &part.args)) {
            Err(Error::Reply(error)) => Reply::Error(error),
            reply => reply.unwrap(),
        };
        assert!(!txn.steps().met_foreign(), "{part:?}");
        for effect in txn.take_effects() {
            let text = String::from_utf8_lossy(&effect.request);
            self.effects.push(Vec::from_iter(text.lines().skip(2).step_by(2)).join(" "));
        }
        let touched = store.commit(txn, Bytes::new()).unwrap();
        for (key, change) in touched.changes() {
            let is_locked = part.keys.contains(&(change.db, Bytes::copy_from_slice(key)));
            assert!(part.writes && is_locked, "{part:?}");
            self.events.push(format!("{} {}", change.event, key.escape_ascii()));
        }
        reply
    }

    fn try_ask(&mut self, line: &str) -> Result<Reply, Failure> {
        (self.events, self.effects) = (Vec::new(), Vec::new());
        let request = words(line);
        let mut round = plan(&*self, 0, resolve(&request).unwrap(), &request);
        loop {
            let replies = Vec::from_iter(round.parts.iter().map(|part| self.apply(part)));
            round = match round.then {
                Then::Reply(reply) => return Ok(reply(replies)),
                Then::Round(next) => next(replies)?,
            };
        }
    }

    fn ask(&mut self, line: &str) -> Reply {
        self.try_ask(line).unwrap()
    }
}

/// The words `1 m1 2 m2 ...`, which suit sets, hashes, sorted sets and lists.
fn pairs(count: usize) -> String {
    String::from_iter((1..=count).map(|number| format!(" {number} m{number}")))
}

#[test]
fn a_renamed_value_is_intact_with_any_hash_seed() {
    let (many, long) = (pairs(1000), "x".repeat(100_000));
    let cases = [
        (format!("SET KEY {long}"), "GETRANGE KEY -3 -1"),
        ("SETRANGE KEY 0 12".to_owned(), "GET KEY"),
        (format!("RPUSH KEY{many}"), "LRANGE KEY 0 -1"),
        (format!("SADD KEY{many}"), "SMISMEMBER KEY m1 m500 m1000 x"),
        (format!("HSET KEY{many}"), "HMGET KEY 1 500 1000 x"),
        (format!("ZADD KEY{many}"), "ZMSCORE KEY m1 m500 m1000 x"),
        ("XGROUP CREATE KEY g 0 MKSTREAM".to_owned(), "XINFO STREAM KEY FULL"),
        (format!(r#"JSON.SET KEY $ '{{"s":"{long}","n":1}}'"#), "JSON.GET KEY $.n"),
        ("BF.ADD KEY x".to_owned(), "BF.MEXISTS KEY x y"),
    ];
    for seeds in [[1, 1], [1, 3]] {
        let mut pair = Pair::new(seeds);
        for (create, read) in &cases {
            let describe = |pair: &mut Pair, key: &str| {
                let lines = [*read, "OBJECT ENCODING KEY", "PEXPIRETIME KEY"];
                lines.map(|line| pair.ask(&line.replace("KEY", key)))
            };
            pair.ask(&create.replace("KEY", "a"));
            assert_eq!(pair.ask("EXPIRE a 100"), Reply::Integer(1), "{read}");
            let before = describe(&mut pair, "a");
            assert_eq!(pair.ask("RENAME a b"), Reply::OK);
            assert_eq!(describe(&mut pair, "b"), before, "{read}");
            assert_eq!(pair.ask("DBSIZE"), Reply::Integer(1));
        }
    }
}

#[test]
fn a_copy_does_not_expire_by_the_clock_of_another_shard() {
    let mut pair = Pair::new([1, 1]);
    pair.clocks[0] += 5000;
    for line in ["SADD a x", "EXPIRE a 1", "HSET d f 1 g 2", "HEXPIRE d 1 FIELDS 2 f g"] {
        pair.ask(line);
    }
    assert_eq!(pair.ask("SUNIONSTORE b a"), Reply::Integer(1));
    assert_eq!(pair.ask("RENAME d c"), Reply::OK);
    assert_eq!(pair.ask("HLEN c"), Reply::Integer(2));
    pair.clocks[0] += 1;
    assert_eq!(pair.ask("KEYS [bc]"), Reply::Array(vec![Reply::bulk("b")]));
}

#[test]
fn events_and_effects_name_only_real_keys() {
    let mut pair = Pair::new([1, 1]);
    pair.ask("RPUSH a x y");
    assert_eq!(pair.ask("LMOVE a b LEFT RIGHT"), Reply::bulk("x"));
    assert_eq!(pair.events, ["rpush b", "lpop a"]);
    assert_eq!(pair.effects, ["RPUSH b x", "LPOP a"]);
    assert_eq!(pair.ask("RENAME a b"), Reply::OK);
    assert_eq!(pair.events, ["rename_to b", "rename_from a"]);
    assert_eq!(pair.effects, ["DEL b", "RPUSH b y", "DEL a"]);
}

#[test]
fn moving_one_element_is_not_limited_by_the_size_of_its_collection() {
    let mut pair = Pair::new([1, 1]);
    pair.limit = 100;
    for command in ["RPUSH a", "RPUSH b", "SADD c", "SADD d x"] {
        pair.ask(&format!("{command}{}", pairs(500)));
    }
    assert_eq!(pair.ask("RPOPLPUSH a b"), Reply::bulk("m500"));
    for (member, moved) in [("x", 1), ("x", 0), ("''", 0)] {
        assert_eq!(pair.ask(&format!("SMOVE d c {member}")), Reply::Integer(moved));
    }
    assert_eq!(pair.try_ask("RENAME a b"), Err(Failure::TooLarge(100)));
    assert_eq!(pair.try_ask("SUNION c d"), Err(Failure::TooLarge(100)));
}

#[test]
fn a_command_that_fails_in_one_shard_writes_in_none() {
    let mut pair = Pair::new([1, 1]);
    for line in ["RPUSH a x", "SET b text", "XADD d 1 f v", "XGROUP CREATE d g 0"] {
        pair.ask(line);
    }
    for line in [
        "LMOVE a b LEFT LEFT",
        "BLPOP b a 0",
        "XREADGROUP GROUP g me STREAMS d c > >",
        "JSON.MSET c $ 1 a $ 2",
        "MSETNX c 1 a 2",
        "MSETEX 2 a 1 c 2 XX",
        "MSET a 1 b",
        "COPY a c DB 16",
    ] {
        assert!(matches!(pair.ask(line), Reply::Error(_) | Reply::Integer(0)), "{line}");
        assert!(pair.events.is_empty() && pair.effects.is_empty(), "{line}");
    }
}

#[test]
fn keys_in_other_databases_are_locked() {
    let pair = Pair::new([1, 1]);
    for (line, expected) in
        [("MOVE a 3", [(1, "a"), (3, "a")]), ("COPY a db DB 2 REPLACE db 4", [(1, "a"), (4, "db")])]
    {
        let request = words(line);
        let locked = keys(&pair, 1, resolve(&request).unwrap(), &request);
        assert_eq!(locked, expected.map(|(db, name): (u32, &'static str)| (db, Bytes::from(name))));
    }
}

#[test]
fn only_pops_can_be_tried_on_their_first_key() {
    let first = |line: &str| first_key_only(resolve(&words(line)).unwrap(), &words(line));
    assert_eq!(first("BRPOP a b c 5"), Some(words("BRPOP a 5")));
    assert_eq!(first("BZMPOP 5 2 a b MIN COUNT 3"), Some(words("BZMPOP 5 1 a MIN COUNT 3")));
    assert_eq!(first("BRPOPLPUSH a b 5"), None);
}

#[test]
fn the_internal_commands_need_level_5_and_do_not_nest() {
    let mut pair = Pair::new([1, 1]);
    let part = |line: &str| Part { shard: 0, args: words(line), keys: vec![], writes: false };
    for line in ["TALUS.TRY 0 5 TALUS.TRY 0 2 GET b", "TALUS.WITH 1 b invalid GET b"] {
        assert_eq!(pair.apply(&part(line)), Reply::Error(ReplyError::Syntax));
    }
    pair.level = COMPATIBILITY_LEVEL - 1;
    for line in ["TALUS.TRY 0 2 GET b", "TALUS.WITH 1 b s GET b", "TALUS.EXCERPT 9 b w"] {
        let unknown = ReplyError::unknown_command(&words(line));
        assert_eq!(pair.apply(&part(line)), Reply::Error(unknown));
    }
}
