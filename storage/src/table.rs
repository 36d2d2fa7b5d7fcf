//! Dirty rows: what is published but not yet in RocksDB.
//!
//! A table is cut into parts by the first byte of the row key, so that rows can be brought into
//! order a part at a time: an ordered read near one slot never sorts everything.
//!
//! Invariants
//! * A dirty row hides whatever the cache and RocksDB hold under its key.
//! * The order of parts is the order of keys (see [`crate::layout`]).

use std::collections::BTreeSet;

use crate::layout::EXPIRY_TAG;
use crate::row::{Column, LINE_BYTES, Row, prefetch};

/// Parts of a table.
pub(crate) const PARTS: usize = 64;

/// The part a row key belongs to.
pub(crate) fn part_of(row_key: &[u8]) -> usize {
    usize::from(row_key[0]) % PARTS
}

/// Whoever goes through a part has the row fetched that is so many slots ahead.
const SLOTS_AHEAD: usize = 16;

/// Rows with their hashes, by linear probing; none is ever removed. Unlike with a library's table, a lookup
/// goes to one place in memory, which is known ahead.
struct Part {
    /// At most half of them are taken.
    slots: Vec<Option<(u64, Row)>>,
    len: usize,
    /// Random and odd, so that no client can choose keys whose slots are neighbours.
    spread: u64,
}

impl Part {
    fn new() -> Self {
        Self { slots: vec![None; 4], len: 0, spread: rand::random::<u64>() | 1 }
    }

    fn first_slot(&self, hash: u64) -> usize {
        ((u128::from(hash.wrapping_mul(self.spread)) * self.slots.len() as u128) >> 64) as usize
    }

    /// Where a row is, or would be.
    #[inline]
    fn slot(&self, hash: u64, is_it: impl Fn(&Row) -> bool) -> usize {
        let mut at = self.first_slot(hash);
        while self.slots[at].as_ref().is_some_and(|(its, row)| *its != hash || !is_it(row)) {
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
        at
    }

    fn put(&mut self, hash: u64, row: Row) -> Option<Row> {
        if 2 * self.len >= self.slots.len() {
            self.grow();
        }
        let at = self.slot(hash, |other| *other == row);
        let old = self.slots[at].replace((hash, row));
        self.len += usize::from(old.is_none());
        old.map(|(_, row)| row)
    }

    fn grow(&mut self) {
        let larger = vec![None; 2 * self.slots.len()];
        for (hash, row) in std::mem::replace(&mut self.slots, larger).into_iter().flatten() {
            let at = self.slot(hash, |_| false);
            self.slots[at] = Some((hash, row));
        }
    }

    fn rows(&self) -> impl Iterator<Item = &(u64, Row)> {
        let rows = self.slots.iter().enumerate().filter_map(|(at, slot)| {
            if let Some(Some((_, later))) = self.slots.get(at + SLOTS_AHEAD) {
                later.prefetch(LINE_BYTES);
            }
            slot.as_ref()
        });
        rows.take(self.len)
    }

    /// Forgets all rows, keeps the room for as many.
    fn clear(&mut self) {
        match std::mem::take(&mut self.len) < self.slots.len() / 8 {
            true => *self = Self::new(),
            false => self.slots.fill(None),
        }
    }
}

/// Rows by key.
#[derive(Default)]
pub(crate) struct Table {
    parts: Vec<Part>,
}

impl Table {
    /// The row under a key; an absent row means that there is none in RocksDB's place.
    #[inline]
    pub fn get(&self, hash: u64, row_key: &[u8]) -> Option<&Row> {
        let part = self.parts.get(part_of(row_key))?;
        part.slots[part.slot(hash, |row| row.key() == row_key)].as_ref().map(|(_, row)| row)
    }

    /// Has the processor fetch the place where that is.
    #[inline]
    pub fn prefetch(&self, hash: u64, row_key: &[u8]) {
        if let Some(part) = self.parts.get(part_of(row_key)) {
            prefetch(&part.slots[part.first_slot(hash)]);
        }
    }

