//! What the cluster remembers of a migration, and what it tells of one.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use storage::View;
use utoipa::ToSchema;

use super::{Endpoint, Tally};
use talus_commands::follow;

/// Whom a migration follows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// A Redis or a Valkey. Its user needs PSYNC, REPLCONF, INFO and TIME, and for a cut-over CONFIG.
    pub server: Endpoint,
    /// Whether commands that do not exist here are counted and left out; else the first one stops the migration.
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

    /// What it is doing.
    pub fn phase(&self) -> Phase {
        match self.replication_id {
            _ if self.has_stopped => Phase::Stopped,
            Some(_) => Phase::Following,
            None => Phase::Copying,
        }
    }
}

/// What a migration is doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// There is none.
    #[default]
    None,
    /// The cluster has a part of the data, or none yet.
    Copying,
    /// It has all data as it was a moment ago, and applies what changes.
    Following,
    /// Something has come that it cannot apply.
    Stopped,
}

/// How a migration is doing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// What it is doing.
    pub phase: Phase,
    /// Whom it follows.
    pub source: Option<String>,
    /// How often all data began to be copied: again whenever the source's backlog did not reach.
    pub copies: u64,
    /// Keys of the last copy so far.
    pub keys_copied: u64,
    /// Keys that the source has, if it answers.
    pub keys_at_source: Option<u64>,
    /// Up to where the source's history is applied.
    pub offset: Option<u64>,
    /// How much of it is not, if the source answers.
    pub lag_bytes: Option<u64>,
    /// Until the copy is whole, or the lag is gone; unknown if that does not come nearer.
    pub seconds_left: Option<u64>,
    /// Whether a cut-over has made the source refuse writes.
    #[serde(default)]
    pub is_source_stopped: bool,
    /// Values and commands that do not exist here.
    pub left_out: Tally,
    /// Why it does not go on.
    pub problem: Option<String>,
}

/// What a cut-over does about the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "source", rename_all = "snake_case", deny_unknown_fields)]
pub enum Cutover {
    /// Has it refuse writes, and waits for the last one.
    Stop,
    /// Somebody else has seen to it that it gets no more: waits for the last one.
    Stopped,
    /// It is gone: what has not arrived is lost.
    Gone,
}
