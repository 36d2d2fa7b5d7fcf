//! LTRIM.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use crate::elements::between;
use crate::{Args, Parse, Result, Write};

/// LTRIM key start stop
pub(super) struct LTrim {
    key: Bytes,
    start: i64,
    stop: i64,
}

impl Parse for LTrim {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, start: args.integer()?, stop: args.integer()? })
    }
}

impl Write for LTrim {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut list = txn.list(&self.key)?;
        let kept = between(self.start, self.stop, list.read().len());
        list.keep(kept)?;
        Ok(Reply::OK)
    }
}
