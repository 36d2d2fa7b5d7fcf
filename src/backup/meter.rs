//! Counts the bytes of a transfer, and holds it to a rate.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use talus_base::clock::now;

/// How far a transfer has come, and how fast it may go.
pub struct Meter {
    bytes_per_s: Box<dyn Fn() -> u64 + Send + Sync>,
    /// When what has passed so far is paid for. Time in which nothing passes earns no credit.
    free_at: Mutex<Instant>,
    done: AtomicU64,
    total: AtomicU64,
}

impl Meter {
    /// With a rate that may change; 0 is no limit.
    pub fn new(bytes_per_s: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let bytes_per_s = Box::new(bytes_per_s);
        Self { bytes_per_s, free_at: now().into(), done: 0.into(), total: 0.into() }
    }

    /// Bytes that have passed, and all of the transfer.
    pub fn progress(&self) -> (u64, u64) {
        (self.done.load(Relaxed), self.total.load(Relaxed))
    }

    /// Begins a transfer of so many bytes.
    pub fn begin(&self, total: u64) {
        self.done.store(0, Relaxed);
        self.total.store(total, Relaxed);
    }

    /// Makes the transfer longer by so many bytes.
    pub(super) fn extend(&self, bytes: u64) {
        self.total.fetch_add(bytes, Relaxed);
    }

    /// Counts bytes that have passed another meter.
    pub fn count(&self, bytes: u64) {
        self.total.fetch_max(self.done.fetch_add(bytes, Relaxed) + bytes, Relaxed);
    }

    /// Returns when so many more bytes may pass.
    pub(super) async fn pass(&self, bytes: u64) {
        let mut left = bytes;
        // A second's worth at a time, so that a rate that was set far too low can be put right.
        while let (1.., rate @ 1..) = (left, (self.bytes_per_s)()) {
            let part = left.min(rate);
            let cost = Duration::from_micros(part.saturating_mul(1_000_000) / rate);
            tokio::time::sleep_until(self.charge(cost).into()).await;
            left -= part;
        }
        self.done.fetch_add(bytes, Relaxed);
    }

    fn charge(&self, cost: Duration) -> Instant {
        let mut free_at = self.free_at.lock();
        *free_at = now().max(*free_at) + cost;
        *free_at
    }
}
