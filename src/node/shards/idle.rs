//! [Suspends](storage::Store::suspend) the stores of shards with data that have not needed their files for `shards.suspend_after_ms`,
//! and drops their logs from memory. Routers that are idle free their buffers.

use std::sync::Arc;
use std::time::Duration;

use raft::Room;

use talus_base::clock::now;
use talus_base::identity::Roster;
use talus_server::damage::contain;
use talus_server::{Replica, Server, Shards};

/// A change of the setting is noticed in this time.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// For as long as the node runs.
pub(super) async fn run(server: Arc<Server>) {
    let period = || server.config.now().shards.suspend_after_ms.duration();
    loop {
        let begun = now();
        while period().is_zero() || begun.elapsed() < period() {
            tokio::time::sleep(period().clamp(super::PERIOD, PAUSE_MAX)).await;
        }
        let shards = server.shards.load_full();
        shards.routes().iter().for_each(|route| route.router.shrink_if_idle());
        let replicas = Vec::from_iter(shards.routes().iter().filter_map(|route| route.replica()));
        let open = suspend_unused(&shards, replicas).await;
        if !open.is_empty() {
            // The flush before the closing may have set off a compaction.
            tokio::time::sleep(period().min(PAUSE_MAX)).await;
            suspend_unused(&shards, open).await;
        }
    }
}

/// One at a time. Returns those that are unused, and open all the same.
async fn suspend_unused(shards: &Shards, replicas: Vec<Arc<Replica>>) -> Vec<Arc<Replica>> {
    let mut open = Vec::new();
    for replica in replicas {
        let (store, has_room) =
            (replica.current.load_full(), shards.system.consensus.room() == Room::Enough);
        if has_room && !store.take_was_used() && !store.is_suspended() && !store.has_foreign_rows()
        {
            replica
                .wal
                .uncache(Roster::log_of(replica.consensus.shard(), replica.consensus.node()));
            let stays_open = tokio::task::spawn_blocking(move || {
                store.suspend().unwrap_or_else(|fault| contain(&store, &fault));
                // The attempt counts as no use. A reader that came meanwhile is overlooked, which costs it an opening.
                store.take_was_used();
                !store.is_suspended()
            });
            open.extend(stays_open.await.unwrap_or(false).then_some(replica));
        }
    }
    open
}
