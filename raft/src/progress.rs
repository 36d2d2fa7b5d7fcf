//! Timeouts that are extended while a shard makes progress on long work.
//!
//! A timeout detects a shard that has stopped. A shard that is merely busy reports progress, and the timeout then counts
//! from its last report, up to a limit. A long apply makes progress while its thread uses CPU time, which a thread that
//! waits for a hung or full disk does not.
//!
//! Invariants
//! * Only long work reports progress, so ordinary traffic never extends the wait for a lost request.
//! * Writes follow the progress of a leader that has a quorum, which probes carry to every node.
//! * Neither consensus nor the result of a request depends on progress.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use throttle::activity::Activity;
use tokio::time::{Instant, timeout_at};

use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::types::ShardId;

/// The interval at which an extended deadline is reconsidered.
const RECHECK: Duration = Duration::from_millis(200);
/// A leader announces progress for this long, which exceeds the interval between probes.
const ANNOUNCED: Duration = Duration::from_millis(750);

/// The subject of a wait, which determines the progress that extends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// A write at the shard's leader.
    Write(ShardId),
    /// A read at this node's replica.
    Read(ShardId),
    /// A read at another node's replica.
    RemoteRead(ShardId),
    /// An operation of the node itself that needs its replica to finish applying.
    Apply(ShardId),
    /// Memory that queued requests of any shard may hold.
    Memory,
}

type Limits = Box<dyn Fn(Wait) -> Duration + Send + Sync>;

/// The progress of all shards, as one node knows it. A cheap handle.
#[derive(Clone, Default)]
pub struct Progress(Arc<Shared>);

#[derive(Default)]
struct Shared {
    limits: OnceLock<Limits>,
    /// The threads that are applying entries, with their last CPU sample.
    applying: Mutex<BTreeMap<ShardId, (Activity, Option<u64>)>>,
    local: Mutex<BTreeMap<ShardId, Instant>>,
    leaders: Mutex<BTreeMap<ShardId, Instant>>,
}

impl Progress {
    /// Sets the total time to which progress may extend each kind of wait. Only the first call has an effect, and no wait
    /// is extended before it.
    pub fn set_limits(&self, limits: impl Fn(Wait) -> Duration + Send + Sync + 'static) {
        self.0.limits.get_or_init(|| Box::new(limits));
    }

    /// Reports that long work of this node's replica has advanced.
    pub(crate) fn note(&self, shard: ShardId) {
        self.0.local.lock().insert(shard, Instant::now());
    }

    /// Reports that long work of the shard's leader has advanced.
    pub fn note_leader(&self, shard: ShardId) {
        self.0.leaders.lock().insert(shard, Instant::now());
    }

    /// Whether the subject of a wait has made progress during the last `period`.
    pub fn has_advanced(&self, wait: Wait, period: Duration) -> bool {
        let Shared { local, leaders, .. } = &*self.0;
        let last = match wait {
            Wait::Read(shard) | Wait::Apply(shard) => local.lock().get(&shard).copied(),
            Wait::Write(shard) | Wait::RemoteRead(shard) => leaders.lock().get(&shard).copied(),
            Wait::Memory => leaders.lock().values().max().copied(),
        };
        last.is_some_and(|last| last.elapsed() < period)
    }

    /// The total time that a wait with this `timeout` may take, as of now.
    pub fn extend(&self, wait: Wait, timeout: Duration) -> Duration {
        match self.0.limits.get() {
            Some(limit) if self.has_advanced(wait, timeout) => limit(wait).max(timeout),
            _ => timeout,
        }
    }

    /// The deadline of a wait that begins now.
    pub fn deadline(&self, wait: Wait, timeout: Duration) -> Deadline {
        Deadline { progress: self.clone(), wait, timeout, begun: Instant::now() }
    }

    /// Runs `apply`, during which the calling thread's CPU time counts as progress of the shard.
    pub(crate) fn watch<T>(&self, shard: ShardId, apply: impl FnOnce() -> T) -> T {
        let thread = Activity::current();
        self.0.applying.lock().insert(shard, (thread, None));
        let result = apply();
        self.0.applying.lock().remove(&shard);
        result
    }

