//! What is done to keys of any kind, and to whole databases.

use crate::Millis;
use crate::collections::Collection;
use crate::error::Result;
use crate::header::{Body, Entry, Header};
use crate::json::Branch;
use crate::layout::{CHUNK_BYTES, Home};
use crate::options::INLINE_BYTES_MAX;
use crate::retained::EVENT_BYTES;
use crate::row::{Column, Row};
use crate::steps;
use crate::txn::{Found, Txn};

impl Txn<'_> {
    /// Removes a key. `false` if there is none.
    pub fn delete(&mut self, key: &[u8]) -> Result<bool> {
        if self.state.root.space(self.db()).is_none() && self.state.root.share.is_none() {
            return Ok(false);
        }
        let mut found = self.find(self.db(), key)?;
        Ok(self.remove(&mut found))
    }

    /// Gives a key a deadline, or takes it away; a deadline that has passed removes the key.
    /// `false` if there is no such key.
    pub fn set_deadline(&mut self, key: &[u8], deadline: Option<Millis>) -> Result<bool> {
        let mut found = self.find(self.db(), key)?;
        if deadline.is_some_and(|deadline| deadline <= self.now()) {
            return Ok(self.remove(&mut found));
        }
        self.rewrite(&found, |header| header.deadline = deadline)
    }

    /// Counts a key as changed, although its value is what it was.
    pub fn touch(&mut self, key: &[u8]) -> Result<bool> {
        let found = self.find(self.db(), key)?;
        self.rewrite(&found, |_| ())
    }

    /// Moves a value, with its deadline, to another key, in place of what that holds. `false` if
    /// there is no value to move. The work does not grow with the value.
    pub fn rename(&mut self, from: &[u8], to: &[u8]) -> Result<bool> {
        if from == to {
            return self.touch(from);
        }
        let mut source = self.find(self.db(), from)?;
        let Some(&entry) = source.entry() else { return Ok(false) };
        let target = self.find(self.db(), to)?;
        self.steps().spend(cost_in_row(&source))?;
        let header = Header { version: self.log_index(), ..entry.header };
        let value = behind(&source).to_vec();
        self.as_event("rename_from", |txn| txn.detach(&mut source));
        self.put(&target, Entry { header, ..entry }, |out| out.extend_from_slice(&value));
        Ok(true)
    }

    /// Moves a key to another database, in place of what that holds under it. `false` if there is
    /// no such key.
    pub fn move_to(&mut self, key: &[u8], db: u32) -> Result<bool> {
        if db == self.db() {
            return self.touch(key);
        }
        let (from, is_there) = (self.db(), self.as_event("", |txn| txn.copy(key, key, db))?);
        if is_there {
            self.as_event("move_from", |txn| txn.delete(key))?;
            self.select(db);
            self.add_event("move_to", key)?;
            self.select(from);
        }
        Ok(is_there)
    }

    /// Copies a value, with its deadline, in place of what the other key holds. `false` if there
    /// is no value to copy.
    pub fn copy(&mut self, from: &[u8], to: &[u8], to_db: u32) -> Result<bool> {
        let source = self.find(self.db(), from)?;
        let Some(&entry) = source.entry() else { return Ok(false) };
        if (self.db(), from) == (to_db, to) {
            return Ok(true);
        }
        let target = self.find(to_db, to)?;
        if entry.header.kind.is_bytes() {
            self.steps().retain_chunks(entry.header.size);
        }
        self.steps().spend(cost(&source))?;
        let body = match entry.body {
            Body::Inline(_) => entry.body,
            Body::Rows(home, offset) => {
                Body::Rows(self.copy_rows(&source, &home, &target)?, offset)
            }
        };
        let header = Header { version: self.log_index(), ..entry.header };
        self.put(&target, Entry { header, body }, |out| out.extend_from_slice(behind(&source)));
        Ok(true)
    }

    /// Copies the rows of a large value for another key. They keep their numbers, by which they refer
    /// to each other.
    fn copy_rows(&mut self, source: &Found, home: &Home, target: &Found) -> Result<Home> {
        let copy = self.new_home(target);
        let (column, numbers) = self.rows_of(source)?;
        for number in numbers {
            let row = self.view().row_once(column, &home.row(number))?;
            if let Some(row) = row {
                if column == Column::Pages {
                    self.steps().spend(steps::written(row.value().len() as u64))?;
                }
                self.put_row(column, Row::of(&copy.row(number), row.value()));
            }
        }
        Ok(copy)
    }

    /// The rows that a large value may have: in which column, under which numbers.
    fn rows_of(&self, found: &Found) -> Result<(Column, Vec<u64>)> {
        let Some((row, entry)) = &found.old else { return Ok((Column::Chunks, Vec::new())) };
        if let Some((root, _)) = Branch::root(row, entry)? {
            let mut numbers = Vec::new();
            root.list_pages(self, &mut numbers)?;
            return Ok((Column::Pages, numbers));
        }
        if entry.header.kind.is_bytes() {
            let chunks = entry.header.size.div_ceil(CHUNK_BYTES as u64);
            return Ok((Column::Chunks, (0..chunks).collect()));
        }
        let mut numbers = Vec::new();
        Collection::decode(row, entry)?.for_each_page(self, &mut |number, _| {
            numbers.push(number);
            Ok(())
        })?;
        Ok((Column::Pages, numbers))
    }

    /// Changes the header of a key and leaves its value as it is.
    fn rewrite(&mut self, found: &Found, change: impl FnOnce(&mut Header)) -> Result<bool> {
        let Some(&entry) = found.entry() else { return Ok(false) };
        self.steps().spend(cost_in_row(found))?;
        let mut header = Header { version: self.log_index(), ..entry.header };
        change(&mut header);
        let entry = Entry { header, ..entry };
        self.put(found, entry, |out| out.extend_from_slice(behind(found)));
        Ok(true)
    }

    /// Removes all keys of a database. The work does not grow with their number.
    pub fn flush_db(&mut self, db: u32) {
        let has_keys = self.state.root.space(db).is_some_and(|space| space.keys() > 0);
        if has_keys && let Some(space) = self.state.root.remove(db) {
            self.state.dead_keys += space.keys();
        }
        self.steps().retain(EVENT_BYTES);
        self.state.touched.emptied.push(db);
    }

    /// Removes all keys of all databases.
    pub fn flush_all(&mut self) {
        let dbs: Vec<u32> = self.state.root.spaces.iter().map(|(db, _)| *db).collect();
        // Its own in any case: a flush is told even where there was nothing.
        dbs.into_iter().chain([self.db()]).for_each(|db| self.flush_db(db));
    }

    /// Lets two databases exchange their keys.
    pub fn swap_db(&mut self, a: u32, b: u32) {
        if a != b {
            self.steps().retain(EVENT_BYTES);
            self.state.root.swap(a, b);
            self.state.touched.emptied.extend([a, b]);
        }
    }
}

/// What it costs to write once more what belongs to a key: whole strings, however this node keeps them, and
/// what stands behind the headers of collections.
fn cost(found: &Found) -> u64 {
    steps::written(match found.entry() {
        Some(entry) if entry.header.kind.is_bytes() => entry.header.size,
        _ => behind(found).len() as u64,
    })
}

/// What it costs to write the row of a key anew. A string may lie in it or not, and is taken to if it may; if
/// it is too long, a chunk of it may have to be written.
pub(crate) fn cost_in_row(found: &Found) -> u64 {
    match found.entry().map(|entry| entry.header) {
        Some(Header { kind, size, .. }) if kind.is_bytes() && size > INLINE_BYTES_MAX => {
            steps::written(CHUNK_BYTES as u64)
        }
        _ => cost(found),
    }
}

/// What stands behind the header that was found: an inline value, or where trees begin.
pub(crate) fn behind(found: &Found) -> &[u8] {
    match &found.old {
        Some((row, Entry { body: Body::Inline(offset) | Body::Rows(_, offset), .. })) => {
            &row.value()[*offset..]
        }
        None => &[],
    }
}
