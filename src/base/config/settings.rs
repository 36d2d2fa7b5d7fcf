//! Every setting, each in one row: section, key, kind, default, then what else is true of it.
//!
//! The file, the environment, the command line, `CONFIG GET/SET/REWRITE`, `conf/talus.toml` and
//! `talus config show` are all read off these rows. Adding a setting = adding a row.

use super::portion::Portion;
use super::save_points::SavePoints;
use super::value::{
    Bytes, Channels, ClientCertificates, EvictionPolicy, Level, Listen, LogFormat, Millis,
    OutputLimits, Routing, Seconds, Value, Words,
};
use super::{Consistency, EventClasses};
use std::fmt;

/// One row of the table.
#[derive(Clone, Copy)]
pub struct Setting {
    /// Table of the TOML file.
    pub section: &'static str,
    /// Key in that table.
    pub key: &'static str,
    /// What it is for, in sentences.
    pub doc: &'static str,
    /// The default as the file spells it.
    pub default: &'static str,
    /// What `CONFIG GET` calls it, if Redis has it.
    pub redis_name: Option<&'static str>,
    /// The option of `talus serve`, if it has one of its own.
    pub flag: Option<Flag>,
    /// Smallest and largest number.
    pub bounds: Option<(u64, u64)>,
    /// Its default is at most one part of so many of this process's memory.
    pub memory_share: Option<u64>,
    /// The same of the disk that holds the data.
    pub disk_share: Option<u64>,
    /// Whether it may change while the node runs.
    pub is_live: bool,
    /// Whether its value is never shown.
    pub is_secret: bool,
    get: fn(&Config) -> &dyn Value,
    get_mut: fn(&mut Config) -> &mut dyn Value,
}

/// An option of the command line.
#[derive(Clone, Copy)]
pub struct Flag {
    /// Without the dashes.
    pub name: &'static str,
    /// What help puts in the place of its value: what kind of thing it is.
    pub value: &'static str,
}

impl Setting {
    const fn redis(mut self, name: &'static str) -> Self {
        self.redis_name = Some(name);
        self
    }

    const fn flag(mut self, name: &'static str, value: &'static str) -> Self {
        self.flag = Some(Flag { name, value });
        self
    }

    const fn within(mut self, min: u64, max: u64) -> Self {
        self.bounds = Some((min, max));
        self
    }

    const fn share(mut self, parts: u64) -> Self {
        self.memory_share = Some(parts);
        self
    }

    const fn of_disk(mut self, parts: u64) -> Self {
        self.disk_share = Some(parts);
        self
    }

    const fn live(mut self) -> Self {
        self.is_live = true;
        self
    }

    const fn secret(mut self) -> Self {
        self.is_secret = true;
        self
    }

    /// `section.key`.
    pub fn path(&self) -> String {
        format!("{}.{}", self.section, self.key)
    }

    /// Name of the environment variable.
    pub fn variable(&self) -> String {
        format!("TALUS_{}__{}", self.section, self.key).to_ascii_uppercase()
    }

    /// What `CONFIG GET` calls it: Redis's name, or the path.
    pub fn config_name(&self) -> String {
        self.redis_name.map_or_else(|| self.path(), String::from)
    }

    /// Its value in `config`.
    pub fn value<'a>(&self, config: &'a Config) -> &'a dyn Value {
        (self.get)(config)
    }

    /// Its value for people: hidden if it is a secret.
    pub fn shown(&self, config: &Config) -> String {
        let text = self.value(config).text();
        if self.is_secret && !text.is_empty() { "(hidden)".into() } else { text }
    }

    /// Reads `text` into `config`; on an error nothing has changed.
    pub fn assign(&self, config: &mut Config, text: &str) -> Result<(), String> {
        if let Ok(number) = text.parse::<i128>() {
            self.check_bounds(number)?;
        }
        let before = self.value(config).text();
        let value = (self.get_mut)(config);
        value.assign(text)?;
        let checked = value.number().map_or(Ok(()), |number| self.check_bounds(number.into()));
        if checked.is_err() {
            value.assign(&before).expect("a value reads what it printed");
        }
        checked
    }

    fn check_bounds(&self, number: i128) -> Result<(), String> {
        match self.bounds {
            Some((min, max)) if !(i128::from(min)..=i128::from(max)).contains(&number) => {
                Err(format!("argument must be between {min} and {max} inclusive"))
            }
            _ => Ok(()),
        }
    }
}

