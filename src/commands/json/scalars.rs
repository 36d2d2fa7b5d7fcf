//! Changes of scalars: JSON.NUMINCRBY, JSON.NUMMULTBY, JSON.NUMPOWBY, JSON.STRAPPEND and JSON.TOGGLE.

use std::marker::PhantomData;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::json::Shape;
use storage::{Steps, Txn};

use super::cost::allocated;
use super::document::{ROOT, Target, wrong_type};
use super::inspect::to_resp;
use super::item::Item;
use super::parse::parse;
use super::print::{print, quote};
use super::slot::Slot;
use super::value::Value;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// JSON.NUMINCRBY key path number
pub(super) type NumIncrBy = Calculate<Sum>;
/// JSON.NUMMULTBY key path number
pub(super) type NumMultBy = Calculate<Product>;
/// JSON.NUMPOWBY key path number
pub(super) type NumPowBy = Calculate<Power>;

pub(super) trait Operation {
    const OF_INTEGERS: fn(i128, i128) -> Option<i128>;
    const OF_DOUBLES: fn(f64, f64) -> f64;

    /// Integers stay integers as long as the result is one of 64 bits.
    fn of(left: &Value, right: &Value) -> Option<Value> {
        if let (Value::Integer(left), Value::Integer(right)) = (left, right)
            && let Some(exact) = Self::OF_INTEGERS(*left, *right).and_then(Value::integer)
        {
            return Some(exact);
        }
        Value::double(Self::OF_DOUBLES(left.as_double()?, right.as_double()?))
    }
}

pub(super) struct Sum;

impl Operation for Sum {
    const OF_INTEGERS: fn(i128, i128) -> Option<i128> = i128::checked_add;
    const OF_DOUBLES: fn(f64, f64) -> f64 = |left, right| left + right;
}

pub(super) struct Product;

impl Operation for Product {
    const OF_INTEGERS: fn(i128, i128) -> Option<i128> = i128::checked_mul;
    const OF_DOUBLES: fn(f64, f64) -> f64 = |left, right| left * right;
}

pub(super) struct Power;

impl Operation for Power {
    const OF_INTEGERS: fn(i128, i128) -> Option<i128> =
        |base, exponent| base.checked_pow(exponent.try_into().ok()?);
    const OF_DOUBLES: fn(f64, f64) -> f64 = libm::pow;
}

pub(super) struct Calculate<O> {
    target: Target,
    number: Bytes,
    operation: PhantomData<O>,
}

impl<O> Parse for Calculate<O> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { target: Target::parse(args)?, number: args.bytes()?, operation: PhantomData })
    }
}

impl<O: Operation> Write for Calculate<O> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let number = parse(&self.number, txn.steps())?;
        number.as_double().ok_or_else(|| refuse("ERR bad input number"))?;
        let results = self.target.change_each(txn, |slot| {
            let Slot::Value(value, steps) = slot else { return Ok(None) };
            if value.as_double().is_none() {
                return Ok(None);
            }
            *value = O::of(value, &number).ok_or_else(|| refuse("ERR result is not a number"))?;
            value.copy(steps).map(Some)
        })?;
        self.reply(results, txn.steps())
    }
}

impl<O> Calculate<O> {
    /// JSON in RESP2; in RESP3 an array of numbers, whatever the path.
    fn reply(&self, results: Vec<Option<Value>>, steps: &Steps) -> Result<Reply> {
        let all: Vec<_> = results.iter().map(|it| it.clone().unwrap_or(Value::Null)).collect();
        let numbers = Reply::Array(all.iter().map(to_resp).collect());
        let json = match self.target.is_legacy() {
            true => self.target.last(results, "a number")?,
            false => Value::Array(all),
        };
        Ok(Reply::by_protocol(Reply::Bulk(print(&json, steps)?), numbers))
    }
}

/// JSON.STRAPPEND key [path] json
pub(super) struct StrAppend {
    target: Target,
    json: Bytes,
}

impl Parse for StrAppend {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, path) = (args.bytes()?, if args.len() > 1 { args.bytes()? } else { ROOT });
        Ok(Self { target: Target { key, path }, json: args.bytes()? })
    }
}

impl Write for StrAppend {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let suffix = parse(&self.json, txn.steps())?;
        let Value::String(suffix) = &suffix else {
            return Err(wrong_type("string", Item::Value(&suffix)).into());
        };
        let results = self.target.change_each(txn, |slot| match slot {
            Slot::Value(Value::String(text), steps) => {
                allocated(steps, suffix.len() as u64)?;
                text.push_str(suffix);
                Ok(Some(Reply::count(text.len())))
            }
            Slot::Branch(open) if open.branch().shape() == Shape::String => {
                allocated(open.steps(), suffix.len() as u64)?;
                open.extend_string(&quote(suffix))?;
                Ok(Some(Reply::count(open.branch().length())))
            }
            _ => Ok(None),
        })?;
        self.target.reply(results, "a string")
    }
}

/// JSON.TOGGLE key path
pub(super) struct Toggle(Target);

impl Parse for Toggle {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Target::parse(args).map(Self)
    }
}

impl Write for Toggle {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let results = self.0.change_each(txn, |slot| {
            let Slot::Value(Value::Bool(flag), _) = slot else { return Ok(None) };
            *flag = !*flag;
            Ok(Some(match self.0.is_legacy() {
                true => Reply::bulk(flag.to_string()),
                false => Reply::Integer((*flag).into()),
            }))
        })?;
        self.0.reply(results, "a bool")
    }
}
