//! Streams: entries in the order of their ids, and groups of consumers that share them.
//!
//! Streams grow, so there are no small ones: entries lie in a tree under their ids, and everything about
//! groups in a second one ([`groups`]). The trees count what is in them, so the entries between two ids, what
//! a group has not acknowledged, and what a consumer has are found and counted in a few reads.
//!
//! Invariants
//! * A stream without entries is a key like any other; it goes when it is deleted.
//! * The id of a new entry is greater than that of any entry there ever was.
//! * Who watches the key is told of entries that come and go, not of what groups do, as in Redis.

mod groups;
mod id;
mod idle;
mod pending;
mod producers;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
mod tests;

use std::borrow::Cow;
use std::ops::{ControlFlow, Range};

use bytes::{Buf, Bytes};

pub use groups::{Consumer, Group};
pub use id::StreamId;
pub use pending::Pending;
pub use producers::Idempotency;

use super::batch::{Keys, Removal};
use super::collection::{Collection, Open};
use super::cost;
use super::tree::{Pages, Place};
use crate::error::Result;
use crate::header::{Encoding, Kind};
use crate::txn::Txn;
use crate::view::View;

/// So many entries are added in one go.
const ENTRIES_AT_ONCE: usize = 1000;

/// A stream to read from; one without entries, if there is none. Indexes count from the first entry.
pub struct Stream<'v> {
    pages: &'v dyn Pages,
    now: Cow<'v, Collection>,
}

/// A stream that a transaction changes. What has changed is written when it is dropped.
pub struct StreamMut<'t, 's>(Open<'t, 's>);

/// What a stream knows of its past.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StreamFacts {
    /// New entries have greater ids.
    pub last_id: StreamId,
    /// The greatest id of an entry that was deleted one by one, not from the beginning.
    pub max_deleted_id: StreamId,
    /// How many entries were ever added.
    pub added: u64,
}

/// What a stream has beside its entries.
#[derive(Debug, Clone)]
pub(crate) struct Parts {
    pub facts: StreamFacts,
    /// Of the next group, consumer or indexed delivery. None is ever used again.
    next_number: u64,
    /// Rows of [`groups`]; none of its own before there is a group.
    pub groups: Collection,
}

impl Default for Parts {
    fn default() -> Self {
        let groups = Collection::empty(Encoding::Stream);
        Self { facts: StreamFacts::default(), next_number: groups::NAMES + 1, groups }
    }
}

impl Parts {
    /// Bytes before the roots of the trees.
    const BYTES: usize = 7 * 8;

    /// Writes all but where the groups are.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let Self { facts: StreamFacts { last_id, max_deleted_id, added }, next_number, groups } =
            self;
        out.extend_from_slice(&last_id.bytes());
        out.extend_from_slice(&max_deleted_id.bytes());
        let numbers = [*added, *next_number, groups.len];
        numbers.iter().for_each(|number| out.extend_from_slice(&number.to_be_bytes()));
    }

    /// Reads that; `groups` finds so many rows, if they have a tree.
    pub fn decode(
        bytes: &[u8; Self::BYTES],
        groups: impl FnOnce(u64) -> Option<Collection>,
    ) -> Self {
        let (ids, numbers) = bytes.split_at(2 * StreamId::BYTES);
        let (last, max_deleted) = ids.split_at(StreamId::BYTES);
        let [added, next_number, len] = groups::numbers(numbers);
        let facts = StreamFacts {
            last_id: StreamId::at_end_of(last),
            max_deleted_id: StreamId::at_end_of(max_deleted),
            added,
        };
        let groups = groups(len).unwrap_or_else(|| Collection::empty(Encoding::Stream));
        Self { facts, next_number, groups }
    }
}

/// The fields of an entry and their values, by turns.
#[derive(Debug, Clone)]
pub struct Fields(Bytes);

impl Fields {
    /// Bytes that tell the length of a longer string.
    const LONG: usize = 5;
    /// What a string takes where it is held by itself, however short it is.
    const HELD: u64 = 64;

    /// How many bytes they take at most, once they are encoded.
    fn bytes_max(fields: &[Bytes]) -> usize {
        fields.iter().map(|field| Self::LONG + field.len()).sum()
    }

    fn encode(fields: &[Bytes]) -> Vec<u8> {
        let mut out = Vec::with_capacity(Self::bytes_max(fields));
        for field in fields {
            match u8::try_from(field.len()) {
                Ok(len) if len < u8::MAX => out.push(len),
                _ => {
                    out.push(u8::MAX);
                    out.extend_from_slice(&(field.len() as u32).to_be_bytes());
                }
            }
            out.extend_from_slice(field);
        }
        out
    }

