//! The child of a [split](crate::share) goes on with the cached keys of its parent, and with its [filter](crate::filter).
//!
//! To copy them would hold the split up, and to read them anew slows the child down until it has. So the stores that descend from
//! one, since it was opened, are a *lineage*, and cache the rows of their keys under one name. No slot belongs to two of them.
//! Other rows may lie under any slot, and stay those of one store.
//!
//! Invariants
//! * A store uses that name only for slots that it serves. Whoever caches a row after reading it has the published state locked,
//!   so none does after the commit that gives the slot away.
//! * A child gets it only at its first opening, with the state that it was born with, and once its parent has given the slots up.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::cache::Owner;
use crate::core::{Core, Published};
use crate::filter::Filter;
use crate::layout::slot_in;
use crate::options::Shared;
use crate::row::Column;
use crate::store::Store;

/// Children that are yet to be opened, by their directories.
pub(crate) type Heirs = Arc<Mutex<BTreeMap<PathBuf, Heir>>>;

/// What a child may inherit.
pub(crate) struct Heir {
    name: u32,
    /// The record that it was born with.
    applied: Bytes,
    /// [`Lineage::slots`] of its parent.
    parents_slots: Arc<AtomicU32>,
    filter: Filter,
}

impl Heir {
    fn is_entitled(&self, state: &Published) -> bool {
        let parents_end = self.parents_slots.load(Acquire) as u16;
        state.applied.as_ref() == Some(&self.applied) && parents_end <= state.root.slots().start
    }
}

/// That of one store.
pub(crate) struct Lineage {
    name: u32,
    /// The first and the end of the store's slots, for those who must not lock the published state again.
    slots: Arc<AtomicU32>,
    heirs: Heirs,
}

impl Lineage {
    /// That of a store which was just opened, and found in this state. That gets the filter of its parent, if it inherits.
    pub fn of(dir: &Path, state: &mut Published, shared: &Shared) -> Self {
        let heir = shared.heirs.lock().remove(dir).filter(|heir| heir.is_entitled(state));
        let name = heir.as_ref().map_or_else(|| shared.next_store(), |heir| heir.name);
        if let Some(heir) = heir {
            state.filter = heir.filter;
        }
        let lineage = Self { name, slots: Arc::default(), heirs: Arc::clone(&shared.heirs) };
        lineage.serve(state.root.slots());
        lineage
    }

    /// To be called while the published state is locked for writing.
    pub fn serve(&self, slots: Range<u16>) {
        self.slots.store(u32::from(slots.start) << 16 | u32::from(slots.end), Release);
    }

    /// Whether the store serves the slot of a row of `meta`.
    #[inline]
    pub fn serves(&self, key: &[u8]) -> bool {
        let slots = self.slots.load(Relaxed);
        ((slots >> 16) as u16..slots as u16).contains(&slot_in(key))
    }
}

impl Core {
    /// Under which name a row is cached.
    #[inline]
    pub fn owner(&self, column: Column, key: &[u8]) -> Owner {
        match column {
            Column::Meta if !self.lineage.serves(key) => Owner::new(self.id, column),
            _ => self.usual_owner(column),
        }
    }

    /// The same of any row that is not foreign.
    #[inline]
    pub fn usual_owner(&self, column: Column) -> Owner {
        Owner::new(if column == Column::Meta { self.lineage.name } else { self.id }, column)
    }
}

