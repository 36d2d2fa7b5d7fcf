//! TOPK.RESERVE, TOPK.ADD and TOPK.INCRBY.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::ranking::too_large;
use super::sketch::{DEPTH_MAX, Header, Sketch, is_decay};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// TOPK.RESERVE key topk [width depth decay]
pub(super) struct Reserve {
    key: Bytes,
    header: Header,
}

impl Parse for Reserve {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        if !matches!(args.len(), 2 | 5) {
            return Err(ReplyError::arity(args.command().name));
        }
        let (key, k) = (args.bytes()?, positive(args, "k")?);
        let mut header = Header { k, width: 8, depth: 7, decay: 0.9, draws: 0 };
        if !args.is_empty() {
            (header.width, header.depth) = (positive(args, "width")?, positive(args, "depth")?);
            let invalid = || refuse("TopK: invalid decay value. must be '<= 1' & '> 0'");
            header.decay = args.float().ok().filter(|it| is_decay(*it)).ok_or_else(invalid)?;
        }
        if header.depth > DEPTH_MAX {
            return Err(refuse(format!("TopK: invalid depth; the maximum is {DEPTH_MAX}")));
        }
        if header.is_valid() { Ok(Self { key, header }) } else { Err(too_large()) }
    }
}

impl Write for Reserve {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if txn.exists(&self.key)? {
            return Err(refuse("TopK: key already exists").into());
        }
        let sketch = Sketch::create(&txn.view(), self.header)?;
        sketch.save(txn, &self.key)?;
        Ok(Reply::OK)
    }
}

fn positive(args: &mut Args<'_>, name: &str) -> Result<u64, ReplyError> {
    match args.integer() {
        Ok(value @ 1..) => Ok(value.cast_unsigned()),
        _ => Err(refuse(format!("TopK: invalid {name}"))),
    }
}

/// TOPK.ADD key item [item ...], and TOPK.INCRBY key item increment [item increment ...]
pub(super) struct Add<const WITH_INCREMENTS: bool> {
    key: Bytes,
    items: Vec<(Bytes, u32)>,
}

impl<const WITH_INCREMENTS: bool> Parse for Add<WITH_INCREMENTS> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut items) = (args.bytes()?, Vec::new());
        if WITH_INCREMENTS && !args.len().is_multiple_of(2) {
            return Err(ReplyError::arity(args.command().name));
        }
        while let Ok(item) = args.bytes() {
            items.push((item, if WITH_INCREMENTS { increment(args)? } else { 1 }));
        }
        Ok(Self { key, items })
    }
}

impl<const WITH_INCREMENTS: bool> Write for Add<WITH_INCREMENTS> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (mut sketch, mut expelled) = (Sketch::open(&txn.view(), &self.key)?, Vec::new());
        for (item, increment) in &self.items {
            expelled.push(Reply::bulk_or_null(sketch.increase(&txn.view(), item, *increment)?));
        }
        sketch.save(txn, &self.key)?;
        Ok(Reply::Array(expelled))
    }
}

fn increment(args: &mut Args<'_>) -> Result<u32, ReplyError> {
    match args.integer() {
        Ok(increment @ 0..=100_000) => Ok(increment as u32),
        _ => Err(refuse("TopK: increment must be an integer between 0 and 100,000")),
    }
}
