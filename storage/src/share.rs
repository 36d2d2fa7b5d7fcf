//! The slots of a store that has been through a split.
//!
//! Both sides of a split begin with all rows. Those of the other side are *foreign*: nothing reads or changes them any
//! more, so they can be counted at leisure. An entry then takes them out of the counts, which *settles* the store, and
//! each replica [deletes](crate::foreign) them in its own time.
//!
//! Invariants
//! * No answer depends on a foreign row. A foreign key is absent, and its lookup is noted ([`crate::Steps::met_foreign`]).
//! * Until it is settled, the counts of a store are too high, never too low.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use crate::collect::COLUMNS;
use crate::core::Core;
use crate::error::{Fault, Result};
use crate::header::Entry;
use crate::layout::{RowKey, slot_in, space_in};
use crate::rocks::Rocks;
use crate::root::{Reader, Root, Space};
use crate::row::Column;
use crate::slot::SLOTS;
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::txn::Txn;
use crate::view::View;

/// First slots and ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share {
    /// What it serves.
    pub own: [u16; 2],
    /// What its counts include.
    pub counted: [u16; 2],
}

impl Root {
    /// The slots that it serves.
    pub fn slots(&self) -> Range<u16> {
        self.share.map_or(0..SLOTS, |share| share.own[0]..share.own[1])
    }

    /// See [`Store::is_settled`].
    pub fn is_settled(&self) -> bool {
        self.share.is_none_or(|share| share.own == share.counted)
    }
}

impl Store {
    /// The slots that it serves.
    pub fn slots(&self) -> Range<u16> {
        self.core.read().root.slots()
    }

    /// Whether it has been through a split.
    pub fn is_split(&self) -> bool {
        self.core.read().root.share.is_some()
    }

    /// Whether its counts are those of its own keys.
    pub fn is_settled(&self) -> bool {
        self.core.read().root.is_settled()
    }

    /// Whether it has given its last slots away, and is not settled since.
    pub fn is_new_parent(&self) -> bool {
        self.core.read().root.share.is_some_and(|share| share.own[1] < share.counted[1])
    }

    /// Whether it is not settled, or has foreign rows to collect and the room for that.
    pub fn has_foreign_rows(&self) -> bool {
        let may_collect = !self.core.collections_wait.load(Relaxed);
        !self.is_settled() || (self.core.has_foreign_rows() && may_collect)
    }

    /// What its counts have of foreign keys, for [`Txn::settle`]. Reads them all, unless there are no others.
    pub fn count_foreign(&self) -> Result<Vec<u8>> {
        if self.slots().is_empty() {
            return Ok(encode(self.core.read().root.spaces.iter().map(|(_, space)| space)));
        }
        self.drain()?;
        let _turn = self.core.pace.scans.take(|| self.core.signal.is_stopping());
        let snapshot = self.snapshot()?;
        let Some(Share { own, counted }) = snapshot.published.root.share else { return Ok(vec![]) };
        let mut spaces = BTreeMap::new();
        for slots in [counted[0]..own[0], own[1]..counted[1]] {
            count(&snapshot, slots, &mut spaces)?;
        }
        Ok(encode(spaces.values()))
    }
}

fn encode<'s>(spaces: impl Iterator<Item = &'s Space>) -> Vec<u8> {
    let mut counts = Vec::new();
    spaces.for_each(|space| space.encode(&mut counts));
    counts
}

fn count(
    snapshot: &Snapshot<'_>,
    slots: Range<u16>,
    spaces: &mut BTreeMap<u32, Space>,
) -> Result<()> {
    let core = snapshot.core;
    let rows =
        snapshot.rows(Column::Meta, &slots.start.to_be_bytes(), Some(&slots.end.to_be_bytes()));
    let count = |key: &[u8], value: &[u8]| {
        let id = space_in(key);
        let space = spaces.entry(id).or_insert(Space { id, ..Space::default() });
        space.add(&Entry::decode(value)?.header);
        Ok(())
    };
    match core.pace.scan(rows, |_| core.signal.is_stopping(), count)? {
        Some(_) => Err(Fault::Stopped("the store is being closed".into()).into()),
        None => Ok(()),
    }
}

