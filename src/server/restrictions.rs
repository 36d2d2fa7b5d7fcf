//! Finds out whether replicas or room on disks are lacking or the data is too large, for the entries that this node proposes.
//!
//! Only the leader knows who answers, and each node's files have another size. So the leader's verdict travels in
//! the entry, and [`crate::commands::restrictions`] acts on it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use storage::Restrictions;

use super::{Replica, Server};
use crate::config::Config;
use crate::config::value::EvictionPolicy;

/// How old a verdict may be.
const PERIOD: Duration = Duration::from_millis(100);
/// Where keys are evicted, writes are refused only at so many times the limit: when eviction does not keep up.
const OVERSHOOT_MAX: u64 = 2;

/// Keeps the verdict up to date for as long as the node runs.
pub async fn watch_restrictions(server: Arc<Server>) {
    loop {
        update(&server);
        tokio::time::sleep(PERIOD).await;
    }
}

/// Comes to a verdict by the settings as they are now.
pub fn update(server: &Server) {
    let _turn = server.restricting.lock();
    let (replica, config) = (server.replica.load(), server.config.now());
    let lacks_room = replica.consensus.lacks_room();
    server.lacks_room.store(lacks_room, Ordering::Relaxed);
    replica.router.packer().restrict(Restrictions {
        lacks_room,
        lacks_replicas: lacks_replicas(&replica, &config),
        is_full: is_full(&replica, &config),
        ..Restrictions::default()
    });
}

fn lacks_replicas(replica: &Replica, config: &Config) -> bool {
    let (needed, silence_max) = (config.raft.replicas_min, config.raft.replica_silence_max_s.0);
    if needed == 0 || silence_max == 0 {
        return false;
    }
    let status = replica.consensus.status();
    let others = status.silent_ms.iter().filter(|(node, _)| **node != status.node);
    others.filter(|(_, silent_ms)| **silent_ms <= silence_max * 1000).count() < needed as usize
}

fn is_full(replica: &Replica, config: &Config) -> bool {
    let evicts = config.storage.eviction_policy != EvictionPolicy::Never;
    let max =
        config.storage.data_bytes_max.0.saturating_mul(if evicts { OVERSHOOT_MAX } else { 1 });
    max > 0 && replica.current.load().stats().data_bytes() > max
}
