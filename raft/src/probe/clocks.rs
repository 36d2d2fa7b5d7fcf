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

use std::sync::Arc;

use super::Sample;
use crate::consensus::Consensus;
use crate::machine::StateMachine;

/// Tells milliseconds since the Unix epoch.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Clocks that differ by no more agree.
const TOLERANCE_MS: u64 = 250;

/// Time.
impl<S: StateMachine> Consensus<S> {
    /// Milliseconds since the Unix epoch by this node's clock, unless a majority of the voters contradicts it.
    pub fn agreed_time_ms(&self) -> u64 {
        let own = (self.probes().clock)();
        if self.reads_are_local() {
            return own;
        }
        let inner = self.inner();
        let (status, samples) = (inner.status.borrow(), self.probes().samples.lock());
        let others = status.voters.iter().filter_map(|id| samples.get(id));
        let times = others.map(|sample| sample.time_nearest(own));
        let times = times.chain(status.voters.contains(&status.node).then_some(own));
        reached_by_majority(times.collect(), status.voters.len()).unwrap_or(own)
    }
}

impl Sample {
    /// Of the times that the member's clock may show now, the nearest to `own`.
    fn time_nearest(&self, own: u64) -> u64 {
        let [earliest, latest] =
            [self.answered, self.asked].map(|at| self.clock_ms + at.elapsed().as_millis() as u64);
        own.max(earliest.saturating_sub(TOLERANCE_MS)).min(latest + TOLERANCE_MS)
    }
}

/// The earliest, if no majority is known.
fn reached_by_majority(mut times: Vec<u64>, voters: usize) -> Option<u64> {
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
}
