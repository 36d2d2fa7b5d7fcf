//! The public Rust paths of release d5046aa, in all library crates. This file compiles only while they resolve.
//!
//! `docs/upgrade-format-1.md` lists the items that no longer exist.
#![allow(unused_imports, deprecated, reason = "the imports are the check")]

#[rustfmt::skip]
const _: () = {
    { use jepsen::check::{Anomaly, Finding, Verdict, unreadable}; }
    { use jepsen::check::availability::{HEAL, READMITTED, RECOVERY_MAX, UNMET, WARM_UP, check}; }
    { use jepsen::check::bank::check; }
    { use jepsen::check::counter::check; }
    { use jepsen::check::coverage::{Expected, check}; }
    { use jepsen::check::crashes::{ANEW, DAMAGED, ENDED, STOPPED, STOPPING, check}; }
    { use jepsen::check::digests::check; }
    { use jepsen::check::elle::check; }
    { use jepsen::check::lock::check; }
    { use jepsen::check::queue::check; }
    { use jepsen::check::selftest::{Outcome, selftest}; }
    { use jepsen::check::set::check; }
    { use jepsen::check::ttl::{ERROR_MAX_MS, check}; }
    { use jepsen::check::wgl::check; }
    { use jepsen::client::{Client, IMPOSSIBLE, PATIENCE, Reply, Trouble, words}; }
    { use jepsen::client::decode::{Reply, decode}; }
    { use jepsen::client::etcd::Etcd; }
    { use jepsen::client::seat::{Addresses, Seat, Service}; }
    { use jepsen::client::sentinel::{MASTER, PORT, master}; }
    { use jepsen::cluster::{Cluster, Disk, Mode, Options, Problem, Role, Sample, TERM_MAX, Target, lacks}; }
    { use jepsen::cluster::admin::Member; }
    { use jepsen::cluster::clock::{create, fake, lacks, library, set, set_speed}; }
    { use jepsen::cluster::disk::{Store, cut_power, lacks}; }
    { use jepsen::cluster::guard::{CPU_GROUPS, Guard, MARK, MOUNTS, mark, remains, sweep}; }
    { use jepsen::cluster::http::{Request, TOKEN, agent, ask, metric}; }
    { use jepsen::cluster::means::Means; }
    { use jepsen::cluster::network::{Conditions, Delay, Link, Network, Wires}; }
    { use jepsen::cluster::node::Node; }
    { use jepsen::cluster::server::{Identity, find}; }
    { use jepsen::cluster::trace::{Sync, Trace, lacks}; }
    { use jepsen::cluster::wal::{Tail, newest}; }
    { use jepsen::history::{Event, Format, History, Kind, Malformed, NOT_CARRIED_OUT, Operation, Process,
        Recorder, Value}; }
    { use jepsen::nemesis::{Churn, Clock, Damage, Effect, Fault, Needs, Partition, Plan, Snapshots, Step,
        Until, Who, conduct, install, kinds, listed, names, requires}; }
    { use jepsen::report::{Summary, text, write}; }
    { use jepsen::report::table::draw; }
    { use jepsen::report::tabulate::Runs; }
    { use jepsen::report::tally::{Figures, Tally}; }
    { use jepsen::run::{Config, Failure, Outcome, PATIENCE, run, setting}; }
    { use jepsen::run::account::{came_to_nothing, summary, tally}; }
    { use jepsen::run::again::{Known, judge}; }
    { use jepsen::run::clients::{Lane, Load}; }
    { use jepsen::run::command::{mode, of, path}; }
    { use jepsen::run::finals::{ask, converge, converge_within, prepare}; }
    { use jepsen::run::mutants::{MUTANTS, Mutant, Trial, control, play, summary}; }
    { use jepsen::run::soak::play; }
    { use jepsen::run::stop::on_signals; }
    { use jepsen::run::suite::{CONTROLS, Job, Line, SMOKE, blame, configure, control, play, play_while, word,
        worst}; }
    { use jepsen::tell::{aside, out}; }
    { use jepsen::workload::{Invocation, ROWS, Row, Workload, whatever}; }
    { use jepsen::workload::append::Append; }
    { use jepsen::workload::bank::{Bank, TOTAL}; }
    { use jepsen::workload::counter::Counter; }
    { use jepsen::workload::lock::Lock; }
    { use jepsen::workload::queue::Queue; }
    { use jepsen::workload::register::Register; }
    { use jepsen::workload::set::Set; }
    { use jepsen::workload::ttl::Ttl; }
    { use jepsen::workload::verify::{Verify, digest, final_digest}; }
    { use proto::Message; }
    { use proto::log::v1::{Batch, Entry, Item, Origin, Request, Watch}; }
    { use proto::node::v1::{AdminReply, AdminRequest, AppendReply, AppendRequest, Applied, ForwardReply,
        ForwardRequest, JoinReply, JoinRequest, LogEntry, LogId, Matched, Member, Membership, NodeInfo,
        NodeSet, Nothing, ReadIndexReply, ReadIndexRequest, Route, SnapshotChunk, SnapshotFile,
        SnapshotManifest, SnapshotOffer, SnapshotReply, SnapshotWant, SnapshotWants, StatusReply,
        StatusRequest, TransferReply, TransferRequest, Vote, VoteReply, VoteRequest}; }
    { use raft::{BadAddress, Checkpointer, ClusterId, Command, Committed, Consensus, ConsensusService, Dial,
        FOUNDER_MAX, Flushed, LogStore, Lost, MembershipError, Mutant, Node, NodeId, OnFault, OnStage,
        OpenError, Options, PeerOptions, Peers, Proposed, Purpose, ReadError, Role, Setup, ShardId,
        SnapshotError, Stage, StateMachine, Status, VOTERS_MAX, Wire, WriteError, founding_record, runtime,
        server, stop_the_process, unwatched}; }
    { use raft::convert::{Malformed, cluster_in, entry_in, entry_out, entry_size, log_id_in, log_id_out,
        membership_in, membership_out, required_vote, some_log_id_in, some_log_id_out, vote_in, vote_out}; }
    { use raft::log::{Directory, Disk, DiskFile, Flushed, HistogramSnapshot, LogError, LogTypes, LogWork,
        OnAppend, OnFatal, OnSync, ShardFound, ShardLog, ShardLogReader, Wal, WalOptions, WalStats}; }
    { use raft::types::{ClusterId, Command, Entry, LeaderId, LogId, Membership, Node, NodeId, Payload,
        Responder, ShardId, SnapshotMeta, StoredMembership, Types, Vote}; }
    { use resp::{Decoder, Limits, Protocol, ProtocolError, Reply, ReplyDecoder, ReplyError, Request,
        decode_replies, encode, encode_request, glob, split_arguments}; }
    { use resp::client::{Client, Timeouts}; }
    { use resp::number::{LongDouble, format_f64, format_i64, parse_f64, parse_i64, parse_u64}; }
    { use storage::{Budget, CacheStats, Checkpointer, DbStats, Digest, Digester, Encoding, Error, Fault,
        Header, Kind, Lookups, Millis, OPEN_FILES_MAX, Options, Result, SLOTS, STRING_BYTES_MAX, Savepoint,
        Shared, Stats, Store, Touched, Txn, TxnRng, View, slot_of}; }
    { use talus::admin::{Action, AdminBackend, ClusterFacts, ClusterView, Code, DigestView, Done, Limits,
        Refusal, router, serve}; }
    { use talus::admin::backend::{Action, AdminBackend, Answer, ClusterFacts, ClusterView, DigestView, Done,
        Health, MemberView, NewMember, Quorum, ReplicaDigest, Role, State}; }
    { use talus::admin::refusal::{Code, Refusal}; }
    { use talus::admin::routes::{Description, Readiness, Removal, Replacement, Transferee, guarded, open}; }
    { use talus::cli::{Failure, Node, run}; }
    { use talus::cli::startup::Started; }
    { use talus::commands::{AdminVerb, Args, Arity, Category, Command, DATABASES, Docs, Error, Group, Handler,
        Hints, KeyFlags, KeySpec, Keys, Local, Parse, Read, Result, Sample, SessionVerb, Write, all, by_id,
        find, lookup, lookup_path, names, read, resolve, run}; }
    { use talus::commands::introspection::syntax::{Argument, Kind, display, parse}; }
    { use talus::commands::verbs::{AdminVerb, ClientFact, ClientKill, ClientType, ClusterVerb, DebugVerb,
        Failover, KillFilters, ReplyMode, SessionVerb, Shutdown}; }
    { use talus::config::{Advertised, Binding, Config, Flag, Live, Loaded, Origin, Problem, RewriteError,
        SETTINGS, SetError, Setting, Sources}; }
    { use talus::config::address::{Advertised, Binding, host_and_port, join_host_port}; }
    { use talus::config::check::check; }
    { use talus::config::files::CLIENTS_MIN; }
    { use talus::config::live::{Live, SetError, Shown, show}; }
    { use talus::config::load::{Loaded, Origin, Sources, index_of}; }
    { use talus::config::problem::{Problem, nearest}; }
    { use talus::config::redis::{CONSTANTS, constant, is_without_effect, setting}; }
    { use talus::config::reference::{effective, reference}; }
    { use talus::config::rewrite::{RewriteError, rewrite, toml_value}; }
    { use talus::config::settings::{Admin, Config, Flag, Limits, Log, Node, Raft, SECTIONS, SETTINGS, Server,
        Setting, Storage}; }
    { use talus::config::source::{Assignment, Contents, Syntax, read, words}; }
    { use talus::config::value::{Level, LogFormat, Millis, Seconds,
        Bytes, Listen, Notation, OutputLimit, OutputLimits, Value, Words}; }
    { use talus::keyspace::{BatchOutcome, Current, ENTRY_VERSION, Home, Keyspace, Outcome, encode_replies,
        forgotten, replace_file}; }
    { use talus::node::{Control, DataDir, DataError, Identity, Life, fatal, run}; }
    { use talus::router::{Clock, ForwardStream, Hold, Inner, LogClock, Packer, PackerLimits, Router,
        RouterContext, RouterLimits, serve_forward, uncertain, wall_clock_ms}; }
    { use talus::server::{Blocked, Budget, Client, Clients, MemoryMarks, Pause, REDIS_VERSION, Replica, Saves,
        Server, SlowLog, bind, now, serve}; }
    { use talus::session::{Ending, Exec, Gatekeeper, LocalStep, Plan, Query, Session, bytes_of}; }
    { use talus::telemetry::{CommandMetrics, Counter, Counters, Histogram, Metrics, ReadStages, WriteStages};
        }
    { use talus::telemetry::histogram::{Histogram, Snapshot}; }
    { use talus::telemetry::logging::start; }
    { use talus::telemetry::rates::{Rates, follow}; }
    { use talus::threads::{Place, Threads}; }
};
