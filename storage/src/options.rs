//! What a store can be told, and what the stores of a node share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rocksdb::{Cache as BlockCache, WriteBufferManager};

use crate::Millis;
use crate::ahead::Readers;
use crate::cache::Cache;
use crate::lineage::Heirs;
use crate::pace::Pace;
use crate::usage::UsageTable;

pub(crate) const MIB: usize = 1 << 20;
/// A RocksDB option that starts each memtable insert at the previous one, which suits sorted write-backs. With an empty
/// prefix, all rows share one hint. `memtable_insert_hint_per_batch` would only affect concurrent writers.
pub(crate) const INSERT_HINT: &str = "memtable_insert_with_hint_prefix_extractor=fixed:0";

/// Memtables beyond this only make their own lookups, and a restart, slower.
const MEMTABLE_BYTES_MAX: usize = 256 * MIB;
/// A drain of more than this gains nothing; what is not drained has to be applied again after a
/// crash.
const DIRTY_BYTES_MAX: usize = 32 * MIB;

/// Enough for four million keys; with more of them it says less often that there is none.
const FILTER_OF_KEYS_BYTES_MAX: usize = 8 * MIB;

/// Index and filter of a file that is full of small rows.
const FILTER_BYTES_MAX: usize = MIB;

/// Default limit of table files that one store keeps open.
pub const OPEN_FILES_MAX: usize = 512;
/// With fewer open files, one lookup through all levels would close files that the next one needs.
const OPEN_FILES_MIN: usize = 32;

/// No node may keep longer strings in the rows of their keys: requests are charged as if all did up to here.
pub const INLINE_BYTES_MAX: u64 = 64 << 10;

/// How one store works. None of it changes what the store answers, so replicas may differ in it.
#[derive(Debug, Clone)]
pub struct Options {
    /// Strings up to this length are kept in the row of their key, longer ones in chunks.
    pub inline_bytes_max: usize,
    /// With this many dirty bytes a drain begins, and with twice as many
    /// [`crate::Store::commit`] waits for it. By default the open stores of a node have equal
    /// parts of [`Budget::dirty`].
    pub dirty_bytes_max: Option<usize>,
    /// When nothing has been committed for so long, a drain begins.
    pub idle_after: Duration,
    /// No dirty row waits longer than this for a drain to begin. A row that changes often is
    /// drained once in this time; after a crash, that much of the log is applied again.
    pub drain_after: Duration,
    /// When nobody has written for so long, the thread that drains looks for garbage, and ends unless there may be some.
    pub look_after: Duration,
    /// Whether the store drains by itself, in a thread of its own, and its files are compacted. If
    /// not, `commit` drains when `dirty_bytes_max` is reached.
    pub background: bool,
    /// Whether it waits when its disk is full. If not, that is a fault.
    pub waits_for_room: bool,
    /// Size of one memtable, while [`Budget::memtables`] has room for two of each store.
    pub memtable_bytes: usize,
    /// How many stores share that budget; at least one.
    pub stores: usize,
    /// Whether it is [being loaded](crate::Store::open_for_loading): writes are cheap then, and reads are not.
    pub is_loading: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            inline_bytes_max: 64 * 1024,
            dirty_bytes_max: None,
            idle_after: Duration::from_millis(200),
            drain_after: Duration::from_secs(5),
            look_after: Duration::from_secs(10),
            background: true,
            waits_for_room: true,
            memtable_bytes: 32 * MIB,
            stores: 1,
            is_loading: false,
        }
    }
}

impl Options {
    /// Size of one memtable beside those of the other stores.
    pub(crate) fn memtable_bytes_within(&self, budget: Budget) -> usize {
        let of_all = self.memtable_bytes.max(budget.memtables / 2);
        (of_all / self.stores).max(MIB).min(self.memtable_bytes)
    }
}

/// What all stores of a node share: one budget of memory, and the caches it pays for.
#[derive(Clone)]
pub struct Shared {
    pub(crate) rows: Arc<Cache>,
    pub(crate) blocks: BlockCache,
    pub(crate) memtables: WriteBufferManager,
    pub(crate) readers: Readers,
    pub(crate) usage: Arc<UsageTable>,
    pub(crate) awaiting_room: Arc<AtomicU64>,
    pub(crate) pace: Pace,
    pub(crate) heirs: Heirs,
    /// The latest time that a suspended store has reserved for being opened.
    pub(crate) last_opening: Arc<Mutex<Instant>>,
    stores: Arc<AtomicU32>,
    open: Arc<AtomicU32>,
    budget: Budget,
    open_files: Arc<dyn Fn(usize) -> usize + Send + Sync>,
}

/// One of the stores that share a budget.
pub(crate) struct Open(Arc<AtomicU32>);

