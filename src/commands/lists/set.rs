//! LSET.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::index::index;
use crate::{Args, Parse, Result, Write};

/// LSET key index element
pub(super) struct LSet {
    key: Bytes,
    /// Judged by the one who applies it, as for LINDEX.
    index: Bytes,
    element: Bytes,
}

impl Parse for LSet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, index: args.bytes()?, element: args.bytes()? })
    }
}

impl Write for LSet {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut list = txn.list(&self.key)?;
        let len = list.read().len();
        if len == 0 {
            return Err(ReplyError::NoSuchKey.into());
        }
        let index = index(&self.index, len)?.ok_or(ReplyError::IndexOutOfRange)?;
        list.replace(index, &self.element)?;
        Ok(Reply::OK)
    }
}
