//! How a page has changed, as RocksDB keeps it.
//!
//! Random writes to a large collection change one element of many pages. Written whole, each would be two
//! kilobytes; so a drain writes what has changed, as a merge operand, and RocksDB puts it together with
//! the page when that is read or compacted.
//!
//! Invariants
//! * Operands are merged in the order in which they were written, each onto the very page from which it was
//!   made: nothing else writes rows of pages.
//! * Merging never fails, for then RocksDB would stop for good. What cannot be merged becomes an empty row,
//!   which whoever reads it reports as damage.

use std::cmp::Ordering;
use std::ops::Range;

use rocksdb::MergeOperands;

use super::page::{self, Page};

/// A page is written whole if its changes take more than this part of it.
const WORTH_IT: usize = 3;

/// What leads from one page to another, if that is much shorter than the other.
pub(crate) fn edits(from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
    let (old, new) = (Page::new(from), Page::new(to));
    let mut edits = Vec::new();
    for (gone, come) in differences(&old, &new) {
        edits.extend_from_slice(&(come.start as u16).to_be_bytes());
        edits.extend_from_slice(&(gone as u16).to_be_bytes());
        let come = page::join(&[(new, come)]);
        edits.extend_from_slice(&(come.len() as u32).to_be_bytes());
        edits.extend_from_slice(&come);
        if edits.len() > to.len() / WORTH_IT {
            return None;
        }
    }
    Some(edits)
}

/// How many old elements have gone, and which new ones stand in their place, from the first place to the last. Keys
/// tell which came and which went; lists have none, and change at their ends.
fn differences(old: &Page<'_>, new: &Page<'_>) -> Vec<(usize, Range<usize>)> {
    let is_same = |back: &usize| {
        let at = old.len - back;
        old.key(at).is_empty() && old.body(at) == new.body(new.len - back)
    };
    let behind = (1..=old.len.min(new.len)).take_while(is_same).count();
    let (mut olds, mut news) = (0..old.len - behind, 0..new.len - behind);
    let mut found: Vec<(usize, Range<usize>)> = Vec::new();
    loop {
        let same = old.same_as(&olds, &(*new, news.clone()));
        let (from, to) = (olds.start + same, news.start + same);
        (olds.start, news.start) = (from, to);
        let order = match (olds.is_empty(), news.is_empty()) {
            (true, true) => return found,
            (false, true) => Ordering::Less,
            (true, false) => Ordering::Greater,
            _ => old.key(from).cmp(new.key(to)),
        };
        olds.start += usize::from(order.is_le());
        news.start += usize::from(order.is_ge());
        let (gone, come) = found.pop_if(|(_, come)| come.end == to).unwrap_or((0, to..to));
        found.push((gone + olds.start - from, come.start..news.start));
    }
}

/// Puts a page and what was written of its changes together.
pub(crate) fn merge(_: &[u8], page: Option<&[u8]>, edits: &MergeOperands) -> Option<Vec<u8>> {
    let page = page.filter(|page| Page::checked(page).is_some());
    let merged = page.and_then(|page| edits.iter().try_fold(page.to_vec(), apply));
    Some(merged.unwrap_or_default())
}

/// Puts changes together of which the page is elsewhere.
pub(crate) fn join_edits(_: &[u8], _: Option<&[u8]>, edits: &MergeOperands) -> Option<Vec<u8>> {
    Some(edits.iter().collect::<Vec<_>>().concat())
}

fn apply(mut page: Vec<u8>, mut edits: &[u8]) -> Option<Vec<u8>> {
    while let Some((head, rest)) = edits.split_first_chunk::<8>() {
        let [a, b, c, d, len @ ..] = *head;
        let (at, gone) =
            (u16::from_be_bytes([a, b]).into(), usize::from(u16::from_be_bytes([c, d])));
        let (come, rest) = rest.split_at_checked(u32::from_be_bytes(len) as usize)?;
        splice(&mut page, at..at + gone, Page::checked(come)?)?;
        edits = rest;
    }
    edits.is_empty().then_some(page)
}

/// Most changes are counts in inner pages, which stay as long as they are.
fn splice(page: &mut Vec<u8>, gone: Range<usize>, come: Page<'_>) -> Option<()> {
    let old = Page::new(page);
    u16::try_from(old.len.checked_sub(gone.end)? + gone.start + come.len).ok()?;
    if (gone.len(), come.len) == (1, 1) && old.body(gone.start).len() == come.body(0).len() {
        let end = old.end_of(gone.start);
        page[end - come.body(0).len()..end].copy_from_slice(come.body(0));
    } else {
        *page = page::join(&[(old, 0..gone.start), (come, 0..come.len), (old, gone.end..old.len)]);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn page(elements: &[u8]) -> Vec<u8> {
        page::of(elements.iter().map(|element| (&b"key"[..], std::slice::from_ref(element))))
    }

    proptest! {
        #[test]
        fn edits_lead_from_one_page_to_the_next(
            mut elements in prop::collection::vec(0..4_u8, 0..60),
            changes in prop::collection::vec((0..60_usize, 0..3_usize, 0..4_u8), 0..4),
        ) {
            let old = page(&elements);
            for (at, change, element) in changes {
                let at = at.min(elements.len());
                match change {
                    0 => elements.insert(at, element),
                    1 if at < elements.len() => elements[at] = element,
                    _ => elements.truncate(at),
                }
            }
            let new = page(&elements);
            if let Some(edits) = edits(&old, &new) {
                prop_assert_eq!(apply(old, &edits), Some(new));
            }
        }

        #[test]
        fn keys_that_come_and_go_here_and_there_are_short_edits(
            old in prop::collection::vec(any::<u8>(), 300).prop_map(BTreeSet::from_iter),
            changed in prop::collection::btree_set(any::<u8>(), 0..8),
        ) {
            let keyed = |keys: Vec<&u8>| {
                page::of(keys.into_iter().map(|key| (std::slice::from_ref(key), &b"value"[..])))
            };
            let new = keyed(old.symmetric_difference(&changed).collect());
            let old = keyed(old.iter().collect());
            let edits = edits(&old, &new).expect("they are short");
            prop_assert_eq!(apply(old, &edits), Some(new));
        }

        #[test]
        fn no_bytes_make_merging_fail(edits in prop::collection::vec(0..9_u8, 0..40)) {
            let _ = apply(page(&[1, 2, 3]), &edits);
        }
    }

    #[test]
    fn one_element_of_many_is_a_short_edit() {
        let mut elements = [7; 200];
        let old = page(&elements);
        elements[100] = 8;
        assert!(edits(&old, &page(&elements)).is_some_and(|edits| edits.len() < 20));
        assert_eq!(edits(&old, &page(&[9; 200])), None);
    }
}
