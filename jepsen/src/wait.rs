//! Waiting for what takes its time, and may never come.

use std::time::{Duration, Instant};

/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Tries until it succeeds, and at least once. After the deadline the last failure counts.
pub fn retry<T, E>(deadline: Instant, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(PAUSE),
            outcome => return outcome,
        }
    }
}

/// The same, for so long from now.
pub fn retry_for<T, E>(limit: Duration, attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    retry(Instant::now() + limit, attempt)
}
