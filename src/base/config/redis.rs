//! What Redis calls things: names that tools read and that have one true answer here, and
//! directives of a `redis.conf` that mean nothing here.

use super::settings::{SETTINGS, Setting};

/// Names with one possible value: what is true of every node. `CONFIG SET` takes the value itself.
pub const CONSTANTS: &[(&str, &str)] = &[
    ("activedefrag", "no"),
    ("always-show-logo", "no"),
    // The log is on disk before a write is answered, whatever is asked for.
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("daemonize", "no"),
    ("hz", "10"),
    ("io-threads-do-reads", "yes"),
    ("lazyfree-lazy-eviction", "no"),
    ("lazyfree-lazy-expire", "yes"),
    ("lazyfree-lazy-server-del", "yes"),
    ("lazyfree-lazy-user-del", "yes"),
    ("lazyfree-lazy-user-flush", "yes"),
    ("latency-tracking", "yes"),
    ("latency-tracking-info-percentiles", "50 99 99.9"),
    ("maxmemory-samples", "5"),
    ("no-appendfsync-on-rewrite", "no"),
    ("replica-read-only", "yes"),
    ("replica-serve-stale-data", "no"),
    ("sanitize-dump-payload", "yes"),
    ("slave-read-only", "yes"),
    ("slave-serve-stale-data", "no"),
    ("stop-writes-on-bgsave-error", "yes"),
    ("unixsocket", ""),
];

/// Older names of settings, each with the newer one.
pub const ALIASES: &[(&str, &str)] = &[
    ("lua-time-limit", "busy-reply-threshold"),
    ("min-slaves-max-lag", "min-replicas-max-lag"),
    ("min-slaves-to-write", "min-replicas-to-write"),
    ("raft.log_keep_bytes", "repl-backlog-size"),
    ("slave-priority", "replica-priority"),
];

/// Valkey's names of settings. They are accepted, but `CONFIG GET` does not list them.
const VALKEY_ALIASES: &[(&str, &str)] = &[
    ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
    ("commandlog-slow-execution-max-len", "slowlog-max-len"),
    ("log-format", "log.format"),
    ("primaryauth", "masterauth"),
    ("primaryuser", "masteruser"),
];

/// The value of a constant, by its name in any case.
pub fn constant(name: &str) -> Option<&'static (&'static str, &'static str)> {
    CONSTANTS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name))
}

/// The row that Redis knows by `name`, or whose path is `name`; in any case of letters.
pub fn setting(name: &str) -> Option<&'static Setting> {
    let alias =
        ALIASES.iter().chain(VALKEY_ALIASES).find(|(older, _)| older.eq_ignore_ascii_case(name));
    let name = alias.map_or(name, |(_, newer)| newer);
    SETTINGS.iter().find(|setting| {
        setting.redis_name.is_some_and(|known| known.eq_ignore_ascii_case(name))
            || setting.path().eq_ignore_ascii_case(name)
    })
}

/// The row that a directive of a `redis.conf` sets.
pub fn directive(name: &str) -> Option<&'static Setting> {
    setting(name).filter(|_| !SIZED_FOR_REDIS.iter().any(|it| it.eq_ignore_ascii_case(name)))
}

/// Settings that are not taken from a `redis.conf`: what suits data in memory would do harm here.
const SIZED_FOR_REDIS: &[&str] = &["maxmemory", "repl-backlog-size", "save"];

/// Whether a `redis.conf` may hold `name` although nothing here depends on it.
pub fn is_without_effect(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    constant(&name).is_some()
        || SIZED_FOR_REDIS.contains(&name.as_str())
        || super::redis_conf::ignored::contains(&name)
}
