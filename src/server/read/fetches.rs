//! Runs the file reads of all ready connections with one thread switch.
//!
//! A switch costs more than a read from the page cache, so one worker runs a whole batch and its connections are woken
//! together. Reads that wait for the disk should overlap instead, so a slow batch spreads over more workers.
//!
//! Invariants
//! * Batches are independent, and a stalled fetch delays the others of its batch by about [`STALL`].
//! * No worker is added to a batch that has one for each unfinished fetch.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

/// A batch with this many rows accepts no more, so that other cores share the work.
const BATCH_ROWS: usize = 64;
/// A worker that takes longer per row has probably waited for the disk.
const SLOW_ROW: Duration = Duration::from_micros(70);
/// Additional time for each worker, whose first reads find the CPU caches cold.
const WARM_UP: Duration = Duration::from_micros(250);
/// A slow worker ends, and this many replace it.
const FAN_OUT: usize = 4;
/// If no worker ends for this long, every queued fetch gets its own.
const STALL: Duration = Duration::from_millis(10);

/// Passes a result to its connection. It runs on the connection's runtime, where a wake-up is cheap.
type Delivery = Box<dyn FnOnce() + Send>;

struct Fetch {
    rows: usize,
    read: Box<dyn FnOnce() -> Delivery + Send>,
}

#[derive(Default)]
struct Batch {
    queued: VecDeque<Fetch>,
    finished: Vec<Delivery>,
    rows: usize,
    has_started: bool,
}

thread_local! {
    /// The latest batch of this client thread.
    static LATEST: RefCell<Weak<Mutex<Batch>>> = const { RefCell::new(Weak::new()) };
}

/// Runs a blocking `read` of about `rows` rows. The receiver fails if the runtime stops or the batch panics.
pub fn submit<T: Send + 'static>(
    rows: usize,
    read: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    let (sender, receiver) = oneshot::channel();
    let read = move || -> Delivery {
        let result = read();
        Box::new(move || drop(sender.send(result)))
    };
    enqueue(Fetch { rows: rows.max(1), read: Box::new(read) });
    receiver
}

fn enqueue(fetch: Fetch) {
    if let Some(latest) = LATEST.with_borrow(|latest| latest.upgrade()) {
        let mut batch = latest.lock();
        if !batch.has_started && batch.rows < BATCH_ROWS {
            batch.rows += fetch.rows;
            batch.queued.push_back(fetch);
            return;
        }
    }
    let batch = Batch { rows: fetch.rows, queued: VecDeque::from([fetch]), ..Batch::default() };
    let batch = Arc::new(Mutex::new(batch));
    LATEST.set(Arc::downgrade(&batch));
    tokio::spawn(supervise(batch));
}

/// Starts a batch once the ready connections have had their turn, and delivers its results.
async fn supervise(batch: Arc<Mutex<Batch>>) {
    yield_now().await;
    batch.lock().has_started = true;
    let mut unfinished = batch.lock().queued.len();
    let (mut workers, mut wanted) = (JoinSet::<()>::new(), 1);
    while unfinished > 0 {
        let queued = batch.lock().queued.len();
        for _ in 0..queued.min(wanted).min(unfinished.saturating_sub(workers.len())) {
            let batch = Arc::clone(&batch);
            workers.spawn_blocking(move || work(&batch));
        }
        let ended = match unfinished {
            1 => Ok(workers.join_next().await),
            _ => timeout(STALL, workers.join_next()).await,
        };
        wanted = match ended {
            Ok(Some(Ok(()))) => FAN_OUT,
            Ok(_) => return,
            Err(_) => usize::MAX,
        };
        let finished = std::mem::take(&mut batch.lock().finished);
        unfinished -= finished.len();
        finished.into_iter().for_each(|deliver| deliver());
    }
}

/// Runs queued fetches until they have been slow on average.
fn work(batch: &Mutex<Batch>) {
    let mut deadline = Instant::now() + WARM_UP;
    loop {
        let Some(Fetch { rows, read }) = batch.lock().queued.pop_front() else { return };
        deadline += SLOW_ROW * rows as u32;
        let delivery = read();
        batch.lock().finished.push(delivery);
        if Instant::now() > deadline {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn fetches_of_one_turn_share_batches_and_get_their_own_results() {
        let results = Vec::from_iter((0..BATCH_ROWS + 5).map(|at| submit(1, move || at)));
        let latest = LATEST.with_borrow(|latest| latest.upgrade()).expect("is pending");
        assert_eq!(latest.lock().queued.len(), 5);
        for (at, result) in results.into_iter().enumerate() {
            assert_eq!(result.await, Ok(at));
        }
        assert_eq!(submit(1, || 7).await, Ok(7), "a finished batch accepts nothing");
    }

    #[tokio::test]
    async fn stalled_fetches_overlap_and_block_no_others() {
        const STALLED: usize = 8;
        let disk = Arc::new(Barrier::new(STALLED + 1));
        let before = submit(1, || 1);
        let stalled = [(); STALLED].map(|()| {
            let disk = Arc::clone(&disk);
            submit(1, move || disk.wait())
        });
        let behind = submit(1, || 2);
        assert_eq!((before.await, behind.await), (Ok(1), Ok(2)));
        assert_eq!(submit(1, || 3).await, Ok(3));
        disk.wait();
        for result in stalled {
            assert!(result.await.is_ok());
        }
    }
}
