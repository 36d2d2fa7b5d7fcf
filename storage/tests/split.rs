//! Each side of a split keeps exactly its own keys, at every step of it.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::{Options, SLOTS, Shared, Store, Txn, slot_of};

const HALVES: [Range<u16>; 2] = [0..SLOTS / 2, SLOTS / 2..SLOTS];

fn open(dir: &Path) -> Arc<Store> {
    Store::open(dir, &Options::default(), &Shared::new(8 << 20)).expect("opens")
}

fn commit(store: &Store, change: impl FnOnce(&mut Txn<'_>) -> storage::Result<()>) {
    let mut txn = store.begin();
    txn.set_entry(1, 1000, 42);
    change(&mut txn).expect("changes");
    store.commit(txn, Bytes::new()).expect("commits");
}

fn digest(store: &Store, slots: &Range<u16>) -> [u8; 16] {
    store.digester(slots.clone()).and_then(|it| it.wait()).expect("reads").hash
}

fn await_clearing(store: &Store) {
    let begun = Instant::now();
    while store.has_foreign_rows() || store.values_to_free() > 0 {
        assert!(begun.elapsed() < Duration::from_secs(60), "foreign rows stay");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Strings, and large hashes that are renamed: their rows stay under a slot of the other half. Returns the keys.
fn fill(txn: &mut Txn<'_>) -> storage::Result<Vec<Vec<u8>>> {
    let mut keys = Vec::from_iter((0..100).map(|key: u32| key.to_string().into_bytes()));
    keys.iter().try_for_each(|key| txn.set_string(key, b"v", Some(5000)).map(drop))?;
    for (from, to) in [(b"a", b"b"), (b"c", b"d")] {
        assert_ne!(HALVES[0].contains(&slot_of(from)), HALVES[0].contains(&slot_of(to)));
        let mut hash = txn.hash(from)?;
        (0..2000_u32).try_for_each(|field| hash.insert(&field.to_be_bytes(), b"v").map(drop))?;
        drop(hash);
        txn.rename(from, to)?;
        keys.push(to.into());
    }
    Ok(keys)
}

#[test]
fn the_digest_of_a_range_is_the_same_before_and_after() {
    let dir = tempfile::tempdir().expect("a directory");
    let (whole, mut keys) = (open(&dir.path().join("whole")), Vec::new());
    commit(&whole, |txn| fill(txn).map(|filled| keys = filled));
    for slots in HALVES {
        let (path, before) = (dir.path().join(slots.start.to_string()), digest(&whole, &slots));
        let (own, foreign): (Vec<_>, Vec<_>) =
            keys.iter().partition(|key| slots.contains(&slot_of(key)));
        whole.checkpoint(&path).expect("copies");
        let half = open(&path);
        commit(&half, |txn| {
            txn.narrow(slots.clone());
            Ok(())
        });
        assert_eq!(digest(&half, &(0..SLOTS)), before);
        assert_eq!(half.view(0, 0).own_key_count(), Ok(own.len() as u64));
        assert_eq!(half.view(0, 0).exists(foreign[0]), Ok(false));
        assert_eq!(half.is_new_parent(), slots.start == 0);

        let counts = half.count_foreign().expect("counts");
        (0..2).for_each(|_| commit(&half, |txn| txn.settle(&counts)));
        assert_eq!(half.stats().keys(), own.len() as u64);
        await_clearing(&half);
        assert_eq!(half.take_values_freed(), 1);
        assert_eq!(digest(&half, &slots), before);
    }
}

/// Has a store give slots away while somebody reads them. Returns what per cent of its files stay.
fn shrink_to(kept: &Range<u16>, restarts: bool) -> u64 {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut store, keys) = (open(dir.path()), || (0..40_000).map(u32::to_be_bytes));
    commit(&store, |txn| keys().try_for_each(|key| txn.set_string(&key, &key, None).map(drop)));
    store.compact().expect("compacts");
    let (before, reader) = (store.stats().live_file_bytes, store.snapshot().expect("reads"));
    commit(&store, |txn| {
        txn.narrow(kept.clone());
        Ok(())
    });
    let part = store.stats().live_file_bytes as f64 / before as f64;
    assert!(
        (part - kept.len() as f64 / f64::from(SLOTS)).abs() < 0.1,
        "it counts {part} as its own"
    );
    let counts = store.count_foreign().expect("counts");
    commit(&store, |txn| txn.settle(&counts));
    let own = keys().filter(|key| kept.contains(&slot_of(key)));
    assert_eq!(store.stats().keys(), own.count() as u64);

    // Time enough to do what it must not.
    std::thread::sleep(Duration::from_secs(1));
    assert!(keys().all(|key| reader.view(0, 0).exists(&key) == Ok(true)));
    if restarts {
        store.close().expect("closes");
    }
    drop(reader);
    if restarts {
        drop(store);
        store = open(dir.path());
    }
    await_clearing(&store);
    100 * store.stats().live_file_bytes / before
}

#[test]
fn files_shrink_to_what_is_kept_once_older_readers_are_done_and_after_a_restart() {
    for restarts in [false, true] {
        let left = [&(0..0), &HALVES[1]].map(|kept| shrink_to(kept, restarts));
        assert!(matches!(left, [0, 45..=55]), "{left:?} per cent; restarts: {restarts}");
    }
}
