//! Strings: inline up to a length, in chunks above it.
//!
//! A chunk is a row of `chunks` in the value's home, under its number. Only chunks that were written exist: a
//! missing row, like the missing end of a short one, reads as zeros. So writing a byte at the end
//! of 512 MiB writes one chunk, and changing a bit in the middle rewrites one chunk.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::header::{Body, Encoding, Entry, Header, Kind};
use crate::json::Branch;
use crate::keys::{behind, cost_in_row};
use crate::layout::{CHUNK_BYTES, Home, slot_in};
use crate::row::{Column, Row};
use crate::steps;
use crate::txn::{Found, Txn};
use crate::view::View;
use crate::{Millis, STRING_BYTES_MAX};

pub(crate) const CHUNK: u64 = CHUNK_BYTES as u64;
/// What is read at once of a string that may be too long to be held.
const PIECE_BYTES: usize = 8 * CHUNK_BYTES;
/// Fetching a byte of a piece and looking at it.
const PIECE_BYTE_STEPS: u64 = 2;
/// A read of more chunks than this does not push other rows out of the cache.
const CACHED_CHUNKS_MAX: u64 = 4;

impl View<'_> {
    /// A whole string.
    pub fn string(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.whole_blob(key, Kind::String)
    }

    /// All bytes of a [`crate::Blob`].
    #[inline]
    pub fn whole_blob(&self, key: &[u8], kind: Kind) -> Result<Option<Bytes>> {
        let Some((row, entry)) = self.entry_of_kind(key, kind)? else { return Ok(None) };
        if let Some((root, _)) = Branch::root(&row, &entry)? {
            return root.text(self).map(Some);
        }
        self.steps().hold(entry.header.size)?;
        match entry.body {
            Body::Inline(offset) => Ok(Some(row.value_from(offset))),
            Body::Rows(home, _) => self.chunks(&home, 0..entry.header.size).map(Some),
        }
    }

    /// Length of a string; 0 if there is no such key.
    pub fn string_len(&self, key: &[u8]) -> Result<u64> {
        Ok(self.string_entry(key)?.map_or(0, |(_, entry)| entry.header.size))
    }

    /// Part of a string, as far as it reaches.
    pub fn string_range(&self, key: &[u8], range: Range<u64>) -> Result<Bytes> {
        let Some((row, entry)) = self.string_entry(key)? else { return Ok(Bytes::new()) };
        let end = range.end.min(entry.header.size);
        let range = range.start.min(end)..end;
        self.steps().hold(range.end - range.start)?;
        match entry.body {
            Body::Inline(offset) => {
                let (start, end) = (range.start as usize, range.end as usize);
                Ok(Bytes::copy_from_slice(&row.value()[offset + start..offset + end]))
            }
            Body::Rows(home, _) => self.chunks(&home, range),
        }
    }

    /// A string to be read piece by piece, for one that may be too long to be held.
    pub fn long_string(&self, key: &[u8]) -> Result<Option<LongString<'_>>> {
        let found = self.string_entry(key)?;
        Ok(found.map(|(row, entry)| LongString { view: self, row, entry }))
    }

    fn string_entry(&self, key: &[u8]) -> Result<Option<(Row, Entry)>> {
        self.entry_of_kind(key, Kind::String)
    }

    pub(crate) fn entry_of_kind(&self, key: &[u8], kind: Kind) -> Result<Option<(Row, Entry)>> {
        match self.entry_to_read(key)? {
            Some((_, entry)) if entry.header.kind != kind => Err(Error::WrongType),
            other => Ok(other),
        }
    }

    pub(crate) fn chunks(&self, home: &Home, range: Range<u64>) -> Result<Bytes> {
        let mut out = vec![0; (range.end - range.start) as usize];
        let chunks = chunks_of(&range);
        let is_cached = chunks.end - chunks.start <= CACHED_CHUNKS_MAX;
        for number in chunks {
            let key = home.row(number);
            let row = if is_cached {
                self.row(Column::Chunks, &key)?
            } else {
                self.row_once(Column::Chunks, &key)?
            };
            if let Some(row) = row {
                let start = number * CHUNK;
                let end = range.end.min(start + row.value().len() as u64);
                let from = range.start.max(start);
                if from >= end {
                    // The chunk ends before the range begins: zeros, as of a sparse one.
                    continue;
                }
                let to = (from - range.start) as usize..(end - range.start) as usize;
                out[to]
                    .copy_from_slice(&row.value()[(from - start) as usize..(end - start) as usize]);
            }
        }
        Ok(out.into())
    }
}

/// A string of which nothing is held but what is read.
pub struct LongString<'v> {
    view: &'v View<'v>,
    row: Row,
    entry: Entry,
}

