//! `cjson.encode`.

use super::{ARRAY_MARK, DEPTH_MAX, Options};
use crate::library::format::take_while;
use crate::library::table::array_shape;
use crate::library::{Args, one};
use crate::number;
use crate::value::{TableId, Value, Values};
use crate::vm::{Buffer, Result, Vm, fail};

pub fn encode(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let [value] = args.values else { return args.bad(0, "expected 1 argument") };
    let mut encoder = Encoder { vm, out: Buffer::default() };
    encoder.value(value, 1)?;
    one(encoder.vm.finish(encoder.out)?)
}

struct Encoder<'e, 'a> {
    vm: &'e mut Vm<'a>,
    out: Buffer,
}

fn refuse<T>(kind: &str, why: &str) -> Result<T> {
    fail(format!("Cannot serialise {kind}: {why}"))
}

impl Encoder<'_, '_> {
    fn put(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        self.vm.append(&mut self.out, bytes)
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match value {
            Value::Nil | Value::Null => self.put("null"),
            Value::Bool(value) => self.put(if *value { "true" } else { "false" }),
            Value::Number(value) => self.number(*value),
            Value::String(text) => self.string(text),
            Value::Table(_) if depth > self.vm.settings.json.encode_depth.min(DEPTH_MAX) => {
                fail(format!("Cannot serialise, excessive nesting ({depth})"))
            }
            Value::Table(table) if self.is_marked(value) => match self.vm.table(table).length() {
                0 => self.put("[]"),
                length => self.array(table, length, depth),
            },
            Value::Table(table) => match self.array_length(table)? {
                0 => self.object(table, depth),
                length => self.array(table, length, depth),
            },
            other => refuse(other.type_name(), "type not supported"),
        }
    }

    fn number(&mut self, value: f64) -> Result<()> {
        let Options { encodes_invalid, precision, .. } = self.vm.settings.json;
        self.vm.spend(number::format_steps(value))?;
        match encodes_invalid {
            None if !value.is_finite() => self.put("null"),
            Some(false) if !value.is_finite() => refuse("number", "must not be NaN or Inf"),
            _ if precision == 14 => self.put(number::format(value)),
            _ => self.put(number::general(value, precision)),
        }
    }

    fn string(&mut self, mut rest: &[u8]) -> Result<()> {
        self.put("\"")?;
        loop {
            let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\' | b'/' | 0x7f);
            self.put(take_while(&mut rest, |byte| !is_special(byte)))?;
            let Some(byte) = rest.split_off_first() else { return self.put("\"") };
            self.vm.spend(30)?;
            match super::ESCAPES.iter().find(|(_, meant)| meant == byte) {
                Some((letter, _)) => self.put([b'\\', *letter])?,
                None => self.put(format!("\\u{byte:04x}"))?,
            }
        }
    }

    fn is_marked(&self, table: &Value) -> bool {
        self.vm.shared.array_metatable.is_some()
            && self.vm.metamethod(table, ARRAY_MARK).is_some_and(|it| it != Value::Bool(false))
    }

    /// 0 for what is written as an object.
    fn array_length(&mut self, table: &TableId) -> Result<usize> {
        let (count, Some(length)) = array_shape(self.vm, table)? else { return Ok(0) };
        let Options { converts_sparse, sparse_ratio, sparse_safe, .. } = self.vm.settings.json;
        match sparse_ratio > 0 && length > sparse_safe.max(count * sparse_ratio) {
            false => Ok(length),
            true if converts_sparse => Ok(0),
            true => refuse("table", "excessively sparse array"),
        }
    }

    fn array(&mut self, table: &TableId, length: usize, depth: usize) -> Result<()> {
        for key in 1..=length {
            self.put(if key == 1 { "[" } else { "," })?;
            let element = self.vm.raw_get(table, &key.into())?;
            self.value(&element, depth + 1)?;
        }
        self.put("]")
    }

    fn object(&mut self, table: &TableId, depth: usize) -> Result<()> {
        self.put("{")?;
        let (mut position, mut separator) = (0, "");
        while let Some((key, value)) = self.vm.next_entry(table, &mut position)? {
            let Some(name) = self.vm.text_of(&key)? else {
                return refuse(key.type_name(), "table key must be a number or string");
            };
            self.put(std::mem::replace(&mut separator, ","))?;
            self.string(&name)?;
            self.put(":")?;
            self.value(&value, depth + 1)?;
        }
        self.put("}")
    }
}
