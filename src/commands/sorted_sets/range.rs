//! ZRANGE, the commands that it replaces, and ZRANGESTORE.

use std::marker::PhantomData;

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::{Txn, View};

use super::members::{reply, store};
use super::part::{By, Limit, Measure, Part, Selection};
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result, Write};

/// ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]
pub(super) struct ZRange {
    key: Bytes,
    selection: Selection,
    with_scores: bool,
}

/// ZREVRANGE, ZRANGEBYSCORE and others: what ZRANGE has options for, their names say.
pub(super) struct RangeBy<M, const REVERSE: bool>(ZRange, PhantomData<M>);

/// ZRANGESTORE destination source start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count]
pub(super) struct ZRangeStore {
    to: Bytes,
    from: Bytes,
    selection: Selection,
}

/// What may be said behind the ends of a part; what is `None` has not been said yet.
#[derive(Default)]
struct Options {
    by: Option<By>,
    is_reverse: Option<bool>,
    limit: Option<Limit>,
    /// `None` where there is nobody to show scores to.
    with_scores: Option<bool>,
}

impl Options {
    /// Reads the ends of a part, and options up to the end. These are judged first.
    fn read(&mut self, args: &mut Args<'_>) -> Result<Selection, ReplyError> {
        let (first, last) = (args.next()?, args.next()?);
        while !args.is_empty() {
            self.read_one(args)?;
        }
        let (by, is_reverse) = (self.by.unwrap_or(By::Rank), self.is_reverse.unwrap_or(false));
        self.check(by)?;
        // Whoever goes from the end names the upper end first.
        let turned = is_reverse && by != By::Rank;
        let (first, last) = if turned { (last, first) } else { (first, last) };
        Ok(Selection { part: Part::parse(by, first, last)?, is_reverse, limit: self.limit })
    }

    fn read_one(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        if self.with_scores.is_some() && args.keyword("WITHSCORES") {
            self.with_scores = Some(true);
        } else if args.len() > 2 && args.keyword("LIMIT") {
            self.limit = Some(Limit { offset: args.integer()?, count: args.integer()? });
        } else if self.is_reverse.is_none() && args.keyword("REV") {
            self.is_reverse = Some(true);
        } else if self.by.is_none() && args.keyword("BYLEX") {
            self.by = Some(By::Member);
        } else if self.by.is_none() && args.keyword("BYSCORE") {
            self.by = Some(By::Score);
        } else {
            return Err(ReplyError::Syntax);
        }
        Ok(())
    }

    /// Refuses options that do not go together. A limit that allows everything goes with all.
    fn check(&mut self, by: By) -> Result<(), ReplyError> {
        if by == By::Rank && self.limit.take().is_some_and(|limit| limit.count != -1) {
            return Err(refuse(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or \
                 BYLEX",
            ));
        }
        if by == By::Member && self.with_scores == Some(true) {
            return Err(refuse(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        Ok(())
    }
}

impl ZRange {
    fn parse_with(args: &mut Args<'_>, mut options: Options) -> Result<Self, ReplyError> {
        options.with_scores = Some(false);
        let (key, selection) = (args.bytes()?, options.read(args)?);
        Ok(Self { key, selection, with_scores: options.with_scores == Some(true) })
    }
}

impl Parse for ZRange {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Self::parse_with(args, Options::default())
    }
}

impl Read for ZRange {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let members = self.selection.members(&view.sorted_set(&self.key)?)?;
        Ok(reply(members, self.with_scores))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let set = view.sorted_set(&self.key)?;
        let range = self.selection.indexes(&set)?;
        let len = (range.end - range.start) as usize;
        if self.with_scores {
            out.pairs(len)
        } else {
            out.array(len)
        }
        Ok(self.selection.for_each(&set, |member, score| match self.with_scores {
            true => out.pair(&Reply::Bulk(member), &Reply::Double(score)),
            false => out.bulk(&member),
        })?)
    }
}

impl<M: Measure, const REVERSE: bool> Parse for RangeBy<M, REVERSE> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let said = Options { by: Some(M::BY), is_reverse: Some(REVERSE), ..Options::default() };
        Ok(Self(ZRange::parse_with(args, said)?, PhantomData))
    }
}

impl<M: Measure, const REVERSE: bool> Read for RangeBy<M, REVERSE> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.read(view)
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        self.0.give(view, out)
    }
}

impl Parse for ZRangeStore {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (to, from) = (args.bytes()?, args.bytes()?);
        Ok(Self { to, from, selection: Options::default().read(args)? })
    }
}

impl Write for ZRangeStore {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let members = self.selection.members(&txn.view().sorted_set(&self.from)?)?;
        store(txn, &self.to, members)
    }
}
