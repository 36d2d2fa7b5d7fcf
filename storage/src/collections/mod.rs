//! Lists, hashes, sets, sorted sets and streams: one structure under all of them.
//!
//! A collection is a sequence of elements, each with a key and a value ([`page`]). A small one lies in
//! one page behind the header of its key, a large one in a [`tree`] of pages. Both are found by key and
//! by index, so no command has to go through a large collection to find one element.
//!
//! ```text
//! list         key: none              value: the element
//! hash, set    key: name              value: that of a field, or none
//!   intset     key: 8 bytes in the order of numbers
//!   hashtable  key: 4 bytes of a hash, name
//! sorted set   key: 8 bytes in the order of scores, member
//!   skiplist   and a second tree: 4 bytes of a hash, member → score
//! stream       key: id                value: fields and values
//! ```
//! A hash whose fields have deadlines has a sorted set of them beside it ([`field_deadlines`]), and a stream its
//! groups ([`stream`]).
//!
//! Invariants
//! * What is answered, and in which order, follows from the log alone. Whether a collection is small is
//!   part of the replicated state ([`crate::Encoding`]); once it is large, it stays so. Lists may go back,
//!   since that shows nowhere but there.

mod batch;
mod collection;
mod cost;
pub(crate) mod document;
mod edits;
mod field_deadlines;
mod hash;
mod list;
mod members;
mod page;
mod recent;
mod set;
mod sorted_set;
mod stream;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
mod tests;
mod tree;
mod writer;

use std::ops::Range;

pub(crate) use collection::Collection;
pub(crate) use edits::{edits, join_edits, merge};
pub use hash::{FieldEdit, FieldState, Hash, HashMut};
pub use list::{List, ListMut};
pub(crate) use page::{PAGE_BYTES, common_prefix};
pub(crate) use recent::RecentPages;
pub use set::{Set, SetMut};
pub use sorted_set::{SortedSet, SortedSetMut};
pub use stream::{
    Consumer, Fields, Group, Idempotency, Pending, Stream, StreamFacts, StreamId, StreamMut,
};
pub(crate) use tree::Pages;

use crate::ahead::Lookup;
use crate::error::{Result, damaged};
use crate::header::{Entry, Kind};
use crate::layout::Home;
use crate::row::Row;
use crate::steps::{RowId, Steps};
use crate::view::View;

/// Looks for a key, and for a field or member there as if to change it: [`crate::ahead`] is about what that
/// leaves in memory.
pub(crate) fn look_up(view: &View<'_>, Lookup { key, name, score, .. }: &Lookup<'_>) -> Result<()> {
    let Some((row, entry)) = view.entry(key)? else { return Ok(()) };
    let Some(name) = name else { return Ok(()) };
    match entry.header.kind {
        Kind::SortedSet => {
            let now = Collection::decode(&row, &entry)?;
            let old = SortedSet::of(view, now.clone()).score(name)?;
            for score in old.into_iter().chain(*score) {
                now.find(view, &sorted_set::key_of(score, name))?;
            }
        }
        Kind::Hash | Kind::Set => {
            Collection::decode(&row, &entry)?.find_name(view, name)?;
        }
        _ => {}
    }
    Ok(())
}

/// A page that another one or a header refers to, which must be there. One with a long element costs more.
#[inline]
pub(crate) fn whole_page(row: Option<Row>, steps: &Steps, home: &Home, id: u64) -> Result<Row> {
    let missing = || format!("page {id} of generation {} is missing", home.generation);
    let row = row.filter(|row| !row.value().is_empty());
    let row = row.ok_or_else(|| damaged("collection", missing()))?;
    steps.pay_for(|| RowId::Page(home.generation, id))?;
    // The page must fit into memory, but only what a caller keeps of it stays charged.
    let excess = row.value().len().saturating_sub(page::PAGE_BYTES) as u64;
    steps.hold(excess)?;
    steps.release(excess);
    Ok(row)
}

/// All pages of a stream that has had so few that to delete them is less work than to leave that to [`crate::dead`].
/// Other collections that short have none.
pub(crate) fn pages_of_short_stream(row: &Row, entry: &Entry) -> Option<Range<u64>> {
    const PAGES_MAX: u64 = 3;
    let stream =
        (entry.header.kind == Kind::Stream).then(|| Collection::decode(row, entry))?.ok()?;
    (stream.next_page <= PAGES_MAX).then_some(0..stream.next_page)
}
