//! Changes of large JSON documents. All text that is passed in must be compact and canonical.

use std::ops::Range;

use bytes::{BufMut, Bytes};

use super::super::page::{self, Page};
use super::super::writer::Writer;
use super::build::{Batch, Builder};
use super::{
    Branch, DOCUMENT_TEXT_MAX, Node, REWRITE, Record, VALUE_TEXT_MAX, is_large, malformed, name_key,
};
use crate::STRING_BYTES_MAX;
use crate::error::{Error, Result};
use crate::header::{Body, Entry, Kind};
use crate::steps::Steps;
use crate::txn::{Found, Txn};
use crate::view::View;

/// A branch that is being changed. Its parent must store the result of [`BranchMut::finish`].
pub struct BranchMut<'t, 's> {
    builder: Builder<'t, 's>,
    branch: Branch,
    depth: usize,
    has_changed: bool,
    replacement: Option<Bytes>,
}

impl<'t, 's> BranchMut<'t, 's> {
    fn new(writer: Writer<'t, 's>, branch: Branch, depth: usize) -> Self {
        Self { builder: Builder(writer), branch, depth, has_changed: false, replacement: None }
    }

    /// The current state of the branch.
    pub fn branch(&self) -> &Branch {
        &self.branch
    }

    /// The view in which to read it.
    pub fn view(&self) -> View<'_> {
        self.builder.0.txn.view()
    }

    /// The limits of the request.
    pub fn steps(&self) -> &Steps {
        self.builder.0.txn.steps()
    }

    /// The number of arrays and objects that enclose it.
    pub fn depth(&self) -> usize {
        self.depth
    }

    /// Opens one of its children.
    pub fn open(&mut self, child: Branch) -> BranchMut<'_, 's> {
        let writer = &mut self.builder.0;
        let writer = Writer { txn: writer.txn, home: writer.home, next: writer.next };
        BranchMut::new(writer, child, self.depth + 1)
    }

    /// The new value, if it has changed.
    pub fn finish(self) -> Option<Node> {
        self.replacement.map(Node::Text).or(self.has_changed.then_some(Node::Branch(self.branch)))
    }

    /// Marks it as changed, even if it is the same.
    pub fn touch(&mut self) {
        self.has_changed = true;
    }

    /// Replaces the whole value. It must not be changed otherwise: the parent frees the pages that it knows.
    pub fn replace(&mut self, text: Bytes) {
        debug_assert!(!self.has_changed);
        self.replacement = Some(text);
    }

    /// Appends a quoted string to a string.
    pub fn extend_string(&mut self, quoted: &[u8]) -> Result<()> {
        if quoted == b"\"\"" {
            return Ok(());
        }
        self.touch();
        self.builder.extend_string(&mut self.branch, quoted)
    }

    /// Inserts elements into an array before a position.
    pub fn insert(&mut self, at: usize, texts: &[Bytes]) -> Result<()> {
        let (mut batch, following) = (Batch::default(), self.branch.count - at as u64);
        for (number, text) in texts.iter().enumerate() {
            self.touch();
            self.branch.content += text.len() as u64;
            batch.push(b"", self.builder.record(b"", &mut &text[..])?);
            if batch.is_full() || number + 1 == texts.len() {
                let at = self.branch.count - following;
                self.builder.splice(&mut self.branch, at..at, &mut batch)?;
            }
        }
        Ok(())
    }

    /// Removes a range of the elements of an array.
    pub fn remove(&mut self, range: Range<usize>) -> Result<()> {
        let (range, mut size, mut nested) = (range.start as u64..range.end as u64, 0, Vec::new());
        self.branch.for_each_record(self.builder.0.txn, range.clone(), &mut |record| {
            size += record.size();
            nested.extend(record.branch);
            Ok(())
        })?;
        nested.iter().try_for_each(|branch| self.builder.free(branch))?;
        self.has_changed |= !range.is_empty();
        self.branch.content -= size;
        self.builder.splice(&mut self.branch, range, &mut Batch::default())
    }

    /// Adds a member to an object that has none with this quoted name.
    pub fn add_member(&mut self, name: &[u8], mut text: &[u8]) -> Result<()> {
        let (label, number) = ([name, b":"].concat(), self.branch.counter.to_be_bytes());
        self.touch();
        self.branch.counter += 1;
        self.branch.content += (label.len() + text.len()) as u64;
        self.index_name(name, Some(&number), self.branch.count)?;
        let mut batch = Batch::default();
        batch.push(&number, self.builder.record(&label, &mut text)?);
        self.builder.append(&mut self.branch, &mut batch)
    }

    /// Replaces children, or removes those without a new value. Positions must be ascending and distinct. A new
    /// branch must be the result of opening the child at its position.
    pub fn set_children(&mut self, mut changes: &[(usize, Option<Node>)]) -> Result<()> {
        // Leaf by leaf from the end, so that removals do not move the remaining positions.
        while let Some(&(last, _)) = changes.last() {
            self.touch();
            let place = self.branch.place(self.builder.0.txn, last as u64)?;
            let leaf_start = last - place.at;
            let in_leaf;
            (changes, in_leaf) = changes.split_at(changes.partition_point(|it| it.0 < leaf_start));
            let (first, mut in_leaf) = (in_leaf[0].0, in_leaf.iter().peekable());
            let (mut batch, mut names, mut differs) = (Batch::default(), self.branch.count, false);
            for at in first..=last {
                let (key, old) = place.leaf.page().element(at - leaf_start);
                let new = match in_leaf.next_if(|it| it.0 == at) {
                    Some((_, new)) => self.exchange(&self.branch.record(old)?, new.as_ref())?,
                    None => Some(old.to_vec()),
                };
                differs |= new.as_deref() != Some(old);
                match new {
                    Some(new) => batch.push(key, new),
                    None => {
                        self.index_name(self.branch.record(old)?.name(), None, names)?;
                        names -= 1;
                    }
                }
            }
            if differs {
                self.builder.splice(&mut self.branch, first as u64..last as u64 + 1, &mut batch)?;
            }
        }
        Ok(())
    }

    /// Returns the record that replaces `old`, and frees the pages that are no longer needed.
    fn exchange(&mut self, old: &Record<'_>, new: Option<&Node>) -> Result<Option<Vec<u8>>> {
        self.branch.content -= old.size();
        if let (Some(old), None | Some(Node::Text(_))) = (&old.branch, new) {
            self.builder.free(old)?;
        }
        let mut record = old.label.to_vec();
        match new {
            None => return Ok(None),
            Some(Node::Text(text)) => record = self.builder.record(old.label, &mut &text[..])?,
            Some(Node::Branch(new)) if new.size() <= VALUE_TEXT_MAX as u64 / 2 => {
                new.write_text(self.builder.0.txn, &mut |piece| record.extend_from_slice(piece))?;
                self.builder.free(new)?;
            }
            Some(Node::Branch(new)) => new.encode(&mut record),
        }
        self.branch.content += self.branch.record(&record)?.size();
        Ok(Some(record))
    }

    /// Adds or removes an entry of the name tree, which has `len` entries. Does nothing in an array.
    fn index_name(&mut self, name: &[u8], number: Option<&[u8]>, len: u64) -> Result<()> {
        let (Some(names), writer) = (&mut self.branch.names, &mut self.builder.0) else {
            return Ok(());
        };
        writer.txn.steps().spend(REWRITE + name.len() as u64)?;
        let key = name_key(writer.txn, name);
        let place = names.find(writer.txn, &writer.home, &key)?;
        if place.is_there == number.is_some() {
            return Err(malformed());
        }
        writer.replace(names, len, place, Page::new(&page::of(number.map(|it| (&key[..], it)))))
    }
}

