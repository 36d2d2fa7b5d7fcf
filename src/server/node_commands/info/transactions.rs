//! `# Transactions`: cross-shard transactions, their locks and the keys that requests wait for.

use super::{Facts, Field, field, keys};

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    let (metrics, locks) = (&facts.server.telemetry, facts.server.lock_stats());
    let mut fields = Vec::new();
    for (name, _, counter) in metrics.counters.all() {
        if name.starts_with("cross_shard_") || name.starts_with("lock_") {
            fields.push(field(name, counter.since_reset()));
        }
    }
    fields.extend([
        field("lock_wait_usec", metrics.lock_wait.since_reset().sum().as_micros()),
        field("cross_shard_intents", locks.intents),
        field("locked_keys", locks.locked_keys),
        field("oldest_lock_age_ms", locks.oldest_ms),
    ]);
    fields.extend(keys::ranking(facts, "contended_key", &metrics.contended_keys));
    fields
}
