//! Sorted sets: members in the order of their scores, those of one score in the order of their bytes.

mod batched;

use std::borrow::Cow;
use std::ops::{ControlFlow, Range};

use bytes::{Buf, Bytes};

use super::collection::{Collection, Open};
use super::members::{HASH_BYTES, hashed};
use super::page::{Key, key_with};
use super::tree::{Pages, Place};
use crate::error::Result;
use crate::header::{Encoding, Kind};
use crate::limits::{Limit, Limits};
use crate::txn::Txn;
use crate::view::View;

/// Bytes of a score at the beginning of a key.
const SCORE_BYTES: usize = 8;

/// A sorted set to read from; without members, if there is none. Indexes count from the lowest score.
pub struct SortedSet<'v> {
    pages: &'v dyn Pages,
    now: Cow<'v, Collection>,
}

/// A sorted set that a transaction changes. What has changed is written when it is dropped; one without
/// members is then no key any more.
pub struct SortedSetMut<'t, 's>(Open<'t, 's>);

/// A score so that the order of bytes is that of scores. There is one zero.
fn ordered(score: f64) -> [u8; SCORE_BYTES] {
    signed(score + 0.0)
}

/// The same with two zeros.
fn signed(score: f64) -> [u8; SCORE_BYTES] {
    let bits = score.to_bits();
    (if bits >> 63 == 0 { bits ^ 1 << 63 } else { !bits }).to_be_bytes()
}

/// The value of a member of a large sorted set: nothing, unless its key cannot tell the score. In Redis, too, only
/// large ones keep the sign of a zero.
fn value_of(score: f64) -> &'static [u8] {
    const MINUS_ZERO: [u8; SCORE_BYTES] = (u64::MAX >> 1).to_be_bytes();
    if signed(score) == MINUS_ZERO { &MINUS_ZERO } else { b"" }
}

/// The bytes of the score of an element.
fn score_bytes<'e>(key: &'e [u8], value: &'e [u8]) -> &'e [u8] {
    if value.is_empty() { &key[..SCORE_BYTES] } else { value }
}

pub(super) fn score_in(key: &[u8]) -> f64 {
    let bits = key.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
    f64::from_bits(if bits >> 63 == 1 { bits ^ 1 << 63 } else { !bits })
}

/// The key of a member.
pub(super) fn key_of(score: f64, member: &[u8]) -> Key {
    key_with(&ordered(score), member)
}

impl View<'_> {
    /// The sorted set under a key.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn sorted_set(&self, key: &[u8]) -> Result<SortedSet<'_>> {
        Ok(SortedSet { pages: self, now: Cow::Owned(self.collection(key, Kind::SortedSet)?) })
    }
}

impl<'s> Txn<'s> {
    /// The sorted set under a key, to change it.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn sorted_set(&mut self, key: &[u8]) -> Result<SortedSetMut<'_, 's>> {
        Open::new(self, key, Kind::SortedSet).map(SortedSetMut)
    }
}

impl<'v> SortedSet<'v> {
    /// A collection that is a sorted set.
    pub(super) fn of(pages: &'v dyn Pages, now: Collection) -> Self {
        Self { pages, now: Cow::Owned(now) }
    }

    /// How many members there are.
    pub fn len(&self) -> u64 {
        self.now.len
    }

    /// Whether there is no such sorted set.
    pub fn is_empty(&self) -> bool {
        self.now.len == 0
    }

    /// How Redis would keep it.
    pub fn encoding(&self) -> Encoding {
        self.now.encoding
    }

    /// The score of a member.
    pub fn score(&self, member: &[u8]) -> Result<Option<f64>> {
        if self.now.inline().is_none() {
            let key = hashed(self.pages, member);
            return Ok(self.now.find_score(self.pages, &key)?.value().map(score_in));
        }
        let place = self.now.search(self.pages, |key| &key[SCORE_BYTES..] == member)?;
        Ok(place.key().map(score_in))
    }

    /// The index of a member, and its score.
    pub fn rank(&self, member: &[u8]) -> Result<Option<(u64, f64)>> {
        let Some(score) = self.score(member)? else { return Ok(None) };
        Ok(Some((self.now.find(self.pages, &key_of(score, member))?.index(), score)))
    }

    /// How many members have a lower score; `or_equal`: or this one.
    pub fn below(&self, score: f64, or_equal: bool) -> Result<u64> {
        let bits = u64::from_be_bytes(ordered(score));
        let Some(bits) = bits.checked_add(or_equal.into()) else { return Ok(self.len()) };
        Ok(self.now.find(self.pages, &bits.to_be_bytes())?.index())
    }

    /// How many members come before a string in the order of bytes; `or_equal`: or are it. The order of
    /// scores must be that of members, as it is where all have one score.
    pub fn before(&self, member: &[u8], or_equal: bool) -> Result<u64> {
        let Some((_, score)) = self.at(0)? else { return Ok(0) };
        if self.below(score, true)? < self.len() {
            return self.before_by_halves(member, or_equal);
        }
        let place = self.now.find(self.pages, &key_of(score, member))?;
        Ok(place.index() + u64::from(or_equal && place.is_there))
    }

