//! Talus: a Redis-compatible, strongly consistent, durable key-value service.
//!
//! ```text
//! write: connection → session → router → packer → consensus → keyspace → reply
//! read:  connection → session → read barrier → view → reply
//! ```
//! ARCHITECTURE.md tells the reasons and the invariants.

pub mod book;
pub mod cli;

pub use talus_backup as backup;
pub use talus_base::{clock, config, fault, identity, telemetry, tls};
pub use talus_commands as commands;
pub use talus_replication::threads;
pub use talus_server::{clients, session};

// The explicit re-exports in these modules keep released paths of items that have moved.

/// The HTTP API, alerts and the web console.
pub mod admin {
    pub use talus_admin::*;

    /// The interface between the HTTP API and a node.
    pub mod backend {
        pub use talus_admin::backend::*;
        pub use talus_admin::digest::{DigestView, ReplicaDigest};
    }

    /// The HTTP routes and their parameters.
    pub mod routes {
        pub use talus_admin::routes::{Force as Removal, *};
    }
}

/// The replicated state machine.
pub mod keyspace {
    pub use raft::replace_file;
    pub use talus_replication::keyspace::format1::ENTRY_VERSION;
    pub use talus_replication::keyspace::*;
}

/// Delivery of writes to the leader.
pub mod router {
    pub use raft::Clock;
    pub use talus_base::clock::{LogClock, wall_clock_ms};
    pub use talus_replication::router::*;
}

/// Client connections and request handling.
pub mod server {
    pub use resp::REDIS_VERSION;
    pub use talus_base::clock::now;
    pub use talus_server::clients::{Client, Clients};
    pub use talus_server::*;
}

/// A complete node, with the built-in documentation.
pub mod node {
    pub use talus_base::fault::fatal;
    pub use talus_base::identity::{DataDir, DataError, Identity, Life};
    pub use talus_node::rules;
    pub use talus_server::Control;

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
