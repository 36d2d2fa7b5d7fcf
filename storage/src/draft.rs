//! Uncommitted changes that outlive a transaction, while the store continues to apply entries.
//!
//! Invariants
//! * A draft is never published.
//! * Nobody else changes the keys that it has written. Its user ensures that with [locks](crate::locks).

use std::mem::swap;

use crate::overlay::Overlay;
use crate::store::Store;
use crate::txn::Txn;

/// A draft numbers its large values from here, which no store reaches.
const FIRST_GENERATION: u64 = 1 << 62;
/// Added to the store's key counts, which lack the draft's keys, so that deleting those cannot underflow.
const SPARE_KEYS: u64 = 1 << 40;

/// Private changes on top of a store's current state. Key counts are meaningless in it.
#[derive(Default)]
pub struct Draft {
    overlay: Overlay,
    store: Option<u32>,
    generations: u64,
    /// The ID and database of each space that its rows may refer to, in order.
    spaces: Vec<(u32, u32)>,
}

impl Draft {
    /// Runs `work` in a transaction that has the draft's changes, and keeps its changes too.
    ///
    /// Returns `None` if the draft is obsolete: this is another store, or its databases have other spaces.
    pub fn resume<T>(&mut self, store: &Store, work: impl FnOnce(&mut Txn<'_>) -> T) -> Option<T> {
        let mut txn = store.begin();
        if *self.store.get_or_insert(txn.core.id) != txn.core.id {
            return None;
        }
        let root = &mut txn.state.root;
        for &(id, db) in &self.spaces {
            let space = root.space_or_new(db).ok().filter(|space| space.id == id)?;
            space.kinds.iter_mut().for_each(|count| *count += SPARE_KEYS);
            space.deadlines += SPARE_KEYS;
            space.field_deadlines += SPARE_KEYS;
            space.deadline_sum += u128::from(SPARE_KEYS) << u64::BITS;
        }
        root.next_generation = FIRST_GENERATION + self.generations;

        swap(&mut *txn.overlay, &mut self.overlay);
        let result = work(&mut txn);
        swap(&mut *txn.overlay, &mut self.overlay);

        let root = &txn.state.root;
        self.generations = root.next_generation - FIRST_GENERATION;
        self.spaces = root.spaces.iter().map(|(db, space)| (space.id, *db)).collect();
        self.spaces.sort_unstable();
        Some(result)
    }

    /// The memory of its rows. This visits all of them.
    pub fn bytes(&self) -> u64 {
        self.overlay.changes().iter().map(|change| change.row.charge() as u64).sum()
    }
}
