//! Redis's scripts and functions: Lua 5.1, run so that every replica comes to the same result.
//!
//! The reference implementation compiles the source (`code`); its bytecode runs on a machine of our own (`vm`).
//! The reference machine cannot apply a log: one of its instructions, such as `a .. b`, may take any time and no
//! hook learns of it, `pairs` orders keys by their addresses, and when memory runs out depends on what ran before.
//!
//! Invariants
//! * A run depends on the code, the arguments and the answers of its [`Host`], on nothing else. So do the steps
//!   that it is charged.
//! * Nothing outlives a run: what runs share cannot be changed.
//! * Time and memory are charged before they are spent, and no script can catch an [`Abort`].
//! * Every recursion in Rust has a limit, and dropping a value is none.

mod arena;
mod code;
mod folding;
mod library;
mod number;
mod redis;
mod table;
#[cfg(test)]
mod tests;
mod value;
mod vm;

use bytes::Bytes;
use resp::Reply;

#[doc(hidden)]
pub use code::CompileCost;
pub use code::{Code, compile, compile_steps};
pub use redis::{Call, Flags, Registered, call_function, eval, register, sha1_hex};
pub use vm::MEMORY_BYTES_MAX;

/// All that a script can reach outside of itself.
pub trait Host {
    /// Charges steps of about a nanosecond.
    fn spend(&mut self, steps: u64) -> Result<(), Abort>;

    /// Carries out a command for `redis.call` or `redis.pcall`. The request is not empty.
    fn call(&mut self, request: &[Bytes]) -> Result<Reply, Abort>;

    /// Answers `redis.acl_check_cmd` with a boolean or an error. A host without users allows everything.
    fn check_permission(&mut self, _request: &[Bytes]) -> Result<Reply, Abort> {
        Ok(Reply::Bool(true))
    }

    /// The value of `redis.REDIS_VERSION`, which also selects the sandbox. The default is that of feature level 4.
    fn redis_version(&self) -> &'static str {
        redis::FROZEN_VERSION
    }

    /// The seed of `math.random`.
    fn seed(&mut self) -> u64;

    /// Whether the run collects garbage and uses the charges of feature level 5.
    #[doc(hidden)]
    fn is_calibrated(&self) -> bool {
        false
    }

    /// Replaces the memory that is charged for the run and for the replies that it has received.
    #[doc(hidden)]
    fn set_memory(&mut self, _bytes: usize) -> Result<(), Abort> {
        Ok(())
    }

    /// The bytes that can still be charged, if the host limits them.
    #[doc(hidden)]
    fn memory_left(&self) -> Option<usize> {
        None
    }

    /// Lets a test start collections early.
    #[cfg(test)]
    fn stress_threshold(&self, _live: usize) -> usize {
        usize::MAX
    }
}

/// Why a script was ended from outside. Nothing that it did may stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Abort {
    /// The host said so, and knows why.
    Host,
    /// It needs more than [`MEMORY_BYTES_MAX`], and the host has no limit of its own.
    Memory,
}
