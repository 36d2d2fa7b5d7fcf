//! A collection that is open for changes, and how it is written back.

use std::ops::Range;

use super::{Collection, Deadlines};
use crate::collections::batch::{BATCH_MIN, Decide, Edit, Keys, Removal, Targets};
use crate::collections::cost;
use crate::collections::page::{self, Page};
use crate::collections::stream::Parts;
use crate::collections::tree::{Leaf, Place, Tree};
use crate::collections::writer::Writer;
use crate::error::{Error, Result};
use crate::header::{Encoding, Entry, FieldDeadlines, Header, Kind};
use crate::layout::Home;
use crate::steps;
use crate::txn::{Found, Txn};

/// So many elements are added in one go.
const ELEMENTS_AT_ONCE: usize = 1000;

/// A collection that a transaction changes. What has changed is written when it is dropped: then a
/// collection without elements is no key any more.
pub(crate) struct Open<'t, 's> {
    pub txn: &'t mut Txn<'s>,
    pub found: Found,
    kind: Kind,
    now: Collection,
    has_changed: bool,
    /// Whoever watches the key is not told of the changes so far.
    keeps_version: bool,
}

impl<'t, 's> Open<'t, 's> {
    /// Finds a collection, or begins a new one.
    pub fn new(txn: &'t mut Txn<'s>, key: &[u8], kind: Kind) -> Result<Self> {
        let found = txn.find(txn.db(), key)?;
        let now = match &found.old {
            None => Collection::empty(Encoding::Listpack),
            Some((row, entry)) if entry.header.kind == kind => Collection::decode(row, entry)?,
            Some(_) => return Err(Error::WrongType),
        };
        Ok(Self { txn, found, kind, now, has_changed: false, keeps_version: true })
    }

    /// The collection as it is now.
    pub fn now(&self) -> &Collection {
        &self.now
    }

