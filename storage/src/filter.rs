//! Which keys there may be, so that nobody asks RocksDB for one that was never written.
//!
//! A Bloom filter in which all bits of a key are in one word: one look into memory. A store that begins
//! empty knows all its keys. One that is opened with keys learns them in the background, and so does one
//! most of whose keys are gone, for none ever leaves the filter. Both sides of a split go on with that of the parent, folded.
//!
//! Invariants
//! * Every key that was published since the filter was begun is in it; once it is complete, every key
//!   there is.
//! * It changes only while `published` is locked for writing.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::core::{Core, Published};
use crate::error::Result;
use crate::layout::space_in;
use crate::root::Root;
use crate::row::{Column, hash, prefetch};
use crate::slot::SLOTS;

/// With so many keys a word, one in 200 that are absent is taken for another.
const KEYS_A_WORD: usize = 4;
/// About so many are learnt at once, while commits wait.
const KEYS_AT_ONCE: usize = 2000;
/// Drains wait no longer than this for more to be learnt.
const TURN: Duration = Duration::from_millis(500);
/// To learn keys means to read their rows. RocksDB has filters of its own, so more than this is not worth it.
const READ_BYTES_MAX: u64 = 1 << 30;

/// A set of keys, by the hashes of their rows.
#[derive(Default)]
pub(crate) struct Filter {
    /// Allocated with the first key.
    words: Vec<u64>,
    word_count: usize,
    /// For how many it was made.
    slots: usize,
    /// Keys, but for those that were taken for others.
    keys: usize,
    is_complete: bool,
}

impl Filter {
    /// One without keys; complete, if there are none. Of a `budget` in bytes it takes the part of its slots.
    pub fn new(budget: usize, root: &Root, is_complete: bool) -> Self {
        let slots = root.slots().len();
        Self {
            words: Vec::new(),
            word_count: budget / 8 * slots / usize::from(SLOTS),
            slots,
            keys: 0,
            is_complete,
        }
    }

    /// The same keys in the smaller part of the budget that so many slots have. A word gets the bits of all that it replaces.
    pub fn folded(&self, slots: usize) -> Self {
        let (old, new) = (self.words.len(), self.word_count * slots / self.slots.max(1));
        let word = |replaced: Range<_>| self.words[replaced].iter().fold(0, |bits, it| bits | it);
        let words = even_parts(old, new.min(old)).map(word).collect();
        // Unless they come out even, a word at an edge goes into two, and its keys count twice.
        let twice = if old.is_multiple_of(new) { 0 } else { self.keys * new / old };
        Self { words, word_count: new, slots, keys: self.keys + twice, ..*self }
    }

    /// Adds a key.
    pub fn add(&mut self, hash: u64) {
        if self.words.is_empty() {
            self.words = vec![0; self.word_count];
        }
        let (at, bits) = self.place(hash);
        let Some(word) = self.words.get_mut(at) else { return };
        self.keys += usize::from(*word & bits != bits);
        *word |= bits;
    }

    /// Whether there is certainly no such key.
    pub fn lacks(&self, hash: u64) -> bool {
        let (at, bits) = self.place(hash);
        self.is_complete
            && self.words.get(at).map_or(self.word_count > 0, |word| word & bits != bits)
    }

    /// Has the processor fetch what tells that.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        prefetch(self.words.as_ptr().wrapping_add(self.place(hash).0));
    }

    /// Whether it is full, and mostly of keys that are gone.
    fn is_worn(&self, keys: u64) -> bool {
        let is_full = self.keys > self.words.len() * KEYS_A_WORD;
        self.is_complete && is_full && keys < self.keys as u64 / 2
    }

    /// A word by the upper bits of the hash, four of its bits by the lower ones.
    fn place(&self, hash: u64) -> (usize, u64) {
        let at = (u128::from(hash) * self.words.len() as u128) >> 64;
        let bits = [0, 6, 12, 18].into_iter().fold(0, |bits, by| bits | 1 << (hash >> by & 63));
        (at as usize, bits)
    }
}

