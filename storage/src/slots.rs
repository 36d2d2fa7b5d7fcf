//! A hash table of rows, by linear probing.
//!
//! Unlike with a library's table, a lookup goes to one place in memory, which is known ahead and can be fetched
//! while other work goes on ([`crate::prefetch`]).
//!
//! Invariants
//! * At most half of the slots are taken.
//! * No slot is free between that of a row and the first one of its hash.

use crate::row::{LINE_BYTES, Row, prefetch};

/// Whoever goes through a table has the row fetched that is so many slots ahead.
const SLOTS_AHEAD: usize = 16;

/// A row, with what its table keeps of it.
pub(crate) trait Slot: Clone {
    /// The hash by which it is found.
    fn hash(&self) -> u64;
    /// The row.
    fn row(&self) -> &Row;
}

impl Slot for (u64, Row) {
    fn hash(&self) -> u64 {
        self.0
    }

    fn row(&self) -> &Row {
        &self.1
    }
}

/// The table.
pub(crate) struct Slots<S> {
    /// A power of two.
    slots: Vec<Option<S>>,
    len: usize,
    /// Random and odd, so that no client can choose keys whose slots are neighbours.
    spread: u64,
}

impl<S: Slot> Default for Slots<S> {
    fn default() -> Self {
        Self { slots: vec![None; 4], len: 0, spread: rand::random::<u64>() | 1 }
    }
}

impl<S: Slot> Slots<S> {
    /// How many rows there are.
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    fn first(&self, hash: u64) -> usize {
        ((u128::from(hash.wrapping_mul(self.spread)) * self.slots.len() as u128) >> 64) as usize
    }

    /// The place after another one; that after the last is the first.
    #[inline]
    pub fn after(&self, at: usize) -> usize {
        (at + 1) & (self.slots.len() - 1)
    }

    /// Where a row is, or would be.
    #[inline]
    pub fn place(&self, hash: u64, is_it: impl Fn(&S) -> bool) -> usize {
        let mut at = self.first(hash);
        while self.slots[at].as_ref().is_some_and(|slot| slot.hash() != hash || !is_it(slot)) {
            at = self.after(at);
        }
        at
    }

    /// A row of this hash.
    #[inline]
    pub fn get(&self, hash: u64, is_it: impl Fn(&S) -> bool) -> Option<&S> {
        self.slots[self.place(hash, is_it)].as_ref()
    }

    /// What is at a place.
    #[inline]
    pub fn at(&mut self, at: usize) -> Option<&mut S> {
        self.slots[at].as_mut()
    }

    /// Has the processor fetch the place where rows of this hash are looked for.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        prefetch(&self.slots[self.first(hash)]);
    }

    /// Adds a row, or puts it in the place of the one that `is_same` and returns that.
    #[inline]
    pub fn put(&mut self, new: S, is_same: impl Fn(&S, &S) -> bool) -> Option<S> {
        if 2 * self.len >= self.slots.len() {
            self.grow();
        }
        let at = self.place(new.hash(), |old| is_same(old, &new));
        let old = self.slots[at].replace(new);
        self.len += usize::from(old.is_none());
        old
    }

    fn grow(&mut self) {
        let larger = vec![None; 2 * self.slots.len()];
        for slot in std::mem::replace(&mut self.slots, larger).into_iter().flatten() {
            let at = self.place(slot.hash(), |_| false);
            self.slots[at] = Some(slot);
        }
    }

    /// Takes away what is at a place. Those behind it that had to pass it move up (Knuth's algorithm 6.4 R).
    pub fn remove(&mut self, mut free: usize) -> Option<S> {
        let removed = self.slots[free].take()?;
        self.len -= 1;
        let (mask, mut at) = (self.slots.len() - 1, self.after(free));
        while let Some(slot) = &self.slots[at] {
            if at.wrapping_sub(self.first(slot.hash())) & mask >= at.wrapping_sub(free) & mask {
                self.slots.swap(free, at);
                free = at;
            }
            at = self.after(at);
        }
        Some(removed)
    }

    /// How many places there are.
    pub fn places(&self) -> usize {
        self.slots.len()
    }

    /// Takes some rows away from so many places.
    pub fn remove_among(
        &mut self,
        first: usize,
        count: usize,
        goes: impl Fn(&S) -> bool,
    ) -> Vec<S> {
        let mut gone = Vec::new();
        for at in (first..self.slots.len()).take(count) {
            while self.slots[at].as_ref().is_some_and(&goes) {
                gone.extend(self.remove(at));
            }
        }
        gone
    }

    /// All rows, in no order.
    pub fn iter(&self) -> impl Iterator<Item = &S> {
        let taken = self.slots.iter().enumerate().filter_map(|(at, slot)| {
            if let Some(Some(later)) = self.slots.get(at + SLOTS_AHEAD) {
                later.row().prefetch(LINE_BYTES);
            }
            slot.as_ref()
        });
        taken.take(self.len)
    }

    /// Forgets all rows, keeps the room for as many.
    pub fn clear(&mut self) {
        if std::mem::take(&mut self.len) < self.slots.len() / 8 {
            *self = Self::default();
        }
        for at in 0..self.slots.len() {
            if let Some(Some(later)) = self.slots.get(at + SLOTS_AHEAD) {
                later.row().prefetch(0);
            }
            self.slots[at] = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Many keys share a hash.
    fn hash(key: u8) -> u64 {
        u64::from(key % 11)
    }

    fn is(key: u8) -> impl Fn(&(u64, Row)) -> bool {
        move |(_, row)| row.key() == [key]
    }

    proptest! {
        #[test]
        fn rows_are_found_whatever_came_and_went(changes in vec((0..40_u8, 0..20), 0..300)) {
            let (mut slots, mut model) = (Slots::default(), BTreeSet::new());
            for (key, change) in changes {
                if change == 0 {
                    for first in (0..slots.places()).step_by(3) {
                        slots.remove_among(first, 3, |it: &(u64, Row)| it.1.key() <= &[key][..]);
                    }
                    model.retain(|other| *other > key);
                } else if change < 10 {
                    let removed = slots.remove(slots.place(hash(key), is(key)));
                    prop_assert_eq!(removed.is_some(), model.remove(&key));
                } else {
                    let old = slots.put((hash(key), Row::absent(&[key])), |old, new| old.1 == new.1);
                    prop_assert_eq!(old.is_none(), model.insert(key));
                }
                let found = (0..40).filter(|key| slots.get(hash(*key), is(*key)).is_some());
                prop_assert_eq!(&found.collect::<BTreeSet<_>>(), &model);
                prop_assert_eq!(slots.iter().count(), model.len());
            }
        }
    }
}
