//! LPOS, and how all commands look for elements.

use std::num::NonZeroU64;
use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{List, View};

use super::end::End;
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result};

/// Which elements are looked for.
pub(super) struct Search<'e> {
    /// What they are equal to.
    pub element: &'e [u8],
    /// Where to begin.
    pub from: End,
    /// How many to pass over.
    pub skipped: u64,
    /// How many to find, if not all.
    pub found_max: Option<NonZeroU64>,
    /// How many elements to compare, if not all.
    pub compared_max: Option<NonZeroU64>,
}

impl<'e> Search<'e> {
    /// For the first one from the left.
    pub const fn first(element: &'e [u8]) -> Self {
        let found_max = Some(NonZeroU64::MIN);
        Self { element, from: End::Left, skipped: 0, found_max, compared_max: None }
    }

    /// The indexes of the elements, in the order in which they were found.
    pub fn run(&self, list: &List<'_>) -> Result<Vec<u64>> {
        let (mut found, mut skipped) = (Vec::new(), 0);
        let found_max = self.found_max.map_or(u64::MAX, NonZeroU64::get);
        let compared_max = self.compared_max.map_or(u64::MAX, NonZeroU64::get);
        let range = self.from.outermost(list.len(), compared_max);
        list.find(self.element, range, self.from == End::Right, |index| {
            if skipped < self.skipped {
                skipped += 1;
                return ControlFlow::Continue(());
            }
            found.push(index);
            let is_last = found.len() as u64 == found_max;
            if is_last { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(found)
    }
}

/// LPOS key element [RANK rank] [COUNT matches] [MAXLEN len]
pub(super) struct LPos {
    key: Bytes,
    element: Bytes,
    /// The first match to return: 1 is the first one of all, -1 the last one.
    rank: i64,
    /// How many matches to return, 0 for all; without it, one is returned by itself.
    count: Option<u64>,
    /// How many elements to compare, 0 for all.
    compared_max: u64,
}

impl Parse for LPos {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, element) = (args.bytes()?, args.bytes()?);
        let mut pos = Self { key, element, rank: 1, count: None, compared_max: 0 };
        while !args.is_empty() {
            if args.keyword_with_value("RANK") {
                pos.rank = rank(args)?;
            } else if args.keyword_with_value("COUNT") {
                pos.count = Some(args.number_or(refuse("ERR COUNT can't be negative"))?);
            } else if args.keyword_with_value("MAXLEN") {
                pos.compared_max = args.number_or(refuse("ERR MAXLEN can't be negative"))?;
            } else {
                return Err(ReplyError::Syntax);
            }
        }
        Ok(pos)
    }
}

fn rank(args: &mut Args<'_>) -> Result<i64, ReplyError> {
    match args.integer_with_opposite()? {
        0 => Err(refuse(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or \
             use negative to start from the end of the list",
        )),
        rank => Ok(rank),
    }
}

impl Read for LPos {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let search = Search {
            element: &self.element,
            from: End::new(self.rank > 0),
            skipped: self.rank.unsigned_abs() - 1,
            found_max: NonZeroU64::new(self.count.unwrap_or(1)),
            compared_max: NonZeroU64::new(self.compared_max),
        };
        let mut found = search.run(&view.list(&self.key)?)?.into_iter().map(Reply::count);
        Ok(match self.count {
            Some(_) => Reply::Array(found.collect()),
            None => found.next().unwrap_or(Reply::Null),
        })
    }
}
