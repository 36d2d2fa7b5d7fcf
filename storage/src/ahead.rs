//! Reading ahead: rows that a transaction is about to ask for are fetched from their files together.
//!
//! Whoever applies the log looks up one row after the other, and everybody waits for it. A disk gives many
//! rows in little more time than one, if it is asked for them at the same time.
//!
//! Invariants
//! * No answer depends on it: what is fetched in vain, or not at all, costs time and nothing else.
//! * Where rows come from memory, nearly nothing is done.
//! * No budget pays for it, so it ends at the first key or page that is long, and after `TIME_MAX`.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use rayon::{ThreadPool, ThreadPoolBuilder};

use crate::collections::look_up;
use crate::core::Core;
use crate::store::Store;
use crate::txn::Txn;
use crate::view::View;

/// So many rows are waited for at the same time: more of them gain nothing on the disks that were measured.
const AT_ONCE: usize = 16;
/// So many lookups tell whether the rest will have to wait for the disk.
const SAMPLE: usize = 32;
/// With fewer, no sample is taken.
const MANY: usize = 1000;
/// Rows that take longer come from the disk.
const FROM_DISK: Duration = Duration::from_micros(70);
/// Rows that take longer are unpacked from the system's copy of a file, which is worth all cores.
const FROM_FILE: Duration = Duration::from_micros(8);
/// What a row is expected to take in memory at most.
const ROW_BYTES: usize = 4096;
/// A key and a name that are longer together are not worth being looked up twice.
pub(crate) const NAME_BYTES_MAX: usize = 512;
/// Nor is what takes more steps.
const STEPS_MAX: u64 = 64_000;
/// The request may turn out to need none of it.
const TIME_MAX: Duration = Duration::from_secs(1);

pub(crate) static CORES: LazyLock<usize> =
    LazyLock::new(|| available_parallelism().map_or(1, Into::into));

/// What is going to be looked up.
#[derive(Debug, Clone)]
pub struct Lookup<'r> {
    /// In which database.
    pub db: u32,
    /// Which key.
    pub key: Cow<'r, [u8]>,
    /// And there, which field or member.
    pub name: Option<&'r [u8]>,
    /// The score that the member is going to get.
    pub score: Option<f64>,
}

/// How long it has taken lately to read a row from RocksDB: a moving mean, in nanoseconds. Also counts the reads.
#[derive(Default)]
pub(crate) struct ReadTime(AtomicU32, AtomicUsize);

impl ReadTime {
    /// A row was read in that time. Of two at the same moment one may be overlooked.
    pub fn note(&self, took: Duration) {
        self.1.fetch_add(1, Ordering::Relaxed);
        // A thread that has lost its core for a moment tells nothing of the disk.
        let took = took.min(3 * FROM_DISK).as_nanos() as u32;
        self.0.store((31 * self.0.load(Ordering::Relaxed) + took) / 32, Ordering::Relaxed);
    }

    /// How many rows are best read at the same time.
    fn at_once(&self) -> usize {
        readers_for(Duration::from_nanos(self.0.load(Ordering::Relaxed).into()))
    }
}

/// The best number of concurrent reads, given the mean time of one.
pub(crate) fn readers_for(mean: Duration) -> usize {
    match mean {
        mean if mean >= FROM_DISK => AT_ONCE,
        mean if mean >= FROM_FILE => AT_ONCE.min(*CORES),
        _ => 1,
    }
}

impl Txn<'_> {
    /// Fetches what is going to be looked up, if that is worth while. `count` is about how many there are.
    pub fn read_ahead<'r>(&self, count: usize, mut lookups: impl Iterator<Item = Lookup<'r>>) {
        self.fill_cache(count, lookups.by_ref());
        if count >= MANY {
            self.view().expect_keys(lookups.map(|it| (it.db, it.key)));
        }
    }

    /// Fetches the first lookups at once. Later keys are left to [`crate::batches`].
    fn fill_cache<'r>(&self, count: usize, lookups: impl Iterator<Item = Lookup<'r>>) {
        let core = self.core;
        // More might push out what was fetched first.
        let lookups = lookups.take(core.cache.bytes_max() / ROW_BYTES);
        let mut lookups = lookups.take_while(Lookup::is_short);
        let sample = if count >= MANY && core.readers_wanted() == 1 { SAMPLE } else { 0 };
        let are_cheap = lookups.by_ref().take(sample).all(|lookup| lookup.fetch(core));
        if are_cheap && let threads @ 2.. = core.readers_wanted() {
            fetch_all(core, &lookups.collect::<Vec<_>>(), threads);
        }
    }
}

impl Core {
    /// Whether lookups are likely to read files.
    pub fn exceeds_cache(&self) -> bool {
        self.readers_wanted() > 1 || self.rocks.user_file_bytes() > self.cache.bytes_max() as u64
    }

    fn readers_wanted(&self) -> usize {
        if self.options.background { self.read_time.at_once() } else { 1 }
    }
}

impl Store {
    /// Whether rows had to come from files lately, so that the next ones will, too; or those have to be opened first.
    pub fn reads_files(&self) -> bool {
        self.core.readers_wanted() > 1 || self.is_suspended()
    }
}

impl Lookup<'_> {
    fn is_short(&self) -> bool {
        self.key.len() + self.name.map_or(0, <[u8]>::len) <= NAME_BYTES_MAX
    }

    /// Brings its rows into memory. `false` if they are long; or at a fault, which whoever needs them will meet.
    fn fetch(&self, core: &Core) -> bool {
        // Nobody waits to change what is published while a transaction is open.
        let view = View::published(core, self.db, 0);
        view.steps().grant(STEPS_MAX);
        look_up(&view, self).is_ok()
    }
}

