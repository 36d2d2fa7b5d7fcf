//! What time it is by a majority of the voters' clocks.
//!
//! A reply bounds what a member's clock shows from then on, as in Cristian's algorithm ("Probabilistic clock
//! synchronization", 1989). Within those bounds it is taken to agree with this node's. The time is the latest that a
//! majority has reached. A clock beyond the upper bound is replaced by the lower estimate, which no delay can put ahead.
//!
//! Invariants
//! * Where all clocks are right it is this node's own, however late replies come.
//! * A leader knows a majority of the clocks: it has probed whoever voted for it. So while a majority is right, it
//!   is never ahead by more than [`TOLERANCE_MS`] and a round trip.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Probes, Sample};
use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::status::Status;
use crate::types::NodeId;

/// Tells milliseconds since the Unix epoch.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Clocks that differ by no more agree.
const TOLERANCE_MS: i64 = 250;

/// The earliest and the latest that a clock may have shown at [`Clocks::begun`].
type Bounds = [i64; 2];

/// This node's clock agrees with itself, whatever it shows.
const ANY: Bounds = [i64::MIN, i64::MAX];

/// A reading loses precision with age, by one part in this many.
const DRIFT_DIVISOR: u32 = 1000;

/// What a member's clock showed at some point during a round trip.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Reading {
    pub asked: Instant,
    pub answered: Instant,
    pub clock_ms: u64,
}

/// This node's clock, and the bounds that the others set to it.
pub(super) struct Clocks {
    pub own: Clock,
    begun: Instant,
    /// This node, and the voters.
    voters: Mutex<(NodeId, BTreeSet<NodeId>)>,
    /// Those of the majority. They are read for every entry and run of reads, and change only with a reply or the
    /// voters. Who reads an old and a new one gets a time between the old and the new.
    bounds: [AtomicI64; 2],
    /// What a majority had certainly reached at `begun`, if this node's clock is ahead.
    reached: AtomicI64,
}

impl Clocks {
    pub fn new(own: Clock) -> Self {
        let (bounds, reached) = (ANY.map(AtomicI64::new), AtomicI64::new(i64::MAX));
        Self { own, begun: Instant::now(), voters: Mutex::default(), bounds, reached }
    }

    /// The more precise of two readings of one clock, or the new one if the clock was set in between.
    pub fn best(&self, old: Reading, new: Reading) -> Reading {
        let ([old_from, old_to], [new_from, new_to]) = (self.bounds_of(old), self.bounds_of(new));
        // One millisecond of rounding on each side.
        let overlap = old_from.max(new_from) <= old_to.min(new_to).saturating_add(2);
        let drift = (new.answered - old.answered) / DRIFT_DIVISOR;
        let is_tighter = old.answered - old.asked + drift < new.answered - new.asked;
        if overlap && is_tighter { old } else { new }
    }

    /// Finds the bounds anew. Samples stay locked meanwhile: who has seen one goes by it.
    pub fn agree(&self, samples: &BTreeMap<NodeId, Sample>) {
        let (node, voters) = &*self.voters.lock();
        let others = voters.iter().filter_map(|id| samples.get(id));
        let others: Vec<Bounds> = others.map(|it| self.bounds_of(it.clock)).collect();
        let own = voters.contains(node).then_some(ANY);
        let reached = others.iter().map(|it| it[0]).chain(own.map(|it| it[1])).collect();
        let reached = reached_by_majority(reached, voters.len()).unwrap_or(i64::MAX);
        self.reached.store(reached, Ordering::Relaxed);
        let widen = |[from, to]: Bounds| {
            [from.saturating_sub(TOLERANCE_MS), to.saturating_add(TOLERANCE_MS)]
        };
        let all: Vec<Bounds> = others.into_iter().map(widen).chain(own).collect();
        for (kept, bound) in self.bounds.iter().zip(of_majority(&all, voters.len())) {
            kept.store(bound, Ordering::Relaxed);
        }
    }

    fn bounds_of(&self, reading: Reading) -> Bounds {
        let back = |at| (reading.clock_ms as i64).saturating_sub(self.ms_until(at));
        [back(reading.answered), back(reading.asked)]
    }

    fn nearest(&self, own: u64, at: Instant) -> u64 {
        let passed = self.ms_until(at);
        let now =
            |bound: &AtomicI64| bound.load(Ordering::Relaxed).saturating_add(passed).max(0) as u64;
        let [earliest, latest] = self.bounds.each_ref().map(now);
        if own > latest { now(&self.reached) } else { own.max(earliest) }.min(latest)
    }

