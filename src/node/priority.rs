//! Keeps consensus to `node.priority`, or to 0 while the node is drained, and hands leadership over at 0.

use std::sync::Arc;
use std::time::Duration;

use crate::server::Server;

/// Between two looks at it.
const PERIOD: Duration = Duration::from_millis(100);
/// After a transfer that has failed.
const PAUSE: Duration = Duration::from_secs(1);

/// Looks after it for as long as the node runs.
pub(super) async fn run(server: Arc<Server>) {
    loop {
        let consensus = server.replica.load().consensus.clone();
        let is_drained = server.replica.load().is_drained();
        let priority = if is_drained { 0 } else { server.config.now().node.priority };
        consensus.stand_by(priority).await;
        if priority == 0
            && consensus.status().is_leader()
            && let Some(successor) = consensus.successor()
            && let Err(error) = consensus.transfer_leader(Some(successor)).await
        {
            tracing::warn!(%error, "this node leads on, although its priority is 0");
            tokio::time::sleep(PAUSE).await;
        }
        tokio::time::sleep(PERIOD).await;
    }
}
