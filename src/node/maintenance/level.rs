//! Raises the feature level of the log once all members know a higher one.
//!
//! Every node asks the others for as long as its own version knows more than the log uses, to tell who
//! holds the level up; the leader proposes that it rises. A member that does not answer may run any
//! version. Nobody joins between the answers and the entry; see [`raft::Consensus::write_among`].

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft::{Consensus, Node, NodeId, Status};
use storage::FIRST_LEVEL;

use crate::api::backend::{Report, ask_member};
use talus_admin::backend::held_up_by;
use talus_commands::feature_level;
use talus_replication::keyspace::{Keyspace, level};
use talus_server::{Replica, Server};

/// Between two looks at it.
const PERIOD: Duration = Duration::from_secs(1);
/// How long a founder waits to lead.
const FOUND_MAX: Duration = Duration::from_secs(3);

/// Looks after it for as long as the node runs.
pub(crate) async fn run(server: Arc<Server>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        look(&server.replica.load_full()).await;
    }
}

async fn look(replica: &Replica) {
    let (status, level) = (replica.consensus.status(), replica.level());
    if feature_level() <= level {
        return replica.set_held_up_by(Vec::new());
    }
    let asked = status.members.iter().map(|(id, node)| known_by(replica, *id, node));
    let known = join_all(asked).await;
    replica.set_held_up_by(held_up_by(level, known.iter().copied()));
    let common = known.iter().map(|(_, known)| known.unwrap_or(0)).min().unwrap_or(0);
    if common > level && status.is_leader() {
        propose(&replica.consensus, &status, common).await;
    }
}

/// What a member's version knows; none if it does not answer.
async fn known_by(replica: &Replica, id: NodeId, node: &Node) -> (NodeId, Option<u32>) {
    let own = &replica.identity;
    if id == own.node {
        return (id, Some(feature_level()));
    }
    let report = ask_member(replica, id, node).await.ok();
    let is_it = |report: &Report| report.node == id && report.cluster == own.cluster().to_string();
    (id, report.filter(is_it).map(|report| report.level))
}

async fn propose(consensus: &Consensus<Keyspace>, seen: &Status, to: u32) {
    match consensus.write_among(seen, level::entry(to)).await {
        Ok(()) => tracing::info!(level = to, "raised the feature level, which all members support"),
        // Members or leader have changed. The next look tells whether it is still to be done.
        Err(reason) => tracing::info!(level = to, %reason, "cannot raise the feature level"),
    }
}

/// Who founds a cluster speaks for all of its members: its clients never see a lower level.
pub(crate) async fn found(consensus: &Consensus<Keyspace>) {
    if feature_level() == FIRST_LEVEL {
        return;
    }
    let mut status = consensus.watch();
    let led = tokio::time::timeout(FOUND_MAX, status.wait_for(Status::is_leader)).await;
    // What it has seen is locked until it is dropped.
    if led.is_ok_and(|led| led.is_ok()) {
        propose(consensus, &consensus.status(), feature_level()).await;
    }
}
