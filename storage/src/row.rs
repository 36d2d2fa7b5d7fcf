//! A row: its key and its value in one allocation.
//!
//! Rows are what the transaction, the dirty tables and the cache hand to each other. Sharing one
//! is a reference count; nothing below [`crate::View`] copies a value.

use std::borrow::Borrow;
use std::cmp::Ordering;

use bytes::Bytes;
use triomphe::{Arc, ThinArc};
use xxhash_rust::xxh3::xxh3_64;

use crate::collections::PAGE_BYTES;

/// From this length on, a value is handed out as a reference into its row; a shorter one is
/// cheaper to copy, and then does not keep the row in memory.
const SHARED_BYTES_MIN: usize = 2048;

/// A longer value is copied directly into its row.
const BUFFERED_BYTES_MAX: usize = 1 << 20;

/// What a processor fetches from memory at once.
pub(crate) const LINE_BYTES: usize = 64;

/// The family of rows a row belongs to: one column family of RocksDB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Column {
    /// Key → header and inline value.
    Meta,
    /// Chunks of large strings.
    Chunks,
    /// Pages of large collections.
    Pages,
    /// The store's and the keyspace's own rows.
    System,
}

impl Column {
    /// All there are.
    pub const ALL: [Self; 4] = [Self::Meta, Self::Chunks, Self::Pages, Self::System];
}

/// A row, or the knowledge that there is none. One pointer, so that tables of rows are small.
#[derive(Debug, Clone)]
pub(crate) struct Row(ThinArc<Shape, u8>);

#[derive(Debug, Clone, Copy)]
struct Shape {
    key_len: u32,
    is_present: bool,
}

impl Row {
    /// A row from the bytes of its key followed by those of its value.
    pub fn new(key_and_value: &[u8], key_len: usize) -> Self {
        debug_assert!(key_len <= key_and_value.len());
        let shape = Shape { key_len: key_len as u32, is_present: true };
        Self(ThinArc::from_header_and_slice(shape, key_and_value))
    }

    /// The same, from separate parts.
    pub fn of(key: &[u8], value: &[u8]) -> Self {
        if value.len() > BUFFERED_BYTES_MAX {
            return Self::concat(key, &[value]);
        }
        let mut bytes = Vec::with_capacity(key.len() + value.len());
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(value);
        Self::new(&bytes, key.len())
    }

    /// A large row, built without a temporary copy.
    pub fn concat(key: &[u8], value: &[&[u8]]) -> Self {
        let shape = Shape { key_len: key.len() as u32, is_present: true };
        let parts = || std::iter::once(&key).chain(value);
        let zeros = std::iter::repeat_n(0, parts().map(|part| part.len()).sum());
        let mut row = ThinArc::from_header_and_iter(shape, zeros);
        row.with_arc_mut(|row| {
            let mut rest = Arc::get_mut(row).expect("the row is new").slice_mut();
            for part in parts() {
                rest.split_off_mut(..part.len()).expect("it was measured").copy_from_slice(part);
            }
        });
        Self(row)
    }

    /// The absence of a row.
    pub fn absent(key: &[u8]) -> Self {
        let shape = Shape { key_len: key.len() as u32, is_present: false };
        Self(ThinArc::from_header_and_slice(shape, key))
    }

    /// Whether there is a row.
    pub fn is_present(&self) -> bool {
        self.0.header.header.is_present
    }

    /// The row, if there is one.
    pub fn present(self) -> Option<Self> {
        self.is_present().then_some(self)
    }

    /// The row's key.
    pub fn key(&self) -> &[u8] {
        &self.0.slice[..self.key_len()]
    }

    /// The row's value; empty if there is no row.
    pub fn value(&self) -> &[u8] {
        &self.0.slice[self.key_len()..]
    }

    /// Whether it has the key that is looked for, as its hash has suggested. A search of a page would wait for one part
    /// of it after the other, so all of it is asked for: the first half, which nearly all have, before its length is known.
    #[inline]
    pub fn is_wanted(&self, column: Column, key: &[u8]) -> bool {
        if column == Column::Pages {
            self.prefetch(PAGE_BYTES / 2);
            self.prefetch_part(
                PAGE_BYTES / 2 + LINE_BYTES,
                self.0.slice.len().min(PAGE_BYTES) + LINE_BYTES,
            );
        }
        self.key() == key
    }

    fn key_len(&self) -> usize {
        self.0.header.header.key_len as usize
    }

    /// Replaces a number within the value, and returns the old one: in a copy, if anybody else has the row.
    pub fn renumber(&mut self, at: usize, new: [u8; 8]) -> [u8; 8] {
        if ThinArc::strong_count(&self.0) > 1 {
            *self = Self::new(&self.0.slice, self.key_len());
        }
        let at = self.key_len() + at;
        self.0.with_arc_mut(|row| {
            let bytes = Arc::get_mut(row).expect("nobody else has it").slice_mut();
            std::mem::replace(bytes[at..].first_chunk_mut().expect("it is in the value"), new)
        })
    }

    /// Has the processor fetch about so many bytes of it, which may be more than it has.
    #[inline]
    pub fn prefetch(&self, bytes: usize) {
        self.prefetch_part(0, bytes);
    }

    #[inline]
    fn prefetch_part(&self, from: usize, to: usize) {
        let lines = from / LINE_BYTES..to / LINE_BYTES + 1;
        lines.for_each(|line| prefetch(self.0.heap_ptr().wrapping_byte_add(line * LINE_BYTES)));
    }

    /// The value from `offset` on, copied if short.
    pub fn value_from(&self, offset: usize) -> Bytes {
        let start = self.key_len() + offset;
        if self.0.slice.len() - start < SHARED_BYTES_MIN {
            return Bytes::copy_from_slice(&self.0.slice[start..]);
        }
        self.share().slice(start..)
    }

    /// Part of this row, to be kept: copied if short.
    pub fn slice(&self, part: &[u8]) -> Bytes {
        match part.len() {
            ..SHARED_BYTES_MIN => Bytes::copy_from_slice(part),
            _ => self.share().slice_ref(part),
        }
    }

    /// The whole row, to hand out references into it.
    pub fn share(&self) -> Bytes {
        Bytes::from_owner(Shared(self.clone()))
    }

    /// Bytes this row takes in memory, with its place in a table.
    pub fn charge(&self) -> usize {
        self.0.slice.len() + 80
    }
}

/// Order and equality are those of the keys: in a sorted set of rows, one key has one row.
impl Ord for Row {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(other.key())
    }
}

impl Borrow<[u8]> for Row {
    fn borrow(&self) -> &[u8] {
        self.key()
    }
}

impl PartialOrd for Row {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Row {}

/// The owner behind a value that was handed out without a copy.
struct Shared(Row);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0.0.slice
    }
}

/// Hash of a row key, for every table in memory.
#[inline]
pub(crate) fn hash(row_key: &[u8]) -> u64 {
    xxh3_64(row_key)
}

/// Has the processor fetch what is at an address, without waiting for it. A miss of its caches takes as long as
/// several hundred instructions, and many at the same time take little longer than one.
#[inline]
pub(crate) fn prefetch<T>(address: *const T) {
    branches::prefetch_read_data::<T, 0>(address);
}
