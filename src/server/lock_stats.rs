//! The open cross-shard transactions in this node's replicas, for metrics and alerts.

use talus_replication::transaction::rows;

use crate::read::look::LOG_TIME;
use crate::{Replica, Server};

/// Locks cause a warning when they outlive `shards.transaction_timeout_ms` by this much.
const OVERDUE_MS: u64 = 25_000;
/// A ticket has the arrival time of its request above this many bits.
const TICKET_RANDOM_BITS: u32 = 20;

/// Totals over the serving replicas of a node.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
pub struct LockStats {
    /// A transaction has one intent in each shard where it is prepared.
    pub intents: u64,
    pub locked_keys: u64,
    /// The age of the oldest intent, or 0.
    pub oldest_ms: u64,
}

impl LockStats {
    fn add(&mut self, replica: &Replica) {
        let store = replica.current.load();
        if !store.has_transactions() {
            return;
        }
        let now_ms = replica.packer.now_ms();
        let intents = rows::intents(&store.view(0, LOG_TIME));
        for intent in crate::damage::checked(&store, intents).unwrap_or_default() {
            // Log time stands still during a migration, but tickets follow the clock.
            let since_ms = intent.time_ms.max(intent.ticket >> TICKET_RANDOM_BITS);
            self.intents += 1;
            self.locked_keys += intent.keys.len() as u64;
            self.oldest_ms = self.oldest_ms.max(now_ms.saturating_sub(since_ms));
        }
    }
}

impl Server {
    /// Counts the intents and locks on this node.
    #[doc(hidden)]
    pub fn lock_stats(&self) -> LockStats {
        let (routes, mut stats) = (self.shards.load().routes(), LockStats::default());
        routes.iter().filter_map(|route| route.serving()).for_each(|replica| stats.add(&replica));
        stats
    }

    /// Cluster warnings about transactions, in the form `problem; fix`.
    #[doc(hidden)]
    pub fn transaction_warnings(&self) -> Vec<String> {
        let timeout_ms = self.config.now().shards.transaction_timeout_ms.0;
        let mismatches = self.telemetry.counters.cross_shard_mismatches.since_reset();
        let node = self.replica.load().identity.node;
        warnings(node, self.lock_stats().oldest_ms, timeout_ms, mismatches)
    }
}

fn warnings(node: u64, oldest_ms: u64, timeout_ms: u64, mismatches: u64) -> Vec<String> {
    let mut warnings = Vec::new();
    if oldest_ms > timeout_ms + OVERDUE_MS {
        warnings.push(format!(
            "a cross-shard transaction has held locks on node {node} for {} s, so requests for its keys \
             fail; find the shard without a quorum with `talus cluster shards`, and start its nodes",
            oldest_ms / 1000
        ));
    }
    if mismatches > 0 {
        warnings.push(format!(
            "a cross-shard commit on node {node} differed from its prepared result; report this bug \
             with the node's log, then clear the warning with CONFIG RESETSTAT"
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overdue_locks_and_mismatches_cause_warnings() {
        assert!(warnings(2, 40_000, 60_000, 0).is_empty());
        let found = warnings(2, 40_000, 5000, 1);
        assert!(found[0].contains("on node 2 for 40 s") && found[1].contains("; report this bug"));
    }
}
