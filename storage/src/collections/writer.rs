//! Changes of trees.
//!
//! Every change puts elements in the place of a range of others. Going down, it finds the pages that have
//! part of the range; coming back, each page tells its parent what is to be in its place: itself, several
//! pages if it had to be cut, none if it is empty.

mod batched;
#[cfg(test)]
mod tests;

use std::ops::Range;

use super::cost;
use super::page::{self, PAGE_BYTES, Page, Part};
use super::tree::{Place, Step, Tree, child, child_for};
use crate::collections::Pages;
use crate::error::Result;
use crate::layout::Home;
use crate::row::{Column, Row};
use crate::steps;
use crate::txn::Txn;

/// A page that is shorter than this is put together with the next one, if both then fit.
const SMALL_BYTES: usize = PAGE_BYTES / 4;
/// What two pages may have together, so that the next insert does not cut them again.
const JOINED_BYTES_MAX: usize = PAGE_BYTES / 4 * 3;
/// Above this length, avoiding copies of a leaf matters more than cutting it quickly.
const LONG_BYTES: usize = 256 << 10;

/// A child of an inner page, before it is written there.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Child {
    separator: Vec<u8>,
    id: u64,
    count: u64,
    /// How long its page is.
    bytes: usize,
}

impl Child {
    /// The value of its element in the parent.
    fn value(&self) -> [u8; 16] {
        (u128::from(self.id) << 64 | u128::from(self.count)).to_be_bytes()
    }
}

/// Where a tree grows: there its pages are cut so that full ones stay behind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Grows {
    Left,
    Right,
    Within,
}

/// Changes trees that have rows of their own.
pub(crate) struct Writer<'t, 's> {
    pub txn: &'t mut Txn<'s>,
    pub home: Home,
    /// The id of the next page. None is ever used again.
    pub next: &'t mut u64,
}

impl Writer<'_, '_> {
    /// A tree of the elements of some pages, which may be longer than a row can be.
    pub fn build(&mut self, elements: impl Iterator<Item = Vec<u8>>) -> Result<Tree> {
        let mut tree = Tree::Rows { root: self.new_page(Page::EMPTY), height: 0 };
        let mut len = 0;
        for bytes in elements {
            let page = Page::new(&bytes);
            self.splice(&mut tree, len, len..len, page)?;
            len += page.len as u64;
        }
        Ok(tree)
    }

    /// Puts elements in the place of a range of those there are, which are `len` now.
    pub fn splice(
        &mut self,
        tree: &mut Tree,
        len: u64,
        range: Range<u64>,
        new: Page<'_>,
    ) -> Result<()> {
        let Tree::Rows { root, height } = tree else { unreachable!("it has rows of its own") };
        let grows = match range.start {
            0 if len == 0 => Grows::Within,
            start if start == len => Grows::Right,
            0 if range.is_empty() => Grows::Left,
            _ => Grows::Within,
        };
        let mut top = self.change(*root, *height, range, new, grows)?;
        while top.len() > 1 {
            let id = self.new_id();
            top = self.put(id, &inner_page(&top), *height + 1, grows);
            *height += 1;
        }
        self.set_root(top.first(), root, height)
    }

    /// Makes `top` the root, or an empty leaf if no page is left.
    fn set_root(&mut self, top: Option<&Child>, root: &mut u64, height: &mut u8) -> Result<()> {
        match top {
            Some(only) => *root = only.id,
            None => (*root, *height) = (self.new_page(Page::EMPTY), 0),
        }
        self.lower(root, height)
    }

    /// Puts elements in the place of one that was found, or where it would be. In most cases that changes
    /// one leaf, and above it nothing but counts.
    pub fn replace(
        &mut self,
        tree: &mut Tree,
        len: u64,
        place: Place,
        new: Page<'_>,
    ) -> Result<()> {
        let keeps_long = !place.is_there && place.leaf.bytes().len() > LONG_BYTES;
        if keeps_long || new.bytes_of(&(0..new.len)) > PAGE_BYTES {
            return self.splice(tree, len, place.range(), new);
        }
        let (page, from) = (place.leaf.page(), place.at);
        let to = from + usize::from(place.is_there);
        let key = self.home.row(place.id);
        let mut row = std::mem::take(&mut self.txn.scratch);
        row.clear();
        row.extend_from_slice(&key);
        page::join_to(&mut row, &[(page, 0..from), (new, 0..new.len), (page, to..page.len)]);
        let bytes = row.len() - key.len();
        let is_shorter = place.is_there && new.len == 0;
        // A neighbour that was too full is asked again only when half of what was left is gone.
        let has_halved = bytes.ilog2() < place.leaf.bytes().len().ilog2();
        let is_small = is_shorter && has_halved && bytes < SMALL_BYTES && !place.above.is_empty();
        let stays = bytes <= PAGE_BYTES && !is_small;
        if stays {
            self.txn.put_row(Column::Pages, Row::new(&row, key.len()));
        }
        self.txn.scratch = row;
        if !stays {
            return self.splice(tree, len, place.range(), new);
        }
        if new.len != to - from {
            let change = if is_shorter { -1 } else { (new.len + from - to) as i64 };
            place.above.into_iter().for_each(|step| self.recount(step, change));
        }
        Ok(())
    }

