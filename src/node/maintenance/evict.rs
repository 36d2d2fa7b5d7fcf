//! Eviction, for caches: while there are more keys than `storage.evict_above_keys`, the leader looks at a
//! sample and proposes to delete those that its policy values least. [`super::reclaim`] asks for the same.
//!
//! Keys lie by slot, which has nothing to do with their use, so the next ones of a scan are a fair sample.
//! Keys with the same hash tag are ordered by name, which may reflect their age, so random keys are added to them.
//!
//! Invariants
//! * Replicas only apply deletions: what the leader knows of the use of keys is in no log.
//! * No write waits for room: the limit is passed until eviction has caught up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::ShardId;
use resp::Reply;
use storage::{Header, SLOTS, Store, Usage, View, slot_of, slot_of_cursor};
use tokio::sync::{Mutex, Semaphore};

use talus_base::config::Config;
use talus_base::config::value::EvictionPolicy as Policy;
use talus_server::shards::Jobs;
use talus_server::shards::survey::Seen;
use talus_server::{Replica, Server, Shards};

/// So many keys are looked at in a round.
const SAMPLE_KEYS: u64 = 4000;
/// The number of consecutive keys that are taken from a random position.
const RUN_KEYS: usize = 64;
/// One in so many sampled keys is evicted at most, as by Redis's default of `maxmemory-samples`.
const CHOICE: usize = 5;
/// A request ends when its keys have so many bytes: that fits any log entry.
const NAME_BYTES_MAX: usize = 512 << 10;
/// No key is evicted by older counts of the other shards.
const SIZES_AGE_MAX: Duration = Duration::from_secs(2);

/// Bounds the threads and the memory that the samples of many shards use.
static ROUNDS: Semaphore = Semaphore::const_new(4);

/// Where the scan of each database goes on, by the first slot of its shard.
pub(crate) type Cursors = BTreeMap<(u16, u32), u64>;

struct Candidate {
    db: u32,
    key: Bytes,
    header: Header,
    usage: Usage,
}

impl Candidate {
    fn new(view: &View<'_>, key: &[u8], header: &Header) -> Self {
        let usage = view.usage(key);
        Self { db: view.db(), key: Bytes::copy_from_slice(key), header: *header, usage }
    }
}

/// Evicts for as long as the node runs.
pub(crate) async fn run(server: Arc<Server>) {
    let mut cursors = BTreeMap::<ShardId, Arc<Mutex<Cursors>>>::new();
    // A long write in one shard must not stop eviction in the others.
    let (mut evicting, mut sizes) = (Jobs::default(), None::<Arc<Sizes>>);
    loop {
        tokio::time::sleep(server.config.config().storage.sweep_interval_ms.duration()).await;
        if server.config.now().storage.evict_above_keys == 0 {
            continue;
        }
        let shards = server.shards.load_full();
        for replica in shards.replicas().iter().filter(|it| may_have_too_many(&server, it)) {
            if !replica.current.load().is_settled() {
                // Nothing is evicted before its keys are counted.
                drop(replica.current.load().hurry());
            }
            sizes.take_if(|it| it.taken.elapsed() > SIZES_AGE_MAX / 2);
            let sizes = match &sizes {
                Some(sizes) => sizes,
                None => sizes.insert(Arc::new(Sizes::of(&shards).await)),
            };
            let shard = replica.consensus.shard();
            let cursors = Arc::clone(cursors.entry(shard).or_default());
            let (server, replica, sizes) =
                (Arc::clone(&server), Arc::clone(replica), Arc::clone(sizes));
            evicting.start(shard, async move {
                let keys_max = |it: &Config| sizes.keys_max(shard, it.storage.evict_above_keys);
                evict_down_to(&server, &replica, &mut *cursors.lock().await, keys_max).await;
            });
        }
    }
}

/// No shard may keep less than the part of its slots. To tell that takes no other node.
fn may_have_too_many(server: &Server, replica: &Replica) -> bool {
    let (config, slots) = (server.config.now(), replica.current.load().slots().len() as u64);
    let least = part_of(config.storage.evict_above_keys, slots, Vec::new());
    let evicts = config.storage.eviction_policy != Policy::Never && replica.leads();
    evicts && least.is_some_and(|least| replica.key_count() > least)
}

/// Keys and slots of each shard with data. What no leader has told counts as none: in doubt too few are evicted.
struct Sizes {
    taken: Instant,
    by_first: BTreeMap<u16, (u64, u64)>,
}

impl Sizes {
    async fn of(shards: &Shards) -> Self {
        let survey = if shards.is_split() { shards.survey().await } else { BTreeMap::new() };
        let size = |((first, seen), end): ((&u16, &Seen), &u16)| {
            let is_led = seen.replica.as_ref().is_some_and(|it| it.leads);
            (*first, (seen.keys().filter(|_| is_led).unwrap_or(0), u64::from(end - first)))
        };
        let ends = survey.keys().skip(1).chain([&SLOTS]);
        Self {
            taken: talus_base::clock::now(),
            by_first: survey.iter().zip(ends).map(size).collect(),
        }
    }

