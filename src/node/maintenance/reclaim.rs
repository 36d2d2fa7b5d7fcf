//! Brings the data back below `storage.data_bytes_max`: by compaction, and then by eviction if the policy allows it.
//!
//! Files shrink only when they are compacted, so to evict until they are small enough would delete too much.
//!
//! Invariants
//! * Keys are evicted only by the size that files have just after a compaction, and once for each; not while
//!   a long read may keep deleted rows in them.
//! * Compactions take at most half of the time, and about a hundredth while nothing changes.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::evict::{Cursors, evict_down_to};
use talus_base::clock::now;
use talus_server::Server;

const PERIOD: Duration = Duration::from_millis(100);
/// Eviction aims at this part of the limit, so that the next compaction is not due at once.
const TARGET: f64 = 0.8;

/// Reclaims for as long as the node runs.
pub(crate) async fn run(server: Arc<Server>) {
    let (mut cursors, mut tried) = (Cursors::new(), None);
    let mut retry = now();
    loop {
        sleep(PERIOD).await;
        let config = server.config.config();
        let max = config.storage.data_bytes_max.0;
        if max == 0 || server.pause.holds(true) || server.shards.load().stats().data_bytes() <= max
        {
            continue;
        }
        let leads = server.shards.load().replicas().iter().any(|replica| replica.leads());
        let changes = server.telemetry.counters.keyspace_changes.get();
        let situation = (max, config.storage.eviction_policy, changes);
        if leads && (tried.replace(situation) != Some(situation) || now() >= retry) {
            let begun = now();
            reclaim(&server, &mut cursors).await;
            retry = now() + 100 * begun.elapsed();
            sleep(begun.elapsed()).await;
        }
    }
}

async fn reclaim(server: &Server, cursors: &mut Cursors) {
    let replicas = server.shards.load().replicas();
    let keys_before: Vec<_> = replicas.iter().map(|replica| replica.key_count()).collect();
    let is_exact = server.long.running().iter().all(|(_, time)| *time < PERIOD);
    let mut bytes = 0;
    for replica in &replicas {
        replica.current.load().compact_soon();
        // A store that is closed meanwhile never ends it.
        while replica.current.load().stats().is_compacting
            && replica.consensus.status().fault.is_none()
        {
            sleep(PERIOD).await;
        }
        bytes += replica.current.load().stats().live_file_bytes;
    }
    for (replica, keys_before) in replicas.iter().zip(keys_before) {
        // Keys that went meanwhile may be in the files, and so may those that came. In doubt too few are evicted.
        let keys = keys_before.max(replica.key_count());
        evict_down_to(server, replica, cursors, |config| {
            let part = TARGET * config.storage.data_bytes_max.0 as f64 / bytes as f64;
            (is_exact && part > 0.0 && part < 1.0).then_some((part * keys as f64) as u64)
        })
        .await;
    }
}
