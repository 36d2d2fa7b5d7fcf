//! HGETALL, HKEYS, HVALS, HLEN: a hash as a whole.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::View;

use crate::{Args, Parse, Read, Result};

/// HGETALL key
pub(super) struct HGetAll(Bytes);

impl Parse for HGetAll {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.bytes().map(Self)
    }
}

impl Read for HGetAll {
    const GIVES_FASTER: bool = true;

    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let pair = |field, value| (Reply::Bulk(field), Reply::Bulk(value));
        Ok(Reply::Map(each(view, &self.0, pair)?))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let hash = view.hash(&self.0)?;
        out.map(hash.len() as usize);
        Ok(hash.visit(|field, value| {
            out.bulk(field)?;
            out.bulk(value)
        })?)
    }
}

/// HKEYS key
pub(super) struct HKeys(Bytes);

impl Parse for HKeys {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.bytes().map(Self)
    }
}

impl Read for HKeys {
    const GIVES_FASTER: bool = true;

    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::Array(each(view, &self.0, |field, _| Reply::Bulk(field))?))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let hash = view.hash(&self.0)?;
        out.array(hash.len() as usize);
        Ok(hash.visit(|field, _| out.bulk(field))?)
    }
}

/// HVALS key
pub(super) struct HVals(Bytes);

impl Parse for HVals {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.bytes().map(Self)
    }
}

impl Read for HVals {
    const GIVES_FASTER: bool = true;

    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::Array(each(view, &self.0, |_, value| Reply::Bulk(value))?))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let hash = view.hash(&self.0)?;
        out.array(hash.len() as usize);
        Ok(hash.visit(|_, value| out.bulk(value))?)
    }
}

/// What `f` makes of each field and its value.
fn each<T>(view: &View<'_>, key: &[u8], f: impl Fn(Bytes, Bytes) -> T) -> Result<Vec<T>> {
    let hash = view.hash(key)?;
    let mut all = Vec::new();
    hash.for_each(0..hash.len(), |field, value| {
        all.push(f(field, value));
        ControlFlow::Continue(())
    })?;
    Ok(all)
}

/// HLEN key
pub(super) struct HLen(Bytes);

impl Parse for HLen {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.bytes().map(Self)
    }
}

impl Read for HLen {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::count(view.hash(&self.0)?.len()))
    }
}
