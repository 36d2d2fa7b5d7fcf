//! The throttle for background I/O: compactions, key scans, snapshot checksums and file deletion.
//!
//! An fsync of the Raft log waits for I/O that was submitted before it. Each background job therefore works for only a
//! percentage of the time and pauses for the remainder. Unlike a byte rate, this duty cycle adapts to any disk.
//!
//! Invariants
//! * No pause begins during a [bypass](Throttle::bypass), and no pause is requested for more than 100 ms.
//! * A throttle is off until it is configured, so offline tools and the simulation never pause.

#[doc(hidden)]
pub mod activity;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Shorter pauses are accumulated, because the operating system cannot time them accurately.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// Bounds the time that a paused job needs to notice a bypass or a new setting.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// A bypass outlasts its guard, because compactions run after the writes that cause them.
const BYPASS_TAIL: Duration = Duration::from_secs(30);

/// The throttle of this process, shared by all stores, snapshots and the Raft log.
pub static BACKGROUND_IO: Throttle = Throttle::off();

/// A duty cycle for background jobs.
pub struct Throttle(Mutex<State>);

struct State {
    percent: u32,
    bypasses: usize,
    bypassed_until: Option<Instant>,
    throttled: Duration,
}

impl Throttle {
    /// Creates a throttle that lets jobs work 100% of the time.
    pub const fn off() -> Self {
        let throttled = Duration::ZERO;
        Self(Mutex::new(State { percent: 100, bypasses: 0, bypassed_until: None, throttled }))
    }

    /// Sets the percentage of time that each job may work, including running jobs. 100 turns the throttle off.
    pub fn set_percent(&self, percent: u32) {
        self.state().percent = percent.clamp(1, 100);
    }

    /// The percentage in effect at `now`, which is 100 during a bypass.
    pub fn percent_at(&self, now: Instant) -> u32 {
        let state = self.state();
        let is_bypassed = state.bypasses > 0 || state.bypassed_until.is_some_and(|end| now < end);
        if is_bypassed { 100 } else { state.percent }
    }

    /// Lets all jobs run at full speed until 30 seconds after the guard is dropped.
    pub fn bypass(&self) -> Bypass<'_> {
        self.state().bypasses += 1;
        Bypass(self)
    }

    /// The time spent in pauses, summed over all jobs.
    pub fn throttled(&self) -> Duration {
        self.state().throttled
    }

    /// Starts a job. All of its time outside of pauses counts as work.
    pub fn job(&self) -> Job<'_> {
        Job { throttle: self, resumed: Instant::now(), owed: Duration::ZERO, paid: Duration::ZERO }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The guard returned by [`Throttle::bypass`].
pub struct Bypass<'t>(&'t Throttle);

impl Drop for Bypass<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.bypasses -= 1;
        state.bypassed_until = Some(Instant::now() + BYPASS_TAIL);
    }
}

/// One background job. It calls [`Job::pause`] after each small step of work.
pub struct Job<'t> {
    throttle: &'t Throttle,
    resumed: Instant,
    /// The total pause that its work so far requires.
    owed: Duration,
    /// The total measured pause. A sleep that overshoots therefore shortens the next one.
    paid: Duration,
}

impl Job<'_> {
    /// Sleeps if the job has used up its share of time.
    pub fn pause(&mut self) {
        self.pause_with(std::thread::sleep);
    }

    /// Like [`Job::pause`], with a `wait` function that may return early.
    pub fn pause_with(&mut self, wait: impl FnOnce(Duration)) {
        self.step(Instant::now(), |pause| {
            wait(pause);
            Instant::now()
        });
    }

    /// Accounts for the work until `now`. `wait` returns the time at which it ended.
    fn step(&mut self, now: Instant, wait: impl FnOnce(Duration) -> Instant) {
        let worked = now - std::mem::replace(&mut self.resumed, now);
        let percent = self.throttle.percent_at(now);
        let limit = if percent < 100 { self.paid + PAUSE_MAX } else { self.paid };
        self.owed = limit.min(self.owed + worked * (100 - percent) / percent);
        let pause = self.owed.saturating_sub(self.paid);
        if pause >= PAUSE_MIN {
            self.resumed = wait(pause);
            let paused = self.resumed - now;
            self.paid += paused;
            self.throttle.state().throttled += paused;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn at(percent: u32) -> Throttle {
        let throttle = Throttle::off();
        throttle.set_percent(percent);
        throttle
    }

    /// Runs one step on a simulated clock whose sleeps last `factor` times too long. Returns the requested pause.
    fn work(job: &mut Job<'_>, time: Duration, factor: u32) -> Option<Duration> {
        let (now, mut requested) = (job.resumed + time, None);
        job.step(now, |pause| now + *requested.insert(pause) * factor);
        requested
    }

    #[test]
    fn a_running_job_follows_the_percentage() {
        let throttle = Throttle::off();
        let mut job = throttle.job();
        assert_eq!(work(&mut job, 8 * MS, 1), None);
        for (percent, pause) in [(10, Some(72)), (50, Some(8)), (80, Some(2)), (100, None)] {
            throttle.set_percent(percent);
            assert_eq!(work(&mut job, 8 * MS, 1), pause.map(|ms: u32| ms * MS));
        }
        assert_eq!(throttle.throttled(), 82 * MS);
    }

    #[test]
    fn short_steps_and_overshooting_sleeps_keep_the_duty_cycle() {
        for (factor, count) in [(1, 500), (5, 100)] {
            let throttle = at(50);
            let mut job = throttle.job();
            let pauses =
                Vec::from_iter((0..10_000).filter_map(|_| work(&mut job, MS / 10, factor)));
            assert_eq!(pauses, vec![PAUSE_MIN; count]);
            assert_eq!(throttle.throttled(), 1000 * MS);
        }
    }

    #[test]
    fn a_stalled_step_causes_one_bounded_pause() {
        let throttle = at(50);
        let mut job = throttle.job();
        assert_eq!(work(&mut job, 60_000 * MS, 1), Some(PAUSE_MAX));
        assert_eq!(work(&mut job, MS, 1), None);
    }

    #[test]
    fn a_bypass_cancels_pauses_until_some_time_after_its_last_guard() {
        let throttle = at(50);
        let mut job = throttle.job();
        // This pause is interrupted, so it is still owed.
        assert_eq!(work(&mut job, 8 * MS, 0), Some(8 * MS));
        let (first, second) = (throttle.bypass(), throttle.bypass());
        drop(first);
        assert_eq!(work(&mut job, 100 * BYPASS_TAIL, 1), None);
        let before = Instant::now();
        drop(second);
        assert_eq!(throttle.percent_at(before + BYPASS_TAIL / 2), 100);
        assert_eq!(throttle.percent_at(Instant::now() + BYPASS_TAIL), 50);
    }
}
