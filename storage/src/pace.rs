//! How fast compactions and the scans of a split go: slowly, unless the node has a reason to hurry.
//!
//! A sync of the log waits for all that the disk was given before it, so a compaction at full speed makes the slowest writes ten
//! times slower. While little is written, compactions and scans therefore rest after each short turn. Unlike a limit in bytes a
//! second, that fits any disk. What a split leaves to do rests longer beside writes: all members of a shard have it at once.
//!
//! A thread that is woken may wait for milliseconds until one that computes has used its turn up, so in a hurry most still yield the core.
//! Unlike a lower priority, that costs nothing where a core is free, and keeps no lock from anybody.
//!
//! Invariants
//! * They hurry before RocksDB would hold writes up for them, while room is wanted, and for a store that is being closed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use rocksdb::DBRawIterator;

use crate::error::Result;

/// So many bytes are gone through before others get their turn.
const BYTES_A_TURN: usize = 32 << 10;
/// What a row costs besides its bytes.
const ROW_BYTES: usize = 256;
/// A rest is so many times as long as the turn before it …
const REST_PER_TURN: u32 = 3;
/// … up to this: a longer turn was spent waiting.
const REST_MAX: Duration = Duration::from_millis(2);
/// Beside writes, scans and collections rest so many times as long again, and so do compactions beside a collection. Others do not:
/// they would fall behind, and hurry.
const REST_FACTOR_BESIDE_WRITES: u32 = 3;
/// Writes count as going on for so long after they were noted.
const WRITES_LINGER: Duration = Duration::from_secs(1);
/// Beside a scan compactions all but stop. It loads the machine already; and after a split, half of what they would write is about to go.
const REST_BESIDE_SCAN: Duration = Duration::from_millis(20);
/// A hurry outlasts its reason by so much, for compactions come after the writes that cause them.
const HURRY_LINGERS: Duration = Duration::from_secs(30);

/// One for all stores of a node, as they share the threads that compact.
#[derive(Clone, Default)]
pub(crate) struct Pace {
    reasons: Arc<Mutex<Reasons>>,
    /// For what reads all keys: to learn them, to count foreign ones and to bury their values.
    pub scans: Turns,
    /// For compactions that collect garbage.
    pub collections: Turns,
}

#[derive(Default)]
struct Reasons {
    count: usize,
    last_ended: Option<Instant>,
    /// The one reason to go slower.
    last_written: Option<Instant>,
}

/// A reason to hurry, until it is dropped.
pub(crate) struct Hurry<'p>(&'p Mutex<Reasons>);

impl Pace {
    /// Has compactions and scans go without rests.
    pub fn hurry(&self) -> Hurry<'_> {
        self.reasons.lock().count += 1;
        Hurry(&self.reasons)
    }

    /// A store of the node is being written to.
    pub fn note_writes(&self) {
        self.reasons.lock().last_written = Some(Instant::now());
    }

    /// Shows `visit` the key and the value of each row. After each turn it asks whether it `must_stop` with so many done, and if so
    /// returns the key of the next.
    pub fn scan(
        &self,
        mut rows: DBRawIterator<'_>,
        must_stop: impl Fn(usize) -> bool,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<Option<Vec<u8>>> {
        let (mut polite, mut done) = (Polite::begin(Work::Scan, self), 0);
        while let Some((key, value)) = rows.item() {
            visit(key, value)?;
            done += 1;
            let has_made_way = polite.pass(value);
            rows.next();
            if has_made_way && must_stop(done) {
                break;
            }
        }
        rows.status()?;
        Ok(rows.key().map(<[u8]>::to_vec))
    }

    /// How long to rest after a turn of some work; not at all in a hurry.
    fn rest_after(&self, work: Work, turn: Duration, now: Instant) -> Option<Duration> {
        let usual = REST_MAX.min(turn * REST_PER_TURN);
        let is_clearing_up = work == Work::Scan || self.collections.is_taken();
        if self.hurries_at(now) {
            None
        } else if work != Work::Scan && self.scans.is_taken() {
            Some(REST_BESIDE_SCAN)
        } else if is_clearing_up && self.is_written_at(now) {
            Some(usual * REST_FACTOR_BESIDE_WRITES)
        } else {
            Some(usual)
        }
    }

    fn is_written_at(&self, now: Instant) -> bool {
        self.reasons.lock().last_written.is_some_and(|last| now < last + WRITES_LINGER)
    }

    fn hurries_at(&self, now: Instant) -> bool {
        let reasons = self.reasons.lock();
        reasons.count > 0 || reasons.last_ended.is_some_and(|ended| now < ended + HURRY_LINGERS)
    }
}

impl Drop for Hurry<'_> {
    fn drop(&mut self) {
        let mut reasons = self.0.lock();
        reasons.count -= 1;
        reasons.last_ended = Some(Instant::now());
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

    /// Whether somebody has one.
    pub fn is_taken(&self) -> bool {
        self.0.is_locked()
    }
}

