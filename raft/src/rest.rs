//! Shards with data rest while nobody uses them: no timer runs in them, and no heartbeat is sent.
//!
//! The reply to a probe names the shards that its node leads. That is one heartbeat for all of them: a follower stands
//! for no election while the node of its leader says so. Whatever needs a quorum stirs the leader first.
//!
//! Invariants
//! * The safety of consensus depends on none of it: to rest is to be slow.
//! * A leader that finds no majority of its voters present names the shard no more, and resigns if none answers it.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::consensus::{Consensus, Inner};
use crate::contact::Lost;
use crate::machine::StateMachine;
use crate::probe::Probes;
use crate::status::Status;

/// A leader rests after so long without use. By then its followers have heard what is committed.
const IDLE: Duration = Duration::from_secs(2);
/// Housekeeping takes so many times as long between two looks while a log does not grow.
const SLOWER: u32 = 8;

/// How one replica rests.
#[derive(Default)]
pub(crate) struct Rest {
    is_resting: AtomicBool,
    /// Since it was last looked after.
    was_used: AtomicBool,
    /// [`Probes::arrivals`] then.
    arrivals: AtomicU64,
    /// When it was last used, and since when it leads without resting.
    times: Mutex<Option<[Instant; 2]>>,
    /// What was applied when housekeeping last looked.
    applied: AtomicU64,
    /// Of [`Probes::awake`], unless it rests.
    awake: Mutex<Option<Arc<()>>>,
}

impl Rest {
    /// That of a replica which has just been opened.
    pub fn awake(probes: &Probes) -> Self {
        Self { awake: Mutex::new(Some(Arc::clone(&probes.awake))), ..Self::default() }
    }
}

impl<S: StateMachine> Inner<S> {
    /// See [`Consensus::stir`].
    pub(crate) fn stir(&self) -> bool {
        self.rest.was_used.store(true, SeqCst);
        self.rest.is_resting.load(SeqCst)
            && self.status.borrow().is_leader()
            && self.set_resting(false)
    }

    /// Returns whether that is new.
    pub(crate) fn set_resting(&self, rests: bool) -> bool {
        let mut times = self.rest.times.lock();
        let is_new = self.rest.is_resting.swap(rests, SeqCst) != rests;
        if is_new {
            self.raft().runtime_config().tick(!rests);
            // Until `stand_by` allows it again.
            self.raft().runtime_config().elect(false);
            *times = None;
            *self.rest.awake.lock() = (!rests).then(|| Arc::clone(&self.sender().probes.awake));
        }
        is_new
    }

    /// Whether it stands for election when its leader is silent; never while it rests.
    pub(crate) async fn allow_elections(&self, allowed: bool) {
        if self.switch_elections(allowed) && allowed {
            // openraft may forget a timeout that has ended just before. Consensus that has stopped says so elsewhere.
            let _ = self.raft().trigger().tick().await;
        }
    }

    /// Returns whether that is new. To set what is set would wake consensus.
    fn switch_elections(&self, allowed: bool) -> bool {
        let (_times, config) = (self.rest.times.lock(), self.raft().runtime_config());
        let allowed = allowed && !self.rest.is_resting.load(SeqCst);
        (config.is_elect_enabled() != allowed).then(|| config.elect(allowed)).is_some()
    }

    /// How long housekeeping waits until its next look, if it is `usual` where there is anything to do. The waits of all
    /// idle replicas end at multiples of that: to wake a thread costs more than a look.
    pub(crate) fn period(&self, usual: Duration) -> Duration {
        let applied = *self.applied().borrow();
        let is_still = self.rest.applied.swap(applied, Relaxed) == applied;
        let is_idle =
            is_still && self.rest.is_resting.load(Relaxed) && self.snapshots.current().is_some();
        let late_us = self.sender().probes.begun.elapsed().as_micros() % usual.as_micros();
        if is_idle { usual * SLOWER - Duration::from_micros(late_us as u64) } else { usual }
    }
}

