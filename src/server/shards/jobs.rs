//! Work for shards that may have to wait: one piece at a time for each, and none for another one's sake.

use std::collections::BTreeMap;

use raft::ShardId;
use tokio::task::JoinHandle;

/// The pieces of one kind.
#[derive(Default)]
pub struct Jobs(BTreeMap<ShardId, JoinHandle<()>>);

impl Jobs {
    /// Starts a piece, unless the last one of that shard is still under way.
    pub fn start(&mut self, shard: ShardId, work: impl Future<Output = ()> + Send + 'static) {
        // A task keeps its memory for as long as its handle.
        self.0.retain(|_, job| !job.is_finished());
        self.0.entry(shard).or_insert_with(|| tokio::spawn(work));
    }

    /// Whether one of a shard is under way.
    pub fn is_busy(&self, shard: ShardId) -> bool {
        self.0.get(&shard).is_some_and(|job| !job.is_finished())
    }

    /// Waits for all that are.
    pub async fn finish(self) {
        futures::future::join_all(self.0.into_values()).await;
    }
}
