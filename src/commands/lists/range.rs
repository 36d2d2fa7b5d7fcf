//! LRANGE, and what lies between two indexes.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::View;

use crate::elements::between;
use crate::{Args, Parse, Read, Result};

/// LRANGE key start stop
pub(super) struct LRange {
    key: Bytes,
    start: i64,
    stop: i64,
}

impl Parse for LRange {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, start: args.integer()?, stop: args.integer()? })
    }
}

impl Read for LRange {
    const GIVES_FASTER: bool = true;

    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let list = view.list(&self.key)?;
        let mut elements = Vec::new();
        list.for_each(between(self.start, self.stop, list.len()), |element| {
            elements.push(Reply::Bulk(element));
            ControlFlow::Continue(())
        })?;
        Ok(Reply::Array(elements))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let list = view.list(&self.key)?;
        let range = between(self.start, self.stop, list.len());
        out.array((range.end - range.start) as usize);
        Ok(list.visit(range, |element| out.bulk(element))?)
    }
}
