//! The public Rust paths of the released `talus` crate. This file compiles only while all of them resolve.
//!
//! When an item moves, re-export it from its old path. Each list has its own scope because names repeat.
#![allow(unused_imports, deprecated, reason = "the imports are the check")]

#[rustfmt::skip]
const _: () = {
    { use talus::admin::{Action, AdminBackend, ClusterFacts, ClusterView, Code, DigestView, Done, Limits,
        Preflight, Refusal, router, serve}; }
    { use talus::admin::alerts::{Finding, Grade, backups, judge, of}; }
    { use talus::admin::backend::{Action, AdminBackend, Answer, ClusterFacts, ClusterView, Done, Health, Load,
        Login, MemberView, NewMember, Quorum, Reader, Right, Role, State, held_up_by, open_members}; }
    { use talus::admin::backup::{BackupView, Interval}; }
    { use talus::admin::commands::{Batch, PATH, Replies, json}; }
    { use talus::admin::data::{Form, LOG_INDEX, Places, changes, export, routes}; }
    { use talus::admin::digest::{DigestView, ReplicaDigest, ShardDigests}; }
    { use talus::admin::migration::{Cutover, Order, Source, Status}; }
    { use talus::admin::refusal::{Code, Refusal}; }
    { use talus::admin::routes::{Description, Force, Readiness, Recovery, Replacement, Slots, Transferee,
        guarded, guarded_for_readers, open}; }
    { use talus::admin::shards::{Move, Reshard, ShardView, ShardsView, Split}; }
    { use talus::admin::stats::{BigKey, Event, EventKind, HotKey, Latency, LevelStats, LogStats, MemberStats,
        Missing, NodeStats, Since, Stats, StorageStats, Times, Topology}; }
    { use talus::backup::{ARCHIVED_WITHIN, Archive, Backup, BackupId, Check, Checkpoint, Draft, Error, Gap,
        Hold, Job, Known, Location, Meter, Part, Phase, Plan, Repository, Restored, Result, SEGMENT_BYTES,
        Schedule, Span, State, Target, Task, time_text}; }
    { use talus::book::{CommandLine, INDEX, files, routes}; }
    { use talus::cli::{Failure, Node, command, data_failure, run}; }
    { use talus::cli::startup::Started; }
    { use talus::clients::{Client, Clients, Login, Mailbox, Position, RedisReplica, TrackingMode}; }
    { use talus::clock::{LogClock, now, unix_micros, unix_seconds, wall_clock_ms}; }
    { use talus::commands::{AdminVerb, Args, Arity, Block, Category, Command, DATABASES, Docs, Error, Event,
        FEATURE_LEVEL, Group, Handler, Hints, KeyFlags, KeySpec, Keys, Local, MIGRATION_LEVEL, Merge,
        Migration, Module, Parse, PikaVerb, REDIS_VERSION, Reach, Read, Result, SESSIONS_LEVEL, SHARDS_LEVEL,
        Sample, SessionVerb, Wait, Want, Write, all, attempt, by_id, events, export, extend, feature_level,
        find, give_in_transaction, is_nothing, keys_of, likely_key, lookup, lookup_path, lookups, names,
        needs_one_shard, read, read_in_transaction, resolve, resolve_at, run, selects}; }
    { use talus::commands::acl::{AclVerb, Caller, Change, Context, Credentials, DEFAULT_USER, Defaults,
        Denial, User, Users}; }
    { use talus::commands::acl::file::{BYTES_MAX, parse, print}; }
    { use talus::commands::effects::{Entry, Page, Recorder, Watch}; }
    { use talus::commands::introspection::syntax::{Argument, Kind, display, parse}; }
    { use talus::commands::restrictions::{admit_all, disk_full}; }
    { use talus::commands::scripting::{Control, Kind, LIBRARY_ROWS, LogNeed, Usage, changes_no_data, is_query,
        log_need, stats}; }
    { use talus::commands::verbs::{AdminVerb, ClientFact, ClientKill, ClientType, ClusterVerb, DebugVerb,
        Failover, KillFilters, PositionVerb, PubSubVerb, Question, ReplicaOption, ReplyMode, SentinelVerb,
        SessionVerb, Shutdown, SlotChoice, Subscription, SyncFrom, Topic, TrackingOptions, TrackingVerb}; }
    { use talus::config::{Advertised, Binding, Config, Consistency, Disk, EventClasses, Flag, Live, Loaded,
        Memory, Origin, Problem, RewriteError, SETTINGS, SetError, Setting, Sources, matching}; }
    { use talus::config::address::{Advertised, Binding, HTTP_ABOVE, RPC_ABOVE, host_and_port,
        join_host_port}; }
    { use talus::config::check::check; }
    { use talus::config::files::{CLIENTS_MIN, HANDSHAKES_MAX, provide_for_stores, provide_store_files}; }
    { use talus::config::live::{Live, SetError, Shown, matching, show}; }
    { use talus::config::load::{Loaded, Origin, Sources, index_of}; }
    { use talus::config::problem::{Problem, nearest}; }
    { use talus::config::redis::{ALIASES, CONSTANTS, constant, directive, is_without_effect, setting}; }
    { use talus::config::reference::{effective, reference}; }
    { use talus::config::rewrite::{RewriteError, rewrite, toml_value}; }
    { use talus::config::settings::{Admin, Backup, Config, Flag, Limits, Log, Node, Raft, SECTIONS, SETTINGS,
        Server, Setting, Shards, Storage, Tls, Trace}; }
    { use talus::config::source::{Assignment, Contents, Syntax, read, words}; }
    { use talus::config::value::{Bytes, Channels, ClientCertificates, EvictionPolicy, Level, Listen,
        LogFormat, Millis, Notation, OutputLimit, OutputLimits, Routing, Seconds, Value, Words}; }
    { use talus::fault::fatal; }
    { use talus::identity::{Birth, DataDir, DataError, Identity, Life, Listed, Marks, RESERVE, Roster,
        Seed}; }
    { use talus::keyspace::{Attempt, BatchOutcome, Current, Home, Keyspace, Observer, Outcome, encode_replies,
        forgotten, last_incarnation, read_item, watches_hold}; }
    { use talus::keyspace::founding::copy; }
    { use talus::keyspace::level::{check, entry}; }
    { use talus::keyspace::placement::{answer_part, check, check_address, check_whole, is_plainly_in,
        one_slot, one_slot_of, reach}; }
    { use talus::keyspace::shard::{Common, for_each_note, generation, note, note_in, settle}; }
    { use talus::keyspace::split::{entry, slot_in}; }
    { use talus::keyspace::users::{SERVER, change_request, is_outdated, own_item}; }
    { use talus::node::{rules, run}; }
    { use talus::router::{Awaited, Broadcast, ForwardStream, Hold, Inner, Packer, PackerLimits, Rounds,
        Router, RouterContext, RouterLimits, serve_forward, uncertain}; }
    { use talus::server::{Allocator, Barred, Blocked, Budget, Control, Export, FeedError, FirstUsers, Guest,
        LongWork, MemoryMarks, MonitorStream, Observers, Pause, PubSub, Pushes, Replica, Request,
        RunningScripts, Saves, Server, Shards, SlowLog, announce_changes, bind, export,
        follow_members_for_monitors, invalidate_while_cut_off, metric_catalog, poll_changes, publish_events,
        reload_settings, save_at_points, serve, serve_monitor, serve_tls, sweep_regularly,
        update_restrictions, watch_big_keys, watch_restrictions, watch_users, watch_waiters}; }
    { use talus::server::shards::{ChangesStream, Jobs, Route, Routers, Shards, listen_regularly,
        serve_changes, serve_read}; }
    { use talus::server::shards::map::{Map, Move, PLAN, Plan, Row}; }
    { use talus::server::shards::survey::{Held, Seen}; }
    { use talus::session::{Door, Ending, Exec, Finished, Gatekeeper, LocalStep, Plan, Query, Session,
        bytes_of}; }
    { use talus::telemetry::{CommandMetrics, Counter, Counters, Family, Histogram, Metrics, ReadStages,
        Series, WriteStages, render, shown}; }
    { use talus::telemetry::big_keys::{Big, BigKeys}; }
    { use talus::telemetry::histogram::{Histogram, Snapshot}; }
    { use talus::telemetry::history::{Event, EventKind, History, Topology}; }
    { use talus::telemetry::hot_keys::{Countdown, Hot, HotKeys}; }
    { use talus::telemetry::logging::start; }
    { use talus::telemetry::rates::{Rates, follow}; }
    { use talus::telemetry::spikes::{Event, History, Spike, Spikes}; }
    { use talus::telemetry::traces::{Ids, Parent, Span, Tracer}; }
    { use talus::threads::{MANY_CLIENTS, Place, Threads, count}; }
    { use talus::tls::{Accepted, Authority, Holder, Issued, Tls, accept, certificates, connect, explained,
        is_refusal, provider, refusal}; }
    { use talus::tls::flaws::{Flaw, of}; }
};

// The length of a released array is part of its type.
const _: [storage::Kind; 9] = storage::Kind::ALL;
const _: [talus::commands::Category; 24] = talus::commands::Category::ALL;
