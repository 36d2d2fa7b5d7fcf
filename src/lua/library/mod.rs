//! The libraries that Redis gives to scripts: Lua's own (Reference Manual, §5), `cjson`, `cmsgpack`, `bit` and
//! `struct`. A file a library, a row a function.
//!
//! A call is charged by the machine; whatever grows with the arguments, the function charges itself.

pub mod base;
pub mod bit;
pub mod coroutine;
mod format;
pub mod json;
pub mod math;
pub mod msgpack;
mod pattern;
pub mod string;
pub mod structs;
pub mod table;

use smallvec::smallvec;

use crate::value::{TableId, Text, Value, Values};
use crate::vm::{Result, Vm, fail};

/// No function returns more values, as in Lua 5.1.
const RESULTS_MAX: usize = 8000;

/// A function that was written in Rust, and its name.
pub struct Native(pub &'static str, pub fn(&mut Vm<'_>, Args<'_>) -> Result<Values>);

/// What libraries remember during a run.
#[derive(Default)]
pub struct Settings {
    random: Option<u64>,
    json: json::Options,
}

/// One result.
pub fn one(value: impl Into<Value>) -> Result<Values> {
    Ok(smallvec![value.into()])
}

/// No result.
pub fn none() -> Result<Values> {
    Ok(Values::new())
}

/// The arguments of a native function, counted from 0.
#[derive(Clone, Copy)]
pub struct Args<'a> {
    pub function: &'static str,
    pub values: &'a [Value],
}

impl<'a> Args<'a> {
    pub fn len(self) -> usize {
        self.values.len()
    }

    /// Nil, if it is missing.
    pub fn get(self, at: usize) -> &'a Value {
        self.values.get(at).unwrap_or(&Value::Nil)
    }

    pub fn rest(self, from: usize) -> Values {
        self.values.iter().skip(from).cloned().collect()
    }

    pub fn any(self, at: usize) -> Result<&'a Value> {
        self.values.get(at).map_or_else(|| self.bad(at, "value expected"), Ok)
    }

    pub fn table(self, at: usize) -> Result<&'a TableId> {
        if let Value::Table(table) = self.get(at) { Ok(table) } else { self.expected(at, "table") }
    }

    pub fn callback(self, at: usize) -> Result<&'a Value> {
        if self.get(at).is_function() { Ok(self.get(at)) } else { self.expected(at, "function") }
    }

    pub fn text(self, vm: &mut Vm<'_>, at: usize) -> Result<Text> {
        vm.text_of(self.get(at))?.map_or_else(|| self.expected(at, "string"), Ok)
    }

    pub fn number(self, vm: &mut Vm<'_>, at: usize) -> Result<f64> {
        vm.number_of(self.get(at))?.map_or_else(|| self.expected(at, "number"), Ok)
    }

    /// Cut to the range in which doubles are exact, so that no sum of a few overflows.
    pub fn integer(self, vm: &mut Vm<'_>, at: usize) -> Result<i64> {
        Ok((self.number(vm, at)? as i64).clamp(-1 << 53, 1 << 53))
    }

    pub fn integer_or(self, vm: &mut Vm<'_>, at: usize, default: i64) -> Result<i64> {
        if self.get(at).is_nil() { Ok(default) } else { self.integer(vm, at) }
    }

    pub fn bad<T>(self, at: usize, why: &str) -> Result<T> {
        fail(format!("bad argument #{} to '{}' ({why})", at + 1, self.function))
    }

    fn expected<T>(self, at: usize, kind: &str) -> Result<T> {
        let got = self.values.get(at).map_or("no value", Value::type_name);
        self.bad(at, &format!("{kind} expected, got {got}"))
    }
}