impl Txn<'_> {
    /// Creates or replaces a JSON document from compact, canonical text. Its expiry time stays.
    #[doc(hidden)]
    pub fn set_json(&mut self, key: &[u8], text: &[u8]) -> Result<()> {
        if !is_large(text.len() as u64, self.steps()) {
            return self.set_blob(key, Kind::Json, text);
        }
        let found = self.find(self.db(), key)?;
        self.keep_if(Result::is_ok, |txn| {
            let (root, next_page) = txn.build_json(&found, text)?;
            txn.put_json_root(&found, &root, next_page)
        })
    }

    /// Edits a document whose root was read with [`View::json`] and is a branch or [large](is_large) text. Text is
    /// converted. Nothing is written if `edit` fails or changes nothing.
    #[doc(hidden)]
    pub fn edit_json<T, E: From<Error>>(
        &mut self,
        key: &[u8],
        root: &Node,
        edit: impl FnOnce(&mut BranchMut<'_, '_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let found = self.find(self.db(), key)?;
        let has_changed = |result: &Result<(T, bool), E>| matches!(result, Ok((_, true)));
        let edited = self.keep_if(has_changed, |txn| {
            let (row, entry) = found.old.as_ref().ok_or_else(malformed)?;
            let (root, mut next_page) = match root {
                Node::Text(text) => txn.build_json(&found, text)?,
                Node::Branch(_) => Branch::root(row, entry)?.ok_or_else(malformed)?,
            };
            let writer = Writer { txn, home: root.home, next: &mut next_page };
            let mut root = BranchMut::new(writer, root, 0);
            let (result, home) = (edit(&mut root)?, root.branch.home);
            let text = match root.finish() {
                None => return Ok((result, false)),
                Some(Node::Branch(root)) if root.size() > DOCUMENT_TEXT_MAX / 2 => {
                    txn.put_json_root(&found, &root, next_page)?;
                    return Ok((result, true));
                }
                Some(Node::Branch(root)) => root.text(&txn.view())?,
                Some(Node::Text(text)) => text,
            };
            // After a conversion, no header refers to this home.
            txn.bury(home);
            txn.set_json(key, &text)?;
            Ok((result, true))
        });
        edited.map(|(result, _)| result)
    }

    /// Runs part of a command, and rolls it back unless its result is accepted.
    #[doc(hidden)]
    pub fn keep_if<T>(
        &mut self,
        accept: impl FnOnce(&T) -> bool,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let (changes_seen, savepoint) = (self.state.touched.effects.changes_seen, self.savepoint());
        let result = change(self);
        if accept(&result) {
            self.release(savepoint);
        } else {
            let next_generation = self.state.root.next_generation;
            self.rollback(savepoint);
            // A request pays once per row. Replicas that chunk strings differently would reuse different homes.
            self.state.root.next_generation = next_generation;
            // Earlier changes of the same command still need their effects.
            self.state.touched.effects.changes_seen = changes_seen;
        }
        result
    }

    fn build_json(&mut self, found: &Found, mut text: &[u8]) -> Result<(Branch, u64)> {
        let (home, mut next_page) = (self.new_home(found), 0);
        let root = Builder(Writer { txn: self, home, next: &mut next_page }).branch(&mut text)?;
        Ok((root, next_page))
    }

    fn put_json_root(&mut self, found: &Found, root: &Branch, next_page: u64) -> Result<()> {
        // A dump or an export carries the document as one string.
        if root.size() > STRING_BYTES_MAX {
            return Err(Error::TooLong);
        }
        let header = self.blob_header(found, Kind::Json, root.size())?;
        self.put(found, Entry { header, body: Body::Rows(root.home, 0) }, |out| {
            out.put_u64(next_page);
            root.encode(out);
        });
        Ok(())
    }
}
