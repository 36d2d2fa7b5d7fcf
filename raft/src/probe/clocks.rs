//! What time it is by a majority of the voters' clocks.
//!
//! A reply bounds what a member's clock shows from then on, as in Cristian's algorithm ("Probabilistic clock
//! synchronization", 1989). Within those bounds it is taken to agree with this node's. The time is the latest that a
//! majority has reached.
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

/// This node's clock, and the bounds that the others set to it.
pub(super) struct Clocks {
    pub own: Clock,
    begun: Instant,
    /// This node, and the voters.
    voters: Mutex<(NodeId, BTreeSet<NodeId>)>,
    /// Those of the majority. They are read for every entry and run of reads, and change only with a reply or the
    /// voters. Who reads an old and a new one gets a time between the old and the new.
    bounds: [AtomicI64; 2],
}

impl Clocks {
    pub fn new(own: Clock) -> Self {
        let bounds = ANY.map(AtomicI64::new);
        Self { own, begun: Instant::now(), voters: Mutex::default(), bounds }
    }

    /// Finds the bounds anew. Samples stay locked meanwhile: who has seen one goes by it.
    pub fn agree(&self, samples: &BTreeMap<NodeId, Sample>) {
        let (node, voters) = &*self.voters.lock();
        let others = voters.iter().filter_map(|id| samples.get(id)).map(|it| self.bounds_of(it));
        let all: Vec<Bounds> = others.chain(voters.contains(node).then_some(ANY)).collect();
        for (kept, bound) in self.bounds.iter().zip(of_majority(&all, voters.len())) {
            kept.store(bound, Ordering::Relaxed);
        }
    }

    fn bounds_of(&self, sample: &Sample) -> Bounds {
        let back = |at| (sample.clock_ms as i64).saturating_sub(self.ms_until(at));
        let (earliest, latest) = (back(sample.answered), back(sample.asked));
        [earliest.saturating_sub(TOLERANCE_MS), latest.saturating_add(TOLERANCE_MS)]
    }

    fn nearest(&self, own: u64) -> u64 {
        let passed = self.ms_until(Instant::now());
        let now = |bound: &AtomicI64| bound.load(Ordering::Relaxed).saturating_add(passed).max(0);
        let [earliest, latest] = self.bounds.each_ref().map(now);
        own.max(earliest as u64).min(latest as u64)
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
        if self.reads_are_local() { own } else { clocks.nearest(own) }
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
    use super::*;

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
