//! Clients that wait for something under a key, at all nodes, and whose turn it is.
//!
//! A blocking command is an ordinary write, an *attempt*, that its connection repeats when it is woken. Every node
//! sees every attempt in the log, so all know the same queues without asking each other, whoever leads. Each node
//! wakes its own clients when those before them have been served.
//!
//! A waiter whose keys span shards is only in the queues of its own node, and reports its attempts there itself.
//!
//! Invariants
//! * The queues decide the order and nothing else. What is popped is the answer to a write, which is applied once;
//!   nothing is popped for a node that does not ask.
//! * Every change after a vain attempt that could serve it wakes that waiter, or one before it.
//! * Who does not take its turn within `TURN_MAX` holds up nobody any longer.

mod queues;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::{Store, Touched, slot_of};
use tokio::sync::Notify;

use super::{Server, Shards, now};
use crate::read::barrier;
use crate::read::look::LOG_TIME;
use queues::Queues;
use talus_commands::{Wait, Want};
use talus_replication::keyspace::Attempt;

/// How long the attempt of a waiter may take to appear in the log, once it is its turn.
pub const TURN_MAX: Duration = Duration::from_millis(500);

/// The waiters of the cluster, as this node knows them.
#[derive(Default)]
pub struct Waiters {
    queues: Mutex<Queues>,
    /// For writers, who need no lock to learn that nobody waits.
    has_any: AtomicBool,
}

/// A client of this node among the waiters, until this is dropped.
pub struct Place<'w> {
    waiters: &'w Waiters,
    /// What its attempts carry in the log.
    pub id: u64,
    wake: Arc<Notify>,
}

impl Waiters {
    /// Before the first attempt of a client, or its first read.
    pub fn enter(&self, db: u32, wait: &Wait) -> Place<'_> {
        let (id, wake) = (rand::random::<u64>() | 1, Arc::new(Notify::new()));
        self.change(|queues| {
            queues.expect(id, Arc::clone(&wake));
            if wait.want == Want::Entry {
                queues.join(id, 0, db, wait);
            }
        });
        Place { waiters: self, id, wake }
    }

    /// Follows the log of a store, which may be at another node.
    pub fn applied(&self, store: Option<&Store>, touched: &Touched, attempts: Vec<Attempt>) {
        self.change(|queues| {
            queues.follow(touched, attempts);
            for db in BTreeSet::from_iter(&touched.emptied) {
                // A shard cannot tell what the keys of the others hold.
                let Some(store) = store.filter(|store| !store.is_split()) else {
                    return queues.begin_anew();
                };
                let header = |key: &[u8]| store.view(*db, LOG_TIME).header(key);
                queues.look_again(*db, |key| {
                    crate::damage::checked(store, header(key)).unwrap_or_default()
                });
            }
        });
    }

    /// Nothing is known any more: every client here asks again.
    pub fn wake_all(&self) {
        self.change(Queues::begin_anew);
    }

    /// Whether anybody waits.
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Under how many keys.
    pub fn key_count(&self) -> usize {
        self.queues.lock().key_count()
    }

    /// The number of keys on which XREADGROUP is blocked. Deleting such a key unblocks its clients.
    pub fn group_key_count(&self) -> usize {
        self.queues.lock().group_key_count()
    }

    /// Whether anybody waits to take something from one of these keys.
    pub fn want_any(&self, keys: &[(u32, &Bytes)]) -> bool {
        keys.iter().any(|(db, key)| self.queues.lock().has_takers(*db, key))
    }

    /// Returns when those are served for whom there is something under these keys, and those whom they wake.
    pub async fn served(&self, keys: &[(u32, &Bytes)]) {
        let holds = keys.iter().flat_map(|(db, key)| self.queues.lock().hold(*db, key));
        for mut hold in holds.collect::<Vec<_>>() {
            // Nothing is ever sent.
            let _ = hold.changed().await;
        }
    }

    fn change(&self, change: impl FnOnce(&mut Queues)) {
        let mut queues = self.queues.lock();
        change(&mut queues);
        queues.give_turns();
        self.has_any.store(!queues.is_empty(), Ordering::Relaxed);
    }
}

impl Place<'_> {
    /// Returns when it is worth asking again.
    pub async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Its attempt is on the way to the log: that of the next one here will come after it.
    pub fn has_asked(&self) {
        self.waiters.change(|queues| queues.has_asked(self.id));
    }

    /// Precedes each attempt of a cross-shard waiter. Returns the mark for [`Self::found_nothing`].
    pub(crate) fn begin_attempt(&self, db: u32, wait: &Wait) -> u64 {
        let mut mark = 0;
        self.waiters.change(|queues| mark = queues.begin_attempt(self.id, db, wait));
        mark
    }

    /// That attempt found nothing. A change since it began still wakes this waiter, or one before it.
    pub(crate) fn found_nothing(&self, db: u32, wait: &Wait, mark: u64) {
        self.waiters.change(|queues| queues.found_nothing(self.id, db, wait, mark));
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.waiters.change(|queues| queues.forget(self.id));
    }
}

/// Sees to it that nobody waits for a node that is gone, or at one that is cut off; for as long as this one runs.
pub async fn watch_waiters(server: Arc<Server>) {
    tokio::join!(watch_turns(&server.observers.waiters), watch_cluster(&server));
}

async fn watch_turns(waiters: &Waiters) {
    loop {
        tokio::time::sleep(TURN_MAX / 4).await;
        waiters.change(|queues| queues.pass_over_silent(now()));
    }
}

/// Who asks again at a node without a quorum gets an error, and can turn to another one.
async fn watch_cluster(server: &Server) {
    let waiters = &server.observers.waiters;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let replica = server.replica.load_full();
        if waiters.has_any() {
            match barrier(&replica).await {
                Ok(()) => wake_cut_off(waiters, &server.shards.load()),
                Err(_) => waiters.wake_all(),
            }
        }
        let members = replica.consensus.status().members;
        waiters.change(|queues| queues.pass_over(|node| !members.contains_key(&node)));
    }
}

/// The same for the waiters of single shards.
fn wake_cut_off(waiters: &Waiters, shards: &Shards) {
    let cut_off = shards.cut_off();
    if !cut_off.is_empty() {
        waiters
            .queues
            .lock()
            .wake_own(|key| cut_off.contains(&shards.route_of(slot_of(key)).shard));
    }
}
