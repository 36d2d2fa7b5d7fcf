//! ZREM and its relatives that remove a whole part.

use std::marker::PhantomData;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::members::remove;
use super::part::{Measure, Part};
use crate::{Args, Parse, Result, Write};

/// ZREM key member [member ...]
pub(super) struct ZRem {
    key: Bytes,
    members: Vec<Bytes>,
}

impl Parse for ZRem {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, members: args.rest().to_vec() })
    }
}

impl Write for ZRem {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        Ok(Reply::count(txn.sorted_set(&self.key)?.remove_all(&self.members)?))
    }
}

/// ZREMRANGEBYRANK, ZREMRANGEBYSCORE, ZREMRANGEBYLEX key min max
pub(super) struct RemovePart<M> {
    key: Bytes,
    part: Part,
    measure: PhantomData<M>,
}

impl<M: Measure> Parse for RemovePart<M> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, part: Part::next(M::BY, args)?, measure: PhantomData })
    }
}

impl<M: Measure> Write for RemovePart<M> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let range = self.part.indexes(&txn.view().sorted_set(&self.key)?)?;
        remove(txn, &self.key, range.clone())?;
        Ok(Reply::count(range.end - range.start))
    }
}
