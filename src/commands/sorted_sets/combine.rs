//! ZUNION, ZINTER, ZDIFF, their forms that store the result, and ZINTERCARD. Sets take part in them as
//! if each of their members had the score 1.

use std::marker::PhantomData;
use std::ops::ControlFlow;

use bytes::Bytes;
use indexmap::IndexMap;
use resp::{Reply, ReplyError};
use storage::{Set, SortedSet, Txn, View};

use super::members::{Scored, reply, sort, store};
use crate::elements::{Sieve, spend_on_members};
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result, Write};

/// ZUNION, ZINTER, ZDIFF numkeys key [key ...] [WEIGHTS ...] [AGGREGATE ...] [WITHSCORES]
pub(super) struct Combine<O> {
    keys: Vec<Bytes>,
    /// Redis looks at them after the keys: what is wrong with these is said first.
    options: Result<Options, ReplyError>,
    operation: PhantomData<O>,
}

/// ZUNIONSTORE, ZINTERSTORE, ZDIFFSTORE destination numkeys key [key ...] [WEIGHTS ...] [AGGREGATE ...]
pub(super) struct CombineAndStore<O> {
    to: Bytes,
    from: Combine<O>,
}

/// How several inputs, at least one, become one. The members of the result may be in any order.
pub(super) trait Operation {
    /// Whether their scores count.
    const HAS_WEIGHTS: bool = true;

    fn combine(
        view: &View<'_>,
        inputs: Vec<Input<'_>>,
        aggregate: Aggregate,
    ) -> Result<Vec<Scored>>;
}

/// What becomes of the scores that a member has in several inputs.
type Aggregate = fn(f64, f64) -> f64;

#[derive(Clone)]
struct Options {
    weights: Vec<f64>,
    aggregate: Aggregate,
    /// AGGREGATE COUNT: a sum in which every score is 1.
    counts: bool,
    with_scores: bool,
}

impl Options {
    fn parse(
        args: &mut Args<'_>,
        inputs: usize,
        has_weights: bool,
        shows_scores: bool,
    ) -> Result<Self, ReplyError> {
        let mut options =
            Self { weights: vec![1.0; inputs], aggregate: sum, counts: false, with_scores: false };
        while !args.is_empty() {
            if has_weights && args.len() > inputs && args.keyword("WEIGHTS") {
                for weight in &mut options.weights {
                    *weight =
                        args.float().map_err(|_| refuse("ERR weight value is not a float"))?;
                }
            } else if has_weights && args.keyword_with_value("AGGREGATE") {
                options.counts = args.has_new_options() && args.keyword("COUNT");
                options.aggregate =
                    if options.counts { sum as Aggregate } else { aggregate(args)? };
            } else if shows_scores && args.keyword("WITHSCORES") {
                options.with_scores = true;
            } else {
                return Err(ReplyError::Syntax);
            }
        }
        Ok(options)
    }
}

fn aggregate(args: &mut Args<'_>) -> Result<Aggregate, ReplyError> {
    if args.keyword("SUM") {
        Ok(sum)
    } else if args.keyword("MIN") {
        Ok(|a, b| if b < a { b } else { a })
    } else if args.keyword("MAX") {
        Ok(|a, b| if b > a { b } else { a })
    } else {
        Err(ReplyError::Syntax)
    }
}

fn sum(a: f64, b: f64) -> f64 {
    or_zero(a + b)
}

/// What is no number, as infinity less infinity, counts as 0.
fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

impl<O: Operation> Combine<O> {
    fn parse_with(args: &mut Args<'_>, shows_scores: bool) -> Result<Self, ReplyError> {
        let keys = input_keys(args)?;
        let options =
            args.rest_by(|args| Options::parse(args, keys.len(), O::HAS_WEIGHTS, shows_scores));
        Ok(Self { keys, options, operation: PhantomData })
    }

