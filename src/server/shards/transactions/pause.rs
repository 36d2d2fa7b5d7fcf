//! Keeps transactions out of a range of slots, for flushes, splits, backups and exports.
//!
//! A pause is a lease, so it ends by itself if this node dies. Its holder must therefore verify it: a flush or split is
//! refused while there are intents, and a backup looks for the pause in its checkpoints.
//!
//! A child shard inherits the pauses of its parent, so every message follows the ends that the shards report.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use resp::ReplyError;
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout};

use super::LockWait;
use super::delivery::is_uncertain;
use super::resolver::intents_in;
use crate::Replica;
use crate::shards::Shards;
use talus_replication::transaction::{Message, Pause, Verb, Vote};

const LEASE: Duration = Duration::from_secs(5);
const RENEW_AFTER: Duration = Duration::from_secs(1);

/// A pause, which is renewed in the background. Dropping it resumes transactions.
pub struct Paused {
    pub id: u64,
    /// Both channels signal by closing.
    held: oneshot::Sender<()>,
    resumed: oneshot::Receiver<()>,
}

impl Paused {
    /// Ends the pause, and waits until the shards know or its lease has expired.
    pub async fn resume(self) {
        drop(self.held);
        let _ = timeout(LEASE, self.resumed).await;
    }
}

/// The pauses that have no task yet. The resolver's loop starts the tasks, which have to own the [`Shards`].
#[derive(Default)]
pub(super) struct NewPauses {
    leases: Mutex<Vec<Lease>>,
    added: Notify,
}

/// The background task's side of a [`Paused`].
struct Lease {
    id: u64,
    slots: Range<u16>,
    released: oneshot::Receiver<()>,
    resuming: oneshot::Sender<()>,
}

/// The ranges of the shards that still have intents.
type Busy = Result<Vec<Range<u16>>, ReplyError>;

impl Shards {
    /// Pauses the shards of these slots, and returns when none of them has an intent. Requires feature level 5.
    ///
    /// # Errors
    /// A shard is unavailable, or its transactions do not end within `shards.lock_wait_ms`.
    #[doc(hidden)]
    pub async fn pause_transactions(&self, slots: Range<u16>) -> Result<Paused, ReplyError> {
        let (id, slots) = (rand::random::<u64>(), self.route_of(slots.start).first()..slots.end);
        let ((held, released), (resuming, resumed)) = (oneshot::channel(), oneshot::channel());
        // Registered first, so that a failure also resumes.
        let pauses = &self.coordinator.pauses;
        pauses.leases.lock().push(Lease { id, slots: slots.clone(), released, resuming });
        pauses.added.notify_one();
        let mut busy = self.tell_all(vec![slots], pause(id, false)).await?;
        let mut wait = LockWait::default();
        while !busy.is_empty() {
            wait.wait(self, &[]).await?;
            busy = self.tell_all(busy, pause(id, true)).await?;
        }
        Ok(Paused { id, held, resumed })
    }

    /// Pauses the shard of a local replica once its current intents have ended. A split is retried until it succeeds,
    /// so pausing at once would let one stuck transaction keep all others out of the shard.
    ///
    /// # Errors
    /// As for [`pause_transactions`](Self::pause_transactions).
    #[doc(hidden)]
    pub async fn pause_for_split(&self, replica: &Replica) -> Result<Paused, ReplyError> {
        let (earlier, mut wait) = (intents_in(replica), LockWait::default());
        while !intents_in(replica).is_disjoint(&earlier) {
            wait.wait(self, &[]).await?;
        }
        let slots = replica.current.load().slots();
        self.pause_transactions(slots).await
    }

    /// Waits for new pauses for at most `limit`, and starts their tasks.
    pub(super) async fn maintain_new_pauses(self: &Arc<Self>, limit: Duration) {
        let pauses = &self.coordinator.pauses;
        let _ = timeout(limit, pauses.added.notified()).await;
        let leases = std::mem::take(&mut *pauses.leases.lock());
        for lease in leases {
            tokio::spawn(maintain(Arc::clone(self), lease));
        }
    }

    /// Sends `Pause` or `Resume` to all shards of some ranges, concurrently.
    async fn tell_all(&self, ranges: Vec<Range<u16>>, verb: Verb) -> Busy {
        let (message, table) = (Message::new(verb, Vec::new()), self.table.load_full());
        let walks = Vec::from_iter(
            ranges.into_iter().flat_map(|it| table.divide(it)).map(|it| self.tell(it, &message)),
        );
        let busy: Result<Vec<_>, ReplyError> = join_all(walks).await.into_iter().collect();
        Ok(busy?.concat())
    }

    /// Sends it to one shard, and to those that have split off within `slots`.
    async fn tell(&self, slots: Range<u16>, message: &Message) -> Busy {
        let failed = |why: &str| {
            ReplyError::ClusterDown(format!("cannot pause cross-shard transactions: {why}; retry"))
        };
        let (mut route, mut busy) = (self.route_of(slots.start), Vec::new());
        loop {
            let (end, intents) = match self.send_message(route.shard, message).await {
                Ok(Vote::Status { end, intents }) => (end, intents),
                Ok(_) => return Err(failed("the pause has expired in a shard")),
                Err(error) if is_uncertain(&error) => return Err(failed("a shard did not answer")),
                Err(error) => return Err(error),
            };
            if intents > 0 {
                busy.push(route.first()..end);
            }
            if end >= slots.end {
                return Ok(busy);
            }
            route = self.learn(end);
        }
    }
}

fn pause(id: u64, is_renewal: bool) -> Verb {
    Verb::Pause(Pause { id, lease_ms: LEASE.as_millis() as u64, is_renewal })
}

/// Renews a pause until its holder releases it, and then resumes transactions.
async fn maintain(shards: Arc<Shards>, lease: Lease) {
    let Lease { id, slots, released, resuming } = lease;
    let renew = async {
        loop {
            sleep(RENEW_AFTER).await;
            // An unavailable shard must not delay the next renewal in the others.
            let _ =
                timeout(RENEW_AFTER, shards.tell_all(vec![slots.clone()], pause(id, true))).await;
        }
    };
    tokio::select! {
        biased;
        _ = released => {}
        () = renew => {}
    }
    let _ = shards.tell_all(vec![slots], Verb::Resume(id)).await;
    drop(resuming);
}
