//! The state of a store, as its parts share it: what is published, what is cached, what is in
//! RocksDB, and in which order to ask them.
//!
//! ```text
//!   active dirty rows   changed since the last drain began; commits publish here
//!   frozen dirty rows   being written to RocksDB by a drain
//!   cache               clean rows
//!   RocksDB             everything, as of the last drain
//! ```
//!
//! Invariants
//! * The first layer that knows a key is right.
//! * `published` is locked for writing only to move things in memory, never for I/O.
//! * What RocksDB holds is the state after some applied entry: a drain writes frozen rows and the
//!   root row that belongs to them in one batch.

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use crate::Millis;
use crate::ahead::{ReadTime, Readers};
use crate::cache::Cache;
use crate::collect::Deleted;
use crate::cursors::Cursors;
use crate::dead::DeadValues;
use crate::drain::Signal;
use crate::error::{Error, Fault, Result};
use crate::filter::Filter;
use crate::foreign::noted_slots;
use crate::layout::{BACKLOG_TAG, STAGED_TAG, UNCOLLECTED_KEY};
use crate::lineage::Lineage;
use crate::mirror::{Mirror, is_mirrored};
use crate::options::{Open, Options, Shared};
use crate::overlay::Overlay;
use crate::pace::Pace;
use crate::rocks::Looked;
use crate::root::Root;
use crate::row::{Column, Row, hash};
use crate::snapshot::Held;
use crate::steps::Steps;
use crate::suspend::LazyRocks;
use crate::table::Dirty;
use crate::usage::UsageTable;
use crate::vacant::Vacancies;

/// Dirty rows that a drain is writing, and the root row that belongs to them.
pub(crate) struct Frozen {
    pub dirty: Dirty,
    pub root: Root,
    pub applied: Option<Bytes>,
}

/// The committed state, as far as it is not in RocksDB.
#[derive(Default)]
pub(crate) struct Published {
    pub active: Dirty,
    pub frozen: Option<Arc<Frozen>>,
    pub root: Root,
    pub applied: Option<Bytes>,
    /// The root or the applied record changed since the last drain began.
    pub is_root_dirty: bool,
    /// How many transactions were published.
    pub commits: u64,
    /// How often frozen rows were let go.
    pub drains: u64,
    /// Which keys there may be.
    pub filter: Filter,
    /// The expiry index has no row before this key, so sweeps need not pass the deletions there.
    pub expiry_floor: Option<Row>,
    pub mirror: Mirror,
}

impl Published {
    /// Dirty rows, newest first.
    pub fn layers(&self) -> impl Iterator<Item = &Dirty> {
        [Some(&self.active), self.frozen.as_ref().map(|frozen| &frozen.dirty)].into_iter().flatten()
    }

    /// Whether there is certainly no row of this hash, dirty or not.
    pub fn lacks(&self, column: Column, hash: u64) -> bool {
        column == Column::Meta && self.filter.lacks(hash)
    }

    /// The dirty row under a key.
    pub fn dirty(&self, column: Column, hash: u64, key: &[u8]) -> Option<&Row> {
        // An emptied table keeps its room, in which a look costs a cache miss.
        let mut layers = self.layers().filter(|dirty| dirty.rows > 0);
        layers.find_map(|dirty| dirty.get(column, hash, key))
    }
}

/// Counts of what a store has done since it was opened.
#[derive(Default)]
pub(crate) struct Counters {
    pub rocks_reads: AtomicU64,
    pub drained_rows: AtomicU64,
    pub expirable: AtomicU64,
    pub expired: AtomicU64,
    pub expired_fields: AtomicU64,
    pub evicted_scripts: AtomicU64,
}

impl Counters {
    /// Adds to a count.
    pub fn add(counter: &AtomicU64, number: u64) {
        counter.fetch_add(number, Ordering::Relaxed);
    }
}

/// Everything a store consists of but its thread.
pub(crate) struct Core {
    pub id: u32,
    pub lineage: Lineage,
    pub rocks: LazyRocks,
    pub cache: Arc<Cache>,
    pub usage: Arc<UsageTable>,
    pub blocks: rocksdb::Cache,
    pub options: Options,
    /// For all stores of this node together.
    dirty_budget: usize,
    /// For the filters of all slots.
    pub filter_budget: usize,
    pub published: RwLock<Published>,
    /// Held by the one transaction there may be, and by a drain while tables change hands: what a
    /// transaction has found where it looked does not move. Keeps the room for its changes.
    pub writer: Mutex<Overlay>,
    /// Held by the one drain there may be; the emptied tables of the last one.
    pub drain: Mutex<Dirty>,
    pub signal: Signal,
    pub counters: Counters,
    /// After so many commits that was the first deadline. It is asked for all the time, also of stores that are idle.
    pub next_deadline: Mutex<Option<(u64, Option<Millis>)>>,
    pub readers: Readers,
    pub read_time: ReadTime,
    /// Keys in spaces that died since their rows were last collected.
    pub dead_keys: AtomicU64,
    /// Rows that were deleted since then.
    pub deleted: Deleted,
    pub dead_values: DeadValues,
    /// Collections that an operator has asked for, and that have not ended.
    pub collections_asked: AtomicU64,
    /// Whether a compaction might not fit on the disk.
    pub compactions_wait: AtomicBool,
    /// The same of a collection, which first makes sure that all garbage may be dropped.
    pub collections_wait: AtomicBool,
    /// Threads of all stores that wait for room on the disk.
    pub awaiting_room: Arc<AtomicU64>,
    pub cursors: Cursors,
    pub vacancies: Vacancies,
    /// The rows of all other slots than these are collected.
    pub only_slots: Mutex<Range<u16>>,
    pub pace: Pace,
    open: Open,
    /// Snapshots that are being read.
    pub held: Held,
    fault: OnceLock<Error>,
    /// See [`crate::Store::damage`].
    pub damage: OnceLock<String>,
}

