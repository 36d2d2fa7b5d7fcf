//! The slots in which RocksDB has no keys of a database.
//!
//! Row keys start with the slot, so a scan of a small database would need a seek in every slot that another database
//! uses. Scans record the slots that they find vacant, and later scans skip them.
//!
//! Invariants
//! * A record belongs to one *epoch*. Write-back starts a new epoch before and after it changes RocksDB, without the
//!   slots that it writes to. A reader keeps the epoch in which it opened its iterator or snapshot.
//! * Nothing is recorded in the epoch of a running write-back, because its readers may see either state.
//! * The records affect neither results nor the step budget.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use crate::core::Frozen;
use crate::error::Result;
use crate::slot::SLOTS;
use crate::table::PARTS;

const WORDS: usize = SLOTS as usize / 64;

/// The slots of one space that have dirty rows.
pub(crate) struct Written(Box<[u64; WORDS]>);

impl Default for Written {
    fn default() -> Self {
        Self(Box::new([0; WORDS]))
    }
}

impl Written {
    pub fn insert(&mut self, slot: u16) {
        self.0[usize::from(slot / 64)] |= 1 << (slot % 64);
    }

    /// Whether any of them belongs to a part of the dirty table.
    pub fn touches(&self, part: usize) -> bool {
        self.0[part * (WORDS / PARTS)..][..WORDS / PARTS].iter().any(|word| *word != 0)
    }
}

/// The slots that are known to be vacant in one space and epoch.
pub(crate) struct Vacant {
    words: [AtomicU64; WORDS],
    is_read_only: bool,
}

impl Vacant {
    fn new(is_read_only: bool, word: impl Fn(usize) -> u64) -> Arc<Self> {
        Arc::new(Self { words: std::array::from_fn(|at| word(at).into()), is_read_only })
    }

    pub fn insert(&self, mut slots: Range<u16>) {
        while !slots.is_empty() && !self.is_read_only {
            let (word, first) = (usize::from(slots.start / 64), slots.start % 64);
            let count = (slots.end - slots.start).min(64 - first);
            self.words[word].fetch_or((u64::MAX >> (64 - count)) << first, Relaxed);
            slots.start += count;
        }
    }

    /// The first slot from `slot` on that may have keys, or the end of all slots.
    pub fn skip(&self, mut slot: u16) -> u16 {
        while let Some(word) = self.words.get(usize::from(slot / 64)) {
            match (word.load(Relaxed) >> (slot % 64)).trailing_ones() {
                0 => break,
                count => slot += count as u16,
            }
        }
        slot
    }
}

/// The records of the spaces that have been scanned.
#[derive(Default)]
pub(crate) struct Epoch {
    spaces: Mutex<BTreeMap<u32, Arc<Vacant>>>,
    is_writing: bool,
}

impl Epoch {
    pub fn of(&self, space: u32) -> Arc<Vacant> {
        let unknown = || Vacant::new(self.is_writing, |_| 0);
        Arc::clone(self.spaces.lock().entry(space).or_insert_with(unknown))
    }

    fn next(&self, frozen: &Frozen, is_writing: bool) -> Self {
        let without_written = |(space, old): (&u32, &Arc<Vacant>)| {
            let written = frozen.dirty.slots.get(space);
            let word = |at: usize| old.words[at].load(Relaxed) & !written.map_or(0, |it| it.0[at]);
            (*space, Vacant::new(is_writing, word))
        };
        let spaces = self.spaces.lock();
        let living = spaces.iter().filter(|(space, _)| !frozen.root.is_dead(**space));
        Self { spaces: Mutex::new(living.map(without_written).collect()), is_writing }
    }
}

/// The current epoch of a store.
#[derive(Default)]
pub(crate) struct Vacancies(Mutex<Arc<Epoch>>);

impl Vacancies {
    /// Opens an iterator or snapshot, and returns it with an epoch that is valid for its state.
    pub fn observe<T>(&self, open: impl FnOnce() -> Result<T>) -> Result<(T, Arc<Epoch>)> {
        let epoch = Arc::clone(&self.0.lock());
        let opened = open()?;
        let is_current = Arc::ptr_eq(&epoch, &self.0.lock());
        Ok((opened, if is_current { epoch } else { Arc::default() }))
    }

    /// Runs `write`, which stores the frozen rows in RocksDB.
    pub fn during_write<T>(&self, frozen: &Frozen, write: impl FnOnce() -> T) -> T {
        let start_epoch = |is_writing| {
            let mut epoch = self.0.lock();
            *epoch = Arc::new(epoch.next(frozen, is_writing));
        };
        start_epoch(true);
        let result = write();
        start_epoch(false);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cross_word_boundaries() {
        for slots in [0..1, 5..64, 63..65, 64..128, 100..SLOTS] {
            let vacant = Epoch::default().of(0);
            vacant.insert(slots.clone());
            for slot in (0..300).chain([SLOTS - 1, SLOTS]) {
                assert_eq!(vacant.skip(slot), if slots.contains(&slot) { slots.end } else { slot });
            }
        }
    }

    #[test]
    fn readers_that_race_with_write_back_record_nothing() {
        let vacancies = Vacancies::default();
        let mut frozen =
            Frozen { dirty: Default::default(), root: Default::default(), applied: None };
        frozen.dirty.slots.entry(0).or_default().insert(7);
        let current = || vacancies.observe(|| Ok(())).unwrap().1.of(0);
        let before = current();
        before.insert(0..SLOTS);
        let scan = || {
            current().insert(0..SLOTS);
            Ok(current().skip(0))
        };
        let (during, overtaken) =
            vacancies.observe(|| vacancies.during_write(&frozen, scan)).unwrap();
        assert_eq!(overtaken.of(0).skip(0), 0);
        overtaken.of(0).insert(0..SLOTS);
        assert_eq!([before.skip(0), during, current().skip(0)], [SLOTS, 7, 7]);
    }
}
