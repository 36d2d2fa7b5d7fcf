//! ZADD and ZINCRBY.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{SortedSetMut, Txn};

use super::members::Scored;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]
pub(crate) struct ZAdd {
    pub key: Bytes,
    pub options: AddOptions,
    pub members: Vec<Scored>,
}

/// ZINCRBY key increment member
pub(super) struct ZIncrBy(ZAdd);

/// What may become of members.
#[derive(Default)]
pub(crate) struct AddOptions {
    /// Scores are added to those that are there.
    increments: bool,
    pub only_new: bool,
    pub only_old: bool,
    only_greater: bool,
    only_less: bool,
    /// Members whose score has changed are counted, too.
    pub counts_changes: bool,
}

/// What has become of members.
#[derive(Default)]
struct Outcome {
    added: usize,
    changed: usize,
    /// Of the last one, unless it was passed over.
    score: Option<f64>,
}

impl Outcome {
    fn count(&mut self, old: Option<f64>, new: f64) {
        self.added += usize::from(old.is_none());
        self.changed += usize::from(old.is_some_and(|old| old != new));
    }
}

impl AddOptions {
    fn read(&mut self, args: &mut Args<'_>) {
        loop {
            let option = match () {
                () if args.keyword("NX") => &mut self.only_new,
                () if args.keyword("XX") => &mut self.only_old,
                () if args.keyword("GT") => &mut self.only_greater,
                () if args.keyword("LT") => &mut self.only_less,
                () if args.keyword("CH") => &mut self.counts_changes,
                () if args.keyword("INCR") => &mut self.increments,
                () => return,
            };
            *option = true;
        }
    }

    fn check(&self, members: usize) -> Result<(), ReplyError> {
        let text = if self.only_new && self.only_old {
            "ERR XX and NX options at the same time are not compatible"
        } else if [self.only_new, self.only_greater, self.only_less]
            .map(u8::from)
            .iter()
            .sum::<u8>()
            > 1
        {
            "ERR GT, LT, and/or NX options at the same time are not compatible"
        } else if self.increments && members > 1 {
            "ERR INCR option supports a single increment-element pair"
        } else {
            return Ok(());
        };
        Err(refuse(text))
    }

    /// Whether the score that a member has does not matter.
    fn are_none(&self) -> bool {
        !(self.increments || self.only_new || self.only_old || self.only_greater || self.only_less)
    }

    /// The score that a member gets; `None` if nothing becomes of it.
    fn decide(&self, old: Option<f64>, given: f64) -> Result<Option<f64>, ReplyError> {
        let Some(old) = old else { return Ok((!self.only_old).then_some(given)) };
        if self.only_new {
            return Ok(None);
        }
        let new = if self.increments { old + given } else { given };
        if new.is_nan() {
            return Err(refuse("ERR resulting score is not a number (NaN)"));
        }
        let is_wanted = (!self.only_greater || new > old) && (!self.only_less || new < old);
        Ok(is_wanted.then_some(new))
    }
}

impl Parse for ZAdd {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Self::parse_with(args, AddOptions::default())
    }
}

impl ZAdd {
    fn parse_with(args: &mut Args<'_>, mut options: AddOptions) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        options.read(args);
        if args.is_empty() || !args.len().is_multiple_of(2) {
            return Err(ReplyError::Syntax);
        }
        options.check(args.len() / 2)?;
        let mut members = Vec::with_capacity(args.len() / 2);
        while !args.is_empty() {
            let score = args.float()?;
            members.push((args.bytes()?, score));
        }
        Ok(Self { key, options, members })
    }

    fn add_all(&self, txn: &mut Txn<'_>) -> Result<Outcome> {
        if self.options.increments {
            txn.begin_event("zincr");
        }
        let mut set = txn.sorted_set(&self.key)?;
        let mut outcome = Outcome::default();
        for (done, (member, score)) in self.members.iter().enumerate() {
            // A small set takes single members until it has become large.
            if set.is_batch(self.members.len() - done) {
                self.add_batch(&mut set, &self.members[done..], &mut outcome)?;
                break;
            }
            self.add(&mut set, member, *score, &mut outcome)?;
        }
        // Redis takes many pairs for a large set, even if they name few members.
        if outcome.added + outcome.changed > 0 {
            set.expect(self.members.len())?;
        }
        Ok(outcome)
    }

    fn add(
        &self,
        set: &mut SortedSetMut<'_, '_>,
        member: &[u8],
        given: f64,
        outcome: &mut Outcome,
    ) -> Result<()> {
        let score = match self.options.are_none() {
            true => Some(given),
            false => self.options.decide(set.read().score(member)?, given)?,
        };
        outcome.score = score;
        let Some(score) = score else { return Ok(()) };
        let old = set.insert(member, score)?;
        outcome.count(old, score);
        Ok(())
    }

    fn add_batch(
        &self,
        set: &mut SortedSetMut<'_, '_>,
        members: &[Scored],
        outcome: &mut Outcome,
    ) -> Result<()> {
        let names = members.iter().map(|(member, _)| &member[..]);
        Ok(set.update_all(names, |position, old| {
            // Only INCR can fail, and it takes a single member.
            let new = self.options.decide(old, members[position].1).unwrap_or_default();
            new.inspect(|new| outcome.count(old, *new)).or(old)
        })?)
    }
}

impl Write for ZAdd {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Outcome { added, changed, score } = self.add_all(txn)?;
        Ok(match (self.options.increments, self.options.counts_changes) {
            (true, _) => score.map_or(Reply::Null, Reply::Double),
            (false, true) => Reply::count(added + changed),
            (false, false) => Reply::count(added),
        })
    }
}

impl Parse for ZIncrBy {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let options = AddOptions { increments: true, ..AddOptions::default() };
        ZAdd::parse_with(args, options).map(Self)
    }
}

impl Write for ZIncrBy {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.apply(txn)
    }
}
