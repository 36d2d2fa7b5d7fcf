//! Why a shard did not open, write, or take a snapshot.

use std::io;
use std::time::Duration;

use crate::membership::leads;
use crate::types::{NodeId, ShardId};

/// Why a shard could not be opened or founded.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Files could not be read or written, or contradict each other.
    #[error("opening shard {shard}: {source}")]
    Io {
        /// Which shard.
        shard: ShardId,
        /// What happened.
        source: io::Error,
    },
    /// The settings contradict each other.
    #[error("invalid Raft settings: {0}")]
    Options(#[from] openraft::ConfigError),
    /// The log or the state machine refused.
    #[error("consensus did not start: {0}")]
    Refused(String),
    /// The shard has members already.
    #[error("this shard is already bootstrapped")]
    Founded,
    /// Not in time.
    #[error("not recovered within {0:?}")]
    Timeout(Duration),
}

impl From<OpenError> for io::Error {
    fn from(error: OpenError) -> Self {
        match &error {
            OpenError::Io { source, .. } => Self::new(source.kind(), error),
            _ => Self::other(error),
        }
    }
}

/// Why a write was not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Definite: nothing was written. Only the leader writes, and only with a quorum.
    #[error("this node does not lead: {}", leads(leader))]
    NotLeader {
        /// Who leads, if known.
        leader: Option<NodeId>,
    },
    /// The write may have happened, may still happen, or not.
    #[error("the outcome of this write is unknown")]
    Unknown,
    /// Definite: nothing was written. The command is larger than one entry may be.
    #[error("the command is too large")]
    TooLarge,
    /// Definite: nothing was written. This node is shutting down.
    #[error("consensus has stopped")]
    Stopped,
}

/// Why there is no snapshot of what was applied when it was asked for.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// Not yet.
    #[error("no snapshot of log index {index} after {} s; it is still being taken", limit.as_secs())]
    Late {
        /// What it has to hold.
        index: u64,
        /// How long was waited.
        limit: Duration,
    },
    /// Consensus does not run.
    #[error("consensus has stopped: {0}")]
    Stopped(String),
}

/// Whether an operation failed because the disk or a quota is full, so that it can succeed later.
pub(crate) fn is_out_of_space(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded)
}
