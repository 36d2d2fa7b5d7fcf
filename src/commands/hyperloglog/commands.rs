//! PFADD, PFCOUNT, PFMERGE.
//!
//! PFCOUNT changes nothing, where Redis writes the estimate into the value: a read needs no log entry,
//! and the estimate takes some microseconds. One that is there, as in a value from Redis, is used.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Steps, Txn, View};

use super::element::trace;
use super::estimate::Histogram;
use super::recent;
use super::value::{REGISTERS, Value};
use crate::{Args, Parse, Read, Result, Write};

/// What it costs to hash an element.
const ELEMENT_STEPS: u64 = 20;

/// Charges going through all registers.
fn spend_on_registers(steps: &Steps) -> Result<()> {
    Ok(steps.spend(steps.rate(1, 5) * REGISTERS as u64)?)
}

/// PFADD key [element ...]
pub(super) struct PfAdd {
    key: Bytes,
    elements: Vec<Bytes>,
}

impl Parse for PfAdd {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, elements: args.rest().to_vec() })
    }
}

impl Write for PfAdd {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let old = txn.string(&self.key)?;
        let mut value = old.as_deref().map_or_else(|| Ok(Value::new()), Value::read)?;
        let mut has_changed = old.is_none();
        for element in &self.elements {
            let bytes = txn.steps().rate(0, element.len() as u64);
            txn.steps().spend(ELEMENT_STEPS + bytes + value.search_steps())?;
            let (register, zeros) = trace(element);
            has_changed |= value.raise(&txn.limits(), register, zeros)?;
        }
        if has_changed {
            txn.set_string_keep_deadline(&self.key, &value.into_changed())?;
        }
        Ok(Reply::Integer(has_changed.into()))
    }
}

/// PFCOUNT key [key ...]
pub(super) struct PfCount {
    keys: Vec<Bytes>,
}

impl Parse for PfCount {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { keys: args.rest().to_vec() })
    }
}

impl Read for PfCount {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        if let [key] = &self.keys[..] {
            let text = view.string(key)?;
            let count = text.map_or(Ok(0), |text| count(view, key, &text))?;
            return Ok(Reply::Integer(count));
        }
        let all = Union::of(view, &self.keys)?;
        Ok(Reply::Integer(Histogram::of_each(&all.registers).estimate()))
    }
}

fn count(view: &View<'_>, key: &[u8], text: &[u8]) -> Result<i64> {
    let value = Value::read(text)?;
    if let Some(count) = value.count() {
        return Ok(count);
    }
    spend_on_registers(view.steps())?;
    Ok(recent::estimate(key, text, || Ok(Histogram::of(&value)?.estimate()))?)
}

/// The highest value that each register has in any of several HyperLogLogs: that is what it would be,
/// had one of them seen the elements of all.
struct Union {
    registers: Vec<u8>,
    /// Whether one of them was dense.
    is_dense: bool,
}

impl Union {
    fn of(view: &View<'_>, keys: &[Bytes]) -> Result<Self> {
        let mut all = Self { registers: vec![0; REGISTERS], is_dense: false };
        for key in keys {
            spend_on_registers(view.steps())?;
            if let Some(text) = view.string(key)? {
                all.add(&Value::read(&text)?)?;
                view.steps().release(text.len() as u64);
            }
        }
        Ok(all)
    }

    fn add(&mut self, value: &Value<'_>) -> Result<(), ReplyError> {
        self.is_dense |= value.is_dense();
        value.for_each(|registers, value| {
            self.registers[registers].iter_mut().for_each(|most| *most = value.max(*most));
        })
    }
}

/// PFMERGE destkey [sourcekey ...]
pub(super) struct PfMerge {
    /// The first is the one to be changed.
    keys: Vec<Bytes>,
}

impl Parse for PfMerge {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { keys: args.rest().to_vec() })
    }
}

impl Write for PfMerge {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let all = Union::of(&txn.view(), &self.keys)?;
        let key = &self.keys[0];
        let old = txn.string(key)?;
        let mut value = old.as_deref().map_or_else(|| Ok(Value::new()), Value::read)?;
        if all.is_dense {
            value.make_dense()?;
        }
        spend_on_registers(txn.steps())?;
        value.raise_all(&txn.limits(), &all.registers)?;
        txn.set_string_keep_deadline(key, &value.into_changed())?;
        Ok(Reply::OK)
    }
}