    /// Changes how many elements are below a child.
    fn recount(&mut self, Step { row, at, .. }: Step, change: i64) {
        let inner = Page::new(row.value());
        let count = child(&inner, at).1.strict_add_signed(change);
        let end = inner.end_of(at);
        self.txn.overlay.renumber(Column::Pages, row, end - 8, count.to_be_bytes());
    }

    /// As long as the topmost page has one child, that takes its place.
    fn lower(&mut self, root: &mut u64, height: &mut u8) -> Result<()> {
        while *height > 0 {
            let row = self.txn.page(&self.home, *root)?;
            let inner = Page::new(row.value());
            if inner.len > 1 {
                break;
            }
            self.delete(*root);
            (*root, *height) = (child(&inner, 0).0, *height - 1);
        }
        Ok(())
    }

    /// Does that below one page, and returns what is to be in its place.
    fn change(
        &mut self,
        id: u64,
        height: u8,
        range: Range<u64>,
        new: Page<'_>,
        grows: Grows,
    ) -> Result<Vec<Child>> {
        let row = self.txn.page(&self.home, id)?;
        let page = Page::new(row.value());
        if height == 0 {
            let (from, to) = (range.start as usize, range.end as usize);
            let keeps_long = page.len == 1 && from == to && row.value().len() > LONG_BYTES;
            if keeps_long && new.len > 0 && self.txn.steps().is_calibrated() {
                return Ok(self.put_next_to(id, row.value(), from == 0, new, grows));
            }
            let parts = [(page, 0..from), (new, 0..new.len), (page, to..page.len)];
            if parts.iter().any(|part| page::bodies(part).len() > LONG_BYTES) {
                return Ok(self.put_long_leaf(id, &parts, grows));
            }
            return Ok(self.put(id, &page::join(&parts), 0, grows));
        }
        let (children, changed) = self.change_children(&page, height - 1, range, new, grows)?;
        let is_as_it_was = match &children[..] {
            [only] => changed.len() == 1 && (only.id, only.count) == child(&page, changed.start),
            _ => false,
        };
        if is_as_it_was {
            return Ok(vec![described(id, row.value(), height)]);
        }
        let between = inner_page(&children);
        let between = Page::new(&between);
        let parts: [Part<'_>; 3] =
            [(page, 0..changed.start), (between, 0..between.len), (page, changed.end..page.len)];
        Ok(self.put(id, &page::join(&parts), height, grows))
    }

    /// Changes the children of a page that have part of the range. Returns what is to be in the
    /// place of which of them.
    fn change_children(
        &mut self,
        inner: &Page<'_>,
        height: u8,
        range: Range<u64>,
        new: Page<'_>,
        grows: Grows,
    ) -> Result<(Vec<Child>, Range<usize>)> {
        let (mut at, mut before) = place_of(inner, &range, &new);
        let (first, mut new) = (at, new);
        let mut children = Vec::new();
        loop {
            let (id, count) = child(inner, at);
            let within = range.start.max(before) - before..range.end.min(before + count) - before;
            if within == (0..count) && new.len == 0 {
                self.delete_all(id, height)?;
            } else {
                let mut those = self.change(id, height, within, new, grows)?;
                if let Some(child) = those.first_mut() {
                    child.separator = inner.key(at).to_vec();
                }
                children.append(&mut those);
            }
            new = Page::new(Page::EMPTY);
            (at, before) = (at + 1, before + count);
            if before >= range.end || at == inner.len {
                break;
            }
        }
        let mut changed = first..at;
        self.join_small(inner, height, &mut children, &mut changed)?;
        // Whoever comes first now is where all keys from the old separator on belong.
        if let Some(child) = children.first_mut() {
            child.separator = inner.key(changed.start).to_vec();
        } else if changed.start == 0 && changed.end < inner.len {
            let (id, count) = child(inner, changed.end);
            children.push(Child { separator: inner.key(0).to_vec(), id, count, bytes: 0 });
            changed.end += 1;
        }
        Ok((children, changed))
    }

    /// Puts a page that has become short together with a neighbour.
    fn join_small(
        &mut self,
        inner: &Page<'_>,
        height: u8,
        children: &mut Vec<Child>,
        changed: &mut Range<usize>,
    ) -> Result<()> {
        let [only] = &children[..] else { return Ok(()) };
        if only.bytes >= SMALL_BYTES || inner.len == changed.len() {
            return Ok(());
        }
        let is_before = changed.end == inner.len;
        let neighbour = if is_before { changed.start - 1 } else { changed.end };
        let (id, _) = child(inner, neighbour);
        let rows = [self.txn.page(&self.home, only.id)?, self.txn.page(&self.home, id)?];
        if rows.iter().map(|row| row.value().len()).sum::<usize>() > JOINED_BYTES_MAX {
            return Ok(());
        }
        let [this, other] = rows.each_ref().map(|row| Page::new(row.value()));
        let (left, right) = if is_before { (other, this) } else { (this, other) };
        let separator = inner.key(if is_before { changed.start } else { neighbour });
        let joined = join_pages(left, right, separator, height);
        let kept = only.id;
        self.delete(id);
        *children = self.put(kept, &joined, height, Grows::Within);
        match is_before {
            true => changed.start -= 1,
            false => changed.end += 1,
        }
        Ok(())
    }

    /// Writes a page, in as many rows as it takes; the first is the one that it had.
    fn put(&mut self, id: u64, bytes: &[u8], height: u8, grows: Grows) -> Vec<Child> {
        let page = Page::new(bytes);
        if page.len == 0 {
            self.delete(id);
            return Vec::new();
        }
        let least = least(height);
        if bytes.len() <= PAGE_BYTES || page.len < 2 * least {
            self.write(id, bytes);
            return vec![described(id, bytes, height)];
        }
        let mut children = Vec::new();
        for elements in cut(page.len, |elements| page.bytes_of(elements), least, grows) {
            let id = if elements.start == 0 { id } else { self.new_id() };
            let part = page::join(&[(page, elements.clone())]);
            self.write(id, &part);
            let mut child = described(id, &part, height);
            if elements.start > 0 {
                let (left, right) = (page.key(elements.start - 1), page.key(elements.start));
                child.separator = if height == 0 { between(left, right) } else { right }.to_vec();
            }
            children.push(child);
        }
        children
    }

    /// Puts elements into new leaves before or after a leaf with one long element, which is not rewritten.
    fn put_next_to(
        &mut self,
        id: u64,
        leaf: &[u8],
        is_before: bool,
        new: Page<'_>,
        grows: Grows,
    ) -> Vec<Child> {
        let (mut kept, key) = (described(id, leaf, 0), Page::new(leaf).key(0));
        let (first, parts) = (self.new_id(), [(new, 0..0), (new, 0..new.len), (new, 0..0)]);
        let mut children = self.put_long_leaf(first, &parts, grows);
        if is_before {
            kept.separator = between(new.key(new.len - 1), key).to_vec();
            children.push(kept);
        } else {
            children[0].separator = between(key, new.key(0)).to_vec();
            children.insert(0, kept);
        }
        children
    }

    /// Writes the same rows as [`Writer::put`] for the joined parts, but copies each element only once.
    fn put_long_leaf<'p>(&mut self, id: u64, parts: &[Part<'p>; 3], grows: Grows) -> Vec<Child> {
        let slice = |range: &Range<usize>| -> [Part<'p>; 3] {
            let mut before = 0;
            parts.clone().map(|(page, own)| {
                let [start, end] = [range.start, range.end]
                    .map(|at| own.start + at.saturating_sub(before).min(own.len()));
                before += own.len();
                (page, start..end)
            })
        };
        let bytes_of = |range: &Range<usize>| -> usize {
            slice(range).iter().map(|(page, elements)| page.bytes_of(elements)).sum()
        };
        let keys: Vec<_> =
            parts.iter().flat_map(|(page, own)| own.clone().map(|at| page.key(at))).collect();
        let mut children = Vec::new();
        for elements in cut(keys.len(), bytes_of, 1, grows) {
            let (id, separator) = match elements.start {
                0 => (id, Vec::new()),
                at => (self.new_id(), between(keys[at - 1], keys[at]).to_vec()),
            };
            let (parts, mut ends) = (slice(&elements), Vec::new());
            page::join_ends_to(&mut ends, &parts);
            let [left, new, right] = parts.each_ref().map(page::bodies);
            let row = Row::concat(&self.home.row(id), &[&ends, left, new, right]);
            let (count, bytes) = (elements.len() as u64, row.value().len());
            self.txn.put_row(Column::Pages, row);
            children.push(Child { separator, id, count, bytes });
        }
        children
    }

    fn delete_all(&mut self, id: u64, height: u8) -> Result<()> {
        self.txn.steps().spend(self.txn.steps().rate(steps::PAGE_REMOVED, cost::PAGE_REMOVED))?;
        if height > 0 {
            let row = self.txn.page(&self.home, id)?;
            let inner = Page::new(row.value());
            for at in 0..inner.len {
                self.delete_all(child(&inner, at).0, height - 1)?;
            }
        }
        self.delete(id);
        Ok(())
    }

    fn new_id(&mut self) -> u64 {
        let id = *self.next;
        *self.next += 1;
        id
    }

    fn new_page(&mut self, bytes: &[u8]) -> u64 {
        let id = self.new_id();
        self.write(id, bytes);
        id
    }

    fn write(&mut self, id: u64, bytes: &[u8]) {
        self.txn.put_row(Column::Pages, Row::of(&self.home.row(id), bytes));
    }

    fn delete(&mut self, id: u64) {
        self.txn.put_row(Column::Pages, Row::absent(&self.home.row(id)));
    }
}

