//! Lists: strings by their place.

use std::borrow::Cow;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::batch::{BATCH_MIN, Removal, Targets};
use super::collection::{Collection, Open};
use super::cost;
use super::tree::Pages;
use crate::error::Result;
use crate::header::{Encoding, Kind};
use crate::txn::Txn;
use crate::view::View;

/// A trimmed list of up to this size is rewritten, which also lets it become small again.
const REWRITTEN_BYTES: u64 = 256 << 10;

/// A list to read from; without elements, if there is none.
pub struct List<'v> {
    pages: &'v dyn Pages,
    now: Cow<'v, Collection>,
}

/// A list that a transaction changes. What has changed is written when it is dropped; a list without
/// elements is then no key any more.
pub struct ListMut<'t, 's>(Open<'t, 's>);

impl View<'_> {
    /// The list under a key.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn list(&self, key: &[u8]) -> Result<List<'_>> {
        Ok(List { pages: self, now: Cow::Owned(self.collection(key, Kind::List)?) })
    }
}

impl<'s> Txn<'s> {
    /// The list under a key, to change it.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn list(&mut self, key: &[u8]) -> Result<ListMut<'_, 's>> {
        Open::new(self, key, Kind::List).map(ListMut)
    }
}

impl List<'_> {
    /// How many elements there are.
    pub fn len(&self) -> u64 {
        self.now.len
    }

    /// Whether there is no such list.
    pub fn is_empty(&self) -> bool {
        self.now.len == 0
    }

    /// The element at an index.
    pub fn get(&self, index: u64) -> Result<Option<Bytes>> {
        Ok(self.now.at(self.pages, index)?.kept_value())
    }

    /// Calls `f` with the elements of a range of indexes in order, until it breaks.
    pub fn for_each(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.now.walk(self.pages, range, |_, value| f(value))
    }

    /// As [`List::for_each`], and faster, for whoever keeps nothing.
    pub fn visit(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> Result<()> {
        self.now.visit(self.pages, range, |_, value| f(value))
    }

    /// Calls `f` with the indexes in a range at which `element` occurs, until it breaks. The range must exist.
    /// Memory is reserved for those indexes, not for the elements that are compared.
    #[doc(hidden)]
    pub fn find(
        &self,
        element: &[u8],
        range: Range<u64>,
        is_backwards: bool,
        mut f: impl FnMut(u64) -> ControlFlow<()>,
    ) -> Result<()> {
        let (steps, mut indexes) = (self.pages.steps(), range.clone());
        let compare = |_: &[u8], value: &[u8]| {
            steps.release(value.len() as u64);
            let index = if is_backwards { indexes.next_back() } else { indexes.next() };
            match index.filter(|_| value == element) {
                Some(index) if steps.reserve(size_of::<u64>() as u64).is_ok() => f(index),
                _ => ControlFlow::Continue(()),
            }
        };
        match is_backwards {
            true => self.now.visit_back(self.pages, range, compare)?,
            false => self.now.visit(self.pages, range, compare)?,
        }
        steps.check()
    }

    /// As [`List::for_each`], from the last one to the first.
    pub fn for_each_back(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.now.walk_back(self.pages, range, |_, value| f(value))
    }
}

