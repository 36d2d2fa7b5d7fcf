//! The threads on which the shards of a node apply their entries.
//!
//! Shards get their entries at the same moment, with the one sync of the log. A thread for each would cost more in
//! wake-ups than the work does, so a few threads take one shard after the other. But a shard may compute for seconds, or wait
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
/// A thread that waits costs a third of a megabyte in stack and in the allocator's caches.
const IDLE: Duration = Duration::from_secs(5);

/// Work that was woken, and what is to be polled.
type Ready = (Arc<Work>, BoxFuture<'static, ()>);

/// See the module.
pub(crate) struct Pool {
    /// So many threads are busy at a time, unless they are held up.
    width: usize,
    /// They count as held up when none has taken any work for so long.
    patience: Duration,
    /// A thread ends after so long without work.
    idle: Duration,
    state: Mutex<State>,
}

struct State {
    queue: VecDeque<Ready>,
    /// The threads at work, but for those that were found held up.
    busy: Vec<ThreadId>,
    /// When work was last taken.
    taken: Instant,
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
    /// It leaves one core to consensus and clients.
    pub fn for_this_machine() -> Arc<Self> {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Self::new((cores - 1).max(1), PATIENCE, IDLE)
    }

    fn new(width: usize, patience: Duration, idle: Duration) -> Arc<Self> {
        let (queue, busy, asleep, is_called, is_watched) = Default::default();
        let state = State { queue, busy, taken: Instant::now(), asleep, is_called, is_watched };
        Arc::new(Self { width, patience, idle, state: Mutex::new(state) })
    }

    /// Runs work to its end. It may block.
    pub fn start(self: &Arc<Self>, work: BoxFuture<'static, ()>) {
        Arc::new(Work { pool: Arc::clone(self), stage: Mutex::new(Stage::Parked(work)) }).wake();
    }

    /// Has a thread look at the queue, unless one will in time.
    fn call(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let may_wait = state.is_watched && state.busy.len() >= self.width;
        if state.queue.is_empty() || may_wait || std::mem::replace(&mut state.is_called, true) {
            return;
        }
        let sleeper = state.asleep.pop();
        drop(state);
        sleeper.map_or_else(|| Arc::clone(self).add_thread(), |thread| thread.unpark());
    }

    fn add_thread(self: Arc<Self>) {
        let thread = thread::Builder::new().name("apply".into()).stack_size(STACK_BYTES);
        if let Err(error) = thread.spawn(move || self.run()) {
            stop_the_process()(&format!("no thread can be started: {error}"));
        }
    }

    fn run(self: &Arc<Self>) {
        let (mut state, own) = (self.state.lock(), thread::current().id());
        state.is_called = false;
        while let Some((work, future)) = self.next(&mut state) {
            state.busy.push(own);
            state.taken = Instant::now();
            self.call(state);
            work.poll(future);
            state = self.state.lock();
            state.busy.retain(|id| *id != own);
        }
    }

    /// Waits for work; none if this thread is to end.
    fn next(&self, state: &mut MutexGuard<'_, State>) -> Option<Ready> {
        let begun = Instant::now();
        loop {
            let left = self.patience.saturating_sub(state.taken.elapsed());
            if left.is_zero() {
                state.busy.clear();
            }
            let has_work = !state.queue.is_empty();
            if has_work && state.busy.len() < self.width {
                return state.queue.pop_front();
            } else if has_work && !state.is_watched {
                state.is_watched = true;
                sleep(state, left);
                state.is_watched = false;
            } else {
                sleep(state, self.idle.checked_sub(begun.elapsed())?);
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
            state.queue.push_back((Arc::clone(&self), future));
            self.pool.call(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    const LONG: Duration = Duration::from_secs(30);

    /// Starts work, and returns what calls it and tells which thread has answered.
    fn echo(pool: &Arc<Pool>) -> impl Fn() -> ThreadId + use<> {
        let (calls, mut queue) = tokio::sync::mpsc::unbounded_channel();
        let (answer, answers) = mpsc::channel();
        pool.start(Box::pin(async move {
            while queue.recv().await.is_some() {
                answer.send(thread::current().id()).expect("is heard");
            }
        }));
        move || {
            calls.send(()).expect("is there");
            answers.recv_timeout(LONG).expect("is answered")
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
            let mut threads = Vec::from_iter(pauses.map(thread::sleep).map(|()| call()));
            threads.dedup();
            assert!(threads.len() > 1);
        };
        thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(caller)));
    }

    #[test]
    fn each_core_gets_work_at_once() {
        block(&Pool::new(8, 2 * LONG, LONG), 8).wait();
    }

    #[test]
    fn work_that_blocks_is_waited_for_only_once() {
        let pool = Pool::new(1, LONG / 1000, LONG);
        let (end, call, begun) = (block(&pool, 5), echo(&pool), Instant::now());
        (0..2000).for_each(|_| _ = call());
        assert!(begun.elapsed() < LONG);
        end.wait();
    }
}
