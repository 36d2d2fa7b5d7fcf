//! A counted tree: pages of elements, and above them pages that know how many elements are below
//! each of their children. So an element is found by its key and by its place, in as many pages as
//! the tree is high, and lists, hashes, sets and sorted sets differ only in what their keys are.
//!
//! An inner page is a page like any other. The key of its element is a *separator*, the value is
//! the child's id and count, 8 bytes each.
//!
//! Invariants
//! * A separator is not greater than any key below its child, and greater than all keys before.
//! * No page is empty but the only one of an empty tree.
//! * What a tree looks like follows from the changes alone, so it is the same on every replica.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::cost;
use super::page::{self, Page};
use crate::Millis;
use crate::error::Result;
use crate::layout::Home;
use crate::row::Row;
use crate::steps::{self, Steps};

/// A state whose pages can be read: of a view, a transaction, a digest.
pub(crate) trait Pages {
    /// A page that is referred to.
    fn page(&self, home: &Home, id: u64) -> Result<Row>;

    /// Where the hashes of the store's elements begin; see [`crate::root::Root::hash_seed`].
    fn hash_seed(&self) -> u64;

    /// Log time.
    fn now(&self) -> Millis;

    /// What reading may cost.
    fn steps(&self) -> &Steps;
}

/// A page where it lies: in a row of its own, or behind the header of its key.
#[derive(Debug, Clone)]
pub(crate) struct Leaf {
    row: Row,
    offset: usize,
}

impl Leaf {
    /// The page at the end of a row's value.
    pub fn inline(row: Row, offset: usize) -> Self {
        Self { row, offset }
    }

    /// A page that is in no row yet.
    pub fn loose(page: &[u8]) -> Self {
        Self::inline(Row::new(page, 0), 0)
    }

    /// Its bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.row.value()[self.offset..]
    }

    /// The page.
    pub fn page(&self) -> Page<'_> {
        Page::new(self.bytes())
    }

    /// Its elements.
    pub fn elements(&self) -> Vec<(&[u8], &[u8])> {
        let page = self.page();
        (0..page.len).map(|at| page.element(at)).collect()
    }

    /// The same with others in the place of a range of elements.
    pub fn splice(&self, range: &Range<u64>, new: Page<'_>) -> Self {
        let (page, from, to) = (self.page(), range.start as usize, range.end as usize);
        let parts = [(page, 0..from), (new, 0..new.len), (page, to..page.len)];
        Self::loose(&page::join(&parts))
    }
}

/// Where the elements of a collection begin.
#[derive(Debug, Clone)]
pub(crate) enum Tree {
    /// All are in one page, which lies in the row of their key.
    Inline(Leaf),
    /// In rows of `pages`.
    Rows {
        /// The topmost page.
        root: u64,
        /// Inner pages above each leaf.
        height: u8,
    },
}

/// A place among elements: that of one that was looked for, or where it would be.
pub(crate) struct Place {
    /// The inner pages on the way there, from the top.
    pub above: Vec<Step>,
    /// The number of the leaf; 0, if it has no row of its own.
    pub id: u64,
    /// The leaf.
    pub leaf: Leaf,
    /// Which of its elements.
    pub at: usize,
    /// Whether what was looked for is there.
    pub is_there: bool,
}

/// An inner page on the way down, and through which of its children that leads.
pub(crate) struct Step {
    /// The page.
    pub row: Row,
    /// Which child.
    pub at: usize,
}

impl Place {
    /// The beginning of a leaf.
    fn begin(above: Vec<Step>, id: u64, leaf: Leaf) -> Self {
        Self { above, id, leaf, at: 0, is_there: false }
    }

    /// How many elements are before it.
    pub fn index(&self) -> u64 {
        let before = |step: &Step| {
            let inner = Page::new(step.row.value());
            (0..step.at).map(|at| inner.last_number(at)).sum::<u64>()
        };
        self.above.iter().map(before).sum::<u64>() + self.at as u64
    }

    /// The index of the element as a range, which is empty if it does not exist.
    pub fn range(&self) -> Range<u64> {
        let index = self.index();
        index..index + u64::from(self.is_there)
    }

