//! Walks over the keys of one database, and their step charges.
//!
//! Invariants
//! * Charges depend only on the keys of the replicated state. Deleted rows and those of flushed databases differ
//!   between replicas, so each slot that a walk crosses has a fixed charge that stands for them.

use crate::error::Result;
use crate::header::{Entry, Header};
use crate::layout::{RowKey, slot_in};
use crate::options::INLINE_BYTES_MAX;
use crate::ordered::{Ordered, StoredRows};
use crate::row::Column;
use crate::scan::Walk;
use crate::slot::SLOTS;
use crate::steps::{KEY_PASSED, SEEK, WALK, read};
use crate::view::View;

/// From feature level 5: starting a walk with a reused iterator.
const START: u64 = 4000;
/// From feature level 5: crossing a slot.
const SLOT: u64 = 500;
/// From feature level 5: what a key in a file costs in addition to [`KEY_PASSED`].
const KEY_READ: u64 = 200;

impl View<'_> {
    /// Whether scans must give exactly the results and charges of feature level 4.
    #[doc(hidden)]
    pub fn uses_released_scans(&self) -> bool {
        !self.is_committed() && !self.steps().is_calibrated()
    }

    /// Calls `f` with the rows of a space from `start` on, including expired keys, until it stops.
    pub(crate) fn for_each_row<W: Into<Walk>>(
        &self,
        space: u32,
        start: &[u8],
        f: impl FnMut(&[u8], &Header) -> W,
    ) -> Result<()> {
        self.for_each_row_before(SLOTS, space, start, f)
    }

    /// As [`View::for_each_row`], for the slots before `end`.
    pub(crate) fn for_each_row_before<W: Into<Walk>>(
        &self,
        end: u16,
        space: u32,
        start: &[u8],
        mut f: impl FnMut(&[u8], &Header) -> W,
    ) -> Result<()> {
        let (steps, own) = (self.steps(), self.slots());
        steps.spend_by_rule(steps.rate(WALK, START))?;
        let bound = match self.uses_released_scans() {
            // The first key beyond `end` is charged as well.
            true => own.end,
            false if self.key_count() == 0 => return Ok(()),
            false => end.min(own.end),
        };
        let [first, until] = [own.start, bound].map(|slot| RowKey::slot(slot, space));
        let start = start.max(first.bytes());
        if slot_in(start) >= bound {
            return Ok(());
        }
        let reused = self.read_state().keys.take().filter(|keys| keys.covers(space, bound));
        let mut stored = reused.map_or_else(|| self.stored_keys(space, bound), Ok)?;
        stored.move_to(start, steps)?;
        let range = (start, Some(until.bytes()));
        let mut rows = Ordered::new(self.layers(), stored, steps, Column::Meta, range)?;
        let mut reached = slot_in(start);
        loop {
            let Some((row_key, value)) = rows.row() else {
                self.charge_slots(bound - reached)?;
                break;
            };
            let (slot, header) = (slot_in(row_key), Entry::decode(value)?.header);
            self.charge_slots(slot - std::mem::replace(&mut reached, slot))?;
            self.charge_key(row_key, &header)?;
            let next = if slot < end { f(row_key, &header).into() } else { Walk::Stop };
            let mut seek = |slot: u16, name: &[u8]| {
                steps.spend(SEEK + name.len() as u64)?;
                rows.seek(&[RowKey::slot(slot, space).bytes(), name].concat())
            };
            match next {
                Walk::SkipTo(name) => seek(slot, &name)?,
                Walk::NextSlot(name) => seek(slot + 1, &name)?,
                Walk::Next => rows.advance()?,
                Walk::Stop => break,
            }
        }
        self.read_state().keys.set(Some(rows.into_stored()));
        Ok(())
    }

    fn charge_slots(&self, slots: u16) -> Result<()> {
        self.steps().spend_by_rule(self.steps().rate(SEEK, SLOT) * u64::from(slots))
    }

    fn charge_key(&self, row_key: &[u8], header: &Header) -> Result<()> {
        let (steps, bytes) = (self.steps(), row_key.len() as u64);
        steps.spend(KEY_PASSED)?;
        if !steps.is_calibrated() {
            return steps.hold(bytes);
        }
        // A short string may be stored in the key's row, which is read as a whole.
        let is_inline = header.kind.is_bytes() && header.size <= INLINE_BYTES_MAX;
        steps.spend_by_rule(KEY_READ + if is_inline { header.size / 2 } else { 0 })?;
        steps.spend(read(bytes))
    }
}
