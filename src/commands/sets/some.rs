//! SPOP, SRANDMEMBER: members at random.

use std::ops::ControlFlow;

use bytes::Bytes;
// The trait alone: the generator is the transaction's.
use rand::Rng as _;
use resp::{Reply, ReplyError};
use storage::{Encoding, Set, Txn, View};

use super::members::{LOOKUP, members_of, reply};
use crate::elements::{CHOICE, Sieve, below, different, sample};
use crate::{Args, Parse, Result, Sample, Write};

/// The memory for recording whether a member was chosen.
const CHOSEN_BYTES: u64 = 32;

/// SPOP key [count]
pub(super) struct SPop {
    key: Bytes,
    count: Option<u64>,
}

impl Parse for SPop {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, count: count(args, ReplyError::NotPositive)? })
    }
}

/// The count behind the key, if there is one. More than that is refused before it is looked at.
fn count<N: TryFrom<i64>>(
    args: &mut Args<'_>,
    otherwise: ReplyError,
) -> Result<Option<N>, ReplyError> {
    match args.len() {
        0 => Ok(None),
        1 => args.number_or(otherwise).map(Some),
        _ => Err(ReplyError::Syntax),
    }
}

impl Write for SPop {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Some(count) = self.count else { return self.one(txn) };
        let (len, encoding) = txn.view().set(&self.key).map(|set| (set.len(), set.encoding()))?;
        let is_batched = encoding == Encoding::Hashtable && txn.steps().is_calibrated();
        match count {
            _ if len == 0 => Ok(reply(Vec::new())),
            _ if count >= len => self.all(txn),
            _ if is_batched && !leaves_few(len, count) => self.few(txn, len, count),
            _ if count > len / 4 => self.many(txn, len, count),
            _ => self.few(txn, len, count),
        }
    }
}

impl SPop {
    fn one(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let random = txn.rng().next_u64();
        let mut set = txn.set(&self.key)?;
        let index = below(set.read().len(), random);
        Ok(Reply::bulk_or_null(set.remove_at(index)?))
    }

    fn all(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let members = members_of(&txn.view().set(&self.key)?)?;
        txn.delete(&self.key)?;
        Ok(reply(members))
    }

    /// Removes the chosen members in place.
    fn few(&self, txn: &mut Txn<'_>, len: u64, count: u64) -> Result<Reply> {
        txn.steps().spend(CHOICE * count)?;
        txn.steps().reserve(CHOSEN_BYTES * count)?;
        let chosen = different(len, count, txn.rng());
        Ok(reply(txn.set(&self.key)?.remove_indexes(&chosen)?))
    }

    /// Writes those that stay anew, which is less work than to remove so many.
    fn many(&self, txn: &mut Txn<'_>, len: u64, count: u64) -> Result<Reply> {
        let fewer = count.min(len - count);
        txn.steps().spend(CHOICE * fewer)?;
        txn.steps().reserve(CHOSEN_BYTES * len)?;
        let chosen = different(len, fewer, txn.rng());
        let mut chosen = chosen.into_iter().peekable();
        let mut set = txn.set(&self.key)?;
        let members = (0..).zip(members_of(&set.read())?);
        let (chosen, others): (Vec<_>, Vec<_>) =
            members.partition(|(index, _)| chosen.next_if_eq(index).is_some());
        let (popped, stay) = if fewer == count { (chosen, others) } else { (others, chosen) };
        let encoding = match set.read().encoding() {
            // Redis does this, too, where a sixth or less stays, which may then be small.
            Encoding::Hashtable if leaves_few(len, count) => Encoding::Listpack,
            as_it_was => as_it_was,
        };
        set.replace(encoding, &names(stay))?;
        Ok(reply(names(popped)))
    }
}

/// Whether at most one sixth of the members remains.
fn leaves_few(len: u64, count: u64) -> bool {
    (len - count) * 5 <= count
}

fn names(members: Vec<(u64, Bytes)>) -> Vec<Bytes> {
    members.into_iter().map(|(_, member)| member).collect()
}

/// SRANDMEMBER key [count]
pub(super) struct SRandMember {
    key: Bytes,
    count: Option<i64>,
}

impl Parse for SRandMember {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, count) = (args.bytes()?, count(args, ReplyError::NotAnInteger)?);
        if count == Some(i64::MIN) {
            return Err(ReplyError::NotBetween { min: -i64::MAX, max: i64::MAX });
        }
        Ok(Self { key, count })
    }
}

impl Sample for SRandMember {
    fn sample(&self, view: &View<'_>, seed: u64) -> Result<Reply> {
        let set = view.set(&self.key)?;
        let Some(count) = self.count else {
            return Ok(Reply::bulk_or_null(set.at(below(set.len(), seed))?));
        };
        sample(view, set.len(), count, seed, |chosen| {
            let are_many = count > 0 && chosen.len() as u64 > set.len() / LOOKUP;
            let members =
                if are_many { walk(view, &set, &chosen)? } else { look_up(&set, &chosen)? };
            Ok(Reply::Array(members.into_iter().map(Reply::Bulk).collect()))
        })
    }
}

fn look_up(set: &Set<'_>, indexes: &[u64]) -> Result<Vec<Bytes>> {
    let mut members = Vec::with_capacity(indexes.len());
    for &index in indexes {
        members.extend(set.at(index)?);
    }
    Ok(members)
}

/// The same for indexes in order.
fn walk(view: &View<'_>, set: &Set<'_>, indexes: &[u64]) -> Result<Vec<Bytes>> {
    let (mut members, mut wanted) = (Vec::with_capacity(indexes.len()), indexes.iter().peekable());
    let (sieve, mut index) = (Sieve::new(view.steps()), 0);
    set.for_each(0..set.len(), |member| {
        sieve.release();
        members.extend(wanted.next_if_eq(&&index).map(|_| sieve.keep(&member)));
        index += 1;
        ControlFlow::Continue(())
    })?;
    Ok(members)
}
