//! The machine that runs Lua 5.1's bytecode, once: it is made for a run and dropped after it.
//!
//! A call from Lua to Lua pushes a frame; only what goes through Rust (`pcall`, metamethods, callbacks, coroutines)
//! takes room on the thread's stack. An error leaves its frames where they are, for whoever catches it to tell
//! the line.

mod calls;
mod collector;
mod coroutines;
mod execute;
mod heap;
mod memory;
mod operators;

use crate::arena::Handle;
use crate::library::Settings;
use crate::redis::{Globals, Run};
use crate::value::{TableId, Value, Values};
use crate::{Abort, Host};
use calls::Thread;
use collector::Heap;
pub use heap::Buffer;
pub use memory::MEMORY_BYTES_MAX;
use memory::Memory;

/// In a calibrated run, each unit that is given to [`Vm::spend`] costs this many steps. Most operations were measured
/// at about two nanoseconds per unit; the others choose their charge with [`Vm::rate`].
pub const STEPS_PER_UNIT: usize = 2;

/// The host is told of steps once there are so many.
const UNPAID_STEPS_MAX: usize = 10_000;

/// Why Lua does not go on.
pub enum Error {
    /// What was given to `error`.
    Raised(Value),
    /// An error of the language or a library, still without its line.
    Message(String),
    /// The running coroutine yields these values.
    Yield(Box<Values>),
    Abort(Abort),
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

impl From<Abort> for Error {
    fn from(abort: Abort) -> Self {
        Self::Abort(abort)
    }
}

/// Raises an error that a script can catch.
pub fn fail<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::Message(message.into()))
}

pub struct Vm<'a> {
    pub host: &'a mut dyn Host,
    pub shared: &'a Globals,
    /// Which of the shared tables has the global variables.
    pub globals: &'a TableId,
    pub settings: Settings,
    pub run: Run,
    /// See [`Host::is_calibrated`].
    pub is_calibrated: bool,
    heap: Heap,
    /// The one that runs; the others are in their coroutines.
    thread: Thread,
    /// The main thread, while a coroutine runs.
    main_thread: Thread,
    /// The running coroutine.
    running: Option<Handle>,
    /// How many calls through Rust are under way.
    depth: usize,
    memory: Memory,
    paid_steps: usize,
    unpaid_units: usize,
}

impl<'a> Vm<'a> {
    pub fn new(host: &'a mut dyn Host, shared: &'a Globals) -> Self {
        let mut vm = Self {
            is_calibrated: host.is_calibrated(),
            host,
            shared,
            globals: &shared.for_calls,
            settings: Settings::default(),
            run: Run::default(),
            heap: Heap::new(shared.tables.len()),
            thread: Thread::default(),
            main_thread: Thread::default(),
            running: None,
            depth: 0,
            memory: Memory::default(),
            paid_steps: 0,
            unpaid_units: 0,
        };
        vm.start_accounting();
        vm
    }

    /// Picks the charge for the feature level.
    #[inline]
    pub fn rate(&self, released: usize, calibrated: usize) -> usize {
        if self.is_calibrated { calibrated } else { released }
    }

    /// Charges time.
    #[inline]
    pub fn spend(&mut self, steps: usize) -> Result<(), Abort> {
        self.unpaid_units = self.unpaid_units.saturating_add(steps);
        if self.unpaid_units > UNPAID_STEPS_MAX { self.pay() } else { Ok(()) }
    }

    /// Tells the host of all steps so far.
    #[cold]
    pub fn pay(&mut self) -> Result<(), Abort> {
        self.paid_steps = self.steps();
        let units = std::mem::take(&mut self.unpaid_units);
        let steps = self.to_steps(units);
        self.host.spend(steps as u64)
    }

    /// All that was charged.
    pub fn steps(&self) -> usize {
        self.paid_steps.saturating_add(self.to_steps(self.unpaid_units))
    }

    fn to_steps(&self, units: usize) -> usize {
        units.saturating_mul(self.rate(1, STEPS_PER_UNIT))
    }
}
