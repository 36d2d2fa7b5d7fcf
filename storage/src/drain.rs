//! Drains: dirty rows on their way to RocksDB, in the background or on demand.
//!
//! A drain freezes the dirty rows with the root row that belongs to them, writes both in one
//! batch, makes the cache agree, and lets go of the frozen rows. Commits and reads go on
//! meanwhile; they are held up only for the two moments in which the tables change hands.
//!
//! The thread that drains ends when it has nothing ahead, and the next commit starts another: most stores of a node may be idle.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use rocksdb::WriteBatch;
use throttle::activity::Activity;

use crate::PREFETCHED_MAX;
use crate::collect::Collector;
use crate::collections::{self, PAGE_BYTES};
use crate::core::{Core, Counters, Frozen, Published};
use crate::error::{Fault, Result};
use crate::layout::{ROOT_KEY, space_in};
use crate::options::Options;
use crate::overlay::Overlay;
use crate::prefetch::ROW_BYTES;
use crate::rocks::Rocks;
use crate::row::{Column, Row};
use crate::table::{Dirty, PARTS, Table};

/// [`Options::look_after`] while the store learns which keys there are.
const LEARN_AFTER: Duration = Duration::from_millis(10);

/// See [`head`].
type Head = [u64; 3];

/// Why the drain thread should wake, and whom it should tell.
#[derive(Default)]
pub(crate) struct Signal {
    state: Mutex<State>,
    /// The drain thread waits here.
    wake: Condvar,
    /// A commit that found no room waits here.
    room: Condvar,
}

#[derive(Default)]
struct State {
    is_dirty: bool,
    /// Something was committed since the drain thread last looked.
    is_busy: bool,
    is_urgent: bool,
    is_stopping: bool,
    has_failed: bool,
    is_running: bool,
    /// The one that runs, or ran last.
    thread: Option<JoinHandle<()>>,
    /// The thread that began the latest write-back. Its work is the progress of a waiting commit.
    writer: Option<Activity>,
}

impl State {
    fn may_wait(&self) -> bool {
        !self.is_urgent && !self.is_stopping
    }
}

impl Signal {
    /// Waits for the end of the thread, which was [stopped](Self::stop).
    pub fn join(&self) {
        let thread = self.state.lock().thread.take();
        thread.into_iter().for_each(|thread| _ = thread.join());
    }

    /// The thread has nothing ahead. False if there is news, and it has to stay.
    fn leave(&self) -> bool {
        let mut state = self.state.lock();
        state.is_running = state.is_dirty;
        !state.is_running
    }

    /// The thread is to end.
    pub fn stop(&self) {
        self.state.lock().is_stopping = true;
        self.wake.notify_one();
    }

    /// No drain will succeed any more.
    pub fn fail(&self) {
        self.state.lock().has_failed = true;
        self.room.notify_all();
    }

    /// Whether the store is being closed.
    pub fn is_stopping(&self) -> bool {
        self.state.lock().is_stopping
    }

    /// Whether a drain may wait.
    fn may_wait(&self) -> bool {
        self.state.lock().may_wait()
    }

    /// Waits until then, or until a drain must not wait. False if the thread is to end.
    fn wait_until(&self, time: Instant) -> bool {
        let mut state = self.state.lock();
        self.wake.wait_while_until(&mut state, |it| it.may_wait(), time);
        !state.is_stopping
    }

    /// Waits until `has_room`, as long as drains succeed.
    fn wait_for_room(&self, has_room: impl Fn() -> bool, is_disk_full: impl Fn() -> bool) {
        let mut state = self.state.lock();
        while !has_room() && !state.has_failed && !state.is_stopping {
            let writer = state.writer.clone().filter(|_| !is_disk_full());
            let wait = || self.room.wait_for(&mut state, Duration::from_millis(50));
            Activity::waiting_for(writer, wait);
        }
    }

    /// Waits until a drain is due: the tables are full, or nobody has committed for a while, or
    /// rows have waited long enough; or until it is time to look around. Returns whether anybody has committed; nothing if
    /// the thread is to end.
    fn wait_for_work(&self, options: &Options) -> Option<bool> {
        let Options { idle_after, drain_after, look_after, .. } = *options;
        let mut state = self.state.lock();
        if !state.is_dirty && !state.is_stopping {
            self.wake.wait_for(&mut state, look_after);
        }
        let mut waited = Duration::ZERO;
        while state.is_busy && waited < drain_after && state.may_wait() {
            state.is_busy = false;
            self.wake.wait_for(&mut state, idle_after);
            waited += idle_after;
        }
        state.is_urgent = false;
        let is_dirty = std::mem::take(&mut state.is_dirty);
        (!state.is_stopping).then_some(is_dirty)
    }
}

