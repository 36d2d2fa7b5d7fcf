//! What all collections have in common: how they are encoded and read. [`Open`] changes them.

mod open;

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

pub(crate) use open::Open;

use super::page::Page;
use super::stream::Parts;
use super::tree::{Leaf, Pages, Place, Tree};
use crate::error::{Error, Result, damaged};
use crate::header::{Body, Encoding, Entry, FieldDeadlines, Header, Kind};
use crate::layout::Home;
use crate::row::Row;
use crate::steps;
use crate::view::View;

/// Bytes that tell where a tree begins: its root, its height.
const ROOT_BYTES: usize = 9;

/// One collection, as far as its key's row tells.
#[derive(Debug, Clone)]
pub(crate) struct Collection {
    /// How Redis would keep it; that decides its order, too.
    pub encoding: Encoding,
    /// Elements.
    pub len: u64,
    elements: Tree,
    /// Of a large sorted set: scores by member.
    scores: Option<Tree>,
    /// Of a hash whose fields have deadlines.
    deadlines: Option<Box<Deadlines>>,
    /// Of a stream.
    pub stream: Option<Box<Parts>>,
    home: Home,
    /// No page of it has this number or a later one.
    pub next_page: u64,
}

/// The deadlines of fields, small or large as their hash is.
#[derive(Debug, Clone)]
pub(crate) struct Deadlines {
    /// A sorted set of the fields that have one, which is the score. Its home is that of the hash.
    pub fields: Collection,
    /// What the header tells of them.
    pub ends: FieldDeadlines,
}

impl Collection {
    /// One without elements.
    pub fn empty(encoding: Encoding) -> Self {
        Self::small(encoding, 0, Leaf::loose(Page::EMPTY))
    }

    fn small(encoding: Encoding, len: u64, page: Leaf) -> Self {
        let home = Home { slot: 0, space: 0, generation: 0 };
        Self::of_trees(encoding, len, (Tree::Inline(page), None), home, 0)
    }

    fn of_trees(
        encoding: Encoding,
        len: u64,
        (elements, scores): (Tree, Option<Tree>),
        home: Home,
        next_page: u64,
    ) -> Self {
        Self { encoding, len, elements, scores, deadlines: None, stream: None, home, next_page }
    }

    /// Reads the row of a key.
    pub fn decode(row: &Row, entry: &Entry) -> Result<Self> {
        let Header { encoding, size: len, fields: ends, .. } = entry.header;
        let (mut now, fields) = match entry.body {
            Body::Inline(offset) => Self::decode_page(row, offset, encoding, len, ends.is_some()),
            Body::Rows(home, offset) => {
                let trees = &row.value()[offset..];
                let decoded = match encoding {
                    Encoding::Stream => Self::decode_stream(trees, len, home).map(|it| (it, None)),
                    _ => Self::decode_trees(trees, encoding, len, home, ends.is_some()),
                };
                decoded.ok_or_else(|| damaged("header", "where its trees begin is cut short"))?
            }
        };
        now.deadlines = ends.zip(fields).map(|(ends, fields)| Deadlines { fields, ends }.into());
        Ok(now)
    }

    /// A small collection; with the deadlines that stand before the fields of a hash, if it has any.
    fn decode_page(
        row: &Row,
        offset: usize,
        encoding: Encoding,
        len: u64,
        has_deadlines: bool,
    ) -> (Self, Option<Self>) {
        let page = |offset| Self::small(encoding, len, Leaf::inline(row.clone(), offset));
        let before = row.value()[offset..].split_first_chunk().filter(|_| has_deadlines);
        let Some((before, rest)) = before else { return (page(offset), None) };
        let bytes = u32::from_be_bytes(*before) as usize;
        let deadlines = Leaf::loose(&rest[..bytes]);
        let fields = deadlines.page().len as u64;
        let deadlines = Self::small(Encoding::Listpack, fields, deadlines);
        (page(offset + before.len() + bytes), Some(deadlines))
    }

