//! Coroutines: each has a stack of its own, and a yield leaves Rust's as an error does.
//!
//! As in Lua 5.1, nothing yields across a call through Rust.

use std::rc::Rc;

use super::calls::Thread;
use super::{Error, Result, Vm, fail};
use crate::arena::{Handle, Object};
use crate::value::{Closure, Value, Values};

const COROUTINE_BYTES: usize = 512;

pub struct Coroutine {
    pub thread: Thread,
    state: State,
}

#[derive(Clone)]
enum State {
    New(Rc<Closure>),
    Suspended,
    /// Resumed, at this depth of calls through Rust.
    Active(usize),
    Dead,
}

impl Object for Coroutine {
    fn trace(&self, visit: &mut dyn FnMut(&Handle)) {
        if let State::New(body) = &self.state {
            visit(&body.handle);
        }
        self.thread.trace(visit);
    }

    fn bytes(&self) -> usize {
        COROUTINE_BYTES + self.thread.bytes()
    }
}

impl Vm<'_> {
    pub fn new_coroutine(&mut self, body: Rc<Closure>) -> Result<Value> {
        self.allocate(COROUTINE_BYTES)?;
        let coroutine = Coroutine { thread: Thread::default(), state: State::New(body) };
        Ok(Value::Coroutine(self.heap.coroutines.add(coroutine)))
    }

    /// The running coroutine; nil in the main thread.
    pub fn running(&self) -> Value {
        self.running.clone().map_or(Value::Nil, Value::Coroutine)
    }

    /// As `coroutine.status` says.
    pub fn status(&self, id: &Handle) -> &'static str {
        match self.heap.coroutines[id].state {
            State::New(_) | State::Suspended => "suspended",
            State::Active(_) if Some(id) == self.running.as_ref() => "running",
            State::Active(_) => "normal",
            State::Dead => "dead",
        }
    }

    /// What a coroutine yields or returns next, or the error that it raises.
    pub fn resume(&mut self, id: &Handle, args: Values) -> Result<Result<Values, Value>> {
        let state = self.heap.coroutines[id].state.clone();
        if matches!(state, State::Active(_) | State::Dead) {
            return Ok(Err(self.string(format!("cannot resume {} coroutine", self.status(id)))?));
        }
        self.heap.coroutines[id].state = State::Active(self.depth + 1);
        let resumer = self.switch_to(Some(Rc::clone(id)));
        let ended = self.nested(|vm| match state {
            State::New(body) => vm.push_frame(body, args).and_then(|()| vm.execute(0, None)),
            _ => vm.execute(0, Some(args)),
        });
        let (state, result) = match ended {
            Ok(results) => (State::Dead, Ok(results)),
            Err(Error::Yield(values)) => (State::Suspended, Ok(*values)),
            Err(error) => (State::Dead, Err(self.catch(error, 0)?)),
        };
        self.heap.coroutines[id].state = state;
        self.switch_to(resumer);
        Ok(result)
    }

    pub fn suspend(&self, values: Values) -> Result<Values> {
        match self.running.as_ref().map(|id| &self.heap.coroutines[id].state) {
            Some(State::Active(depth)) if *depth == self.depth => Err(Error::Yield(values.into())),
            _ => fail("attempt to yield across metamethod/C-call boundary"),
        }
    }

    /// Returns the one that ran before.
    fn switch_to(&mut self, next: Option<Handle>) -> Option<Handle> {
        self.swap_thread();
        let previous = std::mem::replace(&mut self.running, next);
        self.swap_thread();
        previous
    }

    /// Moves the running thread to or from the place where it is stored while others run.
    fn swap_thread(&mut self) {
        let stored = match &self.running {
            Some(id) => &mut self.heap.coroutines[id].thread,
            None => &mut self.main_thread,
        };
        std::mem::swap(stored, &mut self.thread);
    }
}
