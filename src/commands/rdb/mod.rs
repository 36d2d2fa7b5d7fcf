//! One value in the form DUMP returns and RESTORE takes: Redis's serialisation, the version it is
//! written in, and a checksum over both.
//!
//! What is written is the oldest form that holds the value, element by element, so that every Redis
//! since 5 and every Valkey reads it; for streams it takes Redis 7, or the version that added a feature in use.
//! What is read is any form of any version: the packed ones have a
//! file each.

use std::collections::HashSet;

use bytes::Bytes;
use resp::{ReplyError, number};
use storage::{Kind, Millis, Steps};

use crate::errors::refuse;

mod convert;
mod crc64;
mod field_deadlines;
mod input;
mod intset;
mod libraries;
mod listpack;
mod lzf;
mod module;
mod output;
mod part;
mod producers;
mod reader;
mod save;
mod scanner;
mod stream;
#[cfg(test)]
mod tests;
mod value;
mod ziplist;
mod zipmap;

pub use convert::{needs_conversion, normalized, portable};
pub(super) use crc64::update as update_checksum;
use input::{Input, array, byte, take};
pub use libraries::{dump_libraries, restore_libraries};
pub(super) use output::Output;
pub use output::Sink;
pub use part::{ELEMENT_WEIGHT, Key, PART_WEIGHT, Part, Record, document_payload};
pub use reader::{is_rdb, read_file};
pub use save::Target;
pub(super) use save::{stream_payload, trailer, write_keys, write_preamble};
use stream::{StreamValue, Version};
pub(super) use value::payload;

/// Of Valkey 9, the highest number in use.
const VERSION_MAX: u16 = 80;
/// Version and checksum.
const FOOTER_BYTES: usize = 10;

/// Kinds of values: those that are written, and what else was ever in use for the same.
pub(super) const STRING: u8 = 0;
pub(super) const LIST: u8 = 1;
pub(super) const SET: u8 = 2;
/// With scores as text.
const SORTED_SET_1: u8 = 3;
pub(super) const HASH: u8 = 4;
pub(super) const SORTED_SET: u8 = 5;
const MODULE: u8 = 7;
const HASH_ZIPMAP: u8 = 9;
const LIST_ZIPLIST: u8 = 10;
const SET_INTSET: u8 = 11;
const SORTED_SET_ZIPLIST: u8 = 12;
const HASH_ZIPLIST: u8 = 13;
const QUICKLIST_1: u8 = 14;
const STREAM_1: u8 = 15;
const HASH_LISTPACK: u8 = 16;
const SORTED_SET_LISTPACK: u8 = 17;
const QUICKLIST_2: u8 = 18;
pub(super) const STREAM_2: u8 = 19;
const SET_LISTPACK: u8 = 20;
const STREAM_3: u8 = 21;
/// With deadlines of fields, as Valkey has them.
const HASH_2: u8 = 22;
/// With field expiry times, as the Redis 7.4 release candidates wrote them. See [`portable`].
const EARLY_HASH_METADATA: u8 = 22;
const EARLY_HASH_LISTPACK: u8 = 23;
/// With deadlines of fields, as Redis has them.
pub(super) const HASH_METADATA: u8 = 24;
const HASH_LISTPACK_EX: u8 = 25;
/// Of Redis 8.6 and 8.8. See [`portable`].
const STREAM_4: u8 = 26;
const STREAM_5: u8 = 27;
const ARRAY: u8 = 28;
/// No value of a key, but the source of a library of functions.
const LIBRARY: u8 = 245;

/// Nodes of the second kind of quicklist.
const PLAIN: u64 = 1;
const PACKED: u64 = 2;

/// A value outside of the store.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    String(Bytes),
    List(Vec<Bytes>),
    Set(Vec<Bytes>),
    SortedSet(Vec<(Bytes, f64)>),
    Hash(Vec<Field>),
    Stream(StreamValue),
    Blob(Kind, Bytes),
}

/// A field, its value, and when it expires.
pub(super) type Field = (Bytes, Bytes, Option<Millis>);

/// The value in a payload. What it costs is charged as it is read.
pub(super) fn decode(payload: &Bytes, steps: &Steps) -> Result<Value, ReplyError> {
    let body =
        verify(payload).ok_or_else(|| refuse("ERR DUMP payload version or checksum are wrong"))?;
    let mut input = Input::new(body, steps);
    let value = read(&mut input).filter(|value| input.rest.is_empty() && value.is_sound());
    value.ok_or_else(|| refuse("ERR Bad data format"))
}

/// The payload without its footer, if that is right.
fn verify(payload: &Bytes) -> Option<Bytes> {
    let at = payload.len().checked_sub(FOOTER_BYTES)?;
    let (version, checksum) = payload[at..].split_first_chunk::<2>()?;
    let summed = &payload[..at + version.len()];
    let is_right = u16::from_le_bytes(*version) <= VERSION_MAX
        && checksum == crc64::crc64(summed).to_le_bytes();
    is_right.then(|| payload.slice(..at))
}

