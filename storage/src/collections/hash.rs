//! Hashes: fields and their values.

mod batched;

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

pub use batched::{FieldEdit, FieldState};

use super::collection::{Collection, Open};
use super::members::{HASH_BYTES, hashed};
use super::tree::Pages;
use crate::Millis;
use crate::error::Result;
use crate::header::{Encoding, Entry, Kind};
use crate::layout::key_in;
use crate::limits::{Limit, Limits};
use crate::row::Row;
use crate::txn::Txn;
use crate::view::View;

/// A hash to read from; without fields, if there is none.
pub struct Hash<'v> {
    pub(super) pages: &'v dyn Pages,
    pub(super) now: Collection,
    /// Fields that have expired and are still among the elements; see [`super::field_deadlines`].
    pub(super) expired: u64,
}

/// A hash that a transaction changes. What has changed is written when it is dropped; a hash without
/// fields is then no key any more.
pub struct HashMut<'t, 's>(pub(super) Open<'t, 's>);

impl View<'_> {
    /// The hash under a key.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn hash(&self, key: &[u8]) -> Result<Hash<'_>> {
        let mut hash = Hash::new(self, self.collection(key, Kind::Hash)?)?;
        if hash.expired > 0 && self.is_expiry_suspended(key) {
            hash.expired = 0;
        } else if hash.expired > 0 {
            // The header tells of those alone, not which one is next.
            hash.next_deadline()?.into_iter().for_each(|deadline| self.note_deadline(deadline));
        }
        Ok(hash)
    }

    /// How many fields of a hash have expired since it was changed.
    pub(crate) fn expired_fields(&self, row: &Row, entry: &Entry) -> Result<u64> {
        Ok(Hash::new(self, Collection::decode(row, entry)?)?.expired)
    }
}

impl<'s> Txn<'s> {
    /// The hash under a key, to change it.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn hash(&mut self, key: &[u8]) -> Result<HashMut<'_, 's>> {
        self.state.touched.trim_fields();
        Open::new(self, key, Kind::Hash).map(HashMut)
    }
}

impl Hash<'_> {
    /// How many fields there are.
    pub fn len(&self) -> u64 {
        self.now.len - self.expired
    }

    /// Whether there is no such hash.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value of a field.
    pub fn get(&self, field: &[u8]) -> Result<Option<Bytes>> {
        if self.has_expired(field)? {
            return Ok(None);
        }
        let place = self.now.find_name(self.pages, field)?;
        self.pages.steps().reserve(place.bytes() as u64)?;
        Ok(place.kept_value())
    }

    /// Whether a field exists.
    #[doc(hidden)]
    pub fn contains(&self, field: &[u8]) -> Result<bool> {
        Ok(!self.has_expired(field)? && self.now.find_name(self.pages, field)?.is_there)
    }

    /// The fields at some indexes, and their values: for random choices, which are then uniform.
    pub fn at(&self, indexes: &[u64]) -> Result<Vec<(Bytes, Bytes)>> {
        let gaps = self.gaps()?;
        let mut found = Vec::with_capacity(indexes.len());
        for index in indexes {
            let place = self.now.at(self.pages, index + gaps.before(*index))?;
            let element = place.kept_key().zip(place.kept_value());
            found.extend(element.map(|(key, value)| (self.now.name_in(key), value)));
        }
        Ok(found)
    }

    /// Calls `f` with the fields of a range of indexes and their values, until it breaks.
    pub fn for_each(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        let gaps = self.gaps()?;
        let (mut index, mut passed) = (range.start, gaps.before(range.start));
        let end = range.end.saturating_add(gaps.before(range.end));
        self.now.walk(self.pages, index + passed..end, |key, value| {
            if gaps.is_at(passed, index) {
                passed += 1;
                return ControlFlow::Continue(());
            }
            index += 1;
            f(self.now.name_in(key), value)
        })
    }

    /// As [`Hash::for_each`] over all fields, and faster, for whoever keeps nothing.
    pub fn visit(&self, mut f: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>) -> Result<()> {
        if self.expired > 0 {
            return self.for_each(0..self.len(), |field, value| f(&field, &value));
        }
        let name = if self.now.encoding == Encoding::Hashtable { HASH_BYTES } else { 0 };
        self.now.visit(self.pages, 0..self.len(), |key, value| f(&key[name..], value))
    }

    /// Calls `f` with about `count` fields from a cursor on, and returns the next cursor. Both start
    /// and end are 0.
    pub fn scan(&self, cursor: u64, count: usize, mut f: impl FnMut(Bytes, Bytes)) -> Result<u64> {
        let mut found = Vec::new();
        let next = self.now.scan(self.pages, cursor, count, |field, value| {
            found.push((field, value));
        })?;
        for (field, value) in found {
            if !self.has_expired(&field)? {
                f(field, value);
            }
        }
        Ok(next)
    }
}

