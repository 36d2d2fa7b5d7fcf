//! Every setting of consensus, its default and its reason.
//!
//! # How long a cluster is without a leader
//! A follower ignores the loss of its leader for the lease (`election_max_ms`) after the last
//! message, then waits a random time between `election_min_ms` and `election_max_ms`, asks for
//! pre-votes and votes (two round trips and one fsync) and commits its first entry. With the
//! defaults that is 800 + 400..800 ms, counted from a message at most 100 ms old when the leader
//! fell silent: 1.1 to 1.6 s. Shorter times would make every stall of that length an election.
//! If the leader's port refuses connections, it is no stall, and only the lease is waited for
//! (`probe/priority.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::types::ShardId;

/// Never more voters than this: each one makes every write wait for more of them.
pub const VOTERS_MAX: usize = 7;

/// Ids of the members that found a shard are at most this; all others are larger.
pub const FOUNDER_MAX: u64 = VOTERS_MAX as u64;

/// No shard may be set to accept larger commands: what one member has logged, all others have to
/// receive, however they are set.
pub const COMMAND_BYTES_MAX: usize = 512 << 20;

/// Settings of one shard. Times are in milliseconds where the name says so.
#[derive(Debug, Clone)]
pub struct Options {
    /// How often an idle leader shows that it is alive. A follower whose fsync takes longer
    /// than this does not answer until it is done.
    pub heartbeat_ms: u64,
    /// Least time without a leader before standing for election, after the lease.
    pub election_min_ms: u64,
    /// Most of that time; also the lease: how long a follower keeps faith with a silent leader.
    pub election_max_ms: u64,
    /// Largest command that is accepted, up to [`COMMAND_BYTES_MAX`].
    pub command_bytes_max: usize,
    /// Entries in one append to a follower.
    pub append_entries_max: u64,
    /// Entries that are applied at once.
    pub apply_entries_max: usize,
    /// Bytes of entries that are applied at once.
    pub apply_bytes_max: usize,
    /// Bytes of entries that a sole voter applies on the thread of consensus. More are left to that of the shard, however idle.
    pub in_place_bytes_max: usize,
    /// Chunks that wait for the state machine; then consensus hands over no more.
    pub apply_chunks_max: usize,
    /// A snapshot is taken when the log grew by this much since the last one.
    pub snapshot_log_bytes: u64,
    /// A snapshot is taken after this time if the log grew at all.
    pub snapshot_interval: Duration,
    /// Log kept behind a snapshot, for members that lag. For one that is being sent log or a snapshot, up to
    /// four times as much is kept, and more for a large replica that moves.
    pub log_bytes_kept: u64,
    /// Size of the pieces a snapshot is sent in. The thread of consensus copies each, and writes wait meanwhile.
    pub snapshot_chunk_bytes: usize,
    /// Limit on the bandwidth of a snapshot's transfer.
    pub snapshot_bytes_per_second: Option<u64>,
    /// A further limit for those of shards with data; 0 is none. It may change while they are sent.
    pub move_bytes_per_second: Arc<AtomicU64>,
    /// A transfer or a stream that makes no progress for this long is given up, and a stream with nothing to send is closed.
    pub idle_timeout: Duration,
    /// How long a receiver may take to look what it has of a snapshot, and to install one that has
    /// arrived; a large one takes longer by the time it takes to read it.
    pub install_timeout: Duration,
    /// How long a linearizable read waits for its index and for that to be applied.
    pub read_timeout: Duration,
    /// Reads that wait for the barrier at most.
    pub reads_max: usize,
    /// How far behind the leader's log a learner may be when it becomes a voter.
    pub catch_up_entries: u64,
    /// How long a promotion waits for the learner to catch up.
    pub catch_up_timeout: Duration,
    /// How long a change of membership may take to be committed.
    pub change_timeout: Duration,
    /// How long a transfer of leadership may take.
    pub transfer_timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            heartbeat_ms: 100,
            election_min_ms: 400,
            election_max_ms: 800,
            command_bytes_max: 64 << 20,
            append_entries_max: 1024,
            apply_entries_max: 1024,
            apply_bytes_max: 4 << 20,
            in_place_bytes_max: 64 << 10,
            apply_chunks_max: 8,
            snapshot_log_bytes: 512 << 20,
            snapshot_interval: Duration::from_secs(3600),
            log_bytes_kept: 256 << 20,
            snapshot_chunk_bytes: 128 << 10,
            snapshot_bytes_per_second: None,
            move_bytes_per_second: Arc::default(),
            idle_timeout: Duration::from_secs(10),
            install_timeout: Duration::from_secs(300),
            read_timeout: Duration::from_secs(3),
            reads_max: 65_536,
            catch_up_entries: 1024,
            catch_up_timeout: Duration::from_secs(60),
            change_timeout: Duration::from_secs(10),
            transfer_timeout: Duration::from_secs(5),
        }
    }
}

impl Options {
    /// What openraft is told.
    pub(crate) fn config(&self, shard: ShardId) -> Result<Config, ConfigError> {
        Config {
            cluster_name: "talus".into(),
            heartbeat_interval: self.heartbeat_ms,
            heartbeat_min_interval: Some(self.heartbeat_ms / 2),
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            enable_pre_vote: Some(true),
            // A restarted leader would stand at once, without a pre-vote and whatever its priority.
            enable_leader_restore: Some(false),
            // Followers of a leader that has lost its quorum must notice. One that may rest would be taken for such a leader,
            // and resigns instead.
            quorum_loss_probe_interval: (shard == ShardId::SYSTEM)
                .then_some(2 * self.election_max_ms),
            max_payload_entries: self.append_entries_max,
            max_append_entries: Some(4096),
            // What is committed waits in the log while the state machine is busy, not in consensus.
            state_machine_channel_size: Some(1 << 20),
            // Room for these is made ahead in each shard, and nobody reads them.
            log_stage_capacity: Some(1),
            // Snapshots and purges are ours to trigger: by bytes, not by entries.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 1,
            replication_lag_threshold: self.catch_up_entries,
            install_snapshot_timeout: 10_000,
            allow_log_reversion: None,
            ..Config::default()
        }
        .validate()
    }

    /// Those of a shard with data, beside a system shard that has these.
    pub(crate) fn with_data(&self) -> Self {
        Self {
            // A few commands: on the thread that they share, shards would apply one after the other.
            in_place_bytes_max: 1 << 10,
            ..self.clone()
        }
    }

    /// How many bytes a second of a shard's snapshot may be sent now, if there is a limit.
    pub(crate) fn snapshot_rate(&self, shard: ShardId) -> Option<u64> {
        let of_moves = self.move_bytes_per_second.load(Ordering::Relaxed);
        let of_moves = (shard != ShardId::SYSTEM && of_moves > 0).then_some(of_moves);
        self.snapshot_bytes_per_second.into_iter().chain(of_moves).min()
    }

    /// The lease a follower grants to its leader.
    pub(crate) fn lease(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_quick() {
        let options = Options::default();
        let config = options.config(ShardId::SYSTEM).expect("valid");
        assert_eq!(config.enable_leader_restore, Some(false));
        let slowest = config.heartbeat_interval + 2 * config.election_timeout_max;
        assert!(slowest < 2000, "failover must fit into two seconds");
    }
}
