//! When and how often keys were used, as far as this node has seen: all writes, and its own reads.
//!
//! To keep that with each key would make a write of every read. So there is a table of fixed size, in which a
//! key has one word by its hash. Keys that share a word share its time, and the count belongs to the one that is
//! used most: a use of another one takes one off, and at zero takes its place (Boyer and Moore's majority vote).
//!
//! Invariants
//! * A key may seem less idle and less frequent than it is. Only RESTORE makes a word older.
//! * Nothing is locked: of two uses at the same moment one may be lost.
//! * A transaction is told nothing of it, for it differs between replicas.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::Millis;
use crate::error::Result;
use crate::layout::RowKey;
use crate::row::{hash, prefetch};
use crate::txn::Txn;
use crate::view::View;

/// Counts are halved this often.
const HALF_LIFE_S: u32 = 60;

/// How a key was used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Seconds since the last time.
    pub idle_s: u32,
    /// The square root of how often lately.
    pub frequency: u8,
}

/// The words.
pub(crate) struct UsageTable(Box<[AtomicU64]>);

#[derive(Clone, Copy)]
struct Word {
    used_s: u32,
    /// The low bits of the hash of the key that is counted; the high ones choose the word.
    owner: u16,
    count: u16,
}

impl Word {
    fn pack(self) -> u64 {
        u64::from(self.used_s) << 32 | u64::from(self.owner) << 16 | u64::from(self.count)
    }

    /// With what is left of its count by now.
    fn load(place: &AtomicU64, now_s: u32) -> Self {
        let bits = place.load(Ordering::Relaxed);
        let used_s = (bits >> 32) as u32;
        let halvings = (now_s / HALF_LIFE_S).saturating_sub(used_s / HALF_LIFE_S);
        Self { used_s, owner: (bits >> 16) as u16, count: (bits as u16).unbounded_shr(halvings) }
    }
}

impl UsageTable {
    /// A table for which all keys were last used `now`.
    pub fn new(words: usize, now: Millis) -> Self {
        let word = Word { used_s: seconds(now), owner: 0, count: 0 };
        Self((0..words.max(1)).map(|_| AtomicU64::new(word.pack())).collect())
    }

    /// Counts a use of the key whose row has this hash.
    #[inline]
    pub fn note(&self, hash: u64, now: Millis) {
        let (place, now_s) = (self.place(hash), seconds(now));
        let Word { used_s, owner, count } = Word::load(place, now_s);
        let owner = if count == 0 { hash as u16 } else { owner };
        let count = if owner == hash as u16 { count.saturating_add(1) } else { count - 1 };
        place.store(Word { used_s: used_s.max(now_s), owner, count }.pack(), Ordering::Relaxed);
    }

    /// Has the processor fetch what that is going to change.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        prefetch(self.place(hash));
    }

    fn get(&self, hash: u64, now: Millis) -> Usage {
        let word = Word::load(self.place(hash), seconds(now));
        let count = if word.owner == hash as u16 { word.count } else { 0 };
        Usage { idle_s: seconds(now).saturating_sub(word.used_s), frequency: count.isqrt() as u8 }
    }

    fn set(&self, hash: u64, now: Millis, usage: Usage) {
        let used_s = seconds(now).saturating_sub(usage.idle_s);
        let word = Word { used_s, owner: hash as u16, count: u16::from(usage.frequency).pow(2) };
        self.place(hash).store(word.pack(), Ordering::Relaxed);
    }

    fn place(&self, hash: u64) -> &AtomicU64 {
        &self.0[((u128::from(hash) * self.0.len() as u128) >> 64) as usize]
    }
}

fn seconds(time: Millis) -> u32 {
    (time / 1000) as u32
}

impl View<'_> {
    /// How a key was used; all zero in a transaction.
    pub fn usage(&self, key: &[u8]) -> Usage {
        let hash = self.row_hash(key).filter(|_| self.is_committed());
        hash.map(|hash| self.core.usage.get(hash, self.clock())).unwrap_or_default()
    }

    /// Counts a use of a key, also where reads do not. `false` if there is no such key.
    pub fn note_use(&self, key: &[u8]) -> Result<bool> {
        Ok(self.look_up(key, true)?.is_some())
    }

    fn row_hash(&self, key: &[u8]) -> Option<u64> {
        Some(hash(RowKey::meta(self.space()?, key).bytes()))
    }
}

impl Txn<'_> {
    /// Says how a key was used before it came here.
    pub fn set_usage(&self, key: &[u8], usage: Usage) {
        if let Some(hash) = self.view().row_hash(key) {
            self.core.usage.set(hash, self.now(), usage);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_key_keeps_its_word_among_cold_ones() {
        let table = UsageTable::new(1, 0);
        for cold in 100..200 {
            [7, 7, cold].into_iter().for_each(|hash| table.note(hash, 3000));
        }
        assert_eq!(table.get(7, 5000), Usage { idle_s: 2, frequency: 10 });
        assert_eq!(table.get(100, 5000), Usage { idle_s: 2, frequency: 0 });
    }

    #[test]
    fn counts_saturate_and_fade() {
        let table = UsageTable::new(1, 0);
        (0..100_000).for_each(|_| table.note(7, 0));
        let after = |minutes: u64| table.get(7, minutes * 60_000).frequency;
        assert_eq!([0, 2, 16, 1000].map(after), [255, 127, 0, 0]);
    }

    #[test]
    fn a_log_that_is_applied_again_makes_no_key_older_than_the_start() {
        let table = UsageTable::new(1, 9000);
        table.note(7, 1000);
        assert_eq!(table.get(7, 10_000).idle_s, 1);
    }
}
