//! FLUSHDB, FLUSHALL, SWAPDB.

use resp::{Reply, ReplyError};
use storage::Txn;

use crate::{Args, Parse, Result, Write};

/// FLUSHDB [ASYNC | SYNC]
pub(super) struct FlushDb;

impl Parse for FlushDb {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        mode(args)?;
        Ok(Self)
    }
}

impl Write for FlushDb {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        txn.require_all_keys()?;
        txn.flush_db(txn.db());
        Ok(Reply::OK)
    }
}

/// FLUSHALL [ASYNC | SYNC]
pub(super) struct FlushAll;

impl Parse for FlushAll {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        mode(args)?;
        Ok(Self)
    }
}

impl Write for FlushAll {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        txn.require_all_keys()?;
        txn.flush_all();
        Ok(Reply::OK)
    }
}

/// Reclaiming space is always left for later, so the word makes no difference.
fn mode(args: &mut Args<'_>) -> Result<(), ReplyError> {
    if args.is_empty() || args.either("ASYNC", "SYNC").is_some() {
        Ok(())
    } else {
        Err(ReplyError::Syntax)
    }
}

/// SWAPDB index1 index2
pub(super) struct SwapDb {
    databases: [u32; 2],
}

impl Parse for SwapDb {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let first = args.integer_or(ReplyError::InvalidFirstDbIndex)?;
        let second = args.integer_or(ReplyError::InvalidSecondDbIndex)?;
        match (args.existing_database(first), args.existing_database(second)) {
            (Some(first), Some(second)) => Ok(Self { databases: [first, second] }),
            _ => Err(ReplyError::DbIndexOutOfRange),
        }
    }
}

impl Write for SwapDb {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let [first, second] = self.databases;
        if first != second {
            txn.require_all_keys()?;
            txn.swap_db(first, second);
        }
        Ok(Reply::OK)
    }
}
