//! A reusable iterator over the keys of one database in RocksDB.
//!
//! It skips the rows of other databases, and needs no seek to continue where the previous page of a scan ended.

use std::sync::Arc;

use rocksdb::DBRawIterator;

use crate::error::Result;
use crate::layout::{RowKey, key_in, slot_in, space_in};
use crate::ordered::{StoredRows, check_status};
use crate::rocks::Rocks;
use crate::snapshot::Stored;
use crate::steps::{SEEK, Steps};
use crate::vacant::{Epoch, Vacant};

/// What an iterator reads, and keeps open.
pub(crate) enum Origin {
    /// The current state.
    Latest(Arc<Rocks>),
    /// The current state, without file I/O.
    Memory(Arc<Rocks>),
    Snapshot(Arc<Stored>),
}

self_cell::self_cell!(
    /// An iterator over `meta`.
    pub(crate) struct MetaRows {
        owner: Origin,
        #[covariant]
        dependent: DBRawIterator,
    }
);

impl Origin {
    /// An unpositioned iterator over the slots before `end`.
    pub fn open(self, end: u16) -> MetaRows {
        let until = end.to_be_bytes();
        MetaRows::new(self, |origin| match origin {
            Self::Latest(rocks) => rocks.meta_rows(None, true, &until),
            Self::Memory(rocks) => rocks.meta_rows(None, false, &until),
            Self::Snapshot(it) => it.meta_rows(&until),
        })
    }
}

/// A position among the stored keys of one space.
pub(crate) struct StoredKeys {
    rows: MetaRows,
    vacant: Arc<Vacant>,
    space: u32,
    /// The slot at which `rows` ends.
    end: u16,
    is_at_end: bool,
    /// The current row is the first one that is not before this key. Empty until the first seek.
    floor: Vec<u8>,
}

impl StoredKeys {
    pub fn new(rows: MetaRows, epoch: &Epoch, space: u32, end: u16) -> Self {
        Self { rows, vacant: epoch.of(space), space, end, is_at_end: true, floor: Vec::new() }
    }

    /// Whether it was created for this space and end slot.
    pub fn covers(&self, space: u32, end: u16) -> bool {
        (self.space, self.end) == (space, end)
    }

    /// Seeks to the start of the first slot from `slot` on that may have keys, and returns that slot.
    fn enter(&mut self, slot: u16, steps: &Steps) -> Result<Option<u16>> {
        let slot = self.vacant.skip(slot);
        if slot >= self.end {
            return Ok(None);
        }
        steps.spend_here(SEEK)?;
        let start = RowKey::slot(slot, self.space);
        self.rows.with_dependent_mut(|_, rows| rows.seek(start.bytes()));
        Ok(Some(slot))
    }

    /// Completes a move by skipping rows of other spaces. `entered` is the first slot whose start that move covered,
    /// or `None` if no slot was left.
    fn find_own(&mut self, mut entered: Option<u16>, steps: &Steps) -> Result<()> {
        while let Some(first) = entered {
            let rows = self.rows.borrow_dependent();
            check_status(rows, steps)?;
            let found = rows.key().map(|key| (slot_in(key), space_in(key)));
            let next = found.map_or(self.end, |(slot, space)| slot + u16::from(space > self.space));
            self.vacant.insert(first..next);
            if found.is_some_and(|(_, space)| space == self.space) {
                break;
            }
            entered = self.enter(next, steps)?;
        }
        self.is_at_end = entered.is_none();
        Ok(())
    }
}

impl StoredRows for StoredKeys {
    fn row(&self) -> Option<(&[u8], &[u8])> {
        if self.is_at_end { None } else { self.rows.borrow_dependent().item() }
    }

    fn advance(&mut self, steps: &Steps) -> Result<()> {
        let current = self.rows.borrow_dependent().key().filter(|_| !self.is_at_end);
        let Some(current) = current else { return Ok(()) };
        current.clone_into(&mut self.floor);
        self.floor.push(0);
        self.rows.with_dependent_mut(|_, rows| rows.next());
        self.find_own(Some(slot_in(&self.floor) + 1), steps)
    }

    fn move_to(&mut self, key: &[u8], steps: &Steps) -> Result<()> {
        let is_forward = !self.floor.is_empty() && &self.floor[..] <= key;
        if is_forward && self.row().is_none_or(|(current, _)| key <= current) {
            return Ok(());
        }
        key.clone_into(&mut self.floor);
        let slot = slot_in(key);
        let entered = if key_in(key).is_empty() || self.vacant.skip(slot) > slot {
            self.enter(slot, steps)?
        } else {
            self.rows.with_dependent_mut(|_, rows| rows.seek(key));
            Some(slot + 1)
        };
        self.find_own(entered, steps)
    }
}
