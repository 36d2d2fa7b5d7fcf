//! How the members are doing, and what has happened to them: what `/v1/stats` and `/v1/events` answer.
//!
//! The same types travel between nodes, where another version may know fewer fields, or more.
//!
//! Invariants
//! * Names of keys are data: only who may read all keys is told them.

use super::backend::Reader;
use super::refusal::Refusal;
use super::routes::{Backend, Output};
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
pub use talus_base::telemetry::history::{Event, EventKind, Topology};
use utoipa::{IntoParams, ToSchema};

/// The numbers of all members.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Stats {
    /// Everybody, by id.
    pub members: Vec<MemberStats>,
}

/// The numbers of one member, or why there are none.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MemberStats {
    /// Its id.
    pub id: u64,
    /// What it says.
    pub stats: Option<NodeStats>,
    /// Why it says nothing.
    pub missing: Option<Missing>,
}

/// Why a member has not told its numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Missing {
    /// It did not answer in time.
    Silent,
    /// Its version does not know the question.
    Older,
}

/// What a node counts and measures. Requests count where their client is connected.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NodeStats {
    /// For how long it has run: the clock for rates, which falls when it restarts.
    pub uptime_ms: u64,
    /// Counts since the start, named as in `/metrics` without `talus_` and `_total`.
    pub counters: BTreeMap<String, u64>,
    /// Where writes spend their time, in order; the last one is `total`.
    pub write_stages: Vec<Latency>,
    /// The same of reads.
    pub read_stages: Vec<Latency>,
    /// How long it took, for each command that was called.
    pub commands: Vec<Latency>,
    /// The keys that are read most often, the hottest first.
    pub hot_reads: Vec<HotKey>,
    /// Those that are written most often.
    pub hot_writes: Vec<HotKey>,
    /// The largest keys of each type, as far as they are big.
    pub big_keys: Vec<BigKey>,
    /// Its data.
    pub storage: StorageStats,
    /// Its log.
    pub log: LogStats,
}

/// How long a stage or a command takes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Latency {
    /// Which.
    #[schema(example = "fsync")]
    pub name: String,
    /// Since the start.
    pub all: Times,
    /// In the last ten to twenty seconds.
    pub recent: Times,
}

/// Some durations; all is 0 if there are none. Percentiles are at most an eighth too large.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Times {
    /// How many.
    pub count: u64,
    /// How many a second.
    pub per_second: f64,
    /// Their mean, in microseconds.
    pub mean_us: f64,
    /// What half of them do not exceed.
    pub p50_us: f64,
    /// What 99 of 100 do not exceed.
    pub p99_us: f64,
}

/// A key that is used often.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct HotKey {
    /// Its database.
    pub db: u32,
    /// The beginning of its name, with `\xff` for what is not printable; only for who may read all keys.
    pub key: Option<String>,
    /// Requests a second lately, estimated from samples.
    pub per_second: f64,
}

/// A key that holds much.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BigKey {
    /// Its database.
    pub db: u32,
    /// As of a hot key.
    pub key: Option<String>,
    /// As TYPE says.
    #[serde(rename = "type")]
    #[schema(example = "hash")]
    pub kind: String,
    /// How many of `unit` it holds.
    pub size: u64,
    /// `elements` or `bytes`.
    pub unit: String,
}

/// The data of a node. Counts are those since its store was opened.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct StorageStats {
    /// Bytes of files.
    pub file_bytes: u64,
    /// Bytes in memory that are on their way to files.
    pub unflushed_bytes: u64,
    /// The files by level, from 0.
    pub levels: Vec<LevelStats>,
    /// Bytes written to files for each byte that was flushed; none before the first.
    pub write_amplification: Option<f64>,
    /// Bytes of rows and blocks that are cached.
    pub cache_bytes: u64,
    /// Rows that were found in memory.
    pub cache_hits: u64,
    /// Rows that were looked for on disk.
    pub cache_misses: u64,
    /// Bytes that compactions have yet to rewrite.
    pub pending_compaction_bytes: u64,
    /// Compactions that run.
    pub running_compactions: u64,
    /// Times that writing to files was slowed down or stopped, for compactions or flushes to catch up.
    pub stalls: u64,
}

/// One level of files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct LevelStats {
    /// How many.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// The log of a node: it has the entries after `purged_index`, up to `last_index`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct LogStats {
    /// Bytes of its files.
    pub bytes: u64,
    /// The last entry that was removed.
    pub purged_index: u64,
    /// The last one in the current snapshot.
    pub snapshot_index: u64,
    /// The last one that is applied.
    pub applied_index: u64,
    /// The last one.
    pub last_index: u64,
}

/// Which events are wanted.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Since {
    /// Those from this time on; all that are kept if left out.
    #[serde(default)]
    since_ms: u64,
}

/// The numbers of every member: counts, latency, hot and big keys, storage.
#[utoipa::path(get, path = "/v1/stats", responses(
    (status = 200, body = Stats),
    (status = 401, body = Refusal),
))]
pub(super) async fn stats(
    State(backend): Backend,
    Extension(reader): Extension<Reader>,
) -> Output<Stats> {
    Ok(Json(backend.stats(reader).await?))
}

/// What has happened to the cluster, the oldest first.
#[utoipa::path(get, path = "/v1/events", params(Since), responses(
    (status = 200, body = Vec<Event>),
    (status = 401, body = Refusal),
))]
pub(super) async fn events(
    State(backend): Backend,
    since: Result<Query<Since>, QueryRejection>,
) -> Output<Vec<Event>> {
    Ok(Json(backend.events(since?.since_ms).await?))
}
