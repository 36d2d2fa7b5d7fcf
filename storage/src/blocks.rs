//! The layout of table files: data blocks, indexes and filters.
//!
//! Whole indexes and filters are the fastest to search, but they are pinned and grow with the data. A store therefore
//! writes them only while it is small relative to its share of the block cache, and partitioned ones afterwards.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BlockBasedTablePinningTier, DataBlockIndexType,
};

use crate::options::{MIB, Options, Shared};
use crate::rocks::Rocks;

/// The bytes of files per byte of block cache up to which filters are whole. Indexes and filters can
/// take a quarter of a file whose rows compress very well.
const FILE_BYTES_PER_CACHE_BYTE: u64 = 4;
/// A smaller block cache could not keep a whole filter that is no longer pinned.
const CACHE_BYTES_MIN: usize = 128 * MIB;

/// Whether one open database writes whole or partitioned indexes and filters.
pub(crate) struct Partitioning {
    cache_bytes: usize,
    is_whole: AtomicBool,
}

impl Partitioning {
    /// Chooses by the table files in `dir`, which need not exist.
    pub fn of(dir: &Path, options: &Options, shared: &Shared) -> Self {
        let files = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let tables = files.filter(|file| file.path().extension().is_some_and(|it| it == "sst"));
        let file_bytes: u64 =
            tables.filter_map(|file| file.metadata().ok()).map(|it| it.len()).sum();
        let cache_bytes = shared.budget().blocks;
        Self { cache_bytes, is_whole: fits(file_bytes, cache_bytes, options.stores).into() }
    }
}

impl Rocks {
    /// Partitions the filters of new files once the store outgrows its share among `stores` stores.
    pub fn limit_whole_filters(&self, stores: usize) {
        let Partitioning { cache_bytes, is_whole } = &self.partitioning;
        if is_whole.load(Relaxed) && !fits(self.file_bytes(), *cache_bytes, stores) {
            is_whole.store(false, Relaxed);
            let partitioned = "{index_type=kTwoLevelIndexSearch;partition_filters=true;}";
            self.set_option("block_based_table_factory", partitioned);
        }
    }
}

fn fits(file_bytes: u64, cache_bytes: usize, stores: usize) -> bool {
    cache_bytes >= CACHE_BYTES_MIN
        && file_bytes <= (cache_bytes / stores) as u64 * FILE_BYTES_PER_CACHE_BYTE
}

/// Table options for data blocks of `bytes` bytes.
pub(crate) fn blocks(layout: &Partitioning, shared: &Shared, bytes: usize) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&shared.blocks);
    blocks.set_block_size(bytes);
    // Index entries between restart points are delta-encoded, so more of the index stays cached.
    blocks.set_index_block_restart_interval(16);
    // Bloom, not ribbon: a third more memory, but flushes are on the path of every write.
    blocks.set_bloom_filter(10.0, false);
    blocks.set_optimize_filters_for_memory(true);
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_cache_index_and_filter_blocks_with_high_priority(true);
    blocks.set_top_level_index_pinning_tier(BlockBasedTablePinningTier::All);
    blocks.set_partition_pinning_tier(BlockBasedTablePinningTier::FlushAndSimilar);
    if layout.is_whole.load(Relaxed) {
        blocks.set_unpartitioned_pinning_tier(BlockBasedTablePinningTier::All);
    } else {
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
        // Files from a node with more memory may have more whole filters than this cache holds.
        blocks.set_unpartitioned_pinning_tier(BlockBasedTablePinningTier::FlushAndSimilar);
    }
    blocks.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
    blocks
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::Store;

    #[test]
    fn filters_are_whole_while_the_files_are_small_for_their_share_of_the_cache() {
        assert_eq!([1, 2, 3].map(|stores| fits(1 << 30, 512 * MIB, stores)), [true, true, false]);
        assert!(!fits(0, 20 * MIB, 1));
    }

    #[test]
    fn an_open_store_switches_to_partitioned_filters() {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let shared = Shared::new(2048 * MIB).with_open_files(|_| 4096).without_cache();
        let store = Store::open(dir.path(), &options, &shared).expect("opens");
        let rocks = store.core.rocks.writable().expect("is open");
        let writes_partitions = |key: &[u8]| {
            let mut txn = store.begin();
            txn.set_string(key, b"value", None).expect("sets");
            store.commit(txn, Bytes::new()).and_then(|_| store.flush()).expect("commits");
            let tables = rocks.texts("rocksdb.aggregated-table-properties");
            tables.iter().any(|text| text.contains("# index partitions"))
        };
        assert!(!writes_partitions(b"a"));
        rocks.limit_whole_filters(usize::MAX);
        assert!(writes_partitions(b"b"));
        for key in [b"a", b"b"] {
            assert_eq!(store.view(0, 0).exists(key), Ok(true));
        }
        let crowded = Options { stores: usize::MAX, ..options };
        assert!(!Partitioning::of(dir.path(), &crowded, &shared).is_whole.into_inner());
    }
}
