//! Keeps the disk from running out, which holds the store and the log up.
//!
//! Consensus is told how much room there is, and tells the other members; from that follows whether the data may grow
//! ([`raft::Consensus::lacks_room`]). While room is short, what was deleted is compacted away at once, and a leader
//! hands over. Against others who fill the disk there is a reserve.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft::Room;
use rustix::fs::{FallocateFlags, fallocate};
use storage::Stats;
use tokio::time::sleep;

use talus_base::clock::now;
use talus_base::config::value::Bytes;
use talus_base::config::{Config, Disk};
use talus_base::identity::RESERVE;
use talus_server::Server;

/// Between two looks at the disk.
const PERIOD: Duration = Duration::from_millis(50);
/// Between two attempts to make room.
const PAUSE: Duration = Duration::from_secs(1);
/// Between two compactions, unless keys were deleted.
const REST: Duration = Duration::from_secs(30);

/// Looks after the disk for as long as the node runs.
pub(crate) fn start(server: &Arc<Server>) {
    measure(server);
    tokio::spawn(compact(Arc::clone(server)));
    tokio::spawn(hand_over(Arc::clone(server)));
    let server = Arc::clone(server);
    tokio::spawn(async move {
        loop {
            sleep(PERIOD).await;
            let server = Arc::clone(&server);
            let _ = tokio::task::spawn_blocking(move || measure(&server)).await;
        }
    });
}

/// Gives the reserve up if it `is_awaited`, or less than half as much is free besides. Returns the disk as it is then.
pub(crate) fn release_reserve_if_needed(config: &Config, is_awaited: bool) -> Option<Disk> {
    let (dir, bytes) = (Path::new(&config.node.data_dir), config.storage.disk_reserve_bytes.0);
    let disk = Disk::of(dir)?;
    let is_needed = is_awaited || disk.free_bytes <= bytes / 2;
    if !is_needed || fs::remove_file(dir.join(RESERVE)).is_err() {
        return Some(disk);
    }
    tracing::warn!(
        bytes,
        "disk full: released the reserve file (storage.disk_reserve_bytes); free disk space"
    );
    Disk::of(dir)
}

fn measure(server: &Server) {
    let (shards, config) = (server.shards.load(), server.config.config());
    let replica = &shards.system;
    let is_stuck = replica.current.load().awaits_room() || replica.wal.awaits_room();
    let Some(disk) = release_reserve_if_needed(&config, is_stuck) else { return };
    let dir = Path::new(&config.node.data_dir);
    let min = config.storage.disk_free_min.of(Bytes(disk.bytes)).0;
    let (stats, before) = (shards.stats(), replica.consensus.room());
    let (reserve, bytes) = (dir.join(RESERVE), config.storage.disk_reserve_bytes.0);
    let held = reserve.metadata().map_or(0, |file| file.len());
    // The data does not grow into the reserve, nor again before there is clearly room.
    let margin = if before == Room::Enough { 0 } else { min / 4 + stats.compaction_bytes() / 4 };
    let wanted = min.max(bytes * 3 / 4).saturating_add(margin + bytes.saturating_sub(held));
    // A node that lives on its reserve has not run out yet.
    let needed = if bytes == 0 { min / 2 } else { min.min(bytes) / 2 };
    let (room, spare) =
        if is_stuck { (Room::Exhausted, 0) } else { room(disk.free_bytes, &stats, wanted, needed) };
    replica.consensus.set_room(room, disk.free_bytes, spare);
    if room != Room::Enough || before != Room::Enough {
        shards.limit_compactions(disk.free_bytes, &stats);
    }
    if room != before {
        talus_server::update_restrictions(server);
    }
    if room == Room::Enough
        && held != bytes
        && let Err(error) = allocate(&reserve, bytes)
    {
        tracing::warn!(%error, "cannot allocate the disk reserve; set storage.disk_reserve_bytes to 0");
    }
}

/// With so much free, of which `wanted` bytes should stay so, and `needed` must; and by how much the data may grow.
fn room(free: u64, stats: &Stats, wanted: u64, needed: u64) -> (Room, u64) {
    let flushed = free.saturating_sub(stats.dirty_bytes + stats.memtable_bytes);
    match flushed.saturating_sub(stats.compaction_bytes()).checked_sub(wanted) {
        _ if flushed < needed => (Room::Exhausted, 0),
        None => (Room::Low, 0),
        Some(spare) => (Room::Enough, spare),
    }
}

fn allocate(path: &Path, bytes: u64) -> io::Result<()> {
    let file = File::create(path)?;
    if bytes > 0 {
        fallocate(file, FallocateFlags::empty(), 0, bytes)?;
    }
    Ok(())
}

async fn compact(server: Arc<Server>) {
    let (mut changes_seen, mut keys_max, mut rested) = (None, 0, now());
    loop {
        sleep(PAUSE).await;
        let shards = server.shards.load_full();
        let (replica, stats) = (&shards.system, shards.stats());
        let keys = stats.keys();
        keys_max = keys.max(keys_max);
        if replica.consensus.room() == Room::Enough {
            continue;
        }
        let stores = Vec::from_iter(shards.replicas().iter().map(|it| it.current.load_full()));
        // No commit may come that would notice a fault in the background.
        for store in &stores {
            store.check().unwrap_or_else(|fault| talus_server::damage::contain(store, &fault));
        }
        // While the data may not grow, nearly every change deletes something.
        let changes = Some(server.telemetry.counters.keyspace_changes.get());
        let has_shrunk = replica.consensus.lacks_room() && changes != changes_seen;
        if stats.is_compacting {
            rested = now() + REST;
        } else if keys < keys_max - keys_max / 10 || (has_shrunk && now() >= rested) {
            (changes_seen, keys_max, rested) = (changes, keys, now() + REST);
            stores.iter().for_each(|store| store.compact_soon());
        }
    }
}

/// Only where the data goes on growing: then this node will have to stop taking it.
async fn hand_over(server: Arc<Server>) {
    loop {
        sleep(PAUSE).await;
        let (shards, is_enough) = (server.shards.load_full(), |room| room == Room::Enough);
        if is_enough(shards.system.consensus.room()) {
            continue;
        }
        for replica in shards.replicas() {
            let consensus = &replica.consensus;
            if consensus.status().is_leader()
                && consensus.has_majority_with(is_enough)
                && let Some(roomy) = consensus.successor()
                && let Err(error) = consensus.transfer_leader(Some(roomy)).await
            {
                tracing::warn!(%error, "disk space is low, but the leadership transfer failed");
            }
        }
    }
}
