//! Rows that are about to be looked up are fetched into the processor's cache together.
//!
//! To find a row means to wait for memory two or three times, one after the other, and that takes longer than all else
//! that a SET or a GET does. Many such waits take little longer than one if they begin together. So the places of several
//! keys in all tables are asked for first, and then the rows that these places name (Chen and others, "Improving hash join
//! performance through prefetching", 2004). [`crate::ahead`] does the same for files.
//!
//! Invariants
//! * No answer depends on it, and nothing is counted or charged.

use smallvec::SmallVec;

use crate::layout::RowKey;
use crate::row::{Column, LINE_BYTES, hash};
use crate::table::part_of;
use crate::view::View;

/// So many keys are worth being fetched together: more of them would push each other out.
pub const PREFETCHED_MAX: usize = 16;
/// A longer key takes more time to be hashed twice than is saved.
const KEY_BYTES_MAX: usize = 100;
/// Key, header and a short value.
pub(crate) const ROW_BYTES: usize = 2 * LINE_BYTES;

impl View<'_> {
    /// Has the processor fetch the rows of up to [`PREFETCHED_MAX`] keys.
    pub fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let Some(space) = self.space() else { return };
        let (published, owner) = (self.layers().1, self.core.usual_owner(Column::Meta));
        let (mut places, mut last) = (SmallVec::<[_; PREFETCHED_MAX]>::new(), None);
        let is_worth_it =
            |key: &&'k [u8]| key.len() <= KEY_BYTES_MAX && last.replace(*key) != Some(key);
        for key in keys.take(PREFETCHED_MAX).filter(is_worth_it) {
            let meta = RowKey::meta(space, key);
            let (hash, part) = (hash(meta.bytes()), part_of(meta.bytes()));
            self.core.usage.prefetch(hash);
            published.filter.prefetch(hash);
            published.layers().for_each(|dirty| dirty.meta.prefetch(hash, part));
            self.core.cache.prefetch(owner, hash);
            places.push((hash, part));
        }
        for (hash, part) in places.into_iter().filter(|(hash, _)| !published.filter.lacks(*hash)) {
            match published.layers().find_map(|dirty| dirty.meta.guess(hash, part)) {
                Some(row) => row.prefetch(ROW_BYTES),
                None => self.core.cache.prefetch_row(owner, hash, ROW_BYTES),
            }
        }
    }
}
