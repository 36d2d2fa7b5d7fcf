//! A store that is idle may close its RocksDB, which takes half a megabyte even when it is empty. Whoever needs it next opens it again.
//!
//! ```text
//!   writable ── suspend ──▶ closed ── a read ──▶ read-only ── suspend ──▶ closed
//!      ▲──────── a write ──────┴─────────────────────┘
//! ```
//!
//! Commits and cached rows need none of this. Readers open it read-only, for that waits for no sync and needs no room on the disk.
//!
//! Invariants
//! * It is closed only while nobody holds it, and when all that was written is in its files.
//! * Files that have another root row than they were left with are a fault.
//! * One that is read-only stays as it is beside the writable one that follows it. So a reader takes it *after* locking the
//!   published state, or counting its drains: what is written later is then still among the dirty rows, or noticed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;

use crate::Millis;
use crate::engine::EngineStats;
use crate::error::{Result, damaged};
use crate::garbage::DeadSpaces;
use crate::layout::ROOT_KEY;
use crate::options::{Options, Shared};
use crate::rocks::{Access, Rocks};
use crate::root::Root;
use crate::row::Column;
use crate::store::Store;

/// With more files it stays open: a reader would wait for each, and beside them the half megabyte hardly counts.
const FILES_MAX: usize = 32;
/// Between two stores of a node that are opened for drains. Each takes a core for 13 ms, and an election commits to hundreds.
const OPENING_PAUSE: Duration = Duration::from_millis(100);

impl Store {
    /// Flushes and closes its RocksDB, unless that is in use or has many files. That changes no answer.
    pub fn suspend(&self) -> Result<()> {
        let core = &self.core;
        let close = || {
            let is_learning = core.options.background && core.learns_keys();
            // Asked here, where no end of the store comes between this and the flush.
            let is_wanted = !is_learning && !core.signal.is_stopping();
            let writes = core
                .rocks
                .figure(|it| (is_wanted && core.rocks.may_close(it)).then(|| it.writes()));
            let Some(writes) = writes.flatten() else { return Ok(()) };
            core.with_room(|| core.rocks.flush())?;
            core.rocks.close_after(writes, core.next_deadline()?)
        };
        core.drain_and(close).or_else(|_| self.check())
    }

    /// Whether its RocksDB is closed.
    pub fn is_suspended(&self) -> bool {
        self.core.rocks.open.load().is_none()
    }

    /// Whether its RocksDB was read or written since this was last asked, or is about to be.
    pub fn take_was_used(&self) -> bool {
        self.core.rocks.was_used.swap(false, Relaxed) || self.core.read().is_root_dirty
    }
}

/// Not [`Rocks::persisted_root`], which may be an older one for a moment after a flush has returned.
fn root_of(rocks: &Rocks) -> Result<Option<Vec<u8>>> {
    Ok(rocks.get(Column::System, ROOT_KEY)?.map(|root| root.to_vec()))
}

/// A database that is opened when it is needed.
pub(crate) struct LazyRocks {
    open: ArcSwapOption<Rocks>,
    /// Held while `open` changes.
    orders: Mutex<Orders>,
    was_used: AtomicBool,
    /// How it was when it was last closed.
    pub left: ArcSwap<Left>,
    /// What compactions may drop.
    dead: Arc<ArcSwap<DeadSpaces>>,
    options: Options,
    shared: Shared,
    // Dropped after the database, which writes to its files when it is closed.
    remains: Remains,
}

/// What also holds for a database that is opened later.
#[derive(Default)]
struct Orders {
    is_paused: bool,
    is_cancelled: bool,
}

/// What is known of a database that is closed.
#[derive(Default)]
pub(crate) struct Left {
    root: Option<Vec<u8>>,
    pub next_deadline: Option<Millis>,
    pub file_bytes: u64,
    user_file_bytes: u64,
    pub engine: EngineStats,
}

/// The files of a database.
struct Remains {
    dir: PathBuf,
    unwanted: AtomicBool,
}

