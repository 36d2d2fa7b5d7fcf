//! The replicated state machine of one shard, and the path by which writes reach its Raft log.

pub mod keyspace;
pub mod router;
pub mod threads;
#[doc(hidden)]
pub mod transaction;
#[doc(hidden)]
pub mod upload;

#[cfg(test)]
#[path = "../../tests/requests/mod.rs"]
mod requests;
