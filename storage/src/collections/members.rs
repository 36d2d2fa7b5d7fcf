//! Elements that are found by name: fields of hashes, members of sets. Those of a small collection stay
//! in the order in which they came, a set of integers is in their order, and a large collection is in
//! the order of hashes, as Redis has it.

use std::ops::ControlFlow;

use bytes::{Buf, Bytes};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::batch::Keys;
use super::collection::{Collection, Open};
use super::cost;
use super::page::{Key, key_with};
use super::tree::{Pages, Place};
use crate::error::Result;
use crate::header::{Encoding, integer};
use crate::view::View;

/// Bytes of a hash at the beginning of a key: enough to spread the names, which follow.
pub(super) const HASH_BYTES: usize = 4;

/// The key of a name in a large collection.
pub(super) fn hashed(pages: &dyn Pages, name: &[u8]) -> Key {
    key_with(&hash_of(pages, name), name)
}

/// The prefix of that key.
pub(super) fn hash_of(pages: &dyn Pages, name: &[u8]) -> [u8; HASH_BYTES] {
    ((xxh3_64_with_seed(name, pages.hash_seed()) >> 32) as u32).to_be_bytes()
}

/// The keys of names for a batch, tagged with their positions.
pub(super) fn hashed_keys(
    pages: &dyn Pages,
    names: impl IntoIterator<Item: AsRef<[u8]>>,
) -> Result<Keys> {
    let mut keys = Keys::default();
    for (position, name) in names.into_iter().enumerate() {
        keys.push(pages.steps(), &hash_of(pages, name.as_ref()), name.as_ref(), position)?;
    }
    Ok(keys)
}

/// The key of an integer in a set of them.
pub(super) fn ordered(number: i64) -> [u8; 8] {
    (number as u64 ^ 1 << 63).to_be_bytes()
}

impl View<'_> {
    /// The positions of fields or members in the order in which a large collection stores them, if there are enough
    /// for lookups in that order to be faster.
    #[doc(hidden)]
    pub fn lookup_order(&self, names: &[Bytes]) -> Result<Option<Vec<usize>>> {
        const NAMES_MIN: usize = 512;
        let (steps, count) = (self.steps(), names.len() as u64);
        if names.len() < NAMES_MIN || !steps.is_calibrated() {
            return Ok(None);
        }
        let bytes: u64 = names.iter().map(|name| name.len() as u64).sum();
        steps.spend(cost::NAME_SORTED * count + crate::steps::read(bytes))?;
        steps.reserve(cost::HANDLE_BYTES * count)?;
        let mut order: Vec<usize> = (0..names.len()).collect();
        order.sort_by_cached_key(|at| u32::from_be_bytes(hash_of(self, &names[*at])));
        Ok(Some(order))
    }
}

impl Collection {
    /// Looks for an element by its name.
    pub fn find_name(&self, pages: &dyn Pages, name: &[u8]) -> Result<Place> {
        match self.encoding {
            Encoding::Hashtable => self.find(pages, &hashed(pages, name)),
            Encoding::Intset => match integer(name) {
                Some(number) => self.find(pages, &ordered(number)),
                None => self.search(pages, |_| false),
            },
            _ => self.search(pages, |key| key == name),
        }
    }

    /// The name in the key of an element.
    pub fn name_in(&self, mut key: Bytes) -> Bytes {
        match self.encoding {
            Encoding::Hashtable => {
                key.advance(HASH_BYTES);
                key
            }
            Encoding::Intset => {
                let number = key.as_ref().try_into().map_or(0, u64::from_be_bytes) ^ 1 << 63;
                (number as i64).to_string().into()
            }
            _ => key,
        }
    }

    /// Calls `f` with names and values until there are `count`, and returns the next cursor; both the
    /// first and the last are 0. A cursor is the hash of the next name: names of one hash are never
    /// parted, and whoever is there from the first call to the last is returned. A small collection is
    /// returned as a whole.
    pub fn scan(
        &self,
        pages: &dyn Pages,
        cursor: u64,
        count: usize,
        mut f: impl FnMut(Bytes, Bytes),
    ) -> Result<u64> {
        if self.encoding != Encoding::Hashtable {
            self.walk(pages, 0..self.len, |key, value| {
                f(self.name_in(key), value);
                ControlFlow::Continue(())
            })?;
            return Ok(0);
        }
        let Some(hash) = hash_at(cursor) else { return Ok(0) };
        let from = self.find(pages, &hash)?.index();
        let mut page = Page::new(count);
        self.walk(pages, from..self.len, |key, value| page.take(key, value, &mut f))?;
        Ok(page.next)
    }

    /// As [`Collection::scan`], through the members of a large sorted set and their scores.
    pub fn scan_scores(
        &self,
        pages: &dyn Pages,
        cursor: u64,
        count: usize,
        mut f: impl FnMut(Bytes, Bytes),
    ) -> Result<u64> {
        let Some(hash) = hash_at(cursor) else { return Ok(0) };
        let from = self.find_score(pages, &hash)?.index();
        let mut page = Page::new(count);
        self.walk_scores(pages, from, |key, value| page.take(key, value, &mut f))?;
        Ok(page.next)
    }
}

fn hash_at(cursor: u64) -> Option<[u8; HASH_BYTES]> {
    u32::try_from(cursor).ok().map(u32::to_be_bytes)
}

/// What one call of a scan returns.
struct Page {
    left: usize,
    last: Option<u32>,
    next: u64,
}

impl Page {
    fn new(count: usize) -> Self {
        Self { left: count.max(1), last: None, next: 0 }
    }

    fn take(
        &mut self,
        mut key: Bytes,
        value: Bytes,
        f: &mut impl FnMut(Bytes, Bytes),
    ) -> ControlFlow<()> {
        let hash = key.first_chunk().map(|hash| u32::from_be_bytes(*hash));
        if self.left == 0 && hash != self.last {
            self.next = hash.unwrap_or_default().into();
            return ControlFlow::Break(());
        }
        self.last = hash;
        self.left = self.left.saturating_sub(1);
        key.advance(HASH_BYTES);
        f(key, value);
        ControlFlow::Continue(())
    }
}

impl Open<'_, '_> {
    /// Becomes large: in the order of hashes from now on.
    pub fn hash_names(&mut self) -> Result<()> {
        let now = self.now();
        let mut elements = Vec::with_capacity(now.len as usize);
        now.walk(self.pages(), 0..now.len, |key, value| {
            elements.push((now.name_in(key), value));
            ControlFlow::Continue(())
        })?;
        self.become_hashed(elements.iter().map(|(name, value)| (&name[..], &value[..])))
    }

    /// Begins anew as a large collection of these names and their values.
    pub fn become_hashed<'e>(
        &mut self,
        elements: impl Iterator<Item = (&'e [u8], &'e [u8])>,
    ) -> Result<()> {
        let pages = self.pages();
        if pages.steps().is_calibrated() {
            let mut values = Vec::new();
            let names = elements.inspect(|(_, value)| values.push(*value)).map(|(name, _)| name);
            let keys = hashed_keys(pages, names)?;
            pages.steps().reserve(cost::SLICE_BYTES * values.len() as u64)?;
            return self.load(Encoding::Hashtable, keys, &values);
        }
        let mut elements: Vec<_> =
            elements.map(|(name, value)| (hashed(pages, name), value)).collect();
        elements.sort_unstable();
        elements.dedup_by(|one, other| one.0 == other.0);
        let elements: Vec<_> = elements.iter().map(|(key, value)| (&key[..], *value)).collect();
        self.become_large(Encoding::Hashtable, &elements, None)
    }
}
