//! ZPOPMIN, ZPOPMAX, ZMPOP: the members at one end, which are removed; and their forms that wait.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::members::{Scored, members_of, remove, reply};
use crate::errors::refuse;
use crate::{Args, Block, Parse, Result, Wait, Want, Write, blocking};

/// ZPOPMIN, ZPOPMAX key [count]
pub(super) struct Pop<const MAX: bool> {
    key: Bytes,
    count: Option<u64>,
}

/// ZPOPMIN key [count]
pub(super) type ZPopMin = Pop<false>;
/// ZPOPMAX key [count]
pub(super) type ZPopMax = Pop<true>;

impl<const MAX: bool> Parse for Pop<MAX> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let count = match args.len() {
            0 => None,
            1 => Some(args.number_or(ReplyError::NotPositive)?),
            _ => return Err(ReplyError::Syntax),
        };
        Ok(Self { key, count })
    }
}

impl<const MAX: bool> Write for Pop<MAX> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let members = pop(txn, &self.key, self.count.unwrap_or(1), MAX)?;
        if self.count.is_some() {
            return Ok(reply(members, true));
        }
        // One alone is not in brackets of its own.
        let flat = |(member, score)| [Reply::Bulk(member), Reply::Double(score)];
        Ok(Reply::Array(members.into_iter().flat_map(flat).collect()))
    }
}

/// Removes up to `count` members from one end, and returns them from there on.
fn pop(txn: &mut Txn<'_>, key: &[u8], count: u64, is_max: bool) -> Result<Vec<Scored>> {
    txn.begin_event(if is_max { "zpopmax" } else { "zpopmin" });
    let mut set = txn.sorted_set(key)?;
    let len = set.read().len();
    if count == 1 {
        let outermost = if is_max { len.saturating_sub(1) } else { 0 };
        return Ok(set.take(outermost)?.into_iter().collect());
    }
    drop(set);
    let range = if is_max { len.saturating_sub(count)..len } else { 0..len.min(count) };
    let mut members = members_of(&txn.view().sorted_set(key)?, range.clone())?;
    if is_max {
        members.reverse();
    }
    remove(txn, key, range)?;
    Ok(members)
}

/// ZMPOP numkeys key [key ...] MIN | MAX [COUNT count]
pub(super) struct ZMPop {
    keys: Vec<Bytes>,
    is_max: bool,
    count: u64,
}

impl Parse for ZMPop {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let count = positive(args, ReplyError::NumKeysNotPositive)?;
        let keys = args.take(usize::try_from(count).map_err(|_| ReplyError::Syntax)?)?;
        let is_max = args.either("MAX", "MIN").ok_or(ReplyError::Syntax)?;
        let count = match args.keyword_with_value("COUNT") {
            true => positive(args, refuse("ERR count should be greater than 0"))?,
            false => 1,
        };
        Ok(Self { keys, is_max, count })
    }
}

fn positive(args: &mut Args<'_>, otherwise: ReplyError) -> Result<u64, ReplyError> {
    match args.number_or(otherwise.clone())? {
        0 => Err(otherwise),
        number => Ok(number),
    }
}

impl Write for ZMPop {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        for key in &self.keys {
            let members = pop(txn, key, self.count, self.is_max)?;
            if !members.is_empty() {
                let pair =
                    |(member, score)| Reply::Array(vec![Reply::Bulk(member), Reply::Double(score)]);
                let members = members.into_iter().map(pair).collect();
                return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), Reply::Array(members)]));
            }
        }
        Ok(Reply::NullArray)
    }
}

/// BZPOPMAX, BZPOPMIN key [key ...] timeout
pub(super) struct BlockingPop<const MAX: bool>(Wait);

/// BZPOPMAX key [key ...] timeout
pub(super) type BZPopMax = BlockingPop<true>;
/// BZPOPMIN key [key ...] timeout
pub(super) type BZPopMin = BlockingPop<false>;

impl<const MAX: bool> Parse for BlockingPop<MAX> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        blocking::keys_and_timeout(args, Want::Member).map(Self)
    }
}

impl<const MAX: bool> Write for BlockingPop<MAX> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        for key in &self.0.keys {
            if let Some((member, score)) = pop(txn, key, 1, MAX)?.pop() {
                let key = Reply::Bulk(key.clone());
                return Ok(Reply::Array(vec![key, Reply::Bulk(member), Reply::Double(score)]));
            }
        }
        Ok(Reply::NullArray)
    }
}

impl<const MAX: bool> Block for BlockingPop<MAX> {
    fn wait(self) -> Option<Wait> {
        Some(self.0)
    }
}

/// BZMPOP timeout numkeys key [key ...] MIN | MAX [COUNT count]
pub(super) struct BZMPop(u64, ZMPop);

impl Parse for BZMPop {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        blocking::timeout_and(args).map(|(timeout_ms, pop)| Self(timeout_ms, pop))
    }
}

impl Write for BZMPop {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.1.apply(txn)
    }
}

impl Block for BZMPop {
    fn wait(self) -> Option<Wait> {
        Some(Wait { keys: self.1.keys, want: Want::Member, timeout_ms: self.0 })
    }
}
