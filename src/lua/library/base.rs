//! The basic functions, without those that reach files or other environments.

use smallvec::smallvec;

use super::{Args, Native, RESULTS_MAX, none, one};
use crate::code::{Code, CompileCost, compile_steps};
use crate::number;
use crate::value::{Value, Values, excerpt};
use crate::vm::{Buffer, Error, Result, STEPS_PER_UNIT, Vm, fail};

pub static FUNCTIONS: &[Native] = &[
    Native("next", next),
    Native("assert", assert),
    Native("collectgarbage", collect_garbage),
    Native("error", error),
    Native("gcinfo", |vm, _| one(vm.held() / 1024)),
    Native("getmetatable", get_metatable),
    Native("ipairs", |_, args| {
        Ok(smallvec![Value::Native(&NEXT_ELEMENT), args.table(0)?.into(), 0.0.into()])
    }),
    Native("load", load),
    Native("loadstring", load_string),
    Native("pairs", |_, args| {
        Ok(smallvec![Value::Native(&NEXT_ENTRY), args.table(0)?.into(), Value::Nil])
    }),
    Native("pcall", pcall),
    Native("rawequal", raw_equal),
    Native("rawget", |vm, args| one(vm.raw_get(args.table(0)?, args.any(1)?)?)),
    Native("rawset", raw_set),
    Native("select", select),
    Native("setmetatable", set_metatable),
    Native("tonumber", to_number),
    Native("tostring", to_string),
    Native("type", |_, args| one(args.any(0)?.type_name())),
    Native("unpack", unpack),
    Native("xpcall", xpcall),
];

/// `os`: its clock counts steps.
pub static OS: &[Native] = &[Native("clock", |vm, _| one(vm.steps() as f64 / 1e9))];

static NEXT_ENTRY: Native = Native("next", next);
static NEXT_ELEMENT: Native = Native("ipairs", |vm, args| {
    let key = Value::from(args.integer(vm, 1)? + 1);
    let value = vm.raw_get(args.table(0)?, &key)?;
    if value.is_nil() { none() } else { Ok(smallvec![key, value]) }
});

fn next(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (table, key) = (args.table(0)?, args.get(1));
    vm.spend(20 + key.bytes())?;
    let mut position = match vm.table(table).position_of(key) {
        Some(position) => position + 1,
        None if key.is_nil() => 0,
        None => return fail("invalid key to 'next'"),
    };
    match vm.next_entry(table, &mut position)? {
        Some((key, value)) => Ok(smallvec![key, value]),
        None => one(Value::Nil),
    }
}

fn assert(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    if args.any(0)?.is_true() {
        return Ok(args.rest(0));
    }
    if args.get(1).is_nil() {
        return fail("assertion failed!");
    }
    let message = Value::String(args.text(vm, 1)?);
    raise(vm, message, 1)
}

fn error(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let level = args.integer_or(vm, 1, 1)?;
    raise(vm, args.get(0).clone(), level.try_into().unwrap_or(0))
}

/// Raises a value; a string gets the line of the function at a level.
pub(super) fn raise(vm: &mut Vm<'_>, value: Value, level: usize) -> Result<Values> {
    let Some(line) = vm.line(level).filter(|_| value.is_text()) else {
        return Err(Error::Raised(value));
    };
    let line = vm.string(line)?;
    Err(Error::Raised(vm.join(&[line, ": ".into(), value])?))
}

/// `true` and the results, or `false` and the error.
pub(super) fn with_status(result: Result<Values, Value>) -> Result<Values> {
    let is_ok = result.is_ok();
    let mut values = result.unwrap_or_else(|error| smallvec![error]);
    values.insert(0, is_ok.into());
    Ok(values)
}

/// As in Redis 7, the error of a command is caught as its text.
fn pcall(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let result = vm.try_call(args.any(0)?, args.rest(1))?;
    with_status(
        result.map_err(|error| crate::redis::error_text(vm, &error).map_or(error, Value::String)),
    )
}

fn xpcall(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let handler = args.any(1)?;
    let error = match vm.try_call(args.get(0), Values::new())? {
        Err(error) => error,
        results => return with_status(results),
    };
    with_status(Err(match vm.try_call(handler, smallvec![error])? {
        Ok(results) => results.into_iter().next().unwrap_or_default(),
        Err(_) => "error in error handling".into(),
    }))
}