macro_rules! settings {
    ($($(#[doc = $about:literal])* $section:ident: $name:ident {
        $($(#[doc = $doc:literal])* $key:ident: $kind:ty = $default:literal $(. $fact:ident ( $($arg:expr),* ))* ;)*
    })*) => {
        /// What a node runs with.
        #[derive(Clone, PartialEq, Eq)]
        pub struct Config { $($(#[doc = $about])* pub $section: $name),* }

        $($(#[doc = $about])*
        #[derive(Clone, Default, PartialEq, Eq)]
        pub struct $name { $($(#[doc = $doc])* pub $key: $kind),* })*

        impl Default for Config {
            fn default() -> Self {
                let mut config = Config { $($section: $name::default()),* };
                for setting in SETTINGS {
                    setting.assign(&mut config, setting.default).expect("a default is within bounds");
                }
                config
            }
        }

        /// The sections and what they are about, in the order of the file.
        pub const SECTIONS: &[(&str, &str)] =
            &[$((stringify!($section), concat!($($about, "\n"),*))),*];

        /// All settings, in the order of the file.
        pub const SETTINGS: &[Setting] = &[$($(Setting {
            section: stringify!($section),
            key: stringify!($key),
            doc: concat!($($doc, "\n"),*),
            default: $default,
            redis_name: None,
            flag: None,
            bounds: None,
            memory_share: None,
            disk_share: None,
            is_live: false,
            is_secret: false,
            get: |config| &config.$section.$key,
            get_mut: |config| &mut config.$section.$key,
        }$(.$fact($($arg),*))*),*),*];
    };
}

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
    /// Redis clients: where they are served and how much each may use.
    server: Server {
        /// Addresses to listen on. Other machines reach the node only if an address of theirs is
        /// here. A leading `-` means: no matter if this machine does not have the address.
        bind: Words = "127.0.0.1 -::1" .redis("bind").flag("bind", "ADDRESS...");
        /// Port for Redis clients. Other nodes are served 10000 above, HTTP 15000 above, by default.
        /// 0 is none: then `tls.port` takes its place.
        port: u16 = "6379" .redis("port").flag("port", "PORT").within(0, 65535);
        /// What a node that does not lead does with a request for keys. `forward`: it serves it, so
        /// any client may use any node. `redirect`: it answers `-MOVED` as a node of Redis Cluster
        /// does, which only clients of clusters understand. The same on all nodes, please.
        routing: Routing = "forward" .redis("cluster-enabled");
        /// The name under which clients of Sentinel ask for the master. The same on all nodes, please.
        sentinel_name: String = "mymaster";
        /// A port that is a Sentinel and serves no data, usually 26379; 0 is none. Sentinel's
        /// questions are answered at `port` in any case. It speaks TLS if it names ports of TLS.
        sentinel_port: u16 = "0";
        /// Connections the kernel may hold before they are accepted.
        backlog: u32 = "511" .redis("tcp-backlog").within(1, 65535);
        /// Connections at a time; more are told so and closed. Lowered at the start if the hard
        /// limit of open files (`ulimit -Hn`) allows no more.
        clients_max: u32 = "10000" .redis("maxclients").within(1, 1_000_000).live();
        /// Idle clients are disconnected after this; 0 is never.
        idle_timeout_s: Seconds = "0" .redis("timeout").within(0, 2_147_483_647).live();
        /// Idle connections are probed after this, so that dead clients are noticed; 0 is never.
        keepalive_s: Seconds = "300" .redis("tcp-keepalive").within(0, 2_147_483_647).live();
        /// The longest argument of a request, and with it the longest string value.
        bulk_bytes_max: Bytes = "512mb" .redis("proto-max-bulk-len").within(MB, 512 * MB).share(16).live();
        /// What a client may have sent that is not yet executed; above, it is disconnected.
        query_buffer_bytes_max: Bytes = "1gb" .redis("client-query-buffer-limit").within(MB, 1024 * GB).share(8).live();
        /// Replies that may wait unsent, by class of clients: hard limit, soft limit and for how
        /// many seconds the soft one may be exceeded; 0 is no limit. A client above is disconnected.
        /// That of `pubsub` is for messages of channels.
        output_limits: OutputLimits = "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60" .redis("client-output-buffer-limit").live();
        /// Which changes of keys are published to the subscribers at this node, whichever node
        /// made them, in Redis's letters: `KEA` is nearly all, empty is none.
        keyspace_events: EventClasses = "" .redis("notify-keyspace-events").live();
        /// The read level of a new connection: linearizable, lease, session, `bounded MILLISECONDS` or
        /// stale. Any but the first gives something up for speed; /docs/clients.html says what.
        read_consistency: Consistency = "linearizable" .live();
        /// Databases for SELECT. Equal on all nodes.
        databases: u32 = "16" .redis("databases").within(1, 16384);
        /// Password of the default user at this node, while ACL has given it none for all nodes;
        /// empty is none.
        password: String = "" .redis("requirepass").secret().live();
        /// Without a password, refuse clients that do not come over a loopback address. Refuse nodes
        /// without TLS unless they are on this machine or on that of a member.
        protected_mode: bool = "true" .redis("protected-mode").live();
        /// File of users in Redis's format, for ACL LOAD and ACL SAVE; empty is none. At the start its
        /// users are taken over only by a cluster that never had any: the log keeps them.
        acl_file: String = "" .redis("aclfile");
        /// Channels of users that are made at this node: resetchannels (none) or allchannels.
        acl_channels: Channels = "resetchannels" .redis("acl-pubsub-default").live();
        /// Threads that serve connections; 0 is one for every two cores, at least one: consensus,
        /// the log and the data have threads of their own. A single one does it together with the
        /// one of consensus while this node votes alone, unless it has shards and many clients.
        io_threads: u32 = "0" .redis("io-threads").within(0, 128);
    }
    /// This node: its files, its name, the cluster it belongs to.
    node: Node {
        /// Directory of everything the node keeps. One node, one directory.
        data_dir: String = "./data" .redis("dir").flag("data-dir", "DIR");
        /// HOST or HOST:PORT under which clients and other nodes reach this node. Empty: the
        /// address it listens on, or this machine's own if it listens on all.
        advertise: String = "" .flag("advertise", "HOST[:PORT]");
        /// Name of the cluster a first node founds. For people; clusters differ by their id.
        cluster_name: String = "default" .flag("cluster-name", "NAME");
        /// Members (HOST:PORT of any of them) of the cluster to join. Empty: an empty directory
        /// founds a cluster of its own. A member looks there for others that have moved.
        join: Words = "" .flag("join", "HOST:PORT...");
        /// For nodes that are all started alike: `node.join` names all, as each advertises itself. The
        /// first founds the cluster when all others say that they are empty, too. An empty node takes
        /// the place of the member at its address; one that was removed joins anew at its next start.
        unattended: bool = "false" .flag("unattended", "BOOL");
        /// Password for the nodes that this one joins or follows, if they ask for one. Empty:
        /// `server.password`, which is right where all nodes have the same.
        peer_password: String = "" .redis("masterauth").secret().live();
        /// The user of that password, who needs `+talus|members`. Empty: the default user.
        peer_user: String = "" .redis("masteruser").secret().live();
        /// Join as a replica: a learner for good, which never votes.
        replica: bool = "false" .flag("replica", "BOOL");
        /// Of the voters that could follow a leader, one with the lowest number does. One with 0
        /// leads only while no other can, as when it alone has the end of the log.
        priority: u32 = "100" .redis("replica-priority").within(0, 2_147_483_647).live();
    }
    /// HTTP: health, metrics, membership.
    admin: Admin {
        /// `auto` (loopback, 15000 above the port for Redis clients), `off`, or IP:PORT.
        listen: Listen = "auto" .flag("http", "IP:PORT");
        /// If set, /metrics and requests below /v1 carry it as `Authorization: Bearer …`, or else a user
        /// and password. Empty: from other machines they need a user, from this one nothing.
        token: String = "" .secret();
        /// A request is given up after this. Changes of membership wait for data to be copied,
        /// and go on by themselves when the request has been given up.
        request_timeout_ms: Millis = "60000" .within(100, 3_600_000);
        /// Connections at a time; more wait to be accepted.
        connections_max: u32 = "128" .within(1, 65535);
    }
    /// Consensus. The same on all nodes, please.
    raft: Raft {
        /// Port for other nodes; 0 is 10000 above the port for Redis clients.
        port: u16 = "0" .flag("raft-port", "PORT");
        /// File with the cluster's secret: a line of at least 16 random characters, and a second one
        /// while it is being replaced. With it nodes speak TLS, and let in only who has it too, or a
        /// certificate under `tls.cluster`. The file is read again when it changes.
        secret_file: String = "" .flag("secret-file", "FILE");
        /// While a running cluster gets a secret or `tls.cluster`, node by node: go on talking to
        /// nodes that have neither, as if this one had neither.
        allow_plain: bool = "false";
        /// An idle leader is heard from this often. Longer than the slowest fsync of a follower.
        heartbeat_ms: Millis = "100" .within(10, 60_000);
        /// A follower that hears nothing for `election_timeout_max_ms`, plus a random time between
        /// both bounds, stands for election; without that random time if the leader's process is gone.
        /// Reads at the level `lease` rely on it that no member has less here than the leader.
        election_timeout_min_ms: Millis = "400" .within(50, 300_000);
        /// See `election_timeout_min_ms`.
        election_timeout_max_ms: Millis = "800" .within(100, 600_000);
        /// Waiting writes travel to the leader, and into one log entry, up to this many bytes at a
        /// time.
        batch_bytes_max: Bytes = "1mb" .within(4 * KB, 64 * MB);
        /// A single write larger than this is refused, whatever `server.bulk_bytes_max` lets in.
        entry_bytes_max: Bytes = "64mb" .within(MB, ENTRY_BYTES_MAX).share(32);
        /// Log entries proposed and not yet applied, at a time.
        inflight_entries_max: u32 = "16" .within(1, 4096);
        /// Batches of this node's writes that are not yet answered by the leader, at a time.
        inflight_batches_max: u32 = "4" .within(1, 255);
        /// A write not applied within this is answered with `-UNCERTAIN`.
        write_timeout_ms: Millis = "5000" .within(100, 600_000);
        /// Writes are answered with `-NOREPLICAS` while fewer other members than this, voters or not,
        /// have answered the leader lately. They need a quorum in any case.
        replicas_min: u32 = "0" .redis("min-replicas-to-write").within(0, 2_147_483_647).live();
        /// How long ago that may be; 0 turns `replicas_min` off.
        replica_silence_max_s: Seconds = "10" .redis("min-replicas-max-lag").within(0, 2_147_483_647).live();
        /// A read not confirmed by a quorum within this is answered with `-CLUSTERDOWN`.
        read_timeout_ms: Millis = "3000" .within(100, 600_000);
        /// Reads that wait to be confirmed, at a time; more are answered with `-BUSY`.
        reads_max: u32 = "65536" .within(1, 16_777_216);
        /// Size of one file of the log. Files are zeroed ahead, so that an fsync does not wait for
        /// the file system's own journal, and used again. A start reads them one by one into memory.
        log_segment_bytes: Bytes = "64mb" .within(MB, 4 * GB).share(8).of_disk(128);
        /// The newest entries stay readable in memory up to this size.
        log_cache_bytes: Bytes = "64mb" .within(64 * KB, 64 * GB).share(16);
        /// A snapshot is taken when the log has grown by this much …
        snapshot_log_bytes: Bytes = "512mb" .within(MB, 1024 * GB).share(2).of_disk(16);
        /// … and, if it has grown at all, this often.
        snapshot_interval_s: Seconds = "3600" .within(1, 31_536_000);
        /// More snapshots: pairs of seconds and changes of keys, both since the last save. Writes are
        /// durable without them.
        snapshot_points: SavePoints = "" .redis("save").live();
        /// Log kept behind a snapshot for members that were away. For one that is slow, or is being
        /// sent a snapshot, up to four times as much is kept; beyond that it needs a newer snapshot.
        /// The place of each entry is in memory: of small entries that is up to a fifth of the log.
        log_keep_bytes: Bytes = "256mb" .redis("repl-backlog-size").within(MB, 1024 * GB).share(4).of_disk(32).live();
        /// A snapshot is sent no faster than this per second; 0 is no limit.
        snapshot_bytes_per_s: Bytes = "0";
        /// Threads for the consensus of all shards, and for the traffic between nodes; 0 is one for every four cores, at
        /// least one.
        threads: u32 = "0" .within(0, 128);
        /// How far a learner may be behind, in log entries, when it becomes a voter.
        catch_up_entries_max: u64 = "1024" .within(1, 1_000_000_000);
        /// How long a promotion waits for the learner to catch up.
        catch_up_timeout_ms: Millis = "60000" .within(100, 3_600_000);
        /// How long a change of membership may take to be committed.
        change_timeout_ms: Millis = "10000" .within(100, 600_000);
        /// How long a transfer of leadership may take. Writes wait meanwhile.
        transfer_timeout_ms: Millis = "5000" .within(100, 60_000);
        /// The leader compares all data of all replicas once in this time, a few slots at a time, and
        /// takes one out of service that differs from the majority; 0 is never.
        verify_interval_s: Seconds = "86400" .within(0, 31_536_000).live();
    }
    /// Encryption, and certificates; `talus tls init` makes some. Files are in PEM, and are read again
    /// when they change: connections that are open stay.
    tls: Tls {
        /// Port for Redis clients that speak TLS; 0 is none.
        port: u16 = "0" .redis("tls-port").flag("tls-port", "PORT");
        /// This node's certificate, followed by those between it and the CA.
        cert_file: String = "" .redis("tls-cert-file").live();
        /// Its private key, without a passphrase.
        key_file: String = "" .redis("tls-key-file").live();
        /// The CAs whose certificates of clients and nodes are believed.
        ca_cert_file: String = "" .redis("tls-ca-cert-file").live();
        /// Whether Redis clients need a certificate: yes, optional or no.
        auth_clients: ClientCertificates = "yes" .redis("tls-auth-clients").live();
        /// Nodes speak TLS, and let in whoever has a certificate of the CA that is good for a server,
        /// under whichever name. So it takes a CA of the cluster's own; with another, use a secret.
        cluster: bool = "false" .redis("tls-cluster");
        /// The addresses of `node.join` and REPLICAOF are ports of TLS, and this node names its own
        /// `tls.port` to members and clients. Needed on all members where `server.port` is 0.
        replication: bool = "false" .redis("tls-replication");
        /// HTTP is served over TLS only. Its clients need no certificate.
        http: bool = "false";
    }
    /// The keyspace on disk and in memory.
    storage: Storage {
        /// Memory for data: rows ready to be answered, blocks of files, write buffers. Divided by
        /// the store, and taken only as it is needed. 0 is a quarter of what this machine has, or of
        /// the tightest limit of a control group that this process is in; otherwise at least 32mb.
        memory_bytes: Bytes = "0" .within(0, 64 * 1024 * GB);
        /// Changes are in the log at once; the disk store gets them in bulk, no later than this.
        /// Shards that have closed their files take turns, and may be later.
        drain_after_ms: Millis = "5000" .within(10, 60_000);
        /// Size of one write buffer of the disk store, which becomes one file. Many shards have smaller ones.
        memtable_bytes: Bytes = "32mb" .within(MB, 4 * GB);
        /// Strings up to this length are kept with their key, longer ones in chunks.
        inline_bytes_max: Bytes = "64kb" .within(64, storage::INLINE_BYTES_MAX);
        /// Keys past their deadline are looked for this often …
        sweep_interval_ms: Millis = "100" .within(10, 60_000).live();
        /// … and this many removed at a time.
        sweep_keys_max: u32 = "1000" .within(1, 100_000).live();
        /// Size of the table, 8 bytes an entry, that tells when and how often keys were used. Keys
        /// that share an entry seem less idle than they are. A table beyond the processor's cache
        /// costs each command a read from memory.
        usage_keys: u32 = "65536" .within(1, 1 << 28);
        /// Size of the data on the leader's disk, without log and snapshots; 0 is any. Above, writes
        /// that may add to it are answered with `-OOM`. With an `eviction_policy`, keys are deleted
        /// for good instead, and `-OOM` comes at twice the size. Set it alike on all nodes.
        data_bytes_max: Bytes = "0" .redis("maxmemory").live();
        /// A disk is full when less is free, in bytes or as a percentage of it, beyond what flushes and
        /// compactions need. Unless a majority of the voters has room, writes that may add to the data
        /// are answered with `-MISCONF`; deletions and reads go on.
        disk_free_min: Portion = "512mb" .of_disk(10).live();
        /// Size of a file that is given up when others have filled the disk, so that the node can still
        /// start and delete; 0 is none.
        disk_reserve_bytes: Bytes = "256mb" .of_disk(8);
        /// A file to which SAVE and BGSAVE also write all data as RDB, outside of the data directory;
        /// empty is none. Nothing ever reads it: it is for scripts that expect Redis's dump.rdb.
        rdb_file: String = "";
        /// For caches: while all databases together have more keys than this, the leader deletes
        /// some for good, by `eviction_policy`. 0 is never. Set both alike on all nodes.
        evict_above_keys: u64 = "0" .live();
        /// noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu,
        /// volatile-random or volatile-ttl, as in Redis.
        eviction_policy: EvictionPolicy = "noeviction" .redis("maxmemory-policy").live();
    }
    /// Several Raft groups, each with a range of the slots; `talus cluster split` and `balance` are the
    /// way by hand. The same on all nodes, please.
    shards: Shards {
        /// A cluster that has never been split is split into so many. That cannot be undone, and from
        /// then on a transaction or a script has to stay within one shard.
        count: u32 = "1" .within(1, 1024).flag("shards", "COUNT");
        /// So many nodes have a replica of a shard that votes, if there are as many.
        voters: u32 = "3" .within(1, 7).live();
        /// A shard that has grown above this is split in the middle; 0 is never.
        split_bytes: Bytes = "0" .live();
        /// Whether replicas are moved unasked until the nodes have about as much, as when one has joined.
        balance: bool = "false" .live();
        /// A replica that moves, or has fallen far behind, gets its data no faster than this per second; 0 is no limit.
        /// `raft.snapshot_bytes_per_s` holds, too.
        move_bytes_per_s: Bytes = "32mb" .live();
        /// Whether the commands of a pipeline take effect in their order even if they are of different shards. Then each
        /// waits for the one before, unless both are of one slot. Otherwise shards work on their parts at the same time.
        keep_order: bool = "false" .live();
        /// A replica that has not needed its files for so long, or at most twice that, closes them and frees half a megabyte.
        /// The next request that needs them takes some milliseconds longer. 0 keeps all open.
        suspend_after_ms: Millis = "30000" .live();
    }

    /// Backups, and the archive of the log; `talus backup` takes, schedules and restores them. The same on
    /// all nodes, please.
    backup: Backup {
        /// Where they go: a directory that all nodes share, or s3://BUCKET/PATH, gs://… or az://…, with
        /// credentials in the environment. From the first backup on, the log is archived there, too.
        location: String = "" .flag("backup-location", "LOCATION");
        /// File with at least 32 random characters, by which all of it is encrypted; empty is none.
        /// Nothing can be restored without it. Another key needs another location.
        key_file: String = "" .flag("backup-key-file", "FILE");
        /// A backup is written, and read to be verified, no faster than this per second; 0 is no limit.
        bytes_per_s: Bytes = "64mb" .live();
        /// So many verified backups are kept, and the log from the oldest of them on.
        keep: u32 = "7" .within(1, 10_000).live();
        /// Where a backup is restored to be verified, which takes as much room as the data. Empty: in
        /// the data directory.
        verify_dir: String = "";
    }
    /// What all clients together may use.
    limits: Limits {
        /// Bytes of requests that wait to be executed. Above, new ones are answered with `-BUSY`.
        pending_bytes_max: Bytes = "256mb" .within(MB, 64 * GB).share(16);
        /// Bytes of requests that are arriving, of queues of MULTI, and of replies that clients have
        /// yet to take; the first 256kb of each client are not counted. Above, who wants more waits,
        /// and after a while is answered with `-BUSY`.
        clients_bytes_max: Bytes = "512mb" .within(MB, 1024 * GB).share(8).live();
        /// A lower limit for the same, in bytes or as a percentage of `storage.data_bytes_max`; 0 is none.
        clients_portion: Portion = "0" .redis("maxmemory-clients").live();
        /// Bytes of messages of PUBLISH that wait to be sent to another node. Above, the subscribers there
        /// miss new ones.
        messages_bytes_max: Bytes = "32mb" .within(MB, 512 * MB).share(64);
        /// Keys that clients of this node have read under CLIENT TRACKING; 0 is any number. Above,
        /// clients are told to drop some from their caches …
        tracked_keys_max: u64 = "1000000" .redis("tracking-table-max-keys").live();
        /// … and also when remembering them takes more memory than this.
        tracked_bytes_max: Bytes = "128mb" .within(MB, 64 * GB).share(64).live();
        /// What one write or transaction may cost when it is applied, for which all others wait: in
        /// steps of about a nanosecond, of which each byte that it writes takes one. One that takes
        /// more fails as a whole. It also limits SORT_RO, and reads by scripts, of JSON and of filters.
        request_steps_max: u64 = "1000000000" .within(1_000_000, 1_000_000_000_000).share(8);
        /// While a script that only reads has run for longer, its node answers BUSY as Redis does,
        /// until SCRIPT KILL or 60 times the steps above. With 0 all others are served meanwhile.
        script_busy_ms: Millis = "0" .redis("busy-reply-threshold").live();
        /// Where the data is larger than the memory for it: how many keys or pages of collections
        /// one write or transaction may be expected to read from the disk. So many take all of
        /// its steps. The default is two seconds of a disk that needs 0.1 ms for each.
        request_disk_reads_max: u64 = "20000" .within(1000, 1_000_000_000).live();
    }
    /// The log for people.
    log: Log {
        /// error, warn, info, debug or trace. Values and passwords are not logged at any level.
        level: Level = "info" .redis("loglevel").flag("log-level", "LEVEL").live();
        /// File that it is appended to; empty is standard error. SIGHUP opens it again, for rotation.
        file: String = "" .redis("logfile").flag("log-file", "FILE");
        /// text, json, or auto: text on a terminal, JSON elsewhere.
        format: LogFormat = "auto" .flag("log-format", "FORMAT");
        /// Requests that took longer than this to execute are kept for SLOWLOG; -1 keeps none.
        slower_than_us: i64 = "10000" .redis("slowlog-log-slower-than").live();
        /// How many of them are kept.
        slow_entries_max: u32 = "128" .redis("slowlog-max-len").within(0, 100_000).live();
        /// How many denied requests and logins are kept for ACL LOG.
        denials_max: u32 = "128" .redis("acllog-max-len").within(0, 10_000).live();
        /// Requests, and stages of writes, that took at least this long are kept for LATENCY; 0 keeps none.
        spike_threshold_ms: Millis = "0" .redis("latency-monitor-threshold").live();
    }
    /// Traces of requests, for OpenTelemetry. Set the endpoint on all nodes.
    trace: Trace {
        /// The collector's URL for OTLP over HTTP, such as `http://localhost:4318`; empty: nothing is traced.
        endpoint: String = "";
        /// One request in so many is traced; those of a pipeline that are carried out together count as one.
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