/// What the drain thread does until it is stopped, fails or leaves.
fn run(core: &Arc<Core>) {
    let mut collector = Collector::new(core);
    let mut next_key = Vec::new();
    while let Some(was_dirty) = core.signal.wait_for_work(&core.pauses(&collector)) {
        if !core.await_opening() {
            return;
        }
        if let Err(error) = core.drain() {
            tracing::error!(%error, "drain failed");
            return;
        }
        core.signal.room.notify_all();
        let must_stop = || !core.signal.may_wait();
        let deleted = core.delete_dead_values(must_stop);
        if let Err(error) = deleted.and_then(|()| core.learn_keys(&mut next_key, must_stop)) {
            tracing::error!(%error, "background maintenance of the store failed");
            return core.fail(&error);
        }
        collector.collect_if_due();
        let has_work_ahead = || collector.has_work_ahead() || core.learns_keys();
        if !was_dirty && !has_work_ahead() {
            core.free_tables();
            if core.signal.leave() {
                return;
            }
        }
    }
}

impl Core {
    /// Its options, with shorter pauses while the thread has more to do than drains.
    fn pauses(&self, collector: &Collector<'_>) -> Options {
        let mut options = self.options.clone();
        if self.learns_keys() {
            options.look_after = LEARN_AFTER;
        } else if collector.is_running() {
            // Its end wakes nobody, and another may wait for it.
            options.look_after = options.look_after.min(options.idle_after);
        }
        options
    }

    /// Lets a suspended store wait for its turn before a drain opens it. False if the thread is to end.
    fn await_opening(&self) -> bool {
        let may_wait =
            |it: &Published| it.is_root_dirty && it.active.bytes < self.dirty_bytes_max();
        let turn = may_wait(&self.read()).then(|| self.rocks.reserve_opening()).flatten();
        turn.is_none_or(|turn| self.signal.wait_until(turn))
    }

    /// There is something for the thread to do; at once if it `is_urgent`, as when the tables are full.
    pub fn notify(self: &Arc<Self>, is_urgent: bool) {
        let mut state = self.signal.state.lock();
        let is_news = !state.is_dirty || (is_urgent && !state.is_urgent);
        (state.is_dirty, state.is_busy) = (true, true);
        state.is_urgent |= is_urgent;
        if state.is_running && is_news {
            self.signal.wake.notify_one();
        } else if !state.is_running && !state.is_stopping && self.options.background {
            // The last one holds the store for a moment after it has left.
            state.thread.take().into_iter().for_each(|thread| _ = thread.join());
            let (core, thread) = (Arc::clone(self), std::thread::Builder::new());
            match thread.name("talus-drain".into()).spawn(move || run(&core)) {
                Ok(thread) => (state.thread, state.is_running) = (Some(thread), true),
                Err(error) => {
                    drop(state);
                    self.fail(&Fault::Stopped(format!("no thread for drains: {error}")).into());
                }
            }
        }
    }

    /// Sees to it that what was just published will be drained, and waits if too much is dirty.
    pub fn after_commit(self: &Arc<Self>, dirty_bytes: usize) -> Result<()> {
        let is_full = dirty_bytes >= self.dirty_bytes_max();
        if !self.options.background {
            return if is_full { self.drain() } else { Ok(()) };
        }
        self.notify(is_full);
        let limit = self.dirty_bytes_max().saturating_mul(2);
        if dirty_bytes >= limit {
            let is_disk_full = || self.awaiting_room.load(Ordering::Relaxed) > 0;
            self.signal.wait_for_room(|| self.read().active.bytes < limit, is_disk_full);
        }
        self.check()
    }

    /// Brings everything published so far to RocksDB.
    pub fn drain(&self) -> Result<()> {
        self.drain_and(|| Ok(()))
    }

    /// Drains, then does something with RocksDB before anything else is drained.
    pub fn drain_and<T>(&self, then: impl FnOnce() -> Result<T>) -> Result<T> {
        let mut spare = self.drain.lock();
        self.check()?;
        let done = self.drain_locked(&mut spare).and_then(|()| then());
        if let Err(error) = &done {
            self.fail(error);
        }
        done
    }