impl ListMut<'_, '_> {
    /// The list as it is now.
    pub fn read(&self) -> List<'_> {
        List { pages: self.0.pages(), now: Cow::Borrowed(self.0.now()) }
    }

    /// Puts elements before the one at an index; behind all, if that is the length.
    pub fn insert<E: AsRef<[u8]>>(&mut self, index: u64, elements: &[E]) -> Result<()> {
        self.grow(elements.len(), elements.iter().map(|element| element.as_ref().len()).sum())?;
        if let [only] = elements {
            let mut place = self.0.now().at(self.0.pages(), index)?;
            place.is_there = false;
            return self.0.replace(place, Some((b"", only.as_ref())));
        }
        self.0.txn.steps().reserve(2 * cost::SLICE_BYTES * elements.len() as u64)?;
        let elements: Vec<_> = elements.iter().map(|value| (&b""[..], value.as_ref())).collect();
        self.0.insert(index, &elements)
    }

    /// Puts another element in the place of the one at an index, which must be there.
    pub fn replace(&mut self, index: u64, element: &[u8]) -> Result<()> {
        self.grow(0, element.len())?;
        let place = self.0.now().at(self.0.pages(), index)?;
        self.0.replace(place, Some((b"", element)))?;
        self.shrink()
    }

    /// Removes the element at an index, and returns it.
    pub fn take(&mut self, index: u64) -> Result<Option<Bytes>> {
        let place = self.0.now().at(self.0.pages(), index)?;
        let element = place.kept_value();
        if element.is_some() {
            self.0.replace(place, None)?;
            self.shrink()?;
        }
        Ok(element)
    }

    /// Removes the elements of a range of indexes, all of which must be there.
    pub fn remove(&mut self, range: Range<u64>) -> Result<()> {
        match range.end.saturating_sub(range.start) {
            0 => Ok(()),
            1 => self.take(range.start).map(drop),
            _ => {
                self.0.splice(range, &[])?;
                self.shrink()
            }
        }
    }

    /// Removes the elements at strictly ascending indexes, all of which must exist.
    #[doc(hidden)]
    pub fn remove_indexes(&mut self, indexes: &[u64]) -> Result<()> {
        let runs = || indexes.chunk_by(|before, after| after - before == 1);
        if self.0.is_batch(runs().count()) {
            self.0.update(Targets::Indexes(indexes), &mut |_| Ok(Removal::Remove))?;
            return self.shrink();
        }
        let is_scattered = self.0.txn.steps().is_calibrated() && runs().count() >= BATCH_MIN;
        if let Some(page) = self.0.now().inline().filter(|_| is_scattered).cloned() {
            let stays = |(index, _): &(u64, _)| indexes.binary_search(index).is_err();
            let kept: Vec<_> = (0..).zip(page.elements()).filter(stays).map(|it| it.1).collect();
            return self.0.splice(0..self.0.now().len, &kept);
        }
        runs().rev().try_for_each(|run| self.remove(run[0]..run[run.len() - 1] + 1))
    }

    /// Removes all elements but those of a range, all of which must be there.
    pub fn keep(&mut self, range: Range<u64>) -> Result<()> {
        let len = self.0.now().len;
        let Some(kept) = self.worth_rewriting(range.clone())? else {
            self.remove(range.end..len)?;
            return self.remove(0..range.start);
        };
        self.0.become_small(Encoding::Listpack, &[])?;
        self.0.touch();
        self.insert(0, &kept)
    }

    /// The elements of a range, if writing them as a new list is cheaper than removing the pages of all others.
    fn worth_rewriting(&self, range: Range<u64>) -> Result<Option<Vec<Bytes>>> {
        let (len, count) = (self.0.now().len, range.end - range.start);
        let bytes_max = self.0.txn.steps().rate(u64::MAX, REWRITTEN_BYTES + len);
        let (mut kept, mut bytes) = (Vec::new(), cost::HANDLE_BYTES * count);
        if count >= len / 2 || bytes > bytes_max {
            return Ok(None);
        }
        self.read().for_each(range, |element| {
            bytes += element.len() as u64;
            kept.push(element);
            if bytes > bytes_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok((bytes <= bytes_max).then_some(kept))
    }

    /// Makes the list large if so many elements more, or bytes, would not fit into a small one.
    fn grow(&mut self, elements: usize, bytes: usize) -> Result<()> {
        let Some(page) = self.0.now().inline() else { return Ok(()) };
        let limits = self.0.pages().limits();
        if limits.allow_list(page.page().len + elements, page.bytes().len() + bytes) {
            return Ok(());
        }
        let page = page.clone();
        self.0.become_large(Encoding::Quicklist, &page.elements(), None)
    }

    /// Makes a list small that has shrunk to half of what is allowed.
    fn shrink(&mut self) -> Result<()> {
        let Some(page) = self.0.now().last_page(self.0.pages())? else { return Ok(()) };
        if self.0.pages().limits().allow_list(2 * page.page().len, 2 * page.bytes().len()) {
            self.0.become_small(Encoding::Listpack, &page.elements())?;
        }
        Ok(())
    }
}