impl HashMut<'_, '_> {
    /// The hash as it is now.
    pub fn read(&self) -> Result<Hash<'_>> {
        Hash::new(self.0.pages(), self.0.now().clone())
    }

    /// Prepares for so many new fields.
    pub fn expect(&mut self, fields: usize) -> Result<()> {
        let stays_small = self.limits().allow(Limit::HashFields, fields) || !self.is_small();
        if stays_small { Ok(()) } else { self.grow() }
    }

    /// Sets a field, which then has no deadline. `true` if it is new.
    pub fn insert(&mut self, field: &[u8], value: &[u8]) -> Result<bool> {
        let is_new = self.insert_keep_deadline(field, value)?;
        if !is_new {
            self.set_deadline(field, None)?;
        }
        Ok(is_new)
    }

    /// Sets a field and leaves its deadline as it is. `true` if it is new.
    pub fn insert_keep_deadline(&mut self, field: &[u8], value: &[u8]) -> Result<bool> {
        self.remove_if_expired(field)?;
        self.note_field(field);
        let limits = self.limits();
        if self.is_small() && !is_short(&limits, field, value) {
            self.grow()?;
        }
        let place = self.0.now().find_name(self.0.pages(), field)?;
        let is_new = !place.is_there;
        if self.is_small() {
            self.0.replace(place, Some((field, value)))?;
            if !limits.allow(Limit::HashFields, self.0.now().len as usize) {
                self.grow()?;
            }
        } else {
            let key = hashed(self.0.pages(), field);
            self.0.replace(place, Some((&key, value)))?;
        }
        self.note_deadlines()?;
        Ok(is_new)
    }

    /// Puts fields, their values and their deadlines into a hash that has none. All fields must differ, and
    /// no deadline may have passed.
    pub fn fill(&mut self, fields: &[(Bytes, Bytes, Option<Millis>)]) -> Result<()> {
        let limits = self.limits();
        let are_short = || fields.iter().all(|(field, value, _)| is_short(&limits, field, value));
        let elements = fields.iter().map(|(field, value, _)| (&field[..], &value[..]));
        self.0.touch();
        if !limits.allow(Limit::HashFields, fields.len()) || !are_short() {
            self.0.become_hashed(elements)?;
        } else {
            self.0.become_small(Encoding::Listpack, &elements.collect::<Vec<_>>())?;
        }
        let deadline =
            |(field, _, deadline): &(Bytes, _, Option<_>)| Some((field.clone(), (*deadline)?));
        let deadlines: Vec<_> = fields.iter().filter_map(deadline).collect();
        if deadlines.is_empty() { Ok(()) } else { self.begin_deadlines(&deadlines) }
    }

    /// Removes a field. `false` if there is none.
    pub fn remove(&mut self, field: &[u8]) -> Result<bool> {
        let is_there = !self.has_expired(field)? && self.take_out(field)?;
        if is_there {
            self.note_field(field);
        }
        self.note_deadlines()?;
        Ok(is_there)
    }

    /// Removes what there is of a field. `false` if there is nothing.
    pub(super) fn take_out(&mut self, field: &[u8]) -> Result<bool> {
        let place = self.0.now().find_name(self.0.pages(), field)?;
        let is_there = place.is_there;
        if is_there {
            self.0.replace(place, None)?;
            self.0.change_deadlines(|fields| fields.remove_member(field).map(drop))?;
        }
        Ok(is_there)
    }

    /// Records a changed field, if subkey notifications are enabled.
    #[inline]
    pub(super) fn note_field(&mut self, field: &[u8]) {
        let (found, touched) = (&self.0.found, &mut self.0.txn.state.touched);
        if touched.records_fields() {
            touched.note_field(found.db, key_in(found.meta.bytes()), field);
        }
    }

    fn is_small(&self) -> bool {
        self.0.now().encoding == Encoding::Listpack
    }

    /// Becomes large, and its deadlines with it.
    fn grow(&mut self) -> Result<()> {
        let deadlines = self.read()?.deadlines_in(0..u64::MAX)?;
        let has_deadlines = self.0.now().deadlines().is_some();
        self.0.hash_names()?;
        if has_deadlines { self.begin_deadlines(&deadlines) } else { Ok(()) }
    }

    fn limits(&self) -> Limits {
        self.0.pages().limits()
    }
}

/// Whether a small hash may have such a field.
fn is_short(limits: &Limits, field: &[u8], value: &[u8]) -> bool {
    limits.allow(Limit::HashBytes, field.len().max(value.len()))
}
