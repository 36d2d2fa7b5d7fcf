//! Batched reads for requests with many keys, when the data exceeds memory.
//!
//! A request announces its keys, which are divided into batches. The first lookup of a key reads its whole batch, in
//! parallel if reads are slow. Only the latest batch is kept, so the size of the request is not limited by the cache.
//!
//! Invariants
//! * Batches affect neither results nor charges. They hold only rows that are not dirty, which cannot change during a
//!   transaction or in a snapshot.
//! * A batch is read at most once, and only if one of its keys is used.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::OnceLock;
use std::time::Instant;

use crate::ahead::{NAME_BYTES_MAX, readers_for};
use crate::core::Core;
use crate::error::Result;
use crate::layout::RowKey;
use crate::row::{Row, hash};
use crate::share::is_foreign;
use crate::view::View;

/// Requests with fewer keys read them one by one.
#[doc(hidden)]
pub const BATCHED_KEYS_MIN: usize = 64;
const BATCH_KEYS: usize = 256;
/// The time of this many reads decides how many threads read the rest of a batch.
const TIMED_KEYS: usize = 8;
/// Larger rows are not kept.
const ROW_BYTES_MAX: usize = 16 << 10;
/// The memory for announced keys. Further keys are read one by one.
const ANNOUNCED_BYTES_MAX: usize = 64 << 20;
/// The memory of an announced key in addition to its row key.
const KEY_OVERHEAD: usize = 32;

/// The row keys of one batch, concatenated.
#[derive(Default)]
struct Batch {
    bytes: Vec<u8>,
    lengths: Vec<u16>,
}

impl Batch {
    fn keys(&self) -> Vec<&[u8]> {
        let mut rest = &self.bytes[..];
        self.lengths.iter().filter_map(|len| rest.split_off(..usize::from(*len))).collect()
    }
}

/// The announced keys of a transaction or snapshot view.
#[derive(Default)]
pub(crate) struct Batches {
    /// By the low bits of a row's hash: its batch number times [`BATCH_KEYS`], plus its position there.
    places: HashMap<u32, u32>,
    /// `None` once a batch has been read.
    unread: Vec<Option<Batch>>,
    bytes: usize,
    /// The rows of the latest batch, including absent ones.
    rows: Vec<OnceLock<Row>>,
}

impl Batches {
    fn announce(&mut self, row_key: &[u8]) {
        let Entry::Vacant(place) = self.places.entry(hash(row_key) as u32) else { return };
        let has_room = |it: &mut Option<Batch>| {
            it.as_ref().is_some_and(|batch| batch.lengths.len() < BATCH_KEYS)
        };
        let mut batch = self.unread.pop_if(has_room).flatten().unwrap_or_default();
        place.insert((self.unread.len() * BATCH_KEYS + batch.lengths.len()) as u32);
        batch.bytes.extend_from_slice(row_key);
        batch.lengths.push(row_key.len() as u16);
        self.unread.push(Some(batch));
        self.bytes += row_key.len() + KEY_OVERHEAD;
    }

    /// The row of an announced key, which may be absent. `None` if the caller has to read it.
    pub fn get(
        &mut self,
        hash: u64,
        row_key: &[u8],
        read: impl FnOnce(&[&[u8]]) -> Vec<OnceLock<Row>>,
    ) -> Option<Row> {
        let place = *self.places.get(&(hash as u32))? as usize;
        if let Some(batch) = self.unread[place / BATCH_KEYS].take() {
            self.rows = read(&batch.keys());
        }
        self.rows.get(place % BATCH_KEYS)?.get().filter(|row| row.key() == row_key).cloned()
    }
}

impl Core {
    /// Reads a batch. A failed read leaves a gap, so the error is reported only if that row is used.
    pub fn read_batch(
        &self,
        keys: &[&[u8]],
        for_snapshot: bool,
        read: impl Fn(&[u8]) -> Result<Option<Row>> + Sync,
    ) -> Vec<OnceLock<Row>> {
        let rows = vec![OnceLock::new(); keys.len()];
        let fetch = |at: usize| {
            let row = read(keys[at]).map(|row| row.unwrap_or_else(|| Row::absent(keys[at])));
            row.is_ok_and(|row| row.charge() <= ROW_BYTES_MAX && rows[at].set(row).is_ok())
        };
        for first in (0..keys.len()).step_by(TIMED_KEYS) {
            let (end, started) = (keys.len().min(first + TIMED_KEYS), Instant::now());
            // Large rows would be read twice.
            if (first..end).filter(|at| fetch(*at)).count() < TIMED_KEYS / 2 {
                break;
            }
            let threads = readers_for(started.elapsed() / TIMED_KEYS as u32);
            if threads > 1 && self.options.background {
                self.readers.run(for_snapshot, threads, end..keys.len(), |at| {
                    fetch(at);
                    true
                });
                break;
            }
        }
        rows
    }
}

