//! A small page cache for one snapshot read, which cannot use the row cache of the current state.
//!
//! A page is admitted on its second read, so a sequential walk keeps only inner pages.

use std::collections::HashMap;

use super::PAGE_BYTES;
use crate::error::Result;
use crate::layout::Home;
use crate::row::Row;

/// The cache is direct-mapped, and holds at most this many pages of ordinary size.
const SLOTS: u64 = 1024;

#[derive(Default)]
pub(crate) struct RecentPages(HashMap<u64, Slot>);

#[derive(Default)]
struct Slot {
    page: Option<((Home, u64), Row)>,
    last_miss: Option<(Home, u64)>,
}

impl RecentPages {
    /// Returns a page from the cache, or else from `read`.
    pub fn get(
        &mut self,
        home: &Home,
        id: u64,
        read: impl FnOnce() -> Result<Option<Row>>,
    ) -> Result<Option<Row>> {
        // The odd factor separates the equal page numbers of different collections.
        let number = home.generation.wrapping_mul(633).wrapping_add(id) % SLOTS;
        let (slot, wanted) = (self.0.entry(number).or_default(), (*home, id));
        if let Some((_, row)) = slot.page.as_ref().filter(|(cached, _)| *cached == wanted) {
            return Ok(Some(row.clone()));
        }
        let Some(row) = read()? else { return Ok(None) };
        if slot.last_miss.replace(wanted) == Some(wanted) && row.value().len() <= 2 * PAGE_BYTES {
            slot.page = Some((wanted, row.clone()));
        }
        Ok(Some(row))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_neither_fills_the_cache_nor_evicts_the_root() {
        let (mut pages, mut reads) = (RecentPages::default(), 0);
        let home = Home { slot: 0, space: 0, generation: 7 };
        for id in (1..=3 * SLOTS).flat_map(|leaf| [0, leaf]) {
            let row = pages.get(&home, id, || {
                reads += 1;
                Ok(Some(Row::of(b"", &id.to_be_bytes())))
            });
            assert_eq!(row.unwrap().unwrap().value(), id.to_be_bytes());
        }
        assert_eq!(reads, 2 + 3 * SLOTS);
        assert_eq!(pages.0.values().filter(|slot| slot.page.is_some()).count(), 1);
    }
}
