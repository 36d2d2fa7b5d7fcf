//! The store: open, view, begin, commit.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::MutexGuard;

use crate::Millis;
use crate::collect;
use crate::core::{Core, Counters};
use crate::error::Result;
use crate::limits::Limits;
use crate::options::{Options, Shared};
use crate::row::{Column, hash};
use crate::stats::Stats;
use crate::touched::Touched;
use crate::txn::Txn;
use crate::view::View;

/// One replica of one shard. Any thread may read; one thread writes.
pub struct Store {
    pub(crate) core: Arc<Core>,
}

impl Store {
    /// Opens the store in a directory, or creates one there. The state is that of the last entry
    /// whose effects had reached the disk ([`Store::applied`]).
    pub fn open(dir: &Path, options: &Options, shared: &Shared) -> Result<Arc<Self>> {
        let core = Arc::new(Core::open(dir, options.clone(), shared)?);
        core.notify(false);
        core.check()?;
        Ok(Arc::new(Self { core }))
    }

    /// Lets its files be removed once nobody holds it any more. What cannot be removed stays.
    pub fn discard(&self) {
        self.core.rocks.discard();
    }

    /// The record that was committed last, or found when the store was opened.
    pub fn applied(&self) -> Option<Bytes> {
        self.core.read().applied.clone()
    }

    /// The record with which the store would come back after a crash right now.
    pub fn persisted(&self) -> Result<Option<Bytes>> {
        let root = self.core.rocks.readable()?.persisted_root()?;
        Ok(root.map(|root| crate::root::Root::decode(&root)).transpose()?.and_then(|(_, a)| a))
    }

    /// Greatest time a committed entry carried.
    pub fn log_time(&self) -> Millis {
        self.core.read().root.log_time
    }

    /// Feature level of the committed state: by which rules the next entry is applied.
    pub fn level(&self) -> u32 {
        self.core.read().root.level
    }

    /// Up to which sizes values are small, in the committed state.
    pub fn limits(&self) -> Limits {
        self.core.read().root.limits
    }

    /// A time before which no key expires; `None` only if no key has a deadline. When the clock passes
    /// it, a sweep is due.
    pub fn next_deadline(&self) -> Result<Option<Millis>> {
        self.core.next_deadline()
    }

    /// A counter that grows at least as fast as the number of keys and hash fields that sweeps will have to remove.
    #[doc(hidden)]
    pub fn expirable_writes(&self) -> u64 {
        self.core.counters.expirable.load(Ordering::Relaxed)
    }