impl Store {
    /// Leaves its cached keys and its filter to the store in `dir`: a closed checkpoint of its last state, which has since been
    /// [narrowed](crate::Txn::narrow) to `slots` with the record `applied`. That gets them if this one's next commit gives those
    /// slots up before it is opened.
    pub fn leave_caches_to(&self, dir: &Path, slots: Range<u16>, applied: Bytes) {
        let filter = self.core.read().filter.folded(slots.len());
        let Lineage { name, slots: own, heirs } = &self.core.lineage;
        let heir = Heir { name: *name, applied, parents_slots: Arc::clone(own), filter };
        heirs.lock().insert(dir.to_owned(), heir);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::RowKey;
    use crate::{Options, RowInFile, SLOTS};

    const SPLIT: Bytes = Bytes::from_static(b"split");
    const UPPER: Range<u16> = SLOTS / 2..SLOTS;

    struct Node(tempfile::TempDir, Shared);

    impl Node {
        fn open(&self, name: &str) -> Arc<Store> {
            let options = Options { background: false, ..Options::default() };
            Store::open(&self.0.path().join(name), &options, &self.1).expect("opens")
        }

        /// A parent that keeps `b`. Its child has `a`, and is not open yet.
        fn after_a_split() -> (Self, Arc<Store>) {
            let node = Self(tempfile::tempdir().expect("creates"), Shared::new(64 << 20));
            let (parent, dir) = (node.open("parent"), node.0.path().join("child"));
            [b"a", b"b"].into_iter().for_each(|key| set(&parent, key, b"old"));
            parent.checkpoint(&dir).expect("links");
            let narrow = |store: &Store, slots| {
                let mut txn = store.begin();
                txn.narrow(slots);
                store.commit(txn, SPLIT).and_then(|_| store.flush()).expect("commits");
            };
            narrow(&node.open("child"), UPPER);
            parent.leave_caches_to(&dir, UPPER, SPLIT);
            narrow(&parent, 0..SLOTS / 2);
            (node, parent)
        }
    }

    fn set(store: &Store, key: &[u8], value: &[u8]) {
        let mut txn = store.begin();
        txn.set_string(key, value, None).expect("sets");
        store.commit(txn, Bytes::new()).and_then(|_| store.drain()).expect("commits");
    }

    /// A value, and whether it was cached.
    fn get(store: &Store, key: &[u8]) -> (Bytes, bool) {
        let reads = || store.core.counters.rocks_reads.load(Relaxed);
        let before = reads();
        (store.view(0, 0).string(key).expect("reads").expect("is there"), reads() == before)
    }

    #[test]
    fn each_side_keeps_its_keys_in_the_cache_whatever_becomes_of_the_other() {
        let (node, parent) = Node::after_a_split();
        let child = node.open("child");
        assert_eq!(get(&child, b"a"), ("old".into(), true));
        assert_eq!(get(&parent, b"b"), ("old".into(), true));
        assert_eq!(child.cached_key(0, 0), Some("a".into()));
        drop(parent);
        assert_eq!(get(&child, b"a"), ("old".into(), true));
        drop(child);
        assert_eq!(node.1.rows.stats().rows, 0);
    }

    #[test]
    fn a_child_asks_its_files_only_for_keys_that_its_parent_had() {
        let (node, _parent) = Node::after_a_split();
        let child = node.open("child");
        child.clear_cache();
        assert_eq!(child.view(0, 0).string(b"{a}new"), Ok(None));
        assert_eq!(child.core.counters.rocks_reads.load(Relaxed), 0);
        assert_eq!(get(&child, b"a"), ("old".into(), false));
    }

    #[test]
    fn a_parent_that_fetches_a_foreign_key_does_not_set_its_child_back() {
        let (node, parent) = Node::after_a_split();
        let child = node.open("child");
        set(&child, b"a", b"new");
        child.clear_cache();
        let row = RowKey::meta(parent.view(0, 0).space().expect("has keys"), b"a");
        let row = RowInFile { column: Column::Meta, key: row.bytes().into() };
        parent.fetch(&row, 0, &[]).expect("fetches");
        assert_eq!(get(&child, b"a").0, "new");
    }

    #[test]
    fn a_store_in_another_state_inherits_nothing() {
        let (node, parent) = Node::after_a_split();
        parent.leave_caches_to(&node.0.path().join("child"), UPPER, "another".into());
        assert_eq!(get(&node.open("child"), b"a"), ("old".into(), false));
    }

    #[test]
    fn nothing_is_inherited_from_a_store_that_still_has_the_slots() {
        let (node, _parent) = Node::after_a_split();
        let whole = node.open("whole");
        set(&whole, b"a", b"other");
        whole.leave_caches_to(&node.0.path().join("child"), UPPER, SPLIT);
        assert_eq!(get(&node.open("child"), b"a"), ("old".into(), false));
    }
}
