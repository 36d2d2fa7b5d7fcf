//! Entries that were delivered to consumers of a group and are yet to be acknowledged.
//!
//! There are two rows for each: one tells which consumer has it, the other one, among those of that consumer,
//! when and how often it was delivered.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::groups::{
    Consumer, DELIVERY, Group, NUMBER, OWNER, Rows, insert, key, numbers, put, row, take,
};
use super::idle::NO_CONSUMER;
use super::{Stream, StreamId, StreamMut, id_keys};
use crate::Millis;
use crate::collections::batch::{Edit, Keys};
use crate::collections::collection::Open;
use crate::error::Result;

/// So many rows are looked through at a time.
const ROWS_AT_ONCE: u64 = 1000;
/// A batch covers at most this many entries, which bounds its memory.
const BATCH_MAX: usize = 1 << 16;
/// One row among so many others is looked for, not found on the way through all.
const SPARSE: u64 = 30;

/// When an entry was delivered last, and how often.
type Delivery = (Millis, u64);
/// The number of a consumer, and an entry that it has.
type Owned = (u64, StreamId, Delivery);

/// An entry that is yet to be acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pending {
    /// The id of the entry.
    pub id: StreamId,
    /// The name of the consumer that has it.
    pub consumer: Bytes,
    /// When it was delivered last.
    pub delivered: Millis,
    /// How often it was delivered.
    pub deliveries: u64,
    /// Whether `XNACK` has released it. The consumer name is then empty, and the delivery time is 0.
    pub is_released: bool,
}

/// The key of the row that tells who has an entry.
pub(super) fn owner_key(group: &Group, id: StreamId) -> Vec<u8> {
    key(group.number, OWNER, &id.bytes())
}

/// What the keys of a consumer's deliveries begin with.
fn deliveries_key(group: &Group, consumer: u64) -> Vec<u8> {
    key(group.number, DELIVERY, &consumer.to_be_bytes())
}

pub(super) fn delivery_key(group: &Group, consumer: u64, id: StreamId) -> Vec<u8> {
    [&deliveries_key(group, consumer)[..], &id.bytes()].concat()
}

/// The two rows for an entry that a consumer has.
fn owner_row(group: &Group, (consumer, id, _): Owned) -> (Vec<u8>, Vec<u8>) {
    (owner_key(group, id), row([consumer]))
}

fn delivery_row(group: &Group, (consumer, id, delivery): Owned) -> (Vec<u8>, Vec<u8>) {
    (delivery_key(group, consumer, id), row([delivery.0, delivery.1]))
}

/// What the keys begin with of the entries that a group has, or one of its consumers.
fn pending_key(group: &Group, consumer: Option<&Consumer>) -> Vec<u8> {
    match consumer {
        Some(consumer) => deliveries_key(group, consumer.number),
        None => key(group.number, OWNER, b""),
    }
}

impl Stream<'_> {
    /// How many entries a group has yet to acknowledge, or one of its consumers.
    pub fn pending_count(&self, group: &Group, consumer: Option<&Consumer>) -> Result<u64> {
        let range = self.rows().under(&pending_key(group, consumer))?;
        Ok(range.end - range.start)
    }

    /// The first and the last entry that a group has yet to acknowledge.
    pub fn pending_ends(&self, group: &Group) -> Result<Option<(StreamId, StreamId)>> {
        let Range { start, end } = self.rows().under(&pending_key(group, None))?;
        let last = if start < end { end - 1 } else { return Ok(None) };
        let (first, last) = (self.rows().key_at(start)?, self.rows().key_at(last)?);
        Ok(Some((StreamId::at_end_of(&first), StreamId::at_end_of(&last))))
    }

    /// Some entries that a group has yet to acknowledge, or one of its consumers: in order, from an id on.
    pub fn pending(
        &self,
        group: &Group,
        consumer: Option<&Consumer>,
        from: StreamId,
        count: u64,
    ) -> Result<Vec<Pending>> {
        let (rows, prefix) = (self.rows(), pending_key(group, consumer));
        let first = rows.before(&[&prefix[..], &from.bytes()].concat())?;
        let end = rows.under(&prefix)?.end.min(first.saturating_add(count));
        let mut found = Vec::new();
        rows.for_each(first..end, |key, row| {
            found.push((StreamId::at_end_of(&key), row));
            ControlFlow::Continue(())
        })?;
        if let Some(Consumer { name, .. }) = consumer {
            return Ok(found.into_iter().map(|(id, row)| Pending::new(id, name, &row)).collect());
        }
        let mut names = BTreeMap::new();
        found.into_iter().map(|(id, owner)| rows.pending(group, id, &owner, &mut names)).collect()
    }

    /// An entry, if it is yet to be acknowledged.
    pub fn pending_entry(&self, group: &Group, id: StreamId) -> Result<Option<Pending>> {
        let Some(owner) = self.rows().get(&owner_key(group, id))? else { return Ok(None) };
        self.rows().pending(group, id, &owner, &mut BTreeMap::new()).map(Some)
    }
}

