//! The CPU time of other threads, which distinguishes long work from a stall.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A thread of this process. A cheap handle.
#[derive(Clone)]
pub struct Activity(Arc<Thread>);

struct Thread {
    /// Its `stat` file, if `/proc` is mounted.
    stat: Option<PathBuf>,
    awaited: Mutex<Awaited>,
}

#[derive(Clone)]
enum Awaited {
    Nothing,
    Thread(Activity),
    Outside,
}

thread_local! {
    static CURRENT: Activity = {
        let own = std::fs::read_link("/proc/thread-self").ok();
        let stat = own.map(|own| Path::new("/proc").join(own).join("stat"));
        Activity(Arc::new(Thread { stat, awaited: Mutex::new(Awaited::Nothing) }))
    };
}

impl Activity {
    /// The calling thread.
    pub fn current() -> Self {
        CURRENT.with(Self::clone)
    }

    /// Runs `wait`, during which the CPU time of `worker` replaces that of the calling thread.
    /// Without a worker, the caller counts as stalled even if it polls.
    pub fn waiting_for<T>(worker: Option<Self>, wait: impl FnOnce() -> T) -> T {
        let own = Self::current();
        *own.awaited() = worker.map_or(Awaited::Outside, Awaited::Thread);
        let result = wait();
        *own.awaited() = Awaited::Nothing;
        result
    }

    /// A number that changes while the thread, or the one that it waits for, uses the CPU.
    pub fn cpu_ticks(&self) -> Option<u64> {
        let thread = match self.awaited().clone() {
            Awaited::Nothing => self.clone(),
            Awaited::Thread(worker) => worker,
            Awaited::Outside => return None,
        };
        parse_ticks(&std::fs::read_to_string(thread.0.stat.as_ref()?).ok()?)
    }

    fn awaited(&self) -> MutexGuard<'_, Awaited> {
        self.0.awaited.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sums `utime` and `stime`, fields 14 and 15. Field 2 is the thread's name in parentheses.
fn parse_ticks(stat: &str) -> Option<u64> {
    let fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_user_and_system_time() {
        assert_eq!(parse_ticks("7 (a) b) R 1 7 7 0 -1 64 900 0 3 0 120 5 11 13 20"), Some(125));
    }

    #[test]
    fn a_waiting_thread_reports_the_ticks_of_its_worker() {
        let worker = Activity::current();
        while worker.cpu_ticks().unwrap() < 5 {}
        let waiter = std::thread::spawn(move || {
            let ticks = || Activity::current().cpu_ticks();
            assert!(Activity::waiting_for(Some(worker), ticks) >= Some(5));
            assert_eq!(Activity::waiting_for(None, ticks), None);
            assert!(ticks().is_some());
        });
        waiter.join().unwrap();
    }
}
