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
const NAME_BYTES_MAX: usize = 512;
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

/// How long it has taken lately to read a row from RocksDB: a moving mean, in nanoseconds.
#[derive(Default)]
pub(crate) struct ReadTime(AtomicU32);

impl ReadTime {
    /// A row was read in that time. Of two at the same moment one may be overlooked.
    pub fn note(&self, took: Duration) {
        // A thread that has lost its core for a moment tells nothing of the disk.
        let took = took.min(3 * FROM_DISK).as_nanos() as u32;
        self.0.store((31 * self.0.load(Ordering::Relaxed) + took) / 32, Ordering::Relaxed);
    }

    /// How many rows are best read at the same time.
    fn at_once(&self) -> usize {
        match Duration::from_nanos(self.0.load(Ordering::Relaxed).into()) {
            mean if mean >= FROM_DISK => AT_ONCE,
            mean if mean >= FROM_FILE => AT_ONCE.min(*CORES),
            _ => 1,
        }
    }
}

impl Txn<'_> {
    /// Fetches what is going to be looked up, if that is worth while. `count` is about how many there are.
    pub fn read_ahead<'r>(&self, count: usize, lookups: impl Iterator<Item = Lookup<'r>>) {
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
    let (next, begun) = (AtomicUsize::new(0), Instant::now());
    let fetch = || {
        while let Some(lookup) = lookups.get(next.fetch_add(1, Ordering::Relaxed)) {
            if !lookup.fetch(core) || begun.elapsed() > TIME_MAX {
                next.store(lookups.len(), Ordering::Relaxed);
            }
        }
    };
    core.readers.beside_caller(threads).in_place_scope(|scope| {
        (1..threads.min(lookups.len())).for_each(|_| scope.spawn(|_| fetch()));
        fetch();
    });
}

/// Threads that wait for rows, for all stores of a node. There are none until they are needed.
///
/// Idle threads of a pool wake each other and look for work, so there is a small one for rows from the system's
/// copy of files, and a large one for the disk.
#[derive(Clone, Default)]
pub(crate) struct Readers(Arc<[OnceLock<ThreadPool>; 2]>);

impl Readers {
    fn beside_caller(&self, at_once: usize) -> &ThreadPool {
        self.0[usize::from(at_once == AT_ONCE)].get_or_init(|| {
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
