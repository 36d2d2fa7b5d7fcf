//! CMS.INITBYDIM and CMS.INITBYPROB.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::sketch::{Shape, Sketch};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// CMS.INITBYDIM key width depth
pub(super) type InitByDim = Init<false>;
/// CMS.INITBYPROB key error-rate probability
pub(super) type InitByProb = Init<true>;

pub(super) struct Init<const BY_PROBABILITY: bool> {
    key: Bytes,
    shape: Shape,
}

impl<const BY_PROBABILITY: bool> Parse for Init<BY_PROBABILITY> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let [width, depth] = if BY_PROBABILITY {
            let width = 2.0 / fraction(args, "overestimation value")?;
            [width, -libm::log2(fraction(args, "prob value")?)].map(|it| libm::ceil(it) as u64)
        } else {
            [positive(args, "width")?, positive(args, "depth")?]
        };
        Ok(Self { key, shape: Shape::new(width, depth).ok_or_else(|| invalid("init arguments"))? })
    }
}

impl<const BY_PROBABILITY: bool> Write for Init<BY_PROBABILITY> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if txn.exists(&self.key)? {
            return Err(refuse("CMS: key already exists").into());
        }
        let sketch = Sketch::create(&txn.view(), self.shape)?;
        sketch.save(txn, &self.key)?;
        Ok(Reply::OK)
    }
}

fn fraction(args: &mut Args<'_>, what: &str) -> Result<f64, ReplyError> {
    args.float().ok().filter(|it| 0.0 < *it && *it < 1.0).ok_or_else(|| invalid(what))
}

pub(super) fn positive(args: &mut Args<'_>, what: &str) -> Result<u64, ReplyError> {
    args.integer().ok().filter(|it| *it > 0).map(i64::cast_unsigned).ok_or_else(|| invalid(what))
}

pub(super) fn invalid(what: &str) -> ReplyError {
    refuse(format!("CMS: invalid {what}"))
}