impl Drop for Remains {
    fn drop(&mut self) {
        if self.unwanted.load(Relaxed) {
            // What cannot be removed is there for the next start to try.
            let _ = std::fs::remove_dir_all(&self.dir);
        }
    }
}

impl LazyRocks {
    /// Opens a database, or creates it.
    pub fn open(dir: &Path, options: &Options, shared: &Shared) -> Result<Self> {
        let dead = Arc::default();
        let rocks = Rocks::open(dir, Access::Create, options, shared, &dead)?;
        Ok(Self {
            open: ArcSwapOption::from_pointee(rocks),
            orders: Mutex::default(),
            was_used: true.into(),
            left: ArcSwap::default(),
            dead,
            options: options.clone(),
            shared: shared.clone(),
            remains: Remains { dir: dir.to_owned(), unwanted: false.into() },
        })
    }

    /// Removes its files when it is dropped.
    pub fn discard(&self) {
        self.remains.unwanted.store(true, Relaxed);
    }

    /// The database, for one who must not wait for a disk.
    pub fn if_open(&self) -> Option<Arc<Rocks>> {
        self.was_used.store(true, Relaxed);
        self.open.load_full()
    }

    /// The database, to read from.
    pub fn readable(&self) -> Result<Arc<Rocks>> {
        self.if_open_for(Access::Read).map_or_else(|| self.reopen(Access::Read), Ok)
    }

    /// The database, to write to. This may [lack room](crate::Error::lacks_room).
    pub fn writable(&self) -> Result<Arc<Rocks>> {
        self.if_open_for(Access::Write).map_or_else(|| self.reopen(Access::Write), Ok)
    }

    /// Reserves a time at which it may be opened for a write that is not urgent; none if that needs no opening.
    pub fn reserve_opening(&self) -> Option<Instant> {
        self.if_open_for(Access::Write).is_none().then(|| {
            let mut last = self.shared.last_opening.lock();
            *last = Instant::now().max(*last + OPENING_PAUSE);
            *last
        })
    }

    /// See [`Rocks::user_file_bytes`].
    pub fn user_file_bytes(&self) -> u64 {
        self.figure(Rocks::user_file_bytes).unwrap_or_else(|| self.left.load().user_file_bytes)
    }

    /// A figure of the database if it is open. To ask is no use of it.
    pub fn figure<T>(&self, of: impl FnOnce(&Rocks) -> T) -> Option<T> {
        self.open.load().as_deref().map(of)
    }

    /// Lets compactions drop the rows of spaces that are dead for good: dead in the root row that
    /// would survive a crash. An entry before the flush of the database may have to be applied
    /// again, and then has to find them.
    /// Compactions do not spare what snapshots see: `held` are spaces that are still read.
    pub fn drop_dead_spaces(&self, held: &[u32]) -> Result<()> {
        if let Some(root) = self.readable()?.persisted_root()? {
            self.dead.store(Arc::new(DeadSpaces::of(&Root::decode(&root)?.0, held)));
        }
        Ok(())
    }

    /// See [`Rocks::flush`].
    pub fn flush(&self) -> Result<()> {
        // Locked, for it also seems closed during an attempt that fails.
        let orders = self.orders.lock();
        let open = self.if_open_for(Access::Write);
        drop(orders);
        open.map_or(Ok(()), |rocks| rocks.flush())
    }

    /// See [`Rocks::pause_compactions`].
    pub fn pause_compactions(&self, is_paused: bool) {
        let mut orders = self.orders.lock();
        orders.is_paused = is_paused;
        self.if_open_for(Access::Write).inspect(|rocks| rocks.pause_compactions(is_paused));
    }

    /// See [`Rocks::cancel`].
    pub fn cancel(&self) {
        let mut orders = self.orders.lock();
        orders.is_cancelled = true;
        if let Some(rocks) = self.if_open_for(Access::Write) {
            // A compaction that is due ends only when it gets a thread, which those of other stores may have.
            let _hurry = self.is_busy(&rocks).then(|| self.shared.pace.hurry());
            rocks.cancel();
        }
    }