    /// How long key and value are together, if it is there.
    pub fn bytes(&self) -> usize {
        if self.is_there { self.leaf.page().body(self.at).len() } else { 0 }
    }

    /// The key from which on elements belong to later leaves, if there are any.
    pub fn end(&self) -> Option<Vec<u8>> {
        self.above.iter().rev().find_map(|step| {
            let inner = Page::new(step.row.value());
            (step.at + 1 < inner.len).then(|| inner.key(step.at + 1).to_vec())
        })
    }

    /// Its key, if it is there.
    pub fn key(&self) -> Option<&[u8]> {
        self.is_there.then(|| self.leaf.page().key(self.at))
    }

    /// The same, to be kept.
    pub fn kept_key(&self) -> Option<Bytes> {
        self.key().map(|key| self.leaf.row.slice(key))
    }

    /// Its value, if it is there.
    pub fn value(&self) -> Option<&[u8]> {
        self.is_there.then(|| self.leaf.page().element(self.at).1)
    }

    /// The same, to be kept.
    pub fn kept_value(&self) -> Option<Bytes> {
        self.value().map(|value| self.leaf.row.slice(value))
    }
}

/// Number of a child of an inner page, and how many elements are below it.
pub(super) fn child(inner: &Page<'_>, index: usize) -> (u64, u64) {
    let (_, value) = inner.element(index);
    let number = |at: usize| u64::from_be_bytes(value[at..at + 8].try_into().expect("8 bytes"));
    (number(0), number(8))
}

/// The child below which the element at an index is, its index there, and how many there are; of `len` below
/// the inner page. Counted from the end that is nearer, since lists are used at their ends.
fn child_at(inner: &Page<'_>, index: u64, len: u64) -> (usize, u64, u64) {
    if index < len / 2 {
        let (mut at, mut before) = (0, 0);
        loop {
            let count = inner.last_number(at);
            if index < before + count {
                return (at, index - before, count);
            }
            (at, before) = (at + 1, before + count);
        }
    }
    let (mut at, mut before) = (inner.len, len);
    loop {
        at -= 1;
        let count = inner.last_number(at);
        before -= count;
        if index >= before {
            return (at, index - before, count);
        }
    }
}

/// The child below which a key is, if it is anywhere.
pub(super) fn child_for(inner: &Page<'_>, key: &[u8]) -> usize {
    inner.search(key).unwrap_or_else(|at| at.saturating_sub(1))
}

impl Tree {
    /// The place of the element at an index, of `len` there are; the end, if there is none.
    pub fn at(&self, pages: &dyn Pages, home: &Home, index: u64, len: u64) -> Result<Place> {
        let (mut left, mut below) = (index, len);
        let mut place = self.descend(pages, home, |inner| {
            let at;
            (at, left, below) = child_at(inner, left, below);
            at
        })?;
        let len = place.leaf.page().len;
        place.is_there = left < len as u64;
        place.at = if place.is_there { left as usize } else { len };
        Ok(place)
    }

    /// Looks for a key among keys in order.
    pub fn find(&self, pages: &dyn Pages, home: &Home, key: &[u8]) -> Result<Place> {
        let mut place = self.descend(pages, home, |inner| child_for(inner, key))?;
        let found = place.leaf.page().search(key);
        (place.at, place.is_there) = (found.unwrap_or_else(|at| at), found.is_ok());
        Ok(place)
    }

