//! How a request waits for locks, for at most `shards.lock_wait_ms`.
//!
//! The local replica only suggests when to try again. It may lag or be absent, so every single wait is short.

use std::sync::Arc;
use std::time::Duration;

use proto::log::v1::Item;
use resp::ReplyError;
use tokio::time::{Instant, sleep, timeout};

use super::queue::Turn;
use crate::Replica;
use crate::shards::Shards;
use talus_base::telemetry::Metrics;
use talus_replication::transaction::{Key, errors};

/// A refused transaction resends within this time, which renews its reservation.
const RESEND_AFTER: Duration = Duration::from_millis(80);
const BACKOFF_MIN: Duration = Duration::from_millis(1);
const BACKOFF_MAX: Duration = Duration::from_millis(50);

/// All waits of one request. Dropping it records them in the metrics.
#[derive(Default)]
pub(crate) struct LockWait {
    /// Set by the first wait.
    begun: Option<(Instant, Arc<Metrics>)>,
    total: Duration,
    backoff: Duration,
    /// The last key that was found contended.
    key: Option<Key>,
    has_timed_out: bool,
}

impl LockWait {
    /// Waits until another try is worthwhile. `keys` are those that may be locked.
    ///
    /// # Errors
    /// `BUSY` once the request has waited for too long.
    pub async fn wait(&mut self, shards: &Shards, keys: &[Key]) -> Result<(), ReplyError> {
        let (now, left) = (Instant::now(), self.time_left(shards));
        if left.is_zero() {
            self.has_timed_out = true;
            shards.observers.telemetry.counters.lock_timeouts.increment();
            return Err(errors::lock_timeout());
        }
        if let Some(lock) = LocalLock::among(shards, keys) {
            let _ = timeout(RESEND_AFTER.min(left), lock.released()).await;
            (self.key, self.backoff) = (Some(lock.key), Duration::ZERO);
        } else {
            if let [key] = keys {
                self.key = Some(key.clone());
            }
            self.backoff = (self.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
            let jittered = self.backoff.mul_f64(0.5 + rand::random::<f64>() / 2.0);
            sleep(jittered.min(left)).await;
        }
        self.total += now.elapsed();
        Ok(())
    }

    /// Waits for this node's earlier transactions. They may be stuck in other shards, so it uses only half its time.
    pub(super) async fn await_turn(&mut self, shards: &Shards, turn: &mut Turn<'_>) {
        let Some(key) = turn.contended() else { return };
        let (now, left) = (Instant::now(), self.time_left(shards));
        let _ = timeout(left / 2, turn.ready()).await;
        self.key = Some(key);
        self.total += now.elapsed();
    }

    /// The time spent waiting, without the tries in between.
    pub fn total(&self) -> Duration {
        self.total
    }

    pub fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    /// Whether a local replica shows a lock on any of these keys.
    pub fn sees_lock(shards: &Shards, keys: &[Key]) -> bool {
        LocalLock::among(shards, keys).is_some()
    }

    fn time_left(&mut self, shards: &Shards) -> Duration {
        let begin = || (Instant::now(), Arc::clone(&shards.observers.telemetry));
        let elapsed = self.begun.get_or_insert_with(begin).0.elapsed();
        shards.live.now().shards.lock_wait_ms.duration().saturating_sub(elapsed)
    }
}

impl Drop for LockWait {
    fn drop(&mut self) {
        if let Some((_, telemetry)) = &self.begun {
            let key = self.key.as_ref().map(|key| (key.db, &key.name[..]));
            telemetry.note_lock_wait(key, self.total);
        }
    }
}

/// A lock as a local replica shows it.
struct LocalLock {
    replica: Arc<Replica>,
    key: Key,
    holder: [u8; 24],
}

impl LocalLock {
    fn among(shards: &Shards, keys: &[Key]) -> Option<Self> {
        keys.iter().find_map(|key| {
            let replica = shards.route_of(key.slot()).serving()?;
            let holder = holder_of(&replica, key)?;
            Some(Self { replica, key: key.clone(), holder })
        })
    }

    async fn released(&self) {
        let mut applied = self.replica.consensus.watch_applied();
        while holder_of(&self.replica, &self.key) == Some(self.holder) {
            if applied.changed().await.is_err() {
                return sleep(BACKOFF_MAX).await;
            }
        }
    }
}

fn holder_of(replica: &Replica, key: &Key) -> Option<[u8; 24]> {
    replica.current.load().view(key.db, 0).lock_holder(key.db, &key.name).ok().flatten()
}

/// The keys that an item names or watches.
pub(crate) fn named_keys(item: &Item) -> Vec<Key> {
    let (mut keys, mut db) = (Vec::new(), item.db);
    for request in &item.requests {
        let Ok(command) = talus_commands::resolve_at(u32::MAX, &request.args) else { continue };
        keys.extend(command.keys_of(&request.args).map(|(name, _)| Key { db, name: name.clone() }));
        db = talus_commands::selects(command, &request.args).unwrap_or(db);
    }
    keys.extend(item.watches.iter().map(|watch| Key { db: watch.db, name: watch.key.clone() }));
    keys
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proto::log::v1::{Request, Watch};

    use super::*;

    #[test]
    fn named_keys_follow_select_and_include_watches() {
        let requests = ["SET a 1", "SELECT 2", "RENAME b c"]
            .map(|line| Request { args: line.split(' ').map(Bytes::from).collect() });
        let watches = vec![Watch { db: 3, key: "d".into(), version: 0 }];
        let item = Item { db: 1, requests: requests.into(), watches, ..Item::default() };
        let expected = [(1, "a"), (2, "b"), (2, "c"), (3, "d")];
        assert_eq!(named_keys(&item), expected.map(|(db, name)| Key { db, name: name.into() }));
    }
}
