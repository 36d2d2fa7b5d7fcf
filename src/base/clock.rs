//! What time it is: for this node, and for the log.
//!
//! Log time is the largest time that any leader proposed, and a leader goes by the clocks of a majority. If those
//! stayed wrong for long, it is left ahead of all clocks, and keys would live until they have caught up. So a node
//! that is behind log time counts on from there by its monotonic clock, more slowly than time passes, so that the
//! clocks catch up some day.
//!
//! Invariants
//! * It is never before log time as this node has it, nor before the time of the majority.
//! * Where clocks are right it is the wall clock.

mod steady;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;
use raft::{Clock, Consensus, StateMachine};
use storage::Store;

#[doc(hidden)]
pub use steady::{is_jump_pending, steady_clock_ms};

/// This node's monotonic clock: for waits and ages, never for anything replicated.
pub fn now() -> Instant {
    Instant::now()
}

/// Milliseconds since the Unix epoch by this node's clock.
#[expect(
    clippy::disallowed_methods,
    reason = "the source of the steady clock, which proposes log time"
)]
pub fn wall_clock_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
}

/// The time that this node would give the log. A cheap handle.
#[derive(Clone)]
pub struct LogClock {
    inner: Arc<Inner>,
}

struct Inner {
    wall: Clock,
    log: Clock,
    begun: Instant,
    /// What log time was ahead of what this node had counted, at most.
    ahead: AtomicU64,
}

impl LogClock {
    /// That of a replica.
    pub fn of(consensus: Consensus<impl StateMachine>, current: Arc<ArcSwap<Store>>) -> Self {
        let agreed = move || consensus.agreed_time_ms();
        Self::new(Arc::new(agreed), Arc::new(move || current.load().log_time()))
    }

    fn new(wall: Clock, log: Clock) -> Self {
        let (begun, ahead) = (Instant::now(), AtomicU64::default());
        Self { inner: Arc::new(Inner { wall, log, begun, ahead }) }
    }

    /// Milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        let (wall, log) = ((self.inner.wall)(), (self.inner.log)());
        if log <= wall { wall } else { self.inner.count_on(log).max(wall) }
    }
}

impl Inner {
    fn count_on(&self, log: u64) -> u64 {
        // Nine tenths of the time that passes.
        let counted = self.begun.elapsed().as_millis() as u64 * 9 / 10;
        let ahead = log.saturating_sub(counted);
        counted + ahead.max(self.ahead.fetch_max(ahead, Ordering::Relaxed))
    }
}

/// Microseconds since 1970 by this node's clock.
#[expect(clippy::disallowed_methods, reason = "shown to people, never replicated")]
pub fn unix_micros() -> u64 {
    // A clock before 1970 is shown as 1970.
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}

/// Seconds since 1970 by this node's clock.
pub fn unix_seconds() -> u64 {
    unix_micros() / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// A clock, and what sets it.
    fn hand(at: u64) -> (Clock, Arc<AtomicU64>) {
        let hand = Arc::new(AtomicU64::new(at));
        let clock = Arc::clone(&hand);
        (Arc::new(move || clock.load(Ordering::Relaxed)), hand)
    }

    #[test]
    fn right_clocks_are_the_time() {
        let ((wall, hand), (log, _)) = (hand(5_000), hand(4_999));
        let clock = LogClock::new(wall, log);
        assert_eq!(clock.now_ms(), 5_000);
        hand.store(5_001, Ordering::Relaxed);
        assert_eq!(clock.now_ms(), 5_001);
    }

    #[test]
    fn time_goes_on_where_clocks_are_behind_the_log_and_never_faster_than_it_passes() {
        let ((wall, wall_hand), (log, log_hand)) = (hand(1_000), hand(3_600_000));
        let clock = LogClock::new(wall, log);
        let begun = Instant::now();
        let first = clock.now_ms();
        while clock.now_ms() < first + 20 {
            assert!(begun.elapsed() < Duration::from_secs(60), "time stands still");
            std::thread::sleep(Duration::from_millis(1));
        }
        assert!(begun.elapsed() >= Duration::from_millis(20));
        // Others proposed more meanwhile.
        log_hand.store(7_200_000, Ordering::Relaxed);
        assert!((7_200_000..7_260_000).contains(&clock.now_ms()));
        // A clock that has caught up is right again.
        wall_hand.store(9_000_000, Ordering::Relaxed);
        assert_eq!(clock.now_ms(), 9_000_000);
    }
}
