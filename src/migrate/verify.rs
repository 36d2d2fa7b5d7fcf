//! Compares what two datasets hold, key by key, by digests of what any client can read.
//!
//! A digest covers the type, the elements (those of hashes, sets and sorted sets in any order), deadlines, and of a
//! stream its last id, its groups and who has yet to acknowledge what. It leaves out what a replica of Redis need not
//! have as its master has it: encodings, times and counts of deliveries, the count that a HyperLogLog remembers.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use storage::Millis;
use xxhash_rust::xxh3::Xxh3;

use super::Tally;
use super::dataset::{Dataset, Position};
use super::server::Server;
use super::values::Values;
use talus_commands::rdb::{Key, Part, Record};

/// So many keys are compared at once.
const KEYS_AT_ONCE: usize = 1000;
/// Keys that differ are compared again after these pauses: one side may follow the other.
const PAUSES_MS: [u64; 3] = [50, 200, 750];

/// What came of a comparison.
#[derive(Debug, Clone, Default)]
pub struct Comparison {
    /// How many keys of the source were compared.
    pub keys: u64,
    /// Keys that differ or are on one side only, and libraries that are.
    pub differences: Tally,
}

/// Compares all keys of both sides, or the first `sample` keys of each database of each shard. `passed` receives the
/// number of keys compared so far.
pub fn compare(
    source: Dataset,
    target: Dataset,
    sample: Option<usize>,
    passed: impl Fn(u64),
) -> io::Result<Comparison> {
    let mut sides = Sides { source, target, found: Comparison::default() };
    for side in [Side::Source, Side::Target] {
        for database in sides.of(side).databases()? {
            sides.walk(side, database, sample.unwrap_or(usize::MAX), &passed)?;
        }
    }
    sides.compare_libraries()?;
    sides.source.confirm()?;
    sides.target.confirm().map(|()| sides.found)
}

#[derive(Clone, Copy, PartialEq)]
enum Side {
    Source,
    Target,
}

struct Sides {
    source: Dataset,
    target: Dataset,
    found: Comparison,
}

impl Sides {
    fn of(&mut self, side: Side) -> &mut Dataset {
        if side == Side::Source { &mut self.source } else { &mut self.target }
    }

    /// Compares up to `sample` keys that one side lists. Of the target's, only those that the source lacks remain.
    fn walk(
        &mut self,
        side: Side,
        (shard, db): (usize, u32),
        sample: usize,
        passed: impl Fn(u64),
    ) -> io::Result<()> {
        let (before, mut left, mut next) = (self.found.clone(), sample, Some(Position::default()));
        while let Some(position) = next.filter(|_| left > 0) {
            let listing = self.of(side).list((shard, db), &position, KEYS_AT_ONCE.min(left))?;
            if listing.has_restarted {
                (self.found, left) = (before.clone(), sample);
            }
            let left_out = listing.left_out.iter().map(|(key, why)| format!("{key}: {why}"));
            for what in left_out.chain(listing.gap) {
                self.found.differences.note(format_args!("not compared: {what}"));
            }
            let mut keys = listing.keys;
            keys.truncate(left);
            (next, left) = (listing.next, left - keys.len());
            match side {
                Side::Source => self.found.keys += keys.len() as u64,
                Side::Target => keys = self.not_at_source(db, &keys)?,
            }
            // A listing may return many more keys than it was asked for.
            keys.chunks(2 * KEYS_AT_ONCE).try_for_each(|keys| self.compare(db, keys.to_vec()))?;
            passed(self.found.keys);
        }
        Ok(())
    }

    fn not_at_source(&mut self, db: u32, keys: &[Bytes]) -> io::Result<Vec<Bytes>> {
        let mut lacking = Vec::new();
        for (shard, mut keys) in self.source.by_shard(keys) {
            let requests = Vec::from_iter(keys.iter().map(|key| request!["EXISTS", key]));
            let replies = self.source.read(shard, 1, |readers| {
                let values = &mut readers[0].values;
                if values.select(db)? { values.server.ask_all(&requests) } else { Ok(Vec::new()) }
            })?;
            let mut replies = replies.iter();
            keys.retain(|_| !matches!(replies.next(), Some(resp::Reply::Integer(1..))));
            lacking.append(&mut keys);
        }
        Ok(lacking)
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
        let difference = |key: &Bytes| match (ours.get(key), theirs.get(key)) {
            (Some(ours), Some(theirs)) => ours.difference(theirs),
            (Some(_), None) => Some("missing on the target".into()),
            (None, Some(_)) => Some("exists only on the target".into()),
            (None, None) => None,
        };
        Ok(keys.iter().filter_map(|key| Some((key.clone(), difference(key)?))).collect())
    }

    fn compare_libraries(&mut self) -> io::Result<()> {
        let ((ours, mut problems), (theirs, more)) =
            (self.source.libraries()?, self.target.libraries()?);
        problems.extend(more);
        if problems.is_empty() && ours != theirs {
            problems.push("the function libraries".into());
        }
        problems.into_iter().for_each(|what| self.found.differences.note(what));
        Ok(())
    }
}

fn digests(side: &mut Dataset, db: u32, keys: &[Bytes]) -> io::Result<BTreeMap<Bytes, Digest>> {
    let mut all = BTreeMap::new();
    for (shard, keys) in side.by_shard(keys) {
        all.extend(side.read(shard, 1, |readers| read_digests(&mut readers[0].values, db, &keys))?);
    }
    Ok(all)
}

fn read_digests(
    side: &mut Values<impl Server>,
    db: u32,
    keys: &[Bytes],
) -> io::Result<BTreeMap<Bytes, Digest>> {
    let (mut digests, tolerance) = (BTreeMap::<Bytes, Digest>::new(), side.tolerance());
    side.read(db, keys, &mut |record| {
        match record {
            Record::Whole(key, part) | Record::Part(key, part) => {
                let digest = digests.entry(key.name).or_default();
                (digest.deadline, digest.tolerance) = (key.deadline, tolerance);
                digest.add(&part);
            }
            Record::LeftOut(key, why) => digests.entry(key.name).or_default().unread = Some(why),
            Record::End(_) | Record::Library(_) | Record::Omitted(_) => {}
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
    tolerance: Millis,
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
            Part::Released { group, entries } => {
                // Below feature level 5, an import assigns these entries to a consumer of this name.
                for (id, _) in entries {
                    count(&mut self.groups, &[group, b"released", &id.bytes()]);
                }
            }
            Part::Idempotency { .. } | Part::Producer { .. } => {}
            Part::Consumer { group, name, pending } => {
                pending
                    .iter()
                    .for_each(|(id, _)| count(&mut self.groups, &[group, name, &id.bytes()]));
            }
        }
    }

    fn difference(&self, other: &Self) -> Option<String> {
        if let Some(why) = self.unread.as_ref().or(other.unread.as_ref()) {
            return Some(format!("it cannot be read: {why}"));
        }
        let content = |it: &Self| (it.in_order.digest128(), it.in_any_order);
        let is_in_time = match (self.deadline, other.deadline) {
            (Some(ours), Some(theirs)) => {
                ours.abs_diff(theirs) <= self.tolerance.max(other.tolerance)
            }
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