    fn ms_until(&self, at: Instant) -> i64 {
        at.duration_since(self.begun).as_millis() as i64
    }
}

impl Probes {
    /// This node's own.
    pub fn clock(&self) -> Clock {
        Arc::clone(&self.clocks.own)
    }

    /// Takes note of whose clocks count.
    pub fn note_voters(&self, status: &Status) {
        *self.clocks.voters.lock() = (status.node, status.voters.clone());
        self.clocks.agree(&self.samples.lock());
    }
}

/// Time.
impl<S: StateMachine> Consensus<S> {
    /// Milliseconds since the Unix epoch by this node's clock, unless a majority of the voters contradicts it.
    pub fn agreed_time_ms(&self) -> u64 {
        let clocks = &self.probes().clocks;
        let own = (clocks.own)();
        if self.reads_are_local() { own } else { clocks.nearest(own, Instant::now()) }
    }
}

/// To bring a time within these bounds is the same as to bring it within those of each clock, and then to take what a
/// majority has reached.
fn of_majority(all: &[Bounds], voters: usize) -> Bounds {
    let reached =
        |side: usize| reached_by_majority(all.iter().map(|it| it[side]).collect(), voters);
    [0, 1].map(|side| reached(side).unwrap_or(ANY[side]))
}

/// The earliest, if no majority is known.
fn reached_by_majority(mut times: Vec<i64>, voters: usize) -> Option<i64> {
    times.sort_unstable();
    times.get(times.len().saturating_sub(voters / 2 + 1)).copied()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::types::Node;

    const DAY: u64 = 86_400_000;
    const START: u64 = 1000 * DAY;

    /// The error of the agreed time at a node whose own clock is `ahead`, after both peers have answered each probe.
    /// A probe is (sent at, the peer's time, answered at), in milliseconds since the start.
    fn error_after(ahead: u64, round_trips: &[(u64, u64, u64)]) -> i64 {
        let probes = Probes::new(Node::default(), Arc::new(|| 0));
        *probes.clocks.voters.lock() = (1, [1, 2, 3].into());
        let at = |ms| probes.clocks.begun + Duration::from_millis(ms);
        for &(asked, shown, answered) in round_trips {
            let clock =
                Reading { asked: at(asked), answered: at(answered), clock_ms: START + shown };
            let sample = Sample { clock, ..Sample::of(&Default::default(), clock.asked) };
            [2, 3].into_iter().for_each(|peer| probes.note(peer, sample));
        }
        let now = START + 5000;
        probes.clocks.nearest(now + ahead, at(5000)) as i64 - now as i64
    }

    #[test]
    fn a_delayed_probe_does_not_put_a_wrong_clock_ahead() {
        assert_eq!(error_after(DAY, &[(0, 1400, 1401)]), -1);
        assert_eq!(error_after(0, &[(0, 1400, 1401)]), 0);
    }

    #[test]
    fn a_precise_reading_outlasts_delayed_ones() {
        assert_eq!(error_after(DAY, &[(0, 1, 2), (500, 501, 3000)]), -1);
        assert_eq!(error_after(1500, &[(0, 1, 2), (500, 2999, 3000)]), -1);
    }

    #[test]
    fn a_clock_that_was_set_replaces_a_precise_reading() {
        assert_eq!(error_after(DAY, &[(0, 1, 2), (500, 60_600, 600)]), 60_000);
    }

    #[test]
    fn a_minority_never_puts_the_time_ahead() {
        assert_eq!(reached_by_majority(vec![99, 5, 5], 3), Some(5));
        assert_eq!(reached_by_majority(vec![0, 5, 5], 3), Some(5));
        assert_eq!(reached_by_majority(vec![99, 5], 2), Some(5));
        assert_eq!(reached_by_majority(vec![99, 99, 5], 5), Some(5));
        assert_eq!(reached_by_majority(vec![99, 5], 5), Some(5));
    }

    #[test]
    fn two_bounds_tell_what_all_clocks_would() {
        let clocks = [ANY, [0, 2], [1, 4], [3, 5], [6, 7]];
        for (known, voters) in [(1, 1), (2, 2), (2, 3), (3, 3), (4, 4), (2, 5), (3, 5), (5, 5)] {
            for (all, own) in clocks.windows(known).flat_map(|all| (-1..9).map(move |t| (all, t))) {
                let within = |[earliest, latest]: Bounds| own.max(earliest).min(latest);
                let each = reached_by_majority(all.iter().copied().map(within).collect(), voters);
                assert_eq!(Some(within(of_majority(all, voters))), each, "{all:?} at {own}");
            }
        }
    }
}
