//! Answers steps on locked keys from a local replica, which saves a script one Raft commit per call.
//!
//! A previewed step travels with its shard's next round. The attempt commits only if that gives the same reply.

use std::sync::Arc;
use std::time::Duration;

use resp::Reply;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Attempt;
use talus_replication::transaction::{Key, Step};

/// A script continues without previews if a local replica lags by more than this.
const LAG_MAX: Duration = Duration::from_millis(500);

impl Attempt<'_> {
    /// Enables previews for the following steps, unless one of this request has been wrong.
    pub fn allow_previews(&mut self) {
        self.uses_previews = self.trusts_previews;
    }

    /// Previews as many leading steps as possible, and returns their replies.
    pub(super) async fn preview(&mut self, steps: &[(u16, Step)]) -> Vec<Reply> {
        let mut replies = Vec::new();
        if !self.uses_previews || !self.has_locks_for(steps) {
            return replies;
        }
        for (slot, step) in steps {
            let Some(reply) = self.preview_one(*slot, step.clone()).await else { break };
            self.participant(*slot).push_previewed(step.clone(), &reply);
            replies.push(reply);
        }
        replies
    }

    /// Whether locking a key now would allow previews of the steps on it.
    pub fn gains_from_locking(&self, key: &Key) -> bool {
        let route = self.table.route_of(key.slot());
        self.uses_previews
            && route.serving().is_some()
            && self.participants.get(&route.first()).is_none_or(|it| !it.locked.contains(key))
    }

    fn has_locks_for(&self, steps: &[(u16, Step)]) -> bool {
        steps.iter().all(|(slot, step)| {
            self.participants.get(&self.shard_of(*slot)).is_some_and(|it| it.has_locks_for(step))
        })
    }

    async fn preview_one(&mut self, slot: u16, step: Step) -> Option<Reply> {
        let (id, replica) = (self.id, self.table.route_of(slot).serving()?);
        let participant = self.participant(slot);
        if !participant.may_preview() {
            return None;
        }
        let (index, previewer) = (participant.index, Arc::clone(&participant.previewer));
        let caught_up = timeout(LAG_MAX, replica.consensus.reach(index)).await;
        if !matches!(caught_up, Ok(Ok(()))) {
            self.uses_previews = false;
            return None;
        }
        let store = replica.current.load_full();
        spawn_blocking(move || previewer.lock().preview(&store, id, &step)).await.ok()?
    }
}
