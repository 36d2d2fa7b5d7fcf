//! SPOP, SRANDMEMBER: members at random.

use std::ops::ControlFlow;

use bytes::Bytes;
// The trait alone: the generator is the transaction's.
use rand::Rng as _;
use resp::{Reply, ReplyError};
use storage::{Encoding, Set, Txn, View};

use super::members::{LOOKUP, members_of, reply};
use crate::elements::{CHOICE, below, choose, different};
use crate::{Args, Parse, Result, Sample, Write};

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
        let len = txn.view().set(&self.key)?.len();
        match count {
            _ if len == 0 => Ok(reply(Vec::new())),
            _ if count >= len => self.all(txn),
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

    /// From the last to the first, so that the indexes stay right.
    fn few(&self, txn: &mut Txn<'_>, len: u64, count: u64) -> Result<Reply> {
        txn.steps().spend(CHOICE * count)?;
        let chosen = different(len, count, txn.rng());
        let mut set = txn.set(&self.key)?;
        let mut popped = Vec::with_capacity(chosen.len());
        for &index in chosen.iter().rev() {
            popped.extend(set.remove_at(index)?);
        }
        Ok(reply(popped))
    }

    /// Writes those that stay anew, which is less work than to remove so many.
    fn many(&self, txn: &mut Txn<'_>, len: u64, count: u64) -> Result<Reply> {
        let fewer = count.min(len - count);
        txn.steps().spend(CHOICE * fewer)?;
        let chosen = different(len, fewer, txn.rng());
        let mut chosen = chosen.into_iter().peekable();
        let mut set = txn.set(&self.key)?;
        let members = (0..).zip(members_of(&set.read())?);
        let (chosen, others): (Vec<_>, Vec<_>) =
            members.partition(|(index, _)| chosen.next_if_eq(index).is_some());
        let (popped, stay) = if fewer == count { (chosen, others) } else { (others, chosen) };
        let encoding = match set.read().encoding() {
            // Redis does this, too, where a sixth or less stays, which may then be small.
            Encoding::Hashtable if (len - count) * 5 <= count => Encoding::Listpack,
            as_it_was => as_it_was,
        };
        set.replace(encoding, &names(stay))?;
        Ok(reply(names(popped)))
    }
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
        let chosen = choose(view.steps(), set.len(), count, seed)?;
        let are_many = count > 0 && chosen.len() as u64 > set.len() / LOOKUP;
        let members = if are_many { walk(&set, &chosen)? } else { look_up(&set, &chosen)? };
        Ok(Reply::Array(members.into_iter().map(Reply::Bulk).collect()))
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
fn walk(set: &Set<'_>, indexes: &[u64]) -> Result<Vec<Bytes>> {
    let (mut members, mut wanted) = (Vec::with_capacity(indexes.len()), indexes.iter().peekable());
    let mut index = 0;
    set.for_each(0..set.len(), |member| {
        members.extend(wanted.next_if_eq(&&index).map(|_| member));
        index += 1;
        ControlFlow::Continue(())
    })?;
    Ok(members)
}
