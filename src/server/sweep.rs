//! Removes keys whose time has come: the leader proposes bounded sweeps while keys are due.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use storage::{Millis, Store};

use super::shards::Jobs;
use super::{Replica, Server, now};
use crate::telemetry::spikes::Event;

/// Sweeps for as long as the node runs.
pub async fn sweep_regularly(server: Arc<Server>) {
    // A shard without a quorum keeps no other waiting.
    let mut sweeping = Jobs::default();
    for round in 0.. {
        tokio::time::sleep(server.config.config().storage.sweep_interval_ms.duration()).await;
        for replica in
            server.shards.load().due(round, false).into_iter().filter(|replica| replica.leads())
        {
            let server = Arc::clone(&server);
            sweeping.start(replica.consensus.shard(), async move {
                sweep_shard(&server, &replica).await
            });
        }
    }
}

/// One round.
pub(super) async fn sweep_if_due(server: &Server) {
    let replicas = server.shards.load().replicas();
    futures::future::join_all(replicas.iter().map(|replica| sweep_shard(server, replica))).await;
}

async fn sweep_shard(server: &Server, replica: &Replica) {
    if server.sweeps.load(Ordering::Relaxed) && !server.pause.holds(true) && has_due(replica).await
    {
        let begun = now();
        // Whatever became of it, the next round looks again.
        replica.sweep(server.config.config().storage.sweep_keys_max).await;
        server.telemetry.spikes.note(Event::Sweep, begun.elapsed());
    }
}

async fn has_due(replica: &Replica) -> bool {
    replica.leads() && is_any_due(replica.current.load_full(), replica.packer.now_ms()).await
}

/// Whether a key may have expired by then. If files have to be opened to tell, another thread does that.
pub(super) async fn is_any_due(store: Arc<Store>, clock: Millis) -> bool {
    let is_quick = !store.is_suspended() || store.knows_next_deadline();
    let is_due = move || {
        let next = store.next_deadline().unwrap_or_else(|fault| crate::fault::fatal(&fault));
        next.is_some_and(|deadline| deadline <= clock)
    };
    if is_quick { is_due() } else { tokio::task::spawn_blocking(is_due).await.unwrap_or(true) }
}
