//! Large JSON documents, stored so that one path can be read or changed without the rest.
//!
//! A short value is stored as its compact text. A long array, object or string is a [`Branch`]: a counted tree of its
//! children, each of which is text or refers to another branch. An object has a second tree that finds members by
//! name. All trees of a document share one home, so a key is renamed, deleted and reclaimed like a collection.
//!
//! Invariants
//! * Branches are written only from feature level 5, and the layout is the same on every replica.
//! * All text is compact and canonical: no white space, one spelling per string and no duplicate names.
//! * The size in the header is the length of the text of the whole document.
//! * Every page in the home is reachable from the header.

mod build;
mod edit;
#[cfg(test)]
mod tests;
mod text;

use std::ops::{ControlFlow, Range};

use bytes::{Buf, BufMut, Bytes};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub use edit::BranchMut;

use super::page::{Key, key_with};
use super::tree::{Pages, Place, Tree};
use crate::error::{Error, Result, damaged};
use crate::header::{Body, Entry, Kind};
use crate::layout::Home;
use crate::row::Row;
use crate::steps::Steps;
use crate::view::View;

/// A longer document becomes a branch. It becomes text again at half this length.
const DOCUMENT_TEXT_MAX: u64 = 16 << 10;
/// The same limit for a value within a branch.
const VALUE_TEXT_MAX: usize = 2000;
/// Children are read and written in batches of about this size.
const BATCH_BYTES: usize = 32 << 10;
/// The most children in a batch.
const BATCH_CHILDREN: usize = 256;

/// Steps to descend one tree.
const LOOKUP: u64 = 600;
/// Steps to rewrite a leaf and the pages above it.
const REWRITE: u64 = 4000;
/// Steps to encode one child, apart from its bytes.
const CHILD: u64 = 100;

/// Whether a document of this length is written as a branch.
pub fn is_large(size: u64, steps: &Steps) -> bool {
    steps.is_calibrated() && size > DOCUMENT_TEXT_MAX
}

/// A stored JSON value.
#[derive(Debug, Clone)]
pub enum Node {
    /// Compact text.
    Text(Bytes),
    /// A value with pages of its own.
    Branch(Branch),
}

/// The type of a branch. The codes are stored; no JSON text starts with one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// The children are elements.
    Array = 1,
    /// The children are members, in insertion order.
    Object = 2,
    /// The children are pieces of the escaped text.
    String = 3,
}

impl Shape {
    fn of_code(code: u8) -> Option<Self> {
        [Self::Array, Self::Object, Self::String].into_iter().find(|shape| *shape as u8 == code)
    }

    /// The first and last byte of the text.
    pub fn delimiters(self) -> [u8; 2] {
        match self {
            Self::Array => *b"[]",
            Self::Object => *b"{}",
            Self::String => *b"\"\"",
        }
    }
}

/// An element or member of a branch.
#[derive(Debug)]
pub struct Child {
    /// The name as JSON text, with its quotes. It is empty in an array.
    pub name: Bytes,
    /// The value.
    pub node: Node,
}

/// A reference to a long array, object or string.
#[derive(Debug, Clone)]
pub struct Branch {
    shape: Shape,
    /// The number of children.
    count: u64,
    /// The length of the text of all children, with names and colons but without commas.
    content: u64,
    /// For an object, the next member number. For a string, its unescaped length.
    counter: u64,
    children: Tree,
    /// For an object, member numbers by name.
    names: Option<Tree>,
    home: Home,
}

impl Branch {
    /// The root of a document and its next page number. `None` if the key holds text or another type.
    pub(crate) fn root(row: &Row, entry: &Entry) -> Result<Option<(Self, u64)>> {
        let (Kind::Json, Body::Rows(home, offset)) = (entry.header.kind, entry.body) else {
            return Ok(None);
        };
        let Some((next_page, root)) = row.value()[offset..].split_first_chunk() else {
            return Ok(None);
        };
        let root = Self::decode(root, home).ok_or_else(malformed)?;
        Ok(Some((root, u64::from_be_bytes(*next_page))))
    }