    /// The result in any order, and whether scores are to be shown.
    fn combined(&self, view: &View<'_>) -> Result<(Vec<Scored>, bool)> {
        let mut inputs = inputs(view, &self.keys)?;
        let Options { weights, aggregate, counts, with_scores } = self.options.clone()?;
        for (input, weight) in inputs.iter_mut().zip(weights) {
            (input.weight, input.ignores_scores) = (weight, counts);
        }
        let members = O::combine(view, inputs, aggregate)?;
        spend_on_members(view.steps(), members.len() as u64)?;
        Ok((members, with_scores))
    }
}

/// A number of keys, and those keys.
fn input_keys(args: &mut Args<'_>) -> Result<Vec<Bytes>, ReplyError> {
    let count = args.integer()?;
    if count < 1 {
        let name = args.command().name;
        return Err(refuse(format!("ERR at least 1 input key is needed for '{name}' command")));
    }
    args.take(usize::try_from(count).map_err(|_| ReplyError::Syntax)?)
}

impl<O: Operation> Parse for Combine<O> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Self::parse_with(args, true)
    }
}

impl<O: Operation> Read for Combine<O> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let (mut members, with_scores) = self.combined(view)?;
        sort(&mut members);
        Ok(reply(members, with_scores))
    }
}

impl<O: Operation> Parse for CombineAndStore<O> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { to: args.bytes()?, from: Combine::parse_with(args, false)? })
    }
}

impl<O: Operation> Write for CombineAndStore<O> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (members, _) = self.from.combined(&txn.view())?;
        store(txn, &self.to, members)
    }
}

/// A set or a sorted set, and what its scores are multiplied with.
pub(super) struct Input<'v> {
    members: Members<'v>,
    weight: f64,
    ignores_scores: bool,
}