    fn drain_locked(&self, spare: &mut MutexGuard<'_, Dirty>) -> Result<()> {
        let Some(frozen) = self.freeze(spare) else { return Ok(()) };
        self.signal.state.lock().writer = Some(Activity::current());
        let _hurry = (frozen.dirty.bytes >= self.dirty_bytes_max()).then(|| self.pace.hurry());
        let write = || self.rocks.writable().and_then(|it| it.write(self.batch(&it, &frozen)));
        self.vacancies.during_write(&frozen, || self.with_room(write))?;
        Counters::add(&self.counters.drained_rows, frozen.dirty.rows as u64);
        self.settle_all(&frozen);
        if self.dead_keys.load(Ordering::Relaxed) > 0 {
            self.drop_dead_spaces()?;
        }
        self.let_go();
        let frozen = Arc::into_inner(frozen).expect("readers borrow frozen rows, none keeps them");
        let is_huge = frozen.dirty.bytes > self.options.memtable_bytes;
        **spare = frozen.dirty;
        spare.clear();
        if is_huge {
            // RocksDB flushes a full memtable only at the next write, which an idle store does not make.
            self.with_room(|| self.rocks.writable()?.write(WriteBatch::default()))?;
        }
        Ok(())
    }

    /// Takes the active rows out of the way of commits.
    fn freeze(&self, spare: &mut Dirty) -> Option<Arc<Frozen>> {
        let _no_transaction = self.writer.lock();
        let mut published = self.published.write();
        if published.active.is_empty() && !published.is_root_dirty {
            return None;
        }
        published.is_root_dirty = false;
        let frozen = Arc::new(Frozen {
            dirty: std::mem::replace(&mut published.active, std::mem::take(spare)),
            root: published.root.clone(),
            applied: published.applied.clone(),
        });
        published.frozen = Some(frozen.clone());
        Some(frozen)
    }

    /// Emptied tables keep their room, which is of no use to a store that is idle.
    fn free_tables(&self) {
        let mut spare = self.drain.lock();
        *spare = Dirty::default();
        let mut overlay = self.writer.lock();
        *overlay = Overlay::default();
        let mut published = self.published.write();
        if published.active.is_empty() {
            published.active = Dirty::default();
        }
    }

    /// Ends the hiding of what RocksDB and the cache now hold as well.
    fn let_go(&self) {
        let _no_transaction = self.writer.lock();
        let mut published = self.published.write();
        published.frozen = None;
        published.drains += 1;
    }

    /// All of the frozen rows, in order, and the root row that belongs to them.
    fn batch(&self, rocks: &Rocks, frozen: &Frozen) -> WriteBatch {
        let Frozen { dirty, root, applied } = frozen;
        let mut batch = WriteBatch::with_capacity_bytes(dirty.bytes);
        for column in Column::ALL {
            self.put_table(&mut batch, rocks, column, dirty.table(column), |row| {
                self.is_live(frozen, column, row)
            });
        }
        let system = rocks.family(Column::System);
        for row in &dirty.expiry {
            if row.is_present() {
                batch.put_cf(system, row.key(), b"");
            } else {
                batch.delete_cf(system, row.key());
            }
        }
        batch.put_cf(system, ROOT_KEY, root.encode(applied.as_ref()));
        batch
    }

    /// Whether anything can still refer to a frozen row. Others are neither written nor cached.
    fn is_live(&self, Frozen { dirty, root, .. }: &Frozen, column: Column, row: &Row) -> bool {
        match column {
            Column::System => true,
            _ if root.is_dead(space_in(row.key())) => false,
            Column::Meta => true,
            Column::Chunks | Column::Pages => !self.has_died_in(dirty, row),
        }
    }

    fn put_table(
        &self,
        batch: &mut WriteBatch,
        rocks: &Rocks,
        column: Column,
        table: &Table,
        is_live: impl Fn(&Row) -> bool,
    ) {
        let family = rocks.family(column);
        let mut rows = Vec::new();
        for part in 0..PARTS {
            rows.clear();
            rows.extend(table.part(part).map(|(hash, row)| (head(row.key()), row, *hash)));
            rows.sort_unstable();
            for (at, (_, row, hash)) in rows.iter().enumerate() {
                self.prefetch_next(column, &rows[at..]);
                if !is_live(row) {
                    continue;
                }
                if !row.is_present() {
                    batch.delete_cf(family, row.key());
                    self.deleted.note(column, row.key());
                } else if let Some(edits) = self.edits_of(column, *hash, row) {
                    batch.merge_cf(family, row.key(), edits);
                } else {
                    batch.put_cf(family, row.key(), row.value());
                }
            }
        }
    }

