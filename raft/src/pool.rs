//! The threads on which the shards of a node apply their entries.
//!
//! Shards get their entries at the same moment, with the one sync of the log. A thread for each would mean a
//! wake-up for each, so a few threads take one shard after the other. But a shard may compute for seconds, or wait
//! for room on the disk: work that finds no thread in time gets another one.
//!
//! Invariants
//! * A piece of work is polled by one thread at a time, and once more after it was woken.
//! * While any is queued, a thread that is not busy knows of it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::thread::{self, Thread, ThreadId};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};

use crate::runtime::STACK_BYTES;
use crate::worker::stop_the_process;

/// Longer than most chunks take, and short beside what clients wait for anyway.
const PATIENCE: Duration = Duration::from_millis(2);
/// When work has waited for so many times the patience, there are so many times the threads: all may be reading files.
const BACKLOG_FACTOR: u32 = 10;
/// A thread that waits costs a third of a megabyte in stack and in the allocator's caches.
const IDLE: Duration = Duration::from_secs(5);

/// Work that was woken, and what is to be polled.
type Ready = (Arc<Work>, BoxFuture<'static, ()>);

/// See the module.
pub(crate) struct Pool {
    /// So many threads are busy at a time, unless they are held up.
    width: usize,
    /// One counts as held up when its work has taken so long.
    patience: Duration,
    /// A thread ends after so long without work.
    idle: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Each with the time at which it came.
    queue: VecDeque<(Ready, Instant)>,
    /// The threads at work and since when, but for those that were found held up.
    busy: Vec<(ThreadId, Instant)>,
    /// The threads that wait. The last is called first, so that those which are not needed end.
    asleep: Vec<Thread>,
    /// A thread was woken or started, and has yet to look at the queue.
    is_called: bool,
    /// One waits only until the end of the patience.
    is_watched: bool,
}

struct Work {
    pool: Arc<Pool>,
    stage: Mutex<Stage>,
}

enum Stage {
    Parked(BoxFuture<'static, ()>),
    /// In the queue, or at a thread.
    Taken,
    /// The same, and it has to be polled again.
    Woken,
}

impl Pool {
    /// A thread for each core: while clients wait for the shards to apply, there is little else to do.
    pub fn for_this_machine() -> Arc<Self> {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Self::new(cores, PATIENCE, IDLE)
    }

    fn new(width: usize, patience: Duration, idle: Duration) -> Arc<Self> {
        Arc::new(Self { width, patience, idle, state: Mutex::default() })
    }

    /// Has work, which may block, run to its end.
    pub fn start(self: &Arc<Self>, work: BoxFuture<'static, ()>) {
        Arc::new(Work { pool: Arc::clone(self), stage: Mutex::new(Stage::Parked(work)) }).wake();
    }

    /// Has a thread look at the queue, unless one will in time.
    fn call(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let may_wait = state.is_watched && state.busy.len() >= self.width;
        if state.queue.is_empty() || may_wait || state.is_called {
            return;
        }
        state.is_called = true;
        let sleeper = state.asleep.pop();
        drop(state);
        sleeper.map_or_else(|| Arc::clone(self).add_thread(), |thread| thread.unpark());
    }

    fn add_thread(self: Arc<Self>) {
        let thread = thread::Builder::new().name("apply".into()).stack_size(STACK_BYTES);
        if let Err(error) = thread.spawn(move || self.run()) {
            stop_the_process()(&format!("cannot start a thread: {error}"));
        }
    }

    fn run(self: &Arc<Self>) {
        let (mut state, own) = (self.state.lock(), thread::current().id());
        state.is_called = false;
        while let Some((work, future)) = self.next(&mut state) {
            state.busy.push((own, Instant::now()));
            self.call(state);
            work.poll(future);
            state = self.state.lock();
            state.busy.retain(|(id, _)| *id != own);
        }
    }

    fn width_after(&self, waited: Duration) -> usize {
        let is_backlog = waited >= BACKLOG_FACTOR * self.patience;
        if is_backlog { BACKLOG_FACTOR as usize * self.width } else { self.width }
    }

    /// Waits for work; none if this thread is to end.
    fn next(&self, state: &mut MutexGuard<'_, State>) -> Option<Ready> {
        let begun = Instant::now();
        loop {
            state.busy.retain(|(_, since)| since.elapsed() < self.patience);
            match state.queue.front().map(|(_, since)| self.width_after(since.elapsed())) {
                Some(width) if state.busy.len() < width => {
                    return state.queue.pop_front().map(|(ready, _)| ready);
                }
                Some(_) if !state.is_watched => {
                    let left = self.patience.saturating_sub(state.busy[0].1.elapsed());
                    state.is_watched = true;
                    sleep(state, left);
                    state.is_watched = false;
                }
                _ if begun.elapsed() >= self.idle => return None,
                _ => sleep(state, self.idle),
            }
        }
    }
}

/// Waits for a call, at most so long.
fn sleep(state: &mut MutexGuard<'_, State>, limit: Duration) {
    let own = thread::current();
    state.asleep.push(own.clone());
    MutexGuard::unlocked(state, || thread::park_timeout(limit));
    match state.asleep.iter().rposition(|thread| thread.id() == own.id()) {
        Some(at) => _ = state.asleep.remove(at),
        // Whoever has called it has removed it.
        None => state.is_called = false,
    }
}

impl Work {
    fn poll(self: &Arc<Self>, mut future: BoxFuture<'static, ()>) {
        let waker = Waker::from(Arc::clone(self));
        while future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            let mut stage = self.stage.lock();
            if matches!(std::mem::replace(&mut *stage, Stage::Taken), Stage::Taken) {
                *stage = Stage::Parked(future);
                return;
            }
        }
    }
}

impl Wake for Work {
    fn wake(self: Arc<Self>) {
        let mut stage = self.stage.lock();
        if let Stage::Parked(future) = std::mem::replace(&mut *stage, Stage::Woken) {
            *stage = Stage::Taken;
            drop(stage);
            let mut state = self.pool.state.lock();
            state.queue.push_back(((Arc::clone(&self), future), Instant::now()));
            self.pool.call(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    const LONG: Duration = Duration::from_secs(30);

    /// Starts work, and returns what calls it and waits for its answer.
    fn echo(pool: &Arc<Pool>) -> impl Fn() + use<> {
        let (calls, mut queue) = tokio::sync::mpsc::unbounded_channel();
        let (answer, answers) = mpsc::channel();
        pool.start(Box::pin(async move {
            while queue.recv().await.is_some() {
                answer.send(()).expect("is heard");
            }
        }));
        move || {
            calls.send(()).expect("is there");
            answers.recv_timeout(LONG).expect("is answered");
        }
    }

    /// Returns when so many pieces of work block at once. They do until the result is waited at.
    fn block(pool: &Arc<Pool>, count: usize) -> Arc<Barrier> {
        let (end, (begin, begun)) = (Arc::new(Barrier::new(count + 1)), mpsc::channel());
        for (end, begin) in vec![(Arc::clone(&end), begin); count] {
            pool.start(Box::pin(async move {
                begin.send(()).expect("is heard");
                end.wait();
            }));
        }
        (0..count).for_each(|_| begun.recv_timeout(LONG).expect("gets a thread"));
        end
    }

    #[test]
    fn work_outlasts_its_threads_and_misses_no_call() {
        let pool = Pool::new(1, Duration::from_micros(50), Duration::from_micros(200));
        let caller = || {
            let call = echo(&pool);
            let pauses = (0..400).chain([100_000]).map(Duration::from_micros);
            pauses.map(thread::sleep).for_each(|()| call());
        };
        thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(caller)));
        let begun = Instant::now();
        while Arc::strong_count(&pool) > 1 {
            assert!(begun.elapsed() < LONG, "threads and work end");
            thread::yield_now();
        }
    }

    #[test]
    fn each_core_gets_work_at_once_and_more_work_waits() {
        let pool = Pool::new(8, 2 * LONG, LONG);
        let (end, (begin, begun)) = (block(&pool, 8), mpsc::channel());
        pool.start(Box::pin(async move { begin.send(()).expect("is heard") }));
        assert!(begun.recv_timeout(Duration::from_millis(100)).is_err());
        end.wait();
        begun.recv_timeout(LONG).expect("gets a thread");
    }

    #[test]
    fn work_that_blocks_is_waited_for_only_once() {
        let pool = Pool::new(1, LONG / 1000, LONG);
        let (end, call, begun) = (block(&pool, 5), echo(&pool), Instant::now());
        (0..2000).for_each(|_| call());
        assert!(begun.elapsed() < LONG);
        end.wait();
    }
}
