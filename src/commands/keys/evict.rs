//! TALUS.EVICT: the leader's request to delete keys that it has chosen, where there are too many.
//!
//! A key that was changed since it was chosen stays: it is in use, and may have lost its deadline. A locked key stays too.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use crate::{Args, Parse, Result, Write};

/// TALUS.EVICT db key version [db key version ...]
pub(super) struct Evict {
    chosen: Vec<(u32, Bytes, u64)>,
}

impl Parse for Evict {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut chosen = Vec::new();
        while !args.is_empty() {
            chosen.push((
                args.database()?,
                args.bytes()?,
                args.number_or(ReplyError::NotPositive)?,
            ));
        }
        Ok(Self { chosen })
    }
}

impl Write for Evict {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        // What the source of a migration sends next may build on any key.
        if txn.restrictions.is_following {
            return Ok(Reply::Integer(0));
        }
        let (selected, mut evicted) = (txn.db(), 0);
        for (db, key, version) in &self.chosen {
            if txn.view().lock_holder(*db, key)?.is_some() {
                continue;
            }
            txn.select(*db);
            if txn.header(key)?.is_some_and(|header| header.version == *version) {
                evicted += i64::from(txn.delete(key)?);
            }
        }
        txn.select(selected);
        Ok(Reply::Integer(evicted))
    }
}
