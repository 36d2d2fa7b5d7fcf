//! CMS.INCRBY, CMS.QUERY and CMS.INFO.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::sketch::Sketch;
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result, Write};

/// CMS.INCRBY key item increment [item increment ...]
pub(super) struct IncrBy {
    key: Bytes,
    increments: Vec<(Bytes, i64)>,
}

impl Parse for IncrBy {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut increments) = (args.bytes()?, Vec::new());
        if !args.len().is_multiple_of(2) {
            return Err(ReplyError::arity(args.command().name));
        }
        while let Ok(item) = args.bytes() {
            match args.integer() {
                Ok(increment @ 0..) => increments.push((item, increment)),
                Ok(_) => return Err(refuse("CMS: Number cannot be negative")),
                Err(_) => return Err(refuse("CMS: Cannot parse number")),
            }
        }
        Ok(Self { key, increments })
    }
}

impl Write for IncrBy {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (mut sketch, mut replies) = (Sketch::open(&txn.view(), &self.key)?, Vec::new());
        for (item, increment) in &self.increments {
            replies.push(match sketch.increase(&txn.view(), item, *increment)? {
                u32::MAX => refuse("CMS: INCRBY overflow").into(),
                estimate => Reply::count(estimate),
            });
        }
        sketch.save(txn, &self.key)?;
        Ok(Reply::Array(replies))
    }
}

/// CMS.QUERY key item [item ...]
pub(super) struct Query {
    key: Bytes,
    items: Vec<Bytes>,
}

impl Parse for Query {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, items: args.rest().to_vec() })
    }
}

impl Read for Query {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let sketch = Sketch::open(view, &self.key)?;
        let estimates = self.items.iter().map(|item| sketch.estimate(view, item).map(Reply::count));
        estimates.collect::<Result<_>>().map(Reply::Array)
    }
}

/// CMS.INFO key
pub(super) struct Info {
    key: Bytes,
}

impl Parse for Info {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Info {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Sketch { shape, count, .. } = Sketch::open(view, &self.key)?;
        Ok(Reply::Map(vec![
            (Reply::simple("width"), Reply::count(shape.width)),
            (Reply::simple("depth"), Reply::count(shape.depth)),
            (Reply::simple("count"), Reply::Integer(count)),
        ]))
    }
}