    /// The same of a large one.
    fn decode_trees(
        bytes: &[u8],
        encoding: Encoding,
        len: u64,
        home: Home,
        has_deadlines: bool,
    ) -> Option<(Self, Option<Self>)> {
        let (next_page, roots) = bytes.split_first_chunk()?;
        let next_page = u64::from_be_bytes(*next_page);
        let (roots, rest) = roots.as_chunks();
        let mut roots = roots.iter().map(read_root);
        let large = |encoding, len, trees| Self::of_trees(encoding, len, trees, home, next_page);
        if !has_deadlines {
            return Some((large(encoding, len, (roots.next()?, roots.next())), None));
        }
        let (now, trees) = ((roots.next()?, None), (roots.next()?, roots.next()));
        let fields = u64::from_be_bytes(*rest.first_chunk()?);
        Some((large(encoding, len, now), Some(large(Encoding::Skiplist, fields, trees))))
    }

    /// A stream, whose groups have a tree from the first one on.
    fn decode_stream(bytes: &[u8], len: u64, home: Home) -> Option<Self> {
        let (next_page, rest) = bytes.split_first_chunk()?;
        let next_page = u64::from_be_bytes(*next_page);
        let (parts, roots) = rest.split_first_chunk()?;
        let mut trees = roots.as_chunks().0.iter().map(read_root);
        let large =
            |len, tree| Self::of_trees(Encoding::Stream, len, (tree, None), home, next_page);
        let mut now = large(len, trees.next()?);
        let parts = Parts::decode(parts, |len| Some(large(len, trees.next()?)));
        now.stream = Some(parts.into());
        Some(now)
    }

    /// Writes what is to stand behind the header.
    fn encode(&self, out: &mut Vec<u8>) {
        let deadlines = self.deadlines.as_ref().map(|deadlines| &deadlines.fields);
        if let Some(leaf) = self.inline() {
            if let Some(deadlines) = deadlines.and_then(Self::inline) {
                out.extend_from_slice(&(deadlines.bytes().len() as u32).to_be_bytes());
                out.extend_from_slice(deadlines.bytes());
            }
            return out.extend_from_slice(leaf.bytes());
        }
        out.extend_from_slice(&self.next_page.to_be_bytes());
        self.stream.iter().for_each(|parts| parts.encode(out));
        for tree in self.trees() {
            if let Tree::Rows { root, height } = tree {
                out.extend_from_slice(&root.to_be_bytes());
                out.push(*height);
            }
        }
        if let Some(deadlines) = deadlines {
            out.extend_from_slice(&deadlines.len.to_be_bytes());
        }
    }

    /// All its trees, with those that lie beside it.
    fn trees(&self) -> impl Iterator<Item = &Tree> {
        let both = [Some(self), self.beside()].into_iter().flatten();
        both.flat_map(|of| [Some(&of.elements), of.scores.as_ref()]).flatten()
    }

    /// What lies beside its elements: the deadlines of a hash's fields, the groups of a stream.
    pub fn beside(&self) -> Option<&Self> {
        let deadlines = self.deadlines.as_ref().map(|deadlines| &deadlines.fields);
        deadlines.or(self.stream.as_ref().map(|parts| &parts.groups))
    }

    /// When its fields expire, if any ever had a deadline.
    pub fn deadlines(&self) -> Option<&Deadlines> {
        self.deadlines.as_deref()
    }

    fn body(&self) -> Body {
        match self.elements {
            Tree::Inline(_) => Body::Inline(0),
            Tree::Rows { .. } => Body::Rows(self.home, 0),
        }
    }

    /// The one page of a small collection.
    pub fn inline(&self) -> Option<&Leaf> {
        match &self.elements {
            Tree::Inline(leaf) => Some(leaf),
            Tree::Rows { .. } => None,
        }
    }

    /// The one page of a collection that has rows of its own, but needs no more than one.
    pub fn last_page(&self, pages: &dyn Pages) -> Result<Option<Leaf>> {
        match self.elements {
            Tree::Rows { height: 0, .. } => {
                Ok(Some(self.elements.at(pages, &self.home, 0, self.len)?.leaf))
            }
            _ => Ok(None),
        }
    }

    /// Looks for a key among those in order.
    pub fn find(&self, pages: &dyn Pages, key: &[u8]) -> Result<Place> {
        spend_on_search(pages, key)?;
        self.elements.find(pages, &self.home, key)
    }

