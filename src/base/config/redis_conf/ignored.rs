//! Directives of Redis 5 to 8 and Valkey 8 to 9 that set nothing in Talus, and what their users should know.

/// Whether the lower-case `name` is such a directive.
pub(in crate::config) fn contains(name: &str) -> bool {
    lists(HARMLESS, name)
        || ADVICE.iter().any(|(names, ..)| lists(names, name))
        || FAMILIES.split_whitespace().any(|start| name.starts_with(start))
}

/// The consequence of ignoring a directive, if its value asks for something that users may rely on.
pub(in crate::config) fn advice(name: &str, value: &str) -> Option<&'static str> {
    if let Some(limit) = storage::Limit::named(name) {
        let is_default = value.parse() == Ok(storage::Limits::default().get(limit));
        return (!is_default).then_some("this limit is cluster-wide; change it with CONFIG SET");
    }
    let (_, neutral, advice) = ADVICE.iter().find(|(names, ..)| lists(names, name))?;
    (!value.is_empty() && !value.eq_ignore_ascii_case(neutral)).then_some(*advice)
}

fn lists(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|word| word == name)
}

/// Names, the value that needs no advice, and the advice.
#[rustfmt::skip]
const ADVICE: &[(&str, &str, &str)] = &[
    ("maxmemory", "0",
     "data is on disk and is NOT limited or evicted; set storage.data_bytes_max to limit it, or storage.memory_bytes for the caches"),
    ("replicaof slaveof", "no one",
     "this node does NOT follow that server and accepts writes; use node.join to join a Talus cluster, or `talus migrate` to follow Redis"),
    ("daemonize", "no", "Talus stays in the foreground; run it with a service manager"),
    ("syslog-enabled", "no", "Talus logs to standard error or to log.file"),
    ("loadmodule", "", "Talus loads no modules; JSON and Bloom filter commands are built in"),
    ("enable-module-command", "", "Talus never loads modules"),
    ("enable-protected-configs", "", "CONFIG SET can never change the data directory or the RDB file"),
    ("unixsocket unixsocketperm unixsocketgroup", "0",
     "Talus has no Unix socket, so file permissions do NOT restrict access; use server.password or ACL users"),
    ("bind-source-addr socket-mark-id", "0",
     "sockets are not marked and use the default source address; review firewall rules that rely on it"),
    ("cluster-announce-ip cluster-announce-hostname cluster-announce-port cluster-announce-tls-port
      replica-announce-ip replica-announce-port slave-announce-ip slave-announce-port", "0",
     "set node.advertise instead"),
    ("cluster-port", "0", "set raft.port instead"),
    ("cluster-replica-no-failover cluster-slave-no-failover", "no", "set node.priority to 0 instead"),
    ("replica-read-only slave-read-only", "no",
     "followers and read replicas forward writes to the leader; use ACL users for read-only access"),
    ("tls-auth-clients-user", "off",
     "certificates do NOT select a user; clients have the default user's permissions until they send AUTH"),
    ("tls-client-cert-file tls-client-key-file", "", "outgoing connections also use tls.cert_file"),
    ("tls-key-file-pass tls-client-key-file-pass", "",
     "the key must be unencrypted; decrypt it with `openssl pkey -in OLD -out NEW`"),
    ("tls-dh-params-file", "", "Talus uses only elliptic-curve key exchange"),
];

const HARMLESS: &str = "
    activerehashing aof_rewrite_cpulist appenddirname appendfilename auto-aof-rewrite-min-size
    auto-aof-rewrite-percentage availability-zone bgsave-cpulist bgsave_cpulist bio-cpulist bio_cpulist
    crash-log-enabled crash-memcheck-enabled dbfilename debug-context disable-thp
    dual-channel-replication-enabled dynamic-hz enable-debug-assert events-per-io-thread
    extended-redis-compatibility gopher-enabled hash-seed hide-user-data-from-log hll-sparse-max-bytes
    ignore-warnings import-mode io-threads-always-active jemalloc-bg-thread key-load-delay
    key-memory-histograms lazyexpire-nested-arbitrary-keys lfu-decay-time lfu-log-factor
    loading-process-events-interval-bytes locale-collate log-timestamp-format lookahead
    lua-enable-deprecated-api lua-enable-insecure-api lua-replicate-commands max-new-connections-per-cycle
    max-new-tls-connections-per-cycle maxmemory-eviction-tenacity min-io-threads-avoid-copy-reply mptcp
    oom-score-adj oom-score-adj-values pidfile prefetch-batch-max-size proc-title-template
    propagation-error-behavior rdbchecksum rdbcompression server-cpulist server_cpulist
    set-proc-title shutdown-on-sigint shutdown-on-sigterm shutdown-timeout supervised syslog-facility
    syslog-ident tls-auto-reload-interval tls-session-cache-size tls-session-cache-timeout use-exit-on-panic
    watchdog-period";

/// Prefixes of directives for internals that Talus lacks, and for the modules bundled with Redis 8.
const FAMILIES: &str = "
    active-defrag- active-expire- aof- array- bf- cf- cluster- commandlog- hash-max- list-compress- list-max-
    min-string-size- rdb- rdma- repl- replica- search- set-max- slave- slot-migration- slowlog-entry-
    stream-idmp- stream-node- ts- vset- zset-max-";
