//! Large values that nothing refers to any more, and how their rows go.
//!
//! To delete a value of any size, a transaction removes its key and leaves one row that names the
//! value's home. When that row has come to RocksDB, the rows of the home are deleted there, some at a
//! time, and the row that named it at last. All of this concerns no answer and is not in the log:
//! each replica takes the time it needs.
//!
//! Invariants
//! * Rows are deleted after what made them garbage was written, and RocksDB's flushes keep the order
//!   of writes: a crash brings back garbage with the row that names it, or neither.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use rocksdb::WriteBatch;

use crate::core::Core;
use crate::error::{Result, damaged};
use crate::layout::{DEAD_TAG, Home, end_of};
use crate::rocks::Rocks;
use crate::row::{Column, Row, hash};
use crate::store::Store;
use crate::table::Dirty;

/// So many rows are deleted in one batch.
const ROWS_AT_ONCE: usize = 1000;
/// So many homes are looked up at a time.
const HOMES_AT_ONCE: usize = 1000;

/// Counts of dead values.
#[derive(Default)]
pub(crate) struct DeadValues {
    /// Those whose rows are still to be deleted.
    pub pending: AtomicU64,
    freed: AtomicU64,
    /// Held while one is counted as freed: drains and collections may both have been at it.
    finishing: Mutex<()>,
}

impl DeadValues {
    /// Those that the last run has left.
    pub fn left_in(rocks: &Rocks) -> Result<Self> {
        let (until, mut count) = (end_of(&[DEAD_TAG]), 0);
        let mut rows = rocks.rows(Column::System, &[DEAD_TAG], until.as_deref());
        while rows.valid() {
            count += 1;
            rows.next();
        }
        rows.status()?;
        Ok(Self { pending: AtomicU64::new(count), ..Self::default() })
    }
}

impl Store {
    /// How many dead values wait for their rows to be deleted.
    pub fn values_to_free(&self) -> u64 {
        self.core.dead_values.pending.load(Relaxed)
    }

    /// Of how many that has been done since this was last asked.
    pub fn take_values_freed(&self) -> u64 {
        self.core.dead_values.freed.swap(0, Relaxed)
    }
}

impl Core {
    /// Whether a page or a chunk belongs to a value that has died among these rows.
    pub fn has_died_in(&self, dirty: &Dirty, row: &Row) -> bool {
        let home = row.key().first_chunk().filter(|_| self.dead_values.pending.load(Relaxed) > 0);
        let death = home.map(|home| Home::of(home).death());
        death.is_some_and(|key| dirty.get(Column::System, hash(&key), &key).is_some())
    }

    /// Has the rows of a value deleted, outside of any transaction. To do so again changes nothing.
    pub fn bury(&self, home: &Home) -> Result<()> {
        let (rocks, _alone) = (self.rocks.writable()?, self.dead_values.finishing.lock());
        if rocks.get(Column::System, &home.death())?.is_none() {
            rocks.put(Column::System, &home.death(), b"")?;
            self.dead_values.pending.fetch_add(1, Relaxed);
        }
        Ok(())
    }

    /// Deletes the rows of all values that are dead in RocksDB, or of some if it `must_stop`.
    pub fn delete_dead_values(&self, must_stop: impl Fn() -> bool) -> Result<()> {
        self.with_room(|| self.delete_homes(&must_stop))
    }

    fn delete_homes(&self, must_stop: impl Fn() -> bool) -> Result<()> {
        loop {
            let homes = self.dead_homes()?;
            for home in homes.iter().take_while(|_| !must_stop()) {
                self.delete_rows(home, &must_stop)?;
            }
            if homes.is_empty() || must_stop() {
                return Ok(());
            }
        }
    }

    /// Deletes the rows of a home, unless it `must_stop`; in the end, that which says that it is dead. In one
    /// pass: whoever begins again has to go by all that were deleted.
    fn delete_rows(&self, home: &Home, must_stop: impl Fn() -> bool) -> Result<()> {
        let (rocks, prefix) = (self.rocks.writable()?, home.bytes());
        let until = end_of(&prefix);
        let (snapshot, mut batch) = (rocks.snapshot(), WriteBatch::default());
        for column in [Column::Chunks, Column::Pages] {
            let mut rows = rocks.rows_in(&snapshot, column, &prefix, until.as_deref());
            while let Some(key) = rows.key() {
                batch.delete_cf(rocks.family(column), key);
                self.deleted.add(column, 1);
                self.settle(column, hash(key), &Row::absent(key));
                if batch.len() == ROWS_AT_ONCE {
                    rocks.write(std::mem::take(&mut batch))?;
                    if must_stop() {
                        return Ok(());
                    }
                }
                rows.next();
            }
            rows.status()?;
        }
        self.finish_deletion(&rocks, home, batch)
    }

    /// Writes the last deletions of a home.
    fn finish_deletion(&self, rocks: &Rocks, home: &Home, mut batch: WriteBatch) -> Result<()> {
        let DeadValues { pending, freed, finishing } = &self.dead_values;
        let _alone = finishing.lock();
        if rocks.get(Column::System, &home.death())?.is_some() {
            batch.delete_cf(rocks.family(Column::System), home.death());
            rocks.write(batch)?;
            freed.fetch_add(1, Relaxed);
            pending.fetch_sub(1, Relaxed);
        }
        Ok(())
    }

    /// Some of the homes that are dead and not yet empty.
    fn dead_homes(&self) -> Result<Vec<Home>> {
        let (rocks, until) = (self.rocks.readable()?, end_of(&[DEAD_TAG]));
        let mut rows = rocks.rows(Column::System, &[DEAD_TAG], until.as_deref());
        let mut homes = Vec::new();
        while let Some(key) = rows.key().filter(|_| homes.len() < HOMES_AT_ONCE) {
            homes.push(home_in(key)?);
            rows.next();
        }
        rows.status()?;
        Ok(homes)
    }
}

fn home_in(row_key: &[u8]) -> Result<Home> {
    let home = row_key.get(1..).and_then(|bytes| bytes.try_into().ok());
    home.map(Home::of).ok_or_else(|| damaged("row of a dead value", "its length"))
}