    /// Has the processor fetch what a drain comes to next: a row, and of a page what it was before, which takes two steps.
    fn prefetch_next(&self, column: Column, rows: &[(Head, &Row, u64)]) {
        let owner = self.usual_owner(column);
        match (column, rows) {
            (Column::Pages, [_, (_, next, hash), (.., later), ..]) => {
                next.prefetch(PAGE_BYTES);
                self.cache.prefetch_row(owner, *hash, PAGE_BYTES);
                self.cache.prefetch(owner, *later);
            }
            (_, [_, _, _, _, (_, later, _), ..]) => later.prefetch(ROW_BYTES),
            _ => {}
        }
    }

    /// How a page has changed since the last drain, if that takes fewer bytes than the page. The cache
    /// still holds what RocksDB has, or nothing.
    fn edits_of(&self, column: Column, hash: u64, row: &Row) -> Option<Vec<u8>> {
        let written = (column == Column::Pages).then(|| self.cached(column, hash, row.key()))??;
        collections::edits(written.value(), row.value())
    }

    fn settle_all(&self, frozen: &Frozen) {
        for column in Column::ALL {
            let rows = || (0..PARTS).flat_map(|part| frozen.dirty.table(column).part(part));
            let (owner, mut later) = (self.usual_owner(column), rows().skip(PREFETCHED_MAX));
            for (hash, row) in rows() {
                later.next().inspect(|(hash, _)| self.cache.prefetch(owner, *hash));
                if self.is_live(frozen, column, row) {
                    self.settle(column, *hash, row);
                }
            }
        }
    }
}

/// The beginning of a key as numbers, so that most comparisons of a sort touch no row. Of a page that is all.
fn head(key: &[u8]) -> Head {
    let mut bytes = [[0; 8]; 3];
    let len = key.len().min(size_of_val(&bytes));
    bytes.as_flattened_mut()[..len].copy_from_slice(&key[..len]);
    bytes.map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Shared, Store};

    fn await_that(what: &str, holds: impl Fn() -> bool) {
        let begun = Instant::now();
        while !holds() {
            assert!(begun.elapsed() < Duration::from_secs(30), "{what}");
            std::thread::sleep(Duration::from_micros(100));
        }
    }

    #[test]
    fn foreign_rows_go_as_soon_as_a_store_is_settled() {
        let (dir, never) = (tempfile::tempdir().expect("creates"), Duration::from_secs(3600));
        let options = Options { idle_after: never, look_after: never, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(1 << 20)).expect("opens");
        let mut txn = store.begin();
        txn.narrow(0..1);
        store.commit(txn, Bytes::new()).expect("commits");
        let mut txn = store.begin();
        txn.settle(&[]).expect("settles");
        store.commit(txn, Bytes::new()).expect("commits");
        await_that("they are gone", || !store.has_foreign_rows());
    }

    #[test]
    fn a_collection_follows_the_one_that_it_has_waited_for() {
        let (dir, never) = (tempfile::tempdir().expect("creates"), Duration::from_secs(3600));
        let options = Options { look_after: never, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(1 << 20)).expect("opens");
        let reader = store.snapshot().expect("reads");
        let mut txn = store.begin();
        txn.set_string(b"key", b"value", None).expect("sets");
        txn.narrow(0..1);
        txn.settle(&[]).expect("settles");
        store.commit(txn, Bytes::new()).expect("commits");
        store.compact_soon();
        await_that("the thread has heard of both", || !store.core.signal.state.lock().is_dirty);
        std::thread::sleep(options.idle_after);
        drop(reader);
        await_that("both are done", || !store.stats().is_compacting);
    }

    #[test]
    fn an_idle_store_has_no_thread_and_misses_no_commit() {
        let (dir, short) = (tempfile::tempdir().expect("creates"), Duration::from_micros(300));
        let options = Options { idle_after: short, look_after: short, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(1 << 20)).expect("opens");
        for round in 0..200_u64 {
            let mut txn = store.begin();
            txn.set_string(&round.to_be_bytes(), b"value", None).expect("sets");
            store.commit(txn, Bytes::new()).expect("commits");
            await_that("it is drained", || store.stats().dirty_rows == 0);
            // The next one comes before, while or after the thread leaves.
            std::thread::sleep(Duration::from_micros(5 * round));
        }
        await_that("the thread leaves", || !store.core.signal.state.lock().is_running);
    }
}
