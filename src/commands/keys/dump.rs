//! DUMP.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use crate::rdb;
use crate::{Args, Parse, Read, Result};

/// DUMP key
pub(super) struct Dump {
    key: Bytes,
}

impl Parse for Dump {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Dump {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Some(header) = view.header(&self.key)? else { return Ok(Reply::Null) };
        Ok(Reply::bulk(rdb::payload(view, &self.key, header.kind)?))
    }
}
