//! Changes of arrays: JSON.ARRAPPEND, JSON.ARRINSERT, JSON.ARRPOP and JSON.ARRTRIM.

use std::ops::Range;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::json::{BranchMut, Node, Shape};
use storage::{Steps, Txn};

use super::compact::parse_opaque;
use super::cost::allocated;
use super::document::Target;
use super::print::print;
use super::select::{absolute, clamped};
use super::slot::{Slot, child_text};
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
            self.values.iter().map(|json| parse_opaque(json, steps)).collect::<Result<Vec<_>>>()?;
        change_arrays(txn, &self.target, |array, len| {
            let at = self.index.map_or(Ok(len), |index| absolute(index, len).try_into());
            let at =
                at.ok().filter(|at| *at <= len).ok_or_else(|| refuse("ERR index out of bounds"))?;
            array.insert(at, &values)?;
            Ok(Reply::count(len + values.len()))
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
        change_arrays(txn, &self.target, |array, len| {
            let Some(last) = len.checked_sub(1) else { return Ok(Reply::Null) };
            array.pop(clamped(self.index, len).min(last)).map(Reply::Bulk)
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
        change_arrays(txn, &self.target, |mut array, len| {
            let end = (clamped(self.stop, len) + 1).min(len);
            let start = clamped(self.start, len).min(end);
            array.remove(end..len)?;
            array.remove(0..start)?;
            Ok(Reply::count(end - start))
        })
    }
}

/// A [`Slot`] that holds an array.
enum Array<'a, 't, 's> {
    Values(&'a mut Vec<Value>, &'a Steps),
    Branch(&'a mut BranchMut<'t, 's>),
}

impl Array<'_, '_, '_> {
    fn insert(self, at: usize, values: &[Value]) -> Result<()> {
        match self {
            Self::Values(elements, steps) => {
                allocated(steps, values.iter().map(Value::cost).sum())?;
                elements.splice(at..at, values.iter().cloned());
            }
            Self::Branch(open) => {
                let texts: Result<Vec<_>> = values.iter().map(|it| child_text(open, it)).collect();
                open.insert(at, &texts?)?;
            }
        }
        Ok(())
    }

    /// Removes an element and returns its text.
    fn pop(self, at: usize) -> Result<Bytes> {
        match self {
            Self::Values(elements, steps) => print(&elements.remove(at), steps),
            Self::Branch(open) => {
                let text = match open.branch().child(&open.view(), at)?.node {
                    Node::Text(text) => {
                        allocated(open.steps(), text.len() as u64)?;
                        Bytes::copy_from_slice(&text)
                    }
                    Node::Branch(branch) => branch.text(&open.view())?,
                };
                open.remove(at..at + 1)?;
                Ok(text)
            }
        }
    }

    fn remove(&mut self, range: Range<usize>) -> Result<()> {
        match self {
            Self::Values(elements, _) => drop(elements.drain(range)),
            Self::Branch(open) => open.remove(range)?,
        }
        Ok(())
    }
}

/// Calls `change` with each selected array and its length.
fn change_arrays(
    txn: &mut Txn<'_>,
    target: &Target,
    change: impl Fn(Array<'_, '_, '_>, usize) -> Result<Reply>,
) -> Result<Reply> {
    let results = target.change_each(txn, |slot| match slot {
        Slot::Value(Value::Array(elements), steps) => {
            let len = elements.len();
            steps.spend((len * MOVE) as u64)?;
            change(Array::Values(elements, steps), len).map(Some)
        }
        Slot::Branch(open) if open.branch().shape() == Shape::Array => {
            let len = open.branch().length();
            change(Array::Branch(open), len).map(Some)
        }
        _ => Ok(None),
    })?;
    target.reply(results, "an array")
}
