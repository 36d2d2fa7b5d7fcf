//! The coordinator of cross-shard transactions; `docs/design/transactions.md` describes the protocol.
//!
//! ```text
//! driver (retries) → program, script (requests to steps) → attempt (rounds, decision) → delivery → Router
//! ```
//! The coordinator keeps no durable state. The `resolver` of each shard leader finishes what it leaves behind.

mod attempt;
mod delivery;
mod driver;
mod listings;
mod pause;
mod program;
mod queue;
mod resolver;
mod script;
mod waits;

use std::sync::atomic::AtomicU64;

pub(crate) use attempt::{Attempt, Stop};
pub use pause::Paused;
pub use resolver::resolve_regularly;
pub(crate) use waits::{LockWait, named_keys};

/// The state that one node's transactions share.
#[derive(Default)]
pub(super) struct Coordinator {
    /// The number of attempts so far.
    attempts: AtomicU64,
    queue: queue::Queue,
    finished: resolver::Finished,
    pauses: pause::NewPauses,
    kills: script::Kills,
}
