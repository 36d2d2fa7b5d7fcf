//! What clients ask of the node or the cluster rather than of the data.
//!
//! One file a subject. Each reads the node's state once, and answers from that; only what
//! changes something on all nodes goes through the log. What Redis has and this server has not is answered with the
//! truth, which is mostly zero or nothing, so that tools keep working.
//!
//! Invariants
//! * Consensus is looked at through [`place::Place`], so that one answer shows one state.
//! * Nothing here blocks a thread: what takes long runs elsewhere, what waits has a limit or ends
//!   with its connection.
//! * A fault of the store stops the node; it is never an answer.

mod acl;
mod acl_file;
mod blocked;
mod clients;
mod cluster;
mod config;
mod debug;
mod hotkeys;
mod info;
mod latency;
mod masters;
mod members;
mod memory;
mod migrate;
mod persistence;
mod pika;
mod place;
pub(super) mod process;
mod pubsub;
mod replication;
mod scripts;
mod seeding;
mod sentinel;
mod slowlog;
mod store;
mod time;
mod wait;

use std::sync::Arc;

use resp::{Reply, ReplyError};

use super::{Client, Server, monitor, tracking};
use crate::export::{feed, redis_replicas};
use crate::read::consistency;
use crate::session::{Door, Gatekeeper};
use talus_commands::verbs::{AdminVerb, LogKind::Slow, LogVerb};

pub use blocked::{Blocked, Unblock, Waiting, unblocked};
pub use config::reload_settings;
pub(crate) use hotkeys::{Cost, KeyProfiler};
pub(crate) use masters::{is_scoped, scope_of};
pub use memory::{Allocator, MemoryMarks};
pub use persistence::{Saves, save_at_points};
pub use scripts::RunningScripts;
pub use seeding::FirstUsers;
pub use sentinel::announce_changes;
pub(crate) use slowlog::SizeLogs;
pub use slowlog::{SlowLog, redacted};

/// Carries out what `client` asks of the node.
pub async fn carry_out(server: &Arc<Server>, client: &Arc<Client>, verb: AdminVerb) -> Reply {
    use AdminVerb as Verb;
    match verb {
        Verb::Time => time::time(),
        Verb::Info { sections } => info::info(server, client, &sections).await,
        Verb::ConfigGet(patterns) => config::get(server, &patterns),
        Verb::ConfigSet(pairs) => config::set(server, &pairs).await,
        Verb::ConfigRewrite => config::rewrite(server).await,
        Verb::ConfigResetStat => config::reset_stat(server),
        Verb::ClientList { kind, ids, filters } => {
            clients::list(server, client, kind, &ids, &filters).into()
        }
        Verb::ClientKill(whom) => clients::kill(server, client, &whom),
        Verb::ClientPause { timeout_ms, all } => clients::pause(server, timeout_ms, all),
        Verb::ClientUnpause => clients::unpause(server).await,
        Verb::ClientUnblock { id, error } => clients::unblock(server, id, error),
        Verb::Acl(verb) => acl::acl(server, client, verb).await.into(),
        Verb::Tracking(verb) => tracking::carry_out(server, client, verb).await,
        Verb::Position(verb) => consistency::carry_out(server, client, verb).await.into(),
        Verb::Monitor => monitor::monitor(server, client).await,
        Verb::Debug(verb) => debug::debug(server, client, verb).await,
        Verb::Migrate(migration) => migrate::migrate(server, client, &migration).await.into(),
        Verb::Role if server.door(client) == Door::Sentinel => sentinel::role(server),
        Verb::Role => replication::role(server),
        Verb::ReplicaOf { host, port } => replication::replica_of(server, host, port).await,
        Verb::ReplicaOfNoOne => replication::replica_of_no_one(server).await,
        Verb::Wait { replicas, timeout_ms } => {
            wait::wait(server, client, replicas, timeout_ms).await
        }
        Verb::WaitAof { local, replicas, timeout_ms } => {
            let copies = wait::Copies { is_local: local > 0, replicas };
            wait::wait_aof(server, client, copies, timeout_ms).await
        }
        Verb::Failover(request) => replication::failover(server, &request).await,
        Verb::LastSave => persistence::last_save(server),
        Verb::Save => persistence::save(server).await,
        Verb::BgSave => persistence::background_save(server),
        Verb::BgRewriteAof => persistence::rewrite_log(server),
        Verb::Shutdown(how) => persistence::shut_down(server, how).await,
        Verb::Cluster(verb) => cluster::cluster(server, client, verb).await,
        Verb::Sentinel(verb) => sentinel::sentinel(server, verb).await.into(),
        Verb::TalusMembers => members::members(server),
        Verb::Changes(watch) => feed::changes(server, client, watch).await,
        Verb::ReplConf(options) => redis_replicas::configure(client, &options),
        // Outside of a transaction it takes over its connection.
        Verb::Sync(_) => Reply::Error(ReplyError::NotInMulti),
        Verb::Publish { sharded, channel, message } => {
            pubsub::publish(server, sharded, channel, message)
        }
        Verb::PubSub(verb) => pubsub::pubsub(server, verb).await,
        Verb::Pika(verb) => pika::pika(server, client, verb).await,
        Verb::KillScripts(kind) => scripts::kill(server, kind).into(),
        Verb::FunctionStats => scripts::function_stats(server).await.into(),
        Verb::SlowlogGet { count } => slowlog::carry_out(server, Slow, LogVerb::Get(count)),
        Verb::SlowlogLen => slowlog::carry_out(server, Slow, LogVerb::Len),
        Verb::SlowlogReset => slowlog::carry_out(server, Slow, LogVerb::Reset),
        Verb::CommandLog(kind, verb) => slowlog::carry_out(server, kind, verb),
        Verb::HotKeys(verb) => server.key_profiler.carry_out(verb).into(),
        Verb::LatencyLatest => latency::latest(server),
        Verb::LatencyHistory(event) => latency::history(server, &event),
        Verb::LatencyGraph(event) => latency::graph(server, &event),
        Verb::LatencyReset(events) => latency::reset(server, &events),
        Verb::LatencyDoctor => latency::doctor(server),
        Verb::LatencyHistogram(names) => latency::histogram(server, &names),
        Verb::MemoryStats => memory::stats(server),
        Verb::MemoryDoctor => memory::doctor(server),
        Verb::MemoryMallocStats => memory::malloc_stats().await,
        Verb::MemoryPurge => memory::purge().await,
    }
}