impl View<'_> {
    /// Announces keys, each with its database, that are about to be looked up in roughly this order.
    #[doc(hidden)]
    pub fn expect_keys(&self, mut keys: impl Iterator<Item = (u32, impl AsRef<[u8]>)>) {
        // Work with an allowance blocks others, so it must not wait for a batch.
        if self.steps().allowance() < i64::MAX.unsigned_abs() {
            return;
        }
        let first: Vec<_> = keys.by_ref().take(BATCHED_KEYS_MIN).collect();
        if first.len() < BATCHED_KEYS_MIN || !self.core.exceeds_cache() {
            return;
        }
        let (root, mut batches) = (self.root(), self.read_state().batches.borrow_mut());
        if batches.bytes >= ANNOUNCED_BYTES_MAX {
            *batches = Batches::default();
        }
        for (db, key) in first.into_iter().chain(keys) {
            if batches.bytes >= ANNOUNCED_BYTES_MAX {
                break;
            }
            let space = root.space(db).filter(|_| key.as_ref().len() <= NAME_BYTES_MAX);
            let row_key = space.map(|space| RowKey::meta(space.id, key.as_ref()));
            if let Some(row_key) = row_key.filter(|it| !is_foreign(root, it.bytes())) {
                batches.announce(row_key.bytes());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering::Relaxed;
    use std::time::Duration;

    use bytes::Bytes;

    use super::*;
    use crate::{Options, Shared, Store};

    const KEYS: usize = 3 * BATCH_KEYS;

    fn key(number: usize) -> Bytes {
        format!("key:{number}").into()
    }

    /// A store without a cache, whose keys are in files and have their names as values.
    fn store(dir: &tempfile::TempDir, background: bool) -> Arc<Store> {
        let options = Options { background, ..Options::default() };
        let store =
            Store::open(dir.path(), &options, &Shared::new(8 << 20).without_cache()).unwrap();
        let mut txn = store.begin();
        (0..KEYS).for_each(|it| txn.set_string(&key(it), &key(it), None).unwrap());
        store.commit(txn, Bytes::new()).and_then(|_| store.flush()).unwrap();
        store
    }

    #[test]
    fn a_transaction_reads_each_batch_once_when_it_is_needed() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(&dir, false);
        let reads = || store.core.counters.rocks_reads.load(Relaxed) as usize;
        let (mut txn, before) = (store.begin(), reads());
        txn.view().expect_keys((0..KEYS).map(|it| (0, key(it))));
        for number in 0..KEYS {
            assert_eq!(txn.delete(&key(number)), Ok(true));
            assert_eq!(txn.exists(&key(number)), Ok(false));
            assert_eq!(reads() - before, (number + 1).next_multiple_of(BATCH_KEYS));
        }
    }

    #[test]
    fn lookups_in_any_order_see_their_own_state() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(&dir, false);
        let (snapshot, mut txn) = (store.snapshot().unwrap(), store.begin());
        txn.delete(&key(0)).unwrap();
        store.commit(txn, Bytes::new()).unwrap();
        let txn = store.begin();
        for (view, present) in [(snapshot.view(0, 0), 0..KEYS), (txn.view(), 1..KEYS)] {
            view.expect_keys((0..1000).map(|it| (0, key(it))));
            for number in (1..=1000).map(|it| it * 7 % 1000) {
                let expected = present.contains(&number).then(|| key(number));
                assert_eq!(view.string(&key(number)), Ok(expected));
            }
            assert!(!view.read_state().batches.borrow().rows.is_empty());
        }
    }

    #[test]
    fn slow_reads_overlap() {
        let dir = tempfile::tempdir().unwrap();
        let keys: Vec<_> = (0..TIMED_KEYS as u8 + 2).map(|it| [it]).collect();
        let keys: Vec<_> = keys.iter().map(|it| &it[..]).collect();
        let last_two = std::sync::Barrier::new(2);
        let rows = store(&dir, true).core.read_batch(&keys, true, |key| {
            std::thread::sleep(Duration::from_millis(1));
            if usize::from(key[0]) >= TIMED_KEYS {
                last_two.wait();
            }
            Ok(Some(Row::of(key, key)))
        });
        assert!(rows.iter().map(|row| row.get().unwrap().value()).eq(keys));
    }
}
