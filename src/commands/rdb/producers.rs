//! The idempotency state at the end of a stream, since Redis 8.6.
//!
//! ```text
//! duration | capacity | producers | name, IIDs | IID, entry ID… | IIDs added | duplicates
//! ```

use bytes::Bytes;
use storage::{Idempotency, Millis, Stream, StreamId, StreamMut};

use super::input::Input;
use super::stream::id;
use super::{Output, Part};
use crate::Result;

type Producer = (Bytes, Vec<(Bytes, StreamId)>);

/// The default is the state of a stream that has never used idempotency.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Producers {
    state: Idempotency,
    all: Vec<Producer>,
}

fn producer(input: &mut Input<'_>) -> Option<Producer> {
    Some((input.string()?, input.each(|input| Some((input.string()?, id(input)?)))?))
}

impl Producers {
    pub fn read(input: &mut Input<'_>) -> Option<Self> {
        let duration = input.length().filter(|it| Idempotency::DURATIONS.contains(it))?;
        let capacity = input.length().filter(|it| Idempotency::CAPACITIES.contains(it))?;
        let all = input.each(producer)?;
        let (added, duplicates) = (input.length()?, input.length()?);
        Some(Self { state: Idempotency { duration, capacity, added, duplicates }, all })
    }

    pub fn into_parts(self) -> Vec<Part> {
        if self == Self::default() {
            return Vec::new();
        }
        let Idempotency { duration, capacity, .. } = self.state;
        let producers = self.all.into_iter().map(|(name, iids)| Part::Producer { name, iids });
        [Part::Idempotency { duration, capacity }].into_iter().chain(producers).collect()
    }

    pub fn restore(&self, stream: &mut StreamMut<'_, '_>) -> Result<()> {
        if *self == Self::default() {
            return Ok(());
        }
        stream.set_idempotency(self.state)?;
        for (name, iids) in &self.all {
            // At time 0, nothing has expired.
            iids.iter().try_for_each(|(iid, id)| stream.record_iid(name, iid, *id, 0))?;
        }
        // Recording has advanced a counter.
        Ok(stream.set_idempotency(self.state)?)
    }
}

/// Writes the state of a stream, without the IIDs that have expired by `now`.
pub fn write(stream: &Stream<'_>, now: Millis, output: &mut Output<'_>) -> Result<()> {
    let state = stream.idempotency()?.unwrap_or_default();
    let producers = stream.producers(state.horizon(now))?;
    output.length(state.duration);
    output.length(state.capacity);
    output.length(producers.len() as u64);
    for name in &producers {
        let iids = stream.iids(name, state.horizon(now))?;
        output.string(name);
        output.length(iids.len() as u64);
        for (iid, id) in &iids {
            output.string(iid);
            output.length(id.ms);
            output.length(id.seq);
        }
        if output.flow().is_break() {
            break;
        }
    }
    output.length(state.added);
    output.length(state.duplicates);
    Ok(())
}
