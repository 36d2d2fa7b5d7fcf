//! Groups of a stream and their consumers.
//!
//! Everything about groups lies in one tree. The key of a row begins with the number of its group, so that a
//! group is one piece of the tree, and goes as one.
//!
//! ```text
//! 0 8     | 0 | name of a group         number 8, last id 16, entries read 8
//! group 8 | 0 | name of a consumer      number 8, seen 8, active 8
//! group 8 | 1 | consumer 8              its name
//! group 8 | 2 | id 16                   consumer 8: who has that entry
//! group 8 | 3 | consumer 8, id 16       delivered 8, deliveries 8
//! ```
//! What is not known is a number with all bits set. [`super::idle`] and [`super::producers`] add further rows.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::{Stream, StreamId, StreamMut};
use crate::Millis;
use crate::collections::collection::{Collection, Open};
use crate::collections::tree::Pages;
use crate::error::Result;
use crate::layout::end_of;

/// Under this number are the names of all groups.
pub(super) const NAMES: u64 = 0;
/// What the rows of a group are about.
pub(super) const NAME: u8 = 0;
pub(super) const NUMBER: u8 = 1;
pub(super) const OWNER: u8 = 2;
pub(super) const DELIVERY: u8 = 3;
pub(super) const IDLE: u8 = 4;
/// Bytes of a key before a name.
pub(super) const HEAD_BYTES: usize = 9;
const UNKNOWN: u64 = u64::MAX;
/// So many rows are added in one go.
const ROWS_AT_ONCE: usize = 1000;

/// A group of consumers that share the entries of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: Bytes,
    /// Entries up to this one were delivered.
    pub last_id: StreamId,
    /// How many entries were added up to that one, if that is known.
    pub entries_read: Option<u64>,
    pub(super) number: u64,
    pub(super) is_indexed: bool,
}

/// A consumer of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// Its name.
    pub name: Bytes,
    /// When it last asked for entries.
    pub seen: Millis,
    /// When it last got some.
    pub active: Option<Millis>,
    pub(super) number: u64,
}

/// The key of a row, or what several begin with.
pub(super) fn key(group: u64, about: u8, rest: &[u8]) -> Vec<u8> {
    [&group.to_be_bytes()[..], &[about], rest].concat()
}

/// The numbers that a row consists of.
pub(super) fn numbers<const N: usize>(row: &[u8]) -> [u64; N] {
    let (numbers, _) = row.as_chunks();
    std::array::from_fn(|at| numbers.get(at).map_or(UNKNOWN, |bytes| u64::from_be_bytes(*bytes)))
}

pub(super) fn row<const N: usize>(numbers: [u64; N]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

fn known(number: u64) -> Option<u64> {
    Some(number).filter(|number| *number != UNKNOWN)
}

impl Group {
    fn decode(name: Bytes, row: &[u8]) -> Self {
        let [number, ms, seq, entries_read, indexed] = numbers(row);
        let (last_id, entries_read) = (StreamId { ms, seq }, known(entries_read));
        Self { name, last_id, entries_read, number, is_indexed: indexed == 1 }
    }

    fn encode(&self) -> Vec<u8> {
        let StreamId { ms, seq } = self.last_id;
        let read = self.entries_read.unwrap_or(UNKNOWN);
        match self.is_indexed {
            true => row([self.number, ms, seq, read, 1]),
            false => row([self.number, ms, seq, read]),
        }
    }
}

impl Consumer {
    fn decode(name: Bytes, row: &[u8]) -> Self {
        let [number, seen, active] = numbers(row);
        Self { name, seen, active: known(active), number }
    }

    fn encode(&self) -> Vec<u8> {
        row([self.number, self.seen, self.active.unwrap_or(UNKNOWN)])
    }
}

/// The rows about groups, to read from.
#[derive(Clone, Copy)]
pub(super) struct Rows<'v> {
    pages: &'v dyn Pages,
    /// `None` if there is no stream.
    rows: Option<&'v Collection>,
}

impl<'v> Rows<'v> {
    /// Those that are being changed.
    pub fn of(groups: &'v Open<'_, '_>) -> Self {
        Self { pages: groups.pages(), rows: Some(groups.now()) }
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.rows.map_or(Ok(None), |rows| Ok(rows.find(self.pages, key)?.kept_value()))
    }

    /// The key of a row that is there.
    pub fn key_at(&self, index: u64) -> Result<Bytes> {
        let key = self.rows.map_or(Ok(None), |rows| Ok(rows.at(self.pages, index)?.kept_key()));
        key.map(Option::unwrap_or_default)
    }

    /// How many keys come before one.
    pub fn before(&self, key: &[u8]) -> Result<u64> {
        self.rows.map_or(Ok(0), |rows| Ok(rows.find(self.pages, key)?.index()))
    }

    /// The indexes of the rows whose keys begin so.
    pub fn under(&self, prefix: &[u8]) -> Result<Range<u64>> {
        let len = self.rows.map_or(0, |rows| rows.len);
        let to = end_of(prefix).map_or(Ok(len), |end| self.before(&end))?;
        Ok(self.before(prefix)?..to)
    }

    pub fn for_each(
        &self,
        range: Range<u64>,
        f: impl FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.rows.map_or(Ok(()), |rows| rows.walk(self.pages, range, f))
    }

