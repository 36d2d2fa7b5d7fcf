//! PFDEBUG, PFSELFTEST: how a HyperLogLog is kept, and whether counting works.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Limits, Txn};

use super::element::trace;
use super::estimate::Histogram;
use super::runs::SHORT_ZEROS_MAX;
use super::value::Value;
use crate::command::Local;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// PFDEBUG GETREG | DECODE | ENCODING | TODENSE key
pub(super) struct PfDebug {
    /// Redis looks at it after the key.
    subcommand: Bytes,
    key: Bytes,
}

impl Parse for PfDebug {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { subcommand: args.bytes()?, key: args.bytes()? })
    }
}

impl Write for PfDebug {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let text = txn.string(&self.key)?;
        let text = text.ok_or_else(|| refuse("ERR The specified key does not exist"))?;
        let mut value = Value::read(&text)?;
        match &self.subcommand.to_ascii_lowercase()[..] {
            b"getreg" => {
                make_dense(txn, &self.key, &mut value)?;
                Ok(registers(&value)?)
            }
            b"decode" => Ok(decode(&value)?),
            b"encoding" => Ok(Reply::simple(if value.is_dense() { "dense" } else { "sparse" })),
            b"todense" => Ok(Reply::Integer(make_dense(txn, &self.key, &mut value)?.into())),
            _ => {
                let name = String::from_utf8_lossy(&self.subcommand);
                Err(refuse(format!("ERR Unknown PFDEBUG subcommand '{name}'")).into())
            }
        }
    }
}

/// `false` if it was so before.
fn make_dense(txn: &mut Txn<'_>, key: &[u8], value: &mut Value<'_>) -> Result<bool> {
    let changes = !value.is_dense();
    if changes {
        value.make_dense()?;
        txn.set_string_keep_deadline(key, &value.text())?;
    }
    Ok(changes)
}

fn registers(value: &Value<'_>) -> Result<Reply, ReplyError> {
    let mut all = Vec::new();
    value.for_each(|run, value| all.extend(run.map(|_| Reply::Integer(value.into()))))?;
    Ok(Reply::Array(all))
}

fn decode(value: &Value<'_>) -> Result<Reply, ReplyError> {
    if value.is_dense() {
        return Err(refuse("ERR HLL encoding is not sparse"));
    }
    let mut runs = Vec::new();
    value.for_each(|run, value| {
        runs.push(match (value, run.len()) {
            (0, len @ ..=SHORT_ZEROS_MAX) => format!("z:{len}"),
            (0, len) => format!("Z:{len}"),
            (value, len) => format!("v:{value},{len}"),
        });
    })?;
    Ok(Reply::bulk(runs.join(" ")))
}

/// PFSELFTEST
pub(super) struct PfSelfTest;

impl Parse for PfSelfTest {
    fn parse(_: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self)
    }
}

impl Local for PfSelfTest {
    /// Counts elements while there are more and more of them.
    fn answer(&self) -> Result<Reply, ReplyError> {
        let mut value = Value::new();
        for number in 1..=10_000_u32 {
            let (register, zeros) = trace(&number.to_le_bytes());
            value.raise(&Limits::default(), register, zeros)?;
            if number.is_power_of_two() {
                check(&value, number.into())?;
            }
        }
        Ok(Reply::OK)
    }
}

/// Estimates are off by 0.8 percent on average; four times as much is not to happen.
fn check(value: &Value<'_>, elements: i64) -> Result<(), ReplyError> {
    let estimate = Histogram::of(value)?.estimate();
    let is_near = estimate.abs_diff(elements) as f64 <= 1.0 + 0.033 * elements as f64;
    let text = || refuse(format!("TESTFAILED {elements} elements were taken for {estimate}"));
    if is_near { Ok(()) } else { Err(text()) }
}