    /// The part of a shard, unless they are too old to tell.
    fn keys_max(&self, shard: ShardId, limit: u64) -> Option<u64> {
        let Some(first) = shard.first_slot() else { return (limit > 0).then_some(limit) };
        let (_, slots) =
            self.by_first.get(&first).filter(|_| self.taken.elapsed() < SIZES_AGE_MAX)?;
        part_of(limit, *slots, self.by_first.values().copied().collect())
    }
}

/// How many keys a shard of so many slots may keep, if there is a limit. That is shared by slots, and what one does not need
/// goes to the others (max-min fairness). No eviction changes the parts, so leaders need not take turns.
fn part_of(limit: u64, slots: u64, mut sizes: Vec<(u64, u64)>) -> Option<u64> {
    sizes.sort_by_key(|(keys, slots)| keys * u64::from(SLOTS) / slots);
    let (mut keys_left, mut slots_left) = (u128::from(limit), u128::from(SLOTS));
    for (keys, slots) in sizes.iter().map(|it| (u128::from(it.0), u128::from(it.1))) {
        if keys * slots_left <= keys_left * slots {
            (keys_left, slots_left) = (keys_left - keys, slots_left - slots);
        }
    }
    let is_passed = limit > 0 && slots_left > 0;
    is_passed.then(|| (keys_left * u128::from(slots)).div_ceil(slots_left) as u64)
}

/// Evicts while there are more keys than the settings allow, which may change meanwhile.
pub(crate) async fn evict_down_to(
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
    let _permit = ROUNDS.acquire().await.ok()?;
    let policy = server.config.now().storage.eviction_policy;
    let is_on =
        policy != Policy::Never && !server.pause.holds(true) && replica.current.load().is_settled();
    if !(is_on && replica.consensus.status().is_leader() && replica.key_count() > keys_max) {
        return None;
    }
    let (store, now, from) =
        (replica.current.load_full(), replica.packer.now_ms(), cursors.clone());
    let sampled = move || talus_server::damage::checked(&store, sample(&store, policy, now, from));
    let (candidates, next) = tokio::task::spawn_blocking(sampled).await.ok()?.ok()?;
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
    policy: Policy,
    now: u64,
    mut cursors: Cursors,
) -> storage::Result<(Vec<Candidate>, Cursors)> {
    store.drain()?;
    let snapshot = store.snapshot()?;
    let databases = snapshot.view(0, now).databases();
    let views = || databases.iter().map(|db| snapshot.view(*db, now));
    let all: u64 = views().map(|view| view.key_count()).sum();
    let mut found = Vec::new();
    for view in views() {
        let share = (SAMPLE_KEYS.min(all) * view.key_count()).div_ceil(all);
        let cursor = cursors.entry((view.slots().start, view.db())).or_default();
        let mut keys = next_keys(&view, cursor, share as usize)?;
        if !matches!(policy, Policy::AllRandom | Policy::VolatileRandom) {
            widen(&view, &mut keys)?;
        }
        found.extend(keys);
    }
    Ok((found, cursors))
}

/// Adds as many keys from random positions to a sample that one hash tag dominates.
fn widen(view: &View<'_>, sample: &mut Vec<Candidate>) -> storage::Result<()> {
    let slots: Vec<_> = sample.iter().map(|it| slot_of(&it.key)).collect();
    let crowded = view.crowded_slot_keys().max(sample.len() / 4);
    let Some(keys) = slots.chunk_by(u16::eq).find(|keys| keys.len() > crowded) else {
        return Ok(());
    };
    let mut seen: HashSet<_> = sample.iter().map(|it| it.key.clone()).collect();
    let others = (view.key_count() as usize).saturating_sub(sample.len());
    for run in 0..sample.len().min(others) / RUN_KEYS {
        // Half of the runs come from that slot, and half from any.
        let slot = (run % 2 == 0).then_some(keys[0]);
        view.sample_keys(slot, rand::random(), RUN_KEYS, |key, header| {
            let candidate = Candidate::new(view, key, header);
            if seen.insert(candidate.key.clone()) {
                sample.push(candidate);
            }
        })?;
    }
    Ok(())
}

/// After the last keys come the first: a sample of the last few alone would leave no choice.
fn next_keys(view: &View<'_>, cursor: &mut u64, count: usize) -> storage::Result<Vec<Candidate>> {
    let mut found = Vec::new();
    loop {
        let from = *cursor;
        *cursor = view.scan(from, count - found.len(), |key, header| {
            found.push(Candidate::new(view, key, header));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_one_shard_does_not_need_of_the_limit_goes_to_the_others() {
        let quarter = u64::from(SLOTS / 4);
        let part = |keys: [u64; 4]| part_of(100, quarter, keys.map(|keys| (keys, quarter)).into());
        assert_eq!(part([0, 0, 0, 100]), None);
        assert_eq!(part([30, 30, 30, 30]), Some(25));
        assert_eq!(part([90, 30, 50, 0]), Some(35));
        assert_eq!(part([70, 30, 35, 0]), Some(35), "the same while they evict");
        assert_eq!(
            [0, 100].map(|limit| part_of(limit, SLOTS.into(), Vec::new())),
            [None, Some(100)]
        );
    }
}
