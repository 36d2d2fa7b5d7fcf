//! A wall clock that ignores a jump until the jump has persisted.
//!
//! Log time never decreases, so a single reading from the future would expire keys and distort expiry times long after
//! the system clock is corrected. The *offset* between the wall clock and the monotonic clock is constant unless the
//! wall clock is stepped or the machine is suspended. While a changed offset is unconfirmed, the time is the monotonic
//! clock plus the previous offset.
//!
//! The first reading of a process is trusted, because there is nothing to compare it with.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;

use super::wall_clock_ms;

/// A step of up to this size is an ordinary correction and applies at once.
const STEP_MS_MAX: i64 = 1000;
/// How long a forward jump must persist. Its effects are irreversible.
const FORWARD_WAIT_MS: i64 = 30_000;
/// How long a backward jump must persist. It may be the correction of a clock that is pushing log time ahead.
const BACKWARD_WAIT_MS: i64 = 5_000;
/// The measurement error of an offset.
const NOISE_MS: u64 = 20;
/// Matches no offset, so that every reading goes through the filter while a jump is pending.
const PENDING: i64 = i64::MIN;

static CLOCK: LazyLock<SteadyClock> = LazyLock::new(SteadyClock::new);

/// Milliseconds since the Unix epoch, without jumps that have not persisted. Use it for times that are replicated,
/// stored or scheduled.
pub fn steady_clock_ms() -> u64 {
    CLOCK.now_ms()
}

/// Whether [`steady_clock_ms`] was ignoring a jump when it was last read.
pub fn is_jump_pending() -> bool {
    CLOCK.offset.load(Ordering::Relaxed) == PENDING
}

struct SteadyClock {
    start: Instant,
    /// The filter's offset or [`PENDING`]. Every request reads the clock, so the usual case takes no lock.
    offset: AtomicI64,
    filter: Mutex<Filter>,
}

impl SteadyClock {
    fn new() -> Self {
        let start = Instant::now();
        let (_, offset) = compare(start, || wall_clock_ms() as i64);
        let filter = Filter { offset, boot_offset: boot_offset(start), jump: None };
        Self { start, offset: offset.into(), filter: Mutex::new(filter) }
    }

    fn now_ms(&self) -> u64 {
        let wall = wall_clock_ms();
        let offset = wall as i64 - elapsed_ms(self.start);
        if offset.abs_diff(self.offset.load(Ordering::Relaxed)) <= NOISE_MS {
            return wall;
        }
        let mut filter = self.filter.lock();
        let (now, offset) = compare(self.start, || wall_clock_ms() as i64);
        let offset = filter.observe(now, offset, || boot_offset(self.start));
        self.offset.store(filter.jump.map_or(offset, |_| PENDING), Ordering::Relaxed);
        (now + offset).max(0) as u64
    }
}

fn elapsed_ms(start: Instant) -> i64 {
    start.elapsed().as_millis() as i64
}

/// Returns the monotonic time and the offset of another clock from it. Preemption between the two readings would look
/// like a jump, so such a pair is discarded.
fn compare(start: Instant, clock: impl Fn() -> i64) -> (i64, i64) {
    loop {
        let (before, time, after) = (elapsed_ms(start), clock(), elapsed_ms(start));
        if before.abs_diff(after) <= NOISE_MS / 2 {
            return (after, time - after);
        }
    }
}

/// The offset of the time since boot, which includes suspends, from the monotonic clock, which does not.
fn boot_offset(start: Instant) -> Option<i64> {
    let uptime = std::fs::read_to_string("/proc/uptime").ok()?;
    let seconds: f64 = uptime.split(' ').next()?.parse().ok()?;
    Some((seconds * 1000.0) as i64 - elapsed_ms(start))
}

/// Decides which offset to use.
struct Filter {
    offset: i64,
    boot_offset: Option<i64>,
    jump: Option<Jump>,
}

#[derive(Clone, Copy)]
struct Jump {
    offset: i64,
    /// The monotonic time at which it was first seen.
    since: i64,
}

impl Filter {
    /// Takes the offset measured at the monotonic time `now`, and returns the one to use.
    fn observe(&mut self, now: i64, offset: i64, boot_offset: impl Fn() -> Option<i64>) -> i64 {
        let is_near = |other: i64| (offset - other).abs() <= STEP_MS_MAX;
        let known = self.jump.take().filter(|jump| is_near(jump.offset));
        if known.is_none() && !is_near(self.offset) {
            self.add_suspended_time(boot_offset());
        }
        let since = known.map_or(now, |jump| jump.since);
        let wait = if offset > self.offset { FORWARD_WAIT_MS } else { BACKWARD_WAIT_MS };
        if is_near(self.offset) || now - since >= wait {
            self.offset = offset;
        } else {
            self.jump = Some(Jump { offset, since });
        }
        self.offset
    }

    fn add_suspended_time(&mut self, boot_offset: Option<i64>) {
        let before = std::mem::replace(&mut self.boot_offset, boot_offset);
        let suspended = boot_offset.zip(before).map(|(after, before)| after - before);
        self.offset += suspended.filter(|ms| *ms > STEP_MS_MAX).unwrap_or(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    /// The offsets in use after each pair of monotonic time and measured offset.
    fn offsets<const N: usize>(suspended: Option<i64>, readings: [(i64, i64); N]) -> [i64; N] {
        let mut filter = Filter { offset: 0, boot_offset: Some(0), jump: None };
        readings.map(|(now, offset)| filter.observe(now, offset, || suspended))
    }

    #[test]
    fn small_corrections_apply_at_once() {
        assert_eq!(offsets(Some(0), [(1, 900), (2, 1800), (3, 800)]), [900, 1800, 800]);
    }

    #[test]
    fn a_jump_is_adopted_after_it_has_persisted() {
        let forward = [(1000, DAY), (30_999, DAY + 5), (31_000, DAY + 9)];
        assert_eq!(offsets(Some(0), forward), [0, 0, DAY + 9]);
        assert_eq!(offsets(None, [(1000, -DAY), (5999, -DAY), (6000, -DAY)]), [0, 0, -DAY]);
    }

    #[test]
    fn a_correction_or_another_jump_restarts_the_wait() {
        for between in [0, -DAY, 2 * DAY] {
            let readings =
                [(0, DAY), (20_000, between), (40_000, DAY), (69_999, DAY), (70_000, DAY)];
            assert_eq!(offsets(Some(0), readings), [0, 0, 0, 0, DAY]);
        }
    }

    #[test]
    fn suspended_time_counts_at_once_and_only_once() {
        assert_eq!(offsets(Some(DAY), [(1, DAY + 7), (2, 2 * DAY)]), [DAY + 7, DAY + 7]);
        assert_eq!(offsets(Some(60_000), [(1, DAY)]), [60_000]);
    }

    #[test]
    fn an_undisturbed_clock_is_the_wall_clock() {
        let (before, steady, after) = (wall_clock_ms(), steady_clock_ms(), wall_clock_ms());
        assert!((before..=after).contains(&steady) && !is_jump_pending());
    }
}
