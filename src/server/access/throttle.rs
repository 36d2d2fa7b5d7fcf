//! Slows down the guessing of passwords.
//!
//! Failures are counted by address and user, so that a new connection does not help, and nobody can slow down those
//! elsewhere. The wait comes before the password is looked at: otherwise silence would tell that it was wrong.
//! Attempts that have to wait take turns, so that many connections guess no faster than one.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use resp::ReplyError;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{sleep, timeout};

use talus_base::clock::now;

/// After so many failures attempts begin to wait …
const FREE_FAILURES: u32 = 10;
/// … this much longer with each one …
const DELAY_STEP: Duration = Duration::from_millis(10);
/// … up to this …
const DELAY_MAX: Duration = Duration::from_secs(1);
/// … until there was none for so long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// An attempt whose turn has not come by then is refused.
const QUEUED_MAX: Duration = Duration::from_secs(10);
/// Of pairs of address and user; then those with few failures are forgotten.
const SOURCES_MAX: usize = 100_000;

/// While it is held, no other password from its source is looked at, if that is slowed down.
pub type Turn = Option<OwnedMutexGuard<()>>;

#[derive(Default)]
pub struct Throttle {
    /// By a hash of address and user, for a name may be long.
    failures: Mutex<HashMap<u64, Failures>>,
    hasher: RandomState,
}

#[derive(Clone)]
struct Failures {
    count: u32,
    last: Instant,
    turns: Arc<tokio::sync::Mutex<()>>,
}

impl Failures {
    fn none() -> Self {
        Self { count: 0, last: now(), turns: Arc::default() }
    }

    fn recent(&self) -> u32 {
        if self.last.elapsed() < FORGOTTEN_AFTER { self.count } else { 0 }
    }

    /// So long after the last one no password is looked at.
    fn delay(&self) -> Duration {
        DELAY_MAX.min(DELAY_STEP * self.recent().saturating_sub(FREE_FAILURES - 1))
    }
}

impl Throttle {
    pub fn note_failure(&self, address: IpAddr, user: &[u8]) {
        let source = self.hasher.hash_one((address, user));
        let mut all = self.failures.lock();
        if all.len() >= SOURCES_MAX {
            let slowed = all.drain().filter(|(_, it)| !it.delay().is_zero());
            *all = slowed.take(SOURCES_MAX / 2).collect();
        }
        let failures = all.entry(source).or_insert_with(Failures::none);
        (failures.count, failures.last) = (failures.recent().saturating_add(1), now());
    }

    /// Waits until a password may be looked at. The caller does so before it waits for anything else.
    pub async fn turn(&self, address: IpAddr, user: &[u8]) -> Result<Turn, ReplyError> {
        let Some(Failures { turns, .. }) = self.slowed(address, user) else { return Ok(None) };
        let busy = |_| ReplyError::Busy("too many wrong passwords from this address".into());
        let turn = timeout(QUEUED_MAX, turns.lock_owned()).await.map_err(busy)?;
        if let Some(failures) = self.slowed(address, user) {
            sleep(failures.delay().saturating_sub(failures.last.elapsed())).await;
        }
        Ok(Some(turn))
    }

    fn slowed(&self, address: IpAddr, user: &[u8]) -> Option<Failures> {
        let source = self.hasher.hash_one((address, user));
        self.failures.lock().get(&source).filter(|it| !it.delay().is_zero()).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_slow_down_one_user_at_one_address() {
        let throttle = Throttle::default();
        let (here, there) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        for (more, delay) in [(9, None), (1, Some(DELAY_STEP)), (1000, Some(DELAY_MAX))] {
            (0..more).for_each(|_| throttle.note_failure(here, b"a"));
            assert_eq!(throttle.slowed(here, b"a").map(|it| it.delay()), delay);
        }
        assert!(throttle.slowed(there, b"a").is_none() && throttle.slowed(here, b"b").is_none());
        (0..SOURCES_MAX).for_each(|name| throttle.note_failure(here, &name.to_be_bytes()));
        assert!(throttle.slowed(here, b"a").is_some(), "other names do not push it out");
    }
}
