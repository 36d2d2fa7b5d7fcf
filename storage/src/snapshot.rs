//! The committed state as it was at one moment, for a reader who takes long.
//!
//! A [`View`] of the store keeps commits from being published while it lives. A snapshot keeps
//! nothing from anybody: it is the state that RocksDB holds, as of the last drain.
//!
//! Invariants
//! * The rows of a space that it sees are not collected, although the space may die meanwhile.

use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{DBPinnableSlice, DBRawIterator};

use crate::Millis;
use crate::collect::wait_while;
use crate::core::{Core, Published};
use crate::error::Result;
use crate::layout::{ROOT_KEY, RowKey};
use crate::locks::LOCK_COUNT;
use crate::rocks::{Rocks, Snapshot as RocksSnapshot};
use crate::root::Root;
use crate::row::{Column, Row};
use crate::store::Store;
use crate::vacant::Epoch;
use crate::view::View;

self_cell::self_cell!(
    /// A snapshot of RocksDB, which it keeps open.
    pub(crate) struct Stored {
        owner: Arc<Rocks>,
        #[covariant]
        dependent: RocksSnapshot,
    }
);

impl Stored {
    /// See [`Rocks::meta_rows`].
    pub fn meta_rows(&self, until: &[u8]) -> DBRawIterator<'_> {
        self.borrow_owner().meta_rows(Some(self.borrow_dependent()), true, until)
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>> {
        self.borrow_owner().get_in(self.borrow_dependent(), column, key)
    }
}

/// One state, which stays as it is.
pub struct Snapshot<'s> {
    pub(crate) core: &'s Core,
    pub(crate) rocks: Arc<Stored>,
    pub(crate) epoch: Arc<Epoch>,
    /// Without dirty rows.
    pub(crate) published: Published,
    spaces: Arc<[u32]>,
}

impl Store {
    /// The state as of the last drain. Who needs all that is committed calls [`Store::drain`] before.
    pub fn snapshot(&self) -> Result<Snapshot<'_>> {
        Snapshot::new(&self.core)
    }
}

impl<'s> Snapshot<'s> {
    /// The state as of the last drain.
    pub(crate) fn new(core: &'s Core) -> Result<Self> {
        // Locked, so that no space dies unseen between the snapshot and its being noted.
        let mut held = core.held.0.lock();
        let open = || Ok(Arc::new(Stored::new(core.rocks.readable()?, |rocks| rocks.snapshot())));
        let (rocks, epoch) = core.vacancies.observe(open)?;
        let value = rocks.get(Column::System, ROOT_KEY)?;
        let (root, applied) = value.map_or(Ok(Default::default()), |value| Root::decode(&value))?;
        let has_locks = rocks.get(Column::System, RowKey::keyspace(LOCK_COUNT).bytes())?.is_some();
        let spaces: Arc<[u32]> = root.spaces.iter().map(|(_, space)| space.id).collect();
        held.push(Arc::clone(&spaces));
        let mut published = Published { root, applied, ..Published::default() };
        published.mirror.has_locks = has_locks;
        Ok(Self { core, rocks, epoch, published, spaces })
    }

    /// One of its databases, for a reader whose clock shows `clock`.
    pub fn view(&self, db: u32, clock: Millis) -> View<'_> {
        View::of_snapshot(self, db, clock)
    }

    /// The row under a key.
    pub(crate) fn row(&self, column: Column, key: &[u8]) -> Result<Option<Row>> {
        let value = self.rocks.get(column, key)?;
        Ok(value.map(|value| Row::of(key, &value)))
    }

    /// The rows of a column from `from` up to `until`, which is not part of them.
    pub(crate) fn rows(
        &self,
        column: Column,
        from: &[u8],
        until: Option<&[u8]>,
    ) -> DBRawIterator<'_> {
        self.rocks.borrow_owner().rows_in(self.rocks.borrow_dependent(), column, from, until)
    }
}

impl Drop for Snapshot<'_> {
    fn drop(&mut self) {
        self.core.held.0.lock().retain(|held| !Arc::ptr_eq(held, &self.spaces));
    }
}

/// Which spaces snapshots see.
#[derive(Default)]
pub(crate) struct Held(Mutex<Vec<Arc<[u32]>>>);

impl Core {
    /// Waits for the end of the snapshots that there are now, unless it `is_stopping`.
    pub fn await_readers(&self, is_stopping: impl Fn() -> bool) {
        let held = Vec::from_iter(self.held.0.lock().iter().map(Arc::downgrade));
        wait_while(|| held.iter().any(|spaces| spaces.strong_count() > 0) && !is_stopping());
    }

    /// Whether some snapshot sees a space that is dead.
    pub fn are_dead_spaces_held(&self) -> bool {
        let held = self.held.0.lock().concat();
        let published = self.read();
        let is_living = |id: &u32| published.root.spaces.iter().any(|(_, space)| space.id == *id);
        !held.iter().all(is_living)
    }

    /// Lets compactions drop the rows of spaces that are dead and that nobody reads.
    pub fn drop_dead_spaces(&self) -> Result<()> {
        let held = self.held.0.lock();
        self.rocks.drop_dead_spaces(&held.concat())
    }
}
