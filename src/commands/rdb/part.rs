//! Data on its way into a store, in parts of which each is little memory and little work.

use std::fmt;

use bytes::Bytes;
use storage::{Millis, Quota, Steps, StreamFacts, StreamId};

use super::{Field, HASH_2, LIST, MODULE, Output, SET, SORTED_SET, STRING, Value, decode, module};
use crate::json;
use crate::modules::Dumped;

/// A part ends when it has this [weight](Part::weight).
pub const PART_WEIGHT: usize = 256 << 10;
/// What an element weighs beside its bytes.
pub const ELEMENT_WEIGHT: usize = 128;
/// What it may cost to decode one: the highest default limits of a request.
const QUOTA: Quota = Quota { steps: 60_000_000_000, memory: 2 << 30, disk: u64::MAX };

/// A key, wherever it comes from.
#[derive(Debug, Clone, PartialEq)]
pub struct Key {
    pub db: u32,
    pub name: Bytes,
    pub deadline: Option<Millis>,
}

impl fmt::Display for Key {
    /// On one line, and not too long for that.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN_BYTES_MAX: usize = 100;
        let name = &self.name[..self.name.len().min(SHOWN_BYTES_MAX)];
        write!(f, "\"{}\" in db {}", name.escape_ascii(), self.db)
    }
}

/// What a file or a server has, one after the other. The parts of a value come in order, with nothing between them.
#[derive(Debug, Clone, PartialEq)]
pub enum Record {
    /// The source of a library of functions.
    Library(Bytes),
    /// A value that is one part.
    Whole(Key, Part),
    /// A part of a larger one.
    Part(Key, Part),
    /// That value has no more parts.
    End(Key),
    /// A value that cannot be had here, and why. Parts of it that came before do not count.
    LeftOut(Key, String),
    /// A description of other data that does not arrive, such as the state of a module. It needs no write.
    Omitted(String),
}

impl Record {
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Library(_) | Self::Omitted(_) => None,
            Self::Whole(key, _) | Self::Part(key, _) | Self::End(key) | Self::LeftOut(key, _) => {
                Some(key)
            }
        }
    }
}

/// A value, or some of it.
#[derive(Debug, Clone, PartialEq)]
pub enum Part {
    /// All of it, as DUMP returns it.
    Dump(Bytes),
    String(Bytes),
    List(Vec<Bytes>),
    Set(Vec<Bytes>),
    SortedSet(Vec<(Bytes, f64)>),
    Hash(Vec<Field>),
    /// Of a stream. Its other parts follow in the order in which they stand here.
    Entries(Vec<(StreamId, Vec<Bytes>)>),
    Facts(StreamFacts),
    Group {
        name: Bytes,
        last_id: StreamId,
        entries_read: Option<u64>,
    },
    /// With entries that it has not acknowledged, when each was delivered last, and how often.
    Consumer {
        group: Bytes,
        name: Bytes,
        pending: Vec<(StreamId, (Millis, u64))>,
    },
    /// Pending entries without a consumer, with their delivery counts.
    Released {
        group: Bytes,
        entries: Vec<(StreamId, u64)>,
    },
    /// The settings of XCFGSET.
    Idempotency {
        duration: u64,
        capacity: u64,
    },
    /// Idempotent IDs, with the entries that they have added.
    Producer {
        name: Bytes,
        iids: Vec<(Bytes, StreamId)>,
    },
}

pub(super) fn steps() -> Steps {
    let steps = Steps::at_level(crate::COMPATIBILITY_LEVEL);
    steps.grant_quota(QUOTA);
    steps
}

impl Part {
    /// What is in a payload of DUMP, if RESTORE would take it. Of a module's value, the bytes that the store has.
    /// Streams stay as they are.
    pub fn decode(payload: &Bytes) -> Option<Self> {
        Some(match decode(payload, &steps()).ok()? {
            Value::String(bytes) | Value::Blob(_, bytes) => Self::String(bytes),
            Value::List(elements) => Self::List(elements),
            Value::Set(members) => Self::Set(members),
            Value::SortedSet(members) => Self::SortedSet(members),
            Value::Hash(fields) => Self::Hash(fields),
            Value::Stream(_) => Self::Dump(payload.clone()),
        })
    }

