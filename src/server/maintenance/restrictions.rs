//! Finds out whether replicas or room on disks are lacking or the data is too large, for the entries that this node proposes.
//!
//! Only the leader knows who answers, and each node's files have another size. So the leader's verdict travels in
//! the entry, and [`talus_commands::restrictions`] acts on it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use storage::Restrictions;

use crate::{Replica, Server, Shards};
use talus_base::config::Config;
use talus_base::config::value::EvictionPolicy;

/// How old a verdict may be.
const PERIOD: Duration = Duration::from_millis(100);
/// Where keys are evicted, writes are refused only at so many times the limit: when eviction does not keep up.
const OVERSHOOT_MAX: u64 = 2;

/// Keeps the verdict up to date for as long as the node runs.
pub async fn watch_restrictions(server: Arc<Server>) {
    for round in 0.. {
        update_in(&server, server.shards.load().due(round, false));
        tokio::time::sleep(PERIOD).await;
    }
}

/// Comes to a verdict by the settings as they are now.
pub fn update(server: &Server) {
    update_in(server, server.shards.load().replicas());
}

fn update_in(server: &Server, replicas: Vec<Arc<Replica>>) {
    let _turn = server.restricting.lock();
    let (shards, config) = (server.shards.load(), server.config.now());
    let is_full = is_full(&shards, &config);
    for replica in replicas {
        let (lacks_room, lacks_replicas) =
            (replica.consensus.lacks_room(), lacks_replicas(&replica, &config));
        replica.packer.restrict(Restrictions {
            lacks_room,
            lacks_replicas,
            is_full,
            ..Restrictions::default()
        });
        if Arc::ptr_eq(&replica, &shards.system) {
            // With shards only their logs can tell.
            server.lacks_room.store(lacks_room && !shards.is_split(), Ordering::Relaxed);
        }
    }
}

fn lacks_replicas(replica: &Replica, config: &Config) -> bool {
    let (needed, silence_max) = (config.raft.replicas_min, config.raft.replica_silence_max_s.0);
    if needed == 0 || silence_max == 0 {
        return false;
    }
    let status = replica.consensus.status();
    let others = status.silent_ms.iter().filter(|(node, _)| **node != status.node);
    // A shard that has rested has asked nobody.
    let rests = replica.consensus.shard() != raft::ShardId::SYSTEM;
    let is_there = |(id, silent_ms): &(&u64, &u64)| {
        **silent_ms <= silence_max * 1000 || (rests && replica.consensus.is_present(**id))
    };
    others.filter(is_there).count() < needed as usize
}

fn is_full(shards: &Shards, config: &Config) -> bool {
    let evicts = config.storage.eviction_policy != EvictionPolicy::Never;
    let max =
        config.storage.data_bytes_max.0.saturating_mul(if evicts { OVERSHOOT_MAX } else { 1 });
    max > 0 && shards.stats().data_bytes() > max
}
