//! Work that nobody waits for goes in short turns, between which it rests or yields the core.
//!
//! A thread that is woken may wait for milliseconds until one that computes has used its turn up.
//! Unlike a lower priority, to yield costs nothing where a core is free, and keeps no lock from anybody.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

/// So many bytes are gone through before others get their turn.
const BYTES_A_TURN: usize = 32 << 10;
/// What a row costs besides its bytes.
const ROW_BYTES: usize = 256;

/// Has the stores of a node clear up one at a time. A split leaves work to several at once, which would take all cores.
#[derive(Clone, Default)]
pub(crate) struct Turns(Arc<Mutex<()>>);

impl Turns {
    /// Waits for one, until it `must_stop`.
    pub fn take(&self, must_stop: impl Fn() -> bool) -> Option<MutexGuard<'_, ()>> {
        const LOOK_AFTER: Duration = Duration::from_millis(20);
        std::iter::repeat(())
            .take_while(|()| !must_stop())
            .find_map(|()| self.0.try_lock_for(LOOK_AFTER))
    }

    /// Whether somebody has one.
    pub fn is_taken(&self) -> bool {
        self.0.is_locked()
    }
}

/// One who goes through many rows.
pub(crate) struct Polite {
    bytes: usize,
    turn_begun: Instant,
}

impl Polite {
    pub fn begin() -> Self {
        Self { bytes: 0, turn_begun: Instant::now() }
    }

    /// Counts a row with this value. Returns whether that ends a turn, of whose length `make_way` has been told.
    pub fn pass(&mut self, value: &[u8], make_way: impl FnOnce(Duration)) -> bool {
        self.bytes += ROW_BYTES + value.len();
        let is_over = self.bytes >= BYTES_A_TURN;
        if is_over {
            make_way(self.turn_begun.elapsed());
            *self = Self::begin();
        }
        is_over
    }
}
