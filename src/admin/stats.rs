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

/// Statistics of all members.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Stats {
    /// All members, ordered by ID.
    pub members: Vec<MemberStats>,
}

/// One member's statistics, or the reason they are missing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MemberStats {
    /// Member ID.
    pub id: u64,
    /// The reported statistics.
    pub stats: Option<NodeStats>,
    /// Why the statistics are missing.
    pub missing: Option<Missing>,
}

/// Why a member reported no statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Missing {
    /// The request timed out.
    Silent,
    /// The member's version does not support the request.
    Older,
}

/// A node's statistics. Requests are counted on the node that the client is connected to.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NodeStats {
    /// Uptime in milliseconds, for computing rates. A decrease indicates a restart.
    pub uptime_ms: u64,
    /// Counters since startup, named as in `/metrics` without `talus_` and `_total`.
    pub counters: BTreeMap<String, u64>,
    /// Write latency by stage, in order. The last entry is `total`.
    pub write_stages: Vec<Latency>,
    /// Read latency by stage, in order. The last entry is `total`.
    pub read_stages: Vec<Latency>,
    /// Latency of each command that has been called.
    pub commands: Vec<Latency>,
    /// The most frequently read keys, hottest first.
    pub hot_reads: Vec<HotKey>,
    /// The most frequently written keys, hottest first.
    pub hot_writes: Vec<HotKey>,
    /// The largest keys of each type. Small keys are not listed.
    pub big_keys: Vec<BigKey>,
    /// Storage engine statistics.
    pub storage: StorageStats,
    /// Raft log statistics.
    pub log: LogStats,
    /// Locks of cross-shard transactions. Commits, retries and failures are in `counters`.
    pub transactions: TransactionStats,
}

/// The locks of cross-shard transactions on a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TransactionStats {
    /// Prepared parts of transactions in the node's replicas.
    pub intents: u64,
    /// Number of keys that they have locked.
    pub locked_keys: u64,
    /// Age of the oldest part in milliseconds; 0 without any.
    pub oldest_lock_age_ms: u64,
    /// How long requests have waited for locks.
    pub lock_wait: Latency,
    /// The keys that requests wait for most often, with their waits per second.
    pub contended_keys: Vec<HotKey>,
}

/// The latency of a stage or command.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Latency {
    /// Stage or command name.
    #[schema(example = "fsync")]
    pub name: String,
    /// Since startup.
    pub all: Times,
    /// Over the last 10 to 20 seconds.
    pub recent: Times,
}

/// A latency summary. All fields are 0 without samples. Percentiles overestimate by at most 12.5%.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Times {
    /// Number of samples.
    pub count: u64,
    /// Samples per second.
    pub per_second: f64,
    /// Mean, in microseconds.
    pub mean_us: f64,
    /// Median, in microseconds.
    pub p50_us: f64,
    /// 99th percentile, in microseconds.
    pub p99_us: f64,
}

/// A frequently accessed key.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct HotKey {
    /// Database number.
    pub db: u32,
    /// Key name, truncated if long, with unprintable bytes escaped like `\xff`. Requires read access to all
    /// keys.
    pub key: Option<String>,
    /// Recent requests per second, estimated by sampling.
    pub per_second: f64,
}

/// A large key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BigKey {
    /// Database number.
    pub db: u32,
    /// Key name, truncated if long, with unprintable bytes escaped like `\xff`. Requires read access to all
    /// keys.
    pub key: Option<String>,
    /// The type, as returned by TYPE.
    #[serde(rename = "type")]
    #[schema(example = "hash")]
    pub kind: String,
    /// Size, measured in `unit`.
    pub size: u64,
    /// `elements` or `bytes`.
    pub unit: String,
}

/// A node's storage statistics. Counters start when the store is opened.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct StorageStats {
    /// Size of the data files, in bytes.
    pub file_bytes: u64,
    /// Bytes in memory that have not been flushed.
    pub unflushed_bytes: u64,
    /// The files by level, from 0.
    pub levels: Vec<LevelStats>,
    /// Bytes written to files per byte flushed; null before the first flush.
    pub write_amplification: Option<f64>,
    /// Bytes of rows and blocks that are cached.
    pub cache_bytes: u64,
    /// Row cache hits.
    pub cache_hits: u64,
    /// Row cache misses.
    pub cache_misses: u64,
    /// Bytes that compactions have yet to rewrite.
    pub pending_compaction_bytes: u64,
    /// Number of running compactions.
    pub running_compactions: u64,
    /// Number of write stalls caused by lagging compactions or flushes.
    pub stalls: u64,
}

/// One level of the LSM tree.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct LevelStats {
    /// Number of files.
    pub files: u64,
    /// Total size in bytes.
    pub bytes: u64,
}

/// A node's Raft log, which holds the entries after `purged_index` up to `last_index`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct LogStats {
    /// Size of the log files, in bytes.
    pub bytes: u64,
    /// Index of the last purged entry.
    pub purged_index: u64,
    /// Index of the last entry in the current snapshot.
    pub snapshot_index: u64,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Index of the last entry.
    pub last_index: u64,
}

/// An event filter.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Since {
    /// Return events from this Unix time on, in milliseconds. Defaults to all retained events.
    #[serde(default)]
    since_ms: u64,
}

/// Returns every member's statistics: counters, latency, hot and big keys, and storage.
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

/// Lists cluster events, oldest first.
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