    /// How many bytes they take.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Where the first string begins and ends.
    fn first(bytes: &[u8]) -> Option<Range<usize>> {
        let (len, head) = match *bytes {
            [] => return None,
            [u8::MAX, a, b, c, d, ..] => (u32::from_be_bytes([a, b, c, d]) as usize, Self::LONG),
            [len, ..] => (len.into(), 1),
        };
        Some(head..head + len)
    }

    /// How many strings there are.
    fn strings(&self) -> u64 {
        let (mut rest, mut count) = (&self.0[..], 0);
        while let Some(first) = Self::first(rest) {
            (rest, count) = (&rest[first.end..], count + 1);
        }
        count
    }
}

impl Iterator for Fields {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let first = Self::first(&self.0)?;
        self.0.advance(first.start);
        Some(self.0.split_to(first.len()))
    }
}

/// The keys of a batch that consist of a prefix and an ID, tagged with their positions.
fn id_keys(pages: &dyn Pages, prefix: &[u8], ids: impl Iterator<Item = StreamId>) -> Result<Keys> {
    let mut keys = Keys::default();
    for (position, id) in ids.enumerate() {
        keys.push(pages.steps(), prefix, &id.bytes(), position)?;
    }
    Ok(keys)
}

impl View<'_> {
    /// The stream under a key.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn stream(&self, key: &[u8]) -> Result<Stream<'_>> {
        Ok(Stream { pages: self, now: Cow::Owned(self.collection(key, Kind::Stream)?) })
    }
}

impl<'s> Txn<'s> {
    /// The stream under a key, to change it.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn stream(&mut self, key: &[u8]) -> Result<StreamMut<'_, 's>> {
        Open::new(self, key, Kind::Stream).map(StreamMut)
    }
}

impl Stream<'_> {
    /// Whether there is such a stream.
    pub fn exists(&self) -> bool {
        self.now.stream.is_some()
    }

    /// How many entries there are.
    pub fn len(&self) -> u64 {
        self.now.len
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.now.len == 0
    }

    /// What it knows of its past.
    pub fn facts(&self) -> StreamFacts {
        self.now.stream.as_ref().map_or_else(StreamFacts::default, |parts| parts.facts)
    }

    /// The fields of an entry.
    pub fn get(&self, id: StreamId) -> Result<Option<Fields>> {
        let place = self.now.find(self.pages, &id.bytes())?;
        self.pages.steps().hold(place.bytes() as u64)?;
        place.kept_value().map(|value| self.charged(value)).transpose()
    }

    /// The fields of an entry. Whoever gets them holds each string by itself, which may be far more than they take
    /// here, so that is charged before.
    fn charged(&self, value: Bytes) -> Result<Fields> {
        let fields = Fields(value);
        let steps = self.pages.steps();
        steps.spend(steps.rate(0, cost::STREAM_ENTRY))?;
        steps.hold(Fields::HELD * fields.strings())?;
        Ok(fields)
    }

    /// Lets `f` have an entry, unless that is too much.
    fn hand_out(
        &self,
        (key, value): (Bytes, Bytes),
        f: &mut impl FnMut(StreamId, Fields) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        match self.charged(value) {
            Ok(fields) => f(StreamId::at_end_of(&key), fields),
            Err(_) => ControlFlow::Break(()),
        }
    }

    /// Whether there is an entry with that id.
    pub fn contains(&self, id: StreamId) -> Result<bool> {
        Ok(self.now.find(self.pages, &id.bytes())?.is_there)
    }

    /// The id of the first entry.
    pub fn first_id(&self) -> Result<Option<StreamId>> {
        self.id_at(0)
    }

    /// The id of the last entry.
    pub fn last_id(&self) -> Result<Option<StreamId>> {
        self.len().checked_sub(1).map_or(Ok(None), |last| self.id_at(last))
    }

    fn id_at(&self, index: u64) -> Result<Option<StreamId>> {
        Ok(self.now.at(self.pages, index)?.key().map(StreamId::at_end_of))
    }

    /// The IDs of the entries in a range of indexes.
    #[doc(hidden)]
    pub fn ids(&self, range: Range<u64>) -> Result<Vec<StreamId>> {
        let mut ids = Vec::new();
        self.now.visit(self.pages, range, |key, _| {
            ids.push(StreamId::at_end_of(key));
            ControlFlow::Continue(())
        })?;
        self.pages.steps().check().map(|()| ids)
    }

    /// How many entries have a lesser id.
    pub fn before(&self, id: StreamId) -> Result<u64> {
        Ok(self.now.find(self.pages, &id.bytes())?.index())
    }

    /// The indexes of the entries between two ids, both included.
    pub fn between(&self, first: StreamId, last: StreamId) -> Result<Range<u64>> {
        let from = self.before(first)?;
        let to = last.next().map_or(Ok(self.len()), |after| self.before(after))?;
        Ok(from..to.max(from))
    }

    /// Calls `f` with the entries of a range of indexes in order, until it breaks.
    pub fn for_each(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(StreamId, Fields) -> ControlFlow<()>,
    ) -> Result<()> {
        self.now.walk(self.pages, range, |key, value| self.hand_out((key, value), &mut f))?;
        self.pages.steps().check()
    }

    /// As [`Stream::for_each`], from the last one to the first.
    pub fn for_each_back(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(StreamId, Fields) -> ControlFlow<()>,
    ) -> Result<()> {
        self.now.walk_back(self.pages, range, |key, value| self.hand_out((key, value), &mut f))?;
        self.pages.steps().check()
    }
}

