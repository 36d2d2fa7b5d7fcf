//! Blobs: values that lie as strings do, under a kind of their own. Only their commands know what the bytes mean.
//!
//! Invariants
//! * Reading or changing a part costs by the chunks that it lies in, however long the blob is.
//! * That cost is the same whether or not this node keeps the blob in chunks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Place;
use std::ops::Range;

use crate::STRING_BYTES_MAX;
use crate::error::{Error, Result};
use crate::header::{Body, Encoding, Entry, Header, Kind};
use crate::json::Branch;
use crate::options::INLINE_BYTES_MAX;
use crate::row::Row;
use crate::steps::{self, RowId};
use crate::strings::{CHUNK, chunks_of};
use crate::txn::{Found, Txn};
use crate::view::View;

/// A blob that is read and changed in parts. Changes stay here until [`Txn::save_blob`]; until then nothing else
/// may change its key.
pub struct Blob {
    kind: Kind,
    size: u64,
    stored: Option<(Row, Entry)>,
    /// Chunks by their numbers, each at least as long as the stored one.
    changed: BTreeMap<u64, Vec<u8>>,
}

impl Blob {
    /// An empty one, for a key that does not exist.
    pub fn new(kind: Kind) -> Self {
        Self { kind, size: 0, stored: None, changed: BTreeMap::new() }
    }

    /// Its length in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// A part of it. What was never written is zeros, also beyond its end.
    pub fn read(&self, view: &View<'_>, range: Range<u64>) -> Result<Vec<u8>> {
        view.steps().hold(range.end - range.start)?;
        let mut out = Vec::with_capacity((range.end - range.start) as usize);
        for (number, part) in parts_of(range) {
            view.steps().spend(steps::ELEMENT)?;
            let end = out.len() + part.len();
            match self.changed.get(&number) {
                Some(chunk) => out.extend_from_slice(clipped(chunk, part)),
                None => out.extend(stored_part(view, self.stored.as_ref(), number, part)?),
            }
            out.resize(end, 0);
        }
        Ok(out)
    }

    /// Changes a part of it, which may lie beyond its end.
    pub fn write(&mut self, view: &View<'_>, offset: u64, mut bytes: &[u8]) -> Result<()> {
        let end = offset.saturating_add(bytes.len() as u64);
        if end > STRING_BYTES_MAX {
            return Err(Error::TooLong);
        }
        view.steps().spend(steps::ELEMENT + steps::read(bytes.len() as u64))?;
        self.size = self.size.max(end);
        for (number, part) in parts_of(offset..end) {
            let chunk = match self.changed.entry(number) {
                Place::Occupied(place) => place.into_mut(),
                Place::Vacant(place) => {
                    view.steps().spend(steps::written(CHUNK))?;
                    view.steps().reserve(CHUNK)?;
                    place.insert(stored_part(
                        view,
                        self.stored.as_ref(),
                        number,
                        0..CHUNK as usize,
                    )?)
                }
            };
            let (own, rest) = bytes.split_at(part.len());
            chunk.resize(chunk.len().max(part.end), 0);
            chunk[part].copy_from_slice(own);
            bytes = rest;
        }
        Ok(())
    }
}

/// The chunks that a range of bytes lies in, and where in each.
fn parts_of(range: Range<u64>) -> impl Iterator<Item = (u64, Range<usize>)> {
    chunks_of(&range).map(move |number| {
        let within = |offset: u64| offset.saturating_sub(number * CHUNK).min(CHUNK) as usize;
        (number, within(range.start)..within(range.end))
    })
}

fn clipped(bytes: &[u8], range: Range<usize>) -> &[u8] {
    bytes.get(range.start..range.end.min(bytes.len())).unwrap_or_default()
}

/// Part of a chunk, as far as the stored blob reaches.
fn stored_part(
    view: &View<'_>,
    stored: Option<&(Row, Entry)>,
    number: u64,
    part: Range<usize>,
) -> Result<Vec<u8>> {
    let Some((row, Entry { header, body })) = stored else { return Ok(Vec::new()) };
    let [start, end] = [part.start, part.end].map(|at| header.size.min(number * CHUNK + at as u64));
    match body {
        Body::Inline(offset) => Ok(row.value()[*offset..][start as usize..end as usize].to_vec()),
        Body::Rows(home, _) => {
            // A shorter one has no such row on some replicas.
            if header.size > INLINE_BYTES_MAX {
                view.steps().pay_for(|| RowId::Page(home.generation, number))?;
            }
            Ok(view.chunks(home, start..end)?.into())
        }
    }
}