    fn before_by_halves(&self, member: &[u8], or_equal: bool) -> Result<u64> {
        let (mut start, mut end) = (0, self.len());
        while start < end {
            let middle = start.midpoint(end);
            let is_before =
                |(other, _): &(Bytes, f64)| other < member || or_equal && other == member;
            if self.at(middle)?.as_ref().is_some_and(is_before) {
                start = middle + 1;
            } else {
                end = middle;
            }
        }
        Ok(start)
    }

    /// The member at an index, and its score.
    pub fn at(&self, index: u64) -> Result<Option<(Bytes, f64)>> {
        Ok(member_at(&self.now.at(self.pages, index)?))
    }

    /// Calls `f` with the members of a range of indexes and their scores in order, until it breaks.
    pub fn for_each(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(Bytes, f64) -> ControlFlow<()>,
    ) -> Result<()> {
        self.now.walk(self.pages, range, |key, value| {
            let (member, score) = read(key, &value);
            f(member, score)
        })
    }

    /// As [`SortedSet::for_each`], from the last one to the first.
    pub fn for_each_back(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(Bytes, f64) -> ControlFlow<()>,
    ) -> Result<()> {
        self.now.walk_back(self.pages, range, |key, value| {
            let (member, score) = read(key, &value);
            f(member, score)
        })
    }

    /// Calls `f` with all members until it breaks. From feature level 5, a large set uses the order of hashes, so
    /// that looking the members up in another collection reads its pages sequentially.
    #[doc(hidden)]
    pub fn for_each_unordered(
        &self,
        mut f: impl FnMut(Bytes, f64) -> ControlFlow<()>,
    ) -> Result<()> {
        if self.now.inline().is_some() || !self.pages.steps().is_calibrated() {
            return self.for_each(0..self.len(), f);
        }
        self.now.walk_scores(self.pages, 0, |mut key, score| {
            key.advance(HASH_BYTES);
            f(key, score_in(&score))
        })
    }

    /// Calls `f` with about `count` members from a cursor on, and returns the next cursor. Both start
    /// and end are 0.
    pub fn scan(&self, cursor: u64, count: usize, mut f: impl FnMut(Bytes, f64)) -> Result<u64> {
        if self.now.inline().is_none() {
            let f = |member, score: Bytes| f(member, score_in(&score));
            return self.now.scan_scores(self.pages, cursor, count, f);
        }
        self.for_each(0..u64::MAX, |member, score| {
            f(member, score);
            ControlFlow::Continue(())
        })?;
        Ok(0)
    }
}

fn member_at(place: &Place) -> Option<(Bytes, f64)> {
    Some(read(place.kept_key()?, place.value()?))
}

fn read(mut key: Bytes, value: &[u8]) -> (Bytes, f64) {
    let score = score_in(score_bytes(&key, value));
    key.advance(SCORE_BYTES);
    (key, score)
}

impl SortedSetMut<'_, '_> {
    /// The sorted set as it is now.
    pub fn read(&self) -> SortedSet<'_> {
        self.0.members()
    }

    /// Prepares for so many new members.
    pub fn expect(&mut self, members: usize) -> Result<()> {
        let fits = self.limits().allow(Limit::SortedSetMembers, members);
        if fits { Ok(()) } else { self.grow() }
    }

    /// Gives a member a score, which must be a number. Returns the one that it had.
    pub fn insert(&mut self, member: &[u8], score: f64) -> Result<Option<f64>> {
        if self.0.now().inline().is_some() {
            let old = self.read().score(member)?;
            let (limits, len) = (self.limits(), self.0.now().len as usize + 1);
            let is_full = old.is_none() && !limits.allow(Limit::SortedSetMembers, len);
            let fits = !is_full && limits.allow(Limit::SortedSetBytes, member.len());
            if fits || old == Some(score) {
                self.0.move_member(member, old, score)?;
                return Ok(old);
            }
            self.grow()?;
        }
        self.0.put_member(member, score)
    }

    /// Puts members, all different, into a sorted set that has none.
    pub fn fill(&mut self, members: &[(Bytes, f64)]) -> Result<()> {
        self.0.touch();
        let limits = self.limits();
        let is_large = !limits.allow(Limit::SortedSetMembers, members.len())
            || members.iter().any(|(member, _)| !limits.allow(Limit::SortedSetBytes, member.len()));
        if is_large && self.0.txn.steps().is_calibrated() {
            self.become_large(&[])?;
            let names = members.iter().map(|(member, _)| &member[..]);
            return self.update_all(names, |position, _| Some(members[position].1));
        }
        let element = |(member, score): &(Bytes, f64)| (key_of(*score, member), value_of(*score));
        let mut sorted: Vec<_> = members.iter().map(element).collect();
        sorted.sort_unstable();
        let mut elements: Vec<_> = sorted.iter().map(|(key, value)| (&key[..], *value)).collect();
        if is_large {
            return self.become_large(&elements);
        }
        elements.iter_mut().for_each(|(_, value)| *value = b"");
        self.0.become_small(Encoding::Listpack, &elements)
    }

    /// Removes a member, and returns its score.
    pub fn remove(&mut self, member: &[u8]) -> Result<Option<f64>> {
        self.0.remove_member(member)
    }

    /// Removes the member at an index, and returns it with its score.
    pub fn take(&mut self, index: u64) -> Result<Option<(Bytes, f64)>> {
        let place = self.0.now().at(self.0.pages(), index)?;
        let member = member_at(&place);
        if member.is_some() {
            self.0.remove_at(place)?;
        }
        Ok(member)
    }

    /// Removes the members of a range of indexes, all of which must be there.
    pub fn remove_range(&mut self, range: Range<u64>) -> Result<()> {
        self.0.remove_members(range)
    }

    fn limits(&self) -> Limits {
        self.0.pages().limits()
    }

    /// Makes it large.
    fn grow(&mut self) -> Result<()> {
        match self.0.now().inline().cloned() {
            None => Ok(()),
            Some(page) => self.become_large(&page.elements()),
        }
    }

    /// Begins anew with these elements, and with a second tree that finds scores by member.
    fn become_large(&mut self, elements: &[(&[u8], &[u8])]) -> Result<()> {
        let scores = by_member(self.0.pages(), elements);
        let scores: Vec<_> = scores.iter().map(|(key, score)| (&key[..], &score[..])).collect();
        self.0.become_large(Encoding::Skiplist, elements, Some(&scores))
    }
}

