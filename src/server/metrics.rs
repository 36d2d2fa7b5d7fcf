//! The metrics that are looked up when they are asked for, each in one row: `/metrics` and the reference of
//! metrics are both read off these rows, and off what `telemetry` counts as it happens.
//!
//! Invariants
//! * Values of labels are few, and never the name of a key.
//! * `raft_…` are of the system shard. `shard_…` have a series for each shard with data, named by its first slot.

use std::sync::Arc;

use prometheus_client::metrics::MetricType;
use raft::log::WalStats;
use raft::{Room, Status};
use storage::{DbStats, EngineStats, Level, Stats};

use super::shards::Route;
use super::shards::tolerance::{Tolerance, reachable};
use super::{Allocator, LockStats, Replica, Server};
use crate::node_commands::process;
use talus_backup::Known;
use talus_base::clock::wall_clock_ms;
use talus_base::config::{Config, Disk};
use talus_base::telemetry::hot_keys::HotKeys;
use talus_base::telemetry::{Family, Metrics, Series, render};
use talus_commands::{REDIS_VERSION, feature_level};

/// What the rows are read from, taken once.
struct Node<'a> {
    server: &'a Server,
    config: Arc<Config>,
    replica: Arc<Replica>,
    status: Status,
    log: WalStats,
    store: Stats,
    engine: EngineStats,
    disk: Option<Disk>,
    backups: Known,
    shards: Vec<Shard>,
    tolerance: Tolerance,
    locks: LockStats,
}

/// A shard with data that has a replica here.
struct Shard {
    route: Arc<Route>,
    replica: Arc<Replica>,
    status: Status,
}

impl Shard {
    fn of(route: &Arc<Route>) -> Option<Self> {
        let replica = route.replica()?;
        Some(Self { route: Arc::clone(route), status: replica.consensus.status(), replica })
    }
}

impl Node<'_> {
    fn by_shard(&self, number: fn(&Shard) -> u64) -> Vec<Series> {
        self.shards.iter().map(|it| Series::new([&it.route.first()], number(it) as f64)).collect()
    }
}

struct Row {
    name: &'static str,
    kind: MetricType,
    labels: &'static [&'static str],
    help: &'static str,
    read: fn(&Node<'_>) -> Vec<Series>,
}

