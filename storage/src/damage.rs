//! Distinguishes damaged files from other faults, and remembers that a store has them.
//!
//! Damage is a fault that a fresh copy of the data would fix. It is recognized by the error text, because the RocksDB
//! binding and Raft pass on nothing else.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::core::Core;
use crate::store::Store;
use crate::view::View;

/// Problems of the machine. RocksDB reports some of them as corruption when they interrupt an open.
const ENVIRONMENT: [&str; 8] = [
    "No space left on device",
    "uota exceeded",
    "Too many open files",
    "No file descriptors available",
    "Cannot allocate memory",
    "Permission denied",
    "Operation not permitted",
    "Read-only file system",
];

/// An error is damage if it contains all parts of one entry.
const SIGNS: [&[&str]; 5] = [
    &["Corruption: "],
    &["storage fault: damaged "],
    &["IO error: No such file or directory"],
    &["IO error: While pread", "Input/output error"],
    &["IO error: While reading", "Input/output error"],
];

static DAMAGED_STORES: AtomicU64 = AtomicU64::new(0);

/// Whether an error of a store reports a corrupt, unreadable or missing file.
pub fn is_damage(error: &str) -> bool {
    let has = |part: &&str| error.contains(*part);
    !ENVIRONMENT.iter().any(has) && SIGNS.iter().any(|parts| parts.iter().all(has))
}

/// The number of stores that this process has found damaged. Polling it is cheaper than asking every store.
pub fn damaged_stores() -> u64 {
    DAMAGED_STORES.load(Ordering::Acquire)
}

impl Core {
    fn mark_damaged(&self, cause: String) {
        if self.damage.set(cause).is_ok() {
            DAMAGED_STORES.fetch_add(1, Ordering::Release);
        }
    }

    /// See [`Store::note_damage`].
    pub fn note_damage(&self, error: &dyn Display) -> bool {
        let text = error.to_string();
        if is_damage(&text) {
            self.mark_damaged(text);
        }
        self.damage.get().is_some()
    }
}

#[doc(hidden)]
impl Store {
    /// The first evidence that this store is damaged.
    pub fn damage(&self) -> Option<String> {
        self.core.damage.get().cloned()
    }

    /// Records damage that was found outside the store.
    pub fn mark_damaged(&self, cause: String) {
        self.core.mark_damaged(cause);
    }

    /// Records `error` if it reports damage. Returns whether the store is damaged, which also explains later errors.
    pub fn note_damage(&self, error: &dyn Display) -> bool {
        self.core.note_damage(error)
    }
}

impl View<'_> {
    /// [`Store::note_damage`] for the store of this view.
    #[doc(hidden)]
    pub fn note_damage(&self, error: &dyn Display) -> bool {
        self.core.note_damage(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrupt_unreadable_and_missing_files_are_damage() {
        assert!(is_damage(&crate::error::damaged("header", "too short").to_string()));
        for error in [
            "stopped after: storage fault: Corruption: block checksum mismatch",
            "IO error: No such file or directory: While open a file for random read: 9.sst",
            "IO error: While pread offset 0 len 53: 9.sst: Input/output error",
        ] {
            assert!(is_damage(error), "{error}");
        }
    }

    #[test]
    fn problems_of_the_machine_or_the_version_are_not() {
        assert!(!is_damage(&crate::Error::Format { found: 6, known: 5 }.to_string()));
        for error in [
            "IO error: No space left on device: While appending to file: 9.sst",
            "Corruption: IO error: While open a file for random read: 9.sst: Too many open files",
            "Corruption: IO error: While open a file for random read: 9.sst: Permission denied",
            "IO error: While fsync: 9.sst: Input/output error",
            "the state machine panicked",
        ] {
            assert!(!is_damage(error), "{error}");
        }
    }
}
