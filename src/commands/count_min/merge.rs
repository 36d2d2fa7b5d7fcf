//! CMS.MERGE.

use bytes::{BufMut, Bytes};
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::init::{invalid, positive};
use super::sketch::Sketch;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// What a counter takes in memory meanwhile: its sum, and its bytes.
const SUM_BYTES: u64 = 12;

/// CMS.MERGE destination numkeys source [source ...] [WEIGHTS weight [weight ...]]
pub(super) struct Merge {
    destination: Bytes,
    sources: Vec<(Bytes, i64)>,
}

impl Parse for Merge {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (destination, count) = (args.bytes()?, positive(args, "numkeys")? as usize);
        let keys = args.take(count).map_err(|_| refuse("CMS: wrong number of keys"))?;
        let is_weighted = args.keyword("WEIGHTS");
        if args.len() != if is_weighted { count } else { 0 } {
            return Err(refuse("CMS: wrong number of keys/weights"));
        }
        let mut weight = || if is_weighted { args.integer().ok() } else { Some(1) };
        let sources: Option<_> = keys.into_iter().map(|key| Some((key, weight()?))).collect();
        Ok(Self { destination, sources: sources.ok_or_else(|| invalid("weight value"))? })
    }
}

impl Write for Merge {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let merged = self.merged(&txn.view())?;
        merged.save(txn, &self.destination)?;
        Ok(Reply::OK)
    }
}

impl Merge {
    fn merged(&self, view: &View<'_>) -> Result<Sketch> {
        let mut merged = Sketch::open(view, &self.destination)?;
        view.steps().spend(merged.shape.counters() * SUM_BYTES)?;
        view.steps().reserve(merged.shape.counters() * SUM_BYTES)?;
        let held = view.steps().held();
        let (mut sums, mut count) = (vec![0; merged.shape.counters() as usize], 0);
        for (key, weight) in &self.sources {
            let source = Sketch::open(view, key)?;
            if source.shape != merged.shape {
                return Err(refuse("CMS: width/depth is not equal").into());
            }
            count = add(count, source.count, *weight)?;
            for (sum, counter) in sums.iter_mut().zip(source.rows(view)?.as_chunks().0) {
                *sum = add(*sum, u32::from_le_bytes(*counter).into(), *weight)?;
            }
            view.steps().release_to(held);
        }
        let mut rows = Vec::with_capacity(sums.len() * size_of::<u32>());
        for sum in sums {
            rows.put_u32_le(sum.try_into().map_err(|_| overflow())?);
        }
        merged.count = Some(count).filter(|count| *count >= 0).ok_or_else(overflow)?;
        merged.set_rows(view, &rows)?;
        Ok(merged)
    }
}

fn add(sum: i64, value: i64, weight: i64) -> Result<i64, ReplyError> {
    value.checked_mul(weight).and_then(|product| sum.checked_add(product)).ok_or_else(overflow)
}

fn overflow() -> ReplyError {
    refuse("CMS: MERGE overflow")
}
