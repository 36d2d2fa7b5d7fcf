//! Parts of sorted sets: by rank, by score, by the bytes of their members. Whatever a command calls the
//! part it means, here it becomes a range of indexes.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use resp::{ReplyError, number};
use storage::SortedSet;

use super::members::Scored;
use crate::Args;
use crate::elements::between;
use crate::errors::refuse;

/// What the ends of a part are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Member,
}

/// What a command's name says about the ends of its part.
pub(super) trait Measure {
    const BY: By;
}

/// Ends are ranks.
pub(super) struct Rank;
/// Ends are scores.
pub(super) struct Score;
/// Ends are members, in whose order the scores must be, too.
pub(super) struct Member;

impl Measure for Rank {
    const BY: By = By::Rank;
}
impl Measure for Score {
    const BY: By = By::Score;
}
impl Measure for Member {
    const BY: By = By::Member;
}

/// A part between two ends.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Part {
    /// Both included, and counted from the end when negative.
    Ranks(i64, i64),
    /// From the lower end to the upper one.
    Between(End, End),
}

/// One end of a part.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct End {
    at: Point,
    is_excluded: bool,
}

#[derive(Debug, Clone, PartialEq)]
enum Point {
    /// Before all members.
    Start,
    /// Behind all members.
    Finish,
    Score(f64),
    Member(Bytes),
}

impl Part {
    /// Reads two ends.
    pub fn parse(by: By, first: &Bytes, last: &Bytes) -> Result<Self, ReplyError> {
        let rank = |text: &Bytes| number::parse_i64(text).ok_or(ReplyError::NotAnInteger);
        Ok(match by {
            By::Rank => Self::Ranks(rank(first)?, rank(last)?),
            By::Score => Self::Between(End::score(first)?, End::score(last)?),
            By::Member => Self::Between(End::member(first)?, End::member(last)?),
        })
    }

    /// The next two arguments.
    pub fn next(by: By, args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Self::parse(by, args.next()?, args.next()?)
    }

    /// Where its members are.
    pub fn indexes(&self, set: &SortedSet<'_>) -> storage::Result<Range<u64>> {
        let range = match self {
            Self::Ranks(first, last) => between(*first, *last, set.len()),
            Self::Between(from, to) => {
                from.members_before(set, from.is_excluded)?
                    ..to.members_before(set, !to.is_excluded)?
            }
        };
        Ok(if range.is_empty() { 0..0 } else { range })
    }
}

impl End {
    /// `1.5`, or `(1.5` for what lies beyond.
    fn score(text: &Bytes) -> Result<Self, ReplyError> {
        let (is_excluded, digits) = match text.split_first() {
            Some((b'(', digits)) => (true, digits),
            _ => (false, &text[..]),
        };
        let score = score(digits).ok_or_else(|| refuse("ERR min or max is not a float"))?;
        Ok(Self { at: Point::Score(score), is_excluded })
    }

    /// `[member`, or `(member` for what lies beyond; `-` and `+` are the ends of all.
    fn member(text: &Bytes) -> Result<Self, ReplyError> {
        let (at, is_excluded) = match text.first() {
            Some(b'[') => (Point::Member(text.slice(1..)), false),
            Some(b'(') => (Point::Member(text.slice(1..)), true),
            Some(b'-') if text.len() == 1 => (Point::Start, false),
            Some(b'+') if text.len() == 1 => (Point::Finish, false),
            _ => return Err(refuse("ERR min or max not valid string range item")),
        };
        Ok(Self { at, is_excluded })
    }

    /// How many members come before this end; `or_equal`: or are at it.
    fn members_before(&self, set: &SortedSet<'_>, or_equal: bool) -> storage::Result<u64> {
        match &self.at {
            Point::Start => Ok(0),
            Point::Finish => Ok(set.len()),
            Point::Score(score) => set.below(*score, or_equal),
            Point::Member(member) => set.before(member, or_equal),
        }
    }
}

/// A score as the end of a part, where nothing is 0 and what is beyond all numbers is infinite.
fn score(text: &[u8]) -> Option<f64> {
    if text.is_empty() {
        return Some(0.0);
    }
    let score: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (!score.is_nan()).then_some(score)
}

/// A part, from which end to go through it, and how much of it to take.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Selection {
    pub part: Part,
    pub is_reverse: bool,
    pub limit: Option<Limit>,
}

/// `LIMIT offset count`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limit {
    pub offset: i64,
    /// All, when negative.
    pub count: i64,
}

impl Selection {
    /// Where its members are.
    pub fn indexes(&self, set: &SortedSet<'_>) -> storage::Result<Range<u64>> {
        let mut range = self.part.indexes(set)?;
        if let (Part::Ranks(..), true) = (&self.part, self.is_reverse) {
            range = set.len() - range.end..set.len() - range.start;
        }
        Ok(self.limit.map_or(range.clone(), |limit| limit.cut(range, self.is_reverse)))
    }

    /// Its members and their scores, in its order.
    pub fn members(&self, set: &SortedSet<'_>) -> storage::Result<Vec<Scored>> {
        let mut members = Vec::new();
        self.for_each(set, |member, score| {
            members.push((member, score));
            ControlFlow::Continue(())
        })?;
        Ok(members)
    }

    /// Calls `f` with its members and their scores, in its order, until it breaks.
    pub fn for_each(
        &self,
        set: &SortedSet<'_>,
        f: impl FnMut(Bytes, f64) -> ControlFlow<()>,
    ) -> storage::Result<()> {
        let range = self.indexes(set)?;
        if self.is_reverse { set.for_each_back(range, f) } else { set.for_each(range, f) }
    }
}

impl Limit {
    /// What is left of a range.
    fn cut(self, range: Range<u64>, is_reverse: bool) -> Range<u64> {
        let Ok(offset) = u64::try_from(self.offset) else { return 0..0 };
        let left = (range.end - range.start).saturating_sub(offset);
        let count = u64::try_from(self.count).map_or(left, |count| count.min(left));
        if count == 0 {
            0..0
        } else if is_reverse {
            range.end - offset - count..range.end - offset
        } else {
            range.start + offset..range.start + offset + count
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Limit;

    #[test]
    fn limits_cut_from_where_one_begins() {
        let cut = |offset, count, is_reverse| Limit { offset, count }.cut(10..20, is_reverse);
        assert_eq!((cut(1, 3, false), cut(1, 3, true)), (11..14, 16..19));
        assert_eq!((cut(8, 9, false), cut(8, -1, true)), (18..20, 10..12));
        for (offset, count) in [(10, 1), (i64::MAX, i64::MAX), (-1, 5), (0, 0)] {
            assert_eq!((cut(offset, count, false), cut(offset, count, true)), (0..0, 0..0));
        }
    }
}
