//! All keys of a database, in the order of their slots: SCAN and KEYS. Within a slot they are in the
//! order of their names.
//!
//! A cursor is the slot and a hash of the last key that was returned, so that it means the same on
//! every replica and to a restarted one. Keys that are there from the first call to the last are
//! returned; if the key of the cursor is gone and [forgotten](crate::cursors), its slot is returned once more.
//!
//! Invariants
//! * What a transaction is answered follows from its state: it takes no hints, which differ by node.
//! * Of two keys with one cursor the lesser one counts, and no call ends at the cursor it began
//!   with: such keys are returned twice rather than not at all, and not for ever.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::error::Result;
use crate::header::Header;
use crate::layout::{RowKey, key_in, slot_in};
use crate::row::hash;
use crate::slot::SLOTS;
use crate::view::View;

/// With the 14 bits of a slot 53, which is what JavaScript and Lua keep of a number.
const HASH_BITS: u32 = 39;

/// Where a walk goes from the key that it is at.
#[derive(Debug)]
pub enum Walk {
    /// To the next key.
    Next,
    /// To this name, which is a later one, in the same slot.
    SkipTo(Bytes),
    /// To this name in the next slot.
    NextSlot(Bytes),
    /// It ends.
    Stop,
}

impl From<ControlFlow<()>> for Walk {
    fn from(flow: ControlFlow<()>) -> Self {
        if flow.is_break() { Self::Stop } else { Self::Next }
    }
}

impl View<'_> {
    /// Calls `f` with about `count` keys that follow a cursor, and returns the next cursor. Both
    /// start and end are 0.
    pub fn scan(&self, cursor: u64, count: usize, f: impl FnMut(&[u8], &Header)) -> Result<u64> {
        self.scan_in(0..SLOTS, cursor, count, f)
    }

    /// As [`View::scan`], through some slots.
    pub fn scan_in(
        &self,
        slots: Range<u16>,
        cursor: u64,
        count: usize,
        mut f: impl FnMut(&[u8], &Header),
    ) -> Result<u64> {
        // Where no key is left here, the next shard goes on.
        let end = self.slots().end;
        let after = if end < slots.end { cursor_of_slot(end) } else { 0 };
        let Some(space) = self.space() else { return Ok(after) };
        let start =
            self.resume(space, cursor)?.max(RowKey::slot(slots.start, space).bytes().to_vec());
        let (mut next, mut left) = (None, count.max(1));
        self.for_each_row_before(slots.end, space, &start, |row_key, header| {
            // The row of the cursor itself was returned by the call that made the cursor.
            if row_key == start && cursor_at(row_key) == cursor {
                return ControlFlow::Continue(());
            }
            if self.is_live(key_in(row_key), header) {
                f(key_in(row_key), header);
            }
            left = left.saturating_sub(1);
            if left > 0 || cursor_at(row_key) == cursor {
                return ControlFlow::Continue(());
            }
            next = Some((cursor_at(row_key), Bytes::copy_from_slice(key_in(row_key))));
            ControlFlow::Break(())
        })?;
        let next_cursor = next.as_ref().map_or(after, |(cursor, _)| *cursor);
        self.advance_cursor(cursor, next)?;
        Ok(next_cursor)
    }

    /// Calls `f` with every key until it breaks.
    pub fn for_each_key(&self, f: impl FnMut(&[u8], &Header) -> ControlFlow<()>) -> Result<()> {
        self.for_each_key_in(0..SLOTS, f)
    }

    /// Calls `f` with every key of these slots that it does not skip, until it stops.
    pub fn for_each_key_in<W: Into<Walk>>(
        &self,
        slots: Range<u16>,
        mut f: impl FnMut(&[u8], &Header) -> W,
    ) -> Result<()> {
        let Some(space) = self.space() else { return Ok(()) };
        let start = RowKey::slot(slots.start, space);
        self.for_each_row_before(slots.end, space, start.bytes(), |row_key, header| {
            if self.is_live(key_in(row_key), header) {
                f(key_in(row_key), header).into()
            } else {
                Walk::Next
            }
        })
    }

    /// The row key from which a scan goes on: that of the cursor's key if it is known or still
    /// there, or the beginning of its slot.
    fn resume(&self, space: u32, cursor: u64) -> Result<Vec<u8>> {
        let slot = slot_of_cursor(cursor);
        let start = RowKey::slot(slot, space);
        let mut found = None;
        // Even cursors stand for the start of a slot.
        if cursor % 2 == 1 || (cursor != 0 && self.uses_released_scans()) {
            if let Some(name) = self.recall_cursor(cursor)? {
                return Ok([start.bytes(), &name].concat());
            }
            self.for_each_row(space, start.bytes(), |row_key, _| {
                if slot_in(row_key) == slot && cursor_at(row_key) != cursor {
                    return ControlFlow::Continue(());
                }
                found = (slot_in(row_key) == slot).then(|| row_key.to_vec());
                ControlFlow::Break(())
            })?;
        }
        Ok(found.unwrap_or_else(|| start.bytes().to_vec()))
    }
}

/// The slot in which a scan goes on.
pub fn slot_of_cursor(cursor: u64) -> u16 {
    (cursor >> HASH_BITS) as u16 % SLOTS
}

/// The cursor that starts a scan at a slot.
#[doc(hidden)]
pub fn cursor_of_slot(slot: u16) -> u64 {
    u64::from(slot) << HASH_BITS
}

/// The cursor after a row: never 0, which is the start.
fn cursor_at(row_key: &[u8]) -> u64 {
    let hash = hash(key_in(row_key)) >> (64 - HASH_BITS) | 1;
    u64::from(slot_in(row_key)) << HASH_BITS | hash
}
