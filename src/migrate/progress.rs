//! What the cluster remembers of a migration, and what it tells of one.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use storage::View;
use utoipa::ToSchema;

use super::{Endpoint, Plan, Tally};
use talus_commands::follow::{self, Follow};

/// The source of a live migration.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// A Redis or Valkey server, or any node of a cluster. The user needs PSYNC, REPLCONF, INFO, TIME and, to cut over,
    /// CONFIG; in a cluster also CLUSTER NODES and FUNCTION LIST.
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
    /// Drawn when a stream loses or completes its copy, or stops. While it stays, the data only gets newer.
    pub epoch: u64,
    /// Drawn for every step, so that no two records are the same.
    pub step: u64,
    /// Flattened, so that the record of a single stream has the format of feature level 4.
    #[serde(flatten)]
    first: Stream,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    others: Vec<Stream>,
    /// A decision that has not reached every data shard yet. Nothing is replicated meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transition: Option<Transition>,
}

/// A change that every data shard has to apply. A cutover or an abort is final.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transition {
    /// The shards block client writes.
    Start,
    /// The shards accept client writes.
    Cutover,
    /// The shards delete their keys and accept client writes.
    Abort,
}

impl Transition {
    /// Tells the operator that it is pending.
    pub fn description(self) -> &'static str {
        match self {
            Self::Start => "the migration starts as soon as every shard is available",
            Self::Cutover => {
                "the cutover is committed and completes as soon as every shard is available"
            }
            Self::Abort => {
                "the abort is committed and completes as soon as every shard is available"
            }
        }
    }
}

/// The replication state of one master.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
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
    /// The first slot of each data shard that the stream writes to, and the number of steps that it has acknowledged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shard_steps: Vec<(u16, u64)>,
}

impl Progress {
    /// The first record of a migration from this number of masters.
    pub fn new(masters: usize) -> Self {
        let others = vec![Stream::default(); masters.saturating_sub(1)];
        Self { id: rand::random(), epoch: rand::random(), others, ..Self::default() }
    }

    /// The migration that runs in a state.
    pub fn load(view: &View<'_>) -> io::Result<Option<(Plan, Self)>> {
        let Some((source, row)) = follow::rows(view).map_err(io::Error::other)? else {
            return Ok(None);
        };
        let json = row.splitn(3, |byte| *byte == b' ').last().unwrap_or_default();
        Ok(Some((Plan::parse(source)?, serde_json::from_slice(json)?)))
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

    /// One stream for each master, in the order of their slots.
    pub fn streams(&self) -> impl Iterator<Item = &Stream> {
        std::iter::once(&self.first).chain(&self.others)
    }

    pub(crate) fn stream_mut(&mut self, index: usize) -> &mut Stream {
        if index == 0 { &mut self.first } else { &mut self.others[index - 1] }
    }

    /// The record that follows this one when a stream changes.
    pub(crate) fn next(&self, index: usize, change: impl FnOnce(&mut Stream)) -> Self {
        let mut next = Self { step: rand::random(), ..self.clone() };
        let stream = next.stream_mut(index);
        let before = (stream.replication_id.is_some(), stream.has_stopped);
        change(stream);
        if before != (stream.replication_id.is_some(), stream.has_stopped) {
            next.epoch = rand::random();
        }
        next
    }

    /// The step that begins or ends a transition, and with it an epoch. It applies only in the current epoch.
    pub fn enter(&self, transition: Option<Transition>) -> Follow {
        let next = Self { epoch: rand::random(), transition, ..self.clone() };
        Follow { expected: self.of_epoch(), progress: next.row(), ..Follow::default() }
    }

    /// The sum of the applied offsets; none unless every stream has a complete copy.
    pub fn offset(&self) -> Option<u64> {
        self.streams().try_fold(0, |sum: u64, stream| {
            stream.replication_id.as_ref().map(|_| sum.saturating_add(stream.offset))
        })
    }

    /// Whether a permanent problem has stopped the migration.
    pub fn has_stopped(&self) -> bool {
        self.streams().any(|stream| stream.has_stopped)
    }

    /// The pending transition, or the permanent problem, or else the first transient one.
    pub fn problem(&self) -> Option<&str> {
        let stopped = self.streams().filter(|stream| stream.has_stopped);
        let of_stream = stopped.chain(self.streams()).find_map(|stream| stream.problem.as_deref());
        self.transition.map(Transition::description).or(of_stream)
    }

    /// The data that any stream has skipped.
    pub fn left_out(&self) -> Tally {
        let mut all = Tally::default();
        self.streams().for_each(|stream| all.add(stream.left_out.clone()));
        all
    }

    /// The current phase.
    pub fn phase(&self) -> Phase {
        match self.offset() {
            _ if self.has_stopped() => Phase::Stopped,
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
    /// The source sent data or a command that the cluster cannot apply, or it was resharded.
    Stopped,
}

/// The status of a migration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The current phase.
    pub phase: Phase,
    /// The address of the source.
    pub source: Option<String>,
    /// The most full copies started from one master. A new one starts whenever its backlog is too short to resume.
    pub copies: u64,
    /// Keys received so far in the latest full copy.
    pub keys_copied: u64,
    /// The number of keys on the source, if it is reachable.
    pub keys_at_source: Option<u64>,
    /// The source's replication offset that the cluster has applied, summed over all masters.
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