    fn if_open_for(&self, access: Access) -> Option<Arc<Rocks>> {
        self.if_open().filter(|rocks| rocks.access >= access)
    }

    #[cold]
    fn reopen(&self, access: Access) -> Result<Arc<Rocks>> {
        let orders = self.orders.lock();
        if let Some(rocks) = self.if_open_for(access) {
            return Ok(rocks);
        }
        let Self { remains, options, shared, dead, .. } = self;
        let rocks = Arc::new(Rocks::open(&remains.dir, access, options, shared, dead)?);
        if root_of(&rocks)? != self.left.load().root {
            return Err(damaged("root row", "it has changed while the store was idle"));
        }
        match access {
            Access::Write if orders.is_cancelled => rocks.cancel(),
            Access::Write if orders.is_paused => rocks.pause_compactions(true),
            _ => {}
        }
        self.open.store(Some(Arc::clone(&rocks)));
        Ok(rocks)
    }

    fn is_busy(&self, rocks: &Rocks) -> bool {
        self.options.background && rocks.has_work()
    }

    fn may_close(&self, rocks: &Rocks) -> bool {
        !self.is_busy(rocks) && rocks.files().count() <= FILES_MAX
    }

    /// Closes it if it has had no more than so many writes, which are flushed.
    fn close_after(&self, writes: u64, next_deadline: Option<Millis>) -> Result<()> {
        let _changing = self.orders.lock();
        let left = |it: &Rocks| self.may_close(it).then(|| Left::of(it, next_deadline));
        let Some(left) = self.figure(left).flatten() else { return Ok(()) };
        self.left.store(Arc::new(left?));
        // Taken away first: then nobody comes to hold it.
        let mut rocks = self.open.swap(None);
        if rocks.as_mut().and_then(Arc::get_mut).is_none_or(|it| it.writes() != writes) {
            self.open.store(rocks);
        }
        Ok(())
    }
}

