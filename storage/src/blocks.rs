//! The layout of table files: data blocks, indexes and filters.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BlockBasedTablePinningTier, DataBlockIndexType,
};

use crate::options::{Options, Shared};

/// Table options for data blocks of `bytes` bytes.
pub(crate) fn blocks(options: &Options, shared: &Shared, bytes: usize) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&shared.blocks);
    blocks.set_block_size(bytes);
    // Bloom, not ribbon: a third more memory, but flushes are on the path of every write.
    blocks.set_bloom_filter(10.0, false);
    blocks.set_optimize_filters_for_memory(true);
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_cache_index_and_filter_blocks_with_high_priority(true);
    if shared.holds_all_filters(options.stores) {
        // A lookup that a filter answers must not have to look for the filter first.
        blocks.set_unpartitioned_pinning_tier(BlockBasedTablePinningTier::All);
    } else {
        // What is pinned is beyond any budget, and grows with the data: of older files only the parts
        // that are in use are kept.
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
        blocks.set_top_level_index_pinning_tier(BlockBasedTablePinningTier::All);
        blocks.set_partition_pinning_tier(BlockBasedTablePinningTier::FlushAndSimilar);
        blocks.set_unpartitioned_pinning_tier(BlockBasedTablePinningTier::FlushAndSimilar);
    }
    blocks.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
    blocks
}