    /// What `read` makes of names and rows under a number.
    fn named<T>(&self, number: u64, read: fn(Bytes, &[u8]) -> T) -> Result<Vec<T>> {
        let mut found = Vec::new();
        self.for_each(self.under(&key(number, NAME, b""))?, |key, row| {
            found.push(read(key.slice(HEAD_BYTES..), &row));
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    fn count(&self, prefix: &[u8]) -> Result<u64> {
        let range = self.under(prefix)?;
        Ok(range.end - range.start)
    }
}

/// Puts a row among those about groups.
pub(super) fn put(groups: &mut Open<'_, '_>, key: &[u8], row: &[u8]) -> Result<()> {
    let place = groups.now().find(groups.pages(), key)?;
    groups.replace(place, Some((key, row)))
}

/// Puts rows in order where there is none from the first key to the last: at once, as far as they belong to one
/// page.
pub(super) fn insert(groups: &mut Open<'_, '_>, mut rows: &[(&[u8], &[u8])]) -> Result<()> {
    while let Some((first, _)) = rows.first() {
        let place = groups.now().find(groups.pages(), first)?;
        let (at, end) = (place.index(), place.end());
        let is_here = |(key, _): &(&[u8], _)| end.as_ref().is_none_or(|end| *key < &end[..]);
        let (here, rest) = rows.split_at(rows.partition_point(is_here).min(ROWS_AT_ONCE));
        groups.splice(at..at, here)?;
        rows = rest;
    }
    Ok(())
}

/// Removes a row that is there.
pub(super) fn take(groups: &mut Open<'_, '_>, key: &[u8]) -> Result<()> {
    let place = groups.now().find(groups.pages(), key)?;
    if place.is_there { groups.replace(place, None) } else { Ok(()) }
}

impl Stream<'_> {
    pub(super) fn rows(&self) -> Rows<'_> {
        let parts = self.now.stream.as_ref();
        Rows { pages: self.pages, rows: parts.map(|parts| &parts.groups) }
    }

    /// How many rows tell about groups.
    pub fn group_rows(&self) -> u64 {
        self.now.stream.as_ref().map_or(0, |parts| parts.groups.len)
    }

    /// All groups, in the order of their names.
    pub fn groups(&self) -> Result<Vec<Group>> {
        self.rows().named(NAMES, Group::decode)
    }

    /// How many groups there are.
    pub fn group_count(&self) -> Result<u64> {
        self.rows().count(&key(NAMES, NAME, b""))
    }

    /// The group of that name.
    pub fn group(&self, name: &[u8]) -> Result<Option<Group>> {
        let row = self.rows().get(&key(NAMES, NAME, name))?;
        Ok(row.map(|row| Group::decode(Bytes::copy_from_slice(name), &row)))
    }

    /// The consumers of a group, in the order of their names.
    pub fn consumers(&self, group: &Group) -> Result<Vec<Consumer>> {
        self.rows().named(group.number, Consumer::decode)
    }

    /// How many consumers a group has.
    pub fn consumer_count(&self, group: &Group) -> Result<u64> {
        self.rows().count(&key(group.number, NAME, b""))
    }

    /// The consumer of that name.
    pub fn consumer(&self, group: &Group, name: &[u8]) -> Result<Option<Consumer>> {
        let row = self.rows().get(&key(group.number, NAME, name))?;
        Ok(row.map(|row| Consumer::decode(Bytes::copy_from_slice(name), &row)))
    }
}

impl StreamMut<'_, '_> {
    pub(super) fn new_number(&mut self) -> u64 {
        let next = &mut self.0.stream_parts().next_number;
        *next += 1;
        *next - 1
    }

    /// Adds a group of a name that none has, to a stream that is there.
    pub fn create_group(
        &mut self,
        name: &[u8],
        last_id: StreamId,
        entries_read: Option<u64>,
    ) -> Result<Group> {
        let (name, number) = (Bytes::copy_from_slice(name), self.new_number());
        let group = Group { name, last_id, entries_read, number, is_indexed: false };
        self.put_group(&group)?;
        Ok(group)
    }

    /// Writes what has become of a group.
    pub fn put_group(&mut self, group: &Group) -> Result<()> {
        let key = key(NAMES, NAME, &group.name);
        self.0.change_groups(|groups| put(groups, &key, &group.encode()))
    }

    /// Removes a group, with all there is of it.
    pub fn destroy_group(&mut self, group: &Group) -> Result<()> {
        self.0.change_groups(|groups| {
            let own = Rows::of(groups).under(&group.number.to_be_bytes())?;
            if !own.is_empty() {
                groups.splice(own, &[])?;
            }
            take(groups, &key(NAMES, NAME, &group.name))
        })
    }

    /// Adds a consumer of a name that none in the group has.
    pub fn create_consumer(&mut self, group: &Group, name: &[u8]) -> Result<Consumer> {
        self.0.txn.begin_event("xgroup-createconsumer");
        let (name, number) = (Bytes::copy_from_slice(name), self.new_number());
        let consumer = Consumer { name, seen: self.0.pages().now(), active: None, number };
        let number = key(group.number, NUMBER, &number.to_be_bytes());
        self.0.change_groups(|groups| put(groups, &number, &consumer.name))?;
        self.put_consumer(group, &consumer)?;
        Ok(consumer)
    }

    /// Writes what has become of a consumer.
    pub fn put_consumer(&mut self, group: &Group, consumer: &Consumer) -> Result<()> {
        let key = key(group.number, NAME, &consumer.name);
        self.0.change_groups(|groups| put(groups, &key, &consumer.encode()))
    }

    /// Removes a consumer, with all that it has not acknowledged.
    pub fn delete_consumer(&mut self, group: &Group, consumer: &Consumer) -> Result<()> {
        self.unindex_consumer(group, consumer)?;
        self.0.change_groups(|groups| {
            consumer.release_all(groups, group)?;
            take(groups, &key(group.number, NUMBER, &consumer.number.to_be_bytes()))?;
            take(groups, &key(group.number, NAME, &consumer.name))
        })
    }
}
