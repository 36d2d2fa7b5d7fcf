//! Removes keys whose time has come: the leader proposes bounded sweeps while keys are due.
//!
//! While there is a backlog, rounds follow each other, with client writes in between. A round is one batch, or 1.5 times
//! what clients have added since the previous round. The backlog therefore shrinks at any write rate, and a round delays
//! clients only in proportion to their own writes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use resp::Reply;

use crate::shards::Jobs;
use crate::{Replica, Server, now};
use talus_base::telemetry::spikes::Event;
use talus_replication::keyspace::users::own_item;

/// After a round, clients have the shard for as long as the round took, up to this limit.
const PAUSE_MAX: Duration = Duration::from_millis(5);
/// Bounds the size of a round in the log.
const BATCHES_MAX: u64 = 2048;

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

/// Removes one batch from each shard that has expired keys.
pub(crate) async fn sweep_if_due(server: &Server) {
    let replicas = server.shards.load().replicas();
    let due = replicas.iter().filter(|replica| has_due(replica));
    futures::future::join_all(due.map(|replica| sweep(server, replica, 0))).await;
}

/// Sweeps until no expired key is left.
async fn sweep_shard(server: &Server, replica: &Replica) {
    if !has_due(replica) {
        return;
    }
    let writes = || replica.current.load().expirable_writes();
    let (mut total, mut added) = (writes(), 0);
    loop {
        let started = now();
        if !sweep(server, replica, added).await {
            return;
        }
        tokio::time::sleep(started.elapsed().min(PAUSE_MAX)).await;
        let previous = std::mem::replace(&mut total, writes());
        added = total.saturating_sub(previous);
    }
}

/// Runs one round, after clients have `added` keys and fields that may expire. Returns whether it left a backlog.
async fn sweep(server: &Server, replica: &Replica, added: u64) -> bool {
    if !server.sweeps.load(Ordering::Relaxed) || server.pause.holds(true) || !replica.leads() {
        return false;
    }
    let (batch, started) = (server.config.config().storage.sweep_keys_max, now());
    let item = own_item(vec!["TALUS.SWEEP".into(), batch.to_string().into()]);
    let replies = replica.write(&vec![item; batches(added, batch)]).await;
    server.telemetry.spikes.note(Event::Sweep, started.elapsed());
    // After an error, the next interval tries again.
    replies.last() == Some(&Reply::Integer(batch.into()))
}

/// The number of batches in a round.
fn batches(added: u64, batch: u32) -> usize {
    (1 + (added + added / 2) / u64::from(batch)).min(BATCHES_MAX) as usize
}

fn has_due(replica: &Replica) -> bool {
    if !replica.leads() {
        return false;
    }
    let store = replica.current.load();
    let next = crate::damage::checked(&store, store.next_deadline()).unwrap_or_default();
    next.is_some_and(|deadline| deadline <= replica.packer.now_ms())
}
