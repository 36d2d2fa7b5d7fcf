//! Compares what two servers hold, key by key, by digests of what any client can read.
//!
//! A digest covers the type, the elements (those of hashes, sets and sorted sets in any order), deadlines, and of a
//! stream its last id, its groups and who has yet to acknowledge what. It leaves out what a replica of Redis need not
//! have as its master has it: encodings, times and counts of deliveries, the count that a HyperLogLog remembers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use storage::Millis;
use xxhash_rust::xxh3::Xxh3;

use super::Tally;
use super::server::Server;
use super::values::Values;
use talus_commands::rdb::{Key, Part, Record};

/// So many keys are compared at once.
const KEYS_AT_ONCE: usize = 1000;
/// Keys that differ are compared again after these pauses: one side may follow the other.
const PAUSES_MS: [u64; 3] = [50, 200, 750];
/// By how much deadlines may differ that were told as the time that is left. Pika counts seconds.
const TOLERANCE_MS: Millis = 2000;

/// What came of a comparison.
#[derive(Debug, Default)]
pub struct Comparison {
    /// How many keys of the source were compared.
    pub keys: u64,
    /// Keys that differ or are on one side only, and libraries that are.
    pub differences: Tally,
}

/// Compares all keys of both sides, or the first so many that SCAN finds in each database of each. `passed` hears how
/// many it has been.
pub fn compare(
    source: impl Server,
    target: impl Server,
    sample: Option<usize>,
    passed: impl Fn(u64),
) -> io::Result<Comparison> {
    let (source, target) = (side(source)?, side(target)?);
    let mut sides = Sides { source, target, found: Comparison::default() };
    let mut databases = BTreeSet::from_iter(sides.source.server.databases()?);
    databases.extend(sides.target.server.databases()?);
    for db in databases {
        let (mut walk, mut back) = (Walk::new(db, sample), Walk::new(db, sample));
        while let Some(keys) = walk.next(&mut sides.source)? {
            sides.found.keys += keys.len() as u64;
            sides.compare(db, keys)?;
            passed(sides.found.keys);
        }
        while let Some(keys) = back.next(&mut sides.target)? {
            let keys = sides.not_at_source(db, keys)?;
            sides.compare(db, keys)?;
        }
    }
    sides.compare_libraries().map(|()| sides.found)
}

fn side<S: Server>(mut server: S) -> io::Result<Values<S>> {
    // For a node that sends clients on to its leader. Others refuse it, or do not mind.
    server.try_ask(request!["READONLY"])?;
    Values::new(server)
}

/// The way through the keys of a database.
struct Walk {
    db: u32,
    cursor: Option<Bytes>,
    left: usize,
}

impl Walk {
    fn new(db: u32, sample: Option<usize>) -> Self {
        Self { db, cursor: Some("0".into()), left: sample.unwrap_or(usize::MAX) }
    }

    fn next(&mut self, side: &mut Values<impl Server>) -> io::Result<Option<Vec<Bytes>>> {
        let Some(cursor) = self.cursor.take().filter(|_| self.left > 0) else { return Ok(None) };
        let (mut keys, cursor) = side.scan(self.db, &cursor, KEYS_AT_ONCE.min(self.left))?;
        keys.truncate(self.left);
        (self.cursor, self.left) = (cursor, self.left - keys.len());
        Ok(Some(keys))
    }
}

struct Sides<S, T> {
    source: Values<S>,
    target: Values<T>,
    found: Comparison,
}

impl<S: Server, T: Server> Sides<S, T> {
    fn not_at_source(&mut self, db: u32, keys: Vec<Bytes>) -> io::Result<Vec<Bytes>> {
        self.source.select(db)?;
        let requests = Vec::from_iter(keys.iter().map(|key| request!["EXISTS", key]));
        let replies = self.source.server.ask_all(&requests)?;
        let lacking = keys
            .into_iter()
            .zip(replies)
            .filter(|(_, it)| !matches!(it, resp::Reply::Integer(1..)));
        Ok(lacking.map(|(key, _)| key).collect())
    }

    fn compare(&mut self, db: u32, mut keys: Vec<Bytes>) -> io::Result<()> {
        keys.sort();
        keys.dedup();
        let mut differences = self.differences(db, &keys)?;
        // Once it is certain that the sides differ, nobody waits for them any more.
        let pauses =
            if self.found.differences.count < KEYS_AT_ONCE as u64 { &PAUSES_MS[..] } else { &[] };
        for pause in pauses {
            if !differences.is_empty() {
                std::thread::sleep(Duration::from_millis(*pause));
                differences = self.differences(db, &Vec::from_iter(differences.into_keys()))?;
            }
        }
        for (name, how) in differences {
            self.found
                .differences
                .note(format_args!("{}: {how}", Key { db, name, deadline: None }));
        }
        Ok(())
    }

    fn differences(&mut self, db: u32, keys: &[Bytes]) -> io::Result<BTreeMap<Bytes, String>> {
        let (ours, theirs) =
            (digests(&mut self.source, db, keys)?, digests(&mut self.target, db, keys)?);
        let are_exact = self.source.tells_deadlines && self.target.tells_deadlines;
        let tolerance = if are_exact { 0 } else { TOLERANCE_MS };
        let difference = |key: &Bytes| match (ours.get(key), theirs.get(key)) {
            (Some(ours), Some(theirs)) => ours.difference(theirs, tolerance),
            (Some(_), None) => Some("missing on the target".into()),
            (None, Some(_)) => Some("exists only on the target".into()),
            (None, None) => None,
        };
        Ok(keys.iter().filter_map(|key| Some((key.clone(), difference(key)?))).collect())
    }

