//! Rows are brought from their files into memory for a reader, who must not wait for a disk while it has a view.
//!
//! Invariants
//! * Nothing is locked while a file is read. So a row may be outdated when it arrives, and is cached only if it cannot be.

use bytes::Bytes;

use crate::core::{Core, Counters};
use crate::error::Result;
use crate::layout::RowKey;
use crate::row::{Column, Row, hash};
use crate::steps::RowInFile;
use crate::store::Store;

/// So many rows are read by one call, which holds all their blocks.
const AT_ONCE: usize = 16;
/// A longer value is not copied out of its block: many may fetch it at once, and no budget pays for that.
const CACHED_BYTES_MAX: usize = 16 << 10;

impl Store {
    /// Reads from their files a row and those of some keys, so that they are in memory for whoever looks for
    /// them next.
    pub fn fetch(&self, row: &RowInFile, db: u32, keys: &[Bytes]) -> Result<()> {
        let missing = self.core.missing(db, keys);
        let mut missing: Vec<_> = missing.iter().map(RowKey::bytes).collect();
        match row.column {
            Column::Meta => missing.push(&row.key),
            column => self.core.fetch(column, &[&row.key])?,
        }
        missing.sort_unstable();
        missing.dedup();
        missing.chunks(AT_ONCE).try_for_each(|keys| self.core.fetch(Column::Meta, keys))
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

    /// The keys are in order. Of a row that is not cached in the end the block is in memory.
    fn fetch(&self, column: Column, keys: &[&[u8]]) -> Result<()> {
        let drains = self.read().drains;
        Counters::add(&self.counters.rocks_reads, keys.len() as u64);
        let rocks = self.rocks.readable()?;
        for (key, value) in keys.iter().zip(rocks.get_all(column, keys)) {
            if let Some(value) = value?.filter(|value| value.len() <= CACHED_BYTES_MAX) {
                self.cache_if_current(column, &Row::of(key, &value), drains);
            }
        }
        Ok(())
    }

    /// Caches a row that was read after so many drains. A newer one that RocksDB has got since is still among the frozen
    /// rows, or its drain has ended.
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
