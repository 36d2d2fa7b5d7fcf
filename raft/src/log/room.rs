//! A disk that has run out: the one error that the log outlives.
//!
//! When no segment can be made, or a long record cannot make its file longer, the writer thread waits with its chunk.
//! Nothing becomes durable meanwhile, as on a disk that is very slow.
//!
//! Invariants
//! * Only what comes before the sync of a chunk is repeated: the same bytes at the same place. After a sync that has
//!   failed nobody knows what the file holds.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::writer::Writer;
use super::{LogError, Result, Wal};
use crate::error::is_out_of_space;

/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(250);

impl Wal {
    /// Whether it waits for room on its disk.
    pub fn awaits_room(&self) -> bool {
        self.writer().awaits_room.load(Relaxed)
    }
}

impl Writer {
    /// Does something with files, and again for as long as that fails for want of room, until the log is closed. A log
    /// that is being opened does not wait, nor one without a thread.
    pub(super) fn with_room<T>(&self, work: impl Fn() -> Result<T>) -> Result<T> {
        let mut done = work();
        if !lacks_room(&done) || !self.is_open() || self.in_turns() {
            return done;
        }
        tracing::warn!("disk full: Raft log writes are blocked until space is freed");
        self.awaits_room.store(true, Relaxed);
        while lacks_room(&done) {
            std::thread::sleep(PAUSE);
            done = self.check().and_then(|()| work());
        }
        self.awaits_room.store(false, Relaxed);
        done
    }
}

pub(super) fn lacks_room<T>(done: &Result<T>) -> bool {
    matches!(done, Err(LogError::Io { source, .. }) if is_out_of_space(source))
}