    /// Where its pages are to be found.
    pub fn pages(&self) -> &Txn<'s> {
        self.txn
    }

    /// Puts elements in the place of a range of those there are. Those go by whole pages, and are charged so.
    pub fn splice(&mut self, range: Range<u64>, new: &[(&[u8], &[u8])]) -> Result<()> {
        self.spend_on_change(new.len() as u64, new)?;
        let new_page = page::of(new.iter().copied());
        let new_page = Page::new(&new_page);
        let Collection { elements, next_page: next, home, len, .. } = &mut self.now;
        match elements {
            Tree::Inline(leaf) => *leaf = leaf.splice(&range, new_page),
            rows => {
                let mut writer = Writer { txn: self.txn, home: *home, next };
                writer.splice(rows, *len, range.clone(), new_page)?;
            }
        }
        *len = *len - (range.end - range.start) + new.len() as u64;
        self.touch();
        Ok(())
    }

    /// Puts any number of elements before the one at an index.
    pub fn insert(&mut self, index: u64, elements: &[(&[u8], &[u8])]) -> Result<()> {
        let mut at = index;
        for elements in elements.chunks(ELEMENTS_AT_ONCE) {
            self.splice(at..at, elements)?;
            at += elements.len() as u64;
        }
        Ok(())
    }

    /// Puts an element in the place of one that was found, or where it would be; or nothing.
    pub fn replace(&mut self, place: Place, new: Option<(&[u8], &[u8])>) -> Result<()> {
        self.spend_on_change(1, new.as_slice())?;
        let (new_page, old) = (page::of(new), u64::from(place.is_there));
        let Collection { elements, next_page: next, home, len, .. } = &mut self.now;
        match elements {
            Tree::Inline(leaf) => {
                let at = place.at as u64;
                *leaf = leaf.splice(&(at..at + old), Page::new(&new_page));
            }
            rows => {
                let mut writer = Writer { txn: self.txn, home: *home, next };
                writer.replace(rows, *len, place, Page::new(&new_page))?;
            }
        }
        *len = *len + u64::from(new.is_some()) - old;
        self.touch();
        Ok(())
    }

    /// The same among the scores of a large sorted set, of which there are `len` now.
    pub fn replace_score(
        &mut self,
        len: u64,
        place: Place,
        new: Option<(&[u8], &[u8])>,
    ) -> Result<()> {
        self.spend_on_change(1, new.as_slice())?;
        let new_page = page::of(new);
        let Collection { scores, next_page: next, home, .. } = &mut self.now;
        let scores = scores.as_mut().expect("a large sorted set has it");
        let mut writer = Writer { txn: self.txn, home: *home, next };
        writer.replace(scores, len, place, Page::new(&new_page))
    }

    fn spend_on_change(&self, elements: u64, new: &[(&[u8], &[u8])]) -> Result<()> {
        let bytes: usize = new.iter().map(|(key, value)| key.len() + value.len()).sum();
        // A small collection is written as a whole.
        let pages = self.now.inline().map_or(steps::CHANGE, |leaf| {
            let bytes = leaf.bytes().len() as u64;
            self.txn.steps().rate(steps::written(bytes), cost::small_change(bytes))
        });
        let elements = elements * steps::ELEMENT_PASSED;
        // The new elements are copied before their rows are charged, and they may all share one buffer so far.
        self.txn.steps().reserve(bytes as u64)?;
        self.txn.steps().release(bytes as u64);
        self.txn.steps().spend(pages + elements + steps::written(bytes as u64))
    }

    /// Goes on as another encoding that also lies in the row of the key.
    pub fn become_small(&mut self, encoding: Encoding, elements: &[(&[u8], &[u8])]) -> Result<()> {
        self.spend_on_building(elements)?;
        let page = page::of(elements.iter().copied());
        self.leave();
        self.now = Collection::small(encoding, elements.len() as u64, Leaf::loose(&page));
        Ok(())
    }

    fn spend_on_building(&self, elements: &[(&[u8], &[u8])]) -> Result<()> {
        let bytes: usize = elements.iter().map(|(key, value)| key.len() + value.len()).sum();
        let finding = steps::ELEMENT * elements.len() as u64;
        self.txn.steps().spend(finding + steps::written(bytes as u64))
    }

    /// Gives the elements rows of their own, from now on in the order of their keys; with the scores
    /// by member, if it is a sorted set.
    pub fn become_large(
        &mut self,
        encoding: Encoding,
        elements: &[(&[u8], &[u8])],
        scores: Option<&[(&[u8], &[u8])]>,
    ) -> Result<()> {
        let home = self.txn.new_home(&self.found);
        let now = self.build(encoding, elements, scores, home, 0)?;
        self.leave();
        self.now = now;
        Ok(())
    }

    /// Writes a large collection into a home whose pages from a number on are free.
    fn build(
        &mut self,
        encoding: Encoding,
        elements: &[(&[u8], &[u8])],
        scores: Option<&[(&[u8], &[u8])]>,
        home: Home,
        mut next_page: u64,
    ) -> Result<Collection> {
        self.spend_on_building(elements)?;
        scores.map_or(Ok(()), |scores| self.spend_on_building(scores))?;
        let mut writer = Writer { txn: self.txn, home, next: &mut next_page };
        let mut build = |elements: &[(&[u8], &[u8])]| {
            let pages = elements.chunks(ELEMENTS_AT_ONCE);
            writer.build(pages.map(|elements| page::of(elements.iter().copied())))
        };
        let trees = (build(elements)?, scores.map(build).transpose()?);
        Ok(Collection::of_trees(encoding, elements.len() as u64, trees, home, next_page))
    }

    /// Begins to keep deadlines of fields, with those of a sorted set that there may be already.
    pub fn begin_deadlines(
        &mut self,
        elements: &[(&[u8], &[u8])],
        scores: &[(&[u8], &[u8])],
    ) -> Result<()> {
        let fields = if self.now.inline().is_some() {
            let page = Leaf::loose(&page::of(elements.iter().copied()));
            Collection::small(Encoding::Listpack, elements.len() as u64, page)
        } else {
            let Collection { home, next_page, .. } = self.now;
            self.build(Encoding::Skiplist, elements, Some(scores), home, next_page)?
        };
        self.now.next_page = fields.next_page;
        let ends = FieldDeadlines { first: None, last: None };
        self.now.deadlines = Some(Deadlines { fields, ends }.into());
        Ok(())
    }

    /// Lets `change` work on the deadlines of fields as on any sorted set.
    pub fn change_deadlines(&mut self, change: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let Some(mut deadlines) = self.now.deadlines.take() else { return Ok(()) };
        let changed = self.change_beside(&mut deadlines.fields, change);
        self.now.deadlines = Some(deadlines);
        changed
    }

    /// Lets `change` work on a collection of the same home.
    fn change_beside<T>(
        &mut self,
        beside: &mut Collection,
        change: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        beside.next_page = self.now.next_page;
        std::mem::swap(&mut self.now, beside);
        let changed = change(self);
        std::mem::swap(&mut self.now, beside);
        self.now.next_page = beside.next_page;
        changed
    }

    /// Makes a stream of what was no key.
    pub fn become_stream(&mut self) -> Result<()> {
        self.become_large(Encoding::Stream, &[], None)?;
        self.now.stream = Some(Parts::default().into());
        self.touch();
        Ok(())
    }

    /// What a stream has beside its entries, to change it. Whoever watches the key is not told.
    pub fn stream_parts(&mut self) -> &mut Parts {
        self.has_changed = true;
        self.now.stream.as_mut().expect("it is a stream that is there")
    }

    /// Lets `change` work on the groups of a stream as on any collection. Whoever watches the key is not told.
    pub fn change_groups<T>(&mut self, change: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let keeps_version = self.keeps_version;
        if self.stream_parts().groups.inline().is_some() {
            let Collection { home, next_page, .. } = self.now;
            let groups = self.build(Encoding::Stream, &[], None, home, next_page)?;
            self.now.next_page = groups.next_page;
            self.stream_parts().groups = groups;
        }
        let mut groups =
            std::mem::replace(&mut self.stream_parts().groups, Collection::empty(Encoding::Stream));
        let changed = self.change_beside(&mut groups, change);
        self.stream_parts().groups = groups;
        self.keeps_version = keeps_version;
        changed
    }

    /// Takes note of the first and the last deadline.
    pub fn set_ends(&mut self, ends: FieldDeadlines) {
        if let Some(deadlines) = &mut self.now.deadlines {
            deadlines.ends = ends;
        }
    }

    /// Counts as changed, whatever is done.
    pub fn touch(&mut self) {
        (self.has_changed, self.keeps_version) = (true, false);
    }

    /// Gives up the rows there are.
    fn leave(&mut self) {
        if let Some(home) = self.now.body().home() {
            self.txn.bury(home);
        }
    }
}

