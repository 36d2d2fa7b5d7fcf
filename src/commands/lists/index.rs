//! LINDEX, and how all commands read an index.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::View;

use crate::{Args, Parse, Read, Result};

/// LINDEX key index
pub(super) struct LIndex {
    key: Bytes,
    /// Judged by the one who answers: Redis does not look at it if there is no list.
    index: Bytes,
}

impl Parse for LIndex {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, index: args.bytes()? })
    }
}

impl Read for LIndex {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let list = view.list(&self.key)?;
        if list.is_empty() {
            return Ok(Reply::Null);
        }
        let found = match index(&self.index, list.len())? {
            Some(index) => list.get(index)?,
            None => None,
        };
        Ok(Reply::bulk_or_null(found))
    }
}

/// The place that an index names in a list of `len` elements, counted from the end when negative; `None`
/// if it has none.
pub(super) fn index(text: &[u8], len: u64) -> Result<Option<u64>, ReplyError> {
    let index = number::parse_i64(text).ok_or(ReplyError::NotAnInteger)?;
    let place = u64::try_from(index).ok().or_else(|| len.checked_sub(index.unsigned_abs()));
    Ok(place.filter(|&place| place < len))
}