impl StreamMut<'_, '_> {
    /// The stream as it is now.
    pub fn read(&self) -> Stream<'_> {
        Stream { pages: self.0.pages(), now: Cow::Borrowed(self.0.now()) }
    }

    /// Makes a stream without entries, if there is none.
    pub fn create(&mut self) -> Result<()> {
        if self.0.now().stream.is_some() { Ok(()) } else { self.0.become_stream() }
    }

    /// Adds an entry of fields and values, whose id must be greater than all before; and the stream, if there is
    /// none.
    pub fn add(&mut self, id: StreamId, fields: &[Bytes]) -> Result<()> {
        self.create()?;
        let end = self.0.now().at(self.0.pages(), self.0.now().len)?;
        self.0.replace(end, Some((&id.bytes(), &Fields::encode(fields))))?;
        let facts = &mut self.0.stream_parts().facts;
        facts.last_id = id;
        facts.added = facts.added.saturating_add(1);
        Ok(())
    }

    /// Makes a stream that is not there, of entries in the order of their ids. They may share their strings, and
    /// here each has its own: that is charged before it takes memory.
    pub fn fill(&mut self, entries: &[(StreamId, Vec<Bytes>)], facts: StreamFacts) -> Result<()> {
        self.create()?;
        entries.chunks(ENTRIES_AT_ONCE).try_for_each(|some| self.append(some))?;
        self.set_facts(facts);
        Ok(())
    }

    fn append(&mut self, entries: &[(StreamId, Vec<Bytes>)]) -> Result<()> {
        let bytes: usize = entries.iter().map(|(_, fields)| Fields::bytes_max(fields)).sum();
        self.0.pages().steps().hold(bytes as u64)?;
        let entry = |(id, fields): &(StreamId, Vec<_>)| (id.bytes(), Fields::encode(fields));
        let entries: Vec<_> = entries.iter().map(entry).collect();
        let entries: Vec<_> = entries.iter().map(|(id, fields)| (&id[..], &fields[..])).collect();
        self.0.insert(self.0.now().len, &entries)?;
        self.0.pages().steps().release(bytes as u64);
        Ok(())
    }

    /// Removes an entry. `false` if there is none.
    pub fn remove(&mut self, id: StreamId) -> Result<bool> {
        let place = self.0.now().find(self.0.pages(), &id.bytes())?;
        if !self.remove_at(place)? {
            return Ok(false);
        }
        let facts = &mut self.0.stream_parts().facts;
        facts.max_deleted_id = facts.max_deleted_id.max(id);
        Ok(true)
    }

    /// Removes entries, and returns how many existed.
    #[doc(hidden)]
    pub fn remove_all(&mut self, ids: &[StreamId]) -> Result<u64> {
        if !self.0.is_batch(ids.len()) {
            return ids.iter().map(|id| self.remove(*id).map(u64::from)).sum();
        }
        let (before, mut greatest) = (self.0.now().len, None);
        let keys = id_keys(self.0.pages(), b"", ids.iter().copied())?;
        self.0.update_keys(keys, &mut |found| {
            greatest = greatest.max(found.value.map(|_| ids[found.tag]));
            Ok(Removal::Remove)
        })?;
        if let Some(id) = greatest {
            let facts = &mut self.0.stream_parts().facts;
            facts.max_deleted_id = facts.max_deleted_id.max(id);
        }
        Ok(before - self.0.now().len)
    }

    /// Removes so many entries from the beginning, all of which must be there.
    pub fn trim(&mut self, count: u64) -> Result<()> {
        match count {
            0 => Ok(()),
            1 => self.remove_at(self.0.now().at(self.0.pages(), 0)?).map(drop),
            _ => self.0.splice(0..count, &[]),
        }
    }

    fn remove_at(&mut self, place: Place) -> Result<bool> {
        let is_there = place.is_there;
        if is_there {
            self.0.replace(place, None)?;
        }
        Ok(is_there)
    }

    /// Changes what a stream that is there knows of its past.
    pub fn set_facts(&mut self, facts: StreamFacts) {
        self.0.stream_parts().facts = facts;
    }
}
