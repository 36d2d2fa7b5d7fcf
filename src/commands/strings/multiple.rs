//! MGET, MSET, MSETNX, MSETEX: several keys at once.

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::{PREFETCHED_MAX, Txn, View};

use super::range::give_string;
use super::set::{Lifetime, LifetimeOption};
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result, Write};

/// MGET key [key ...]
pub(super) struct MGet {
    keys: Vec<Bytes>,
}

impl Parse for MGet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { keys: args.rest().to_vec() })
    }
}

impl MGet {
    fn prefetched_keys(&self, view: &View<'_>) -> impl Iterator<Item = &Bytes> {
        let some = self.keys.chunks(PREFETCHED_MAX);
        some.inspect(|keys| view.prefetch(keys.iter().map(Bytes::as_ref))).flatten()
    }
}

impl Read for MGet {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let mut values = Vec::with_capacity(self.keys.len());
        for key in self.prefetched_keys(view) {
            values.push(Reply::bulk_or_null(if_string(view.string(key))?));
        }
        Ok(Reply::Array(values))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        out.array(self.keys.len());
        for key in self.prefetched_keys(view) {
            give_string(if_string(view.long_string(key))?.as_ref(), out)?;
            if !out.is_wanted() {
                break;
            }
        }
        Ok(())
    }
}

/// A key of another type is a missing value here, not an error.
fn if_string<T>(found: storage::Result<Option<T>>) -> storage::Result<Option<T>> {
    match found {
        Err(storage::Error::WrongType) => Ok(None),
        found => found,
    }
}

/// MSET key value [key value ...]
pub(super) struct MSet {
    pairs: Vec<(Bytes, Bytes)>,
}

impl Parse for MSet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { pairs: pairs(args)? })
    }
}

impl Write for MSet {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        set_all(txn, &self.pairs, &Lifetime::Forever)?;
        Ok(Reply::OK)
    }
}

/// MSETNX key value [key value ...]
pub(super) struct MSetNx {
    pairs: Vec<(Bytes, Bytes)>,
}

impl Parse for MSetNx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { pairs: pairs(args)? })
    }
}

impl Write for MSetNx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        for (key, _) in &self.pairs {
            if txn.exists(key)? {
                return Ok(Reply::Integer(0));
            }
        }
        set_all(txn, &self.pairs, &Lifetime::Forever)?;
        Ok(Reply::Integer(1))
    }
}

/// MSETEX numkeys key value [key value ...] [NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]
pub(super) struct MSetEx {
    pairs: Vec<(Bytes, Bytes)>,
    /// Whether all keys must exist (XX), or none (NX).
    must_exist: Option<bool>,
    lifetime: Lifetime,
}

impl Parse for MSetEx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let count = args.positive_count().ok_or_else(|| refuse("ERR invalid numkeys value"))?;
        if count > args.len() / 2 {
            return Err(refuse("ERR wrong number of key-value pairs"));
        }
        let mut pairs = Vec::with_capacity(count);
        for _ in 0..count {
            pairs.push((args.bytes()?, args.bytes()?));
        }
        let (mut must_exist, mut lifetime) = (None, LifetimeOption::default());
        while !args.is_empty() {
            match args.either("XX", "NX") {
                Some(exists) if must_exist == Some(!exists) => return Err(ReplyError::Syntax),
                Some(exists) => must_exist = Some(exists),
                None => lifetime.read(args)?,
            }
        }
        Ok(Self { pairs, must_exist, lifetime: lifetime.finish(args.command().name)? })
    }
}

impl Write for MSetEx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.lifetime.check(txn)?;
        if let Some(must_exist) = self.must_exist {
            for (key, _) in &self.pairs {
                if txn.exists(key)? != must_exist {
                    return Ok(Reply::Integer(0));
                }
            }
        }
        set_all(txn, &self.pairs, &self.lifetime)?;
        Ok(Reply::Integer(1))
    }
}

/// All that is left, in twos.
pub(crate) fn pairs(args: &mut Args<'_>) -> Result<Vec<(Bytes, Bytes)>, ReplyError> {
    if !args.len().is_multiple_of(2) {
        return Err(ReplyError::arity(args.command().name));
    }
    Ok(args.rest().chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect())
}

/// In order: of a key given twice, the last value stays.
fn set_all(txn: &mut Txn<'_>, pairs: &[(Bytes, Bytes)], lifetime: &Lifetime) -> Result<()> {
    for pairs in pairs.chunks(PREFETCHED_MAX) {
        txn.view().prefetch(pairs.iter().map(|(key, _)| &key[..]));
        pairs.iter().try_for_each(|(key, value)| lifetime.store(txn, key, value))?;
    }
    Ok(())
}
