//! Talus: a Redis-compatible, strongly consistent, durable key-value service.
//!
//! ```text
//! write: connection → session → router → packer → consensus → keyspace → reply
//! read:  connection → session → read barrier → view → reply
//! ```
//! ARCHITECTURE.md tells the reasons and the invariants.

pub mod admin;
pub mod backup;
pub mod book;
pub mod cli;
pub mod clients;
pub mod clock;
pub mod commands;
pub mod config;
pub mod fault;
pub mod identity;
pub mod keyspace;
mod members;
mod migrate;
pub mod node;
pub mod router;
pub mod server;
pub mod session;
pub mod telemetry;
pub mod threads;
pub mod tls;

// What tests of the whole crate use is used by its own as well, under the same name.
#[cfg(test)]
extern crate self as talus;
#[cfg(test)]
#[path = "../tests/requests/mod.rs"]
mod requests;
