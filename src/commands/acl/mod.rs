//! Users and their permissions (<https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/>).
//!
//! ```text
//! Users → User ─┬─ Credentials
//!               └─ Selector… → commands, databases, key patterns, channel patterns
//! ```
//! These are plain values. The keyspace replicates them, the session checks each request by [`User::check`], and the
//! server carries out the ACL command.
//!
//! Invariants
//! * A user that is printed as rules and read back is the same user.
//! * Of a password only its SHA-256 is kept.

mod caller;
mod cluster_config;
mod command_rules;
mod credentials;
mod database_rules;
mod denial;
pub mod file;
mod renames;
mod rows;
mod rule;
mod selector;
#[cfg(test)]
mod tests;
mod unsupported;
mod user;
mod users;

pub use caller::Caller;
#[doc(hidden)]
pub use cluster_config::ClusterConfig;
pub use credentials::Credentials;
pub use denial::{Context, Denial};
#[doc(hidden)]
pub use renames::Renames;
pub use rows::AclVerb;
pub(super) use rows::TABLE;
pub use rule::Defaults;
pub use user::{DEFAULT_USER, User};
pub use users::{Change, Users};