/// The first child that a change concerns, and how many elements are before it. A new key goes where
/// it will be looked for, which at the end of a child its index alone does not tell.
fn place_of(inner: &Page<'_>, range: &Range<u64>, new: &Page<'_>) -> (usize, u64) {
    let count = |at: usize| child(inner, at).1;
    let is_new_key = range.is_empty() && new.len > 0 && !new.key(0).is_empty();
    if is_new_key {
        let at = child_for(inner, new.key(0));
        return (at, (0..at).map(count).sum());
    }
    let (mut at, mut before) = (0, 0);
    while at + 1 < inner.len && range.start >= before + count(at) {
        before += count(at);
        at += 1;
    }
    (at, before)
}

/// Two neighbours in one page. What is below the first child of the right one may begin before its key there:
/// from the `separator` on that their parent has.
fn join_pages(left: Page<'_>, right: Page<'_>, separator: &[u8], height: u8) -> Vec<u8> {
    if height == 0 {
        return page::join(&[(left, 0..left.len), (right, 0..right.len)]);
    }
    let first = page::of([(separator, right.element(0).1)]);
    page::join(&[(left, 0..left.len), (Page::new(&first), 0..1), (right, 1..right.len)])
}

/// A page as its parent will know it.
fn described(id: u64, bytes: &[u8], height: u8) -> Child {
    let page = Page::new(bytes);
    let count = match height {
        0 => page.len as u64,
        _ => (0..page.len).map(|at| child(&page, at).1).sum(),
    };
    Child { separator: Vec::new(), id, count, bytes: bytes.len() }
}