impl Core {
    /// A store in the state that RocksDB holds.
    pub fn open(dir: &Path, options: Options, shared: &Shared) -> Result<Self> {
        let rocks = LazyRocks::open(dir, &options, shared)?;
        let mut published = Published::default();
        if let Some(value) = rocks.readable()?.get(Column::System, crate::layout::ROOT_KEY)? {
            (published.root, published.applied) = Root::decode(&value)?;
        }
        let (filter_budget, root) = (shared.budget().filter, &published.root);
        published.filter = Filter::new(filter_budget, root, root.keys() == 0);
        published.mirror = Mirror::load(&*rocks.readable()?)?;
        rocks.drop_dead_spaces(&[])?;
        Ok(Self {
            id: shared.next_store(),
            lineage: Lineage::of(dir, &mut published, shared),
            dead_values: DeadValues::left_in(&*rocks.readable()?)?,
            only_slots: Mutex::new(noted_slots(&*rocks.readable()?, UNCOLLECTED_KEY)?),
            rocks,
            cache: shared.rows.clone(),
            usage: shared.usage.clone(),
            blocks: shared.blocks.clone(),
            dirty_budget: shared.budget().dirty,
            filter_budget,
            options,
            published: RwLock::new(published),
            writer: Mutex::default(),
            drain: Mutex::default(),
            signal: Signal::default(),
            counters: Counters::default(),
            next_deadline: Mutex::default(),
            readers: shared.readers.clone(),
            read_time: ReadTime::default(),
            dead_keys: AtomicU64::new(0),
            deleted: Deleted::default(),
            collections_asked: AtomicU64::new(0),
            compactions_wait: AtomicBool::new(false),
            collections_wait: AtomicBool::new(false),
            awaiting_room: shared.awaiting_room.clone(),
            cursors: Cursors::default(),
            vacancies: Vacancies::default(),
            pace: shared.pace.clone(),
            open: shared.open(),
            held: Held::default(),
            fault: OnceLock::new(),
            damage: OnceLock::new(),
        })
    }

    /// With so many dirty bytes a drain begins.
    pub fn dirty_bytes_max(&self) -> usize {
        self.options.dirty_bytes_max.unwrap_or(self.dirty_budget / self.open.count())
    }

    /// The published state, for a reader who holds no other lock on it.
    pub fn read(&self) -> RwLockReadGuard<'_, Published> {
        self.published.read()
    }

    /// A row that is not dirty.
    pub fn clean(
        &self,
        column: Column,
        hash: u64,
        key: &[u8],
        steps: &Steps,
    ) -> Result<Option<Row>> {
        let owner = self.owner(column, key);
        if let Some(row) = self.cache.get(owner, hash, key) {
            return Ok(Some(row));
        }
        let row = self.stored(column, key, steps)?;
        if let Some(row) = &row {
            self.cache.put(owner, hash, row);
        }
        Ok(row)
    }

    /// A row as RocksDB holds it, if it is in memory.
    pub fn cached(&self, column: Column, hash: u64, key: &[u8]) -> Option<Row> {
        self.cache.peek(self.owner(column, key), hash, key)
    }

    /// A row that RocksDB holds. How long that takes depends on the disk, so it is timed if
    /// somebody waits, and left to others if everybody does.
    pub fn stored(&self, column: Column, key: &[u8], steps: &Steps) -> Result<Option<Row>> {
        Counters::add(&self.counters.rocks_reads, 1);
        if steps.spares_files() {
            let Some(rocks) = self.rocks.if_open() else { return steps.leave(column, key) };
            return match rocks.look_for(column, key)? {
                Looked::Found(value) => Ok(value.map(|value| Row::of(key, &value))),
                Looked::InFile => steps.leave(column, key),
            };
        }
        let (rocks, begun) = (self.rocks.readable()?, Instant::now());
        let row = rocks.get(column, key)?.map(|value| Row::of(key, &value));
        let took = begun.elapsed();
        self.read_time.note(took);
        steps.spend_here(took.as_nanos() as u64)?;
        Ok(row)
    }

    /// Makes the cache agree with what a drain has written.
    pub fn settle(&self, column: Column, row_hash: u64, row: &Row) {
        debug_assert_eq!(row_hash, hash(row.key()));
        let owner = self.owner(column, row.key());
        match column {
            // All that is written passes through the backlog, and would push out what is read.
            Column::System if matches!(row.key()[0], BACKLOG_TAG | STAGED_TAG) => {}
            Column::System if is_mirrored(row.key()) => {}
            Column::Meta if self.options.is_loading => self.cache.remove(owner, row_hash, row),
            _ => self.cache.put(owner, row_hash, row),
        }
    }

    /// Remembers a fault: from now on nothing is committed.
    pub fn fail(&self, error: &Error) {
        self.note_damage(error);
        let stopped = Fault::Stopped(format!("stopped after: {error}"));
        let _ = self.fault.set(stopped.into());
        self.signal.fail();
    }

    /// The fault that was met earlier, if any.
    pub fn check(&self) -> Result<()> {
        self.fault.get().map_or(Ok(()), |error| Err(error.clone()))
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        self.rocks.cancel();
        self.clear_cache();
    }
}
