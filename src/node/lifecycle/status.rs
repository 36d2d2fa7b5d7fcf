//! What a node says when it is ready, and how it comes to rest.

use std::sync::Arc;
use std::time::Duration;

use raft::{Role, Status};

use super::parts::Parts;
use crate::Addresses;
use crate::startup::Started;
use talus_server::{Replica, Server};

/// The node's part in words.
pub(crate) fn role_word(status: &Status) -> &'static str {
    match status.role {
        Role::Leader => "leader",
        Role::Follower | Role::Candidate => "voter",
        Role::Learner => "learner",
        Role::Stopped => "stopped",
    }
}

/// Says that the node is ready, once it has a leader or after a moment without one.
pub(crate) async fn announce(server: &Server, begun: Duration, addresses: &Addresses) {
    let waited = talus_base::clock::now();
    let replica = server.replica.load_full();
    let mut status = replica.consensus.watch();
    let led = status.wait_for(|s| s.leader.is_some());
    // A node without a leader is up too; /health/ready says that it cannot serve yet.
    let _ = tokio::time::timeout(Duration::from_secs(3), led).await;
    Started::of(server, begun + waited.elapsed(), addresses).announce();
}

/// Takes note of memory, from which INFO's peak is made, and of what the store has counted; lets what is
/// recent age.
pub(crate) async fn observe(server: Arc<Server>) {
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        server.memory.note();
        server.update_counters();
        server.telemetry.end_second();
    }
}

/// Logs each warning about the cluster when it comes up, but for those that [`crate::maintenance::events`] has logged.
pub(crate) async fn warn(server: Arc<Server>) {
    const FIRST: Duration = Duration::from_secs(2);
    const PERIOD: Duration = Duration::from_secs(60);
    // Until then the node is still joining, or the others are still starting.
    tokio::time::sleep(FIRST).await;
    let mut ticks = tokio::time::interval(PERIOD);
    let mut known = Vec::new();
    loop {
        ticks.tick().await;
        let warnings = crate::api::backend::facts(&server).await.warnings;
        known.extend(crate::maintenance::events::warnings(&server.replica.load().consensus));
        for warning in warnings.iter().filter(|warning| !known.contains(*warning)) {
            tracing::warn!("{warning}");
        }
        known = warnings;
    }
}

/// Spares the others an election, if this node leads and is about to end its part.
pub(crate) async fn hand_over(server: &Server) {
    let replicas = server.shards.load().replicas();
    // The system shard last: the new leaders of the others are to be told to all nodes.
    futures::future::join_all(replicas[1..].iter().map(|replica| hand_over_shard(replica))).await;
    hand_over_shard(&replicas[0]).await;
}

async fn hand_over_shard(replica: &Replica) {
    if replica.consensus.status().is_leader() && replica.consensus.status().voters.len() > 1 {
        let transfer = replica.consensus.transfer_leader(None);
        if let Ok(Err(error)) = tokio::time::timeout(Duration::from_secs(5), transfer).await {
            tracing::info!(%error, "stopping as the leader");
        }
    }
}

/// Hands leadership over, ends consensus, and leaves nothing for the next start to repeat.
pub(crate) async fn stop(server: &Arc<Server>, parts: &Parts) {
    let replica = server.replica.load_full();
    if !replica.wal.awaits_room() {
        // Else leaderships would come back meanwhile.
        replica.consensus.set_stopping(server.is_split());
        hand_over(server).await;
    }
    parts.close(&replica).await;
    let replicas = server.shards.load().replicas();
    let close = move || {
        replicas.iter().map(|replica| replica.current.load().close()).fold(Ok(()), Result::and)
    };
    let flushed = tokio::task::spawn_blocking(close);
    if let Ok(Err(error)) = flushed.await {
        tracing::warn!(%error, "the final flush was incomplete; the next start replays the Raft log");
    }
}