    /// Notes progress for each apply that has been running, and has used CPU time, since the previous call.
    pub(crate) fn sample(&self) {
        for (shard, (thread, ticks)) in self.0.applying.lock().iter_mut() {
            let before = std::mem::replace(ticks, thread.cpu_ticks());
            if before.zip(*ticks).is_some_and(|(before, now)| before != now) {
                self.note(*shard);
            }
        }
    }
}

/// The end of one wait, which moves while its subject makes progress.
pub struct Deadline {
    progress: Progress,
    wait: Wait,
    timeout: Duration,
    begun: Instant,
}

impl Deadline {
    /// The same for a wait that began earlier.
    pub(crate) fn since(self, begun: Instant) -> Self {
        Self { begun, ..self }
    }

    /// Whether the wait must end now.
    pub fn has_passed(&self) -> bool {
        self.begun.elapsed() >= self.progress.extend(self.wait, self.timeout)
    }

    /// Awaits `work`, or returns `None` when the deadline passes.
    pub async fn run<T>(self, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, mut check) = (pin!(work), self.begun + self.timeout);
        loop {
            match timeout_at(check, &mut work).await {
                Ok(done) => return Some(done),
                Err(_) if self.has_passed() => return None,
                Err(_) => check = Instant::now() + RECHECK,
            }
        }
    }
}

#[doc(hidden)]
impl<S: StateMachine> Consensus<S> {
    /// The progress of all shards.
    pub fn progress(&self) -> &Progress {
        &self.probes().progress
    }

    /// Awaits `work` that depends on this replica's apply. Returns `None` after `timeout` without progress.
    pub async fn await_apply<T>(
        &self,
        timeout: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        self.progress().deadline(Wait::Apply(self.shard()), timeout).run(work).await
    }

    /// The shards that this node leads with a quorum and that have just made progress.
    pub(crate) fn busy_leaderships(&self) -> Vec<ShardId> {
        let recent =
            |(shard, at): (&ShardId, &Instant)| (at.elapsed() < ANNOUNCED).then_some(*shard);
        let mut busy = Vec::from_iter(self.progress().0.local.lock().iter().filter_map(recent));
        busy.retain(|shard| match *shard == ShardId::SYSTEM {
            true => self.shard() == *shard && self.status().is_leader() && self.contact().is_ok(),
            false => self.probes().leads.lock().contains(shard),
        });
        busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const SHARD: ShardId = ShardId(1);

    fn progress() -> Progress {
        let progress = Progress::default();
        progress.set_limits(|_| 5 * HOUR);
        progress
    }

    #[test]
    fn only_recent_progress_of_the_awaited_replica_extends_a_timeout() {
        let progress = progress();
        progress.note(SHARD);
        assert_eq!(progress.extend(Wait::Read(SHARD), HOUR), 5 * HOUR);
        assert_eq!(progress.extend(Wait::Read(SHARD), 6 * HOUR), 6 * HOUR);
        assert_eq!(progress.extend(Wait::Read(SHARD), Duration::ZERO), Duration::ZERO);
        for other in [Wait::Read(ShardId(2)), Wait::Write(SHARD), Wait::Memory] {
            assert_eq!(progress.extend(other, HOUR), HOUR);
        }
        progress.note_leader(ShardId(2));
        assert_eq!(progress.extend(Wait::Write(ShardId(2)), HOUR), 5 * HOUR);
        assert_eq!(progress.extend(Wait::Read(ShardId(2)), HOUR), HOUR);
    }

    #[test]
    fn only_an_apply_that_computes_between_two_samples_makes_progress() {
        let (progress, thread) = (progress(), Activity::current());
        let compute = || {
            let before = thread.cpu_ticks().unwrap();
            while thread.cpu_ticks() == Some(before) {}
            progress.sample();
        };
        let twice = || (0..2).for_each(|_| compute());
        (0..2).for_each(|_| progress.watch(SHARD, compute));
        progress.watch(SHARD, || {
            Activity::waiting_for(None, || (0..2).for_each(|_| progress.sample()))
        });
        assert!(!progress.has_advanced(Wait::Apply(SHARD), HOUR));
        progress.watch(SHARD, twice);
        assert!(progress.has_advanced(Wait::Apply(SHARD), HOUR));
    }
}
