//! Frames, calls, upvalues, and catching errors.
//!
//! Invariants
//! * The stack is the registers of all frames, one after the other, and nothing else.
//! * An upvalue is closed before its register leaves the stack.

use std::rc::Rc;

use super::{Error, Result, Vm, fail};
use crate::Abort;
use crate::arena::{Handle, Object};
use crate::code::{Prototype, op};
use crate::library::{Args, Native};
use crate::table::ELEMENT_BYTES;
use crate::value::{CLOSURE_BYTES, Closure, Value, Values};

/// As in Lua 5.1.
const FRAMES_MAX: usize = 20_000;
/// Calls through Rust inside each other. Lua 5.1 allows as many.
const DEPTH_MAX: usize = 200;
/// What a frame takes beside its registers.
const FRAME_BYTES: usize = 96;
const UPVALUE_BYTES: usize = 96;
const CALL_STEPS: usize = 180;
/// Passing an argument or a result.
pub(super) const VALUE_STEPS: usize = 16;

#[derive(Default)]
pub struct Thread {
    pub stack: Vec<Value>,
    pub frames: Vec<Frame>,
    /// Places of the stack, ascending, each with the upvalue that it is.
    open_upvalues: Vec<(usize, Handle)>,
    /// The most bytes that stack and frames have taken.
    held: usize,
}

impl Thread {
    pub fn trace(&self, visit: &mut dyn FnMut(&Handle)) {
        let varargs = self.frames.iter().flat_map(|frame| &frame.varargs);
        let values = self.stack.iter().chain(varargs).filter_map(Value::handle);
        let closures = self.frames.iter().map(|frame| &frame.closure.handle);
        let upvalues = self.open_upvalues.iter().map(|(_, upvalue)| upvalue);
        values.chain(closures).chain(upvalues).for_each(visit);
    }

    pub fn bytes(&self) -> usize {
        let varargs: usize = self.frames.iter().map(|frame| frame.varargs.len()).sum();
        self.held + varargs * ELEMENT_BYTES
    }

    /// Clears the registers above each function that is being called. Its arguments have been copied, and the other
    /// values are leftovers that would keep garbage alive.
    pub fn clear_dead_registers(&mut self) {
        for frame in self.frames.iter().filter(|frame| frame.pc > 0) {
            let prototype = &frame.closure.prototype;
            let current = prototype.instructions[frame.pc - 1];
            if matches!(current.op(), op::CALL | op::TAIL_CALL) {
                let registers = &mut self.stack[frame.base..][..prototype.registers];
                registers[current.a() + 1..].fill(Value::Nil);
            }
        }
    }
}

pub struct Frame {
    pub closure: Rc<Closure>,
    /// Where its registers begin.
    pub base: usize,
    /// Its next instruction.
    pub pc: usize,
    pub varargs: Vec<Value>,
}

pub enum Upvalue {
    Open { coroutine: Option<Handle>, place: usize },
    Closed(Value),
}

impl Object for Upvalue {
    fn trace(&self, visit: &mut dyn FnMut(&Handle)) {
        match self {
            Self::Open { coroutine, .. } => coroutine.iter().for_each(visit),
            Self::Closed(value) => value.handle().into_iter().for_each(visit),
        }
    }

    fn bytes(&self) -> usize {
        UPVALUE_BYTES
    }
}

/// What is really called for a value.
pub enum Callee {
    Lua(Rc<Closure>),
    Native(&'static Native),
}

impl Vm<'_> {
    /// Calls a function from Rust.
    pub fn call(&mut self, function: &Value, mut args: Values) -> Result<Values> {
        self.nested(|vm| match vm.callee(function, &mut args)? {
            Callee::Native(native) => vm.call_native(native, &args),
            Callee::Lua(closure) => {
                let floor = vm.thread.frames.len();
                vm.push_frame(closure, args)?;
                vm.execute(floor, None)
            }
        })
    }

    /// The first result of a call.
    pub fn call_for_one(&mut self, function: &Value, args: &[&Value]) -> Result<Value> {
        let results = self.call(function, args.iter().copied().cloned().collect())?;
        Ok(results.into_iter().next().unwrap_or_default())
    }

    /// The results of a call, or the error that it has raised.
    pub fn try_call(&mut self, function: &Value, args: Values) -> Result<Result<Values, Value>> {
        let floor = self.thread.frames.len();
        Ok(match self.call(function, args) {
            Ok(results) => Ok(results),
            Err(error) => Err(self.catch(error, floor)?),
        })
    }

    /// The value of an error. All frames but the first `floor` ones end.
    pub fn catch(&mut self, error: Error, floor: usize) -> Result<Value, Abort> {
        self.spend(300)?;
        let value = match error {
            Error::Abort(abort) => return Err(abort),
            Error::Yield(_) => unreachable!("nothing that catches is between yield and resume"),
            Error::Raised(value) => value,
            Error::Message(text) => match self.line(1).filter(|_| self.thread.frames.len() > floor)
            {
                Some(line) => self.string(format!("{line}: {text}"))?,
                None => self.string(text)?,
            },
        };
        while self.thread.frames.len() > floor {
            self.pop_frame();
        }
        Ok(value)
    }

