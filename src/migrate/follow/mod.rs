//! Replicates every master of a Redis or Valkey source, with one thread of the leader for each.
//!
//! What a master sends is proposed in steps. Each step names the progress record that it continues and carries the
//! next one, with the replication ID and offset of every stream. The log applies it only if the named record is still
//! current (`TALUS.FOLLOW`). After any failure or leader change, each stream therefore resumes from the record. An
//! incomplete copy has no offset and starts again. With shards, the record is in the system shard and the keys are
//! not; `targets` describes how they stay in step.
//!
//! Invariants
//! * A recorded offset is at the end of a command or transaction.
//! * A master is sent an offset only after it is committed.
//! * No shard applies a command of a stream after one that failed there.
//! * A stream changes only the keys in its own slots, so the order between streams does not matter.

mod link;
mod masters;
mod scope;
mod session;
mod stream;
mod targets;

use std::io;
use std::sync::Arc;

use resp::{Reply, Request};
use storage::{Millis, Store};

use super::{Endpoint, Plan, Progress};
use masters::Masters;
use scope::Scope;
use session::Session;
pub use targets::check_shard;

/// Requests for data shards, each with the first slot of its shard.
pub type Addressed = Vec<(u16, Request)>;

/// What replication needs from its node.
pub struct Node<'n> {
    /// Applies a request through the log of the system shard.
    pub propose: &'n (dyn Fn(Request) -> Reply + Sync),
    /// Applies requests through the logs of their shards, concurrently.
    pub send: &'n (dyn Fn(Addressed) -> Vec<Reply> + Sync),
    /// Whether the node still leads, and this migration still runs.
    pub is_wanted: &'n (dyn Fn() -> bool + Sync),
    /// The current plan, and its endpoint with credentials.
    pub source: &'n (dyn Fn() -> io::Result<(Plan, Endpoint)> + Sync),
    /// The node's store, after a read barrier.
    pub store: &'n (dyn Fn() -> io::Result<Arc<Store>> + Sync),
    /// Where log time stands.
    pub log_time: Millis,
    /// The node's current limits.
    pub limits: &'n (dyn Fn() -> Limits + Sync),
}

/// What decides whether a request is too large. One that is, is tried again only after these have changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    /// The feature level.
    pub level: u32,
    /// `limits.request_steps_max`.
    pub steps: u64,
    /// `limits.request_memory_max`.
    pub memory: u64,
    /// `limits.request_disk_reads_max`.
    pub disk_reads: u64,
    /// The size of a command or a transaction.
    pub unit_bytes: usize,
    /// The size of a string in a copy.
    pub string_bytes: u64,
}

/// Replicates from `progress` on, and returns why that ended. Transient errors are recorded and retried.
pub fn follow(node: &Node<'_>, plan: &Plan, progress: Progress) -> io::Error {
    let session = Session::new(node, plan, progress);
    let masters = Masters::new(&session, plan);
    std::thread::scope(|threads| {
        for scope in Scope::all(plan) {
            let (session, masters) = (&session, &masters);
            let thread =
                std::thread::Builder::new().name("migration".into()).stack_size(raft::STACK_BYTES);
            let run = move || stream::replicate(session, masters, &scope);
            if let Err(error) = thread.spawn_scoped(threads, run) {
                session.end(error);
            }
        }
        masters.watch();
    });
    session.outcome()
}

/// The requests that empty a cluster.
pub fn delete_all() -> Vec<(u32, Request)> {
    vec![(0, request!["FLUSHALL"]), (0, request!["FUNCTION", "FLUSH"])]
}

/// The error of work that is abandoned because the node has lost leadership or the migration has ended.
pub fn unwanted() -> io::Error {
    io::Error::other("this node no longer runs the migration")
}