    fn decode(mut bytes: &[u8], home: Home) -> Option<Self> {
        let shape = Shape::of_code(bytes.try_get_u8().ok()?)?;
        let mut number = || bytes.try_get_u64().ok();
        let (count, content, counter) = (number()?, number()?, number()?);
        let mut tree = || {
            Some(Tree::Rows { root: bytes.try_get_u64().ok()?, height: bytes.try_get_u8().ok()? })
        };
        let children = tree()?;
        let names = if shape == Shape::Object { Some(tree()?) } else { None };
        Some(Self { shape, count, content, counter, children, names, home })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.shape as u8);
        [self.count, self.content, self.counter].into_iter().for_each(|it| out.put_u64(it));
        for tree in self.trees() {
            if let Tree::Rows { root, height } = tree {
                out.put_u64(*root);
                out.push(*height);
            }
        }
    }

    fn trees(&self) -> impl Iterator<Item = &Tree> {
        std::iter::once(&self.children).chain(&self.names)
    }

    /// The type of the value.
    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// The number of elements or members, or the unescaped bytes of a string.
    pub fn length(&self) -> usize {
        (if self.shape == Shape::String { self.counter } else { self.count }) as usize
    }

    /// The length of the text.
    pub fn size(&self) -> u64 {
        let commas = if self.shape == Shape::String { 0 } else { self.count.saturating_sub(1) };
        2 + self.content + commas
    }

    /// The element or member at a position, which must exist.
    pub fn child(&self, view: &View<'_>, at: usize) -> Result<Child> {
        self.child_from(self.place(view, at as u64)?.kept_value().ok_or_else(malformed)?)
    }

    /// The first batch of the elements or members in a range. It is empty only if the range has none.
    pub fn batch(&self, view: &View<'_>, range: Range<usize>) -> Result<Vec<Child>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let end = range.end.min(range.start.saturating_add(BATCH_CHILDREN));
        let among = (range.start as u64..end as u64, self.count);
        lookup(view.steps(), || {
            self.children.walk(view, &self.home, among, |_, value| {
                bytes += value.len();
                batch.push(value);
                if bytes < BATCH_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })
        })?;
        batch.into_iter().map(|value| self.child_from(value)).collect()
    }

    /// The position of a member. `name` is JSON text.
    pub fn position(&self, view: &View<'_>, name: &[u8]) -> Result<Option<usize>> {
        let Some(names) = &self.names else { return Ok(None) };
        let entry = lookup(view.steps(), || names.find(view, &self.home, &name_key(view, name)))?;
        let Some(number) = entry.value() else { return Ok(None) };
        let member = lookup(view.steps(), || self.children.find(view, &self.home, number))?;
        if member.is_there { Ok(Some(member.index() as usize)) } else { Err(malformed()) }
    }

    /// The compact text.
    pub fn text(&self, view: &View<'_>) -> Result<Bytes> {
        let mut out = Vec::new();
        self.append_text(view, &mut out)?;
        Ok(out.into())
    }

    /// Appends the compact text to a buffer, and holds its memory.
    pub fn append_text(&self, view: &View<'_>, out: &mut Vec<u8>) -> Result<()> {
        view.steps().hold(self.size())?;
        // One more byte, so that closing a reply does not reallocate it.
        out.reserve(self.size() as usize + 1);
        self.write_text(view, &mut |piece| out.extend_from_slice(piece))
    }

    /// Passes the compact text to `out` in pieces.
    pub(crate) fn write_text(&self, pages: &dyn Pages, out: &mut dyn FnMut(&[u8])) -> Result<()> {
        let ([open, close], mut is_first) = (self.shape.delimiters(), true);
        out(&[open]);
        self.for_each_record(pages, 0..self.count, &mut |record| {
            if !std::mem::take(&mut is_first) && self.shape != Shape::String {
                out(b",");
            }
            out(record.label);
            out(record.text);
            record.branch.map_or(Ok(()), |branch| branch.write_text(pages, out))
        })?;
        out(&[close]);
        Ok(())
    }

    /// Adds the numbers of its pages, and of those of its descendants.
    pub(crate) fn list_pages(&self, pages: &dyn Pages, ids: &mut Vec<u64>) -> Result<()> {
        for tree in self.trees() {
            tree.for_each_page(pages, &self.home, &mut |id, _| {
                ids.push(id);
                Ok(())
            })?;
        }
        self.for_each_record(pages, 0..self.count, &mut |record| {
            record.branch.map_or(Ok(()), |branch| branch.list_pages(pages, ids))
        })
    }

    fn for_each_record(
        &self,
        pages: &dyn Pages,
        range: Range<u64>,
        f: &mut dyn FnMut(Record<'_>) -> Result<()>,
    ) -> Result<()> {
        let (steps, mut result) = (pages.steps(), Ok(()));
        let mark = steps.held();
        let visit = |(): &(), _: &[u8], value: &[u8]| {
            result = self.record(value).and_then(&mut *f);
            steps.release_to(mark);
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        steps.spend(LOOKUP)?;
        self.children.visit(pages, &self.home, (range, self.count), |_| (), visit)?;
        result
    }

    fn place(&self, pages: &dyn Pages, at: u64) -> Result<Place> {
        lookup(pages.steps(), || self.children.at(pages, &self.home, at, self.count))
    }

    fn child_from(&self, value: Bytes) -> Result<Child> {
        let record = self.record(&value)?;
        let name = value.slice_ref(record.name());
        let text = || Node::Text(value.slice_ref(record.text));
        Ok(Child { name, node: record.branch.map_or_else(text, Node::Branch) })
    }

    fn record<'r>(&self, mut text: &'r [u8]) -> Result<Record<'r>> {
        let label = if self.shape == Shape::Object { text::take_label(&mut text)? } else { &[] };
        if text.first().copied().and_then(Shape::of_code).is_none() {
            return Ok(Record { label, text, branch: None });
        }
        let branch = Self::decode(text, self.home).ok_or_else(malformed)?;
        Ok(Record { label, text: &[], branch: Some(branch) })
    }
}