    /// Goes down through the children that `choose` names.
    fn descend(
        &self,
        pages: &dyn Pages,
        home: &Home,
        mut choose: impl FnMut(&Page<'_>) -> usize,
    ) -> Result<Place> {
        let (mut id, height) = match self {
            Self::Inline(leaf) => return Ok(Place::begin(Vec::new(), 0, leaf.clone())),
            Self::Rows { root, height } => (*root, *height),
        };
        let steps = pages.steps();
        steps.spend(steps.rate(0, cost::INNER_PAGE * u64::from(height)))?;
        let mut above = Vec::with_capacity(height.into());
        for _ in 0..height {
            let row = pages.page(home, id)?;
            let inner = Page::new(row.value());
            let at = choose(&inner);
            let below = child(&inner, at).0;
            above.push(Step { row, at });
            id = below;
        }
        Ok(Place::begin(above, id, Leaf::inline(pages.page(home, id)?, 0)))
    }

    /// Calls `f` with the elements of a range in order, until it breaks; `len` is how many there are. What it
    /// is given shares the memory of their page.
    pub fn walk(
        &self,
        pages: &dyn Pages,
        home: &Home,
        among: (Range<u64>, u64),
        f: impl FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.visit(pages, home, among, Row::share, sharing(pages.steps(), f))
    }

    /// The same with elements that are only lent, and what `of_row` has made of the row in which they are.
    pub fn visit<R>(
        &self,
        pages: &dyn Pages,
        home: &Home,
        (range, len): (Range<u64>, u64),
        of_row: impl Fn(&Row) -> R,
        mut f: impl FnMut(&R, &[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<()> {
        let (mut index, end, steps) = (range.start, range.end.min(len), pages.steps());
        while index < end {
            let Place { leaf, at, .. } = self.at(pages, home, index, len)?;
            let (page, row) = (leaf.page(), of_row(&leaf.row));
            let until = page.len.min(at.saturating_add((end - index) as usize));
            for at in at..until {
                let (key, value) = page.element(at);
                steps.pass(key.len() + value.len())?;
                if f(&row, key, value).is_break() {
                    return Ok(());
                }
            }
            index += (until - at) as u64;
        }
        Ok(())
    }

    /// As [`Tree::walk`], from the last element of the range to the first.
    pub fn walk_back(
        &self,
        pages: &dyn Pages,
        home: &Home,
        among: (Range<u64>, u64),
        f: impl FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.visit_back(pages, home, among, Row::share, sharing(pages.steps(), f))
    }

    /// As [`Tree::visit`], from the last element of the range to the first.
    pub fn visit_back<R>(
        &self,
        pages: &dyn Pages,
        home: &Home,
        (range, len): (Range<u64>, u64),
        of_row: impl Fn(&Row) -> R,
        mut f: impl FnMut(&R, &[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<()> {
        let (mut end, steps) = (range.end.min(len), pages.steps());
        while range.start < end {
            let Place { leaf, at, .. } = self.at(pages, home, end - 1, len)?;
            let (page, row) = (leaf.page(), of_row(&leaf.row));
            let from = (at + 1).saturating_sub((end - range.start) as usize);
            for at in (from..=at).rev() {
                let (key, value) = page.element(at);
                steps.pass(key.len() + value.len())?;
                if f(&row, key, value).is_break() {
                    return Ok(());
                }
            }
            end -= (at + 1 - from) as u64;
        }
        Ok(())
    }

    /// Calls `f` with every page that has a row of its own.
    pub fn for_each_page(
        &self,
        pages: &dyn Pages,
        home: &Home,
        f: &mut dyn FnMut(u64, &Row) -> Result<()>,
    ) -> Result<()> {
        match self {
            Self::Inline(_) => Ok(()),
            Self::Rows { root, height } => each_page(pages, home, *root, *height, f),
        }
    }
}

/// Gives `f` elements that it may keep, and reserves the memory for that.
fn sharing(
    steps: &Steps,
    mut f: impl FnMut(Bytes, Bytes) -> ControlFlow<()>,
) -> impl FnMut(&Bytes, &[u8], &[u8]) -> ControlFlow<()> {
    move |row, key, value| {
        // An exceeded limit is sticky, so the next charge reports it.
        let _ = steps.reserve(cost::HANDLE_BYTES);
        f(row.slice_ref(key), row.slice_ref(value))
    }
}

fn each_page(
    pages: &dyn Pages,
    home: &Home,
    id: u64,
    height: u8,
    f: &mut dyn FnMut(u64, &Row) -> Result<()>,
) -> Result<()> {
    let row = pages.page(home, id)?;
    pages.steps().spend(steps::read(row.value().len() as u64))?;
    let page = Page::new(row.value());
    if height > 0 {
        (0..page.len)
            .try_for_each(|at| each_page(pages, home, child(&page, at).0, height - 1, f))?;
    }
    f(id, &row)
}