/// Batches, for large collections from feature level 5.
impl Open<'_, '_> {
    /// Whether this many edits should be applied as a batch.
    pub fn is_batch(&self, edits: usize) -> bool {
        edits >= BATCH_MIN && self.now.inline().is_none() && self.txn.steps().is_calibrated()
    }

    /// Applies a batch to the elements.
    pub(in crate::collections) fn update<V: AsRef<[u8]>>(
        &mut self,
        targets: Targets<'_>,
        decide: &mut Decide<'_, V>,
    ) -> Result<()> {
        let Collection { elements, next_page: next, home, .. } = &mut self.now;
        let mut writer = Writer { txn: self.txn, home: *home, next };
        if let Some(len) = writer.update(elements, targets, decide)? {
            self.now.len = len;
            self.touch();
        }
        Ok(())
    }

    /// Applies a batch to the tree in which a sorted set finds scores by member.
    pub(in crate::collections) fn update_scores<V: AsRef<[u8]>>(
        &mut self,
        targets: Targets<'_>,
        decide: &mut Decide<'_, V>,
    ) -> Result<()> {
        let Collection { scores, next_page: next, home, .. } = &mut self.now;
        let scores = scores.as_mut().expect("a large sorted set has it");
        Writer { txn: self.txn, home: *home, next }.update(scores, targets, decide).map(drop)
    }

    /// Sorts keys, applies a batch to their elements and releases them.
    pub(in crate::collections) fn update_keys<V: AsRef<[u8]>>(
        &mut self,
        mut keys: Keys,
        decide: &mut Decide<'_, V>,
    ) -> Result<()> {
        self.update(keys.sorted(), decide)?;
        keys.release(self.txn.steps());
        Ok(())
    }

    /// Removes the elements with these keys, where they exist.
    pub(in crate::collections) fn remove_keys(&mut self, keys: Keys) -> Result<()> {
        self.update_keys(keys, &mut |_| Ok(Removal::Remove))
    }

    /// As [`Open::become_large`], from unsorted keys whose tags index `values`. It does not count as a change either.
    pub(in crate::collections) fn load(
        &mut self,
        encoding: Encoding,
        keys: Keys,
        values: &[&[u8]],
    ) -> Result<()> {
        let before = (self.has_changed, self.keeps_version);
        self.become_large(encoding, &[], None)?;
        self.update_keys(keys, &mut |found| Ok(Edit::Put(values[found.tag])))?;
        (self.has_changed, self.keeps_version) = before;
        Ok(())
    }
}

impl Drop for Open<'_, '_> {
    fn drop(&mut self) {
        if !self.has_changed {
            // It may have been prepared for what then did not come.
            if self.now.body().home() != self.found.entry().and_then(|old| old.body.home()) {
                self.leave();
            }
            return;
        }
        let ends = self.now.deadlines().map(|deadlines| deadlines.ends);
        let last = ends.and_then(|ends| ends.last);
        let is_empty = self.now.len == 0 && self.now.stream.is_none();
        if is_empty || last.is_some_and(|last| last <= self.txn.now()) {
            self.leave();
            self.txn.remove(&mut self.found);
            return;
        }
        let old = self.found.entry().map(|old| old.header);
        let kept = old.filter(|_| self.keeps_version).map(|old| old.version);
        let header = Header {
            kind: self.kind,
            encoding: self.now.encoding,
            version: kept.unwrap_or_else(|| self.txn.log_index()),
            deadline: old.and_then(|old| old.deadline),
            fields: ends,
            fence: 0,
            size: self.now.len,
        };
        let entry = Entry { header, body: self.now.body() };
        self.txn.put(&self.found, entry, |out| self.now.encode(out));
    }
}
