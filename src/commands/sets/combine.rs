//! SINTER, SUNION, SDIFF, their forms that store the result, and SINTERCARD.

use std::collections::HashSet;
use std::marker::PhantomData;
use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::{Encoding, Limits, Set, Txn, View};

use super::members::{LOOKUP, members_of, reply};
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result, Write};

/// What it costs to keep a member in mind, in [`storage::Steps`].
const MEMBER_STEPS: u64 = 100;

/// SINTER, SUNION, SDIFF key [key ...]
pub(super) struct Combine<O> {
    keys: Vec<Bytes>,
    operation: PhantomData<O>,
}

/// SINTERSTORE, SUNIONSTORE, SDIFFSTORE destination key [key ...]
pub(super) struct CombineAndStore<O> {
    to: Bytes,
    from: Combine<O>,
}

/// How several sets, at least one, become one.
pub(super) trait Operation {
    fn combine(view: &View<'_>, sets: Vec<Set<'_>>) -> Result<Combined>;
}

/// The members of a result.
pub(super) struct Combined {
    members: Vec<Bytes>,
    /// That of the set in which Redis collects them.
    encoding: Encoding,
}

impl<O> Parse for Combine<O> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { keys: args.rest().to_vec(), operation: PhantomData })
    }
}

impl<O> Parse for CombineAndStore<O> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { to: args.bytes()?, from: Combine::parse(args)? })
    }
}

impl<O: Operation> Combine<O> {
    fn combined(&self, view: &View<'_>) -> Result<Combined> {
        O::combine(view, sets(view, &self.keys)?)
    }
}

impl<O: Operation> Read for Combine<O> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(reply(self.combined(view)?.members))
    }
}

impl<O: Operation> Write for CombineAndStore<O> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Combined { members, encoding } = self.from.combined(&txn.view())?;
        // Whatever it held, and its deadline.
        txn.delete(&self.to)?;
        if !members.is_empty() {
            txn.set(&self.to)?.replace(encoding, &members)?;
        }
        Ok(Reply::count(members.len()))
    }
}

fn sets<'v>(view: &'v View<'_>, keys: &[Bytes]) -> Result<Vec<Set<'v>>> {
    keys.iter().map(|key| Ok(view.set(key)?)).collect()
}

/// What all sets have.
pub(super) struct Intersection;

impl Operation for Intersection {
    fn combine(_: &View<'_>, sets: Vec<Set<'_>>) -> Result<Combined> {
        let mut members = Vec::new();
        intersect(sets, |member| {
            members.push(member);
            ControlFlow::Continue(())
        })?;
        Ok(Combined { members, encoding: Encoding::Intset })
    }
}

/// Calls `f` with what all sets have, until it breaks: members of the smallest one that are found in
/// the others.
fn intersect(mut sets: Vec<Set<'_>>, mut f: impl FnMut(Bytes) -> ControlFlow<()>) -> Result<()> {
    sets.sort_by_key(Set::len);
    let (smallest, others) = sets.split_first().expect("checked by arity");
    let mut result = Ok(());
    smallest.for_each(0..smallest.len(), |member| match is_in_all(others, &member) {
        Ok(true) => f(member),
        Ok(false) => ControlFlow::Continue(()),
        Err(error) => {
            result = Err(error);
            ControlFlow::Break(())
        }
    })?;
    result
}

fn is_in_all(sets: &[Set<'_>], member: &[u8]) -> Result<bool> {
    for set in sets {
        if !set.contains(member)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// What any of the sets has.
pub(super) struct Union;

impl Operation for Union {
    fn combine(view: &View<'_>, sets: Vec<Set<'_>>) -> Result<Combined> {
        view.steps().spend(MEMBER_STEPS * sets.iter().map(Set::len).sum::<u64>())?;
        let (mut members, mut seen) = (Vec::new(), HashSet::new());
        for set in &sets {
            let unseen = |member: &Bytes| seen.insert(member.clone());
            members.extend(members_of(set)?.into_iter().filter(unseen));
        }
        Ok(Combined::in_order(&view.limits(), members, Encoding::Intset))
    }
}

/// What the first set has, and none of the others.
pub(super) struct Difference;

impl Operation for Difference {
    fn combine(view: &View<'_>, mut sets: Vec<Set<'_>>) -> Result<Combined> {
        let first = sets.remove(0);
        let mut members = members_of(&first)?;
        let encoding = encoding_of_difference(&view.limits(), &members, &sets);
        // Members are looked up where that is less work than to read the set.
        let (large, small): (Vec<_>, Vec<_>) =
            sets.into_iter().partition(|set| set.len() / LOOKUP > first.len());
        let small_len: u64 = small.iter().map(Set::len).sum();
        view.steps().spend(MEMBER_STEPS * (first.len() + small_len))?;
        let mut gone = HashSet::new();
        for set in &small {
            gone.extend(members_of(set)?);
        }
        members.retain(|member| !gone.contains(member));
        for set in &large {
            members = without(members, set)?;
        }
        Ok(Combined::in_order(&view.limits(), members, encoding))
    }
}

/// Where that is less work than to look each member up, Redis begins with all of the first set and
/// removes what the others have. That shows: what was large stays so.
fn encoding_of_difference(limits: &Limits, first: &[Bytes], others: &[Set<'_>]) -> Encoding {
    let (len, there) = (first.len() as u64, others.iter().filter(|set| !set.is_empty()).count());
    let lookups = len * (there as u64 + 1) / 2;
    let removes = lookups > len + others.iter().map(Set::len).sum::<u64>();
    if removes { Encoding::Intset.of_set_with(limits, first) } else { Encoding::Intset }
}

fn without(members: Vec<Bytes>, set: &Set<'_>) -> Result<Vec<Bytes>> {
    let mut left = Vec::new();
    for member in members {
        if !set.contains(&member)? {
            left.push(member);
        }
    }
    Ok(left)
}

impl Combined {
    /// Redis collects them in a set of integers, which is in order, as long as it can.
    fn in_order(limits: &Limits, mut members: Vec<Bytes>, encoding: Encoding) -> Self {
        if encoding.of_set_with(limits, &members) != Encoding::Hashtable {
            let integers = members.iter().map_while(|member| number::parse_i64(member)).count();
            members[..integers].sort_by_cached_key(|member| number::parse_i64(member));
        }
        Self { members, encoding }
    }
}

/// SINTERCARD numkeys key [key ...] [LIMIT limit]
pub(super) struct SInterCard {
    keys: Vec<Bytes>,
    /// Where to stop counting; 0 is nowhere.
    limit: u64,
}

impl Parse for SInterCard {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let count = args.number_or::<usize>(ReplyError::NumKeysNotPositive)?;
        if count == 0 {
            return Err(ReplyError::NumKeysNotPositive);
        }
        if count > args.len() {
            return Err(ReplyError::NumKeysTooLarge);
        }
        let keys = (0..count).map(|_| args.bytes()).collect::<Result<_, _>>()?;
        let mut limit = 0;
        while args.keyword_with_value("LIMIT") {
            limit = args.number_or(refuse("ERR LIMIT can't be negative"))?;
        }
        Ok(Self { keys, limit })
    }
}

impl Read for SInterCard {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let mut count = 0;
        intersect(sets(view, &self.keys)?, |_| {
            count += 1;
            if count == self.limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(Reply::count(count))
    }
}
