//! Converts a format 1 store to the current format.
//!
//! Replicas convert at different log positions and must still converge. The conversion therefore keeps everything that
//! later entries depend on: key versions, space numbers, expired keys and the whole expiry index.

mod source;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

use rocksdb::WriteBatch;

use crate::Millis;
use crate::error::{Result, damaged};
use crate::layout::{EXPIRY_TAG, ROOT_KEY, RowKey, key_in};
use crate::options::{MIB, Options, Shared};
use crate::rocks::{Access, Rocks};
use crate::root::Space;
use crate::row::Column;
use crate::store::Store;
use crate::strings::CHUNK;
use crate::txn::Txn;
pub use source::Format1Store;
use source::Key;

impl Format1Store {
    /// Writes a durable copy in the current format to the new directory `dir`, then reopens and verifies it. Of the
    /// keyspace's own rows, it copies those whose names start with `kept`.
    pub fn convert(&self, dir: &Path, kept: &[u8], shared: &Shared) -> Result<()> {
        let _unthrottled = shared.pace.hurry();
        let rocks = Rocks::open(dir, Access::Create, &Options::default(), shared, &Arc::default())?;
        let copied = self.copy(&rocks, kept);
        rocks.cancel();
        drop(rocks);
        copied?;
        self.verify(dir, kept, shared)
    }

    fn copy(&self, rocks: &Rocks, kept: &[u8]) -> Result<()> {
        let mut batch = WriteBatch::default();
        let mut put = |column: Column, key: &[u8], value: &[u8]| -> Result<()> {
            batch.put_cf(rocks.family(column), key, value);
            if batch.size_in_bytes() >= MIB {
                rocks.write(std::mem::take(&mut batch))?;
            }
            Ok(())
        };
        // The keys are counted again, so that verification notices missing rows.
        let mut root = self.root.clone();
        for (_, space) in &mut root.spaces {
            *space = Space { id: space.id, ..Space::default() };
        }
        let mut value = Vec::new();
        self.for_each_key(|key| {
            root.space_or_new(key.db)?.add(&key.entry.header);
            value.clear();
            key.entry.encode(&mut value);
            value.extend_from_slice(key.inline);
            put(Column::Meta, key.row, &value)?;
            self.for_each_chunk(&key, |home, number, chunk| {
                put(Column::Chunks, &home.row(number), chunk)
            })
        })?;
        self.for_each_system_row(kept, |key, value| put(Column::System, key, value))?;
        put(Column::System, ROOT_KEY, &root.encode(self.applied()))?;
        rocks.write(batch)?;
        rocks.flush()
    }

    fn for_each_system_row(
        &self,
        kept: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        self.for_each_row("system", &[EXPIRY_TAG], &mut visit)?;
        self.for_each_row("system", RowKey::keyspace(kept).bytes(), visit)
    }

    /// Compares the original with what the regular read path returns from `dir`.
    fn verify(&self, dir: &Path, kept: &[u8], shared: &Shared) -> Result<()> {
        let options = Options { background: false, waits_for_room: false, ..Options::default() };
        let store = Store::open(dir, &options, shared)?;
        let mut root = store.core.read().root.clone();
        root.spaces.iter_mut().for_each(|(_, space)| space.deadline_sum = 0);
        ensure(root == self.root, "the key counts")?;
        ensure(store.applied() == self.applied, "the log position")?;
        self.for_each_key(|key| self.verify_key(&store, &key))?;
        self.for_each_system_row(kept, |key, value| {
            let rocks = store.core.rocks.readable()?;
            ensure(rocks.get(Column::System, key)?.as_deref() == Some(value), "a system row")
        })?;
        store.close()
    }

    fn verify_key(&self, store: &Store, key: &Key<'_>) -> Result<()> {
        let (view, name) = (store.view(key.db, 0), key_in(key.row));
        let header = Some(key.entry.header).filter(|it| !it.has_expired(self.root.log_time));
        ensure(view.header(name)? == header, "the metadata of a key")?;
        if header.is_none() {
            return Ok(());
        }
        let compare = |start: u64, expected: &[u8]| {
            let found = view.string_range(name, start..start + expected.len() as u64)?;
            ensure(found == expected, "a value")
        };
        compare(0, key.inline)?;
        self.for_each_chunk(key, |_, number, chunk| compare(number * CHUNK, chunk))
    }
}

fn ensure(matches: bool, what: &str) -> Result<()> {
    let mismatch = || damaged("store", format!("verification found a mismatch in {what}"));
    matches.then_some(()).ok_or_else(mismatch)
}

/// Operations for replaying log entries that were written with format 1.
#[doc(hidden)]
impl Txn<'_> {
    /// Like [`Txn::set_entry`], but does not choose the hash seed: each replica replays a different first entry.
    pub fn set_format_1_entry(&mut self, log_index: u64, now: Millis) {
        let hash_seed = self.state.root.hash_seed;
        self.set_entry(log_index, now, 0);
        self.state.root.hash_seed = hash_seed;
    }

    /// Releases the spaces of the chosen databases if they are empty, as a flush did in format 1. Space numbers
    /// determine the order in which expired keys are swept.
    pub fn release_empty_spaces(&mut self, is_chosen: impl Fn(u32) -> bool) {
        self.state.root.spaces.retain(|(db, space)| !is_chosen(*db) || space.keys() > 0);
    }
}
