//! Changes of arrays: JSON.ARRAPPEND, JSON.ARRINSERT, JSON.ARRPOP and JSON.ARRTRIM.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Steps, Txn};

use super::document::Target;
use super::parse::parse;
use super::print::print;
use super::select::{absolute, clamped};
use super::value::Value;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// Moving an element within its array.
const MOVE: usize = 4;

/// JSON.ARRAPPEND key path json [json ...]
pub(super) type ArrAppend = Insert<false>;
/// JSON.ARRINSERT key path index json [json ...]
pub(super) type ArrInsert = Insert<true>;

pub(super) struct Insert<const HAS_INDEX: bool> {
    target: Target,
    index: Option<i64>,
    values: Vec<Bytes>,
}

impl<const HAS_INDEX: bool> Parse for Insert<HAS_INDEX> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (target, index) =
            (Target::parse(args)?, HAS_INDEX.then(|| args.integer()).transpose()?);
        Ok(Self { target, index, values: args.rest().to_vec() })
    }
}

impl<const HAS_INDEX: bool> Write for Insert<HAS_INDEX> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let steps = txn.steps();
        let values =
            self.values.iter().map(|json| parse(json, steps)).collect::<Result<Vec<_>>>()?;
        change_arrays(txn, &self.target, |elements, steps| {
            let len = elements.len();
            let at = self.index.map_or(Ok(len), |index| absolute(index, len).try_into());
            let at =
                at.ok().filter(|at| *at <= len).ok_or_else(|| refuse("ERR index out of bounds"))?;
            steps.spend(values.iter().map(Value::cost).sum())?;
            elements.splice(at..at, values.iter().cloned());
            Ok(Reply::count(elements.len()))
        })
    }
}

/// JSON.ARRPOP key [path [index]]
pub(super) struct ArrPop {
    target: Target,
    index: i64,
}

impl Parse for ArrPop {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let target = Target::parse(args)?;
        Ok(Self { target, index: if args.is_empty() { -1 } else { args.integer()? } })
    }
}

impl Write for ArrPop {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        change_arrays(txn, &self.target, |elements, steps| {
            let Some(last) = elements.len().checked_sub(1) else { return Ok(Reply::Null) };
            let popped = elements.remove(clamped(self.index, elements.len()).min(last));
            print(&popped, steps).map(Reply::Bulk)
        })
    }
}

/// JSON.ARRTRIM key path start stop
pub(super) struct ArrTrim {
    target: Target,
    start: i64,
    stop: i64,
}

impl Parse for ArrTrim {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { target: Target::parse(args)?, start: args.integer()?, stop: args.integer()? })
    }
}

impl Write for ArrTrim {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        change_arrays(txn, &self.target, |elements, _| {
            let [start, stop] = [self.start, self.stop].map(|at| clamped(at, elements.len()));
            elements.truncate(stop + 1);
            elements.drain(..start.min(elements.len()));
            Ok(Reply::count(elements.len()))
        })
    }
}

fn change_arrays(
    txn: &mut Txn<'_>,
    target: &Target,
    change: impl Fn(&mut Vec<Value>, &Steps) -> Result<Reply>,
) -> Result<Reply> {
    let results = target.change_each(txn, |value, steps| {
        let Value::Array(elements) = value else { return Ok(None) };
        steps.spend((elements.len() * MOVE) as u64)?;
        change(elements, steps).map(Some)
    })?;
    target.reply(results, "an array")
}
