//! Idempotent producers: the entry that each recent idempotent ID (IID) has added. From feature level 5.
//!
//! The rows are in the group tree, under the reserved group number 0. `storage/README.md` lists them.
//!
//! An IID expires by the time in its entry ID. Reads ignore expired IIDs, and each new IID deletes a few.

use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;

use super::groups::{HEAD_BYTES, NAMES, Rows, key, numbers, put, row, take};
use super::{Stream, StreamId, StreamMut};
use crate::Millis;
use crate::collections::collection::Open;
use crate::error::Result;

const SETTINGS: u8 = 5;
const PRODUCER: u8 = 6;
const BY_IID: u8 = 7;
const BY_PRODUCER: u8 = 8;
const BY_AGE: u8 = 9;
/// How many expired IIDs a new one deletes at most.
const PURGED_MAX: u64 = 4;

/// The idempotency settings and counters of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Idempotency {
    /// How long an IID is remembered, in seconds.
    pub duration: u64,
    /// How many IIDs are remembered per producer.
    pub capacity: u64,
    /// How many IIDs were ever recorded.
    pub added: u64,
    /// How many duplicates were ever detected.
    pub duplicates: u64,
}

impl Default for Idempotency {
    fn default() -> Self {
        Self { duration: 100, capacity: 100, added: 0, duplicates: 0 }
    }
}

impl Idempotency {
    /// The valid durations.
    pub const DURATIONS: RangeInclusive<u64> = 1..=86_400;
    /// The valid capacities.
    pub const CAPACITIES: RangeInclusive<u64> = 1..=10_000;

    /// The earliest entry time whose IIDs have not expired.
    pub fn horizon(&self, now: Millis) -> Millis {
        now.saturating_add(1).saturating_sub(self.duration * 1000)
    }
}

fn producer_key(about: u8, producer: &[u8], rest: &[u8]) -> Vec<u8> {
    key(NAMES, about, &[&row([producer.len() as u64])[..], producer, rest].concat())
}

/// The keys of the three rows of an IID.
fn iid_keys(producer: &[u8], iid: &[u8], id: StreamId) -> [Vec<u8>; 3] {
    let head = row([id.ms, id.seq, producer.len() as u64]);
    [
        producer_key(BY_IID, producer, iid),
        producer_key(BY_PRODUCER, producer, &[&id.bytes()[..], iid].concat()),
        key(NAMES, BY_AGE, &[&head[..], producer, iid].concat()),
    ]
}

fn leading_id(bytes: &[u8]) -> StreamId {
    let [ms, seq] = numbers(bytes);
    StreamId { ms, seq }
}

/// The IID and the entry ID in a [`BY_PRODUCER`] key.
fn decode_by_producer(key: &Bytes, producer: &[u8]) -> (Bytes, StreamId) {
    let at = HEAD_BYTES + size_of::<u64>() + producer.len();
    (key.slice(at + StreamId::BYTES..), leading_id(&key[at..]))
}

/// Deletes an IID, and its producer if that has no other.
fn forget(tree: &mut Open<'_, '_>, producer: &[u8], iid: &[u8], id: StreamId) -> Result<()> {
    iid_keys(producer, iid, id).iter().try_for_each(|key| take(tree, key))?;
    if Rows::of(tree).under(&producer_key(BY_IID, producer, b""))?.is_empty() {
        take(tree, &key(NAMES, PRODUCER, producer))?;
    }
    Ok(())
}

fn purge(tree: &mut Open<'_, '_>, horizon: Millis) -> Result<()> {
    let rows = Rows::of(tree);
    let first = rows.before(&key(NAMES, BY_AGE, b""))?;
    let end = rows.before(&key(NAMES, BY_AGE, &row([horizon])))?.min(first + PURGED_MAX);
    let expired = (first..end).map(|index| rows.key_at(index)).collect::<Result<Vec<_>>>()?;
    for key in expired {
        let (head, names) = key[HEAD_BYTES..].split_at(size_of::<[u64; 3]>());
        let [ms, seq, length] = numbers(head);
        let (producer, iid) = names.split_at(length as usize);
        forget(tree, producer, iid, StreamId { ms, seq })?;
    }
    Ok(())
}

