//! XDEL.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{StreamId, Txn};

use super::ids;
use crate::{Args, Parse, Result, Write};

/// XDEL key id [id ...]
pub(super) struct XDel {
    key: Bytes,
    /// Redis looks at the key before.
    ids: Result<Vec<StreamId>, ReplyError>,
}

impl Parse for XDel {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, ids: ids::all(args) })
    }
}

impl Write for XDel {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = txn.stream(&self.key)?;
        if !stream.read().exists() {
            return Ok(Reply::Integer(0));
        }
        let ids = self.ids.as_ref().map_err(Clone::clone)?;
        Ok(Reply::count(stream.remove_all(ids)?))
    }
}
