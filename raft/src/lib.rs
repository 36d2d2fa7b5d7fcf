//! Consensus: the one crate that knows openraft.
//!
//! A shard is a Raft group. Its commands are replicated, committed, and applied by a
//! [`StateMachine`]; what is above sees neither terms of openraft nor its types.
//!
//! ```text
//! write → queue of consensus → log (fsync) ∥ followers → committed → applied → reply
//! read  → barrier (shared round: which index?) → applied here → read
//! ```
//!
//! Invariants
//! * A write is answered after it is applied here, and applied after it is durable on a quorum
//!   and in this node's own log.
//! * An error says whether the write happened, or that nobody knows.
//! * A fault of disk or state machine stops the node; it never becomes an answer.
//! * Messages from another cluster, for another shard or another node are refused, and so are those
//!   of a process that does not know what its node has promised last.

// As the tests from outside call it, whose nodes those inside use as well.
#[cfg(test)]
extern crate self as raft;

mod adapter;
mod beside;
mod consensus;
mod contact;
pub mod convert;
mod error;
mod greeting;
mod history;
mod keeper;
pub mod log;
mod machine;
mod membership;
mod mutant;
mod network;
mod observe;
mod options;
mod peers;
mod pool;
mod probe;
mod progress;
mod read;
mod recency;
mod record;
mod recovery;
mod rest;
mod resume;
mod runtime;
mod service;
mod setup;
mod snapshot;
mod speakers;
mod stage;
mod starts;
mod status;
mod tasks;
#[cfg(test)]
mod tests;
pub mod types;
mod worker;

pub use consensus::{Consensus, LogStore};
pub use contact::Lost;
pub use error::{OpenError, SnapshotError, WriteError};
pub use history::Ballot;
pub use machine::{Checkpointer, Committed, Records, StateMachine};
pub use membership::MembershipError;
pub use mutant::Mutant;
pub use options::{COMMAND_BYTES_MAX, FOUNDER_MAX, Options, VOTERS_MAX};
pub use peers::{BadAddress, Dial, PeerOptions, Peers, Purpose, Wire, server};
pub use probe::{Clock, Room};
#[doc(hidden)]
pub use progress::{Deadline, Progress, Wait};
pub use read::ReadError;
pub use recency::applied_index;
pub use record::{child_record, detached_record, founding_record};
#[doc(hidden)]
pub use recovery::{Incarnation, LogEnd};
pub use runtime::{STACK_BYTES, runtime};
pub use service::ConsensusService;
pub use setup::{DataSetup, Setup};
pub use snapshot::files::{remove_soon, replace_file, sync_dir};
pub use speakers::{Claim, Objection, Speakers};
pub use stage::{OnStage, Proposed, Stage, unwatched};
pub use starts::{STARTS_MAX, Starts};
pub use status::{Role, Status};
pub use types::{ClusterId, Command, Node, NodeId, ShardId, generation_of, member_id, node_of};
pub use worker::{Flushed, OnFault, stop_the_process};
