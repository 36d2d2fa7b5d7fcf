//! Reads rows from files for a reader, which must not wait for the disk while it holds a view.
//!
//! The reader keeps the rows of its keys in a [`Fetched`], so its next view does not depend on the caches for them.
//!
//! Invariants
//! * No lock is held while a file is read, so a row may be outdated when it arrives. It is used or cached only if it is
//!   not dirty and no write-back has ended since before the read.

use bytes::Bytes;

use crate::core::{Core, Counters, Published};
use crate::error::Result;
use crate::layout::RowKey;
use crate::row::{Column, Row, hash};
use crate::steps::RowInFile;
use crate::store::Store;

/// The rows of one MultiGet, which holds all of their blocks.
const AT_ONCE: usize = 16;
/// A longer value is not copied out of its block, because no budget covers a fetch.
const COPIED_BYTES_MAX: usize = 64 << 10;
/// The memory of the rows that one reader keeps. Further rows reach it through the caches.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// The rows of keys that were fetched for one reader, including absent ones.
#[doc(hidden)]
#[derive(Default)]
pub struct Fetched {
    /// The ID of the store and its number of write-backs before the rows were read.
    version: (u32, u64),
    /// Sorted by key.
    rows: Vec<Row>,
    bytes: usize,
}

impl Fetched {
    /// Whether its rows are those of a committed state, except for the rows that are dirty there.
    pub(crate) fn applies_to(&self, core: &Core, published: &Published) -> bool {
        !self.rows.is_empty() && self.version == (core.id, published.drains)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Row> {
        self.rows.binary_search_by(|row| row.key().cmp(key)).ok().map(|at| &self.rows[at])
    }

    /// Prepares for another fetch by dropping outdated and unwanted rows.
    fn renew(&mut self, core: &Core, is_wanted: impl Fn(&[u8]) -> bool) {
        let version = (core.id, core.read().drains);
        let is_current = std::mem::replace(&mut self.version, version) == version;
        self.rows.retain(|row| is_current && is_wanted(row.key()));
        self.bytes = self.rows.iter().map(Row::charge).sum();
    }

    /// Adds a row if it fits.
    fn keep(&mut self, row: &Row) {
        let fits = self.bytes + row.charge() <= KEPT_BYTES_MAX;
        if fits && let Err(at) = self.rows.binary_search(row) {
            self.rows.insert(at, row.clone());
            self.bytes += row.charge();
        }
    }
}

impl Store {
    /// Reads a row and the rows of `keys` into the caches.
    pub fn fetch(&self, row: &RowInFile, db: u32, keys: &[Bytes]) -> Result<()> {
        self.fetch_into(&mut Fetched::default(), row, db, keys, true)
    }

    /// Reads a row and the rows of `keys` for [`crate::View::use_fetched`]. If a request needs another fetch, that one
    /// `is_retry`: it keeps the earlier rows, so the request makes progress.
    #[doc(hidden)]
    pub fn fetch_into(
        &self,
        fetched: &mut Fetched,
        row: &RowInFile,
        db: u32,
        keys: &[Bytes],
        is_retry: bool,
    ) -> Result<()> {
        let core = &*self.core;
        let missing = core.missing(db, keys);
        let mut missing: Vec<&[u8]> = missing.iter().map(RowKey::bytes).collect();
        missing.extend((row.column == Column::Meta).then_some(&row.key[..]));
        missing.sort_unstable();
        missing.dedup();
        fetched
            .renew(core, |key| is_retry || missing.binary_search_by(|it| (**it).cmp(key)).is_ok());
        missing.retain(|key| fetched.get(key).is_none());
        if row.column != Column::Meta {
            core.fetch(row.column, &[&row.key[..]], fetched)?;
        }
        missing.chunks(AT_ONCE).try_for_each(|keys| core.fetch(Column::Meta, keys, fetched))
    }
}

impl Core {
    /// The rows of keys for which RocksDB would be asked.
    fn missing(&self, db: u32, keys: &[Bytes]) -> Vec<RowKey> {
        let Some(space) = self.read().root.space(db).map(|space| space.id) else { return vec![] };
        let is_missing = |row: &RowKey| {
            let (key, hash, published) = (row.bytes(), hash(row.bytes()), self.read());
            !published.lacks(Column::Meta, hash)
                && published.dirty(Column::Meta, hash, key).is_none()
                && self.cached(Column::Meta, hash, key).is_none()
        };
        keys.iter().map(|key| RowKey::meta(space, key)).filter(is_missing).collect()
    }

    /// Reads sorted keys into the caches and `fetched`.
    fn fetch(&self, column: Column, keys: &[&[u8]], fetched: &mut Fetched) -> Result<()> {
        let drains = self.read().drains;
        Counters::add(&self.counters.rocks_reads, keys.len() as u64);
        let rocks = self.rocks.readable()?;
        for (key, value) in keys.iter().zip(rocks.get_all(column, keys)) {
            let row = match value? {
                Some(value) if value.len() > COPIED_BYTES_MAX => continue,
                Some(value) => Row::of(key, &value),
                None => Row::absent(key),
            };
            if column == Column::Meta {
                fetched.keep(&row);
            }
            if row.is_present() {
                self.cache_if_current(column, &row, drains);
            }
        }
        Ok(())
    }

