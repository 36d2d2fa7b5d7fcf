//! What the parts of a node are told of its settings, and what they tell its telemetry.

use std::sync::Arc;

use raft::log::WalOptions;
use raft::{Consensus, OnStage, Stage};

use talus_base::clock::LogClock;
use talus_base::config::{Config, Live};
use talus_base::telemetry::Metrics;
use talus_base::telemetry::spikes::Event;
use talus_replication::keyspace::{Current, Keyspace};
use talus_replication::router::{Packer, PackerLimits, RouterLimits};
use talus_replication::threads::Threads;

/// Makes the packer of each replica.
pub struct Packers {
    config: Live,
    pub(crate) telemetry: Arc<Metrics>,
    threads: Threads,
}

impl Packers {
    pub(super) fn new(config: Live, telemetry: Arc<Metrics>, threads: Threads) -> Self {
        Self { config, telemetry, threads }
    }

    pub fn of(&self, consensus: &Consensus<Keyspace>, current: &Current) -> Packer {
        let clock = LogClock::of(consensus.clone(), Arc::clone(current));
        Packer::new(
            consensus.clone(),
            Arc::clone(&self.telemetry),
            packer_limits(&self.config.now()),
            self.threads.clone(),
            clock,
        )
        .with_settings(self.config.clone())
    }
}

fn packer_limits(config: &Config) -> PackerLimits {
    PackerLimits {
        entry_bytes_max: config.raft.batch_bytes_max.0 as usize,
        entries_in_flight_max: config.raft.inflight_entries_max as usize,
        waiting_bytes_max: config.limits.pending_bytes_max.0 as usize,
        request_steps_max: config.limits.request_steps_max,
    }
}

pub(super) fn router_limits(config: &Config) -> RouterLimits {
    RouterLimits {
        waiting_bytes_max: config.limits.pending_bytes_max.0 as usize,
        batch_bytes_max: config.raft.batch_bytes_max.0 as usize,
        batches_in_flight_max: config.raft.inflight_batches_max as usize,
        timeout: config.raft.write_timeout_ms.duration(),
    }
}

pub(super) fn wal_options(config: &Config, telemetry: Arc<Metrics>) -> WalOptions {
    WalOptions {
        on_sync: Arc::new(move |took| {
            telemetry.write.fsync.record(took);
            telemetry.spikes.note(Event::Fsync, took);
        }),
        segment_bytes: config.raft.log_segment_bytes.0,
        cache_bytes: config.raft.log_cache_bytes.0 as usize,
        pending_bytes: config.limits.pending_bytes_max.0,
        ..WalOptions::default()
    }
}

pub(super) fn on_stage(telemetry: &Arc<Metrics>) -> OnStage {
    let telemetry = Arc::clone(telemetry);
    Arc::new(move |stage, took| {
        let (stages, counters) = (&telemetry.write, &telemetry.counters);
        match stage {
            Stage::Append => stages.append.record(took),
            Stage::Replicate => {
                stages.replicate.record(took);
                telemetry.spikes.note(Event::Replicate, took);
            }
            Stage::Apply => {
                stages.apply.record(took);
                telemetry.spikes.note(Event::Apply, took);
            }
            Stage::Reply => stages.reply.record(took),
            Stage::SnapshotTaken => counters.snapshots_taken.increment(),
            Stage::SnapshotOffered => counters.sync_partial_err.increment(),
            Stage::SnapshotSent => counters.sync_full.increment(),
            Stage::SnapshotReceived => counters.snapshots_received.increment(),
            Stage::LogTakenUp => counters.sync_partial_ok.increment(),
            Stage::Sent(bytes) => counters.replication_output_bytes.add(bytes as u64),
            Stage::Received(bytes) => counters.replication_input_bytes.add(bytes as u64),
        }
    })
}

pub fn store_options(config: &Config) -> storage::Options {
    let storage = &config.storage;
    storage::Options {
        drain_after: storage.drain_after_ms.duration(),
        memtable_bytes: storage.memtable_bytes.0 as usize,
        inline_bytes_max: storage.inline_bytes_max.0 as usize,
        ..storage::Options::default()
    }
}

pub(super) fn raft_options(config: &Config) -> raft::Options {
    let raft = &config.raft;
    raft::Options {
        heartbeat_ms: raft.heartbeat_ms.0,
        election_min_ms: raft.election_timeout_min_ms.0,
        election_max_ms: raft.election_timeout_max_ms.0,
        command_bytes_max: raft.entry_bytes_max.0 as usize,
        snapshot_log_bytes: raft.snapshot_log_bytes.0,
        snapshot_interval: raft.snapshot_interval_s.duration(),
        snapshot_bytes_per_second: Some(raft.snapshot_bytes_per_s.0).filter(|rate| *rate > 0),
        move_bytes_per_second: std::sync::Arc::new(config.shards.move_bytes_per_s.0.into()),
        log_bytes_kept: raft.log_keep_bytes.0,
        reads_max: raft.reads_max as usize,
        catch_up_entries: raft.catch_up_entries_max,
        catch_up_timeout: raft.catch_up_timeout_ms.duration(),
        change_timeout: raft.change_timeout_ms.duration(),
        transfer_timeout: raft.transfer_timeout_ms.duration(),
        read_timeout: raft.read_timeout_ms.duration(),
        ..raft::Options::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tests of Raft, the router and the store cover what their options do.
    #[test]
    fn tuning_settings_reach_their_components_in_the_right_unit() {
        type Probe = fn(&Config) -> u128;
        let cases: &[(&str, Probe)] = &[
            ("raft.heartbeat_ms", |it| raft_options(it).heartbeat_ms.into()),
            ("raft.snapshot_interval_s", |it| raft_options(it).snapshot_interval.as_secs().into()),
            ("raft.reads_max", |it| raft_options(it).reads_max as u128),
            ("raft.catch_up_timeout_ms", |it| raft_options(it).catch_up_timeout.as_millis()),
            ("raft.change_timeout_ms", |it| raft_options(it).change_timeout.as_millis()),
            ("raft.transfer_timeout_ms", |it| raft_options(it).transfer_timeout.as_millis()),
            ("raft.batch_bytes_max", |it| router_limits(it).batch_bytes_max as u128),
            ("raft.inflight_batches_max", |it| router_limits(it).batches_in_flight_max as u128),
            ("raft.inflight_entries_max", |it| packer_limits(it).entries_in_flight_max as u128),
            ("raft.log_cache_bytes", |it| {
                wal_options(it, Arc::new(Metrics::new([]))).cache_bytes as u128
            }),
            ("limits.pending_bytes_max", |it| router_limits(it).waiting_bytes_max as u128),
            ("storage.drain_after_ms", |it| store_options(it).drain_after.as_millis()),
            ("storage.memtable_bytes", |it| store_options(it).memtable_bytes as u128),
            ("storage.inline_bytes_max", |it| store_options(it).inline_bytes_max as u128),
        ];
        for (name, probe) in cases {
            let (row, mut config) =
                (talus_base::config::redis::setting(name).unwrap(), Config::default());
            let value = row.bounds.unwrap().0 + 7;
            row.assign(&mut config, &value.to_string()).unwrap();
            assert_eq!(probe(&config), u128::from(value), "{name}");
        }
    }
}
