//! Deadlines of the fields of a hash.
//!
//! The fields that have one are the members of a sorted set, whose scores are the deadlines. It lies beside
//! the fields: in the row of the key, or in trees of the same home. So a few reads tell when a field expires
//! and how many have expired, and a hash without deadlines is as it would be if there were none.
//!
//! Invariants
//! * A field whose deadline is not after log time does not exist, whoever asks. It stays among the elements
//!   until a sweep removes it, or something is written under its name.
//! * The header tells the first deadline, and the last one if all fields have one: whoever sees it knows
//!   whether the hash still exists, and whether some field has expired.
//! * A hash that has had deadlines goes on as one, as in Redis.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::collection::Collection;
use super::hash::{Hash, HashMut};
use super::members::hashed_keys;
use super::sorted_set::{SortedSet, by_member, key_of};
use super::tree::{Leaf, Pages};
use crate::Millis;
use crate::effects::ExpiredField;
use crate::error::Result;
use crate::header::{Encoding, FieldDeadlines};
use crate::layout::key_in;

/// Where fields that have expired lie between the others: of each, how many others are before it. In order.
pub(super) struct Gaps(Vec<u64>);

impl Gaps {
    /// How many have expired before the field at an index.
    pub fn before(&self, index: u64) -> u64 {
        self.0.partition_point(|before| *before <= index) as u64
    }

    /// Whether the next one, after some that were passed, lies right before the field at an index.
    pub fn is_at(&self, passed: u64, index: u64) -> bool {
        self.0.get(passed as usize) == Some(&index)
    }
}

impl<'v> Hash<'v> {
    /// A hash as a state has it.
    pub(super) fn new(pages: &'v dyn Pages, now: Collection) -> Result<Self> {
        let (mut hash, time) = (Self { pages, now, expired: 0 }, pages.now());
        if hash.now.deadlines().is_some_and(|deadlines| deadlines.ends.have_passed(time)) {
            hash.expired = hash.by_deadline().below(time as f64, true)?;
        }
        Ok(hash)
    }

    /// When a field expires, if ever.
    pub fn deadline(&self, field: &[u8]) -> Result<Option<Millis>> {
        Ok(self.by_deadline().score(field)?.map(|deadline| deadline as Millis))
    }

    /// Calls `f` with every field, its value and its deadline, until it breaks.
    pub fn for_each_with_deadline(
        &self,
        mut f: impl FnMut(Bytes, Bytes, Option<Millis>) -> ControlFlow<()>,
    ) -> Result<()> {
        let (has_any, mut outcome) = (self.deadline_count() > 0, Ok(()));
        self.for_each(0..self.len(), |field, value| {
            match if has_any { self.deadline(&field) } else { Ok(None) } {
                Ok(deadline) => f(field, value, deadline),
                Err(error) => {
                    outcome = Err(error);
                    ControlFlow::Break(())
                }
            }
        })?;
        outcome
    }

    /// How many fields have a deadline.
    pub fn deadline_count(&self) -> u64 {
        self.by_deadline().len() - self.expired
    }

    /// When the next field expires.
    pub(super) fn next_deadline(&self) -> Result<Option<Millis>> {
        Ok(self.by_deadline().at(self.expired)?.map(|(_, deadline)| deadline as Millis))
    }

    /// The fields that have a deadline, the first one first.
    pub fn deadlines(&self) -> Result<Vec<(Bytes, Millis)>> {
        self.deadlines_in(self.expired..u64::MAX)
    }

