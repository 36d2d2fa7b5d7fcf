//! `cjson`, as Lua CJSON 2.1.0 (<https://kyne.au/~mark/software/lua-cjson-manual.html>). Options last for one run.

mod decode;
mod encode;

use smallvec::smallvec;

use super::{Args, Native, one};
use crate::value::{Value, Values};
use crate::vm::{Result, Vm};

/// Whatever the options say: each level is one of recursion.
const DEPTH_MAX: usize = 1000;
const INT_MAX: usize = i32::MAX as usize;

pub static FUNCTIONS: &[Native] = &[
    Native("decode", decode::decode),
    Native("encode", encode::encode),
    Native("decode_invalid_numbers", |vm, args| {
        one(switch(args, &mut vm.settings.json.decodes_invalid)?)
    }),
    Native("decode_max_depth", |vm, args| {
        one(count(args, 0, (1, INT_MAX), &mut vm.settings.json.decode_depth)?)
    }),
    Native("encode_invalid_numbers", encode_invalid_numbers),
    Native("encode_keep_buffer", |vm, args| one(switch(args, &mut vm.settings.json.keeps_buffer)?)),
    Native("encode_max_depth", |vm, args| {
        one(count(args, 0, (1, INT_MAX), &mut vm.settings.json.encode_depth)?)
    }),
    Native("encode_number_precision", |vm, args| {
        one(count(args, 0, (1, 14), &mut vm.settings.json.precision)?)
    }),
    Native("encode_sparse_array", encode_sparse_array),
];

/// Redis 8's option that keeps empty arrays distinct from empty objects.
pub static ARRAY_OPTION: &[Native] = &[Native("decode_array_with_array_mt", |vm, args| {
    one(switch(args, &mut vm.settings.json.marks_arrays)?)
})];

/// The metatable field that makes a table encode as an array.
pub const ARRAY_MARK: &str = "__is_cjson_array";

pub struct Options {
    marks_arrays: bool,
    decodes_invalid: bool,
    decode_depth: usize,
    /// Whether NaN and infinities are encoded; `None` for "as null".
    encodes_invalid: Option<bool>,
    encode_depth: usize,
    keeps_buffer: bool,
    precision: usize,
    converts_sparse: bool,
    sparse_ratio: usize,
    sparse_safe: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            marks_arrays: false,
            decodes_invalid: true,
            decode_depth: DEPTH_MAX,
            encodes_invalid: Some(false),
            encode_depth: DEPTH_MAX,
            keeps_buffer: true,
            precision: 14,
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_safe: 10,
        }
    }
}

/// Sets an option if there is an argument, and returns it.
fn switch(args: Args<'_>, option: &mut bool) -> Result<Value> {
    match args.get(0) {
        Value::Nil => {}
        Value::Bool(is_on) => *option = *is_on,
        Value::String(word) if matches!(&**word, b"on" | b"off") => *option = **word == *b"on",
        _ => return args.bad(0, "invalid option"),
    }
    Ok((*option).into())
}

/// The same for a number.
fn count(
    args: Args<'_>,
    at: usize,
    (min, max): (usize, usize),
    option: &mut usize,
) -> Result<Value> {
    match *args.get(at) {
        Value::Nil => {}
        Value::Number(count) if (min as f64..=max as f64).contains(&count) => {
            *option = count as usize
        }
        _ => return args.bad(at, &format!("expected integer between {min} and {max}")),
    }
    Ok((*option).into())
}

fn encode_invalid_numbers(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (option, null) = (&mut vm.settings.json.encodes_invalid, Value::from("null"));
    if *args.get(0) == null {
        *option = None;
    } else if !args.get(0).is_nil() {
        switch(args, option.insert(false))?;
    }
    one(option.map_or(null, Value::Bool))
}

fn encode_sparse_array(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let options = &mut vm.settings.json;
    Ok(smallvec![
        switch(args, &mut options.converts_sparse)?,
        count(args, 1, (0, INT_MAX), &mut options.sparse_ratio)?,
        count(args, 2, (0, INT_MAX), &mut options.sparse_safe)?,
    ])
}

/// What may follow a backslash, and what it stands for.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (b'b', 8),
    (b'f', 12),
    (b'n', b'\n'),
    (b'r', b'\r'),
    (b't', b'\t'),
];
