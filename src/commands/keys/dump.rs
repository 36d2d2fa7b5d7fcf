//! DUMP.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Kind, View};

use crate::rdb;
use crate::{Args, Parse, Read, Result};

/// The work for a byte of a payload, mostly its checksum, from feature level 5.
pub(super) const PAYLOAD_BYTE_STEPS: u64 = 3;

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
        let steps = view.steps();
        // Reading the value holds its bytes. The payload adds a copy of a string, or a length and score per element.
        steps.reserve(header.size * if header.kind == Kind::SortedSet { 9 } else { 1 })?;
        let payload = rdb::payload(view, &self.key, header.kind)?;
        steps.spend(steps.rate(0, PAYLOAD_BYTE_STEPS * payload.len() as u64))?;
        Ok(Reply::bulk(payload))
    }
}
