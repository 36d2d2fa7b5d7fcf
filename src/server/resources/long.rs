//! Work for one client that takes long, done where no other client waits behind it.
//!
//! Each piece has a thread of its own while it lasts, which yields the processor to all others. So
//! many are at work at a time, because each may hold a large reply in memory. One that waits for its
//! client to take what is ready leaves its turn to others.
//!
//! Invariants
//! * What is held while a client is waited for finds room in the budget of all clients, or keeps others from
//!   beginning: so beyond the budget there is no more than a few may come to hold.
//! * Nobody lacks a thread or room for long because clients are slow: the slowest make way (`shortage`).

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::executor::block_on;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::budget::{Budget, Share};
use super::shortage::Shortage;
use crate::now;

/// So many are at work at a time; more wait for their turn.
const AT_ONCE_MAX: usize = 4;
/// So many have a thread, at work or not.
const THREADS_MAX: usize = 64;
/// How much less of a busy processor such a thread gets: a tenth of what others get.
const NICENESS: i32 = 10;

/// The pieces of long work that are under way.
#[derive(Clone)]
pub struct LongWork {
    threads: Arc<Semaphore>,
    turns: Arc<Semaphore>,
    /// For those that begin: it is not known yet how much they will hold.
    beginnings: Arc<Semaphore>,
    running: Arc<Mutex<Running>>,
    budget: Arc<Budget>,
    /// Of threads, and of room in the budget.
    pub(crate) shortage: Arc<Shortage>,
}

#[derive(Default)]
struct Running {
    begun: u64,
    pieces: BTreeMap<u64, (String, Instant)>,
}

impl LongWork {
    /// None yet. What it holds is charged to `budget`.
    pub fn new(budget: Arc<Budget>) -> Self {
        Self {
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            turns: Arc::new(Semaphore::new(AT_ONCE_MAX)),
            beginnings: Arc::new(Semaphore::new(AT_ONCE_MAX)),
            running: Arc::default(),
            budget,
            shortage: Arc::default(),
        }
    }

    /// Does `work` when it is its turn. `what` tells an operator what is going on.
    pub async fn run<T: Send + 'static>(
        &self,
        what: String,
        work: impl FnOnce(&mut Turn) -> T + Send + 'static,
    ) -> T {
        let beginning = Some(one_of(&self.beginnings).await);
        let place = self.place().await;
        let permit = Some(one_of(&self.turns).await);
        let mut turn = Turn { work: self.clone(), permit, beginning, room: self.budget.share() };
        let piece = Piece::begin(Arc::clone(&self.running), what);
        let (done, result) = oneshot::channel();
        let builder = std::thread::Builder::new().stack_size(raft::STACK_BYTES);
        let thread = builder.name("long-work".into()).spawn(move || {
            // Where that is refused, the thread is as important as any other.
            let _ = rustix::process::nice(NICENESS);
            let result = catch_unwind(AssertUnwindSafe(|| work(&mut turn)));
            drop((turn, place, piece));
            // Whoever asked may be gone.
            let _ = done.send(result);
        });
        if let Err(error) = thread {
            talus_base::fault::fatal(&format!(
                "cannot start a thread for a long-running request: {error}"
            ));
        }
        match result.await.expect("it is always sent") {
            Ok(result) => result,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }

    /// A place among those that have a thread.
    async fn place(&self) -> OwnedSemaphorePermit {
        if let Ok(place) = Arc::clone(&self.threads).try_acquire_owned() {
            return place;
        }
        let _lack = self.shortage.begin();
        one_of(&self.threads).await
    }

    /// What is under way, and for how long.
    pub fn running(&self) -> Vec<(String, Duration)> {
        let running = self.running.lock();
        running.pieces.values().map(|(what, since)| (what.clone(), since.elapsed())).collect()
    }
}

/// The right of a piece to be at work.
pub struct Turn {
    work: LongWork,
    permit: Option<OwnedSemaphorePermit>,
    /// Until it turns out that there is room for what it holds.
    beginning: Option<OwnedSemaphorePermit>,
    /// For what is held while it waits.
    room: Share,
}