/// Rows of the form `Kind name[labels] = value;` below their help. With labels the value is all its series.
macro_rules! rows {
    ($node:ident: $(#[doc = $help:literal] $kind:ident $name:ident $([$($label:literal),*])? = $value:expr;)*) => {
        &[$(Row {
            name: stringify!($name),
            kind: MetricType::$kind,
            labels: &[$($($label),*)?],
            help: $help.trim_ascii(),
            read: |#[allow(unused_variables, reason = "some are of the process")] $node| $value.series(),
        }),*]
    };
}

const ROWS: &[Row] = rows! { node:
    /// Always 1; the labels identify the build
    Gauge build_info["version", "redis_version", "os", "arch"] = vec![build()];
    /// Always 1; the labels identify the node and its cluster
    Gauge node_info["node", "cluster_id", "cluster_name"] = vec![identity(&node.replica)];
    /// Time since the process started
    Gauge uptime_seconds = node.server.started.elapsed().as_secs_f64();
    /// Feature level of the log
    Gauge feature_level = u64::from(node.replica.level());
    /// Feature level of the local replica of a shard
    Gauge shard_feature_level["shard"] = node.by_shard(|it| it.replica.level().into());
    /// Highest feature level that this version supports
    Gauge feature_level_known = u64::from(feature_level());
    /// 1 if the node is ready for clients, as reported by /health/ready
    Gauge ready = node.server.shards.load().readiness().is_ok();
    /// 1 while this node is drained
    Gauge drained = node.replica.is_drained();
    /// 1 if this node's data differs from the majority's
    Gauge diverged = node.replica.marked().marks.diverged.is_some();
    /// Replicas on this node that are set aside and not yet replaced
    Gauge replicas_damaged =
        node.server.shards.load().roster.get().map_or(0, |it| it.quarantine.replicas().len() as u64);
    /// Offset of this node's clock from the majority's; positive if ahead
    Gauge clock_skew_seconds = seconds(node.replica.consensus.agreed_time_ms(), wall_clock_ms());
    /// How far log time is ahead of the majority's clocks, in the local replica where it leads most
    Gauge log_time_ahead_seconds = seconds(0, node.server.log_time_ahead_ms());
    /// 1 if the node's certificate has expired or expires within two weeks
    Gauge certificate_expiring = node.server.tls.expires_soon();

    /// CPU time in system and user mode
    Counter cpu_seconds["mode"] = cpu();
    /// Allocated heap memory
    Gauge memory_allocated_bytes = Allocator::now().allocated;
    /// Resident memory of the process
    Gauge memory_resident_bytes = process::resident_bytes();
    /// Memory limit of the host or cgroup
    Gauge memory_limit_bytes = node.server.config.memory().map(|memory| memory.bytes);
    /// Size of the disk that holds the data
    Gauge disk_bytes = node.disk.map(|disk| disk.bytes);
    /// Free space on the data disk
    Gauge disk_free_bytes = node.disk.map(|disk| disk.free_bytes);
    /// 1 while disk space is low (storage.disk_free_min)
    Gauge disk_full = node.replica.consensus.room() != Room::Enough;
    /// Time that background jobs were paused by storage.background_io_percent, summed over all jobs
    Counter background_io_throttled_seconds = talus_base::BACKGROUND_IO.throttled().as_secs_f64();

    /// Clients connected
    Gauge clients_connected = node.server.clients.len();
    /// Maximum number of client connections
    Gauge clients_max = u64::from(node.config.server.clients_max);
    /// Clients that wait in a blocking command or a pause
    Gauge clients_blocked = node.server.blocked_clients();
    /// Clients that have subscribed to channels
    Gauge subscribers = node.server.pubsub.clients();
    /// Bytes of queued or in-flight writes from this node's clients
    Gauge pending_write_bytes = node.server.shards.load().waiting_bytes();
    /// Requests that were slow enough for SLOWLOG
    Counter slow_requests = node.server.slowlog.count();
    /// Trace spans that did not reach the collector
    Counter spans_lost = node.server.telemetry.tracer.as_ref().map(|tracer| tracer.lost());

    /// Current term
    Gauge raft_term = node.status.term;
    /// 1 on the leader
    Gauge raft_leads = node.status.is_leader();
    /// 1 if there is a leader
    Gauge raft_leader_known = node.status.leader.is_some();
    /// 1 if this node is a voter
    Gauge raft_votes = node.status.voters.contains(&node.status.node);
    /// Number of voters
    Gauge raft_voters = node.status.voters.len();
    /// Number of learners
    Gauge raft_learners = node.status.learners.len();
    /// Leader election priority; with 0 the node leads only if no other can
    Gauge raft_priority = u64::from(node.replica.consensus.priority_of(node.status.node));
    /// Last index of the log
    Gauge raft_last_log_index = node.status.last_log;
    /// Last index known to be committed
    Gauge raft_committed_index = node.status.committed;
    /// Last index applied
    Gauge raft_applied_index = node.status.applied;
    /// Last index in the current snapshot
    Gauge raft_snapshot_index = node.status.snapshot;
    /// Last index removed from the log
    Gauge raft_purged_index = node.status.purged;
    /// Replication lag of each member in log entries; reported by the leader
    Gauge raft_member_lag_entries["member"] = lags(&node.status);
    /// Time since each member last responded; reported by the leader
    Gauge raft_member_silence_seconds["member"] = silences(node);

    /// Additional node failures that the weakest shard tolerates; 0 without a quorum
    Gauge failures_tolerated = node.tolerance.quorum.spare;
    /// Shards of the cluster without a quorum; an unsharded cluster counts as one shard
    Gauge shards_unavailable = node.tolerance.unavailable();
    /// Shards of the cluster that have a quorum, but a missing, unreachable or damaged voter
    Gauge shards_under_replicated = node.tolerance.under_replicated();

    /// Number of slots in each local shard; the label is its first slot
    Gauge shard_slots["shard"] = node.by_shard(|it| it.replica.current.load().slots().len() as u64);
    /// Estimated data size of the shard
    Gauge shard_data_bytes["shard"] = node.by_shard(|it| it.route.data_bytes());
    /// Requests from this node's clients per shard, including shards without a local replica
    Counter shard_requests["shard"] = requests(&node.server.shards.load().routes());
    /// Current term of a shard
    Gauge shard_term["shard"] = node.by_shard(|it| it.status.term);
    /// 1 if this node leads the shard
    Gauge shard_leads["shard"] = node.by_shard(|it| it.status.is_leader().into());
    /// 1 while the replica is in contact with a leader or, as the leader, with a quorum
    Gauge shard_led["shard"] = node.by_shard(|it| it.replica.is_led().into());
    /// 1 if this node is a voter of the shard
    Gauge shard_votes["shard"] = node.by_shard(|it| it.status.voters.contains(&it.status.node).into());
    /// Number of voters of the shard
    Gauge shard_voters["shard"] = node.by_shard(|it| it.status.voters.len() as u64);
    /// Last index of the shard's log
    Gauge shard_last_log_index["shard"] = node.by_shard(|it| it.status.last_log);
    /// Last index of the shard's log known to be committed
    Gauge shard_committed_index["shard"] = node.by_shard(|it| it.status.committed);
    /// Last applied index of the shard's log
    Gauge shard_applied_index["shard"] = node.by_shard(|it| it.status.applied);
    /// Last index removed from the shard's log
    Gauge shard_purged_index["shard"] = node.by_shard(|it| it.status.purged);

    /// Prepared parts of cross-shard transactions in this node's replicas
    Gauge cross_shard_intents = node.locks.intents;
    /// Keys that cross-shard transactions have locked in this node's replicas
    Gauge locked_keys = node.locks.locked_keys;
    /// Age of the oldest prepared part of a cross-shard transaction on this node; 0 without any
    Gauge oldest_lock_age_seconds = seconds(0, node.locks.oldest_ms);
    /// Rate of lock waits for the most contended keys on this node
    Gauge contended_key_waits_per_second["rank"] = hot(&node.server.telemetry.contended_keys);

    /// Entries appended to the log
    Counter log_entries_appended = node.log.entries;
    /// Bytes written and synced to the Raft log
    Counter log_bytes_written = node.log.bytes;
    /// Group commits (fsyncs) of the Raft log
    Counter log_syncs = node.log.syncs;
    /// Bytes appended and not yet durable
    Gauge log_pending_bytes = node.log.pending_bytes;
    /// Bytes of the log in memory
    Gauge log_memory_bytes = node.log.cache_bytes;
    /// Raft log segments in use
    Gauge log_segments = node.log.segments;
    /// Size of the Raft log segments in use
    Gauge log_file_bytes = node.server.log_bytes();

    /// Keys, in all databases
    Gauge store_keys = node.store.dbs.iter().map(|db| db.keys).sum::<u64>();
    /// Keys by database and type
    Gauge keys["db", "type"] = Vec::from_iter(node.store.keys_by_type.iter().map(keys));
    /// Keys that will expire
    Gauge keys_expiring["db"] = Vec::from_iter(node.store.dbs.iter().map(expiring));
    /// Expired keys that were removed
    Counter store_expired_keys = node.store.expired;
    /// Read rate of the most frequently read keys on this node
    Gauge hot_key_reads_per_second["rank"] = hot(&node.server.telemetry.hot_reads);
    /// Write rate of the most frequently written keys
    Gauge hot_key_writes_per_second["rank"] = hot(&node.server.telemetry.hot_writes);
    /// Bytes of the largest strings, documents and filters
    Gauge big_key_bytes["type", "rank"] = big(&node.server.telemetry, true);
    /// Elements of the largest collections
    Gauge big_key_elements["type", "rank"] = big(&node.server.telemetry, false);

    /// Row cache hits
    Counter store_row_hits = node.store.cache.hits;
    /// Row cache misses
    Counter store_row_misses = node.store.cache.misses;
    /// Size of the row cache
    Gauge store_row_bytes = node.store.cache.bytes;
    /// Bytes of rows not yet written back to RocksDB
    Gauge store_dirty_bytes = node.store.dirty_bytes;
    /// Batches written back to RocksDB
    Counter store_drains = node.store.drains;
    /// Size of the RocksDB memtables
    Gauge store_memtable_bytes = node.store.memtable_bytes;
    /// Memtables that are full and not yet flushed
    Gauge store_full_memtables = node.engine.full_memtables;
    /// Size of the RocksDB block cache
    Gauge store_block_bytes = node.store.block_bytes;
    /// Bytes pinned in the block cache
    Gauge store_pinned_bytes = node.engine.pinned_bytes;
    /// Memory of SST file readers outside the block cache
    Gauge store_reader_bytes = node.engine.reader_bytes;
    /// Size of the SST files
    Gauge store_file_bytes = node.store.file_bytes;
    /// Estimated size of the SST files after a full compaction
    Gauge store_live_bytes = node.engine.live_bytes;
    /// Estimated number of rows in RocksDB
    Gauge store_rows = node.engine.rows;
    /// Number of SST files per level
    Gauge store_level_files["level"] = levels(&node.engine, |level| level.files);
    /// Size of the SST files per level
    Gauge store_level_bytes["level"] = levels(&node.engine, |level| level.bytes);
    /// Bytes written to files for each byte that was flushed
    Gauge store_write_amplification = node.engine.write_amplification;
    /// Bytes that compactions have yet to rewrite
    Gauge store_pending_compaction_bytes = node.engine.pending_compaction_bytes;
    /// Running compactions
    Gauge store_running_compactions = node.engine.running_compactions;
    /// Running flushes
    Gauge store_running_flushes = node.engine.running_flushes;
    /// Times that RocksDB delayed or stopped writes
    Counter store_stalls["cause"] = stalls(&node.engine);
    /// Flushes and compactions that have failed
    Counter store_background_errors = node.engine.background_errors;
    /// RocksDB snapshots held by long reads
    Gauge store_held_states = node.engine.snapshots;
    /// 1 while SAVE or BGSAVE runs
    Gauge saving = node.server.saves.is_running();

    /// Age of the last verified backup; time since 1970 if none is known
    Gauge backup_verified_age_seconds = verified_ms(&node.backups).map(age);
    /// Log archive lag; entries applied here longer ago than this are archived
    Gauge backup_archive_age_seconds = node.backups.archived.and(node.backups.archived_ms).map(age);
    /// Last log index that is archived
    Gauge backup_archived_index = node.backups.archived.filter(|_| !node.server.is_split()).map(|span| span.last);
};

/// Every metric there is; its series are of no interest.
pub fn metric_catalog() -> Vec<Family> {
    families(&Metrics::new([]), None)
}

fn families(metrics: &Metrics, node: Option<&Node<'_>>) -> Vec<Family> {
    let family = |&Row { name, kind, labels, help, read }: &Row| Family {
        name,
        kind,
        labels,
        help,
        series: node.map(read).unwrap_or_default(),
    };
    ROWS.iter().map(family).chain(metrics.families()).collect()
}

impl Server {
    /// All metrics, as `/metrics` answers.
    pub fn metrics(&self) -> String {
        let (config, replica) = (self.config.config(), self.replica.load_full());
        let backups = self.backups.known.lock().clone();
        let status = replica.consensus.status();
        let node = Node {
            server: self,
            locks: self.lock_stats(),
            tolerance: Tolerance::with(self, &status, &reachable(&self.shards.load())),
            status,
            log: replica.wal.stats(),
            store: self.shards.load().stats(),
            engine: self.shards.load().engine_stats(),
            disk: Disk::of(config.node.data_dir.as_ref()),
            backups,
            shards: self.shards.load().routes().iter().filter_map(Shard::of).collect(),
            config,
            replica,
        };
        render(families(&self.telemetry, Some(&node)))
    }

    /// Bytes of the files of the log that may be needed.
    pub fn log_bytes(&self) -> u64 {
        self.replica.load().wal.stats().segments as u64 * self.config.now().raft.log_segment_bytes.0
    }
}

/// What a row may have as its value.
trait Reading {
    fn series(self) -> Vec<Series>;
}

macro_rules! numbers {
    ($($kind:ty),*) => {$(
        impl Reading for $kind {
            fn series(self) -> Vec<Series> {
                vec![Series::new([], self as f64)]
            }
        }
    )*};
}

numbers!(u64, usize, f64);

impl Reading for bool {
    fn series(self) -> Vec<Series> {
        u64::from(self).series()
    }
}

impl<T: Reading> Reading for Option<T> {
    fn series(self) -> Vec<Series> {
        self.map(T::series).unwrap_or_default()
    }
}

impl Reading for Vec<Series> {
    fn series(self) -> Vec<Series> {
        self
    }
}

fn build() -> Series {
    use std::env::consts::{ARCH, OS};
    Series::new([&env!("CARGO_PKG_VERSION"), &REDIS_VERSION, &OS, &ARCH], 1.0)
}

impl Server {
    /// The largest lead of a local replica's log time over the clocks of the majority.
    #[doc(hidden)]
    pub fn log_time_ahead_ms(&self) -> u64 {
        let shards = self.shards.load();
        let latest = shards.replicas().iter().map(|it| it.packer.now_ms()).max();
        // The clock is read last, so that a delay cannot look like a lead.
        latest.unwrap_or(0).saturating_sub(shards.system.consensus.agreed_time_ms())
    }
}

fn identity(Replica { identity, .. }: &Replica) -> Series {
    Series::new([&identity.node, &identity.cluster(), &identity.cluster_name], 1.0)
}

fn seconds(from_ms: u64, to_ms: u64) -> f64 {
    (to_ms as f64 - from_ms as f64) / 1000.0
}

fn age(at_ms: u64) -> f64 {
    seconds(at_ms, wall_clock_ms()).max(0.0)
}

/// None until the location was looked at.
fn verified_ms(known: &Known) -> Option<u64> {
    let has_looked = known.backups.is_some() || known.list_error.is_some();
    has_looked.then(|| known.verified_ms().unwrap_or(0))
}

fn cpu() -> Vec<Series> {
    let time = process::cpu_time();
    vec![Series::new([&"system"], time.system), Series::new([&"user"], time.user)]
}

fn lags(status: &Status) -> Vec<Series> {
    let lag = |index: u64| status.last_log.saturating_sub(index) as f64;
    status.replication.iter().map(|(id, index)| Series::new([id], lag(*index))).collect()
}

/// Who has never answered is silent since this node started.
fn silences(Node { server, replica, status, .. }: &Node<'_>) -> Vec<Series> {
    let others = status.replication.keys().filter(|id| **id != status.node);
    let silence = |id| replica.consensus.silence_of(id).unwrap_or(server.started.elapsed());
    others.map(|id| Series::new([id], silence(*id).as_secs_f64())).collect()
}

fn requests(routes: &[Arc<Route>]) -> Vec<Series> {
    let asked = routes.iter().filter(|route| route.requests() > 0);
    asked.map(|route| Series::new([&route.first()], route.requests() as f64)).collect()
}

fn keys(((db, kind), count): (&(u32, storage::Kind), &u64)) -> Series {
    Series::new([db, &kind.name()], *count as f64)
}

fn expiring(db: &DbStats) -> Series {
    Series::new([&db.db], db.deadlines as f64)
}

fn hot(keys: &HotKeys) -> Vec<Series> {
    (1..).zip(keys.ranking()).map(|(rank, it)| Series::new([&rank], it.per_second)).collect()
}

fn big(metrics: &Metrics, is_bytes: bool) -> Vec<Series> {
    let keys = metrics.big_keys.ranking().into_iter().filter(|it| it.1.kind.is_bytes() == is_bytes);
    keys.map(|(rank, it)| Series::new([&it.kind.name(), &rank], it.size as f64)).collect()
}

fn levels(engine: &EngineStats, number: fn(&Level) -> u64) -> Vec<Series> {
    (0..).zip(&engine.levels).map(|(at, level)| Series::new([&at], number(level) as f64)).collect()
}

fn stalls(engine: &EngineStats) -> Vec<Series> {
    engine.stalls.iter().map(|(cause, count)| Series::new([cause], *count as f64)).collect()
}
