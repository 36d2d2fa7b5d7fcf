//! Batched changes to large sorted sets: one pass through the tree of members, one through the tree of scores.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::{SCORE_BYTES, SortedSetMut, ordered, score_in, signed, value_of};
use crate::collections::batch::{Edit, Keys, Removal, Targets};
use crate::collections::collection::Open;
use crate::collections::members::{HASH_BYTES, hash_of, hashed_keys};
use crate::error::Result;

/// Tags of the edits to the tree in score order.
const REMOVE: usize = 0;
const INSERT: usize = 1;
const INSERT_MINUS_ZERO: usize = 2;

/// Removing more than one member in this many is cheaper by filtering all members than by looking each up.
const FILTERED_SHARE: u64 = 8;

impl SortedSetMut<'_, '_> {
    /// Whether this many members should be changed with [`Self::update_all`].
    #[doc(hidden)]
    pub fn is_batch(&self, members: usize) -> bool {
        self.0.is_batch(members)
    }

    /// Replaces the score of each member with `decide(position, score)`, where `None` means that it is absent.
    /// Only the calls for a repeated member keep their order. Requires [`Self::is_batch`].
    #[doc(hidden)]
    pub fn update_all<'m>(
        &mut self,
        members: impl Iterator<Item = &'m [u8]>,
        mut decide: impl FnMut(usize, Option<f64>) -> Option<f64>,
    ) -> Result<()> {
        self.0.update_members(hashed_keys(self.0.pages(), members)?, &mut decide)
    }

    /// Removes members, and returns how many existed.
    #[doc(hidden)]
    pub fn remove_all(&mut self, members: &[Bytes]) -> Result<u64> {
        let before = self.0.now().len;
        if self.is_batch(members.len()) {
            self.update_all(members.iter().map(|member| &member[..]), |_, _| None)?;
        } else {
            members.iter().try_for_each(|member| self.remove(member).map(drop))?;
        }
        Ok(before - self.0.now().len)
    }
}

impl Open<'_, '_> {
    /// As [`SortedSetMut::update_all`], for hashed names and their tags.
    pub(in crate::collections) fn update_members(
        &mut self,
        mut names: Keys,
        decide: &mut dyn FnMut(usize, Option<f64>) -> Option<f64>,
    ) -> Result<()> {
        let mut moves = Keys::default();
        self.update_scores(names.sorted(), &mut |found| {
            let (member, old) = (&found.key[HASH_BYTES..], found.value.map(score_in));
            let new = decide(found.tag, old);
            if new == old {
                return Ok(Edit::Keep);
            }
            if let Some(old) = old {
                moves.push(found.steps, &ordered(old), member, REMOVE)?;
            }
            let Some(new) = new else { return Ok(Edit::Remove) };
            let tag = if value_of(new).is_empty() { INSERT } else { INSERT_MINUS_ZERO };
            moves.push(found.steps, &ordered(new), member, tag)?;
            Ok(Edit::Put(signed(new)))
        })?;
        names.release(self.txn.steps());
        self.update_keys(moves, &mut |found| {
            Ok(match found.tag {
                REMOVE => Edit::Remove,
                INSERT => Edit::Put(&b""[..]),
                _ => Edit::Put(value_of(-0.0)),
            })
        })
    }

    /// Removes the members of a non-empty range of indexes from the tree that finds scores by member.
    pub(super) fn forget_scores(&mut self, range: Range<u64>) -> Result<()> {
        let (now, pages) = (self.now(), self.pages());
        let (steps, len) = (pages.steps(), now.len);
        if range.end - range.start > len / FILTERED_SHARE {
            let ends = [now.at(pages, range.start)?, now.at(pages, range.end - 1)?];
            let [first, last] = ends.each_ref().map(|place| {
                let key = place.leaf.page().key(place.at);
                (score_in(key), &key[SCORE_BYTES..])
            });
            return self.update_scores(Targets::All(len), &mut |found| {
                let member = (score_in(found.value.unwrap_or_default()), &found.key[HASH_BYTES..]);
                Ok(if (first..=last).contains(&member) { Removal::Remove } else { Edit::Keep })
            });
        }
        let (mut names, mut pushed, mark) = (Keys::default(), Ok(()), steps.held());
        now.visit(pages, range, |key, value| {
            let member = &key[SCORE_BYTES..];
            steps.release((key.len() + value.len()) as u64);
            pushed = names.push(steps, &hash_of(pages, member), member, 0);
            if pushed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        pushed?;
        self.update_scores(names.sorted(), &mut |_| Ok(Removal::Remove))?;
        self.txn.steps().release_to(mark);
        Ok(())
    }
}
