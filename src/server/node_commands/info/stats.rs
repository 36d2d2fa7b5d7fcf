//! `# Stats` and `# Errorstats`: what was counted since the start or CONFIG RESETSTAT.

use super::{Facts, Field, field, zeros};
use talus_base::telemetry::{Counter, Counters, Metrics};

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    let metrics = &facts.server.telemetry;
    let mut fields = traffic(metrics);
    fields.extend(keys(metrics, &facts.server.shards.load().stats()));
    let [channels, patterns, shard_channels] = facts.server.pubsub.counts();
    fields.extend([
        field("pubsub_channels", channels),
        field("pubsub_patterns", patterns),
        field("pubsubshard_channels", shard_channels),
    ]);
    fields.extend(zeros([
        "latest_fork_usec",
        "total_forks",
        "migrate_cached_sockets",
        "slave_expires_tracked_keys",
        "active_defrag_hits",
        "active_defrag_misses",
        "active_defrag_key_hits",
        "active_defrag_key_misses",
        "total_active_defrag_time",
        "current_active_defrag_time",
    ]));
    let tracked = facts.server.observers.tracking.counts();
    fields.extend([
        field("tracking_total_keys", tracked.keys),
        field("tracking_total_items", tracked.items),
        field("tracking_total_prefixes", tracked.prefixes),
        field("unexpected_error_replies", 0),
    ]);
    fields.push(field("total_error_replies", metrics.counters.errors_replied.since_reset()));
    fields.extend([
        field("dump_payload_sanitizations", 0),
        field("total_reads_processed", metrics.counters.net_reads.since_reset()),
        field("total_writes_processed", metrics.counters.net_writes.since_reset()),
    ]);
    fields.extend(zeros(["io_threaded_reads_processed", "io_threaded_writes_processed"]));
    fields.extend(disconnections(metrics));
    fields.extend(zeros(["reply_buffer_shrinks", "reply_buffer_expands"]));
    fields.extend(denials(&metrics.counters));
    fields
}

fn denials(counters: &Counters) -> [Field; 4] {
    [
        field("acl_access_denied_auth", counters.logins_denied.since_reset()),
        field("acl_access_denied_cmd", counters.commands_denied.since_reset()),
        field("acl_access_denied_key", counters.keys_denied.since_reset()),
        field("acl_access_denied_channel", counters.channels_denied.since_reset()),
    ]
}

/// Clients that sent too much, or did not take what they were sent.
fn disconnections(metrics: &Metrics) -> [Field; 2] {
    let Counters { input_limit_disconnections, output_limit_disconnections, .. } =
        &metrics.counters;
    [
        field("client_query_buffer_limit_disconnections", input_limit_disconnections.since_reset()),
        field(
            "client_output_buffer_limit_disconnections",
            output_limit_disconnections.since_reset(),
        ),
    ]
}

fn traffic(metrics: &Metrics) -> Vec<Field> {
    let (counters, rates) = (&metrics.counters, &metrics.rates);
    let kib = |bytes: f64| format!("{:.2}", bytes / 1024.0);
    vec![
        field("total_connections_received", counters.connections_received.since_reset()),
        field("total_commands_processed", counters.commands_processed.since_reset()),
        field("instantaneous_ops_per_sec", rates.operations().round()),
        field("total_net_input_bytes", counters.net_input_bytes.since_reset()),
        field("total_net_output_bytes", counters.net_output_bytes.since_reset()),
        field("total_net_repl_input_bytes", counters.replication_input_bytes.since_reset()),
        field("total_net_repl_output_bytes", counters.replication_output_bytes.since_reset()),
        field("instantaneous_input_kbps", kib(rates.input_bytes())),
        field("instantaneous_output_kbps", kib(rates.output_bytes())),
        field("instantaneous_input_repl_kbps", kib(rates.replication_input_bytes())),
        field("instantaneous_output_repl_kbps", kib(rates.replication_output_bytes())),
        field("rejected_connections", counters.connections_rejected.since_reset()),
        field("sync_full", counters.sync_full.since_reset()),
        field("sync_partial_ok", counters.sync_partial_ok.since_reset()),
        field("sync_partial_err", counters.sync_partial_err.since_reset()),
    ]
}

fn keys(metrics: &Metrics, store: &storage::Stats) -> Vec<Field> {
    let counters = &metrics.counters;
    let mut fields = vec![
        field("expired_subkeys", store.expired_fields),
        field("expired_keys", store.expired),
        field("expired_stale_perc", "0.00"),
    ];
    fields.extend(zeros(["expired_time_cap_reached_count", "expire_cycle_cpu_milliseconds"]));
    fields.push(field("evicted_keys", counters.evicted_keys.since_reset()));
    fields.extend([field("evicted_clients", 0), field("evicted_scripts", store.evicted_scripts)]);
    fields.extend(zeros(["total_eviction_exceeded_time", "current_eviction_exceeded_time"]));
    fields.extend([
        field("keyspace_hits", counters.keyspace_hits.since_reset()),
        field("keyspace_misses", counters.keyspace_misses.since_reset()),
    ]);
    fields
}

pub(super) fn errors(facts: &Facts<'_>) -> Vec<Field> {
    error_lines(&facts.server.telemetry)
}

fn error_lines(metrics: &Metrics) -> Vec<Field> {
    let line = |(kind, count): (String, u64)| {
        field(format!("errorstat_{kind}"), format_args!("count={count}"))
    };
    let counts = metrics.errors(Counter::since_reset).into_iter();
    counts.filter(|(_, count)| *count > 0).map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_commands::info::tests::lines;

    #[test]
    fn errors_are_counted_by_their_first_word() {
        let metrics = Metrics::new([]);
        for error in ["WRONGTYPE x", "ERR y", "ERR z"] {
            metrics.error(error);
        }
        let lines = lines(&error_lines(&metrics));
        assert_eq!(lines, ["errorstat_ERR:count=2", "errorstat_WRONGTYPE:count=1"]);
    }

    #[test]
    fn traffic_is_what_was_counted() {
        let metrics = Metrics::new([]);
        metrics.counters.connections_received.add(3);
        let lines = lines(&traffic(&metrics));
        assert_eq!(lines[0], "total_connections_received:3");
        assert!(lines.contains(&"instantaneous_input_kbps:0.00".to_owned()));
        assert!(lines.contains(&"instantaneous_ops_per_sec:0".to_owned()));
    }
}
