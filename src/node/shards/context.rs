//! What the shard control loops need from the process that runs them, and the server's implementation of it.
//!
//! The deterministic simulation implements the same traits, so it runs the same loops.

use std::io;
use std::sync::Arc;

use raft::log::ShardLog;
use raft::{Consensus, LogStore, NodeId, ShardId};
use storage::Store;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinError, spawn_blocking, yield_now};

use super::operator::UNLED_MAX;
use crate::lifecycle::parts::{Packers, store_options};
use talus_base::config::{Config, files};
use talus_base::telemetry::history::{Event, EventKind};
use talus_replication::keyspace::{Current, Home, Keyspace};
use talus_replication::router::Packer;
use talus_server::{Allocator, Server, Shards};

/// The node on which the leader loop and the planner run.
pub trait Context: Send + Sync + 'static {
    /// The current shards. `REPLICAOF` replaces them.
    fn shards(&self) -> Arc<Shards>;

    /// The current settings.
    fn config(&self) -> Arc<Config>;

    /// The size of the local replica of the shard at slot `first`, or `None` until the cleanup after a split has finished.
    fn shard_bytes(shards: &Shards, first: u16, store: &Store) -> Option<u64>;
}

impl Context for Server {
    fn shards(&self) -> Arc<Shards> {
        self.shards.load_full()
    }

    fn config(&self) -> Arc<Config> {
        self.config.config()
    }

    fn shard_bytes(shards: &Shards, first: u16, store: &Store) -> Option<u64> {
        (!store.has_foreign_rows()).then(|| shards.route_of(first).data_bytes())
    }
}

/// Supplies the parts from which a [`Host`](super::Host) builds the replicas of data shards.
pub trait ReplicaFactory: Send + Sync + 'static {
    /// The Raft log of a replica.
    type Log: LogStore<Keyspace>;

    /// Prepares the process for `stores` open stores, and returns the options of the next one.
    fn prepare_store(config: &Config, stores: usize) -> storage::Options;

    /// Opens a store. This call blocks.
    ///
    /// # Errors
    /// The store's files cannot be read or created.
    fn open_store(home: Home) -> io::Result<Keyspace>;

    /// Opens a replica's part of the node's log.
    fn open_log(
        &self,
        shard: ShardId,
        member: NodeId,
        log: ShardLog,
    ) -> impl Future<Output = io::Result<Self::Log>> + Send;

    /// Creates the packer of a replica whose consensus has just started.
    fn packer(&self, consensus: &Consensus<Keyspace>, current: &Current) -> Packer;

    /// Whether to stop waiting for the local replica of `shard` to apply a split, and create its child empty.
    fn is_stalled(shards: &Shards, shard: ShardId) -> bool;

    /// Called when a replica has been durably removed from the roster.
    fn removed(&self, _shard: ShardId, _member: NodeId) {}

    /// Called when a damaged replica has been set aside or replaced.
    fn report_damage(&self, _event: Event) {}

    /// Stops the node after an unrecoverable I/O error.
    fn stop_node(&self, error: &io::Error);
}

impl ReplicaFactory for Packers {
    type Log = ShardLog;

    fn prepare_store(config: &Config, stores: usize) -> storage::Options {
        files::provide_for_stores(config, stores);
        storage::Options { stores, ..store_options(config) }
    }

    fn open_store(home: Home) -> io::Result<Keyspace> {
        check_present(&home)?;
        // The store and consensus reserve large buffers that they barely use. On fresh pages these need no resident memory.
        let _ = Allocator::purge();
        Keyspace::open(home).inspect(|_| _ = Allocator::purge())
    }

    async fn open_log(&self, _: ShardId, _: NodeId, log: ShardLog) -> io::Result<ShardLog> {
        Ok(log)
    }

    fn packer(&self, consensus: &Consensus<Keyspace>, current: &Current) -> Packer {
        self.of(consensus, current)
    }

    fn is_stalled(shards: &Shards, shard: ShardId) -> bool {
        shard.first_slot().is_some_and(|first| shards.route_of(first).unled() >= UNLED_MAX)
            && shards.system.consensus.claimant_of(shard).is_none()
    }

    fn report_damage(&self, event: Event) {
        if matches!(event.kind, EventKind::Trouble) {
            self.telemetry.counters.replicas_set_aside.increment();
        }
        self.telemetry.history.add(event);
    }

    fn stop_node(&self, error: &io::Error) {
        talus_base::fault::fatal(error)
    }
}

/// Fails if a replica has lost its store, because opening it would create an empty one and delete the remains. With a
/// snapshot that is harmless: Raft restores the store from it and the log.
fn check_present(home: &Home) -> io::Result<()> {
    let store = home.current_dir()?;
    let Some(dir) = store.parent() else { return Ok(()) };
    let has_run = dir.join("snapshots").try_exists()?;
    let required = if has_run { store.join("CURRENT") } else { dir.to_owned() };
    let mut snapshots = std::fs::read_dir(dir.join("snapshots")).into_iter().flatten().flatten();
    let has_snapshot = snapshots.any(|it| it.path().join("MANIFEST").exists());
    if required.try_exists()? || (has_snapshot && !store.try_exists()?) {
        return Ok(());
    }
    let text = format!("{}: missing from this node's existing data directory", required.display());
    Err(io::Error::new(io::ErrorKind::NotFound, text))
}

/// Runs blocking work on the blocking pool. The simulation's single-threaded runtime runs it inline to stay deterministic.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        yield_now().await;
        return Ok(work());
    }
    spawn_blocking(work).await
}