/// Cuts `0..length` into so many equal parts; a number in which a cut falls is in both. It steps as Bresenham's line does: a shard
/// waits for a million of them, and divisions take four times as long.
fn even_parts(length: usize, count: usize) -> impl Iterator<Item = Range<usize>> {
    let (step, rest) = (length / count.max(1), length % count.max(1));
    let (mut cut, mut beyond) = (0, 0);
    (0..count).map(move |_| {
        let start = cut;
        (cut, beyond) = (cut + step, beyond + rest);
        if beyond >= count {
            (cut, beyond) = (cut + 1, beyond - count);
        }
        start..cut + usize::from(beyond > 0)
    })
}

impl Core {
    /// Whether keys are yet to be learnt.
    pub fn learns_keys(&self) -> bool {
        !self.read().filter.is_complete && self.is_worth_learning()
    }

    fn is_worth_learning(&self) -> bool {
        let is_small = self.rocks.figure(|it| it.live_bytes(Column::Meta) <= READ_BYTES_MAX);
        // Or each child of a split would read all that its parent had.
        is_small.unwrap_or(false) && !self.has_foreign_rows()
    }

    /// Goes on learning keys for a while, unless it `must_stop`. `next` is the first row that is not learnt yet.
    pub fn learn_keys(&self, next: &mut Vec<u8>, must_stop: impl Fn() -> bool) -> Result<()> {
        self.fold_filter();
        if self.needs_new_filter() {
            next.clear();
            self.forget_keys();
            // What was published before is learnt from RocksDB, so it has to be there.
            self.drain()?;
        }
        let begun = Instant::now();
        let is_over = || !self.learns_keys() || must_stop() || begun.elapsed() >= TURN;
        while let Some(_turn) = self.pace.scans.take(is_over) {
            self.learn_some_keys(next, &must_stop)?;
        }
        Ok(())
    }

    fn needs_new_filter(&self) -> bool {
        let is_worn = |it: &Published| it.filter.is_worn(it.root.keys());
        is_worn(&self.read()) && self.is_worth_learning()
    }

    /// Gives up the part of the budget that a child has taken with its slots.
    fn fold_filter(&self) {
        let has_split = |it: &Published| it.root.slots().len() < it.filter.slots;
        if has_split(&self.read()) {
            let _no_transaction = self.writer.lock();
            let mut published = self.published.write();
            published.filter = published.filter.folded(published.root.slots().len());
        }
    }

    fn forget_keys(&self) {
        let _no_transaction = self.writer.lock();
        let mut published = self.published.write();
        published.filter = Filter::new(self.filter_budget, &published.root, false);
    }