    /// Puts a row in place of the one with its key, and returns that one.
    pub fn put(&mut self, hash: u64, row: Row) -> Option<Row> {
        if self.parts.is_empty() {
            self.parts.resize_with(PARTS, Part::new);
        }
        self.parts[part_of(row.key())].put(hash, row)
    }

    /// The rows of one part, in no order.
    pub fn part(&self, part: usize) -> impl Iterator<Item = &(u64, Row)> {
        self.parts.get(part).into_iter().flat_map(Part::rows)
    }

    fn clear(&mut self) {
        self.parts.iter_mut().for_each(Part::clear);
    }
}

/// All dirty rows of a store, one generation of them.
#[derive(Default)]
pub(crate) struct Dirty {
    /// Rows of `meta`.
    pub meta: Table,
    /// Rows of `chunks`.
    pub chunks: Table,
    /// Rows of `pages`.
    pub pages: Table,
    /// Rows of `system`, but for the expiry index.
    pub system: Table,
    /// Rows of the expiry index, absent ones included, in order.
    pub expiry: BTreeSet<Row>,
    /// Bytes of all of it.
    pub bytes: usize,
    /// Rows of all of it.
    pub rows: usize,
}

impl Dirty {
    /// The table of a column.
    pub fn table(&self, column: Column) -> &Table {
        match column {
            Column::Meta => &self.meta,
            Column::Chunks => &self.chunks,
            Column::Pages => &self.pages,
            Column::System => &self.system,
        }
    }

    /// Puts a row, and returns the one it replaces, for the caller to drop when it holds no lock.
    pub fn put(&mut self, column: Column, hash: u64, row: Row) -> Option<Row> {
        let charge = row.charge();
        let old = match column {
            Column::Meta => self.meta.put(hash, row),
            Column::Chunks => self.chunks.put(hash, row),
            Column::Pages => self.pages.put(hash, row),
            Column::System if row.key().first() == Some(&EXPIRY_TAG) => self.expiry.replace(row),
            Column::System => self.system.put(hash, row),
        };
        self.bytes += charge;
        match &old {
            Some(old) => self.bytes -= old.charge(),
            None => self.rows += 1,
        }
        old
    }

    /// The rows of one part of a column, in no order.
    pub fn part(&self, column: Column, part: usize) -> impl Iterator<Item = &Row> {
        let is_expiry = column == Column::System && part == part_of(&[EXPIRY_TAG]);
        let expiry = is_expiry.then_some(&self.expiry).into_iter().flatten();
        self.table(column).part(part).map(|(_, row)| row).chain(expiry)
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Forgets everything, keeps the room for as much.
    pub fn clear(&mut self) {
        self.meta.clear();
        self.chunks.clear();
        self.pages.clear();
        self.system.clear();
        self.expiry.clear();
        (self.bytes, self.rows) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::hash;

    #[test]
    fn rows_of_one_hash_are_told_apart_while_the_table_grows() {
        let mut table = Table::default();
        let keys = || (0..500_u64).map(|number| (number % 7, number.to_be_bytes()));
        assert!(keys().all(|(hash, key)| table.put(hash, Row::of(&key, &key)).is_none()));
        assert!(keys().all(|(hash, key)| table.get(hash, &key).map(Row::value) == Some(&key)));
        assert_eq!(table.part(0).count(), 500);
    }

    #[test]
    fn rows_replace_each_other_and_are_counted_once() {
        let mut dirty = Dirty::default();
        let key = b"\x01\x02....key";
        assert!(dirty.put(Column::Meta, hash(key), Row::of(key, b"one")).is_none());
        let bytes = dirty.bytes;
        let old = dirty.put(Column::Meta, hash(key), Row::absent(key)).expect("was there");
        assert_eq!(old.value(), b"one");
        assert_eq!((dirty.rows, dirty.bytes), (1, bytes - 3));
        assert!(!dirty.meta.get(hash(key), key).expect("still there").is_present());
        assert!(dirty.chunks.get(hash(key), key).is_none());
        dirty.clear();
        assert!(dirty.is_empty() && dirty.meta.get(hash(key), key).is_none());
    }
}
