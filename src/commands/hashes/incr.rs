//! HINCRBY, HINCRBYFLOAT: fields that are counted on.

use bytes::Bytes;
use resp::number::LongDouble;
use resp::{Reply, ReplyError, number};
use storage::Txn;

use crate::errors::refuse;
use crate::strings::float_cost;
use crate::{Args, Parse, Result, Write};

/// HINCRBY key field increment
pub(super) struct HIncrBy {
    key: Bytes,
    field: Bytes,
    increment: i64,
}

impl Parse for HIncrBy {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, field: args.bytes()?, increment: args.integer()? })
    }
}

impl Write for HIncrBy {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut hash = txn.hash(&self.key)?;
        let old = match hash.read()?.get(&self.field)? {
            Some(value) => number::parse_i64(&value)
                .ok_or_else(|| refuse("ERR hash value is not an integer"))?,
            None => 0,
        };
        let new = old.checked_add(self.increment).ok_or(ReplyError::IncrementOverflow)?;
        hash.insert_keep_deadline(&self.field, number::format_i64(new).as_bytes())?;
        Ok(Reply::Integer(new))
    }
}

/// HINCRBYFLOAT key field increment
pub(super) struct HIncrByFloat {
    key: Bytes,
    field: Bytes,
    /// As text: reading it must be charged.
    increment: Bytes,
}

impl Parse for HIncrByFloat {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, field: args.bytes()?, increment: args.bytes()? })
    }
}

impl Write for HIncrByFloat {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        txn.steps().spend(float_cost(&self.increment))?;
        let increment = LongDouble::parse(&self.increment).ok_or(ReplyError::NotAFloat)?;
        if !increment.is_finite() {
            return Err(refuse("ERR value is NaN or Infinity").into());
        }
        let old = txn.view().hash(&self.key)?.get(&self.field)?;
        let old = old.as_deref().unwrap_or(b"0");
        txn.steps().spend(float_cost(old))?;
        let old = LongDouble::parse(old).ok_or_else(|| refuse("ERR hash value is not a float"))?;
        let new = old.checked_add(increment).ok_or(ReplyError::IncrementNotFinite)?;
        let text = Bytes::from(new.to_string());
        txn.steps().spend(float_cost(&text))?;
        txn.hash(&self.key)?.insert_keep_deadline(&self.field, &text)?;
        Ok(Reply::Bulk(text))
    }
}
