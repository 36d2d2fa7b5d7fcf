//! The slots of a store that has been through a split.
//!
//! Both sides of a split begin with all rows. Those of the other side are *foreign*: nothing reads or changes them any
//! more, so they can be counted at leisure. An entry then takes them out of the counts, which *settles* the store, and
//! each replica deletes them in its own time.
//!
//! Invariants
//! * No answer depends on a foreign row. A foreign key is absent, and its lookup is noted ([`crate::Steps::met_foreign`]).
//! * Until it is settled, the counts of a store are too high, never too low.
//! * Rows are deleted after the root row that gives them up was written, as in [`crate::dead`].

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use rocksdb::{DBRawIterator, WriteBatch};

use crate::collect::COLUMNS;
use crate::core::{Core, Counters};
use crate::error::Result;
use crate::header::Entry;
use crate::layout::{RowKey, slot_in, space_in};
use crate::polite::Polite;
use crate::rocks::Rocks;
use crate::root::{Reader, Root, Space};
use crate::row::Column;
use crate::slot::SLOTS;
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::txn::Txn;
use crate::view::View;

/// Drains wait no longer than this for a batch of foreign keys.
const TURN: Duration = Duration::from_millis(200);
/// Less may be an error of the estimate, which goes by blocks.
const REMAINS_BYTES_MIN: u64 = 64 << 10;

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

    fn is_settled(&self) -> bool {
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

    /// Whether its files may still hold foreign rows, and it has the room to get rid of them.
    pub fn has_foreign_rows(&self) -> bool {
        let Core { foreign_to_collect, collections_wait, .. } = &*self.core;
        self.core.has_foreign_rows()
            || (foreign_to_collect.load(Relaxed) > 0 && !collections_wait.load(Relaxed))
    }

    /// What its counts have of foreign keys, for [`Txn::settle`]. Reads them all, unless there are no others.
    pub fn count_foreign(&self) -> Result<Vec<u8>> {
        if self.slots().is_empty() {
            return Ok(encode(self.core.read().root.spaces.iter().map(|(_, space)| space)));
        }
        self.drain()?;
        let _turn = self.core.turns.take(|| self.core.signal.is_stopping());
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

/// The rows of `meta` in some slots.
fn rows_of<'s>(snapshot: &'s Snapshot<'_>, slots: &Range<u16>) -> DBRawIterator<'s> {
    let [from, until] = [slots.start, slots.end].map(|slot| RowKey::slot(slot, 0));
    snapshot.rows(Column::Meta, from.bytes(), Some(until.bytes()))
}

fn count(
    snapshot: &Snapshot<'_>,
    slots: Range<u16>,
    spaces: &mut BTreeMap<u32, Space>,
) -> Result<()> {
    let (mut rows, mut polite) = (rows_of(snapshot, &slots), Polite::default());
    while let Some((key, value)) = rows.item() {
        polite.pass(value);
        let id = space_in(key);
        let space = spaces.entry(id).or_insert(Space { id, ..Space::default() });
        space.add(&Entry::decode(value)?.header);
        rows.next();
    }
    Ok(rows.status()?)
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
    /// Deletes the foreign rows that no count includes, or some if it `must_stop`; then has them compacted away.
    pub fn delete_foreign(&self, must_stop: impl Fn() -> bool) -> Result<()> {
        while self.has_foreign_rows() && !must_stop() {
            let snapshot = Snapshot::new(self)?;
            let root = &snapshot.published.root;
            let Some(Share { own, .. }) = root.share.filter(|_| root.is_settled()) else { break };
            let foreign = [0..own[0], own[1]..SLOTS];
            // Then the collection drops all rows unread.
            let keeps_nothing = root.slots().is_empty();
            let is_left = |slots: &&Range<u16>| !keeps_nothing && rows_of(&snapshot, slots).valid();
            if let Some(slots) = foreign.iter().find(is_left) {
                self.with_room(|| self.delete_some(&snapshot, slots, &must_stop))?;
            } else {
                foreign.iter().try_for_each(|slots| rows_of(&snapshot, slots).status())?;
                let has_remains = match keeps_nothing {
                    true => {
                        rows_of(&snapshot, &foreign[1]).valid() || self.rocks.user_file_bytes() > 0
                    }
                    false => foreign.iter().any(|slots| self.has_remains_of(slots)),
                };
                Counters::add(&self.foreign_to_collect, has_remains.into());
                *self.only_slots.lock() = root.slots();
                break;
            }
        }
        Ok(())
    }

    pub fn has_foreign_rows(&self) -> bool {
        let slots = self.read().root.slots();
        *self.only_slots.lock() != slots
    }

    /// Whether files have much of these slots, as after a stop between a deletion and its collection.
    fn has_remains_of(&self, slots: &Range<u16>) -> bool {
        self.rocks.figure(|it| file_bytes_in(it, Column::Meta, slots)) >= Some(REMAINS_BYTES_MIN)
    }

    /// Bytes of the files that users fill, without foreign rows. While there are such, it is an estimate.
    pub fn own_file_bytes(&self) -> u64 {
        if !self.has_foreign_rows() && self.foreign_to_collect.load(Relaxed) == 0 {
            return self.rocks.user_file_bytes();
        }
        let own = self.read().root.slots();
        let of = |it: &Rocks| COLUMNS.iter().map(|column| file_bytes_in(it, *column, &own)).sum();
        self.rocks.figure(of).unwrap_or_else(|| self.rocks.user_file_bytes())
    }

    /// Deletes the first keys of some slots. Large values are buried: their rows may lie
    /// under any slot.
    fn delete_some(
        &self,
        snapshot: &Snapshot<'_>,
        slots: &Range<u16>,
        must_stop: impl Fn() -> bool,
    ) -> Result<()> {
        let Some(_turn) = self.turns.take(must_stop) else { return Ok(()) };
        let [from, until] = [slots.start, slots.end].map(|slot| RowKey::slot(slot, 0));
        let mut rows = rows_of(snapshot, slots);
        let (mut batch, mut polite) = (WriteBatch::default(), Polite::default());
        let (rocks, begun) = (self.rocks.writable()?, Instant::now());
        while let Some((key, value)) = rows.item() {
            let home = Entry::decode(value)?.body.home();
            if let Some(home) = home.filter(|_| !snapshot.published.root.is_dead(space_in(key))) {
                batch.put_cf(rocks.family(Column::System), home.death(), b"");
            }
            let has_yielded = polite.pass(value);
            rows.next();
            if has_yielded && begun.elapsed() > TURN {
                break;
            }
        }
        rows.status()?;
        let (buried, end) = (batch.len() as u64, rows.key().unwrap_or(until.bytes()));
        batch.delete_range_cf(rocks.family(Column::Meta), from.bytes(), end);
        let _alone = self.dead_values.finishing.lock();
        rocks.write(batch)?;
        Counters::add(&self.dead_values.pending, buried);
        Counters::add(&self.foreign_to_collect, 1);
        Ok(())
    }
}

fn file_bytes_in(rocks: &Rocks, column: Column, slots: &Range<u16>) -> u64 {
    let [from, until] = [slots.start, slots.end].map(|slot| RowKey::slot(slot, 0));
    rocks.file_bytes_between(column, from.bytes(), until.bytes())
}

/// Whether a row of `meta` is of a slot that a state does not serve.
#[inline]
pub(crate) fn is_foreign(root: &Root, meta: &[u8]) -> bool {
    root.share.is_some() && !root.slots().contains(&slot_in(meta))
}
