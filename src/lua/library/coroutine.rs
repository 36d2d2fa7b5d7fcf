//! `coroutine`.

use std::rc::Rc;

use super::base::{raise, with_status};
use super::{Args, Native, one};
use crate::arena::Handle;
use crate::value::{Value, Values};
use crate::vm::{Result, Vm};

pub static FUNCTIONS: &[Native] = &[
    Native("create", |vm, args| one(create(vm, args)?)),
    Native("resume", |vm, args| with_status(vm.resume(id(args.get(0), args)?, args.rest(1))?)),
    Native("running", |vm, _| one(vm.running())),
    Native("status", |vm, args| one(vm.status(id(args.get(0), args)?))),
    Native("wrap", wrap),
    Native("yield", |vm, args| vm.suspend(args.rest(0))),
];

static WRAPPED: Native = Native("wrap", |vm, args| {
    let coroutine = vm.raw_get(args.table(0)?, &1.0.into())?;
    vm.resume(id(&coroutine, args)?, args.rest(1))?.or_else(|error| raise(vm, error, 1))
});

fn create(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Value> {
    match args.get(0) {
        Value::Closure(body) => vm.new_coroutine(Rc::clone(body)),
        _ => args.bad(0, "Lua function expected"),
    }
}

fn wrap(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let coroutine = create(vm, args)?;
    one(Value::Bound(&WRAPPED, vm.new_table(vec![coroutine])?))
}

fn id<'v>(value: &'v Value, args: Args<'_>) -> Result<&'v Handle> {
    if let Value::Coroutine(id) = value { Ok(id) } else { args.bad(0, "coroutine expected") }
}
