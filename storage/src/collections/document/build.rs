//! Splits JSON text into branches in one pass, and frees them.

use std::ops::Range;

use super::super::page::{self, Page, key_with};
use super::super::tree::Tree;
use super::super::writer::Writer;
use super::text::{short_value_len, string_len, take, take_label, unescaped_len};
use super::{
    BATCH_BYTES, BATCH_CHILDREN, Branch, CHILD, REWRITE, Shape, VALUE_TEXT_MAX, malformed,
    name_hash,
};
use crate::error::Result;
use crate::row::{Column, Row};

/// Steps to hash and sort one name.
const NAME: u64 = 200;
/// The memory of a name that waits to be sorted.
const NAME_BYTES: u64 = 48;
/// Steps to scan a byte and copy it into a page.
const BYTE: u64 = 3;

/// Keys and values that are written to a tree together.
#[derive(Default)]
pub(super) struct Batch {
    elements: Vec<(page::Key, Vec<u8>)>,
    bytes: usize,
}

impl Batch {
    pub fn push(&mut self, key: &[u8], value: Vec<u8>) {
        self.bytes += key.len() + value.len();
        self.elements.push((key.into(), value));
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.elements.len() >= BATCH_CHILDREN
    }
}

/// Writes the pages of one document.
pub(super) struct Builder<'t, 's>(pub Writer<'t, 's>);

impl Builder<'_, '_> {
    /// Consumes the value at the start of `text` and returns its record.
    pub fn record(&mut self, label: &[u8], text: &mut &[u8]) -> Result<Vec<u8>> {
        if let len @ Some(_) = short_value_len(text) {
            return Ok([label, take(text, len)?].concat());
        }
        let mut record = label.to_vec();
        self.branch(text)?.encode(&mut record);
        Ok(record)
    }

    /// Consumes the array, object or string at the start of `text`.
    pub fn branch(&mut self, text: &mut &[u8]) -> Result<Branch> {
        let shape = match text.first() {
            Some(b'[') => Shape::Array,
            Some(b'{') => Shape::Object,
            Some(b'"') => Shape::String,
            _ => return Err(malformed()),
        };
        let (children, home) = (self.empty_tree()?, self.0.home);
        let mut branch =
            Branch { shape, count: 0, content: 0, counter: 0, children, names: None, home };
        if shape == Shape::String {
            let len = string_len(text);
            self.extend_string(&mut branch, take(text, len)?)?;
        } else {
            self.fill(&mut branch, text)?;
        }
        Ok(branch)
    }

    /// Consumes an array or object that has at least one child.
    fn fill(&mut self, branch: &mut Branch, text: &mut &[u8]) -> Result<()> {
        let (mut batch, mut names) = (Batch::default(), Vec::new());
        let mark = self.0.txn.steps().held();
        // The opening bracket or a comma precedes each child.
        while take(text, Some(1))?[0] != branch.shape.delimiters()[1] {
            let before = text.len();
            if branch.shape == Shape::Object {
                self.0.txn.steps().reserve(NAME_BYTES)?;
                let label = take_label(text)?;
                let name = &label[..label.len() - 1];
                names.push((name_hash(self.0.txn, name), name, branch.counter));
                batch.push(&branch.counter.to_be_bytes(), self.record(label, text)?);
                branch.counter += 1;
            } else {
                batch.push(b"", self.record(b"", text)?);
            }
            branch.content += (before - text.len()) as u64;
            if batch.is_full() {
                self.append(branch, &mut batch)?;
            }
        }
        self.append(branch, &mut batch)?;
        if branch.shape == Shape::Object {
            branch.names = Some(self.index(names)?);
        }
        self.0.txn.steps().release_to(mark);
        Ok(())
    }

    /// Builds the name tree from hashes, names and member numbers.
    fn index(&mut self, mut names: Vec<(u32, &[u8], u64)>) -> Result<Tree> {
        self.0.txn.steps().spend(NAME * names.len() as u64)?;
        names.sort_unstable();
        let (mut tree, mut len, mut batch) = (self.empty_tree()?, 0, Batch::default());
        for (at, (hash, name, number)) in names.iter().enumerate() {
            batch.push(&key_with(&hash.to_be_bytes(), name), number.to_be_bytes().into());
            if batch.is_full() || at + 1 == names.len() {
                len = self.write(&mut tree, len, len..len, &mut batch)?;
            }
        }
        Ok(tree)
    }

    /// Appends a quoted string to a string branch. A piece may end within an escape.
    pub fn extend_string(&mut self, branch: &mut Branch, quoted: &[u8]) -> Result<()> {
        let [b'"', escaped @ .., b'"'] = quoted else { return Err(malformed()) };
        branch.content += escaped.len() as u64;
        branch.counter += unescaped_len(escaped);
        let (mut rest, mut batch) = (escaped, Batch::default());
        if let Some(last) = branch.count.checked_sub(1) {
            let place = branch.place(self.0.txn, last)?;
            let piece = place.value().ok_or_else(malformed)?;
            let fitting = rest.len().min(VALUE_TEXT_MAX.saturating_sub(piece.len()));
            batch.push(b"", [piece, take(&mut rest, Some(fitting))?].concat());
            self.splice(branch, last..last + 1, &mut batch)?;
        }
        for piece in rest.chunks(VALUE_TEXT_MAX) {
            batch.push(b"", piece.to_vec());
            if batch.is_full() {
                self.append(branch, &mut batch)?;
            }
        }
        self.append(branch, &mut batch)
    }

    pub fn append(&mut self, branch: &mut Branch, batch: &mut Batch) -> Result<()> {
        let end = branch.count;
        self.splice(branch, end..end, batch)
    }

    /// Replaces a range of children and empties the batch. In an object, the range must lie within one leaf, or the
    /// separators would no longer lead to the keys.
    pub fn splice(
        &mut self,
        branch: &mut Branch,
        range: Range<u64>,
        new: &mut Batch,
    ) -> Result<()> {
        branch.count = self.write(&mut branch.children, branch.count, range, new)?;
        Ok(())
    }

    /// Returns the new length of the tree.
    fn write(
        &mut self,
        tree: &mut Tree,
        len: u64,
        old: Range<u64>,
        new: &mut Batch,
    ) -> Result<u64> {
        let Batch { elements, bytes } = std::mem::take(new);
        let (removed, added) = (old.end - old.start, elements.len() as u64);
        if removed + added > 0 {
            self.0.txn.steps().spend(REWRITE + CHILD * added + BYTE * bytes as u64)?;
            let page = page::of(elements.iter().map(|(key, value)| (&key[..], &value[..])));
            self.0.splice(tree, len, old, Page::new(&page))?;
        }
        Ok(len - removed + added)
    }

    fn empty_tree(&mut self) -> Result<Tree> {
        self.0.txn.steps().spend(REWRITE)?;
        self.0.build(std::iter::empty())
    }

    /// Deletes the pages of a branch and its descendants.
    pub fn free(&mut self, branch: &Branch) -> Result<()> {
        let mut ids = Vec::new();
        branch.list_pages(self.0.txn, &mut ids)?;
        for id in ids {
            self.0.txn.steps().spend(super::LOOKUP)?;
            self.0.txn.put_row(Column::Pages, Row::absent(&branch.home.row(id)));
        }
        Ok(())
    }
}