impl Rows<'_> {
    /// What is known of an entry that some consumer has; `names` are those that were looked up before.
    fn pending(
        &self,
        group: &Group,
        id: StreamId,
        owner: &[u8],
        names: &mut BTreeMap<u64, Bytes>,
    ) -> Result<Pending> {
        let [owner] = numbers(owner);
        let name = match names.get(&owner) {
            Some(name) => name.clone(),
            None => self.get(&key(group.number, NUMBER, &owner.to_be_bytes()))?.unwrap_or_default(),
        };
        let delivery = self.get(&delivery_key(group, owner, id))?.unwrap_or_default();
        let pending =
            Pending { is_released: owner == NO_CONSUMER, ..Pending::new(id, &name, &delivery) };
        names.insert(owner, name);
        Ok(pending)
    }
}

impl Pending {
    fn new(id: StreamId, consumer: &Bytes, delivery: &[u8]) -> Self {
        let [delivered, deliveries] = numbers(delivery);
        Self { id, consumer: consumer.clone(), delivered, deliveries, is_released: false }
    }
}

impl StreamMut<'_, '_> {
    /// Notes that a consumer has an entry which it is yet to acknowledge, whoever had it before.
    pub fn put_pending(
        &mut self,
        group: &Group,
        consumer: &Consumer,
        id: StreamId,
        delivery: (Millis, u64),
    ) -> Result<()> {
        let delivery = self.index_delivery(group, consumer, id, delivery)?;
        self.0.change_groups(|groups| {
            let owner = owner_key(group, id);
            let place = groups.now().find(groups.pages(), &owner)?;
            let old = place.value().map(numbers);
            if old != Some([consumer.number]) {
                groups.replace(place, Some((&owner, &row([consumer.number]))))?;
            }
            if let Some([old]) = old.filter(|old| *old != [consumer.number]) {
                take(groups, &delivery_key(group, old, id))?;
            }
            let key = delivery_key(group, consumer.number, id);
            put(groups, &key, &delivery)
        })
    }

    /// As [`Self::put_pending`] for each entry.
    #[doc(hidden)]
    pub fn put_all_pending(
        &mut self,
        group: &Group,
        consumer: &Consumer,
        entries: &[(StreamId, Delivery)],
    ) -> Result<()> {
        if group.is_indexed || !self.0.is_batch(entries.len()) {
            return entries.iter().try_for_each(|it| self.put_pending(group, consumer, it.0, it.1));
        }
        let ids = entries.iter().map(|(id, _)| *id);
        self.0.change_groups(|groups| {
            set_owners(groups, group, ids.clone(), Some(consumer.number))?;
            let keys = id_keys(groups.pages(), &deliveries_key(group, consumer.number), ids)?;
            groups.update_keys(keys, &mut |found| {
                let (delivered, deliveries) = entries[found.tag].1;
                Ok(Edit::Put(row([delivered, deliveries])))
            })
        })
    }

    /// As [`Self::remove_pending`] for each ID. Returns how many were pending.
    #[doc(hidden)]
    pub fn remove_all_pending(&mut self, group: &Group, mut ids: &[StreamId]) -> Result<u64> {
        let mut removed = 0;
        // A batch counts as a change of the stream, so it starts only after the first removal.
        while removed == 0 || group.is_indexed || !self.0.is_batch(ids.len()) {
            let Some(id) = ids.split_off_first() else { return Ok(removed) };
            removed += u64::from(self.remove_pending(group, *id)?);
        }
        for ids in ids.chunks(BATCH_MAX) {
            let ids = ids.iter().copied();
            removed += self.0.change_groups(|groups| set_owners(groups, group, ids, None))?;
        }
        Ok(removed)
    }

    /// Notes that a consumer got entries, whose ids are in order, for the first time since they were added, or
    /// since the group was set back.
    pub fn deliver(
        &mut self,
        group: &Group,
        consumer: &Consumer,
        ids: &[StreamId],
        now: Millis,
    ) -> Result<()> {
        if group.is_indexed || self.0.is_batch(ids.len()) {
            return ids.chunks(BATCH_MAX).try_for_each(|ids| {
                let entries: Vec<_> = ids.iter().map(|id| (*id, (now, 1))).collect();
                self.put_all_pending(group, consumer, &entries)
            });
        }
        let [first, .., last] = ids else {
            return ids.iter().try_for_each(|id| self.put_pending(group, consumer, *id, (now, 1)));
        };
        let nobody_has_them = self.0.change_groups(|groups| {
            let behind = [&owner_key(group, *last)[..], &[0]].concat();
            let rows = Rows::of(groups);
            if rows.before(&owner_key(group, *first))? < rows.before(&behind)? {
                return Ok(false);
            }
            let all = ids.iter().map(|id| (consumer.number, *id, (now, 1)));
            insert_all(groups, all.clone().map(|it| owner_row(group, it)))?;
            insert_all(groups, all.map(|it| delivery_row(group, it)))?;
            Ok(true)
        })?;
        if nobody_has_them {
            return Ok(());
        }
        ids.iter().try_for_each(|id| self.put_pending(group, consumer, *id, (now, 1)))
    }

