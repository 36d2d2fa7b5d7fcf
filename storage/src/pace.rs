//! Connects compactions and key scans to the background I/O [`throttle`], and runs cleanup one store at a time.
//!
//! Invariants
//! * The throttle is bypassed when a write stall is near, disk space is needed or a busy store is closing.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rocksdb::DBRawIterator;
use throttle::{BACKGROUND_IO, Bypass, Job, Throttle};

use crate::error::Result;

/// Bytes processed between two calls to the throttle, so that the clock is not read for every row.
const STEP_BYTES: usize = 32 << 10;
/// What a row costs besides its bytes.
const ROW_BYTES: usize = 256;

/// One for all stores of a node, as they share the threads that compact.
#[derive(Clone)]
pub(crate) struct Pace {
    throttle: &'static Throttle,
    /// For what reads all keys: to learn them, to count foreign ones and to bury their values.
    pub scans: Turns,
    /// For compactions that collect garbage.
    pub collections: Turns,
}

impl Default for Pace {
    fn default() -> Self {
        Self { throttle: &BACKGROUND_IO, scans: Turns::default(), collections: Turns::default() }
    }
}

impl Pace {
    /// See [`Throttle::bypass`].
    pub fn hurry(&self) -> Bypass<'_> {
        self.throttle.bypass()
    }

    /// Starts a throttled pass over many rows.
    pub fn job(&self) -> RowJob {
        RowJob { job: self.throttle.job(), bytes: 0 }
    }

    /// Shows `visit` the key and the value of each row. After each step it asks whether it `must_stop` with so many done, and if so
    /// returns the key of the next.
    pub fn scan(
        &self,
        mut rows: DBRawIterator<'_>,
        must_stop: impl Fn(usize) -> bool,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<Option<Vec<u8>>> {
        let (mut job, mut done) = (self.job(), 0);
        while let Some((key, value)) = rows.item() {
            visit(key, value)?;
            done += 1;
            let ends_step = job.pass(value);
            rows.next();
            if ends_step && must_stop(done) {
                break;
            }
        }
        rows.status()?;
        Ok(rows.key().map(<[u8]>::to_vec))
    }
}

/// Has the stores of a node clear up one at a time. A split leaves work to several at once, which would take all cores.
#[derive(Clone, Default)]
pub(crate) struct Turns(Arc<Mutex<()>>);

impl Turns {
    /// Waits for one, until it `must_stop`.
    pub fn take(&self, must_stop: impl Fn() -> bool) -> Option<MutexGuard<'_, ()>> {
        const LOOK_AFTER: Duration = Duration::from_millis(20);
        std::iter::repeat(())
            .take_while(|()| !must_stop())
            .find_map(|()| self.0.try_lock_for(LOOK_AFTER))
    }
}

/// A throttled compaction or scan.
pub(crate) struct RowJob {
    job: Job<'static>,
    bytes: usize,
}

impl RowJob {
    /// Counts a row with this value and may pause. Returns whether the row ended a step.
    pub fn pass(&mut self, value: &[u8]) -> bool {
        self.bytes += ROW_BYTES + value.len();
        let ends_step = self.bytes >= STEP_BYTES;
        if ends_step {
            self.bytes = 0;
            self.job.pause();
        }
        ends_step
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use bytes::Bytes;

    use super::*;
    use crate::rocks::FIRST_BYTES;
    use crate::row::Column;
    use crate::{Options, Shared, Store};

    /// One that has flushed a value of so many bytes, so many times.
    fn written(times: usize, bytes: usize) -> (tempfile::TempDir, Arc<Store>) {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let mut shared = Shared::new(64 << 20);
        // A private throttle isolates the test from other tests in this process.
        shared.pace.throttle = Box::leak(Box::new(Throttle::off()));
        shared.pace.throttle.set_percent(1);
        let store = Store::open(dir.path(), &options, &shared).expect("opens");
        let value = Vec::from_iter(rand::random_iter::<u8>().take(bytes));
        for _ in 0..times {
            let mut txn = store.begin();
            txn.set_string(b"key", &value, None).expect("sets");
            store.commit(txn, Bytes::new()).and_then(|_| store.flush()).expect("flushes");
        }
        (dir, store)
    }

    #[test]
    fn compactions_and_scans_are_throttled_unless_disk_space_is_low() {
        for is_low in [false, true] {
            let (_dir, store) = written(2, 1 << 20);
            if is_low {
                store.limit_compactions(u64::MAX, &store.stats(), &store.stats());
            }
            let (pace, rocks) = (&store.core.pace, store.core.rocks.writable().expect("opens"));
            assert!(rocks.compact(Column::Chunks, &FIRST_BYTES));
            let compacting = pace.throttle.throttled();
            pace.scan(rocks.rows(Column::Chunks, &[], None), |_| false, |_, _| Ok(()))
                .expect("scans");
            let scanning = pace.throttle.throttled() - compacting;
            assert_eq!([compacting.is_zero(), scanning.is_zero()], [is_low; 2]);
        }
    }

    #[test]
    fn much_writing_a_pile_of_files_and_a_collection_are_reasons() {
        let hurries = |store: &Store| store.core.pace.throttle.percent_at(Instant::now()) == 100;
        let after = |(times, bytes)| hurries(&written(times, bytes).1);
        assert_eq!([(25, 1), (5, 1 << 20)].map(after), [false; 2]);
        assert_eq!([(1, 4 << 20), (35, 1), (15, 1 << 20)].map(after), [true; 3]);
        let (_dir, store) = written(1, 1);
        store.compact().expect("compacts");
        assert!(hurries(&store));
    }
}
