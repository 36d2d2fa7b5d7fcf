//! XACK.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{StreamId, Txn};

use super::ids;
use crate::{Args, Parse, Result, Write};

/// XACK key group id [id ...]
pub(super) struct XAck {
    key: Bytes,
    group: Bytes,
    /// Redis looks for the group before.
    ids: Result<Vec<StreamId>, ReplyError>,
}

impl Parse for XAck {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, group: args.bytes()?, ids: ids::all(args) })
    }
}

impl Write for XAck {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = txn.stream(&self.key)?;
        let group = stream.read().group(&self.group)?;
        let Some(group) = group else { return Ok(Reply::Integer(0)) };
        let ids = self.ids.as_ref().map_err(Clone::clone)?;
        Ok(Reply::count(stream.remove_all_pending(&group, ids)?))
    }
}