    /// Looks for an element of which `is_wanted`, one after the other; if there is none, its place is
    /// the end. For small collections only.
    pub fn search(&self, pages: &dyn Pages, is_wanted: impl Fn(&[u8]) -> bool) -> Result<Place> {
        pages.steps().spend(steps::ELEMENT + steps::ELEMENT_COMPARED * self.len)?;
        let leaf = self.inline().expect("only small collections are searched so").clone();
        let page = leaf.page();
        let at = (0..page.len).find(|&at| is_wanted(page.key(at)));
        let (at, is_there) = (at.unwrap_or(page.len), at.is_some());
        Ok(Place { above: Vec::new(), id: 0, leaf, at, is_there })
    }

    /// The score of a member, by the tree that a large sorted set has for that.
    pub fn find_score(&self, pages: &dyn Pages, key: &[u8]) -> Result<Place> {
        spend_on_search(pages, key)?;
        self.scores().find(pages, &self.home, key)
    }

    fn scores(&self) -> &Tree {
        self.scores.as_ref().expect("a large sorted set has it")
    }

    /// Calls `f` with the elements of a range in order, until it breaks.
    pub fn walk(
        &self,
        pages: &dyn Pages,
        range: Range<u64>,
        f: impl FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.elements.walk(pages, &self.home, (range, self.len), f)
    }

    /// As [`Collection::walk`], for whoever keeps nothing.
    pub fn visit(
        &self,
        pages: &dyn Pages,
        range: Range<u64>,
        mut f: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<()> {
        let among = (range, self.len);
        self.elements.visit(pages, &self.home, among, |_| (), |(), key, value| f(key, value))
    }

    /// As [`Collection::visit`], from the last element of the range to the first.
    pub fn visit_back(
        &self,
        pages: &dyn Pages,
        range: Range<u64>,
        mut f: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<()> {
        let among = (range, self.len);
        self.elements.visit_back(pages, &self.home, among, |_| (), |(), key, value| f(key, value))
    }

    /// As [`Collection::walk`], from the last element of the range to the first.
    pub fn walk_back(
        &self,
        pages: &dyn Pages,
        range: Range<u64>,
        f: impl FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.elements.walk_back(pages, &self.home, (range, self.len), f)
    }

    /// As [`Collection::walk`], through the members of a large sorted set by their hashes.
    pub fn walk_scores(
        &self,
        pages: &dyn Pages,
        from: u64,
        f: impl FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.scores().walk(pages, &self.home, (from..self.len, self.len), f)
    }

    /// The place of the element at an index; the end, if there is none.
    pub fn at(&self, pages: &dyn Pages, index: u64) -> Result<Place> {
        pages.steps().spend(steps::ELEMENT)?;
        let place = self.elements.at(pages, &self.home, index, self.len)?;
        pages.steps().hold(place.bytes() as u64)?;
        Ok(place)
    }

    /// Calls `f` with every page that has a row of its own.
    pub fn for_each_page(
        &self,
        pages: &dyn Pages,
        f: &mut dyn FnMut(u64, &Row) -> Result<()>,
    ) -> Result<()> {
        self.trees().try_for_each(|tree| tree.for_each_page(pages, &self.home, f))
    }
}

fn read_root(bytes: &[u8; ROOT_BYTES]) -> Tree {
    let [root @ .., height] = *bytes;
    Tree::Rows { root: u64::from_be_bytes(root), height }
}

fn spend_on_search(pages: &dyn Pages, key: &[u8]) -> Result<()> {
    pages.steps().spend(steps::ELEMENT + steps::read(key.len() as u64))
}

impl View<'_> {
    /// The collection under a key; an empty one, if there is none.
    pub(super) fn collection(&self, key: &[u8], kind: Kind) -> Result<Collection> {
        match self.entry_to_read(key)? {
            None => Ok(Collection::empty(Encoding::Listpack)),
            Some((row, entry)) if entry.header.kind == kind => Collection::decode(&row, &entry),
            Some(_) => Err(Error::WrongType),
        }
    }
}
