//! The keys that a connection watches, as `INFO` and `CLIENT LIST` count them.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use proto::log::v1::Watch;

/// A hash of each watched key with its database.
#[derive(Default)]
pub(crate) struct Watched {
    hashes: Mutex<Vec<u64>>,
    /// The number of hashes, which every request reads without the lock.
    count: AtomicUsize,
}

impl Watched {
    pub fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    /// Follows the session's list, which has either grown or been cleared since the last call.
    pub fn update(&self, watches: &[Watch]) {
        if watches.len() == self.count() {
            return;
        }
        let (mut hashes, hasher) = (self.hashes.lock(), BuildHasherDefault::<DefaultHasher>::new());
        match watches.get(hashes.len()..) {
            Some(added) => hashes.extend(added.iter().map(|it| hasher.hash_one((it.db, &it.key)))),
            None => *hashes = Vec::new(),
        }
        self.count.store(hashes.len(), Relaxed);
    }

    pub fn add_to(&self, distinct: &mut BTreeSet<u64>) {
        distinct.extend(self.hashes.lock().iter());
    }
}
