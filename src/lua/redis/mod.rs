//! What Redis makes of Lua (<https://redis.io/docs/latest/develop/programmability/lua-api/>): how scripts and
//! functions are begun, what they see, and how their results and errors become replies.

mod api;
mod globals;
mod register;
mod replies;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use smallvec::smallvec;

use crate::value::{Text, Value, Values};
use crate::vm::{Error, Result, Vm};
use crate::{Abort, Code, Host};
pub use api::sha1_hex;
pub use globals::{FROZEN_VERSION, Globals};
use register::Functions;
pub use register::{Flags, Registered};

/// What a script or function is called with.
#[derive(Debug, Clone, Copy)]
pub struct Call<'a> {
    /// The digest of the script, or the name under which the function is registered.
    pub name: &'a [u8],
    /// Its keys.
    pub keys: &'a [Bytes],
    /// Its other arguments.
    pub args: &'a [Bytes],
}

/// What `redis` remembers during a run.
#[derive(Default)]
pub struct Run {
    /// `KEYS` and `ARGV`, in a script.
    arguments: Values,
    speaks_resp3: bool,
    /// Those that were registered so far, while a library is loaded.
    functions: Option<Functions>,
}

impl Run {
    /// A global variable that is not the same in all runs.
    pub fn variable(&self, name: &Value) -> Option<Value> {
        match name {
            Value::String(name) if **name == *b"KEYS" => self.arguments.first().cloned(),
            Value::String(name) if **name == *b"ARGV" => self.arguments.get(1).cloned(),
            _ => None,
        }
    }
}

/// Runs a script. An error of its own is a reply like any other.
pub fn eval(host: &mut dyn Host, code: &Code, call: Call<'_>) -> Result<Reply, Abort> {
    answer(host, call, |vm| {
        vm.run.arguments = arguments(vm, call)?;
        run_main(vm, code)
    })
}

/// Runs a function of a library. That is loaded anew for every call: what it kept in its variables, a replica that
/// has restarted would not have.
pub fn call_function(host: &mut dyn Host, code: &Code, call: Call<'_>) -> Result<Reply, Abort> {
    answer(host, call, |vm| {
        let function = load(vm, code)?.swap_remove(&call.name.to_ascii_lowercase());
        let arguments = arguments(vm, call)?;
        vm.call(&function.map(|(_, callback)| callback).unwrap_or_default(), arguments)
    })
}

/// The functions of a library, or the text of the error that loading it raises.
pub fn register(
    host: &mut dyn Host,
    code: &Code,
) -> Result<Result<Vec<Registered>, String>, Abort> {
    with_vm(host, |vm| match load(vm, code) {
        Ok(functions) => Ok(Ok(functions.into_values().map(|(function, _)| function).collect())),
        Err(error) => describe(vm, error).map(Err),
    })
}

fn with_vm<T>(
    host: &mut dyn Host,
    run: impl FnOnce(&mut Vm<'_>) -> Result<T, Abort>,
) -> Result<T, Abort> {
    let globals = Globals::of(host.redis_version());
    let mut vm = Vm::new(host, &globals);
    let result = run(&mut vm)?;
    vm.pay().map(|()| result)
}

fn answer(
    host: &mut dyn Host,
    call: Call<'_>,
    run: impl FnOnce(&mut Vm<'_>) -> Result<Values>,
) -> Result<Reply, Abort> {
    with_vm(host, |vm| match run(vm) {
        Ok(results) => replies::to_reply(vm, results.first().unwrap_or(&Value::Nil), 0),
        Err(error) => {
            let name = String::from_utf8_lossy(call.name);
            let place = vm.line(1).map(|line| format!(" script: {name}, on @{line}."));
            Ok(ReplyError::Raw(describe(vm, error)? + &place.unwrap_or_default()).into())
        }
    })
}

fn run_main(vm: &mut Vm<'_>, code: &Code) -> Result<Values> {
    let main = vm.new_closure(&code.0, Vec::new())?;
    vm.call(&main, Values::new())
}

fn load(vm: &mut Vm<'_>, code: &Code) -> Result<Functions> {
    (vm.globals, vm.run.functions) = (&vm.shared.for_loading, Some(Functions::new()));
    run_main(vm, code)?;
    vm.globals = &vm.shared.for_calls;
    Ok(vm.run.functions.take().unwrap_or_default())
}

fn arguments(vm: &mut Vm<'_>, call: Call<'_>) -> Result<Values> {
    let mut table = |words: &[Bytes]| {
        let strings = words.iter().map(|word| vm.string(word)).collect::<Result<_, _>>()?;
        vm.new_table(strings).map(Value::Table)
    };
    Ok(smallvec![table(call.keys)?, table(call.args)?])
}

/// An error that nobody has caught, with its code in front.
fn describe(vm: &mut Vm<'_>, error: Error) -> Result<String, Abort> {
    let error = vm.catch(error, 0)?;
    Ok(match (error_text(vm, &error), &error) {
        (Some(text), _) => replies::line(&text),
        (_, Value::String(text)) => format!("ERR {}", replies::line(text)),
        (_, Value::Table(_)) => "ERR unknown error".into(),
        (_, other) => format!("ERR {}", other.describe()),
    })
}

/// The text in `{err = text}`.
pub fn error_text(vm: &Vm<'_>, value: &Value) -> Option<Text> {
    let Value::Table(table) = value else { return None };
    if let Value::String(text) = vm.table(table).field("err") { Some(text) } else { None }
}
