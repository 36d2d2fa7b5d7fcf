//! Keeps cross-shard transactions out while the shards are copied for an export or a backup.
//!
//! The copies hold each transaction whole or not at all if every copy
//! * is taken behind a barrier that begins after all shards are paused and have no intents, and
//! * still contains the pause. Its lease can run out at any time, so only the copy proves that.

use std::time::Duration;

use raft::Mutant;
use resp::ReplyError;
use storage::SLOTS;

use crate::Shards;
use talus_commands::COMPATIBILITY_LEVEL;

/// How long a stalled copy may delay transactions.
const PAUSE_MAX: Duration = Duration::from_secs(30);

impl Shards {
    /// Whether the cluster can run cross-shard transactions. Once true, it stays true.
    #[doc(hidden)]
    pub fn copies_need_pause(&self) -> bool {
        self.system.level() >= COMPATIBILITY_LEVEL && self.system.current.load().is_split()
    }

    /// Runs `copy` during a pause of all shards. It gets the ID that each copy of a data shard must contain.
    ///
    /// # Errors
    /// A shard cannot be paused, or `copy` takes too long.
    #[doc(hidden)]
    pub async fn copy_while_paused<F: Future>(
        &self,
        copy: impl FnOnce(Option<u64>) -> F,
    ) -> Result<F::Output, ReplyError> {
        if Mutant::CopyWithoutDrain.is_on() {
            return Ok(copy(None).await);
        }
        let paused = self.pause_transactions(0..SLOTS).await.map_err(|why| match why {
            ReplyError::ClusterDown(_) => why,
            _ => ReplyError::ClusterDown(format!("cannot pause cross-shard transactions: {why}")),
        })?;
        let copied = tokio::time::timeout(PAUSE_MAX, copy(Some(paused.id))).await;
        paused.resume().await;
        copied.map_err(|_| {
            ReplyError::ClusterDown(format!(
                "taking snapshots of all shards took longer than {PAUSE_MAX:?}; retry when the \
                 nodes are less busy"
            ))
        })
    }
}