    /// The same of a range, in which those that have expired come first.
    pub(super) fn deadlines_in(&self, range: Range<u64>) -> Result<Vec<(Bytes, Millis)>> {
        let mut found = Vec::new();
        self.by_deadline().for_each(range, |field, deadline| {
            found.push((field, deadline as Millis));
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    fn by_deadline(&self) -> SortedSet<'v> {
        let none = || Collection::empty(Encoding::Listpack);
        let fields = self.now.deadlines().map_or_else(none, |deadlines| deadlines.fields.clone());
        SortedSet::of(self.pages, fields)
    }

    /// Whether a field is there no more, though its element is.
    pub(super) fn has_expired(&self, field: &[u8]) -> Result<bool> {
        let time = self.pages.now();
        Ok(self.expired > 0 && self.deadline(field)?.is_some_and(|deadline| deadline <= time))
    }

    /// Where the expired fields lie. The work grows with their number, not with that of the others.
    pub(super) fn gaps(&self) -> Result<Gaps> {
        if self.expired == 0 {
            return Ok(Gaps(Vec::new()));
        }
        let expired = self.deadlines_in(0..self.expired)?.into_iter().map(|(field, _)| field);
        let mut gaps: Vec<u64> = match self.now.inline().map(Leaf::page) {
            Some(page) => {
                let expired: BTreeSet<Bytes> = expired.collect();
                let has_expired = |at: &usize| expired.contains(page.key(*at));
                (0..page.len).filter(has_expired).map(|at| at as u64).collect()
            }
            None => expired
                .map(|field| Ok(self.now.find_name(self.pages, &field)?.index()))
                .collect::<Result<_>>()?,
        };
        gaps.sort_unstable();
        gaps.iter_mut().zip(0..).for_each(|(index, expired)| *index -= expired);
        Ok(Gaps(gaps))
    }
}

impl HashMut<'_, '_> {
    /// Gives a field that is there a deadline, or takes it away. One that has passed removes the field.
    pub fn set_deadline(&mut self, field: &[u8], deadline: Option<Millis>) -> Result<()> {
        let (now, has_none) = (self.0.pages().now(), self.0.now().deadlines().is_none());
        match deadline {
            None if has_none => return Ok(()),
            Some(deadline) if deadline <= now => return self.remove(field).map(drop),
            Some(_) if has_none => self.begin_deadlines(&[])?,
            _ => {}
        }
        let count = |hash: &Self| hash.0.now().deadlines().map(|it| it.fields.len);
        let before = count(self);
        self.0.change_deadlines(|fields| {
            match deadline {
                Some(deadline) => fields.put_member(field, deadline as f64),
                None => fields.remove_member(field),
            }
            .map(drop)
        })?;
        // From feature level 5, setting the same expiry time again is a change, as in Redis.
        if deadline.is_some() && self.0.txn.steps().is_calibrated() {
            self.0.touch();
        }
        if deadline.is_some() || count(self) != before {
            self.note_field(field);
        }
        self.note_deadlines()
    }

    /// Removes fields that have expired, but not more than `limit`, and returns how many.
    pub(crate) fn remove_expired(&mut self, limit: u64) -> Result<u64> {
        let hash = self.read()?;
        let count = hash.expired.min(limit);
        let expired = hash.deadlines_in(0..count)?;
        let fields = expired.iter().map(|(field, _)| field);
        if self.0.is_batch(expired.len()) {
            self.0.remove_keys(hashed_keys(self.0.pages(), fields.clone())?)?;
        } else {
            for field in fields.clone() {
                let place = self.0.now().find_name(self.0.pages(), field)?;
                self.0.replace(place, None)?;
            }
        }
        for field in fields {
            self.note_expired(field);
            self.note_field(field);
        }
        self.0.change_deadlines(|fields| fields.remove_members(0..count))?;
        self.note_deadlines()?;
        Ok(count)
    }

    /// Makes place for what is to be written under a name.
    pub(super) fn remove_if_expired(&mut self, field: &[u8]) -> Result<()> {
        if self.has_expired(field)? {
            self.take_out(field)?;
            self.note_expired(field);
        }
        Ok(())
    }

    pub(super) fn note_expired(&mut self, field: &[u8]) {
        self.0.txn.state.touched.removed.expired_fields += 1;
        let (found, effects) = (&self.0.found, &mut self.0.txn.state.touched.effects);
        if effects.are_recorded {
            let [key, field] = [key_in(found.meta.bytes()), field].map(Bytes::copy_from_slice);
            effects.expired_fields.push(ExpiredField { db: found.db, key, field });
        }
    }

    pub(super) fn has_expired(&self, field: &[u8]) -> Result<bool> {
        Ok(self.0.now().deadlines().is_some() && self.read()?.has_expired(field)?)
    }

    /// Begins to keep deadlines, with those that some fields have already.
    pub(super) fn begin_deadlines(&mut self, fields: &[(Bytes, Millis)]) -> Result<()> {
        if self.0.is_batch(fields.len()) {
            self.0.begin_deadlines(&[], &[])?;
            let names = hashed_keys(self.0.pages(), fields.iter().map(|(field, _)| field))?;
            self.0.change_deadlines(|set| {
                set.update_members(names, &mut |position, _| Some(fields[position].1 as f64))
            })?;
            return self.note_deadlines();
        }
        let mut keys: Vec<_> =
            fields.iter().map(|(field, deadline)| key_of(*deadline as f64, field)).collect();
        keys.sort_unstable();
        let elements: Vec<_> = keys.iter().map(|key| (&key[..], &b""[..])).collect();
        let scores = match self.0.now().inline() {
            Some(_) => Vec::new(),
            None => by_member(self.0.pages(), &elements),
        };
        let scores: Vec<_> = scores.iter().map(|(key, score)| (&key[..], &score[..])).collect();
        self.0.begin_deadlines(&elements, &scores)?;
        self.note_deadlines()
    }

    /// Takes note of the first deadline, and of the last one if all fields have one.
    pub(super) fn note_deadlines(&mut self) -> Result<()> {
        let Some(deadlines) = self.0.now().deadlines() else { return Ok(()) };
        let fields = SortedSet::of(self.0.pages(), deadlines.fields.clone());
        let deadline = |member: (Bytes, f64)| member.1 as Millis;
        let last = match fields.len().checked_sub(1) {
            Some(last) if fields.len() == self.0.now().len => fields.at(last)?.map(deadline),
            _ => None,
        };
        let ends = FieldDeadlines { first: fields.at(0)?.map(deadline), last };
        self.0.set_ends(ends);
        Ok(())
    }
}
