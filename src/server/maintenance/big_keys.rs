//! Keeps the list of big keys true: measures again those that it has, and walks all keys for those that it lacks.
//!
//! Invariants
//! * A walk takes a two-hundredth of one thread's time, but for its first second at a node with little data. It pushes nothing out of the caches.
//! * It writes nothing, and nobody waits for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use storage::{SLOTS, Store, View, Walk, slot_of};
use tokio::time::sleep;

use crate::read::look::{LOG_TIME, Looks};
use crate::{Replica, Server, now};
use talus_base::config::Consistency;
use talus_base::telemetry::big_keys::BigKeys;

const PERIOD: Duration = Duration::from_secs(1);
/// Between two walks of the same store.
const REST: Duration = Duration::from_secs(600);
/// Keys of one step of a walk.
const STEP_KEYS: usize = 2000;
/// The stores of a node with little data are walked at once.
const UNPAUSED: Duration = Duration::from_secs(1);
/// More bytes of files, of all its stores, are not little.
const SMALL_BYTES_MAX: u64 = 256 << 20;
/// Otherwise, after a step the walk pauses for so many times as long.
const PAUSES: u32 = 200;

/// For as long as the node runs.
pub async fn watch_big_keys(server: Arc<Server>) {
    tokio::join!(measure_regularly(&server), walk_regularly(&server));
}

async fn measure_regularly(server: &Server) {
    let list = &server.telemetry.big_keys;
    loop {
        sleep(PERIOD).await;
        for (_, big) in list.ranking() {
            let Some(replica) = server.shards.load().route_of(slot_of(&big.key)).serving() else {
                list.measured(big.db, &big.key, None);
                continue;
            };
            let header = |view: &mut View<'_>| view.header(&big.key);
            let told =
                Looks::new(&replica).until_told(big.db, Consistency::Stale, Vec::new, header);
            if let Ok(Some(Ok(header))) = told.await {
                list.measured(big.db, &big.key, header.map(|it| (it.kind, it.size)));
            }
        }
    }
}

async fn walk_regularly(server: &Arc<Server>) {
    // For each shard: the store that was walked, and when that is due again.
    let mut walks = BTreeMap::<_, (Weak<Store>, _)>::new();
    loop {
        sleep(PERIOD).await;
        let store_of =
            |it: Arc<Replica>| (it.consensus.shard(), Arc::downgrade(&it.current.load_full()));
        let stores: Vec<_> = server.shards.load().replicas().into_iter().map(store_of).collect();
        for (shard, store) in stores {
            // A snapshot from the leader is another store.
            if walks.get(&shard).is_none_or(|(walked, due)| now() >= *due || !store.ptr_eq(walked))
            {
                if let Err(error) = walk(server, &store).await {
                    tracing::warn!(%error, "the search for big keys cannot read the data; check the disk");
                }
                walks.insert(shard, (store, now() + REST));
            }
        }
    }
}

/// Ends early when the store is gone.
async fn walk(server: &Arc<Server>, store: &Weak<Store>) -> storage::Result<()> {
    // The figures of the node may be from before a move brought this store.
    let own = store.upgrade().map_or(0, |store| store.file_bytes());
    let is_small = server.shards.load().stats().file_bytes.max(own) <= SMALL_BYTES_MAX;
    let unpaused_until = if is_small { now() + UNPAUSED } else { now() };
    let commits = |store: &Store| store.stats().commits;
    let suspended_at = store.upgrade().filter(|it| it.is_suspended()).map(|it| commits(&it));
    for db in store.upgrade().map(|store| store.stats().dbs).unwrap_or_default() {
        let mut after = None;
        while let Some(store) = store.upgrade() {
            let (telemetry, begun) = (Arc::clone(&server.telemetry), now());
            let stepped = tokio::task::spawn_blocking(move || {
                step(&store.snapshot()?.view(db.db, LOG_TIME), after, &telemetry.big_keys)
            });
            after = stepped.await.unwrap_or(Ok(None))?;
            if begun > unpaused_until {
                sleep(begun.elapsed() * PAUSES).await;
            }
            if after.is_none() {
                break;
            }
        }
    }
    // At once, or all idle stores would be open together.
    let Some(store) = store.upgrade().filter(|it| Some(commits(it)) == suspended_at) else {
        return Ok(());
    };
    tokio::task::spawn_blocking(move || store.suspend()).await.unwrap_or(Ok(()))
}

/// Offers the keys that follow one, or the first ones. Returns the last of them, unless there are no more.
fn step(view: &View<'_>, after: Option<Bytes>, list: &BigKeys) -> storage::Result<Option<Bytes>> {
    let slot = after.as_deref().map_or(0, slot_of);
    let (mut after, mut left, mut last) = (after, STEP_KEYS, None);
    view.for_each_key_in(slot..SLOTS, |key, header| {
        if let Some(after) = after.take().filter(|after| slot_of(key) == slot && key < &after[..]) {
            return Walk::SkipTo(after);
        }
        list.offer(view.db(), key, header.kind, header.size);
        left -= 1;
        if left > 0 {
            return Walk::Next;
        }
        last = Some(Bytes::copy_from_slice(key));
        Walk::Stop
    })?;
    Ok(last)
}
