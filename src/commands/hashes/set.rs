//! HSET, HMSET, HSETNX, HDEL: fields that come and go.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::batch;
use crate::strings::pairs;
use crate::{Args, Parse, Result, Write};

/// HSET key field value [field value ...]
pub(super) struct HSet {
    key: Bytes,
    pairs: Vec<(Bytes, Bytes)>,
}

impl Parse for HSet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, pairs: pairs(args)? })
    }
}

impl Write for HSet {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut hash = txn.hash(&self.key)?;
        hash.expect(self.pairs.len())?;
        if hash.is_batch(self.pairs.len()) {
            return batch::set(&mut hash, &self.pairs, |_| None).map(Reply::Integer);
        }
        let mut created = 0;
        for (field, value) in &self.pairs {
            created += i64::from(hash.insert(field, value)?);
        }
        Ok(Reply::Integer(created))
    }
}

/// HMSET key field value [field value ...]
pub(super) struct HMSet(HSet);

impl Parse for HMSet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        HSet::parse(args).map(Self)
    }
}

impl Write for HMSet {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.apply(txn)?;
        Ok(Reply::OK)
    }
}

/// HSETNX key field value
pub(super) struct HSetNx {
    key: Bytes,
    field: Bytes,
    value: Bytes,
}

impl Parse for HSetNx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, field: args.bytes()?, value: args.bytes()? })
    }
}

impl Write for HSetNx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut hash = txn.hash(&self.key)?;
        let is_new = !hash.read()?.contains(&self.field)?;
        if is_new {
            hash.insert(&self.field, &self.value)?;
        }
        Ok(Reply::Integer(is_new.into()))
    }
}

/// HDEL key field [field ...]
pub(super) struct HDel {
    key: Bytes,
    fields: Vec<Bytes>,
}

impl Parse for HDel {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, fields: args.rest().to_vec() })
    }
}

impl Write for HDel {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut hash = txn.hash(&self.key)?;
        if hash.is_batch(self.fields.len()) {
            return batch::remove(&mut hash, &self.fields).map(Reply::Integer);
        }
        let mut removed = 0;
        for field in &self.fields {
            removed += i64::from(hash.remove(field)?);
        }
        Ok(Reply::Integer(removed))
    }
}
