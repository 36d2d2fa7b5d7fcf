//! `redis.register_function`, and the flags of functions and scripts.

use indexmap::IndexMap;

use super::api::refuse;
use crate::library::{Args, Native, none};
use crate::value::{TableId, Value, Values};
use crate::vm::{Result, Vm};

pub static FUNCTIONS: &[Native] = &[Native("register_function", register)];

/// Functions with their callbacks, by their names in lower case.
pub type Functions = IndexMap<Vec<u8>, (Registered, Value)>;

/// What a script or a function declares of itself, as a set of bits. They are stored: new ones go last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Flags(pub u8);

impl Flags {
    const NAMES: [&str; 5] =
        ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

    /// These and one more, if there is one of that name.
    pub fn with(self, name: &[u8]) -> Option<Self> {
        let bit = Self::NAMES.iter().position(|known| known.as_bytes() == name)?;
        Some(Self(self.0 | 1 << bit))
    }

    /// Their names, in Redis's order.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        (0..).zip(Self::NAMES).filter(move |(bit, _)| self.0 >> bit & 1 != 0).map(|(_, name)| name)
    }

    /// Whether `no-writes` is among them.
    pub fn forbids_writes(self) -> bool {
        self.0 & 1 != 0
    }
}

/// A function of a library.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registered {
    /// What FCALL calls it, in any case.
    pub name: Vec<u8>,
    /// For people.
    pub description: Option<Vec<u8>>,
    /// What it declares.
    pub flags: Flags,
}

impl Registered {
    /// Checks the name of a function or a library.
    ///
    /// # Errors
    /// Redis's words, which are the same for both.
    pub fn check_name(name: &[u8]) -> Result<(), &'static str> {
        if name.is_empty() || name.iter().any(|it| !it.is_ascii_alphanumeric() && *it != b'_') {
            return Err(
                "Library names can only contain letters, numbers, or underscores(_) and must be at \
                        least one character long",
            );
        }
        Ok(())
    }
}

/// The arguments, in whichever form they were given.
#[derive(Default)]
struct Given {
    name: Value,
    callback: Value,
    description: Value,
    flags: Flags,
}

/// Raises an error in which `%` stands for the name of this function.
fn wrong<T>(vm: &mut Vm<'_>, why: &str) -> Result<T> {
    refuse(vm, &why.replace('%', "redis.register_function"))
}

fn register(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let Given { name, callback, description, flags } = given(vm, args)?;
    vm.retain(256 + 4 * name.bytes() + description.bytes())?;
    let Some(name) = vm.text_of(&name)? else {
        return wrong(vm, "% must get a function name argument");
    };
    if callback.is_nil() {
        return wrong(vm, "% must get a callback argument");
    }
    Registered::check_name(&name).or_else(|why| refuse(vm, why))?;
    let description = vm.text_of(&description)?.map(|text| text.to_vec());
    let function = Registered { name: name.to_vec(), description, flags };
    let Some(functions) = &mut vm.run.functions else {
        return wrong(vm, "% can only be called on FUNCTION LOAD command");
    };
    match functions.insert(name.to_ascii_lowercase(), (function, callback)) {
        Some(_) => refuse(vm, "Function already exists in the library"),
        None => none(),
    }
}

fn given(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Given> {
    let why = match args.values {
        [Value::Table(table)] => return named(vm, table),
        [_] => {
            "calling % with a single argument is only applicable to Lua table (representing named arguments)."
        }
        [name, _] if !name.is_text() => "first argument to % must be a string",
        [_, callback] if !callback.is_function() => "second argument to % must be a function",
        [name, callback] => {
            return Ok(Given {
                name: name.clone(),
                callback: callback.clone(),
                ..Given::default()
            });
        }
        _ => "wrong number of arguments to %",
    };
    wrong(vm, why)
}

fn named(vm: &mut Vm<'_>, table: &TableId) -> Result<Given> {
    let (mut given, mut position) = (Given::default(), 0);
    while let Some((key, value)) = vm.next_entry(table, &mut position)? {
        match &*vm.text_of(&key)?.unwrap_or_default() {
            b"function_name" if value.is_text() => given.name = value,
            b"function_name" => wrong(vm, "function_name argument given to % must be a string")?,
            b"description" if value.is_text() => given.description = value,
            b"description" => wrong(vm, "description argument given to % must be a string")?,
            b"callback" if value.is_function() => given.callback = value,
            b"callback" => wrong(vm, "callback argument given to % must be a function")?,
            b"flags" => given.flags = flags(vm, &value)?,
            _ => wrong(vm, "unknown argument given to %")?,
        }
    }
    Ok(given)
}

fn flags(vm: &mut Vm<'_>, names: &Value) -> Result<Flags> {
    let Value::Table(names) = names else {
        return wrong(vm, "flags argument to % must be a table representing function flags");
    };
    (1..=vm.table(names).length()).try_fold(Flags::default(), |flags, key| {
        match vm.raw_get(names, &key.into())? {
            Value::String(name) if let Some(flags) = flags.with(&name) => Ok(flags),
            _ => refuse(vm, "unknown flag given"),
        }
    })
}