    fn learn_some_keys(&self, next: &mut Vec<u8>, must_stop: impl Fn() -> bool) -> Result<()> {
        let rocks = self.rocks.readable()?;
        let snapshot = rocks.snapshot();
        let rows = rocks.rows_in(&snapshot, Column::Meta, next, None);
        let (root, mut hashes) = (self.read().root.clone(), Vec::new());
        let must_stop = |done| done >= KEYS_AT_ONCE || must_stop();
        let rest = self.pace.scan(rows, must_stop, |key, _| {
            // A space that is dead never comes back.
            if !root.is_dead(space_in(key)) {
                hashes.push(hash(key));
            }
            Ok(())
        })?;
        let _no_transaction = self.writer.lock();
        let mut published = self.published.write();
        hashes.into_iter().for_each(|hash| published.filter.add(hash));
        match rest {
            Some(key) => *next = key,
            None => published.filter.is_complete = true,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::layout::RowKey;
    use crate::{Options, Shared, Store};

    fn key(number: u32) -> Vec<u8> {
        format!("key{number}").into_bytes()
    }

    fn lacks(store: &Store, number: u32) -> bool {
        let published = store.core.read();
        let space = published.root.space(0).expect("has keys").id;
        published.filter.lacks(hash(RowKey::meta(space, &key(number)).bytes()))
    }

    #[test]
    fn parts_are_those_that_divisions_give() {
        for (length, count) in (0..50).flat_map(|all| (0..=all).map(move |count| (all, count))) {
            let part = |at: usize| at * length / count..((at + 1) * length).div_ceil(count);
            assert!(even_parts(length, count).eq((0..count).map(part)), "{count} of {length}");
        }
    }

    #[test]
    fn no_key_is_lost_in_folding() {
        let mut filter = Filter::new(80_000, &Root::default(), true);
        let hashes = |keys: Range<u32>| keys.map(|number| hash(&key(number)));
        hashes(0..2000).for_each(|hash| filter.add(hash));
        for slots in [SLOTS.into(), 16383, 9000, 4500] {
            filter = filter.folded(slots);
            assert!(hashes(0..2000).all(|hash| !filter.lacks(hash)));
        }
        assert!(hashes(2000..4000).filter(|hash| filter.lacks(*hash)).count() > 1600);
        assert!(!filter.folded(1).lacks(hash(&key(0))), "without a word it knows nothing");
    }

    #[test]
    fn uneven_folds_wear_it_out() {
        let mut filter = Filter::new(8192, &Root::default(), true);
        (0..2000).for_each(|number| filter.add(hash(&key(number))));
        assert!(!filter.folded(8192).folded(4096).is_worn(2000));
        assert!(filter.folded(16300).folded(16200).is_worn(2000));
    }

    #[test]
    fn it_shrinks_with_the_slots() {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(1 << 20)).expect("opens");
        let (before, slot) = (store.core.read().filter.word_count, crate::slot_of(&key(0)));
        let mut txn = store.begin();
        txn.set_string(&key(0), b"value", None).expect("sets");
        txn.narrow(if slot < SLOTS / 2 { 0..SLOTS / 2 } else { SLOTS / 2..SLOTS });
        store.commit(txn, Bytes::from_static(b"1")).expect("commits");
        store.core.learn_keys(&mut Vec::new(), || false).expect("learns");
        assert_eq!(store.core.read().filter.word_count, before / 2);
        assert!(!lacks(&store, 0) && lacks(&store, 1));
    }

    #[test]
    fn an_urgent_drain_waits_for_one_rest_at_most() {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(64 << 20)).expect("opens");
        let mut txn = store.begin();
        (0..500).for_each(|it| txn.set_string(&key(it), &[7; 500], None).expect("sets"));
        store.commit(txn, Bytes::new()).and_then(|_| store.drain()).expect("commits");
        store.core.forget_keys();
        store.core.learn_some_keys(&mut Vec::new(), || true).expect("learns");
        assert!((1..100).contains(&store.core.read().filter.keys));
    }

    #[test]
    fn keys_are_learnt_after_a_start_and_anew_when_most_are_gone() {
        const KEYS: u32 = 5000;
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let open = || Store::open(dir.path(), &options, &Shared::new(1 << 20)).expect("opens");
        let store = open();
        let change = |store: &Store, delete: bool, keys: Range<u32>| {
            let mut txn = store.begin();
            for number in keys {
                match delete {
                    true => assert!(txn.delete(&key(number)).expect("deletes")),
                    false => txn.set_string(&key(number), b"value", None).expect("sets"),
                }
            }
            store.commit(txn, Bytes::from_static(b"1")).expect("commits");
        };
        change(&store, false, 0..KEYS);
        assert!((0..KEYS).all(|number| !lacks(&store, number)));
        assert!((KEYS..2 * KEYS).filter(|&number| lacks(&store, number)).count() > 4500);
        store.flush().expect("flushes");
        drop(store);

        let store = open();
        assert!(!lacks(&store, KEYS), "it knows nothing yet");
        let mut next = Vec::new();
        let learn = |next: &mut Vec<u8>| store.core.learn_keys(next, || false).expect("learns");
        learn(&mut next);
        assert!((0..KEYS).all(|number| !lacks(&store, number)));
        assert!((KEYS..2 * KEYS).filter(|&number| lacks(&store, number)).count() > 4500);

        change(&store, false, KEYS..5 * KEYS);
        change(&store, true, 100..5 * KEYS);
        learn(&mut next);
        assert!((0..100).all(|number| !lacks(&store, number)));
        assert!((100..5 * KEYS).filter(|&number| lacks(&store, number)).count() > 24_000);
    }
}
