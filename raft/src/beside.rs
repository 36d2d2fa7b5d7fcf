//! Work that must not hold up consensus: it runs beside it, on a thread.
//!
//! A runtime that was built with one thread has no beside. There such work takes its turn with
//! everything else, so that whoever drives the runtime decides what happens when; that is how the
//! simulation runs a whole cluster in one thread.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinHandle, yield_now};

use crate::runtime::STACK_BYTES;
use crate::worker::stop_the_process;

/// A thread that was [started](start) ends after so long without work.
const IDLE: Duration = Duration::from_secs(5);

/// Whether everything here has to run on one thread.
fn is_alone() -> bool {
    Handle::try_current()
        .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::CurrentThread)
}

/// Runs file work where it may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    if is_alone() {
        yield_now().await;
        return work();
    }
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Starts work that waits now and then and blocks in between.
pub(crate) fn spawn<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    if is_alone() {
        return tokio::spawn(work);
    }
    tokio::task::spawn_blocking(|| futures::executor::block_on(work))
}

/// Does something that takes a while and that nobody waits for.
pub(crate) fn forget(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    if is_alone() {
        work();
        return Ok(());
    }
    std::thread::Builder::new().name(name.into()).spawn(work).map(drop)
}

/// Gives work a thread of its own whenever it has something to do. A thread that waits costs a third of a megabyte in stack
/// and in the allocator's caches, so one that has been idle ends, and whoever wakes the work starts another.
pub(crate) fn start(name: String, work: impl Future<Output = ()> + Send + 'static) {
    if is_alone() {
        tokio::spawn(work);
    } else {
        OnCall::new(name, IDLE, Box::pin(work)).wake();
    }
}

/// Work, and the way to its thread.
struct OnCall {
    name: String,
    idle: Duration,
    state: Mutex<State>,
    woken: Condvar,
}

struct State {
    is_woken: bool,
    /// The work, while no thread has it.
    parked: Option<BoxFuture<'static, ()>>,
}

impl OnCall {
    fn new(name: String, idle: Duration, work: BoxFuture<'static, ()>) -> Arc<Self> {
        let state = Mutex::new(State { is_woken: false, parked: Some(work) });
        Arc::new(Self { name, idle, state, woken: Condvar::new() })
    }

    fn run(self: Arc<Self>, mut work: BoxFuture<'static, ()>) {
        let waker = Waker::from(Arc::clone(&self));
        while work.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            let mut state = self.state.lock();
            self.woken.wait_while_for(&mut state, |state| !state.is_woken, self.idle);
            if !std::mem::take(&mut state.is_woken) {
                state.parked = Some(work);
                return;
            }
        }
    }
}

impl Wake for OnCall {
    fn wake(self: Arc<Self>) {
        let parked = {
            let mut state = self.state.lock();
            state.is_woken = true;
            state.parked.take()
        };
        let Some(work) = parked else {
            self.woken.notify_one();
            return;
        };
        let thread = std::thread::Builder::new().name(self.name.clone()).stack_size(STACK_BYTES);
        if let Err(error) = thread.spawn(|| self.run(work)) {
            stop_the_process()(&format!("no thread can be started: {error}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn work_outlasts_its_threads_and_misses_no_call() {
        let (calls, mut queue) = tokio::sync::mpsc::unbounded_channel();
        let (answer, answers) = mpsc::channel();
        let work = async move {
            while queue.recv().await.is_some() {
                answer.send(std::thread::current().id()).expect("is heard");
            }
        };
        OnCall::new("test".into(), Duration::from_micros(200), Box::pin(work)).wake();
        let call = |pause_us| {
            std::thread::sleep(Duration::from_micros(pause_us));
            calls.send(()).expect("is there");
            answers.recv_timeout(Duration::from_secs(30)).expect("is answered")
        };
        let mut threads = Vec::from_iter((0..400).chain([100_000]).map(call));
        threads.dedup();
        assert!(threads.len() > 1);
        drop(calls);
        assert_eq!(answers.recv(), Err(mpsc::RecvError), "it ends");
    }
}
