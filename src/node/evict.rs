//! Eviction, for caches: while there are more keys than `storage.evict_above_keys`, the leader looks at a
//! sample and proposes to delete those that its policy values least. [`super::reclaim`] asks for the same.
//!
//! Keys lie by slot, which has nothing to do with their use, so the next ones of a scan are a fair sample,
//! unless thousands have the same hash tag.
//!
//! Invariants
//! * Replicas only apply deletions: what the leader knows of the use of keys is in no log.
//! * No write waits for room: the limit is passed until eviction has caught up.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use resp::Reply;
use storage::{Header, SLOTS, Store, Usage, View, slot_of_cursor};

use crate::commands::DATABASES;
use crate::config::Config;
use crate::config::value::EvictionPolicy as Policy;
use crate::server::{Replica, Server};

/// So many keys are looked at in a round.
const SAMPLE_KEYS: u64 = 4000;
/// One in so many of them is evicted at most, as by Redis's default of `maxmemory-samples`.
const CHOICE: usize = 5;
/// A request ends when its keys have so many bytes: that fits any log entry.
const NAME_BYTES_MAX: usize = 512 << 10;

/// Where the scan of each database goes on, by the first slot of its shard.
pub(super) type Cursors = BTreeMap<(u16, u32), u64>;

struct Candidate {
    db: u32,
    key: Bytes,
    header: Header,
    usage: Usage,
}

/// Evicts for as long as the node runs.
pub(super) async fn run(server: Arc<Server>) {
    let mut cursors = Cursors::new();
    loop {
        tokio::time::sleep(server.config.config().storage.sweep_interval_ms.duration()).await;
        if server.config.now().storage.evict_above_keys == 0 {
            continue;
        }
        for replica in server.shards.load_full().replicas() {
            // Each shard has its part of the limit, by its slots.
            let slots = replica.current.load().slots().len() as u128;
            let part = |keys: u64| (u128::from(keys) * slots).div_ceil(SLOTS.into()) as u64;
            let keys_max =
                |it: &Config| Some(it.storage.evict_above_keys).filter(|keys| *keys > 0).map(part);
            evict_down_to(&server, &replica, &mut cursors, keys_max).await;
        }
    }
}

/// Evicts while there are more keys than the settings allow, which may change meanwhile.
pub(super) async fn evict_down_to(
    server: &Server,
    replica: &Replica,
    cursors: &mut Cursors,
    keys_max: impl Fn(&Config) -> Option<u64>,
) {
    while let Some(keys_max) = keys_max(&server.config.config())
        && let Some(evicted @ 1..) = round(server, replica, cursors, keys_max).await
    {
        server.telemetry.counters.evicted_keys.add(evicted);
    }
}

/// How many keys were evicted, if any were to be.
async fn round(
    server: &Server,
    replica: &Replica,
    cursors: &mut Cursors,
    keys_max: u64,
) -> Option<u64> {
    let policy = server.config.now().storage.eviction_policy;
    let is_on =
        policy != Policy::Never && !server.pause.holds(true) && replica.current.load().is_settled();
    if !(is_on && replica.consensus.status().is_leader() && replica.key_count() > keys_max) {
        return None;
    }
    let (store, now, from) =
        (replica.current.load_full(), replica.packer.now_ms(), cursors.clone());
    let sampled = tokio::task::spawn_blocking(move || sample(&store, now, from)).await.ok()?;
    let (candidates, next) = sampled.unwrap_or_else(|fault| crate::fault::fatal(&fault));
    *cursors = next;
    // A new leader may not have applied yet what the one before has evicted.
    replica.consensus.read_index().await.ok()?;
    let excess = replica.key_count().saturating_sub(keys_max) as usize;
    match replica.carry_out(request(choose(candidates, policy, excess))?).await {
        Reply::Integer(evicted) => evicted.try_into().ok(),
        _ => None,
    }
}

/// The next keys of all databases, of each by its share.
fn sample(
    store: &Store,
    now: u64,
    mut cursors: Cursors,
) -> storage::Result<(Vec<Candidate>, Cursors)> {
    store.drain()?;
    let snapshot = store.snapshot()?;
    let views = || (0..DATABASES).map(|db| snapshot.view(db, now));
    let all: u64 = views().map(|view| view.key_count()).sum();
    let mut found = Vec::new();
    for view in views().filter(|view| view.key_count() > 0) {
        let share = (SAMPLE_KEYS.min(all) * view.key_count()).div_ceil(all);
        found.extend(next_keys(
            &view,
            cursors.entry((view.slots().start, view.db())).or_default(),
            share as usize,
        )?);
    }
    Ok((found, cursors))
}

/// After the last keys come the first: a sample of the last few alone would leave no choice.
fn next_keys(view: &View<'_>, cursor: &mut u64, count: usize) -> storage::Result<Vec<Candidate>> {
    let mut found = Vec::new();
    loop {
        let from = *cursor;
        *cursor = view.scan(from, count - found.len(), |key, header| {
            let (key, usage) = (Bytes::copy_from_slice(key), view.usage(key));
            found.push(Candidate { db: view.db(), key, header: *header, usage });
        })?;
        if slot_of_cursor(*cursor) >= view.slots().end {
            *cursor = 0;
        }
        if from == 0 || *cursor != 0 || found.len() >= count {
            return Ok(found);
        }
    }
}

/// Those that are to go. Where the use of keys does not tell them apart, the time of their last change does.
fn choose(mut all: Vec<Candidate>, policy: Policy, excess: usize) -> Vec<Candidate> {
    let takes_any = matches!(policy, Policy::AllLru | Policy::AllLfu | Policy::AllRandom);
    all.retain(|it| takes_any || it.header.deadline.is_some());
    match policy {
        Policy::AllLru | Policy::VolatileLru => {
            all.sort_by_key(|it| (Reverse(it.usage.idle_s), it.usage.frequency, it.header.version));
        }
        Policy::AllLfu | Policy::VolatileLfu => {
            all.sort_by_key(|it| (it.usage.frequency, Reverse(it.usage.idle_s), it.header.version));
        }
        Policy::AllRandom | Policy::VolatileRandom => {
            all.sort_by_cached_key(|_| rand::random::<u32>())
        }
        Policy::VolatileTtl => all.sort_by_key(|it| it.header.deadline),
        Policy::Never => all.clear(),
    }
    all.truncate(excess.min(all.len().div_ceil(CHOICE)));
    all
}

/// The request that evicts them, unless there are none.
fn request(chosen: Vec<Candidate>) -> Option<Vec<Bytes>> {
    let (mut words, mut bytes) = (vec![Bytes::from("TALUS.EVICT")], 0);
    for Candidate { db, key, header, .. } in chosen {
        bytes += key.len();
        words.extend([db.to_string().into(), key, header.version.to_string().into()]);
        if bytes >= NAME_BYTES_MAX {
            break;
        }
    }
    (words.len() > 1).then_some(words)
}