impl View<'_> {
    /// A blob of which nothing is read yet. A JSON document that is stored as branches is not a blob.
    pub fn blob(&self, key: &[u8], kind: Kind) -> Result<Option<Blob>> {
        let found = self.entry_of_kind(key, kind)?;
        if let Some((row, entry)) = &found
            && Branch::root(row, entry)?.is_some()
        {
            return Err(Error::WrongType);
        }
        Ok(found.map(|it| Blob { size: it.1.header.size, stored: Some(it), ..Blob::new(kind) }))
    }
}

impl Txn<'_> {
    /// Replaces or creates a blob. Its deadline stays.
    pub fn set_blob(&mut self, key: &[u8], kind: Kind, bytes: &[u8]) -> Result<()> {
        self.check_writing(bytes.len(), bytes.len() as u64)?;
        let found = self.find(self.db(), key)?;
        self.put_whole(&found, self.blob_header(&found, kind, bytes.len() as u64)?, bytes);
        Ok(())
    }

    /// Writes the changes of a blob, if it has any. Its deadline stays.
    pub fn save_blob(&mut self, key: &[u8], blob: Blob) -> Result<()> {
        if blob.changed.is_empty() {
            return Ok(());
        }
        let found = self.find(self.db(), key)?;
        if found.entry().is_none_or(|old| old.header.size <= INLINE_BYTES_MAX) {
            self.steps().spend(steps::written(blob.size.min(INLINE_BYTES_MAX)))?;
        }
        let chunks = blob.changed.iter().map(|(number, chunk)| (number * CHUNK, &chunk[..]));
        self.put_parts(&found, self.blob_header(&found, blob.kind, blob.size)?, chunks)
    }

    pub(crate) fn blob_header(&self, found: &Found, kind: Kind, size: u64) -> Result<Header> {
        let old = found.entry().map(|entry| entry.header);
        if old.is_some_and(|old| old.kind != kind) {
            return Err(Error::WrongType);
        }
        let (version, deadline) = (self.log_index(), old.and_then(|old| old.deadline));
        Ok(Header {
            kind,
            encoding: Encoding::Raw,
            version,
            deadline,
            fields: None,
            fence: 0,
            size,
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::{Options, Shared, Store, TxnRng};

    /// Writes at random into a blob that grows, and into a vector. Returns the steps left, and the digest.
    fn play(inline_bytes_max: usize) -> Result<(u64, [u8; 16])> {
        let dir = tempfile::tempdir().expect("a directory");
        let options = Options { inline_bytes_max, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(8 << 20))?;
        let (mut txn, mut rng, mut model) = (store.begin(), TxnRng::seed_from_u64(1), Vec::new());
        txn.steps().grant(1 << 40);
        txn.steps().set_row_price(1000);
        for round in 1..100 {
            let mut blob = txn.view().blob(b"k", Kind::Bloom)?.unwrap_or(Blob::new(Kind::Bloom));
            for _ in 0..3 {
                let offset = rng.random_range(0..round * 2000);
                let bytes = vec![rng.random::<u8>(); rng.random_range(0..round * 200)];
                blob.write(&txn.view(), offset as u64, &bytes)?;
                model.resize(model.len().max(offset + bytes.len()), 0);
                model[offset..][..bytes.len()].copy_from_slice(&bytes);
                let from = rng.random_range(0..model.len());
                let read = blob.read(&txn.view(), from as u64..blob.size() + 1)?;
                assert!(read == [&model[from..], &[0]].concat(), "round {round}");
            }
            txn.save_blob(b"k", blob)?;
            assert!(txn.view().whole_blob(b"k", Kind::Bloom)?.is_some_and(|it| it == model));
        }
        let left = txn.steps().budget();
        store.commit(txn, Bytes::new())?;
        Ok((left, store.digest()?))
    }

    #[test]
    fn a_blob_holds_and_costs_the_same_inline_and_in_chunks() {
        assert_eq!(play(100).expect("plays"), play(INLINE_BYTES_MAX as usize).expect("plays"));
    }
}