/// Rest.
impl<S: StateMachine> Consensus<S> {
    /// Takes note that the shard is used. True if this node leads it and it has rested: then it refuses writes until a
    /// quorum has answered, as it does for [`read_index`](Self::read_index).
    pub fn stir(&self) -> bool {
        self.inner().stir()
    }

    /// Whether no timer runs in it.
    pub fn is_resting(&self) -> bool {
        self.0.rest.is_resting.load(Relaxed)
    }

    /// Whether all other replicas of this node rest, if this one does not. That takes no look at any of them.
    pub fn is_alone_awake(&self) -> bool {
        // The node's own, and this one's.
        Arc::strong_count(&self.probes().awake) <= 2
    }

    /// Lets a shard with data rest if it may. If not, it is time for [`stand_by`](Self::stand_by). To be repeated
    /// as often as that.
    pub fn rest(&self) -> bool {
        let (probes, shard) = (self.probes(), self.shard());
        let (leads, leader, is_backed) =
            self.glance(|it| (it.is_leader(), it.leader, it.is_leader() && self.is_backed(it)));
        match is_backed {
            true => probes.leads.lock().insert(shard),
            false => probes.leads.lock().remove(&shard),
        };
        let rests = match leads {
            true => self.is_idle() && is_backed,
            false => leader.is_some_and(|leader| probes.claims(leader, shard)),
        };
        let inner = self.inner();
        inner.set_resting(rests);
        // Who has stirred it just before has found nothing to wake.
        if rests && leads && inner.rest.was_used.load(SeqCst) {
            inner.set_resting(false);
        }
        if leads && !rests {
            self.resign_if_unheard();
        }
        rests
    }

    fn is_backed(&self, status: &Status) -> bool {
        let present = status.voters.iter().filter(|id| self.is_present(**id));
        2 * present.count() > status.voters.len()
    }

    /// A node that has come back counts as a use: it may not know what is committed.
    fn is_idle(&self) -> bool {
        let (rest, arrivals) = (&self.inner().rest, self.probes().arrivals.load(Relaxed));
        let has_arrived = rest.arrivals.swap(arrivals, Relaxed) != arrivals;
        let is_used = rest.was_used.swap(false, SeqCst) || has_arrived;
        if rest.is_resting.load(SeqCst) {
            return !is_used;
        }
        let (mut times, now) = (rest.times.lock(), Instant::now());
        let [used, _] = times.get_or_insert([now; 2]);
        if is_used {
            *used = now;
        }
        now - *used >= IDLE
    }

    /// Followers that hear this node, and are not heard, would otherwise keep faith with it for ever.
    fn resign_if_unheard(&self) {
        let inner = self.inner();
        let awake = inner.rest.times.lock().map(|[_, since]| since.elapsed());
        if awake > Some(4 * self.options().lease())
            && !self.glance(|it| self.is_backed(it))
            && matches!(self.contact(), Err(Lost::NoQuorum { .. }))
            && let Some(other) =
                self.glance(|it| it.voters.iter().copied().find(|id| *id != it.node))
        {
            inner.handle().clone().spawn(async move { inner.resign(other).await });
        }
    }

    /// If the shard has had no election, a voter stands until somebody leads, or others would stand by themselves: there is no
    /// leader whom anybody should wait for.
    pub async fn campaign_if_newborn(&self) {
        // Not by the status, which is empty for a moment after the start.
        let term = self.raft().with_raft_state(|state| state.vote_ref().leader_id.term).await;
        if !matches!(term, Ok(0)) {
            return;
        }
        let (begun, mut pause) = (Instant::now(), Duration::from_millis(10));
        while begun.elapsed() < self.options().lease() && self.status().leader.is_none() {
            // Consensus that has stopped says so elsewhere.
            let _ = self.raft().trigger().elect(true).await;
            sleep(pause).await;
            pause += pause / 4;
        }
    }
}
