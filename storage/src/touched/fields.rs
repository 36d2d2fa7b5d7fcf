//! The hash fields that each change affects, for subkey notifications.
//!
//! A node setting enables the recording, so it is not charged, and no state or reply may depend on it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Touched;
use crate::txn::Txn;

/// The memory for the field names of one transaction.
const BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Default, Clone)]
pub(super) struct Fields {
    /// By the position of their change.
    names: BTreeMap<usize, Vec<Bytes>>,
    /// Includes names that were rolled back.
    bytes: usize,
}

impl Txn<'_> {
    /// Records the fields of all following hash changes.
    #[doc(hidden)]
    pub fn record_fields(&mut self) {
        self.state.touched.fields.get_or_insert_default();
    }
}

impl Touched {
    /// All fields of the change at a position, or none if they were not recorded.
    #[doc(hidden)]
    pub fn fields(&self, change: usize) -> &[Bytes] {
        let names = self.fields.as_ref().and_then(|fields| fields.names.get(&change));
        names.map(Vec::as_slice).unwrap_or_default()
    }

    /// The memory of the recorded fields.
    #[doc(hidden)]
    pub fn field_bytes(&self) -> usize {
        self.fields.as_ref().map_or(0, |fields| fields.bytes)
    }

    /// Whether recording stopped at its memory limit.
    #[doc(hidden)]
    pub fn has_lost_fields(&self) -> bool {
        self.field_bytes() > BYTES_MAX
    }

    /// Sets the fields of the next change that is [pushed](Self::push).
    #[doc(hidden)]
    pub fn push_fields(&mut self, names: Vec<Bytes>) {
        if !names.is_empty() {
            let fields = self.fields.get_or_insert_default();
            fields.bytes += names.iter().map(|it| it.len() + size_of::<Bytes>()).sum::<usize>();
            fields.names.insert(self.changes.len(), names);
        }
    }

    pub(crate) fn records_fields(&self) -> bool {
        self.fields.is_some()
    }

    /// Adds a field to the change that an open hash makes when it is closed.
    #[cold]
    pub(crate) fn note_field(&mut self, db: u32, key: &[u8], name: &[u8]) {
        let last = self.changes[self.begun..].last();
        let continues = last.is_some_and(|it| it.db == db && &self.keys[it.key.clone()] == key);
        let change = self.changes.len() - usize::from(continues);
        let Some(fields) = self.fields.as_deref_mut().filter(|it| it.bytes <= BYTES_MAX) else {
            return;
        };
        let names = fields.names.entry(change).or_default();
        // Setting a value and its expiry time notes a field twice.
        if names.last().is_none_or(|last| last[..] != *name) {
            fields.bytes += name.len() + size_of::<Bytes>();
            names.push(Bytes::copy_from_slice(name));
        }
        if fields.bytes > BYTES_MAX {
            fields.names.remove(&change);
        }
    }

    /// Gives the last change the fields of the preceding one, if both concern the same key.
    pub(crate) fn inherit_fields(&mut self) {
        if let Some(fields) = &mut self.fields
            && let [.., previous, last] = &self.changes[..]
            && self.keys[previous.key.clone()] == self.keys[last.key.clone()]
            && let Some(names) = fields.names.get(&(self.changes.len() - 2)).cloned()
        {
            fields.names.insert(self.changes.len() - 1, names);
        }
    }

    /// Drops the fields of changes that were rolled back or never made.
    #[inline]
    pub(crate) fn trim_fields(&mut self) {
        if let Some(fields) = &mut self.fields {
            drop(fields.names.split_off(&self.changes.len()));
        }
    }
}
