//! Charges for collections from feature level 5, in steps unless named otherwise. Lower levels use
//! [`crate::steps`] alone. These values are part of what a log entry does.

/// Passing through one inner page on the way to an element.
pub(super) const INNER_PAGE: u64 = 300;
/// Hashing and sorting a name before a lookup.
pub(super) const NAME_SORTED: u64 = 100;
/// Removing a whole page.
pub(super) const PAGE_REMOVED: u64 = 1000;
/// Decoding a stream entry and formatting its ID.
pub(super) const STREAM_ENTRY: u64 = 400;

/// Hashing and sorting a key of a batch, and finding it in its leaf.
pub(super) const BATCH_KEY: u64 = 350;
/// Deciding on one target of a batch.
pub(super) const BATCH_TARGET: u64 = 60;
/// Reading a page for a batch.
pub(super) const BATCH_PAGE_READ: u64 = 600;
/// Writing a page for a batch, in addition to its bytes.
pub(super) const BATCH_PAGE_WRITTEN: u64 = 1000;

/// The memory with which a caller keeps an element, in addition to its bytes.
pub(super) const HANDLE_BYTES: u64 = 48;
/// The memory of a borrowed key or value.
pub(super) const SLICE_BYTES: u64 = 16;

/// Rewriting the single page of a small collection.
pub(super) fn small_change(page_bytes: u64) -> u64 {
    300 + page_bytes / 4
}
