//! A disk that has run out: the one error of RocksDB that passes.
//!
//! When a flush finds no space, RocksDB keeps its memtables, drops the half-written files and refuses all writes. Every
//! five seconds it looks whether a memtable would fit, flushes all column families together, and goes on. A compaction
//! that finds no space changes nothing, but fails the next flush. Meanwhile whoever writes to RocksDB waits here. Reads
//! go on, and so do commits until too much is dirty.
//!
//! Invariants
//! * A write that is refused for space has changed nothing, so it may be repeated.
//! * Any other error takes the place of this one in RocksDB, and is a fault.
//! * No flush is asked for while writes are refused: each would put RocksDB's next attempt off by a second.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::core::Core;
use crate::error::Result;
use crate::store::Store;

/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(250);

impl Store {
    /// Whether it, or another store of its node, waits for room on the disk.
    pub fn awaits_room(&self) -> bool {
        self.core.awaiting_room.load(Ordering::Relaxed) > 0
    }
}

impl Core {
    /// Does something with RocksDB, and again for as long as that fails for want of room, unless the store is closed.
    pub fn with_room(&self, work: impl Fn() -> Result<()>) -> Result<()> {
        let lacks_room = |done: &Result<()>| done.as_ref().is_err_and(|error| error.lacks_room());
        let mut done = work();
        if !(lacks_room(&done) && self.options.waits_for_room) {
            return done;
        }
        tracing::warn!("disk full: RocksDB writes are blocked until space is freed");
        self.awaiting_room.fetch_add(1, Ordering::Relaxed);
        while lacks_room(&done) && !self.signal.is_stopping() {
            std::thread::sleep(PAUSE);
            // It tells whether writes are taken. And only a flush with something in it makes RocksDB get over a
            // compaction that would still not fit.
            done = self.rocks.writable().and_then(|it| it.write_format()).and_then(|()| work());
        }
        self.awaiting_room.fetch_sub(1, Ordering::Relaxed);
        done
    }

    /// Brings everything committed so far to disk.
    pub fn flush(&self) -> Result<()> {
        self.drain_and(|| self.with_room(|| self.rocks.flush()))
    }
}
