//! Batched changes to the fields of a large hash and to their expiry times.

use super::HashMut;
use crate::Millis;
use crate::collections::batch::{Edit, Keys, Removal, Targets};
use crate::collections::members::hashed_keys;
use crate::collections::sorted_set::score_in;
use crate::error::Result;
use crate::steps::Steps;

/// The memory for the expiry time of one field of a batch.
const EXPIRY_BYTES: u64 = 16;

/// A field that exists and has not expired.
#[derive(Clone, Copy)]
pub struct FieldState<'f> {
    /// Its value.
    pub value: &'f [u8],
    /// Its expiry time.
    pub expiry: Option<Millis>,
    /// For charging a copy of the value.
    pub steps: &'f Steps,
}

/// What happens to a field. An expiry time that has passed removes it.
#[derive(Clone, Copy)]
pub enum FieldEdit<'v> {
    /// Nothing.
    Keep,
    /// Removes the field if it exists.
    Remove,
    /// Replaces the expiry time if the field exists.
    Expire(Option<Millis>),
    /// Sets the value and the expiry time.
    Set(&'v [u8], Option<Millis>),
}

impl HashMut<'_, '_> {
    /// Whether this many fields should be changed with [`Self::update_all`].
    #[doc(hidden)]
    pub fn is_batch(&self, fields: usize) -> bool {
        self.0.is_batch(fields)
    }

    /// Applies `decide(position, state)` to the field `name(position)`, for `count` positions. Only the calls for a
    /// repeated field keep their order. Requires [`Self::is_batch`].
    #[doc(hidden)]
    pub fn update_all<'v>(
        &mut self,
        count: usize,
        name: &dyn Fn(usize) -> &'v [u8],
        decide: &mut dyn FnMut(usize, Option<FieldState<'_>>) -> Result<FieldEdit<'v>>,
    ) -> Result<()> {
        let mut keys = hashed_keys(self.0.pages(), (0..count).map(name))?;
        let (targets, now) = (keys.sorted(), self.0.txn.now());
        let has_passed = |expiry: Option<Millis>| expiry.is_some_and(|expiry| expiry <= now);
        let mut expiries = self.expiries(targets, count)?;
        let (mut rescheduled, mut expired) = (Keys::default(), Vec::new());
        let (mut previous, mut has_set) = (0, false);
        let (records, mut changed) = (self.0.txn.state.touched.records_fields(), Vec::new());
        self.0.update(targets, &mut |found| {
            let old = expiries[if found.is_repeat { previous } else { found.tag }];
            let live = found.value.filter(|_| !has_passed(old));
            let state = live.map(|value| FieldState { value, expiry: old, steps: found.steps });
            let decision = decide(found.tag, state)?;
            // Setting an expiry time is a change even if the field has that time already.
            let sets_expiry = live.is_some() && matches!(decision, FieldEdit::Expire(Some(_)));
            has_set |= sets_expiry;
            let (edit, new) = match decision {
                FieldEdit::Set(value, new) => {
                    has_set = true;
                    expired.extend(has_passed(old).then_some(found.tag));
                    if has_passed(new) { (Edit::Remove, None) } else { (Edit::Put(value), new) }
                }
                FieldEdit::Keep => (Edit::Keep, old),
                _ if live.is_none() => (Edit::Keep, old),
                FieldEdit::Expire(new) if !has_passed(new) => (Edit::Keep, new),
                FieldEdit::Expire(_) | FieldEdit::Remove => (Edit::Remove, None),
            };
            (expiries[found.tag], previous) = (new, found.tag);
            if records && (sets_expiry || new != old || !matches!(edit, Edit::Keep)) {
                changed.push(found.tag);
            }
            if new != old {
                rescheduled.push(found.steps, found.key, b"", found.tag)?;
            }
            Ok(edit)
        })?;
        keys.release(self.0.txn.steps());
        if has_set {
            self.0.touch();
        }
        changed.sort_unstable();
        changed.into_iter().for_each(|position| self.note_field(name(position)));
        expired.into_iter().for_each(|position| self.note_expired(name(position)));
        if self.0.now().deadlines().is_none() && expiries.iter().any(Option::is_some) {
            self.begin_deadlines(&[])?;
        }
        self.0.change_deadlines(|fields| {
            fields.update_members(rescheduled, &mut |tag, _| expiries[tag].map(|time| time as f64))
        })?;
        self.note_deadlines()
    }

    /// The stored expiry times of `count` targets, by tag.
    fn expiries(&mut self, targets: Targets<'_>, count: usize) -> Result<Vec<Option<Millis>>> {
        self.0.txn.steps().reserve(EXPIRY_BYTES * count as u64)?;
        let mut expiries = vec![None; count];
        self.0.change_deadlines(|fields| {
            fields.update_scores(targets, &mut |found| {
                expiries[found.tag] = found.value.map(|score| score_in(score) as Millis);
                Ok(Removal::Keep)
            })
        })?;
        Ok(expiries)
    }
}
