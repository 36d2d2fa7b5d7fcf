//! XRANGE and XREVRANGE.

use std::ops::{self, ControlFlow};

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::{Stream, StreamId, View};

use super::ids;
use crate::{Args, Parse, Read, Result};

/// XRANGE key start end [COUNT count], and XREVRANGE, which names the end first and begins there.
pub(super) struct Range<const REVERSE: bool> {
    key: Bytes,
    first: StreamId,
    last: StreamId,
    count: Option<u64>,
}

/// XRANGE key start end [COUNT count]
pub(super) type XRange = Range<false>;
/// XREVRANGE key end start [COUNT count]
pub(super) type XRevRange = Range<true>;

impl<const REVERSE: bool> Parse for Range<REVERSE> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, one, other) = (args.bytes()?, args.next()?, args.next()?);
        let (first, last) = if REVERSE { (other, one) } else { (one, other) };
        let (first, last, mut count) = (ids::first(first)?, ids::last(last)?, None);
        while args.keyword_with_value("COUNT") {
            count = Some(args.integer()?.try_into().unwrap_or(0));
        }
        Ok(Self { key, first, last, count })
    }
}

impl<const REVERSE: bool> Range<REVERSE> {
    /// The indexes of the entries that are to be answered.
    fn indexes(&self, stream: &Stream<'_>) -> Result<ops::Range<u64>> {
        let ops::Range { start, end } = stream.between(self.first, self.last)?;
        let count = self.count.unwrap_or(u64::MAX).min(end - start);
        Ok(if REVERSE { end - count..end } else { start..start + count })
    }

    /// Calls `f` with the entry that is answered for each of them.
    fn for_each(
        stream: &Stream<'_>,
        range: ops::Range<u64>,
        mut f: impl FnMut(Reply) -> ControlFlow<()>,
    ) -> Result<()> {
        let f = |id, fields| f(ids::entry(id, Some(fields)));
        Ok(if REVERSE { stream.for_each_back(range, f) } else { stream.for_each(range, f) }?)
    }
}

impl<const REVERSE: bool> Read for Range<REVERSE> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let stream = view.stream(&self.key)?;
        if stream.exists() && self.count == Some(0) {
            return Ok(Reply::NullArray);
        }
        let mut entries = Vec::new();
        Self::for_each(&stream, self.indexes(&stream)?, |entry| {
            entries.push(entry);
            ControlFlow::Continue(())
        })?;
        Ok(Reply::Array(entries))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let stream = view.stream(&self.key)?;
        if stream.exists() && self.count == Some(0) {
            let _ = out.reply(&Reply::NullArray);
            return Ok(());
        }
        let range = self.indexes(&stream)?;
        out.array((range.end - range.start) as usize);
        Self::for_each(&stream, range, |entry| out.reply(&entry))
    }
}
