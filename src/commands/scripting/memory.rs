//! A script's share of the memory limit of its request.

use resp::ReplyError;
use storage::Steps;

use crate::errors::refuse;

/// What the request held before the script started.
#[derive(Clone, Copy)]
pub struct Baseline(u64);

impl Baseline {
    pub fn of(steps: &Steps) -> Self {
        Self(steps.held())
    }

    /// Releases everything above the baseline.
    pub fn restore(self, steps: &Steps) {
        steps.release_to(self.0);
    }

    /// See [`lua::Host::set_memory`].
    pub fn set(self, steps: &Steps, bytes: usize) -> storage::Result<()> {
        self.restore(steps);
        if steps.is_calibrated() { steps.reserve(bytes as u64) } else { Ok(()) }
    }
}

/// See [`lua::Host::memory_left`]. A request without a limit leaves Lua its own.
pub fn left(steps: &Steps) -> Option<usize> {
    let left = steps.memory_left();
    (steps.is_calibrated() && left < 1 << 62).then_some(left as usize)
}

/// The error for Lua's own limit.
pub fn out_of_memory() -> ReplyError {
    let max = lua::MEMORY_BYTES_MAX;
    refuse(format!("ERR the script allocates more than {max} bytes, and was not carried out"))
}
