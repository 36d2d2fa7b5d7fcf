//! Rows in key order: a merge of the transaction's changes, the dirty tables and RocksDB.
//!
//! Invariants
//! * The published state stays locked from before RocksDB's iterator is created until it is dropped, so write-back
//!   cannot move a row past the reader.

use std::collections::{BTreeSet, btree_set};
use std::ops::{Bound, Range};

use rocksdb::{DBRawIterator, ErrorKind};
use smallvec::SmallVec;

use crate::core::Published;
use crate::error::Result;
use crate::overlay::Overlay;
use crate::row::{Column, Row};
use crate::sorted::group_of;
use crate::steps::Steps;
use crate::table::{Dirty, PARTS};

/// A position among rows in RocksDB.
pub(crate) trait StoredRows {
    /// The current key and value.
    fn row(&self) -> Option<(&[u8], &[u8])>;
    /// Moves to the next row.
    fn advance(&mut self, steps: &Steps) -> Result<()>;
    /// Moves to the first row that is not before `key`.
    fn move_to(&mut self, key: &[u8], steps: &Steps) -> Result<()>;
}

impl StoredRows for DBRawIterator<'_> {
    fn row(&self) -> Option<(&[u8], &[u8])> {
        self.item()
    }

    fn advance(&mut self, steps: &Steps) -> Result<()> {
        self.next();
        check_status(self, steps)
    }

    fn move_to(&mut self, key: &[u8], steps: &Steps) -> Result<()> {
        self.seek(key);
        check_status(self, steps)
    }
}

/// Fails if an iterator has stopped before the end of its rows.
pub(crate) fn check_status(rows: &DBRawIterator<'_>, steps: &Steps) -> Result<()> {
    if rows.valid() {
        return Ok(());
    }
    match rows.status() {
        // The next row is in a file, which this reader may not access.
        Err(error) if error.kind() == ErrorKind::Incomplete => steps.cut_short(),
        status => Ok(status?),
    }
}

/// The rows that a reader wants.
struct Selection<'a> {
    column: Column,
    group: u32,
    until: Option<SmallVec<[u8; 16]>>,
    steps: &'a Steps,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Overlay(&'a Overlay),
    Dirty(&'a Dirty),
}

/// A position in one layer of rows in memory.
struct Layer<'a> {
    source: Source<'a>,
    head: Option<&'a Row>,
    rest: btree_set::Range<'a, Row>,
    /// The first key bytes of the table parts that follow `rest`.
    parts: Range<usize>,
}

impl<'a> Layer<'a> {
    fn at(source: Source<'a>, key: &[u8], wanted: &Selection<'_>) -> Result<Self> {
        let mut layer = Self { source, head: None, rest: Default::default(), parts: 0..0 };
        if wanted.until.as_deref().is_some_and(|until| key >= until) {
            return Ok(layer);
        }
        let first = usize::from(key[0]);
        if let Source::Dirty(_) = source {
            let last = wanted.until.as_ref().map_or(u8::MAX, |until| until[0]);
            layer.parts = first + 1..usize::from(last).min(first | (PARTS - 1)) + 1;
        }
        layer.enter(first, key, wanted)?;
        layer.advance(wanted)?;
        Ok(layer)
    }

    fn enter(&mut self, part: usize, from: &[u8], wanted: &Selection<'_>) -> Result<()> {
        let Selection { column, group, steps, .. } = *wanted;
        let rows: Option<&'a BTreeSet<Row>> = match self.source {
            Source::Overlay(overlay) => overlay.sorted(column).group(group),
            Source::Dirty(dirty) => dirty.sorted(column, part % PARTS, group, steps)?,
        };
        let range = (Bound::Included(from), Bound::Unbounded);
        self.rest = rows.map(|rows| rows.range::<[u8], _>(range)).unwrap_or_default();
        Ok(())
    }

    fn advance(&mut self, wanted: &Selection<'_>) -> Result<()> {
        let mut next = self.rest.next();
        while next.is_none()
            && let Some(part) = self.parts.next()
        {
            self.enter(part, b"", wanted)?;
            next = self.rest.next();
        }
        self.head = next.filter(|row| wanted.until.as_deref().is_none_or(|end| row.key() < end));
        Ok(())
    }
}

/// A position among the rows of a column.
pub(crate) struct Ordered<'a, S = DBRawIterator<'a>> {
    wanted: Selection<'a>,
    /// Newest first.
    layers: Vec<Layer<'a>>,
    stored: S,
    /// The current row, unless it is in RocksDB.
    in_memory: Option<&'a Row>,
}

/// Passing a deleted row in memory.
const DELETION_PASSED: u64 = 100;

impl<'a, S: StoredRows> Ordered<'a, S> {
    /// The rows in `from..until` that belong to the [group](group_of) of `from`, which must not be empty. `stored`
    /// must be at the first such row in RocksDB and return no others.
    pub fn new(
        (overlay, published): (Option<&'a Overlay>, &'a Published),
        stored: S,
        steps: &'a Steps,
        column: Column,
        (from, until): (&[u8], Option<&[u8]>),
    ) -> Result<Self> {
        let (group, until) = (group_of(column, from), until.map(SmallVec::from_slice));
        let wanted = Selection { column, group, until, steps };
        let dirty = published.layers().filter(|dirty| !dirty.is_empty()).map(Source::Dirty);
        let sources = overlay.map(Source::Overlay).into_iter().chain(dirty);
        let layers = sources.map(|it| Layer::at(it, from, &wanted)).collect::<Result<_>>()?;
        let mut rows = Self { wanted, layers, stored, in_memory: None };
        rows.select()?;
        Ok(rows)
    }

    /// Key and value of the current row; `None` at the end.
    pub fn row(&self) -> Option<(&[u8], &[u8])> {
        self.in_memory.map(|row| (row.key(), row.value())).or_else(|| self.stored.row())
    }

    /// Goes to the next row.
    pub fn advance(&mut self) -> Result<()> {
        match self.in_memory {
            Some(row) => self.pass(row)?,
            None => self.stored.advance(self.wanted.steps)?,
        }
        self.select()
    }

    /// Goes forward to the first row that is not before `key`.
    pub fn seek(&mut self, key: &[u8]) -> Result<()> {
        if self.stored.row().is_some_and(|(stored, _)| stored < key) {
            self.stored.move_to(key, self.wanted.steps)?;
        }
        for layer in &mut self.layers {
            if layer.head.is_some_and(|head| head.key() < key) {
                *layer = Layer::at(layer.source, key, &self.wanted)?;
            }
        }
        self.select()
    }

    /// Releases RocksDB's iterator for reuse.
    pub fn into_stored(self) -> S {
        self.stored
    }

    /// Selects the newest version of the least key, skipping deleted rows.
    fn select(&mut self) -> Result<()> {
        loop {
            // Of equal rows, `min` returns the first.
            let least = self.layers.iter().filter_map(|layer| layer.head).min();
            self.in_memory =
                least.filter(|row| self.stored.row().is_none_or(|(key, _)| row.key() <= key));
            match self.in_memory {
                Some(row) if !row.is_present() => self.pass(row)?,
                _ => return Ok(()),
            }
            self.wanted.steps.spend_here(DELETION_PASSED)?;
        }
    }

    /// Moves past all versions of a row.
    fn pass(&mut self, row: &Row) -> Result<()> {
        for layer in self.layers.iter_mut().filter(|layer| layer.head == Some(row)) {
            layer.advance(&self.wanted)?;
        }
        if self.stored.row().is_some_and(|(key, _)| key == row.key()) {
            self.stored.advance(self.wanted.steps)?;
        }
        Ok(())
    }
}
