//! [Suspends](storage::Store::suspend) the stores of shards with data that have not needed their files for `shards.suspend_after_ms`,
//! and drops their logs from memory.

use std::sync::Arc;
use std::time::Duration;

use raft::Room;

use crate::clock::now;
use crate::fault::fatal;
use crate::identity::Roster;
use crate::server::{Replica, Server};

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
        for replica in shards.routes().iter().filter_map(|route| route.replica()) {
            if shards.system.consensus.room() == Room::Enough {
                suspend_if_unused(&replica).await;
            }
        }
    }
}

async fn suspend_if_unused(replica: &Replica) {
    let (store, consensus) = (replica.current.load_full(), &replica.consensus);
    if !store.take_was_used() && !store.is_suspended() && !store.has_foreign_rows() {
        replica.wal.uncache(Roster::log_of(consensus.shard(), consensus.node()));
        let suspend = move || store.suspend().unwrap_or_else(|fault| fatal(&fault));
        let _ = tokio::task::spawn_blocking(suspend).await;
    }
}