/// By so many threads, of which the caller's is one.
fn fetch_all(core: &Core, lookups: &[Lookup<'_>], threads: usize) {
    let begun = Instant::now();
    let seen = AtomicUsize::new(usize::MAX);
    // Members share pages. Once many in a row needed no read, their collection is cached.
    let is_cached = |at: usize| {
        let reads = core.read_time.1.load(Ordering::Relaxed);
        at.is_multiple_of(MANY)
            && seen.swap(reads, Ordering::Relaxed) == reads
            && lookups.last().is_some_and(|last| last.key == lookups[at].key)
    };
    let fetch =
        |at: usize| !is_cached(at) && lookups[at].fetch(core) && begun.elapsed() <= TIME_MAX;
    core.readers.run(false, threads, 0..lookups.len(), fetch);
}

/// Threads that wait for rows, for all stores of a node. There are none until they are needed.
///
/// Idle threads of a pool wake each other and look for work, so there is a small one for rows from the system's
/// copy of files, and a large one for the disk. Snapshot reads have their own pools, because threads inherit their low
/// priority and apply must not wait for them.
#[derive(Clone, Default)]
pub(crate) struct Readers(Arc<[[OnceLock<ThreadPool>; 2]; 2]>);

impl Readers {
    /// Calls `read` with each number until it returns false, on at least two threads including the caller's.
    pub fn run(
        &self,
        for_snapshot: bool,
        threads: usize,
        numbers: Range<usize>,
        read: impl Fn(usize) -> bool + Sync,
    ) {
        let next = AtomicUsize::new(numbers.start);
        let work = || {
            while let Some(at) =
                Some(next.fetch_add(1, Ordering::Relaxed)).filter(|at| *at < numbers.end)
            {
                if !read(at) {
                    next.store(numbers.end, Ordering::Relaxed);
                }
            }
        };
        self.beside_caller(for_snapshot, threads).in_place_scope(|scope| {
            (1..threads.min(numbers.len())).for_each(|_| scope.spawn(|_| work()));
            work();
        });
    }

    fn beside_caller(&self, for_snapshot: bool, at_once: usize) -> &ThreadPool {
        self.0[usize::from(for_snapshot)][usize::from(at_once == AT_ONCE)].get_or_init(|| {
            let threads = ThreadPoolBuilder::new().num_threads(at_once - 1);
            let threads = threads.thread_name(|number| format!("read-{number}"));
            threads.build().expect("a node may have a few more threads")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Shared};

    #[test]
    fn a_slow_disk_is_told_from_a_slow_moment() {
        let time = ReadTime::default();
        time.note(Duration::from_secs(1));
        assert_eq!(time.at_once(), 1);
        (0..SAMPLE).for_each(|_| time.note(2 * FROM_DISK));
        assert_eq!(time.at_once(), AT_ONCE);
    }

    #[test]
    fn a_page_that_is_too_long_for_the_cache_is_not_read_ahead_again_and_again() {
        let dir = tempfile::tempdir().expect("creates");
        let store =
            Store::open(dir.path(), &Options::default(), &Shared::new(8 << 20)).expect("opens");
        let mut txn = store.begin();
        txn.hash(b"hash").expect("finds").insert(b"field", &[7; 200_000]).expect("inserts");
        store.commit(txn, Default::default()).expect("commits");
        store.drain().expect("drains");
        let lookup = Lookup { db: 0, key: b"hash".into(), name: Some(b"field"), score: None };
        store.begin().read_ahead(MANY, std::iter::repeat_n(lookup, MANY));
        assert!(store.core.counters.rocks_reads.load(Ordering::Relaxed) <= AT_ONCE as u64);
    }

    #[test]
    fn what_was_read_ahead_is_in_memory() {
        const KEYS: u64 = 500;
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let names: Vec<_> = (0..KEYS).map(|number| format!("name {number}")).collect();
        let store = Store::open(dir.path(), &options, &Shared::new(64 << 20)).expect("opens");
        let mut txn = store.begin();
        for name in &names {
            txn.set_string(name.as_bytes(), b"value", None).expect("sets");
            txn.set(b"set").expect("finds").insert(name.as_bytes()).expect("inserts");
        }
        store.commit(txn, Default::default()).expect("commits");
        store.close().expect("closes");
        drop(store);

        let store = Store::open(dir.path(), &options, &Shared::new(64 << 20)).expect("opens");
        let of_strings = names.iter().map(|name| Lookup {
            db: 0,
            key: name.as_bytes().into(),
            name: None,
            score: None,
        });
        let of_members = names.iter().map(|name| Lookup {
            db: 0,
            key: b"set".into(),
            name: Some(name.as_bytes()),
            score: None,
        });
        let lookups: Vec<_> = of_strings.chain(of_members).collect();
        let mut txn = store.begin();
        fetch_all(txn.core, &lookups, AT_ONCE);
        let reads = store.core.counters.rocks_reads.load(Ordering::Relaxed);
        assert!(reads >= KEYS);
        for name in &names {
            assert_eq!(txn.string(name.as_bytes()).expect("reads").as_deref(), Some(&b"value"[..]));
            assert!(!txn.set(b"set").expect("finds").insert(name.as_bytes()).expect("inserts"));
        }
        assert_eq!(store.core.counters.rocks_reads.load(Ordering::Relaxed), reads);
    }
}