    /// The committed state of a database, for a reader whose clock shows `clock`.
    pub fn view(&self, db: u32, clock: Millis) -> View<'_> {
        View::published(&self.core, db, clock)
    }

    /// Begins a transaction; waits for the one that is open, if any.
    pub fn begin(&self) -> Txn<'_> {
        Txn::new(&self.core, self.core.writer.lock())
    }

    /// Publishes a transaction, with the record of what was applied. Views see it at once;
    /// RocksDB gets it no later than with the next drain. Waits if too much is waiting already.
    /// Returns what it has changed.
    pub fn commit(&self, txn: Txn<'_>, applied: Bytes) -> Result<Touched> {
        self.core.check()?;
        // So that slow reads are forgotten where nothing is read any more.
        self.core.read_time.note(Duration::ZERO);
        let Txn { mut overlay, state, published, reads, locks, .. } = txn;
        if let Some(cursors) = reads.into_inner().and_then(|it| it.cursors.into_inner()) {
            let row = cursors.row();
            overlay.put(Column::System, hash(row.key()), row);
        }
        Counters::add(&self.core.counters.expirable, state.expirable);
        let settles = state.root.is_settled() && !published.root.is_settled();
        drop(published);
        Counters::add(&self.core.counters.expired, state.touched.expired().count() as u64);
        Counters::add(&self.core.counters.expired_fields, state.touched.removed.expired_fields);
        Counters::add(&self.core.counters.evicted_scripts, state.touched.removed.evicted_scripts);
        Counters::add(&self.core.dead_values.pending, state.touched.buried);
        let mirrored = locks.has_changes.then(|| crate::mirror::changes_in(&overlay));
        let mut table = self.core.prepare_large_commit(overlay.changes());
        let dirty_bytes = {
            let mut published = self.core.published.write();
            match &mut table {
                Some(table) => std::mem::swap(&mut published.active, table),
                None => overlay.publish(&mut published),
            }
            if let Some(rows) = mirrored {
                published.mirror.update(rows);
            }
            self.core.lineage.serve(state.root.slots());
            published.root = state.root;
            if state.swept_to.is_some() {
                published.expiry_floor = state.swept_to;
            }
            published.applied = Some(applied);
            published.is_root_dirty = true;
            published.commits += 1;
            published.active.bytes
        };
        drop(table);
        overlay.clear();
        // Fair: a drain that waits for its turn gets it before the next transaction.
        MutexGuard::unlock_fair(overlay);
        Counters::add(&self.core.dead_keys, state.dead_keys);
        if settles {
            // A split or a move is not over until the foreign rows are gone.
            self.core.notify(true);
        }
        self.core.after_commit(dirty_bytes)?;
        Ok(state.touched)
    }

    /// Whether a commit now would not wait for a drain.
    pub fn has_room(&self) -> bool {
        self.core.read().active.bytes < self.core.dirty_bytes_max()
    }

    /// Brings everything committed so far to RocksDB, in one batch with its applied record.
    pub fn drain(&self) -> Result<()> {
        self.core.drain()
    }

    /// Brings everything committed so far to disk: then a restart applies nothing again.
    pub fn flush(&self) -> Result<()> {
        self.core.flush()
    }

    /// Brings everything to disk and ends all work in the background, even if that fails: what
    /// still ran when the process ends would use a RocksDB that is gone.
    pub fn close(&self) -> Result<()> {
        // First, so that nobody waits for room any more.
        self.core.signal.stop();
        let flushed = self.flush();
        self.end_thread();
        self.core.rocks.cancel();
        flushed
    }

    fn end_thread(&self) {
        self.core.signal.stop();
        self.core.signal.join();
    }

    /// The fault a background thread has met, if any. The next commit or drain fails with it, too.
    /// None once the store is being closed: then those who wait for room give up, and [`close`](Self::close) tells.
    pub fn check(&self) -> Result<()> {
        self.core.check().or_else(|fault| self.core.signal.is_stopping().then_some(()).ok_or(fault))
    }

    /// Removes from the files the rows that nothing refers to any more. May take long; the
    /// background thread has it done when it is worth while.
    pub fn compact(&self) -> Result<()> {
        collect::collect_all(&self.core, || false)
    }

    /// Bypasses the background I/O throttle of this process until some time after the result is dropped.
    pub fn hurry(&self) -> impl Sized {
        self.core.pace.hurry()
    }

    /// Has no compaction begin that might not fit into so many bytes, by the [figures](Self::stats) of this store and
    /// of `all` on its disk: while one fills the disk, all else fails. To be called while room is short: those that do run
    /// hurry for a while.
    pub fn limit_compactions(&self, free_bytes: u64, own: &Stats, all: &Stats) {
        let core = &self.core;
        drop(core.pace.hurry());
        let is_too_much = |stats: &Stats| free_bytes < stats.compaction_bytes() / 4 * 3;
        // Collections take turns. But one of foreign rows frees nothing before the other side has had its own.
        let collected = if core.has_foreign_rows() { all } else { own };
        let writes_nothing = collected.dbs.is_empty() && !core.are_dead_spaces_held();
        core.collections_wait.store(is_too_much(collected) && !writes_nothing, Ordering::Relaxed);
        let must_wait = is_too_much(all);
        if core.compactions_wait.swap(must_wait, Ordering::Relaxed) != must_wait {
            core.rocks.pause_compactions(must_wait);
        }
    }

    /// Has the background thread [compact](Self::compact) soon, whether it is worth while or not.
    pub fn compact_soon(&self) {
        Counters::add(&self.core.collections_asked, 1);
        self.core.notify(true);
    }
}

impl Drop for Store {
    /// Ends the background thread. What was not drained is not written: it is in the log.
    fn drop(&mut self) {
        self.end_thread();
    }
}