    /// A payload for RESTORE of a value that is this part. None if it is one of a stream.
    pub fn payload(&self) -> Option<Bytes> {
        Some(match self {
            Self::Dump(payload) => payload.clone(),
            Self::String(bytes) => sealed(STRING, |out| out.string(bytes)),
            Self::List(elements) => counted(LIST, elements, |out, element| out.string(element)),
            Self::Set(members) => counted(SET, members, |out, member| out.string(member)),
            Self::SortedSet(members) => counted(SORTED_SET, members, |out, (member, score)| {
                out.string(member);
                out.score(*score);
            }),
            Self::Hash(fields) => counted(HASH_2, fields, |out, (field, value, deadline)| {
                out.string(field);
                out.string(value);
                out.millis(deadline.unwrap_or(Millis::MAX));
            }),
            _ => return None,
        })
    }

    /// Its bytes, and [`ELEMENT_WEIGHT`] for each element.
    pub fn weight(&self) -> usize {
        let one = |bytes: &Bytes| bytes.len() + ELEMENT_WEIGHT;
        match self {
            Self::Dump(bytes) | Self::String(bytes) => one(bytes),
            Self::List(elements) | Self::Set(elements) => elements.iter().map(one).sum(),
            Self::SortedSet(members) => members.iter().map(|(member, _)| one(member)).sum(),
            Self::Hash(fields) => {
                fields.iter().map(|(name, value, _)| one(name) + one(value)).sum()
            }
            Self::Entries(entries) => entries.iter().flat_map(|(_, fields)| fields).map(one).sum(),
            Self::Consumer { pending, .. } => (pending.len() + 1) * ELEMENT_WEIGHT,
            Self::Released { entries, .. } => entries.len() * ELEMENT_WEIGHT,
            Self::Producer { name, iids } => iids.iter().map(|(iid, _)| one(name) + one(iid)).sum(),
            Self::Facts(_) | Self::Group { .. } | Self::Idempotency { .. } => ELEMENT_WEIGHT,
        }
    }

    /// The same as parts that are not too heavy, as far as its elements allow.
    pub fn split(mut self) -> Vec<Self> {
        let is_heavy = self.weight() > 2 * PART_WEIGHT;
        match is_heavy.then(|| self.second_half()).flatten() {
            Some(second) => [self, second].into_iter().flat_map(Self::split).collect(),
            None => vec![self],
        }
    }

    fn second_half(&mut self) -> Option<Self> {
        fn half<T>(all: &mut Vec<T>) -> Option<Vec<T>> {
            (all.len() > 1).then(|| all.split_off(all.len() / 2))
        }
        match self {
            Self::String(bytes) => Some(Self::String(bytes.split_off(bytes.len() / 2))),
            Self::List(elements) => half(elements).map(Self::List),
            Self::Set(members) => half(members).map(Self::Set),
            Self::SortedSet(members) => half(members).map(Self::SortedSet),
            Self::Hash(fields) => half(fields).map(Self::Hash),
            Self::Entries(entries) => half(entries).map(Self::Entries),
            Self::Consumer { group, name, pending } => {
                let pending = half(pending)?;
                Some(Self::Consumer { group: group.clone(), name: name.clone(), pending })
            }
            Self::Released { group, entries } => {
                Some(Self::Released { group: group.clone(), entries: half(entries)? })
            }
            Self::Producer { name, iids } => {
                Some(Self::Producer { name: name.clone(), iids: half(iids)? })
            }
            Self::Dump(_) | Self::Facts(_) | Self::Group { .. } | Self::Idempotency { .. } => None,
        }
    }

    /// The records of a value that is all in this part.
    pub fn into_records(self, key: Key) -> Vec<Record> {
        match <[Self; 1]>::try_from(self.split()) {
            Ok([whole]) => vec![Record::Whole(key, whole)],
            Err(parts) => {
                let parts = parts.into_iter().map(|part| Record::Part(key.clone(), part));
                parts.chain([Record::End(key.clone())]).collect()
            }
        }
    }
}

/// The payload of a JSON document.
pub fn document_payload(text: Bytes) -> Bytes {
    sealed(MODULE, |output| module::write_parts(&json::TYPE, vec![Dumped::Buffer(text)], output))
}

/// The payload of a value of some kind.
pub(super) fn sealed(kind: u8, write: impl FnOnce(&mut Output)) -> Bytes {
    let mut output = Output::default();
    output.raw(&[kind]);
    write(&mut output);
    output.finish().into()
}

fn counted<T>(kind: u8, elements: &[T], write: impl Fn(&mut Output, &T)) -> Bytes {
    sealed(kind, |output| {
        output.length(elements.len() as u64);
        elements.iter().for_each(|element| write(output, element));
    })
}