    fn compare_libraries(&mut self) -> io::Result<()> {
        let ours = self.source.libraries()?.map(BTreeSet::from_iter);
        match (ours, self.target.libraries()?.map(BTreeSet::from_iter)) {
            (Err(why), _) | (_, Err(why)) => self.found.differences.note(why),
            (ours, theirs) if ours == theirs => {}
            _ => self.found.differences.note("the function libraries"),
        }
        Ok(())
    }
}

fn digests(
    side: &mut Values<impl Server>,
    db: u32,
    keys: &[Bytes],
) -> io::Result<BTreeMap<Bytes, Digest>> {
    let mut digests = BTreeMap::<Bytes, Digest>::new();
    side.read(db, keys, &mut |record| {
        match record {
            Record::Whole(key, part) | Record::Part(key, part) => {
                let digest = digests.entry(key.name).or_default();
                digest.deadline = key.deadline;
                digest.add(&part);
            }
            Record::LeftOut(key, why) => digests.entry(key.name).or_default().unread = Some(why),
            Record::End(_) | Record::Library(_) => {}
        }
        Ok(())
    })?;
    Ok(digests)
}

/// What a value comes to, however it is cut into parts.
#[derive(Default)]
struct Digest {
    kind: Option<std::mem::Discriminant<Part>>,
    in_order: Xxh3,
    in_any_order: u128,
    groups: u128,
    deadline: Option<Millis>,
    /// Why it could not be read.
    unread: Option<String>,
}

impl Digest {
    fn add(&mut self, part: &Part) {
        let is_first = self.kind.is_none();
        self.kind.get_or_insert(std::mem::discriminant(part));
        match part {
            Part::Dump(payload) => Part::decode(payload).iter().for_each(|part| match part {
                Part::String(bytes) | Part::Dump(bytes) => self.in_order.update(bytes),
                part => self.add(part),
            }),
            Part::String(bytes) if is_first && bytes.len() >= 16 && bytes.starts_with(b"HYLL") => {
                [&bytes[..8], &bytes[16..]]
                    .into_iter()
                    .for_each(|bytes| self.in_order.update(bytes));
            }
            Part::String(bytes) => self.in_order.update(bytes),
            Part::List(elements) => elements.iter().for_each(|it| feed(&mut self.in_order, it)),
            Part::Set(members) => {
                members.iter().for_each(|it| count(&mut self.in_any_order, &[it]))
            }
            Part::SortedSet(members) => members.iter().for_each(|(member, score)| {
                // The sum makes -0 a 0, as small sets of Redis do.
                count(&mut self.in_any_order, &[member, &(score + 0.0).to_le_bytes()]);
            }),
            Part::Hash(fields) => fields.iter().for_each(|(field, value, deadline)| {
                count(
                    &mut self.in_any_order,
                    &[field, value, &deadline.unwrap_or(0).to_le_bytes()],
                );
            }),
            Part::Entries(entries) => entries.iter().for_each(|(id, fields)| {
                self.in_order.update(&id.bytes());
                self.in_order.update(&(fields.len() as u64).to_le_bytes());
                fields.iter().for_each(|field| feed(&mut self.in_order, field));
            }),
            Part::Facts(facts) => self.in_order.update(&facts.last_id.bytes()),
            Part::Group { name, last_id, .. } => count(&mut self.groups, &[name, &last_id.bytes()]),
            Part::Consumer { group, name, pending } => {
                pending
                    .iter()
                    .for_each(|(id, _)| count(&mut self.groups, &[group, name, &id.bytes()]));
            }
        }
    }

    fn difference(&self, other: &Self, tolerance: Millis) -> Option<String> {
        if let Some(why) = self.unread.as_ref().or(other.unread.as_ref()) {
            return Some(format!("it cannot be read: {why}"));
        }
        let content = |it: &Self| (it.in_order.digest128(), it.in_any_order);
        let is_in_time = match (self.deadline, other.deadline) {
            (Some(one), Some(other)) => one.abs_diff(other) <= tolerance,
            (one, other) => one == other,
        };
        let aspects = [
            (self.kind == other.kind, "type"),
            (content(self) == content(other), "content"),
            (self.groups == other.groups, "consumer group state"),
            (is_in_time, "expiry time"),
        ];
        aspects
            .into_iter()
            .find(|(is_same, _)| !is_same)
            .map(|(_, what)| format!("the {what} differs"))
    }
}

/// So that words cannot run into each other.
fn feed(hash: &mut Xxh3, word: &[u8]) {
    hash.update(&(word.len() as u64).to_le_bytes());
    hash.update(word);
}

/// Adds an element to a sum, to which the order means nothing.
fn count(sum: &mut u128, words: &[&[u8]]) {
    let mut hash = Xxh3::new();
    words.iter().for_each(|word| feed(&mut hash, word));
    *sum = sum.wrapping_add(hash.digest128());
}