    /// `source:line` of the running function (level 1), or of one of its callers.
    pub fn line(&self, level: usize) -> Option<String> {
        let frame = self.thread.frames.iter().rev().nth(level.checked_sub(1)?)?;
        let Prototype { source, lines, .. } = &*frame.closure.prototype;
        Some(format!("{source}:{}", lines.get(frame.pc.saturating_sub(1))?))
    }

    pub(super) fn nested<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == DEPTH_MAX {
            return fail("C stack overflow");
        }
        self.depth += 1;
        let result = work(self);
        self.depth -= 1;
        result
    }

    /// Finds what to call, and adds the arguments that go before all others.
    pub(super) fn callee(&mut self, function: &Value, args: &mut Values) -> Result<Callee> {
        self.spend(CALL_STEPS + VALUE_STEPS * args.len())?;
        match function {
            Value::Closure(closure) => Ok(Callee::Lua(Rc::clone(closure))),
            Value::Native(native) => Ok(Callee::Native(native)),
            Value::Bound(native, state) => {
                args.insert(0, state.into());
                Ok(Callee::Native(native))
            }
            _ => match self.metamethod(function, "__call").filter(Value::is_function) {
                Some(handler) => {
                    args.insert(0, function.clone());
                    self.callee(&handler, args)
                }
                None => Err(self.type_error("call", function)),
            },
        }
    }

    pub(super) fn call_native(&mut self, native: &Native, values: &[Value]) -> Result<Values> {
        let results = self.with_scratch(|vm| {
            vm.reserve(values.len() * ELEMENT_BYTES)?;
            native.1(vm, Args { function: native.0, values })
        })?;
        self.spend(VALUE_STEPS * results.len())?;
        Ok(results)
    }

    pub(super) fn push_frame(&mut self, closure: Rc<Closure>, args: Values) -> Result<()> {
        let Prototype { parameters, registers, has_varargs, needs_arg, .. } = *closure.prototype;
        let (base, frames) = (self.thread.stack.len(), self.thread.frames.len());
        if frames == FRAMES_MAX {
            return fail("stack overflow");
        }
        let bytes = (base + registers) * ELEMENT_BYTES + frames * FRAME_BYTES;
        let grown = bytes.saturating_sub(self.thread.held);
        let more = if has_varargs { args.len().saturating_sub(parameters) } else { 0 };
        self.allocate(grown + more * ELEMENT_BYTES)?;
        self.thread.held += grown;
        self.spend(2 * registers)?;
        let mut args = args.into_iter();
        self.thread.stack.reserve(registers);
        self.thread.stack.extend(args.by_ref().take(parameters));
        self.thread.stack.resize_with(base + registers, Value::default);
        let varargs: Vec<Value> = args.take(more).collect();
        if needs_arg {
            let arg = self.new_table(varargs.clone())?;
            self.raw_set(&arg, "n".into(), more.into())?;
            self.thread.stack[base + parameters] = arg.into();
        }
        self.thread.frames.push(Frame { closure, base, pc: 0, varargs });
        Ok(())
    }

    pub(super) fn pop_frame(&mut self) {
        let Some(frame) = self.thread.frames.pop() else { return };
        self.close_upvalues(frame.base);
        self.thread.stack.truncate(frame.base);
        self.deallocate(frame.varargs.len() * ELEMENT_BYTES);
    }

    pub fn new_closure(
        &mut self,
        prototype: &Rc<Prototype>,
        upvalues: Vec<Handle>,
    ) -> Result<Value> {
        self.allocate(
            self.rate(64, CLOSURE_BYTES) + upvalues.len() * self.rate(64, 8 + UPVALUE_BYTES),
        )?;
        let handle = self.heap.closures.new_handle();
        let closure = Rc::new(Closure { handle, prototype: Rc::clone(prototype), upvalues });
        if self.is_calibrated {
            self.heap.closures.insert(&closure.handle, Rc::clone(&closure));
        }
        Ok(Value::Closure(closure))
    }

    /// The upvalue that a place of the stack is: all closures get the same one.
    pub(super) fn open_upvalue(&mut self, place: usize) -> Handle {
        let open = &mut self.thread.open_upvalues;
        let at = open.binary_search_by_key(&place, |(place, _)| *place).unwrap_or_else(|at| {
            let upvalue = Upvalue::Open { coroutine: self.running.clone(), place };
            open.insert(at, (place, self.heap.upvalues.add(upvalue)));
            at
        });
        Rc::clone(&open[at].1)
    }

    pub(super) fn close_upvalues(&mut self, from: usize) {
        while let Some((place, id)) = self.thread.open_upvalues.pop_if(|(place, _)| *place >= from)
        {
            self.heap.upvalues[&id] = Upvalue::Closed(self.thread.stack[place].clone());
        }
    }

    pub(super) fn upvalue(&mut self, id: &Handle) -> &mut Value {
        let (coroutine, place) = match &mut self.heap.upvalues[id] {
            Upvalue::Closed(value) => return value,
            Upvalue::Open { coroutine, place } => (&*coroutine, *place),
        };
        let thread = match coroutine {
            _ if *coroutine == self.running => &mut self.thread,
            Some(coroutine) => &mut self.heap.coroutines[coroutine].thread,
            None => &mut self.main_thread,
        };
        &mut thread.stack[place]
    }
}
