//! Every setting, each in one row: section, key, kind, default, then what else is true of it.
//!
//! The file, the environment, the command line, `CONFIG GET/SET/REWRITE`, `conf/talus.toml` and
//! `talus config show` are all read off these rows. Adding a setting = adding a row.

use super::lines::Lines;
use super::portion::Portion;
use super::row::settings;
use super::save_points::SavePoints;
use super::value::{
    Availability, Bytes, Channels, ClientCertificates, EvictionPolicy, Level, Listen, LogFormat,
    Millis, OutputLimits, Routing, Seconds, Words,
};
use super::{Consistency, EventClasses};
use std::fmt;

pub use super::row::{Flag, Setting};

/// Without secrets.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(SETTINGS.iter().map(|row| (row.path(), row.shown(self)))).finish()
    }
}

/// Of the largest log entry that nodes can send each other.
const ENTRY_BYTES_MAX: u64 = raft::COMMAND_BYTES_MAX as u64;
const KB: u64 = 1 << 10;
const MB: u64 = 1 << 20;
const GB: u64 = 1 << 30;

settings! {
    /// Listeners and limits for Redis clients.
    server: Server {
        /// Addresses to listen on. Add a non-loopback address to accept remote connections. An address with a
        /// leading `-` is skipped if it is unavailable.
        bind: Words = "127.0.0.1 -::1" .redis("bind").flag("bind", "ADDRESS...");
        /// Port for Redis clients. By default, the Raft port is this port plus 10000 and the HTTP port is
        /// this port plus 15000. With 0, clients can connect only to `tls.port`.
        port: u16 = "6379" .redis("port").flag("port", "PORT").within(0, 65535);
        /// How a node that is not the leader handles requests for keys. With `forward` it serves them, so any
        /// client can use any node. With `redirect` it returns `-MOVED`, which requires a Redis Cluster
        /// client. Use the same value on all nodes.
        routing: Routing = "forward" .redis("cluster-enabled");
        /// Master name that Sentinel clients ask for. Use the same value on all nodes.
        sentinel_name: String = "mymaster";
        /// Port that serves only Sentinel commands, usually 26379; 0 disables it. Sentinel commands also work
        /// on `port`. It uses TLS if the node advertises TLS ports.
        sentinel_port: u16 = "0";
        /// Maximum number of connections waiting in the kernel to be accepted.
        backlog: u32 = "511" .redis("tcp-backlog").within(1, 65535);
        /// Maximum number of client connections. Further connections receive an error and are closed. Reduced
        /// at startup if the hard limit on open files (`ulimit -Hn`) is too low.
        clients_max: u32 = "10000" .redis("maxclients").within(1, 1_000_000).live();
        /// Idle time after which a client is disconnected; 0 disables the timeout.
        idle_timeout_s: Seconds = "0" .redis("timeout").within(0, 2_147_483_647).live();
        /// Idle time after which TCP keepalive probes check for a dead client; 0 disables them.
        keepalive_s: Seconds = "300" .redis("tcp-keepalive").within(0, 2_147_483_647).live();
        /// Maximum size of a request argument. A write or transaction can be 1 MiB larger; see also
        /// `raft.entry_bytes_max`.
        bulk_bytes_max: Bytes = "512mb" .redis("proto-max-bulk-len").within(MB, 512 * MB).share(16).live();
        /// Maximum size of a client's unprocessed input. A client that exceeds it is disconnected.
        query_buffer_bytes_max: Bytes = "1gb" .redis("client-query-buffer-limit").within(MB, 1024 * GB).share(8).live();
        /// Output buffer limits per client class: hard limit, soft limit, and seconds for which the soft
        /// limit may be exceeded; 0 means no limit. A client that exceeds them is disconnected. The `pubsub`
        /// class applies to channel messages.
        output_limits: OutputLimits = "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60" .redis("client-output-buffer-limit").live();
        /// Keyspace notifications published to this node's subscribers, for writes through any node. Uses
        /// Redis's event classes: `KEA` enables nearly all, and empty disables them.
        keyspace_events: EventClasses = "" .redis("notify-keyspace-events").live();
        /// Read consistency level of a new connection: linearizable, lease, session, `bounded MILLISECONDS`
        /// or stale. All but the first trade guarantees for speed; see /docs/clients.html.
        read_consistency: Consistency = "linearizable" .live();
        /// Replicated settings that this node overwrites with its own values at startup: any of `users`,
        /// `rename-command` and `databases`, separated by commas.
        reseed: String = "";
        /// Number of databases for SELECT. The cluster stores it: a larger value raises it at startup, and
        /// lowering it again requires `reseed`.
        databases: u32 = "16" .redis("databases").within(1, 16384);
        /// Password of the default user on this node, unless ACL has set a cluster-wide password for that
        /// user. Empty means no password.
        password: String = "" .redis("requirepass").secret().live();
        /// Reject non-loopback clients while no password is set. Also reject peers without TLS, unless they
        /// connect from this host or from a member's host.
        protected_mode: bool = "true" .redis("protected-mode").live();
        /// Whether clients of this node may run DEBUG: yes, no, or local (only Redis clients on loopback).
        debug_command: Availability = "yes" .redis("enable-debug-command");
        /// ACL file in Redis's format, for ACL LOAD and ACL SAVE; empty means none. Users are replicated, so
        /// the file is loaded at startup only if the cluster has never had users.
        acl_file: String = "" .redis("aclfile");
        /// Initial ACL users, each written like a `user` directive of Redis: `["app on >secret ~* +@all"]`.
        /// Users are replicated, so the list is applied only if the cluster has never had users.
        users: Lines = "" .redis("user").secret();
        /// Commands to rename or disable, each written like a `rename-command` directive of Redis:
        /// `["CONFIG MYCONFIG", "FLUSHALL ''"]`. The names are replicated, so the list is applied only once.
        renamed_commands: Lines = "" .redis("rename-command").secret();
        /// Default channel permissions of users created through this node: resetchannels (none) or
        /// allchannels.
        acl_channels: Channels = "resetchannels" .redis("acl-pubsub-default").live();
        /// Number of threads for client connections; 0 means one per two cores, at least one. Raft, the log
        /// and storage have their own threads. With one thread, a single-voter node also serves connections
        /// on the Raft thread, unless it has shards and many clients.
        io_threads: u32 = "0" .redis("io-threads").within(0, 128);
    }
    /// Data directory, address and cluster membership of this node.
    node: Node {
        /// Data directory. Each node needs its own.
        data_dir: String = "./data" .redis("dir").flag("data-dir", "DIR");
        /// HOST or HOST:PORT at which clients and peers reach this node. If empty, the node uses its listen
        /// address, or the host's address when it listens on all interfaces.
        advertise: String = "" .flag("advertise", "HOST[:PORT]");
        /// Display name for the cluster that this node bootstraps. Clusters are identified by ID.
        cluster_name: String = "default" .flag("cluster-name", "NAME");
        /// HOST:PORT of one or more members of the cluster to join. If empty, a node without data bootstraps
        /// a new cluster. Members also use it to find peers whose addresses have changed.
        join: Words = "" .flag("join", "HOST:PORT...");
        /// Form a cluster from identically configured nodes. `node.join` must list all advertised addresses.
        /// The first node bootstraps the cluster once all others report that they are empty. An empty node
        /// replaces the member at its address, and a removed node rejoins at its next start.
        unattended: bool = "false" .flag("unattended", "BOOL");
        /// Password for the nodes that this node joins or replicates from. If empty, `server.password` is
        /// used.
        peer_password: String = "" .redis("masterauth").secret().live();
        /// User for `node.peer_password`, which needs `+talus|members`. Empty means the default user.
        peer_user: String = "" .redis("masteruser").secret().live();
        /// Join as a read replica: a permanent learner that never votes.
        replica: bool = "false" .flag("replica", "BOOL");
        /// Leader election priority. The eligible voter with the lowest number is preferred. A node with 0
        /// leads only while no other can, for example when only it has the latest log entries.
        priority: u32 = "100" .redis("replica-priority").within(0, 2_147_483_647).live();
        /// Failure domain of this node, such as an availability zone or a rack. The voters of each shard are
        /// spread over zones. If empty, the node counts as a zone of its own.
        zone: String = "" .flag("zone", "NAME");
        /// Zone that should lead all shards while it has a healthy voter. Set it on every node. Empty means
        /// no preference.
        leader_zone: String = "" .live();
        /// Highest feature level that this node agrees to; 0 means the highest that its version supports. Set
        /// it to the current level during an upgrade to keep a rollback possible. It never lowers the level.
        feature_level_max: u32 = "0" .live();
        /// File with the password of the source of a live migration, which is then kept out of the Raft log.
        /// Every node that can lead needs it.
        source_password_file: String = "";
    }
    /// The HTTP API for health checks, metrics and membership.
    admin: Admin {
        /// HTTP listen address: `auto` (loopback, client port plus 15000), `off`, or IP:PORT.
        listen: Listen = "auto" .flag("http", "IP:PORT");
        /// If set, /metrics and /v1 require this token as `Authorization: Bearer …`, or a user and password.
        /// If empty, requests need a user, except for those that `admin.trust_local` allows.
        token: String = "" .secret();
        /// Allow administration without credentials from this host while `admin.token` is empty. Forwarded
        /// requests are never trusted. Disable it if a proxy, a sidecar or other users share the host.
        trust_local: bool = "true";
        /// Timeout for HTTP requests. A membership change waits for data to be copied and continues after its
        /// request times out.
        request_timeout_ms: Millis = "60000" .within(100, 3_600_000);
        /// Maximum number of HTTP connections. At the limit, a new connection replaces the longest idle one.
        connections_max: u32 = "128" .within(1, 65535);
    }
    /// Raft consensus. Use the same values on all nodes.
    raft: Raft {
        /// Port for peer traffic; 0 means the client port plus 10000.
        port: u16 = "0" .flag("raft-port", "PORT");
        /// File with the cluster secret: one line of at least 16 random characters, and a second line during
        /// rotation. Peers then use TLS and must have the secret or, with `tls.cluster`, a certificate. The
        /// file is reloaded when it changes.
        secret_file: String = "" .flag("secret-file", "FILE");
        /// Allow unencrypted, unauthenticated peer connections while a secret or `tls.cluster` is rolled out
        /// to a running cluster.
        allow_plain: bool = "false";
        /// Heartbeat interval of the leader. Keep it longer than the slowest fsync of a follower.
        heartbeat_ms: Millis = "100" .within(10, 60_000);
        /// A follower starts an election when it has had no contact with the leader for
        /// `election_timeout_max_ms` plus a random time between both bounds. It skips the random time if the
        /// leader's process has exited. Lease reads require that no member has a lower value than the leader.
        election_timeout_min_ms: Millis = "400" .within(50, 300_000);
        /// Upper bound of the random election timeout; see `election_timeout_min_ms`.
        election_timeout_max_ms: Millis = "800" .within(100, 600_000);
        /// Maximum size of a batch of writes that is forwarded to the leader or stored in one log entry.
        batch_bytes_max: Bytes = "1mb" .within(4 * KB, 64 * MB);
        /// Maximum size of a log entry. Large writes are replicated in fragments, so it limits a write or
        /// transaction only if it is set explicitly, or below feature level 5.
        entry_bytes_max: Bytes = "64mb" .within(MB, ENTRY_BYTES_MAX).share(32);
        /// Maximum number of log entries that are proposed but not yet applied.
        inflight_entries_max: u32 = "16" .within(1, 4096);
        /// Maximum number of this node's write batches that await the leader's reply.
        inflight_batches_max: u32 = "4" .within(1, 255);
        /// Maximum time that a request waits while its shard makes progress on long writes. It extends
        /// `write_timeout_ms` and `read_timeout_ms` unless they are set explicitly; 0 disables the extension.
        busy_timeout_ms: Millis = "600000" .within(0, 86_400_000).live();
        /// A write that is not applied within this time returns `-UNCERTAIN`. Unless it is set explicitly,
        /// the time counts from the last progress of a long write; see `busy_timeout_ms`.
        write_timeout_ms: Millis = "5000" .within(100, 600_000);
        /// Writes return `-NOREPLICAS` unless at least this many other members, including learners, have
        /// recently responded to the leader. Writes always need a quorum as well.
        replicas_min: u32 = "0" .redis("min-replicas-to-write").within(0, 2_147_483_647).live();
        /// Maximum age of a response that counts for `replicas_min`; 0 disables that check.
        replica_silence_max_s: Seconds = "10" .redis("min-replicas-max-lag").within(0, 2_147_483_647).live();
        /// A read that a quorum does not confirm within this time returns `-CLUSTERDOWN`. If it is set
        /// explicitly, it also limits the wait behind a long write; see `busy_timeout_ms`.
        read_timeout_ms: Millis = "3000" .within(100, 600_000);
        /// Maximum number of reads waiting for confirmation. Further reads return `-BUSY`.
        reads_max: u32 = "65536" .within(1, 16_777_216);
        /// Size of a Raft log segment. Segments are zero-filled in advance and recycled, so that fsync does
        /// not wait for the file system journal. Startup reads one segment at a time into memory.
        log_segment_bytes: Bytes = "64mb" .within(MB, 4 * GB).share(8).of_disk(128);
        /// Size of the in-memory cache of recent log entries.
        log_cache_bytes: Bytes = "64mb" .within(64 * KB, 64 * GB).share(16);
        /// Log growth that triggers a snapshot.
        snapshot_log_bytes: Bytes = "512mb" .within(MB, 1024 * GB).share(2).of_disk(16);
        /// Maximum time between snapshots, if the log has grown.
        snapshot_interval_s: Seconds = "3600" .within(1, 31_536_000);
        /// Additional snapshot triggers, as pairs of seconds and key changes since the last save. Writes are
        /// durable without them.
        snapshot_points: SavePoints = "" .redis("save").live();
        /// Amount of log retained before a snapshot, so that unreachable members can catch up. Up to four
        /// times as much is retained for a member that is slow or is receiving a snapshot; beyond that it
        /// needs a newer snapshot. With small entries, the in-memory index takes up to 20% of the log's size.
        log_keep_bytes: Bytes = "256mb" .redis("repl-backlog-size").within(MB, 1024 * GB).share(4).of_disk(32).live();
        /// Rate limit for sending a snapshot, per second; 0 means no limit.
        snapshot_bytes_per_s: Bytes = "0";
        /// Number of threads for Raft and peer traffic, shared by all shards; 0 means one per four cores, at
        /// least one.
        threads: u32 = "0" .within(0, 128);
        /// Maximum lag, in log entries, at which a learner can be promoted to voter.
        catch_up_entries_max: u64 = "1024" .within(1, 1_000_000_000);
        /// How long a promotion waits for the learner to catch up.
        catch_up_timeout_ms: Millis = "60000" .within(100, 3_600_000);
        /// Timeout for committing a membership change.
        change_timeout_ms: Millis = "10000" .within(100, 600_000);
        /// Timeout for a leadership transfer. Writes wait during the transfer.
        transfer_timeout_ms: Millis = "5000" .within(100, 60_000);
        /// Period in which the leader compares all data across replicas, a few slots at a time. A replica
        /// that differs from the majority is taken out of service. 0 disables verification.
        verify_interval_s: Seconds = "86400" .within(0, 31_536_000).live();
    }
    /// TLS and certificates, which `talus tls init` can generate. Files are in PEM format and are
    /// reloaded when they change, without closing connections.
    tls: Tls {
        /// TLS port for Redis clients; 0 disables it.
        port: u16 = "0" .redis("tls-port").flag("tls-port", "PORT");
        /// This node's certificate, followed by any intermediate certificates.
        cert_file: String = "" .redis("tls-cert-file").live();
        /// Private key of the certificate, without a passphrase.
        key_file: String = "" .redis("tls-key-file").live();
        /// Trusted CA certificates for verifying clients and peers.
        ca_cert_file: String = "" .redis("tls-ca-cert-file").live();
        /// Directory with more trusted CA certificates, under the names that `openssl rehash` gives them.
        ca_cert_dir: String = "" .redis("tls-ca-cert-dir").live();
        /// Protocol versions for Redis and HTTP clients: TLSv1.2, TLSv1.3, or empty for both. The Raft port
        /// always uses TLS 1.3.
        protocols: Words = "" .redis("tls-protocols").live();
        /// TLS 1.2 ciphers, as an OpenSSL cipher list. Empty allows all supported ciphers: ECDHE with AES-GCM
        /// or ChaCha20.
        ciphers: String = "" .redis("tls-ciphers").live();
        /// TLS 1.3 cipher suites for clients and peers, separated by colons; empty allows all supported suites.
        ciphersuites: String = "" .redis("tls-ciphersuites").live();
        /// Select the cipher by this node's order of preference instead of the client's.
        prefer_server_ciphers: bool = "false" .redis("tls-prefer-server-ciphers").live();
        /// Allow clients to resume TLS sessions.
        session_caching: bool = "true" .redis("tls-session-caching").live();
        /// Whether Redis clients need a certificate: yes, optional or no.
        auth_clients: ClientCertificates = "yes" .redis("tls-auth-clients").live();
        /// Use mutual TLS between nodes. Any server certificate issued by the CA is accepted, regardless of
        /// its name, so the CA must be dedicated to this cluster. With a shared CA, use `raft.secret_file`
        /// instead.
        cluster: bool = "false" .redis("tls-cluster");
        /// Connect to the addresses in `node.join` and REPLICAOF with TLS, and advertise `tls.port` to
        /// members and clients. Required on all members if `server.port` is 0.
        replication: bool = "false" .redis("tls-replication");
        /// Serve HTTP over TLS only. HTTP clients need no certificate.
        http: bool = "false";
    }
    /// The keyspace on disk and in memory.
    storage: Storage {
        /// Memory budget for the row cache, block cache and write buffers, allocated on demand. 0 means 25%
        /// of the host's memory or of the lowest cgroup limit. Other values must be at least 32mb.
        memory_bytes: Bytes = "0" .within(0, 64 * 1024 * GB);
        /// Maximum delay before changes are written back to RocksDB. They are already durable in the Raft
        /// log. Suspended shards reopen one at a time and can take longer.
        drain_after_ms: Millis = "5000" .within(10, 60_000);
        /// Size of one RocksDB memtable, which is flushed to one file. Reduced on nodes with many shards.
        memtable_bytes: Bytes = "32mb" .within(MB, 4 * GB);
        /// Maximum number of SST files that each shard keeps open. A file holds about 32mb; reads from other
        /// files reopen them. Shards get fewer if the hard limit on open files (`ulimit -Hn`) is too low.
        open_files_max: u32 = "4096" .within(32, 1_000_000);
        /// Strings up to this length are stored with their key. Longer strings are stored in chunks.
        inline_bytes_max: Bytes = "64kb" .within(64, storage::INLINE_BYTES_MAX);
        /// Interval between checks for expired keys. A sweep continues until none are left.
        sweep_interval_ms: Millis = "100" .within(10, 60_000).live();
        /// Maximum number of expired keys and hash fields removed in one batch. Under heavy writes, several batches run together.
        sweep_keys_max: u32 = "1000" .within(1, 100_000).live();
        /// Number of 8-byte entries in the table of key access times and frequencies. Keys that share an
        /// entry appear less idle than they are. A table larger than the CPU cache adds a cache miss to each
        /// command.
        usage_keys: u32 = "65536" .within(1, 1 << 28);
        /// Maximum size of the data on the leader's disk, excluding log and snapshots; 0 means no limit.
        /// Above it, writes that can add data return `-OOM`. With an `eviction_policy`, keys are permanently
        /// deleted instead, and `-OOM` starts at twice the limit. Use the same value on all nodes.
        data_bytes_max: Bytes = "0" .redis("maxmemory").live();
        /// Minimum free disk space, in bytes or as a percentage of the disk, in addition to what flushes and
        /// compactions need. Unless a majority of voters has this much, writes that can add data return
        /// `-MISCONF`. Reads and deletions continue.
        disk_free_min: Portion = "512mb" .of_disk(10).live();
        /// Size of a reserve file that is released when the disk fills up, so that the node can still start
        /// and delete data; 0 disables it.
        disk_reserve_bytes: Bytes = "256mb" .of_disk(8);
        /// Background I/O throttle: the percentage of time that each compaction, key scan, snapshot checksum
        /// or file deletion may run. Lower values favor write latency, higher values speed up shard splits,
        /// and 100 disables throttling. The throttle is bypassed when a write stall is near, disk space is
        /// needed or a store is closing.
        background_io_percent: u32 = "50" .within(10, 100).live();
        /// File outside the data directory to which SAVE and BGSAVE also export all data as RDB; empty
        /// disables the export. Talus never reads it. It is for scripts that expect Redis's dump.rdb.
        rdb_file: String = "";
        /// Number of keys, across all databases, above which the leader permanently deletes keys according to
        /// `eviction_policy`; 0 means no limit. Use the same limit and policy on all nodes.
        evict_above_keys: u64 = "0" .live();
        /// noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu,
        /// volatile-random or volatile-ttl, as in Redis.
        eviction_policy: EvictionPolicy = "noeviction" .redis("maxmemory-policy").live();
    }
    /// Sharding: each shard is a Raft group that owns a range of slots. For manual control, use
    /// `talus cluster split` and `balance`. Use the same values on all nodes.
    shards: Shards {
        /// Number of shards to split an unsharded cluster into. Splitting cannot be undone, and afterwards
        /// transactions and scripts are slower if their keys span shards.
        count: u32 = "1" .within(1, 1024).flag("shards", "COUNT");
        /// Number of voting replicas per shard, if the cluster has enough nodes.
        voters: u32 = "3" .within(1, 7).live();
        /// Size above which a shard is split in half; 0 disables automatic splits.
        split_bytes: Bytes = "0" .live();
        /// Rebalance replicas across nodes automatically, for example after a node joins.
        balance: bool = "false" .live();
        /// Time after which the replicas and the vote of an unreachable node go to other nodes. The replicas
        /// of a drained node wait six times as long. 0 disables this and the automatic correction of shards
        /// that break the zone rule. Requires feature level 5.
        repair_after_s: Seconds = "600" .within(0, 31_536_000).live();
        /// Maximum number of replicas that a node sends or receives concurrently for moves. Below feature
        /// level 5, the cluster runs one move at a time.
        moves_per_node: u32 = "2" .within(1, 64).live();
        /// Period over which request rates are averaged for balancing; 0 balances by size only. Requires
        /// feature level 5.
        load_window_s: Seconds = "300" .within(0, 86_400).live();
        /// Rate limit, per second, for copying data to a replica that is moving or far behind; 0 means no
        /// limit. `raft.snapshot_bytes_per_s` also applies.
        move_bytes_per_s: Bytes = "32mb" .live();
        /// Preserve the order of pipelined commands across shards. Each command then waits for the previous
        /// one, unless both use the same slot. Otherwise shards execute their commands concurrently.
        keep_order: bool = "false" .live();
        /// Run MSET, MGET, DEL, UNLINK, EXISTS and TOUCH as transactions when their keys span shards.
        /// Otherwise they are faster, but atomic only within each shard. Requires feature level 5.
        atomic_multi_key: bool = "false" .live();
        /// How long a request waits for keys that cross-shard transactions have locked. It then fails with
        /// BUSY, and has no effect.
        lock_wait_ms: Millis = "15000" .within(1, 3_600_000).live();
        /// How long a cross-shard transaction may hold locks before it is aborted, unless it has committed.
        /// If its coordinating node is unreachable, the limit is at most one second.
        transaction_timeout_ms: Millis = "5000" .within(10, 3_600_000).live();
        /// Maximum number of commands that one cross-shard script may call.
        transaction_calls_max: u32 = "100000" .within(1, 1_000_000).live();
        /// Maximum size of the values that one command, such as RENAME or SUNIONSTORE, copies between shards.
        transaction_copy_bytes_max: Bytes = "64mb" .live();
        /// A replica whose files are unused for one to two times this period closes them, which frees about
        /// 0.5 MB. Reopening adds a few milliseconds to the next request that needs them. 0 keeps all files
        /// open.
        suspend_after_ms: Millis = "30000" .live();
    }

    /// Backups and log archiving for point-in-time recovery; see `talus backup`. Use the same values on
    /// all nodes.
    backup: Backup {
        /// Backup destination: a directory shared by all nodes, or s3://BUCKET/PATH, gs://… or az://…, with
        /// credentials in the environment. Log archiving starts there with the first backup.
        location: String = "" .flag("backup-location", "LOCATION");
        /// File with an encryption key of at least 32 random characters; empty disables encryption. Backups
        /// cannot be restored without the key. A new key requires a new location.
        key_file: String = "" .flag("backup-key-file", "FILE");
        /// Rate limit for writing and verifying a backup, per second; 0 means no limit.
        bytes_per_s: Bytes = "64mb" .live();
        /// Number of verified backups to retain. The archived log is retained from the oldest of them.
        keep: u32 = "7" .within(1, 10_000).live();
        /// Directory in which backups are restored for verification. It needs as much disk space as the data.
        /// Empty means the data directory.
        verify_dir: String = "";
    }
    /// Resource limits shared by all clients.
    limits: Limits {
        /// Maximum size of the writes that this node queues for one shard. Further clients wait, and receive
        /// `-BUSY` only if the queue stays full until their write times out.
        pending_bytes_max: Bytes = "256mb" .within(MB, 64 * GB).share(16);
        /// Memory limit for incoming requests, MULTI queues and unsent replies, excluding the first 256kb of
        /// each client. At the limit, a client that needs more waits and eventually receives `-BUSY`.
        clients_bytes_max: Bytes = "1gb" .within(MB, 1024 * GB).share(8).live();
        /// Optional lower value for `clients_bytes_max`, in bytes or as a percentage of
        /// `storage.data_bytes_max`; 0 disables it.
        clients_portion: Portion = "0" .redis("maxmemory-clients").live();
        /// Maximum size of PUBLISH messages queued for another node. Above it, subscribers on that node miss
        /// new messages.
        messages_bytes_max: Bytes = "32mb" .within(MB, 512 * MB).share(64);
        /// Maximum number of keys that this node tracks for CLIENT TRACKING; 0 means no limit. Above it, the
        /// node invalidates some keys.
        tracked_keys_max: u64 = "1000000" .redis("tracking-table-max-keys").live();
        /// Memory limit for CLIENT TRACKING. Above it, the node invalidates some keys.
        tracked_bytes_max: Bytes = "128mb" .within(MB, 64 * GB).share(64).live();
        /// Work limit for one write, transaction or script, which blocks its shard. A step is about one
        /// nanosecond. A request that exceeds a limit fails as a whole. Writes use the value on the shard's
        /// leader; SORT_RO, read-only scripts, and JSON and filter reads use that of the node that runs them.
        /// Below feature level 5, the default means 1000000000, and at most 1/8 of memory.
        request_steps_max: u64 = "60000000000" .within(1_000_000, 1_000_000_000_000).live();
        /// Memory limit for the same requests: changes, intermediate results, Lua data and replies. Written
        /// data counts twice. A write may also use twice the size of its arguments. Needs feature level 5.
        request_memory_max: Bytes = "2gb" .within(MB, 1024 * GB).share(4).live();
        /// When a read-only script runs longer than this, the node returns BUSY as Redis does, until SCRIPT
        /// KILL or until the script has used 60 times `request_steps_max`. With 0, other clients are still
        /// served.
        script_busy_ms: Millis = "0" .redis("busy-reply-threshold").live();
        /// Maximum estimated number of keys or collection pages that one write or transaction reads from disk
        /// when the data exceeds memory. The value on the shard's leader applies. Below feature level 5, the
        /// default means 20000, and this many reads use the entire work budget.
        request_disk_reads_max: u64 = "1000000" .within(1000, 1_000_000_000).live();
    }
    /// The server log and diagnostic logs.
    log: Log {
        /// error, warn, info, debug or trace. Values and passwords are not logged at any level.
        level: Level = "info" .redis("loglevel").flag("log-level", "LEVEL").live();
        /// Log file to append to; empty means standard error. SIGHUP reopens it for log rotation.
        file: String = "" .redis("logfile").flag("log-file", "FILE");
        /// text, json, or auto: text on a terminal, JSON elsewhere.
        format: LogFormat = "auto" .flag("log-format", "FORMAT");
        /// Execution time above which a request is recorded in SLOWLOG; -1 disables recording.
        slower_than_us: i64 = "10000" .redis("slowlog-log-slower-than").live();
        /// Maximum number of SLOWLOG entries.
        slow_entries_max: u32 = "128" .redis("slowlog-max-len").within(0, 100_000).live();
        /// Size in bytes from which a request is recorded in COMMANDLOG; -1 disables recording.
        request_larger_than: i64 = "1048576" .redis("commandlog-request-larger-than").live();
        /// Maximum number of large requests in COMMANDLOG.
        large_requests_max: u32 = "128" .redis("commandlog-large-request-max-len").within(0, 100_000).live();
        /// Size in bytes from which a reply is recorded in COMMANDLOG; -1 disables recording.
        reply_larger_than: i64 = "1048576" .redis("commandlog-reply-larger-than").live();
        /// Maximum number of large replies in COMMANDLOG.
        large_replies_max: u32 = "128" .redis("commandlog-large-reply-max-len").within(0, 100_000).live();
        /// Maximum number of denied requests and logins in ACL LOG.
        denials_max: u32 = "128" .redis("acllog-max-len").within(0, 10_000).live();
        /// Minimum duration of a request or write stage that LATENCY records; 0 disables recording.
        spike_threshold_ms: Millis = "0" .redis("latency-monitor-threshold").live();
    }
    /// OpenTelemetry request tracing. Set the endpoint on all nodes.
    trace: Trace {
        /// OTLP/HTTP URL of the collector, such as `http://localhost:4318`; empty disables tracing.
        endpoint: String = "";
        /// Trace one in N requests. Pipelined requests that execute together count as one.
        one_in: u32 = "1000" .within(1, 1_000_000_000).live();
    }
}

impl Trace {
    /// Where spans are sent, if anywhere.
    pub fn url(&self) -> Option<String> {
        const PATH: &str = "/v1/traces";
        let base = self.endpoint.trim_end_matches('/').trim_end_matches(PATH);
        (!base.is_empty()).then(|| format!("{base}{PATH}"))
    }
}
