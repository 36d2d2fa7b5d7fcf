//! Decides whether a reader searches RocksDB's memory for a key before it requests a [fetch](crate::fetch).
//!
//! That *probe* avoids a thread switch if it succeeds. If it fails, it has cost most of a lookup, which the fetch repeats.
//!
//! Invariants
//! * A reader skips probes only before its first fetch, because some fetched rows reach it through the block cache.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use crate::core::Core;
use crate::error::Result;
use crate::row::{Column, Row};
use crate::steps::Steps;

/// After this many consecutive failures, only a sample of the lookups probes.
const FAILURES_MAX: u32 = 8;
/// The sample is one in this many lookups.
const SAMPLE: u32 = 8;

/// The row cache misses of a store since its last successful probe.
#[derive(Default)]
pub(crate) struct Probes(AtomicU32);

impl Core {
    /// As [`Core::clean`], for the key of a reader that has not fetched anything yet.
    #[inline]
    pub fn key_before_fetch(&self, hash: u64, key: &[u8], steps: &Steps) -> Result<Option<Row>> {
        match self.cache.get(self.owner(Column::Meta, key), hash, key) {
            Some(row) => Ok(Some(row)),
            None => self.probe(hash, key, steps),
        }
    }

    fn probe(&self, hash: u64, key: &[u8], steps: &Steps) -> Result<Option<Row>> {
        let misses = self.probes.0.fetch_add(1, Relaxed);
        if misses >= FAILURES_MAX && !misses.is_multiple_of(SAMPLE) {
            return steps.leave(Column::Meta, key);
        }
        let row = self.stored(Column::Meta, key, steps)?;
        self.probes.0.store(0, Relaxed);
        Ok(row.inspect(|row| self.cache.put(self.owner(Column::Meta, key), hash, row)))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Fetched, Options, Shared, Store};

    #[test]
    fn failing_probes_are_sampled_until_one_succeeds() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { background: false, ..Options::default() };
        let shared = Shared::new(8 << 20).without_cache();
        let store = Store::open(dir.path(), &options, &shared).unwrap();
        let mut txn = store.begin();
        txn.set_string(b"key", b"value", None).unwrap();
        txn.set_string(b"neighbor", b"value", None).unwrap();
        store.commit(txn, Bytes::new()).and_then(|_| store.flush()).unwrap();
        let missing = |fetched: &Fetched, key: &[u8]| {
            let mut view = store.view(0, 0);
            view.steps().spare_files();
            view.use_fetched(fetched);
            view.exists(key).err().map(|_| view.steps().left().unwrap())
        };
        let failures =
            |count: u32| (0..count).filter_map(|_| missing(&Fetched::default(), b"key")).count();
        let reads = || store.core.counters.rocks_reads.load(Relaxed);
        let before = reads();
        assert_eq!(failures(40), 40);
        assert_eq!(reads() - before, 8 + 4);

        let mut fetched = Fetched::default();
        let row = missing(&fetched, b"key").unwrap();
        store.fetch_into(&mut fetched, &row, 0, &[], true).unwrap();
        assert_eq!(missing(&fetched, b"neighbor"), None, "a reader that has fetched probes");
        assert_eq!(failures(40), 7, "the next sample finds the cached block");
    }
}