    /// Caches a row that was read after `drains` write-backs. If RocksDB has received a newer version since, that is
    /// still among the frozen rows, or its write-back has ended.
    fn cache_if_current(&self, column: Column, row: &Row, drains: u64) {
        let (hash, published) = (hash(row.key()), self.read());
        if published.drains == drains && published.dirty(column, hash, row.key()).is_none() {
            self.settle(column, hash, row);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::{Options, Shared};

    fn open(dir: &tempfile::TempDir) -> Arc<Store> {
        let options = Options { background: false, ..Options::default() };
        Store::open(dir.path(), &options, &Shared::new(64 << 20)).expect("opens")
    }

    fn set(store: &Store, key: &[u8], value: &[u8]) {
        let mut txn = store.begin();
        txn.set_string(key, value, None).expect("sets");
        store.commit(txn, Bytes::new()).expect("commits");
    }

    fn get(store: &Store, key: &[u8]) -> Bytes {
        store.view(0, 0).string(key).expect("reads").expect("is there")
    }

    fn row_key(store: &Store, key: &[u8]) -> RowKey {
        RowKey::meta(store.view(0, 0).space().expect("it has keys"), key)
    }

    #[test]
    fn each_row_is_read_from_its_file_once() {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(&dir);
        let keys: Vec<_> = (0..50).map(|number| Bytes::from(format!("key {number}"))).collect();
        keys.iter().for_each(|key| set(&store, key, key));
        store.flush().expect("flushes");
        store.clear_cache();
        let first =
            RowInFile { column: Column::Meta, key: row_key(&store, &keys[0]).bytes().into() };
        (0..2).for_each(|_| store.fetch(&first, 0, &keys).expect("fetches"));
        keys.iter().for_each(|key| assert_eq!(get(&store, key), key));
        assert_eq!(store.core.counters.rocks_reads.load(Ordering::Relaxed), 50 + 1);
    }

    fn fetch_keys(store: &Store, fetched: &mut Fetched, keys: &[Bytes]) {
        let first =
            RowInFile { column: Column::Meta, key: row_key(store, &keys[0]).bytes().into() };
        store.fetch_into(fetched, &first, 0, keys, false).expect("fetches");
    }

    fn get_with(store: &Store, fetched: &Fetched, key: &[u8]) -> Option<Bytes> {
        let mut view = store.view(0, 0);
        view.use_fetched(fetched);
        view.string(key).expect("reads")
    }

    #[test]
    fn fetched_rows_answer_without_a_cache_until_they_are_outdated() {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let shared = Shared::new(8 << 20).without_cache();
        let [store, other] = ["old", "other"].map(|name| {
            let store = Store::open(&dir.path().join(name), &options, &shared).expect("opens");
            set(&store, b"key", name.as_bytes());
            store.flush().expect("flushes");
            store
        });
        let reads = || store.core.counters.rocks_reads.load(Ordering::Relaxed);
        let (keys, before) = (["absent", "key"].map(Bytes::from), reads());
        let mut fetched = Fetched::default();
        (0..2).for_each(|_| fetch_keys(&store, &mut fetched, &keys));
        assert_eq!(get_with(&store, &fetched, b"key"), Some(Bytes::from("old")));
        assert_eq!(reads() - before, 2);
        assert_eq!(get_with(&other, &fetched, b"key"), Some(Bytes::from("other")));

        let is_new = |fetched: &Fetched| {
            keys.iter().all(|key| get_with(&store, fetched, key) == Some(Bytes::from("new")))
        };
        keys.iter().for_each(|key| set(&store, key, b"new"));
        assert!(is_new(&fetched), "dirty rows come first");
        store.drain().expect("drains");
        assert!(is_new(&fetched), "a write-back outdates the rows");
        fetch_keys(&store, &mut fetched, &keys);
        assert!(is_new(&fetched), "the next fetch replaces them");
    }

    #[test]
    fn a_reader_keeps_a_bounded_amount() {
        let mut fetched = Fetched::default();
        (0..100_u8).for_each(|it| fetched.keep(&Row::of(&[it], &[0; 10_000])));
        assert_eq!(fetched.rows.len(), 6);
    }

    #[test]
    fn a_row_that_a_drain_has_overtaken_is_not_cached() {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(&dir);
        set(&store, b"key", b"old");
        store.drain().expect("drains");
        let drains = store.core.read().drains;
        let old = store.view(0, 0).row(Column::Meta, row_key(&store, b"key").bytes());
        let old = old.expect("reads").expect("is there");
        set(&store, b"key", b"new");
        store.clear_cache();
        store.core.cache_if_current(Column::Meta, &old, drains);
        assert!(
            store.core.cached(Column::Meta, hash(old.key()), old.key()).is_none(),
            "it is dirty"
        );
        store.drain().expect("drains");
        store.core.cache_if_current(Column::Meta, &old, drains);
        assert_eq!(get(&store, b"key"), "new");
    }
}