#[doc(hidden)]
impl Stream<'_> {
    /// The settings and counters, unless the stream has never used idempotency.
    pub fn idempotency(&self) -> Result<Option<Idempotency>> {
        Ok(self.rows().get(&key(NAMES, SETTINGS, b""))?.map(|row| {
            let [duration, capacity, added, duplicates] = numbers(&row);
            Idempotency { duration, capacity, added, duplicates }
        }))
    }

    /// The entry that an IID has added, unless the IID is unknown or has expired.
    pub fn find_iid(&self, producer: &[u8], iid: &[u8], now: Millis) -> Result<Option<StreamId>> {
        let Some(row) = self.rows().get(&producer_key(BY_IID, producer, iid))? else {
            return Ok(None);
        };
        let horizon = self.idempotency()?.unwrap_or_default().horizon(now);
        Ok(Some(leading_id(&row)).filter(|id| id.ms >= horizon))
    }

    /// The number of IIDs from an [`Idempotency::horizon`] on.
    pub fn iid_count(&self, horizon: Millis) -> Result<u64> {
        let end = self.rows().under(&key(NAMES, BY_AGE, b""))?.end;
        Ok(end - self.rows().before(&key(NAMES, BY_AGE, &row([horizon])))?)
    }

    /// The producers of those IIDs, sorted by name.
    pub fn producers(&self, horizon: Millis) -> Result<Vec<Bytes>> {
        let (rows, mut names) = (self.rows(), Vec::new());
        rows.for_each(rows.under(&key(NAMES, PRODUCER, b""))?, |key, newest| {
            if leading_id(&newest).ms >= horizon {
                names.push(key.slice(HEAD_BYTES..));
            }
            ControlFlow::Continue(())
        })?;
        Ok(names)
    }

    /// Those IIDs of one producer with their entry IDs, oldest first.
    pub fn iids(&self, producer: &[u8], horizon: Millis) -> Result<Vec<(Bytes, StreamId)>> {
        let (rows, mut iids) = (self.rows(), Vec::new());
        let first = rows.before(&producer_key(BY_PRODUCER, producer, &row([horizon])))?;
        let end = rows.under(&producer_key(BY_PRODUCER, producer, b""))?.end;
        rows.for_each(first..end, |key, _| {
            iids.push(decode_by_producer(&key, producer));
            ControlFlow::Continue(())
        })?;
        Ok(iids)
    }
}

#[doc(hidden)]
impl StreamMut<'_, '_> {
    /// Writes the settings and counters of an existing stream.
    pub fn set_idempotency(&mut self, state: Idempotency) -> Result<()> {
        let row = row([state.duration, state.capacity, state.added, state.duplicates]);
        self.0.change_groups(|tree| put(tree, &key(NAMES, SETTINGS, b""), &row))
    }

    /// Deletes all IIDs and producers of an existing stream.
    pub fn clear_iids(&mut self) -> Result<()> {
        self.0.change_groups(|tree| {
            let rows = Rows::of(tree);
            let first = rows.before(&key(NAMES, PRODUCER, b""))?;
            let end = rows.under(&key(NAMES, BY_AGE, b""))?.end;
            if first < end { tree.splice(first..end, &[]) } else { Ok(()) }
        })
    }

    /// Records or replaces an IID in an existing stream. A producer at its capacity loses its oldest IID.
    pub fn record_iid(
        &mut self,
        producer: &[u8],
        iid: &[u8],
        id: StreamId,
        now: Millis,
    ) -> Result<()> {
        let state = self.read().idempotency()?.unwrap_or_default();
        self.set_idempotency(Idempotency { added: state.added.saturating_add(1), ..state })?;
        let [by_iid, by_producer, by_age] = iid_keys(producer, iid, id);
        self.0.change_groups(|tree| {
            purge(tree, state.horizon(now))?;
            let replaced = Rows::of(tree).get(&by_iid)?;
            if let Some(old) = replaced {
                forget(tree, producer, iid, leading_id(&old))?;
            }
            put(tree, &by_iid, &id.bytes())?;
            put(tree, &by_producer, b"")?;
            put(tree, &by_age, b"")?;
            let rows = Rows::of(tree);
            let own = rows.under(&producer_key(BY_PRODUCER, producer, b""))?;
            let (_, newest) = decode_by_producer(&rows.key_at(own.end - 1)?, producer);
            if own.end - own.start > state.capacity {
                let (iid, id) = decode_by_producer(&rows.key_at(own.start)?, producer);
                forget(tree, producer, &iid, id)?;
            }
            put(tree, &key(NAMES, PRODUCER, producer), &newest.bytes())
        })
    }
}
