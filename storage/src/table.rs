//! Dirty rows: what is published but not yet in RocksDB.
//!
//! A table is cut into parts by the first byte of the row key, so that rows can be brought into
//! order a part at a time: an ordered read near one slot never sorts everything.
//!
//! Invariants
//! * A dirty row hides whatever the cache and RocksDB hold under its key.
//! * The order of parts is the order of keys (see [`crate::layout`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use crate::error::Result;
use crate::layout::{EXPIRY_TAG, slot_in, space_in};
use crate::row::{Column, Row};
use crate::slots::Slots;
use crate::sorted::Sorted;
use crate::steps::{ROW_SORTED, Steps};
use crate::vacant::Written;

/// Parts of a table.
pub(crate) const PARTS: usize = 64;

/// The part a row key belongs to.
pub(crate) fn part_of(row_key: &[u8]) -> usize {
    usize::from(row_key[0]) % PARTS
}

/// Rows by key.
#[derive(Default)]
pub(crate) struct Table {
    parts: Vec<Slots<(u64, Row)>>,
}

impl Table {
    /// The row under a key; an absent row means that there is none in RocksDB's place.
    #[inline]
    pub fn get(&self, column: Column, hash: u64, row_key: &[u8]) -> Option<&Row> {
        let part = self.parts.get(part_of(row_key))?;
        part.get(hash, |(_, row)| row.is_wanted(column, row_key)).map(|(_, row)| row)
    }

    /// Some row of this hash, without a look at it.
    #[inline]
    pub fn guess(&self, hash: u64, part: usize) -> Option<&Row> {
        self.parts.get(part)?.get(hash, |_| true).map(|(_, row)| row)
    }

    /// Has the processor fetch the place where that is.
    #[inline]
    pub fn prefetch(&self, hash: u64, part: usize) {
        self.parts.get(part).inspect(|part| part.prefetch(hash));
    }

    /// Puts a row in place of the one with its key, and returns that one.
    pub fn put(&mut self, hash: u64, row: Row) -> Option<Row> {
        if self.parts.is_empty() {
            self.parts.resize_with(PARTS, Slots::default);
        }
        let old = self.parts[part_of(row.key())].put((hash, row), |old, new| old.1 == new.1);
        old.map(|(_, row)| row)
    }

    /// The rows of one part, in no order.
    pub fn part(&self, part: usize) -> impl Iterator<Item = &(u64, Row)> {
        self.parts.get(part).into_iter().flat_map(Slots::iter)
    }

    fn clear(&mut self) {
        self.parts.iter_mut().for_each(Slots::clear);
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
    /// The slots of the rows of `meta`, by space.
    pub slots: BTreeMap<u32, Written>,
    /// By column and part: the indexes that ordered reads have built.
    sorted: [OnceLock<Box<[OnceLock<Sorted>]>>; Column::ALL.len()],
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

    /// See [`Table::get`].
    #[inline]
    pub fn get(&self, column: Column, hash: u64, row_key: &[u8]) -> Option<&Row> {
        self.table(column).get(column, hash, row_key)
    }

    /// Puts a row, and returns the one it replaces, for the caller to drop when it holds no lock.
    pub fn put(&mut self, column: Column, hash: u64, row: Row) -> Option<Row> {
        let charge = row.charge();
        if column == Column::Meta {
            self.slots.entry(space_in(row.key())).or_default().insert(slot_in(row.key()));
        }
        let indexes = self.sorted[column as usize].get_mut();
        if let Some(index) = indexes.and_then(|it| it[part_of(row.key())].get_mut()) {
            index.put(&row);
        }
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

    /// The rows of one part and [group](crate::sorted::group_of) of a column, in order.
    pub fn sorted(
        &self,
        column: Column,
        part: usize,
        group: u32,
        steps: &Steps,
    ) -> Result<Option<&BTreeSet<Row>>> {
        match column {
            Column::System if part == part_of(&[EXPIRY_TAG]) => return Ok(Some(&self.expiry)),
            Column::Meta if !self.slots.get(&group).is_some_and(|it| it.touches(part)) => {
                return Ok(None);
            }
            _ => {}
        }
        let Some(rows) = self.table(column).parts.get(part) else { return Ok(None) };
        let indexes = self.sorted[column as usize]
            .get_or_init(|| (0..PARTS).map(|_| OnceLock::new()).collect());
        if indexes[part].get().is_none() {
            steps.spend_here(rows.len() as u64 * ROW_SORTED)?;
        }
        let sort = || Sorted::new(column, rows.iter().map(|(_, row)| row));
        Ok(indexes[part].get_or_init(sort).group(group))
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Forgets everything, keeps the room for as much.
    pub fn clear(&mut self) {
        self.sorted = Default::default();
        self.slots.clear();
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
        assert!(
            keys().all(
                |(hash, key)| table.get(Column::Meta, hash, &key).map(Row::value) == Some(&key)
            )
        );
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
        assert!(!dirty.get(Column::Meta, hash(key), key).expect("still there").is_present());
        assert!(dirty.get(Column::Chunks, hash(key), key).is_none());
        dirty.clear();
        assert!(dirty.is_empty() && dirty.get(Column::Meta, hash(key), key).is_none());
    }
}
