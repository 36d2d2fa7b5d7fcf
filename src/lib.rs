//! Talus: a Redis-compatible, strongly consistent, durable key-value service.
//!
//! ```text
//! write: connection → session → router → packer → consensus → keyspace → reply
//! read:  connection → session → read barrier → view → reply
//! ```
//! ARCHITECTURE.md tells the reasons and the invariants.

pub mod book;
pub mod cli;

pub use talus_admin as admin;
pub use talus_backup as backup;
pub use talus_base::{clock, config, fault, identity, telemetry, tls};
pub use talus_commands as commands;
pub use talus_replication::{keyspace, router, threads};
pub use talus_server as server;
pub use talus_server::{clients, session};

/// A complete node, with the built-in documentation.
pub mod node {
    pub use talus_node::rules;

    use crate::cli::{self, Failure};
    use crate::config::Live;

    /// Runs a node until it is told to stop. A copied data directory is accepted only if
    /// `original_is_gone`.
    ///
    /// # Errors
    /// If the node cannot start. Nothing has been written in that case.
    pub fn run(live: Live, original_is_gone: bool) -> Result<(), Failure> {
        talus_node::run(live, original_is_gone, crate::book::routes(cli::command))
    }
}

#[cfg(test)]
#[path = "admin/fake.rs"]
mod fake_backend;
