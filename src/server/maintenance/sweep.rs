//! Removes keys whose time has come: the leader proposes bounded sweeps while keys are due.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::shards::Jobs;
use crate::{Replica, Server, now};
use talus_base::telemetry::spikes::Event;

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
pub(crate) async fn sweep_if_due(server: &Server) {
    let replicas = server.shards.load().replicas();
    futures::future::join_all(replicas.iter().map(|replica| sweep_shard(server, replica))).await;
}

async fn sweep_shard(server: &Server, replica: &Replica) {
    if server.sweeps.load(Ordering::Relaxed) && !server.pause.holds(true) && has_due(replica) {
        let begun = now();
        // Whatever became of it, the next round looks again.
        replica.sweep(server.config.config().storage.sweep_keys_max).await;
        server.telemetry.spikes.note(Event::Sweep, begun.elapsed());
    }
}

fn has_due(replica: &Replica) -> bool {
    if !replica.leads() {
        return false;
    }
    let next = replica.current.load().next_deadline();
    let next = next.unwrap_or_else(|fault| talus_base::fault::fatal(&fault));
    next.is_some_and(|deadline| deadline <= replica.packer.now_ms())
}
