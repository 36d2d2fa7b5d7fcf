//! Builds simulated replicas for the production shard control loops, and checks invariants as they start and stop.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use openraft::storage::RaftLogReader;
use raft::log::ShardLog;
use raft::types::Types;
use raft::{Consensus, NodeId, ShardId};
use storage::Store;
use talus_base::clock::LogClock;
use talus_base::config::Config;
use talus_base::identity::Roster;
use talus_node::shards::{Context, ReplicaFactory};
use talus_replication::keyspace::{Current, Home, Keyspace};
use talus_replication::router::{Packer, PackerLimits};
use talus_server::Shards;

use crate::parts::{Boot, Parts};
use crate::watched::Watched;

impl Context for Parts {
    fn shards(&self) -> Arc<Shards> {
        Arc::clone(&self.shards)
    }

    fn config(&self) -> Arc<Config> {
        self.boot.common.live.config()
    }

    /// Uses the key count, because RocksDB's size estimates differ between runs. Stores have no background thread to
    /// delete out-of-range rows, so nothing waits for that.
    fn shard_bytes(_: &Shards, _: u16, store: &Store) -> Option<u64> {
        store.is_settled().then(|| store.view(0, 0).key_count())
    }
}

/// The replica factory of one start of a node.
pub struct Factory {
    pub boot: Arc<Boot>,
    pub roster: Arc<Roster>,
}

impl ReplicaFactory for Factory {
    type Log = Watched;

    fn prepare_store(_: &Config, _: usize) -> storage::Options {
        storage::Options { background: false, ..storage::Options::default() }
    }

    fn open_store(home: Home) -> io::Result<Keyspace> {
        Keyspace::open(home)
    }

    async fn open_log(&self, shard: ShardId, member: NodeId, log: ShardLog) -> io::Result<Watched> {
        let laws = self.boot.common.laws.of(shard);
        if shard != ShardId::SYSTEM {
            // Recreating the replica would remove this file.
            let mark = self.roster.dir_of(shard, member).join("RAN");
            let has_run = mark.exists();
            std::fs::write(mark, [])?;
            laws.lock().runs(member, has_run);
        }
        check_readable(&log).await?;
        self.boot.flushed.lock().insert((shard, member), log.flushed());
        Watched::new(member, log, laws).await
    }

    fn packer(&self, consensus: &Consensus<Keyspace>, current: &Current) -> Packer {
        let (boot, shard, member) = (&self.boot, consensus.shard(), consensus.node());
        // A snapshot may have survived without the record that the log before it is purged; such a
        // log is purged while consensus opens.
        let durable = boot.durable.get(&(shard, member)).copied().unwrap_or(0);
        boot.common.laws.of(shard).lock().survived(member, durable);
        let clock = LogClock::of(consensus.clone(), Arc::clone(current));
        Packer::new(consensus.clone(), Arc::clone(&boot.telemetry), PACKER, boot.threads(), clock)
    }

    /// Far sooner than in the server, so that parents often apply a split after the child was created empty.
    fn is_stalled(shards: &Shards, shard: ShardId) -> bool {
        shards.replica(shard).is_some_and(|it| it.consensus.status().leader.is_none())
    }

    fn removed(&self, shard: ShardId, member: NodeId) {
        self.boot.flushed.lock().remove(&(shard, member));
        self.boot.common.laws.of(shard).lock().deleted(member);
    }

    /// No simulated fault damages a replica, so a repair would hide a bug.
    fn report_damage(&self, event: talus_base::telemetry::history::Event) {
        (self.boot.on_fault)(&event.text);
    }

    fn stop_node(&self, error: &io::Error) {
        (self.boot.on_fault)(&error.to_string());
    }
}

const PACKER: PackerLimits = PackerLimits {
    entry_bytes_max: 1 << 10,
    entries_in_flight_max: 3,
    waiting_bytes_max: 1 << 20,
    request_steps_max: 1_000_000,
};

/// Everything that the log says it holds must be there.
async fn check_readable(log: &ShardLog) -> io::Result<()> {
    let entries =
        RaftLogReader::<Types<Keyspace>>::try_get_log_entries(&mut log.reader(), ..).await?;
    let places: BTreeMap<u64, ()> = entries.iter().map(|entry| (entry.log_id.index, ())).collect();
    let (first, last) = (places.keys().next(), places.keys().next_back());
    let span = first.zip(last).map_or(0, |(first, last)| last - first + 1);
    assert!(span == places.len() as u64, "a log with holes was opened");
    Ok(())
}