impl Left {
    fn of(rocks: &Rocks, next_deadline: Option<Millis>) -> Result<Self> {
        Ok(Self {
            next_deadline,
            root: root_of(rocks)?,
            file_bytes: rocks.file_bytes(),
            user_file_bytes: rocks.user_file_bytes(),
            engine: EngineStats { reader_bytes: 0, ..EngineStats::of(rocks) },
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn open(dir: &Path) -> Arc<Store> {
        let options = Options { background: false, ..Options::default() };
        Store::open(dir, &options, &Shared::new(8 << 20)).expect("opens")
    }

    fn set(store: &Store, value: u8) {
        let mut txn = store.begin();
        txn.set_string(b"key", &[value], None).expect("sets");
        store.commit(txn, Bytes::from(vec![value])).expect("commits");
    }

    fn get(store: &Store) -> Result<u8> {
        store.clear_cache();
        Ok(store.view(0, 0).string(b"key")?.expect("is there")[0])
    }

    fn files(dir: &Path) -> Vec<PathBuf> {
        std::fs::read_dir(dir).expect("lists").map(|it| it.expect("lists").path()).collect()
    }

    /// One that has the value 1.
    fn suspended() -> (tempfile::TempDir, Arc<Store>) {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(dir.path());
        set(&store, 1);
        store.suspend().expect("suspends");
        assert!(store.is_suspended());
        (dir, store)
    }

    #[test]
    fn figures_open_nothing_and_reads_write_nothing() {
        let (dir, store) = suspended();
        let figures =
            || (store.file_bytes(), store.stats().live_file_bytes, store.engine_stats().levels);
        let before = (figures(), files(dir.path()));
        store.flush().expect("flushes");
        assert!(store.is_suspended());
        assert_eq!((get(&store), store.is_suspended()), (Ok(1), false));
        assert_eq!((figures(), files(dir.path())), before);
    }

    #[test]
    fn a_reader_keeps_it_open_and_outlasts_its_files() {
        let (_dir, store) = suspended();
        let snapshot = store.snapshot().expect("is taken");
        store.suspend().expect("tries");
        assert!(!store.is_suspended());
        set(&store, 2);
        store.compact().expect("compacts");
        assert_eq!(snapshot.view(0, 0).string(b"key"), Ok(Some(vec![1].into())));
        drop(snapshot);
        store.suspend().expect("suspends");
        assert_eq!(get(&store), Ok(2));
    }

    #[test]
    fn many_files_keep_it_open() {
        let (_dir, store) = suspended();
        // Each has a file for the key and one for the root row.
        for value in 0..=FILES_MAX / 2 {
            set(&store, value as u8);
            store.flush().expect("flushes");
        }
        store.suspend().expect("tries");
        assert!(!store.is_suspended());
    }

    #[test]
    fn deadlines_are_known_without_it() {
        let (_dir, store) = suspended();
        for (key, deadline, next) in [(b"a", 20, 20), (b"b", 30, 20), (b"c", 10, 10)] {
            let mut txn = store.begin();
            txn.set_string(key, b"value", Some(deadline)).expect("sets");
            store.commit(txn, Bytes::new()).expect("commits");
            assert_eq!((store.next_deadline(), store.is_suspended()), (Ok(Some(next)), true));
            store.suspend().expect("suspends");
        }
    }

    #[test]
    fn drains_open_one_store_after_the_other() {
        let shared = Shared::new(8 << 20);
        let options = Options { idle_after: Duration::from_millis(1), ..Options::default() };
        let dirs = [(); 10].map(|()| tempfile::tempdir().expect("creates"));
        let stores =
            dirs.each_ref().map(|it| Store::open(it.path(), &options, &shared).expect("opens"));
        let begun = Instant::now();
        let pause = || {
            assert!(begun.elapsed() < Duration::from_secs(60));
            std::thread::sleep(Duration::from_millis(10));
        };
        while let Some(store) = stores.iter().find(|it| !it.is_suspended()) {
            pause();
            store.suspend().expect("suspends");
        }
        let written = Instant::now();
        stores.iter().for_each(|store| set(store, 1));
        while stores.iter().any(|store| store.stats().dirty_rows > 0) {
            pause();
        }
        assert!(written.elapsed() >= 5 * OPENING_PAUSE);
    }

    #[test]
    fn a_write_after_the_flush_keeps_it_open() {
        let (_dir, store) = suspended();
        let writes = store.core.rocks.writable().expect("opens").writes();
        set(&store, 2);
        store.drain().expect("drains");
        store.core.rocks.close_after(writes, None).expect("tries");
        assert!(!store.is_suspended());
    }

    #[test]
    fn files_that_have_changed_or_gone_meanwhile_are_a_fault() {
        let (dir, store) = suspended();
        let other = open(dir.path());
        set(&other, 2);
        other.close().expect("closes");
        drop(other);
        assert!(get(&store).is_err_and(|error| error.is_fault()));
        drop(dir);
        assert!(store.core.rocks.writable().is_err());
    }

    #[test]
    fn a_flush_of_rocksdb_itself_does_not_confuse_it() {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, memtable_bytes: 64 << 10, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(8 << 20)).expect("opens");
        for value in 0..4 {
            let mut txn = store.begin();
            txn.set_string(b"large", &vec![value; 100_000], None).expect("sets");
            store.commit(txn, Bytes::new()).and_then(|_| store.drain()).expect("drains");
            set(&store, value);
            store.suspend().expect("suspends");
            assert_eq!(get(&store), Ok(value));
        }
    }

    #[test]
    fn no_read_is_stale_while_it_is_closed_again_and_again() {
        let (_dir, store) = suspended();
        let write = |value| {
            set(&store, value);
            store.compact().and_then(|()| store.suspend()).expect("suspends");
        };
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| (2..50).for_each(write));
            while !writer.is_finished() {
                let committed = store.applied().expect("has a record")[0];
                assert!(get(&store).expect("reads") >= committed);
                store.suspend().expect("suspends");
            }
        });
    }
}
