//! The idle index, which orders the pending entries of a group by delivery time, and entries without a consumer.
//!
//! A group gets the index when it first needs it, from feature level 5, so other groups do not pay for it. Released
//! entries belong to the reserved consumer number 0 and sort first. A sequence number orders equal times.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::groups::{Consumer, DELIVERY, Group, IDLE, Rows, key, numbers, put, row, take};
use super::pending::{delivery_key, insert_all, owner_key};
use super::{Pending, Stream, StreamId, StreamMut};
use crate::Millis;
use crate::error::Result;

/// The consumer number of released entries.
pub(super) const NO_CONSUMER: u64 = 0;
/// How many entries of a deleted consumer are held at a time.
const CHUNK: u64 = 1000;

/// The index key for a delivery row. A row from before the index has no sequence number, and sorts first.
fn idle_key(group: &Group, is_released: bool, delivery: &[u8], id: StreamId) -> Vec<u8> {
    let [delivered, _, sequence] = numbers(delivery);
    let time = if is_released { 0 } else { delivered.saturating_add(1) };
    key(group.number, IDLE, &row([time, sequence.wrapping_add(1), id.ms, id.seq]))
}

impl Group {
    /// Whether the group has an idle index.
    #[doc(hidden)]
    pub fn is_indexed(&self) -> bool {
        self.is_indexed
    }
}

impl Consumer {
    fn none() -> Self {
        Self { name: Bytes::new(), seen: 0, active: None, number: NO_CONSUMER }
    }
}

#[doc(hidden)]
impl Stream<'_> {
    /// Whether an entry is pending in a group.
    pub fn is_pending(&self, group: &Group, id: StreamId) -> Result<bool> {
        Ok(self.rows().get(&owner_key(group, id))?.is_some())
    }

    /// The number of pending entries without a consumer.
    pub fn released_count(&self, group: &Group) -> Result<u64> {
        if group.is_indexed { self.pending_count(group, Some(&Consumer::none())) } else { Ok(0) }
    }

    /// Calls `f` with the IDs of the released entries in the order of their release, until it breaks.
    pub fn for_each_released(
        &self,
        group: &Group,
        mut f: impl FnMut(StreamId) -> ControlFlow<()>,
    ) -> Result<()> {
        let released = self.rows().under(&key(group.number, IDLE, &row([0])))?;
        self.rows().for_each(released, |key, _| f(StreamId::at_end_of(&key)))
    }

    /// Up to `count` pending entries that are still in the stream and were delivered by `until`, longest idle first.
    /// A group without an index has none.
    pub fn longest_idle(&self, group: &Group, until: Millis, count: u64) -> Result<Vec<Pending>> {
        let (rows, mut found) = (self.rows(), Vec::new());
        let first = rows.before(&key(group.number, IDLE, b""))?;
        let end = rows.before(&key(group.number, IDLE, &row([until.saturating_add(2)])))?;
        for index in first..end {
            if found.len() as u64 == count {
                break;
            }
            let id = StreamId::at_end_of(&rows.key_at(index)?);
            if self.contains(id)? {
                self.pages.steps().reserve(size_of::<Pending>() as u64)?;
                found.extend(self.pending_entry(group, id)?);
            }
        }
        Ok(found)
    }
}

#[doc(hidden)]
impl StreamMut<'_, '_> {
    /// Builds the idle index of a group, unless it has one.
    pub fn ensure_idle_index(&mut self, group: &mut Group) -> Result<()> {
        if group.is_indexed {
            return Ok(());
        }
        group.is_indexed = true;
        self.put_group(group)?;
        let group = &*group;
        self.0.change_groups(|groups| {
            let (rows, steps) = (Rows::of(groups), groups.pages().steps());
            let deliveries = rows.under(&key(group.number, DELIVERY, b""))?;
            let count = deliveries.end - deliveries.start;
            steps.hold(count * size_of::<(Millis, StreamId)>() as u64)?;
            let (mark, mut all) = (steps.held(), Vec::new());
            rows.for_each(deliveries, |key, delivery| {
                steps.release_to(mark);
                // A dump can hold any time, and the greatest two have the same place in the index.
                let [time] = numbers(&delivery);
                all.push((time.min(Millis::MAX - 1), StreamId::at_end_of(&key)));
                ControlFlow::Continue(())
            })?;
            all.sort_unstable();
            let keys = all.into_iter().map(|(time, id)| idle_key(group, false, &row([time]), id));
            insert_all(groups, keys.map(|key| (key, Vec::new())))
        })
    }

    /// Makes an entry pending without a consumer, behind the entries that were released earlier.
    pub fn release(&mut self, group: &mut Group, id: StreamId, deliveries: u64) -> Result<()> {
        self.ensure_idle_index(group)?;
        self.put_pending(group, &Consumer::none(), id, (0, deliveries))
    }

    /// Moves an entry in the index, if there is one, and returns the delivery row that the caller must write.
    pub(super) fn index_delivery(
        &mut self,
        group: &Group,
        consumer: &Consumer,
        id: StreamId,
        (delivered, deliveries): (Millis, u64),
    ) -> Result<Vec<u8>> {
        if !group.is_indexed {
            return Ok(row([delivered, deliveries]));
        }
        self.unindex(group, id)?;
        let delivery = row([delivered, deliveries, self.new_number()]);
        let key = idle_key(group, consumer.number == NO_CONSUMER, &delivery, id);
        self.0.change_groups(|groups| put(groups, &key, b""))?;
        Ok(delivery)
    }

    /// Removes an entry from the index, if there is one. Its other rows must still exist.
    pub(super) fn unindex(&mut self, group: &Group, id: StreamId) -> Result<()> {
        if !group.is_indexed {
            return Ok(());
        }
        self.0.change_groups(|groups| {
            let rows = Rows::of(groups);
            let Some(owner) = rows.get(&owner_key(group, id))? else { return Ok(()) };
            let [owner] = numbers(&owner);
            let delivery = rows.get(&delivery_key(group, owner, id))?.unwrap_or_default();
            take(groups, &idle_key(group, owner == NO_CONSUMER, &delivery, id))
        })
    }

    /// As [`Self::unindex`] for all entries of a consumer.
    pub(super) fn unindex_consumer(&mut self, group: &Group, consumer: &Consumer) -> Result<()> {
        let mut next = group.is_indexed.then_some(StreamId::MIN);
        while let Some(from) = next {
            let chunk = self.read().pending(group, Some(consumer), from, CHUNK)?;
            chunk.iter().try_for_each(|pending| self.unindex(group, pending.id))?;
            next = chunk.last().and_then(|last| last.id.next());
        }
        Ok(())
    }
}
