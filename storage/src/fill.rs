//! Decides which lookups of keys add their blocks to the block cache.
//!
//! The data block of a random key is rarely needed again, yet it evicts index and filter blocks that every lookup needs.
//! RocksDB has one `fill_cache` option for all kinds of blocks, so only a sample of lookups fills a full cache. Blocks
//! that are needed often soon appear in the sample.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use rocksdb::{Cache, ReadOptions};

use crate::options::Shared;
use crate::row::Column;

/// One in this many lookups fills a full cache.
const SAMPLE: u32 = 8;

/// The admission policy of one database.
pub(crate) struct Fill {
    cache: Cache,
    full_bytes: usize,
    /// As of the latest sampled lookup, because measuring visits every shard of the cache.
    is_full: AtomicBool,
    bypass: ReadOptions,
}

impl Fill {
    pub fn new(shared: &Shared) -> Self {
        let mut bypass = ReadOptions::default();
        bypass.fill_cache(false);
        let full_bytes = shared.budget().blocks / 8 * 7;
        Self { cache: shared.blocks.clone(), full_bytes, is_full: AtomicBool::new(false), bypass }
    }

    /// The options for the next lookup, if it should not fill the cache.
    pub fn bypass(&self, column: Column) -> Option<&ReadOptions> {
        // Neighboring rows of the other columns belong to one value and are often read together.
        if column != Column::Meta {
            return None;
        }
        if rand::random::<u32>().is_multiple_of(SAMPLE) {
            self.is_full.store(self.cache.get_usage() >= self.full_bytes, Relaxed);
            return None;
        }
        self.is_full.load(Relaxed).then_some(&self.bypass)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_key_lookups_bypass_a_full_cache() {
        let count =
            |fill: &Fill, column| (0..8000).filter(|_| fill.bypass(column).is_some()).count();
        let mut fill = Fill::new(&Shared::new(8 << 20));
        assert_eq!(count(&fill, Column::Meta), 0);
        fill.full_bytes = 0;
        assert!((6000..7600).contains(&count(&fill, Column::Meta)));
        assert_eq!(count(&fill, Column::Pages), 0);
    }
}