/// The elements of a sorted set as its second tree has them.
pub(super) fn by_member(pages: &dyn Pages, elements: &[(&[u8], &[u8])]) -> Vec<(Key, Vec<u8>)> {
    let score = |(key, value): &(&[u8], &[u8])| {
        (hashed(pages, &key[SCORE_BYTES..]), score_bytes(key, value).to_vec())
    };
    let mut scores: Vec<_> = elements.iter().map(score).collect();
    scores.sort_unstable();
    scores
}

/// What is done to a sorted set whether it has a key of its own or belongs to a hash.
impl Open<'_, '_> {
    fn members(&self) -> SortedSet<'_> {
        SortedSet { pages: self.pages(), now: Cow::Borrowed(self.now()) }
    }

    /// Gives a member a score. Returns the one that it had.
    pub fn put_member(&mut self, member: &[u8], score: f64) -> Result<Option<f64>> {
        if self.now().inline().is_some() {
            let old = self.members().score(member)?;
            self.move_member(member, old, score)?;
            return Ok(old);
        }
        let (name, len) = (hashed(self.pages(), member), self.now().len);
        let by_name = self.now().find_score(self.pages(), &name)?;
        let old = by_name.value().map(score_in);
        if old != Some(score) {
            self.move_member(member, old, score)?;
            self.replace_score(len, by_name, Some((&name, &signed(score))))?;
        }
        Ok(old)
    }

    /// Puts a member where its score belongs, if it is not there.
    fn move_member(&mut self, member: &[u8], old: Option<f64>, score: f64) -> Result<()> {
        if old == Some(score) {
            return Ok(());
        }
        if let Some(old) = old {
            let place = self.now().find(self.pages(), &key_of(old, member))?;
            self.replace(place, None)?;
        }
        let key = key_of(score, member);
        let place = self.now().find(self.pages(), &key)?;
        let value = if self.now().inline().is_some() { b"" } else { value_of(score) };
        self.replace(place, Some((&key, value)))
    }

    /// Removes a member, and returns its score.
    pub fn remove_member(&mut self, member: &[u8]) -> Result<Option<f64>> {
        let Some(score) = self.members().score(member)? else { return Ok(None) };
        let place = self.now().find(self.pages(), &key_of(score, member))?;
        self.remove_at(place)?;
        Ok(Some(score))
    }

    /// Removes the members of a range of indexes, all of which must be there.
    pub fn remove_members(&mut self, range: Range<u64>) -> Result<()> {
        match range.end.saturating_sub(range.start) {
            0 => return Ok(()),
            1 => return self.remove_at(self.now().at(self.pages(), range.start)?),
            _ => {}
        }
        if self.is_batch((range.end - range.start) as usize) {
            self.forget_scores(range.clone())?;
        } else if self.now().inline().is_none() {
            let mut members = Vec::new();
            self.members().for_each(range.clone(), |member, _| {
                members.push(member);
                ControlFlow::Continue(())
            })?;
            for (member, len) in members.iter().zip((0..=self.now().len).rev()) {
                self.forget_score(len, member)?;
            }
        }
        self.splice(range, &[])
    }

    fn remove_at(&mut self, place: Place) -> Result<()> {
        let member = place.key().filter(|_| self.now().inline().is_none());
        if let Some(key) = member {
            self.forget_score(self.now().len, &key[SCORE_BYTES..])?;
        }
        self.replace(place, None)
    }

    /// Removes a member of a large one, of which there are `len` yet, from those found by name.
    fn forget_score(&mut self, len: u64, member: &[u8]) -> Result<()> {
        let key = hashed(self.pages(), member);
        let place = self.now().find_score(self.pages(), &key)?;
        self.replace_score(len, place, None)
    }
}