fn inner_page(children: &[Child]) -> Vec<u8> {
    let values: Vec<[u8; 16]> = children.iter().map(Child::value).collect();
    let keys = children.iter().map(|child| &child.separator[..]);
    page::of(keys.zip(values.iter().map(|value| &value[..])))
}

/// The shortest key that is greater than `left` and not greater than `right`.
fn between<'k>(left: &[u8], right: &'k [u8]) -> &'k [u8] {
    &right[..(page::common_prefix(left, right) + 1).min(right.len())]
}

/// How many elements a page keeps when it is cut, however long they are. With one child each, inner pages
/// would be as many as what is below them, and the tree would grow without end.
fn least(height: u8) -> usize {
    if height == 0 { 1 } else { 2 }
}

/// Where a page that is too long is cut, so that each part has `least` elements or more.
fn cut(
    len: usize,
    bytes_of: impl Fn(&Range<usize>) -> usize,
    least: usize,
    grows: Grows,
) -> Vec<Range<usize>> {
    let total = bytes_of(&(0..len));
    let parts = total.div_ceil(PAGE_BYTES).max(2);
    let limit = if grows == Grows::Within { total.div_ceil(parts) } else { PAGE_BYTES - 2 };
    let mut cuts = Vec::with_capacity(parts);
    if grows == Grows::Left {
        let mut end = len;
        for start in (least..=len - least).rev() {
            if end - start >= least && bytes_of(&(start - 1..end)) > limit {
                cuts.push(start..end);
                end = start;
            }
        }
        cuts.push(0..end);
        cuts.reverse();
        return cuts;
    }
    let mut start = 0;
    for end in least..=len - least {
        if end - start >= least && bytes_of(&(start..end + 1)) > limit {
            cuts.push(start..end);
            start = end;
        }
    }
    cuts.push(start..len);
    cuts
}
