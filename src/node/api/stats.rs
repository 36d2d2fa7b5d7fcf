//! The numbers and the history of the whole cluster, gathered by whichever node is asked.
//!
//! Invariants
//! * All members are asked at once, and for a moment only: no leader is needed, and a silent one is left out.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft::NodeId;

use super::orders::{self, Order};
use super::service::is_older;
use talus_admin::backend::Reader;
use talus_admin::stats::{
    BigKey, Event, HotKey, Latency, LevelStats, LogStats, MemberStats, Missing, NodeStats, Stats,
    StorageStats, Times, TransactionStats,
};
use talus_base::telemetry::big_keys::Big;
use talus_base::telemetry::histogram::Snapshot;
use talus_base::telemetry::hot_keys::{Hot, HotKeys};
use talus_base::telemetry::{Histogram, shown};
use talus_server::Server;
use talus_server::session::Gatekeeper;

/// Of all members.
pub(crate) async fn gather(server: &Arc<Server>, reader: &Reader) -> Stats {
    let ask = async |id: NodeId| match orders::give(server, id, Order::Stats).await {
        Ok(stats) => MemberStats { id, stats: Some(stats), missing: None },
        Err(why) if is_older(&why) => {
            MemberStats { id, stats: None, missing: Some(Missing::Older) }
        }
        Err(_) => MemberStats { id, stats: None, missing: Some(Missing::Silent) },
    };
    let members = server.replica.load().consensus.status().members;
    let (mut members, shows_keys) =
        tokio::join!(join_all(members.into_keys().map(ask)), may_list_keys(server, reader));
    if !shows_keys {
        members.iter_mut().filter_map(|member| member.stats.as_mut()).for_each(hide_keys);
    }
    Stats { members }
}

/// By the users that this node knows: there may be no quorum.
async fn may_list_keys(server: &Server, reader: &Reader) -> bool {
    match reader {
        Reader::Operator => true,
        Reader::Local(_) => {
            !server.requires_password() && server.users().default_user().may_list_keys()
        }
        Reader::User(login) => {
            let (words, request) = ([&login.user[..], &login.password], ["INFO".into()]);
            let user = server.vouch(login.address, words, &request, false).await;
            user.is_ok_and(|user| user.may_list_keys())
        }
    }
}

fn hide_keys(stats: &mut NodeStats) {
    stats.hot_reads.iter_mut().chain(&mut stats.hot_writes).for_each(|hot| hot.key = None);
    stats.transactions.contended_keys.iter_mut().for_each(|hot| hot.key = None);
    stats.big_keys.iter_mut().for_each(|big| big.key = None);
}

/// Of this node.
pub(crate) fn own(server: &Server) -> NodeStats {
    let (metrics, uptime) = (&server.telemetry, server.started.elapsed());
    let latency = |name: &str, histogram: &Histogram| Latency {
        name: name.into(),
        all: times(&histogram.snapshot(), uptime),
        recent: times(&histogram.recent(), metrics.recent_time()),
    };
    let commands = metrics.commands.iter().map(|command| latency(command.name, &command.time));
    let locks = server.lock_stats();
    NodeStats {
        uptime_ms: uptime.as_millis() as u64,
        counters: metrics.counters.all().map(|(name, _, it)| (name.into(), it.get())).collect(),
        write_stages: metrics.write.all().map(|(name, _, it)| latency(name, it)).collect(),
        read_stages: metrics.read.all().map(|(name, _, it)| latency(name, it)).collect(),
        commands: commands.filter(|command| command.all.count > 0).collect(),
        hot_reads: hot(&metrics.hot_reads),
        hot_writes: hot(&metrics.hot_writes),
        big_keys: metrics.big_keys.ranking().iter().map(|(_, key)| big(key)).collect(),
        storage: storage(server),
        log: log(server),
        transactions: TransactionStats {
            intents: locks.intents,
            locked_keys: locks.locked_keys,
            oldest_lock_age_ms: locks.oldest_ms,
            lock_wait: latency("lock_wait", &metrics.lock_wait),
            contended_keys: hot(&metrics.contended_keys),
        },
    }
}

fn times(times: &Snapshot, within: Duration) -> Times {
    let count = times.count();
    Times {
        count,
        per_second: count as f64 / within.as_secs_f64().max(1.0),
        mean_us: times.sum().as_secs_f64() * 1e6 / count.max(1) as f64,
        p50_us: times.percentile_us(50.0),
        p99_us: times.percentile_us(99.0),
    }
}

fn hot(keys: &HotKeys) -> Vec<HotKey> {
    let hot = |Hot { db, key, per_second }| HotKey { db, key: Some(key), per_second };
    keys.ranking().into_iter().map(hot).collect()
}

fn big(big: &Big) -> BigKey {
    let (key, kind) = (Some(shown(&big.key)), big.kind.name().into());
    BigKey { db: big.db, key, kind, size: big.size, unit: big.unit().into() }
}

fn storage(server: &Server) -> StorageStats {
    let shards = server.shards.load();
    let (stats, engine) = (shards.stats(), shards.engine_stats());
    StorageStats {
        file_bytes: stats.file_bytes,
        unflushed_bytes: stats.dirty_bytes + stats.memtable_bytes,
        levels: engine.levels.map(|it| LevelStats { files: it.files, bytes: it.bytes }).into(),
        write_amplification: engine.write_amplification,
        cache_bytes: stats.cache.bytes + stats.block_bytes,
        cache_hits: stats.cache.hits,
        cache_misses: stats.cache.misses,
        pending_compaction_bytes: engine.pending_compaction_bytes,
        running_compactions: engine.running_compactions,
        stalls: engine.stalls.values().sum(),
    }
}

fn log(server: &Server) -> LogStats {
    let status = server.replica.load().consensus.status();
    LogStats {
        bytes: server.log_bytes(),
        purged_index: status.purged,
        snapshot_index: status.snapshot,
        applied_index: status.applied,
        last_index: status.last_log,
    }
}

/// What each member tells of its own machine, and the topology as this node has seen it; from before its time, as
/// the voter has that remembers most.
pub(crate) async fn history(server: &Arc<Server>, since_ms: u64) -> Vec<Event> {
    let status = server.replica.load().consensus.status();
    let begins_ms = server.telemetry.history.begins_ms().unwrap_or(u64::MAX);
    let ask = async |id: NodeId| {
        let topology_ms = since_ms..if status.voters.contains(&id) { begins_ms } else { 0 };
        let told = orders::give(server, id, Order::Events { since_ms, topology_ms }).await;
        Vec::into_iter(told.unwrap_or_default()).partition(|it: &Event| it.topology.is_some())
    };
    let others = status.members.keys().copied().filter(|id| *id != status.node);
    let (earlier, machines): (Vec<Vec<Event>>, Vec<Vec<Event>>) =
        join_all(others.map(ask)).await.into_iter().unzip();
    let earliest = |events: &Vec<Event>| events.first().map_or(u64::MAX, |event| event.time_ms);
    let mut events = earlier.into_iter().min_by_key(earliest).unwrap_or_default();
    events.extend(own_events(server, since_ms, &(since_ms..u64::MAX)));
    events.extend(machines.into_iter().flatten());
    events.sort_by_key(|event| event.time_ms);
    events
}

/// Those of this machine from a time on, and those of the topology within a span.
pub(crate) fn own_events(server: &Server, since_ms: u64, topology_ms: &Range<u64>) -> Vec<Event> {
    server.telemetry.history.events(|event| match event.topology {
        Some(_) => topology_ms.contains(&event.time_ms),
        None => event.time_ms >= since_ms,
    })
}