enum Members<'v> {
    Plain(Set<'v>),
    Scored(SortedSet<'v>),
}

fn inputs<'v>(view: &'v View<'_>, keys: &[Bytes]) -> Result<Vec<Input<'v>>> {
    keys.iter().map(|key| Input::open(view, key)).collect()
}

impl<'v> Input<'v> {
    fn open(view: &'v View<'_>, key: &[u8]) -> Result<Self> {
        let members = match view.sorted_set(key) {
            Err(storage::Error::WrongType) => Members::Plain(view.set(key)?),
            members => Members::Scored(members?),
        };
        Ok(Self { members, weight: 1.0, ignores_scores: false })
    }

    fn len(&self) -> u64 {
        match &self.members {
            Members::Plain(set) => set.len(),
            Members::Scored(set) => set.len(),
        }
    }

    fn weighted(&self, score: f64) -> f64 {
        if self.ignores_scores { self.weight } else { score * self.weight }
    }

    fn score(&self, member: &[u8]) -> Result<Option<f64>> {
        let score = match &self.members {
            Members::Plain(set) => set.contains(member)?.then_some(1.0),
            Members::Scored(set) => set.score(member)?,
        };
        Ok(score.map(|score| self.weighted(score)))
    }

    /// Calls `f` with all members until it breaks.
    fn for_each(
        &self,
        sieve: &Sieve<'_>,
        mut f: impl FnMut(Bytes, f64) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let mut result = Ok(());
        let mut f = |member, score: f64| {
            sieve.release();
            f(member, or_zero(self.weighted(score))).unwrap_or_else(|error| {
                result = Err(error);
                ControlFlow::Break(())
            })
        };
        match &self.members {
            Members::Plain(set) => set.for_each(0..set.len(), |member| f(member, 1.0))?,
            Members::Scored(set) => set.for_each_unordered(f)?,
        }
        result
    }
}

/// What any of the inputs has.
pub(super) struct Union;
/// What all inputs have.
pub(super) struct Intersection;
/// What the first input has, and none of the others.
pub(super) struct Difference;

impl Operation for Union {
    fn combine(
        view: &View<'_>,
        mut inputs: Vec<Input<'_>>,
        aggregate: Aggregate,
    ) -> Result<Vec<Scored>> {
        // The order of additions shows in their sum, so it is Redis's.
        inputs.sort_by_key(Input::len);
        spend_on_members(view.steps(), inputs.iter().map(Input::len).sum())?;
        let (mut members, sieve) = (IndexMap::<Bytes, f64>::new(), Sieve::new(view.steps()));
        for input in &inputs {
            input.for_each(&sieve, |member, score| {
                match members.get_mut(&member) {
                    Some(total) => *total = aggregate(*total, score),
                    None => _ = members.insert(sieve.keep(&member), score),
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(members.into_iter().collect())
    }
}

impl Operation for Intersection {
    fn combine(
        view: &View<'_>,
        inputs: Vec<Input<'_>>,
        aggregate: Aggregate,
    ) -> Result<Vec<Scored>> {
        let (mut members, sieve) = (Vec::new(), Sieve::new(view.steps()));
        intersect(inputs, aggregate, &sieve, |member, score| {
            members.push((sieve.keep(&member), score));
            ControlFlow::Continue(())
        })?;
        Ok(members)
    }
}

/// Calls `f` with what all inputs have, until it breaks: members of the smallest one are looked for in
/// the others.
fn intersect(
    mut inputs: Vec<Input<'_>>,
    aggregate: Aggregate,
    sieve: &Sieve<'_>,
    mut f: impl FnMut(Bytes, f64) -> ControlFlow<()>,
) -> Result<()> {
    inputs.sort_by_key(Input::len);
    let (smallest, others) = inputs.split_first().expect("there is at least one");
    smallest.for_each(sieve, |member, mut total| {
        for input in others {
            let Some(score) = input.score(&member)? else { return Ok(ControlFlow::Continue(())) };
            total = aggregate(total, score);
        }
        Ok(f(member, total))
    })
}

impl Operation for Difference {
    const HAS_WEIGHTS: bool = false;

    fn combine(view: &View<'_>, inputs: Vec<Input<'_>>, _: Aggregate) -> Result<Vec<Scored>> {
        let (first, others) = inputs.split_first().expect("there is at least one");
        // Smaller inputs are read once instead of being searched for each member, which keeps the work linear.
        let is_read =
            |input: &&Input<'_>| view.steps().is_calibrated() && input.len() < first.len() / 2;
        let (read, searched): (Vec<_>, Vec<_>) = others.iter().partition(is_read);
        let (mut members, sieve) = (IndexMap::new(), Sieve::new(view.steps()));
        first.for_each(&sieve, |member, score| {
            for input in &searched {
                if input.score(&member)?.is_some() {
                    return Ok(ControlFlow::Continue(()));
                }
            }
            members.insert(sieve.keep(&member), score);
            Ok(ControlFlow::Continue(()))
        })?;
        for input in read {
            spend_on_members(view.steps(), input.len())?;
            input.for_each(&sieve, |member, _| {
                members.swap_remove(&member);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(members.into_iter().collect())
    }
}

/// ZINTERCARD numkeys key [key ...] [LIMIT limit]
pub(super) struct ZInterCard {
    keys: Vec<Bytes>,
    /// Where to stop counting; 0 is nowhere. Judged after the keys, as other options.
    limit: Result<u64, ReplyError>,
}

impl Parse for ZInterCard {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let keys = input_keys(args)?;
        let limit = limit(args);
        args.rest();
        Ok(Self { keys, limit })
    }
}

fn limit(args: &mut Args<'_>) -> Result<u64, ReplyError> {
    let mut limit = 0;
    while args.keyword_with_value("LIMIT") {
        limit = args.number_or(refuse("ERR LIMIT can't be negative"))?;
    }
    args.finish().map(|()| limit)
}

impl Read for ZInterCard {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let inputs = inputs(view, &self.keys)?;
        let (limit, mut count) = (self.limit.clone()?, 0);
        intersect(inputs, sum, &Sieve::new(view.steps()), |_, _| {
            count += 1;
            if count == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(Reply::count(count))
    }
}