/// A child as it is stored in a page: a label, followed by either text or a branch.
struct Record<'r> {
    /// The quoted name and the colon of a member; otherwise empty.
    label: &'r [u8],
    text: &'r [u8],
    branch: Option<Branch>,
}

impl<'r> Record<'r> {
    fn name(&self) -> &'r [u8] {
        self.label.strip_suffix(b":").unwrap_or_default()
    }

    /// Its share of [`Branch::content`].
    fn size(&self) -> u64 {
        (self.label.len() + self.text.len()) as u64 + self.branch.as_ref().map_or(0, Branch::size)
    }
}

/// Charges a descent whose pages are not kept.
fn lookup<T>(steps: &Steps, descend: impl FnOnce() -> Result<T>) -> Result<T> {
    steps.spend(LOOKUP)?;
    let mark = steps.held();
    let found = descend();
    steps.release_to(mark);
    found
}

fn name_hash(pages: &dyn Pages, name: &[u8]) -> u32 {
    (xxh3_64_with_seed(name, pages.hash_seed()) >> 32) as u32
}

fn name_key(pages: &dyn Pages, name: &[u8]) -> Key {
    key_with(&name_hash(pages, name).to_be_bytes(), name)
}

fn malformed() -> Error {
    damaged("JSON document", "its text or its pages are malformed")
}

impl View<'_> {
    /// The root of a JSON document. Text is read whole; nothing of a branch is read yet.
    #[doc(hidden)]
    pub fn json(&self, key: &[u8]) -> Result<Option<Node>> {
        let found = self.entry_of_kind(key, Kind::Json)?;
        found.map(|(row, entry)| self.json_root(&row, &entry)).transpose()
    }

    /// Whether a JSON document exists. A key of another type is an error.
    #[doc(hidden)]
    pub fn has_json(&self, key: &[u8]) -> Result<bool> {
        Ok(self.entry_of_kind(key, Kind::Json)?.is_some())
    }

    fn json_root(&self, row: &Row, entry: &Entry) -> Result<Node> {
        if let Some((root, _)) = Branch::root(row, entry)? {
            return Ok(Node::Branch(root));
        }
        self.steps().hold(entry.header.size)?;
        Ok(Node::Text(match entry.body {
            Body::Inline(offset) => row.value_from(offset),
            Body::Rows(home, _) => self.chunks(&home, 0..entry.header.size)?,
        }))
    }
}