/// The collector cannot be stopped or tuned.
fn collect_garbage(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    match vm.text_of(args.get(0))?.as_deref() {
        Some(b"count") => one(vm.held() as f64 / 1024.0),
        Some(b"step") => one(vm.collect_if_amortized().map(|()| true)?),
        Some(b"collect") | None => one(vm.collect_for(0).map(|()| 0.0)?),
        _ => one(0.0),
    }
}

fn get_metatable(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let metatable = vm.metatable(args.any(0)?).map(Value::from);
    one(vm.metamethod(args.get(0), "__metatable").or(metatable).unwrap_or_default())
}

fn set_metatable(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let table = args.table(0)?;
    let metatable = match args.values.get(1) {
        Some(Value::Nil) => None,
        Some(Value::Table(metatable)) => Some(metatable.clone()),
        _ => return args.bad(1, "nil or table expected"),
    };
    if vm.metamethod(args.get(0), "__metatable").is_some() {
        return fail("cannot change a protected metatable");
    }
    vm.table_mut(table)?.metatable = metatable;
    one(table)
}

fn load(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let mut source = Buffer::default();
    loop {
        match vm.call_for_one(args.callback(0)?, &[])? {
            Value::String(piece) if !piece.is_empty() => vm.append(&mut source, piece)?,
            _ => break,
        }
    }
    let name = args.values.get(1).cloned().unwrap_or_else(|| "=(load)".into());
    let values = &[vm.finish(source)?, name];
    load_string(vm, Args { values, ..args })
}

fn load_string(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let source = args.text(vm, 0)?;
    let name = args.text(vm, usize::from(!args.get(1).is_nil()))?;
    let name = excerpt(&name);
    let name = name.split(['\n', '\0']).next().unwrap_or_default();
    let name =
        name.strip_prefix(['=', '@']).map_or_else(|| format!("[string \"{name}\"]"), String::from);
    let (steps, bytes) = if vm.is_calibrated {
        let cost = CompileCost::of(&source);
        (cost.steps as usize / STEPS_PER_UNIT, cost.bytes as usize)
    } else {
        (compile_steps(&source) as usize, 1024 + 32 * source.len())
    };
    vm.spend(steps)?;
    vm.hold(bytes)?;
    match Code::compile(&name, &source) {
        Ok(code) => {
            vm.adopt_chunk(&code.0, bytes);
            one(vm.new_closure(&code.0, Vec::new())?)
        }
        Err(message) => Ok(smallvec![Value::Nil, vm.string(message)?]),
    }
}

fn raw_equal(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    vm.spend(args.get(0).bytes() / vm.rate(8, 32))?;
    one(args.any(0)? == args.any(1)?)
}

fn raw_set(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    vm.raw_set(args.table(0)?, args.any(1)?.clone(), args.any(2)?.clone())?;
    one(args.table(0)?)
}

fn select(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    if matches!(args.get(0), Value::String(text) if text.starts_with(b"#")) {
        return one(args.len() - 1);
    }
    let index = args.integer(vm, 0)?;
    match if index < 0 { index + args.len() as i64 } else { index } {
        from @ 1.. => Ok(args.rest(from as usize)),
        _ => args.bad(0, "index out of range"),
    }
}

fn to_number(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let number = match args.integer_or(vm, 1, 10)? {
        10 => vm.number_of(args.any(0)?)?,
        base @ 2..=36 => {
            let text = args.text(vm, 0)?;
            vm.spend(4 * text.len())?;
            let digits = match text.trim_ascii() {
                [b'0', b'x' | b'X', digits @ ..] if base == 16 => digits,
                digits => digits,
            };
            number::parse_digits(digits, base as u32)
        }
        _ => return args.bad(1, "base out of range"),
    };
    one(number.map_or(Value::Nil, Value::Number))
}

fn to_string(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    one(match (args.any(0)?, vm.metamethod(args.get(0), "__tostring")) {
        (value, Some(handler)) => vm.call_for_one(&handler, &[value])?,
        (text @ Value::String(_), _) => text.clone(),
        (Value::Number(_), _) => vm.join(&args.values[..1])?,
        (value, _) => vm.string(value.describe())?,
    })
}

fn unpack(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let table = args.table(0)?;
    let length = vm.table(table).length() as i64;
    let (first, last) = (args.integer_or(vm, 1, 1)?, args.integer_or(vm, 2, length)?);
    if last - first + 1 >= RESULTS_MAX as i64 {
        return fail("too many results to unpack");
    }
    Ok((first..=last).map(|key| vm.table(table).get(&key.into())).collect())
}
