//! LLEN.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use crate::{Args, Parse, Read, Result};

/// LLEN key
pub(super) struct LLen {
    key: Bytes,
}

impl Parse for LLen {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for LLen {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::count(view.list(&self.key)?.len()))
    }
}