impl Open {
    /// How many they are.
    pub fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed) as usize
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// How the memory is divided. All of it is taken as it is needed, none of it ahead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget {
    /// Rows that are committed and begin a drain. Up to twice as many are committed before a commit
    /// waits; those that are being drained take as much again, and so does their batch.
    pub dirty: usize,
    /// Rows in memory, ready to be answered.
    pub rows: usize,
    /// Blocks of RocksDB's files, with their indexes and filters.
    pub blocks: usize,
    /// Rows on their way to RocksDB's files.
    pub memtables: usize,
    /// What tells which keys there may be.
    pub filter: usize,
}

impl Budget {
    fn divide(memory_bytes: usize) -> Self {
        // Small memtables multiply compaction work, so a small budget gives them a larger share.
        let memtables_min = (memory_bytes / 4).min(MEMTABLE_BYTES_MAX / 2);
        let memtables = (memory_bytes / 8).clamp(memtables_min, MEMTABLE_BYTES_MAX);
        let dirty = (memory_bytes / 24).min(DIRTY_BYTES_MAX);
        let filter = (memory_bytes / 32).min(FILTER_OF_KEYS_BYTES_MAX);
        let blocks = (memory_bytes - memtables - 6 * dirty - filter) / 3;
        Self { dirty, rows: 2 * blocks, blocks, memtables, filter }
    }
}

impl Shared {
    /// Divides the memory that the stores of this node may take.
    pub fn new(memory_bytes: usize) -> Self {
        Self::of(Budget::divide(memory_bytes))
    }

    pub(crate) fn of(budget: Budget) -> Self {
        Self {
            rows: Arc::new(Cache::new(budget.rows)),
            blocks: BlockCache::new_hyper_clock_cache(budget.blocks, 0),
            memtables: WriteBufferManager::new_write_buffer_manager(budget.memtables, false),
            readers: Readers::default(),
            usage: Arc::new(UsageTable::new(1, 0)),
            awaiting_room: Arc::default(),
            pace: Pace::default(),
            heirs: Heirs::default(),
            last_opening: Arc::new(Mutex::new(Instant::now())),
            stores: Arc::default(),
            open: Arc::default(),
            budget,
            open_files: Arc::new(|_| OPEN_FILES_MAX),
        }
    }

    /// Tells the use of about so many keys apart, from `now` on. Otherwise all share one time and one count.
    #[must_use]
    pub fn with_usage_of(self, keys: usize, now: Millis) -> Self {
        Self { usage: Arc::new(UsageTable::new(keys, now)), ..self }
    }

    /// Limits the open table files of each store. `limit` gets the number of stores when one is opened.
    #[doc(hidden)]
    #[must_use]
    pub fn with_open_files(self, limit: impl Fn(usize) -> usize + Send + Sync + 'static) -> Self {
        Self { open_files: Arc::new(limit), ..self }
    }

    /// How many table files each of `stores` stores may keep open.
    pub(crate) fn open_files(&self, stores: usize) -> usize {
        (self.open_files)(stores).max(OPEN_FILES_MIN)
    }

    /// Whether the block cache can pin the indexes and filters of all open files of `stores` stores.
    pub(crate) fn holds_all_filters(&self, stores: usize) -> bool {
        self.budget.blocks / stores >= self.open_files(stores) * FILTER_BYTES_MAX
    }

    /// For a store that is open only for a moment: at its end it would look for its rows among those of all others.
    #[must_use]
    pub fn without_cache(self) -> Self {
        Self { rows: Arc::new(Cache::new(0)), ..self }
    }

    /// How the memory is divided.
    pub fn budget(&self) -> Budget {
        self.budget
    }

    /// Counts a store as open until the result is dropped.
    pub(crate) fn open(&self) -> Open {
        self.open.fetch_add(1, Ordering::Relaxed);
        Open(Arc::clone(&self.open))
    }

    /// A number no other store or lineage of this node has had.
    pub(crate) fn next_store(&self) -> u32 {
        self.stores.fetch_add(1, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared() -> Shared {
        Shared::of(Budget { blocks: 1024 * MIB, ..Budget::divide(8 * MIB) })
    }

    #[test]
    fn filters_are_pinned_only_if_those_of_all_stores_fit() {
        let shared = shared();
        assert_eq!(
            [1, 2, 3, 64].map(|it| shared.holds_all_filters(it)),
            [true, true, false, false]
        );
        assert!(!shared.with_open_files(|_| 2000).holds_all_filters(1));
    }

    #[test]
    fn the_parts_of_a_budget_add_up() {
        for (memory, memtables) in [(32, 8), (512, 128), (768, 128), (1536, 192), (8192, 256)] {
            let it = Budget::divide(memory * MIB);
            assert_eq!(it.memtables, memtables * MIB);
            let total = 6 * it.dirty + it.rows + it.blocks + it.memtables + it.filter;
            assert!((total..total + 3).contains(&(memory * MIB)), "{it:?}");
        }
    }

    #[test]
    fn each_store_keeps_a_minimum_of_open_files() {
        let shared = shared().with_open_files(|stores| 6400 / stores);
        assert_eq!([4, 100, 1000].map(|it| shared.open_files(it)), [1600, 64, 32]);
    }
}