fn read(input: &mut Input<'_>) -> Option<Value> {
    Some(match byte(&mut input.rest)? {
        STRING => Value::String(input.string()?),
        LIST => Value::List(input.strings(1)?),
        LIST_ZIPLIST => Value::List(input.packed(ziplist::elements)?),
        QUICKLIST_1 => Value::List(input.nodes(|node| node.packed(ziplist::elements))?),
        QUICKLIST_2 => Value::List(input.nodes(node)?),
        SET => Value::Set(input.strings(1)?),
        SET_INTSET => Value::Set(input.packed(intset::elements)?),
        SET_LISTPACK => Value::Set(input.packed(listpack::elements)?),
        HASH => Value::Hash(fields(input.strings(2)?)?),
        HASH_ZIPMAP => Value::Hash(fields(input.packed(zipmap::elements)?)?),
        HASH_ZIPLIST => Value::Hash(fields(input.packed(ziplist::elements)?)?),
        HASH_LISTPACK => Value::Hash(fields(input.packed(listpack::elements)?)?),
        HASH_2 => Value::Hash(field_deadlines::valkey(input)?),
        HASH_METADATA => Value::Hash(field_deadlines::plain(input)?),
        HASH_LISTPACK_EX => Value::Hash(field_deadlines::packed(input)?),
        SORTED_SET_1 => Value::SortedSet(members(input, text_score)?),
        SORTED_SET => Value::SortedSet(members(input, score)?),
        SORTED_SET_ZIPLIST => {
            Value::SortedSet(scored(input.packed(ziplist::elements)?, input.steps)?)
        }
        SORTED_SET_LISTPACK => {
            Value::SortedSet(scored(input.packed(listpack::elements)?, input.steps)?)
        }
        STREAM_1 => Value::Stream(stream::read(input, Version::Redis5)?),
        STREAM_2 => Value::Stream(stream::read(input, Version::Redis7)?),
        STREAM_3 => Value::Stream(stream::read(input, Version::Redis7_2)?),
        // Below feature level 5, these types are unknown.
        STREAM_4 | STREAM_5 if !input.steps.is_calibrated() => return None,
        STREAM_4 => Value::Stream(stream::read(input, Version::Redis8_6)?),
        STREAM_5 => Value::Stream(stream::read(input, Version::Redis8_8)?),
        MODULE => module::read(input)?,
        _ => return None,
    })
}

/// A node of the second kind of quicklist: one element, or several that are packed.
fn node(input: &mut Input<'_>) -> Option<Vec<Bytes>> {
    match input.length()? {
        PLAIN => input.string().map(|element| vec![element]),
        PACKED => input.packed(listpack::elements),
        _ => None,
    }
}

fn pairs(elements: Vec<Bytes>) -> Option<Vec<(Bytes, Bytes)>> {
    let (pairs, []) = elements.as_chunks() else { return None };
    Some(pairs.iter().map(|[first, second]| (first.clone(), second.clone())).collect())
}

fn fields(elements: Vec<Bytes>) -> Option<Vec<Field>> {
    Some(pairs(elements)?.into_iter().map(|(field, value)| (field, value, None)).collect())
}

fn members(
    input: &mut Input<'_>,
    score: fn(&mut Input<'_>) -> Option<f64>,
) -> Option<Vec<(Bytes, f64)>> {
    input.each(|input| Some((input.string()?, score(input)?)))
}

fn scored(elements: Vec<Bytes>, steps: &Steps) -> Option<Vec<(Bytes, f64)>> {
    let pairs = pairs(elements)?.into_iter();
    pairs.map(|(member, score)| Some((member, parse_score(&score, steps)?))).collect()
}

fn parse_score(text: &[u8], steps: &Steps) -> Option<f64> {
    steps.spend(number::rounding_steps(text)).ok()?;
    number::parse_f64(text)
}

fn score(input: &mut Input<'_>) -> Option<f64> {
    array(&mut input.rest).map(f64::from_le_bytes)
}

fn text_score(Input { rest, steps }: &mut Input<'_>) -> Option<f64> {
    match byte(rest)? {
        0xff => Some(f64::NEG_INFINITY),
        0xfe => Some(f64::INFINITY),
        0xfd => None,
        len => parse_score(&take(rest, len.into())?, steps),
    }
}

impl Value {
    /// Leaves out the fields that have expired since they were dumped.
    pub fn remove_expired(&mut self, now: Millis) {
        if let Self::Hash(fields) = self {
            fields.retain(|(.., deadline)| deadline.is_none_or(|deadline| deadline > now));
        }
    }

    /// Whether such a value can be: with elements, none of them twice, and scores that are numbers.
    fn is_sound(&self) -> bool {
        match self {
            Self::String(_) | Self::Blob(..) => true,
            Self::List(elements) => !elements.is_empty(),
            Self::Set(members) => are_names(members.iter()),
            Self::Hash(fields) => are_names(fields.iter().map(|(field, ..)| field)),
            Self::Stream(stream) => stream.is_sound(),
            Self::SortedSet(members) => {
                are_names(members.iter().map(|(member, _)| member))
                    && members.iter().all(|(_, score)| !score.is_nan())
            }
        }
    }
}

fn are_names<'n>(mut names: impl ExactSizeIterator<Item = &'n Bytes>) -> bool {
    let mut seen = HashSet::with_capacity(names.len());
    names.len() > 0 && names.all(|name| seen.insert(name))
}
