//! XLEN.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use crate::{Args, Parse, Read, Result};

/// XLEN key
pub(super) struct XLen {
    key: Bytes,
}

impl Parse for XLen {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for XLen {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::count(view.stream(&self.key)?.len()))
    }
}