    /// Notes what the consumers of a new group have yet to acknowledge. No entry is there twice.
    pub fn fill_pending(
        &mut self,
        group: &Group,
        pending: &[(Consumer, &[(StreamId, Delivery)])],
    ) -> Result<()> {
        let mut all = Vec::new();
        for (consumer, own) in pending {
            all.extend(own.iter().map(|(id, delivery)| (consumer.number, *id, *delivery)));
        }
        self.0.change_groups(|groups| {
            all.sort_unstable_by_key(|(_, id, _)| *id);
            insert_all(groups, all.iter().map(|it| owner_row(group, *it)))?;
            all.sort_unstable();
            insert_all(groups, all.iter().map(|it| delivery_row(group, *it)))
        })
    }

    /// Notes that an entry was acknowledged, or is no more. `false` if nobody had it.
    pub fn remove_pending(&mut self, group: &Group, id: StreamId) -> Result<bool> {
        let Some(owner) = self.read().rows().get(&owner_key(group, id))? else { return Ok(false) };
        let [owner] = numbers(&owner);
        self.unindex(group, id)?;
        self.0.change_groups(|groups| {
            take(groups, &owner_key(group, id))?;
            take(groups, &delivery_key(group, owner, id))
        })?;
        Ok(true)
    }
}

/// Assigns entries to a consumer, or to none. Removes the delivery rows of previous owners and returns their number.
fn set_owners(
    groups: &mut Open<'_, '_>,
    group: &Group,
    ids: impl Iterator<Item = StreamId>,
    owner: Option<u64>,
) -> Result<u64> {
    let keys = id_keys(groups.pages(), &pending_key(group, None), ids)?;
    let (mut outdated, mut count) = (Keys::default(), 0);
    groups.update_keys(keys, &mut |found| {
        let old = found.value.map(|row| numbers::<1>(row)[0]);
        if old == owner {
            return Ok(Edit::Keep);
        }
        if let Some(old) = old {
            let id = StreamId::at_end_of(found.key);
            outdated.push(found.steps, &deliveries_key(group, old), &id.bytes(), 0)?;
            count += 1;
        }
        Ok(owner.map_or(Edit::Remove, |owner| Edit::Put(owner.to_be_bytes())))
    })?;
    groups.remove_keys(outdated)?;
    Ok(count)
}

/// Puts any number of rows in order where there is none from the first key to the last.
pub(super) fn insert_all(
    groups: &mut Open<'_, '_>,
    mut rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
) -> Result<()> {
    loop {
        let some: Vec<_> = rows.by_ref().take(ROWS_AT_ONCE as usize).collect();
        if some.is_empty() {
            return Ok(());
        }
        insert(groups, &some.iter().map(|(key, row)| (&key[..], &row[..])).collect::<Vec<_>>())?;
    }
}

impl Consumer {
    /// Removes the rows of all entries that it has.
    pub(super) fn release_all(&self, groups: &mut Open<'_, '_>, group: &Group) -> Result<()> {
        let (rows, mut ids) = (Rows::of(groups), Vec::new());
        let deliveries = rows.under(&deliveries_key(group, self.number))?;
        let steps = groups.pages().steps();
        steps.reserve(StreamId::BYTES as u64 * (deliveries.end - deliveries.start))?;
        let mark = steps.held();
        rows.for_each(deliveries.clone(), |key, _| {
            steps.release_to(mark);
            ids.push(StreamId::at_end_of(&key));
            ControlFlow::Continue(())
        })?;
        let (Some(first), Some(last)) = (ids.first(), ids.last()) else { return Ok(()) };
        let from = rows.before(&owner_key(group, *first))?;
        let between = from..rows.before(&owner_key(group, *last))? + 1;
        groups.splice(deliveries, &[])?;
        if groups.is_batch(ids.len()) {
            let prefix = pending_key(group, None);
            return ids.chunks(BATCH_MAX).try_for_each(|ids| {
                groups.remove_keys(id_keys(groups.pages(), &prefix, ids.iter().copied())?)
            });
        }
        if (ids.len() as u64).saturating_mul(SPARSE) < between.end - between.start {
            return ids.iter().try_for_each(|id| take(groups, &owner_key(group, *id)));
        }
        self.disown_between(groups, between)
    }

    /// Removes those rows of a range that tell that it has an entry.
    fn disown_between(&self, groups: &mut Open<'_, '_>, range: Range<u64>) -> Result<()> {
        let (own, Range { start: mut at, mut end }) = (row([self.number]), range);
        while at < end {
            let (some, mut others) = (at..end.min(at + ROWS_AT_ONCE), Vec::new());
            Rows::of(groups).for_each(some.clone(), |key, owner| {
                others.extend((owner != own).then_some((key, owner)));
                ControlFlow::Continue(())
            })?;
            let others: Vec<_> = others.iter().map(|(key, owner)| (&key[..], &owner[..])).collect();
            at += others.len() as u64;
            end -= some.end - at;
            if at < some.end {
                groups.splice(some, &[])?;
                insert(groups, &others)?;
            }
        }
        Ok(())
    }
}