impl LongString<'_> {
    /// Its length in bytes.
    #[expect(clippy::len_without_is_empty, reason = "nobody asks")]
    pub fn len(&self) -> u64 {
        self.entry.header.size
    }

    /// Gives `f` what lies in `range`, which must be within it, piece by piece until that breaks.
    pub fn for_each_piece(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> Result<()> {
        for start in range.clone().step_by(PIECE_BYTES) {
            let end = range.end.min(start + PIECE_BYTES as u64);
            if f(&self.piece(start..end)?).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn piece(&self, range: Range<u64>) -> Result<Bytes> {
        let (steps, bytes) = (self.view.steps(), range.end - range.start);
        steps.spend(steps::read(bytes))?;
        steps.spend_by_rule(steps.rate(0, PIECE_BYTE_STEPS * bytes))?;
        match self.entry.body {
            Body::Inline(offset) => {
                let value = self.row.value_from(offset);
                Ok(value.slice(range.start as usize..range.end as usize))
            }
            Body::Rows(home, _) => self.view.chunks(&home, range),
        }
    }
}

/// The numbers of the chunks a range of bytes lies in.
pub(crate) fn chunks_of(range: &Range<u64>) -> Range<u64> {
    range.start / CHUNK..range.end.div_ceil(CHUNK)
}

impl Txn<'_> {
    /// Sets a key to a string, whatever it held before.
    pub fn set_string(&mut self, key: &[u8], value: &[u8], deadline: Option<Millis>) -> Result<()> {
        self.check_writing(value.len(), value.len() as u64)?;
        let mut found = self.find(self.db(), key)?;
        if deadline.is_some_and(|deadline| deadline <= self.now()) {
            self.remove(&mut found);
            return Ok(());
        }
        self.replace(&found, value, deadline);
        Ok(())
    }

    /// Sets a key to a string and leaves its deadline as it is.
    pub fn set_string_keep_deadline(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.check_writing(value.len(), value.len() as u64)?;
        let found = self.find(self.db(), key)?;
        let deadline = found.entry().and_then(|entry| entry.header.deadline);
        self.replace(&found, value, deadline);
        Ok(())
    }

    /// Gives a string the token of a fenced write, if there is one under the key.
    pub fn set_fence(&mut self, key: &[u8], fence: u64) -> Result<()> {
        let found = self.find_string(key)?;
        let Some(&entry) = found.entry() else { return Ok(()) };
        self.steps().spend(cost_in_row(&found))?;
        let header = Header { fence, version: self.log_index(), ..entry.header };
        self.put(&found, Entry { header, ..entry }, |out| out.extend_from_slice(behind(&found)));
        Ok(())
    }

    /// Puts in the place of a string, if there is one, what `change` makes of it, which also tells a result.
    /// Its deadline stays.
    pub fn update_string<T, E: From<Error>>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(Option<&[u8]>) -> Result<(T, String), E>,
    ) -> Result<T, E> {
        let found = self.find_string(key)?;
        let size = found.entry().map_or(0, |entry| entry.header.size);
        self.steps().hold(size)?;
        let chunks = match found.entry().map(|entry| entry.body) {
            Some(Body::Rows(home, _)) => Some(self.view().chunks(&home, 0..size)?),
            _ => None,
        };
        let old = found.entry().map(|_| chunks.as_deref().unwrap_or(behind(&found)));
        let (result, new) = change(old)?;
        self.check_writing(new.len(), new.len() as u64)?;
        let deadline = found.entry().and_then(|entry| entry.header.deadline);
        self.replace(&found, new.as_bytes(), deadline);
        Ok(result)
    }

    /// Adds to the end of a string, or sets it if there is none. Returns the new length.
    pub fn append(&mut self, key: &[u8], bytes: &[u8]) -> Result<u64> {
        let found = self.find_string(key)?;
        match found.entry() {
            None => {
                self.check_writing(bytes.len(), bytes.len() as u64)?;
                self.replace(&found, bytes, None);
                Ok(bytes.len() as u64)
            }
            Some(entry) => {
                let offset = entry.header.size;
                self.write(&found, offset, bytes)
            }
        }
    }

    /// Writes into a string from an offset on; what lies between its end and the offset becomes
    /// zeros. Returns the new length. Without bytes, nothing changes.
    pub fn write_at(&mut self, key: &[u8], offset: u64, bytes: &[u8]) -> Result<u64> {
        let found = self.find_string(key)?;
        if bytes.is_empty() {
            return Ok(found.entry().map_or(0, |entry| entry.header.size));
        }
        self.write(&found, offset, bytes)
    }

    fn find_string(&mut self, key: &[u8]) -> Result<Found> {
        let found = self.find(self.db(), key)?;
        match found.entry() {
            Some(entry) if entry.header.kind != Kind::String => Err(Error::WrongType),
            _ => Ok(found),
        }
    }

    /// The fence stays for as long as the key holds a string.
    fn string_header(
        &self,
        found: &Found,
        encoding: Encoding,
        deadline: Option<Millis>,
        size: u64,
    ) -> Header {
        let (version, fence) = (self.log_index(), found.entry().map_or(0, |old| old.header.fence));
        Header { kind: Kind::String, encoding, version, deadline, fields: None, fence, size }
    }

    /// Writes a whole string.
    fn replace(&mut self, found: &Found, value: &[u8], deadline: Option<Millis>) {
        let encoding = Encoding::of_string(value);
        let header = self.string_header(found, encoding, deadline, value.len() as u64);
        self.put_whole(found, header, value);
    }

    /// Writes all bytes of a string or a blob.
    #[inline]
    pub(crate) fn put_whole(&mut self, found: &Found, header: Header, value: &[u8]) {
        if self.stores_inline(found, value.len()) {
            let entry = Entry { header, body: Body::Inline(0) };
            self.put(found, entry, |out| out.extend_from_slice(value));
            return;
        }
        let home = self.new_home(found);
        self.charge_chunks(&header, &home, 0..header.size);
        for (number, chunk) in (0..).zip(value.chunks(CHUNK_BYTES)) {
            self.put_row(Column::Chunks, Row::of(&home.row(number), chunk));
        }
        self.put(found, Entry { header, body: Body::Rows(home, 0) }, |_| ());
    }

    /// Writes part of a string. What lies in the row of its key is written anew as a whole.
    fn write(&mut self, found: &Found, offset: u64, bytes: &[u8]) -> Result<u64> {
        let end = offset.saturating_add(bytes.len() as u64);
        self.check_writing(bytes.len(), end)?;
        self.steps().spend(cost_in_row(found))?;
        let old = found.entry().copied();
        let size = old.map_or(0, |entry| entry.header.size).max(end);
        let deadline = old.and_then(|entry| entry.header.deadline);
        let header = self.string_header(found, Encoding::Raw, deadline, size);
        self.put_parts(found, header, [(offset, bytes)])?;
        Ok(size)
    }

    /// Writes parts of a string or a blob, each at its offset, all within the size in the header.
    pub(crate) fn put_parts<'p>(
        &mut self,
        found: &Found,
        header: Header,
        parts: impl IntoIterator<Item = (u64, &'p [u8])>,
    ) -> Result<()> {
        let home = match found.entry().and_then(|entry| entry.body.home()) {
            Some(home) => home,
            None if self.stores_inline(found, header.size as usize) => {
                self.put(found, Entry { header, body: Body::Inline(0) }, |out| {
                    let start = out.len();
                    out.extend_from_slice(behind(found));
                    out.resize(start + header.size as usize, 0);
                    for (offset, bytes) in parts {
                        out[start + offset as usize..][..bytes.len()].copy_from_slice(bytes);
                    }
                });
                return Ok(());
            }
            None => {
                let home = self.new_home(found);
                self.write_chunks(&home, 0, behind(found))?;
                home
            }
        };
        for (offset, bytes) in parts {
            self.charge_chunks(&header, &home, offset..offset + bytes.len() as u64);
            self.write_chunks(&home, offset, bytes)?;
        }
        self.put(found, Entry { header, body: Body::Rows(home, 0) }, |_| ());
        Ok(())
    }

    fn write_chunks(&mut self, home: &Home, offset: u64, bytes: &[u8]) -> Result<()> {
        let end = offset + bytes.len() as u64;
        for number in chunks_of(&(offset..end)) {
            let start = number * CHUNK;
            let (from, to) = (offset.max(start), end.min(start + CHUNK));
            let part = &bytes[(from - offset) as usize..(to - offset) as usize];
            let key = home.row(number);
            if part.len() == CHUNK_BYTES {
                self.put_row(Column::Chunks, Row::of(&key, part));
                continue;
            }
            let old = self.view().row(Column::Chunks, &key)?;
            let mut chunk = old.map_or_else(Vec::new, |row| row.value().to_vec());
            let (from, to) = ((from - start) as usize, (to - start) as usize);
            chunk.resize(chunk.len().max(to), 0);
            chunk[from..to].copy_from_slice(part);
            self.put_row(Column::Chunks, Row::of(&key, &chunk));
        }
        Ok(())
    }

    /// Whether so many bytes may be written into a string that is then `len` long.
    pub(crate) fn check_writing(&self, bytes: usize, len: u64) -> Result<()> {
        if len > STRING_BYTES_MAX {
            return Err(Error::TooLong);
        }
        self.steps().spend(steps::written(bytes as u64))
    }

    /// Where the rows of a new large value of a key are to be.
    pub(crate) fn new_home(&mut self, found: &Found) -> Home {
        let generation = self.state.root.next_generation;
        self.state.root.next_generation += 1;
        Home { slot: slot_in(found.meta.bytes()), space: found.space, generation }
    }
}