impl View<'_> {
    /// See [`Store::slots`].
    pub fn slots(&self) -> Range<u16> {
        self.root().slots()
    }

    /// See [`Store::is_split`].
    pub fn is_split(&self) -> bool {
        self.root().share.is_some()
    }

    /// See [`Store::is_settled`].
    pub fn is_settled(&self) -> bool {
        self.root().is_settled()
    }

    /// As [`View::key_count`] without foreign keys. Until the store is settled they are gone through for that.
    pub fn own_key_count(&self) -> Result<u64> {
        let Some(space) = self.space().filter(|_| !self.is_settled()) else {
            return Ok(self.key_count());
        };
        let mut keys = 0;
        self.for_each_row(space, RowKey::slot(0, space).bytes(), |_, _| {
            keys += 1;
            crate::Walk::Next
        })?;
        Ok(keys)
    }
}

impl Txn<'_> {
    /// See [`Store::slots`].
    pub fn slots(&self) -> Range<u16> {
        self.state.root.slots()
    }

    /// See [`Store::is_split`].
    pub fn is_split(&self) -> bool {
        self.state.root.share.is_some()
    }

    /// Serves only some of its slots from now on. It has to be settled before.
    pub fn narrow(&mut self, slots: Range<u16>) {
        let root = &mut self.state.root;
        let Range { start, end } = root.slots();
        root.share = Some(Share { own: [slots.start, slots.end], counted: [start, end] });
    }

    /// Takes what [`Store::count_foreign`] has found since the last split out of the counts, unless that is done.
    pub fn settle(&mut self, counts: &[u8]) -> Result<()> {
        let root = &mut self.state.root;
        let Some(share) = root.share.as_mut().filter(|it| it.own != it.counted) else {
            return Ok(());
        };
        share.counted = share.own;
        let mut reader = Reader(counts);
        while !reader.0.is_empty() {
            let foreign = Space::decode(&mut reader)?;
            // One that was flushed meanwhile counts nothing any more.
            let living = root.spaces.iter_mut().filter(|(_, space)| space.id == foreign.id);
            living.for_each(|(_, space)| space.subtract_all(&foreign));
        }
        Ok(())
    }
}

impl Core {
    /// Its slots, if there are foreign rows that may go now.
    pub fn slots_to_collect_beside(&self) -> Option<Range<u16>> {
        let own = Some(&self.read().root).filter(|root| root.is_settled()).map(Root::slots);
        own.filter(|own| *self.only_slots.lock() != *own)
    }

    /// Whether there are such.
    pub fn are_foreign_rows_due(&self) -> bool {
        self.slots_to_collect_beside().is_some()
    }

    /// Whether there are any to collect, now or later, with or without the room.
    pub fn has_foreign_rows(&self) -> bool {
        let slots = self.read().root.slots();
        *self.only_slots.lock() != slots
    }

    /// Bytes of the files that users fill, by an estimate while foreign rows are to be collected.
    /// What stays of those counts, as all garbage does.
    pub fn own_file_bytes(&self) -> u64 {
        if !self.has_foreign_rows() {
            return self.rocks.user_file_bytes();
        }
        let own = self.read().root.slots();
        let of = |it: &Rocks| COLUMNS.iter().map(|column| it.file_bytes_in(*column, &own)).sum();
        self.rocks.figure(of).unwrap_or_else(|| self.rocks.user_file_bytes())
    }
}

/// Whether a row of `meta` is of a slot that a state does not serve.
#[inline]
pub(crate) fn is_foreign(root: &Root, meta: &[u8]) -> bool {
    root.share.is_some() && !root.slots().contains(&slot_in(meta))
}
