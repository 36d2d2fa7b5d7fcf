//! MEMORY USAGE: what a key and its value take, as far as some of the elements tell.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Header, Kind, Millis, StreamId, View};

use crate::{Args, Parse, Read, Result};

/// What a key and its header take in memory besides their bytes.
const ENTRY_BYTES: u64 = 56;
/// The same of an element, in its page and in the pages above.
const ELEMENT_BYTES: u64 = 8;
/// What a stream keeps of a group, a consumer or an entry that is not acknowledged, twice each.
const GROUP_ROW_BYTES: u64 = 42;
/// How many elements are looked at unless told otherwise.
const SAMPLES: u64 = 5;

/// MEMORY USAGE key [SAMPLES count]
pub(super) struct MemoryUsage {
    key: Bytes,
    /// 0 is all.
    samples: u64,
}

impl Parse for MemoryUsage {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut samples) = (args.bytes()?, SAMPLES);
        while args.keyword_with_value("SAMPLES") {
            samples = u64::try_from(args.integer()?).map_err(|_| ReplyError::Syntax)?;
        }
        Ok(Self { key, samples })
    }
}

impl Read for MemoryUsage {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Some(header) = view.header(&self.key)? else { return Ok(Reply::Null) };
        let value = match header.kind {
            kind if kind.is_bytes() => header.size,
            _ => {
                // To measure a key is not to use it.
                let counted = view.count_uses(false);
                let bytes = self.elements(view, &header);
                view.count_uses(counted);
                bytes?
            }
        };
        Ok(Reply::count(ENTRY_BYTES + self.key.len() as u64 + value))
    }
}

impl MemoryUsage {
    /// What all elements take, if they are like the first ones.
    fn elements(&self, view: &View<'_>, header: &Header) -> Result<u64> {
        let len = header.size;
        let samples = if self.samples == 0 { len } else { self.samples.min(len) };
        let (mut bytes, mut beside) = (0, 0);
        let mut add = |element: usize| {
            bytes += ELEMENT_BYTES + element as u64;
            ControlFlow::Continue(())
        };
        let (key, range) = (&self.key, 0..samples);
        match header.kind {
            Kind::List => view.list(key)?.for_each(range, |element| add(element.len()))?,
            Kind::Set => view.set(key)?.for_each(range, |member| add(member.len()))?,
            Kind::Hash => {
                let hash = view.hash(key)?;
                beside = hash.deadline_count() * (ELEMENT_BYTES + size_of::<Millis>() as u64);
                hash.for_each(range, |field, value| add(field.len() + value.len()))?;
            }
            Kind::SortedSet => view
                .sorted_set(key)?
                .for_each(range, |member, _| add(member.len() + size_of::<f64>()))?,
            Kind::Stream => {
                let stream = view.stream(key)?;
                beside = stream.group_rows() * (ELEMENT_BYTES + GROUP_ROW_BYTES);
                stream.for_each(range, |_, fields| add(size_of::<StreamId>() + fields.bytes()))?;
            }
            Kind::String
            | Kind::Json
            | Kind::Bloom
            | Kind::CountMin
            | Kind::Cuckoo
            | Kind::TopK
            | Kind::TDigest => {}
        }
        Ok(bytes * len / samples.max(1) + beside)
    }
}