/// Why many rows are gone through.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// One that RocksDB has begun, because of writes.
    Compaction,
    /// A compaction that collects garbage.
    Collection,
    /// To learn keys, to count foreign ones, or to bury their values.
    Scan,
}

/// One who goes through many rows.
pub(crate) struct Polite {
    work: Work,
    pace: Pace,
    bytes: usize,
    turn_begun: Instant,
}

impl Polite {
    pub fn begin(work: Work, pace: &Pace) -> Self {
        Self { work, pace: pace.clone(), bytes: 0, turn_begun: Instant::now() }
    }

    /// Counts a row with this value. Returns whether that has ended a turn.
    pub fn pass(&mut self, value: &[u8]) -> bool {
        self.bytes += ROW_BYTES + value.len();
        let is_over = self.bytes >= BYTES_A_TURN;
        if is_over {
            self.make_way();
            (self.bytes, self.turn_begun) = (0, Instant::now());
        }
        is_over
    }

    fn make_way(&self) {
        let now = Instant::now();
        match self.pace.rest_after(self.work, now - self.turn_begun, now) {
            Some(rest) => std::thread::sleep(rest),
            // On a busy machine it would fall behind the writes.
            None if self.work == Work::Compaction => {}
            None => std::thread::yield_now(),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::rocks::FIRST_BYTES;
    use crate::row::Column;
    use crate::{Options, Shared, Store};

    const TURN: Duration = Duration::from_micros(200);

    /// One that has flushed a value of so many bytes, so many times.
    fn written(times: usize, bytes: usize) -> (tempfile::TempDir, Arc<Store>) {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(64 << 20)).expect("opens");
        let value = Vec::from_iter(rand::random_iter::<u8>().take(bytes));
        for _ in 0..times {
            let mut txn = store.begin();
            txn.set_string(b"key", &value, None).expect("sets");
            store.commit(txn, Bytes::new()).and_then(|_| store.flush()).expect("flushes");
        }
        (dir, store)
    }

    #[test]
    fn a_hurry_ends_some_time_after_its_last_reason() {
        let (pace, later) = (Pace::default(), || Instant::now() + HURRY_LINGERS);
        let (first, second) = (pace.hurry(), pace.hurry());
        drop(first);
        assert!(pace.hurries_at(later()));
        drop(second);
        assert!(pace.hurries_at(Instant::now()) && !pace.hurries_at(later()));
    }

    #[test]
    fn a_compaction_makes_way_for_a_scan_but_not_in_a_hurry() {
        let (_dir, store) = written(1, 400_000);
        let (pace, rocks) = (&store.core.pace, store.core.rocks.writable().expect("opens"));
        let (_scan, begun) = (pace.scans.take(|| false), Instant::now());
        assert!(rocks.compact(Column::Chunks, &FIRST_BYTES));
        assert!(begun.elapsed() >= 10 * REST_BESIDE_SCAN);
        let rest = |work| pace.rest_after(work, TURN, Instant::now());
        assert_eq!(rest(Work::Scan), Some(TURN * REST_PER_TURN));
        let _hurry = store.hurry();
        assert_eq!([Work::Compaction, Work::Scan].map(rest), [None; 2]);
    }

    #[test]
    fn clearing_up_rests_longer_beside_writes() {
        let (pace, begun) = (Pace::default(), Instant::now());
        let factors = |at| {
            let rest = |work| pace.rest_after(work, TURN, at).expect("rests") / REST_PER_TURN;
            [Work::Scan, Work::Compaction].map(|work| rest(work).as_micros() / TURN.as_micros())
        };
        assert_eq!(factors(begun), [1, 1]);
        pace.note_writes();
        assert_eq!(factors(begun), [3, 1]);
        let _collection = pace.collections.take(|| false);
        assert_eq!(factors(begun), [3, 3]);
        assert_eq!(factors(Instant::now() + WRITES_LINGER), [1, 1]);
    }

    #[test]
    fn the_writes_of_a_store_are_noted() {
        let dir = tempfile::tempdir().expect("creates");
        let (shared, begun) = (Shared::new(64 << 20), Instant::now());
        let store = Store::open(dir.path(), &Options::default(), &shared).expect("opens");
        while !shared.pace.is_written_at(begun) {
            assert!(begun.elapsed() < Duration::from_secs(30), "the writes are not noted");
            let mut txn = store.begin();
            txn.set_string(b"key", b"value", None).expect("sets");
            store.commit(txn, Bytes::new()).expect("commits");
        }
    }

    #[test]
    fn much_writing_a_pile_of_files_and_a_collection_are_reasons() {
        let hurries = |store: &Store| store.core.pace.hurries_at(Instant::now());
        let after = |(times, bytes)| hurries(&written(times, bytes).1);
        assert_eq!([(25, 1), (5, 1 << 20)].map(after), [false; 2]);
        assert_eq!([(1, 4 << 20), (35, 1), (15, 1 << 20)].map(after), [true; 3]);
        let (_dir, store) = written(1, 1);
        store.compact().expect("compacts");
        assert!(hurries(&store));
    }
}