impl Turn {
    /// Waits for somebody, while others may be at work and so many bytes are held.
    pub fn pause<T>(&mut self, held: usize, wait: impl FnOnce() -> T) -> T {
        self.permit = None;
        let result = if self.room.try_set(held) {
            self.beginning = None;
            wait()
        } else {
            let _lack = self.work.shortage.begin();
            wait()
        };
        self.permit = Some(block_on(one_of(&self.work.turns)));
        result
    }
}

async fn one_of(permits: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(permits).acquire_owned().await.expect("it is never closed")
}

/// A piece's place in the list of what is under way.
struct Piece {
    running: Arc<Mutex<Running>>,
    number: u64,
}

impl Piece {
    fn begin(running: Arc<Mutex<Running>>, what: String) -> Self {
        let mut list = running.lock();
        list.begun += 1;
        let number = list.begun;
        list.pieces.insert(number, (what, now()));
        drop(list);
        Self { running, number }
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.running.lock().pieces.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use talus_base::config::{Live, Loaded};

    const MB: usize = 1 << 20;

    fn long_work() -> LongWork {
        let mut loaded = Loaded::default();
        loaded.config.limits.clients_bytes_max.0 = MB as u64;
        LongWork::new(Budget::new(Live::new(loaded)))
    }

    #[tokio::test]
    async fn what_is_under_way_is_told_and_bounded() {
        let long = long_work();
        let (go, gone) = std::sync::mpsc::channel::<()>();
        let gone = Arc::new(Mutex::new(gone));
        let pieces: Vec<_> = (0..=AT_ONCE_MAX)
            .map(|number| {
                let (long, gone) = (long.clone(), Arc::clone(&gone));
                tokio::spawn(async move {
                    long.run(format!("piece {number}"), move |_| gone.lock().recv().is_err()).await;
                })
            })
            .collect();
        while long.running().len() < AT_ONCE_MAX {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(long.running()[0].0.starts_with("piece"));
        drop(go);
        for piece in pieces {
            piece.await.expect("it ends");
        }
        assert!(long.running().is_empty());
    }

    /// Lets so many wait for their clients, each with so many bytes, and does `meanwhile` when they do.
    async fn while_clients_are_slow(
        long: &LongWork,
        clients: usize,
        held: usize,
        meanwhile: impl Future<Output = ()>,
    ) {
        let (go, gone) = std::sync::mpsc::channel::<()>();
        let gone = Arc::new(Mutex::new(gone));
        let give = |_| {
            let (long, gone) = (long.clone(), Arc::clone(&gone));
            let wait = move || gone.lock().recv().is_err();
            tokio::spawn(async move {
                long.run("giving".into(), move |turn| turn.pause(held, wait)).await
            })
        };
        let waiting: Vec<_> = (0..clients).map(give).collect();
        while long.running().len() < clients {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        meanwhile.await;
        drop(go);
        for piece in waiting {
            assert!(piece.await.expect("it ends"));
        }
    }

    #[tokio::test]
    async fn who_waits_for_a_client_holds_nobody_up() {
        let long = long_work();
        while_clients_are_slow(&long, 2 * AT_ONCE_MAX, 100, async {
            assert_eq!(long.run("other work".into(), |_| 7).await, 7);
        })
        .await;
    }

    #[tokio::test]
    async fn what_finds_no_room_keeps_others_from_beginning() {
        let long = long_work();
        // The first one finds room, because nobody holds anything.
        while_clients_are_slow(&long, 1 + AT_ONCE_MAX, 8 * MB, async {
            long.shortage.reaches_me().await;
            let other = long.run("other work".into(), |_| ());
            let moment = Duration::from_millis(100);
            assert!(tokio::time::timeout(moment, other).await.is_err(), "there is too much");
        })
        .await;
    }

    #[tokio::test]
    async fn who_finds_no_thread_has_slow_clients_make_way() {
        let long = long_work();
        while_clients_are_slow(&long, THREADS_MAX, 0, async {
            let reached = long.shortage.reaches_me();
            let other = long.run("other work".into(), |_| ());
            tokio::select! {
                () = reached => {}
                () = other => panic!("there are more threads"),
            }
        })
        .await;
    }
}
