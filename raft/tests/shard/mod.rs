//! Shards over real connections in one process, with a state machine in memory.

mod cluster;
mod late_replies;
mod membership;
mod snapshot;
mod stall;
mod standby;
pub mod support;
