//! LPOP, RPOP, LMPOP; BLPOP, BRPOP and BLMPOP, which wait.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::end::End;
use crate::errors::refuse;
use crate::{Args, Block, Parse, Result, Wait, Want, Write, blocking};

/// LPOP key [count], RPOP key [count]
pub(super) struct Pop<const LEFT: bool> {
    key: Bytes,
    /// Without it, one element is returned by itself.
    count: Option<u64>,
}

/// LPOP key [count]
pub(super) type LPop = Pop<true>;
/// RPOP key [count]
pub(super) type RPop = Pop<false>;

impl<const LEFT: bool> Parse for Pop<LEFT> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        if args.len() > 1 {
            return Err(ReplyError::arity(args.command().name));
        }
        let has_count = !args.is_empty();
        let count = has_count.then(|| args.number_or(ReplyError::NotPositive)).transpose()?;
        Ok(Self { key, count })
    }
}

impl<const LEFT: bool> Write for Pop<LEFT> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut list = txn.list(&self.key)?;
        let is_missing = list.read().is_empty();
        let mut popped = End::new(LEFT).pop(&mut list, self.count.unwrap_or(1))?;
        Ok(match self.count {
            None => Reply::bulk_or_null(popped.pop()),
            Some(_) if is_missing => Reply::NullArray,
            Some(_) => array(popped),
        })
    }
}

/// LMPOP numkeys key... LEFT | RIGHT [COUNT count]
pub(super) struct LMPop {
    keys: Vec<Bytes>,
    end: End,
    count: u64,
}

impl Parse for LMPop {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let keys = positive(args, ReplyError::NumKeysNotPositive)?;
        let keys = (0..keys).map(|_| args.bytes()).collect::<Result<_, _>>()?;
        let end = End::parse(args)?;
        let has_count = args.keyword_with_value("COUNT");
        let wrong_count = refuse("ERR count should be greater than 0");
        let count = if has_count { positive(args, wrong_count)? } else { 1 };
        Ok(Self { keys, end, count })
    }
}

fn positive(args: &mut Args<'_>, otherwise: ReplyError) -> Result<u64, ReplyError> {
    let number = args.number_or(otherwise.clone())?;
    if number > 0 { Ok(number) } else { Err(otherwise) }
}

impl Write for LMPop {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        txn.begin_event(self.end.pop_event());
        for key in &self.keys {
            let popped = self.end.pop(&mut txn.list(key)?, self.count)?;
            if !popped.is_empty() {
                return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), array(popped)]));
            }
        }
        Ok(Reply::NullArray)
    }
}

fn array(elements: Vec<Bytes>) -> Reply {
    Reply::Array(elements.into_iter().map(Reply::Bulk).collect())
}

/// BLPOP, BRPOP key [key ...] timeout
pub(super) struct BlockingPop<const LEFT: bool>(Wait);

/// BLPOP key [key ...] timeout
pub(super) type BLPop = BlockingPop<true>;
/// BRPOP key [key ...] timeout
pub(super) type BRPop = BlockingPop<false>;

impl<const LEFT: bool> Parse for BlockingPop<LEFT> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        blocking::keys_and_timeout(args, Want::Element).map(Self)
    }
}

impl<const LEFT: bool> Write for BlockingPop<LEFT> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        for key in &self.0.keys {
            if let Some(element) = End::new(LEFT).pop(&mut txn.list(key)?, 1)?.pop() {
                return Ok(array(vec![key.clone(), element]));
            }
        }
        Ok(Reply::NullArray)
    }
}

impl<const LEFT: bool> Block for BlockingPop<LEFT> {
    fn wait(self) -> Option<Wait> {
        Some(self.0)
    }
}

/// BLMPOP timeout numkeys key... LEFT | RIGHT [COUNT count]
pub(super) struct BLMPop(u64, LMPop);

impl Parse for BLMPop {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        blocking::timeout_and(args).map(|(timeout_ms, pop)| Self(timeout_ms, pop))
    }
}

impl Write for BLMPop {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.1.apply(txn)
    }
}

impl Block for BLMPop {
    fn wait(self) -> Option<Wait> {
        Some(Wait { keys: self.1.keys, want: Want::Element, timeout_ms: self.0 })
    }
}
