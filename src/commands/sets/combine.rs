//! SINTER, SUNION, SDIFF, their forms that store the result, and SINTERCARD.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::ops::ControlFlow;

use bytes::Bytes;
use indexmap::IndexSet;
use resp::{Reply, ReplyError, number};
use storage::{Encoding, Limits, Set, Txn, View};

use super::members::{LOOKUP, members_of, reply};
use crate::elements::{Sieve, spend_on_members};
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result, Write};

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
    fn combine(view: &View<'_>, sets: Vec<Set<'_>>) -> Result<Combined> {
        let (mut members, sieve) = (Vec::new(), Sieve::new(view.steps()));
        intersect(sets, &sieve, |member| {
            members.push(sieve.keep(&member));
            ControlFlow::Continue(())
        })?;
        Ok(Combined { members, encoding: Encoding::Intset })
    }
}

/// Calls `f` with what all sets have, until it breaks: members of the smallest one that are found in
/// the others.
fn intersect(
    mut sets: Vec<Set<'_>>,
    sieve: &Sieve<'_>,
    mut f: impl FnMut(Bytes) -> ControlFlow<()>,
) -> Result<()> {
    sets.sort_by_key(Set::len);
    let (smallest, others) = sets.split_first().expect("checked by arity");
    let mut result = Ok(());
    smallest.for_each(0..smallest.len(), |member| {
        sieve.release();
        match is_in_all(others, &member) {
            Ok(true) => f(member),
            Ok(false) => ControlFlow::Continue(()),
            Err(error) => {
                result = Err(error);
                ControlFlow::Break(())
            }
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
        spend_on_members(view.steps(), sets.iter().map(Set::len).sum())?;
        let (mut members, sieve) = (IndexSet::new(), Sieve::new(view.steps()));
        for set in &sets {
            set.for_each(0..set.len(), |member| {
                sieve.release();
                if !members.contains(&member) {
                    members.insert(sieve.keep(&member));
                }
                ControlFlow::Continue(())
            })?;
        }
        let members = members.into_iter().collect();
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
        spend_on_members(view.steps(), first.len() + small_len)?;
        if small_len > 0 {
            subtract(view, &mut members, &small)?;
        }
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

/// Removes what `sets` contain by reading them. Memory does not grow with their size.
fn subtract(view: &View<'_>, members: &mut Vec<Bytes>, sets: &[Set<'_>]) -> Result<()> {
    const POSITION_BYTES: u64 = 48;
    let bytes = POSITION_BYTES * members.len() as u64;
    view.steps().reserve(bytes)?;
    let positions: HashMap<&[u8], usize> = members.iter().map(|it| &it[..]).zip(0..).collect();
    let (mut stays, sieve) = (vec![true; members.len()], Sieve::new(view.steps()));
    for set in sets {
        set.for_each(0..set.len(), |member| {
            sieve.release();
            if let Some(position) = positions.get(&member[..]) {
                stays[*position] = false;
            }
            ControlFlow::Continue(())
        })?;
    }
    let mut stays = stays.into_iter();
    members.retain(|_| stays.next() == Some(true));
    view.steps().release(bytes);
    Ok(())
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
        intersect(sets(view, &self.keys)?, &Sieve::new(view.steps()), |_| {
            count += 1;
            if count == self.limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(Reply::count(count))
    }
}
