//! What the cluster remembers of a migration, and what it tells of one.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use storage::View;
use utoipa::ToSchema;

use super::{Endpoint, Tally};
use talus_commands::follow;

/// The source of a live migration.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// A Redis or Valkey server. The user needs PSYNC, REPLCONF, INFO, TIME and, to cut over, CONFIG.
    pub server: Endpoint,
    /// Count and skip unsupported commands. Otherwise the first one stops the migration.
    #[serde(default)]
    pub skips_unknown_commands: bool,
}

/// How far a migration has come.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Drawn when the migration begins.
    pub id: u64,
    /// Drawn when a copy begins, and again when it is whole. While it stays, the data only gets newer.
    pub epoch: u64,
    /// Drawn for every step, so that no two records are the same.
    pub step: u64,
    /// That of the source's history, once the data is a whole copy of some point in it.
    pub replication_id: Option<String>,
    /// The replication offset of that point.
    pub offset: u64,
    /// The database selected at that offset.
    pub db: u32,
    /// How many full synchronizations have started.
    pub copies: u64,
    /// Keys received since the last one started.
    pub keys: u64,
    /// Data that could not be imported.
    pub left_out: Tally,
    /// Why the migration is not making progress.
    pub problem: Option<String>,
    /// Whether the problem is permanent.
    pub has_stopped: bool,
}

impl Progress {
    /// The migration that runs in a state.
    pub fn load(view: &View<'_>) -> io::Result<Option<(Source, Self)>> {
        let Some((source, row)) = follow::rows(view).map_err(io::Error::other)? else {
            return Ok(None);
        };
        let json = row.splitn(3, |byte| *byte == b' ').last().unwrap_or_default();
        Ok(Some((serde_json::from_slice(&source)?, serde_json::from_slice(json)?)))
    }

    /// How the rows of all records of this epoch begin.
    pub fn of_epoch(&self) -> Bytes {
        format!("{} ", self.epoch).into()
    }

    /// How the row of this record begins, and that of no other.
    pub fn of_step(&self) -> Bytes {
        format!("{} {} ", self.epoch, self.step).into()
    }

    /// As the state has it.
    pub fn row(&self) -> Bytes {
        [&self.of_step()[..], &serde_json::to_vec(self).expect("it is plain data")].concat().into()
    }

    /// The current phase.
    pub fn phase(&self) -> Phase {
        match self.replication_id {
            _ if self.has_stopped => Phase::Stopped,
            Some(_) => Phase::Following,
            None => Phase::Copying,
        }
    }
}

/// The phase of a migration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// No migration is running.
    #[default]
    None,
    /// The initial copy is in progress.
    Copying,
    /// The initial copy is complete, and the cluster applies the source's changes.
    Following,
    /// The source sent data or a command that the cluster cannot apply.
    Stopped,
}

/// The status of a migration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The current phase.
    pub phase: Phase,
    /// The address of the source.
    pub source: Option<String>,
    /// Full copies started. A new one starts whenever the source's backlog is too short to resume.
    pub copies: u64,
    /// Keys received so far in the latest full copy.
    pub keys_copied: u64,
    /// The number of keys on the source, if it is reachable.
    pub keys_at_source: Option<u64>,
    /// The source's replication offset that the cluster has applied.
    pub offset: Option<u64>,
    /// Replication lag in bytes, if the source is reachable.
    pub lag_bytes: Option<u64>,
    /// Estimated seconds to finish the copy or catch up; null if there is no progress.
    pub seconds_left: Option<u64>,
    /// Whether a cut-over has made the source refuse writes.
    #[serde(default)]
    pub is_source_stopped: bool,
    /// Unsupported values and commands that were skipped.
    pub left_out: Tally,
    /// The error that blocks the migration, if any.
    pub problem: Option<String>,
}

/// What a cut-over does about the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "source", rename_all = "snake_case", deny_unknown_fields)]
pub enum Cutover {
    /// Make the source reject writes, then wait for its last write.
    Stop,
    /// The operator has already stopped writes to the source: wait for its last write.
    Stopped,
    /// The source is permanently unavailable: writes not yet received are lost.
    Gone,
}
