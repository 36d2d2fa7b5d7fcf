//! Idempotent producers: the IDMP and IDMPAUTO options of XADD, XCFGSET and XIDMPRECORD.

use std::ops::RangeInclusive;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use sha2::{Digest, Sha256};
use storage::{Idempotency, StreamId, StreamMut, Txn};

use super::ids;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// The work of hashing or comparing a field-value pair, apart from its bytes.
const PAIR_STEPS: u64 = 70;
/// The work of hashing a byte on a processor without SHA instructions.
const HASHED_BYTE_STEPS: u64 = 6;
const COMPARED_BYTES_PER_STEP: u64 = 8;
/// The length of an idempotent ID that IDMPAUTO derives.
const CONTENT_IID_BYTES: usize = 16;

/// `IDMP producer iid` or `IDMPAUTO producer`
pub(super) struct Producer {
    pub name: Bytes,
    iid: Option<Bytes>,
}

impl Producer {
    /// Reads the option into `slot` if it is next. Returns whether it did.
    pub fn read(slot: &mut Option<Self>, args: &mut Args<'_>) -> Result<bool, ReplyError> {
        if !args.has_new_options() {
            return Ok(false);
        }
        let has_iid = args.len() > 2 && args.keyword("IDMP");
        if !has_iid && !args.keyword_with_value("IDMPAUTO") {
            return Ok(false);
        }
        if slot.is_some() {
            return Err(refuse("ERR syntax error, IDMP/IDMPAUTO specified multiple times"));
        }
        let option = if has_iid { "IDMP" } else { "IDMPAUTO" };
        let mut word = |what: &str| {
            non_empty(args, || format!("ERR syntax error, {option} requires a non-empty {what} ID"))
        };
        let name = word("producer")?;
        *slot = Some(Self { name, iid: has_iid.then(|| word("idempotent")).transpose()? });
        Ok(true)
    }

    /// The idempotent ID of an entry with these fields.
    pub fn iid(&self, txn: &Txn<'_>, fields: &[Bytes]) -> Result<Bytes> {
        if let Some(iid) = &self.iid {
            return Ok(iid.clone());
        }
        let pairs = fields.len() as u64 / 2;
        let bytes: u64 = fields.iter().map(|word| word.len() as u64).sum();
        let passes = u64::from(pairs.next_power_of_two().ilog2());
        let sorting = passes * (pairs * PAIR_STEPS + bytes / COMPARED_BYTES_PER_STEP);
        txn.steps().spend(sorting + pairs * PAIR_STEPS + bytes * HASHED_BYTE_STEPS)?;
        txn.steps().reserve(pairs * size_of::<u64>() as u64)?;
        Ok(content_iid(fields))
    }

    /// Returns the original entry and counts the duplicate, if the stream remembers the idempotent ID.
    pub fn deduplicate(
        &self,
        txn: &mut Txn<'_>,
        key: &[u8],
        iid: &[u8],
    ) -> Result<Option<StreamId>> {
        let now = txn.clock();
        let original = txn.stream(key)?.read().find_iid(&self.name, iid, now)?;
        if original.is_some() {
            // A duplicate has no keyspace event.
            txn.begin_event("");
            let mut stream = txn.stream(key)?;
            let mut state = stream.read().idempotency()?.unwrap_or_default();
            state.duplicates = state.duplicates.saturating_add(1);
            stream.set_idempotency(state)?;
        }
        Ok(original)
    }
}

fn non_empty(args: &mut Args<'_>, error: impl FnOnce() -> String) -> Result<Bytes, ReplyError> {
    Some(args.bytes()?).filter(|word| !word.is_empty()).ok_or_else(|| refuse(error()))
}

/// The idempotent ID that IDMPAUTO derives from field-value pairs, in any order: a truncated SHA-256 of the sorted
/// pairs, with a length before each string. A collision would drop a message, so the hash is cryptographic.
///
/// The result is stored, so changing it needs a feature level. Redis derives different IDs.
pub fn content_iid(fields: &[Bytes]) -> Bytes {
    let mut pairs: Vec<&[Bytes; 2]> = fields.as_chunks::<2>().0.iter().collect();
    pairs.sort_unstable();
    let mut hasher = Sha256::new();
    for word in pairs.into_iter().flatten() {
        hasher.update((word.len() as u64).to_be_bytes());
        hasher.update(word);
    }
    hasher.finalize().iter().copied().take(CONTENT_IID_BYTES).collect()
}

fn existing<'t, 's>(txn: &'t mut Txn<'s>, key: &[u8]) -> Result<StreamMut<'t, 's>> {
    let stream = txn.stream(key)?;
    if stream.read().exists() { Ok(stream) } else { Err(ReplyError::NoSuchKey.into()) }
}

/// `XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]`
pub(super) struct XCfgSet {
    key: Bytes,
    /// The duration and the capacity. Redis looks up the key first.
    values: Result<[Option<u64>; 2], ReplyError>,
}

/// The name, range and unit of each value.
const PARAMETERS: [(&str, RangeInclusive<u64>, &str); 2] = [
    ("IDMP-DURATION", Idempotency::DURATIONS, "seconds"),
    ("IDMP-MAXSIZE", Idempotency::CAPACITIES, "entries"),
];

fn parameters(args: &mut Args<'_>) -> Result<[Option<u64>; 2], ReplyError> {
    if args.is_empty() {
        return Err(refuse("ERR At least one parameter must be specified"));
    }
    let mut values: [Option<u64>; 2] = [None; 2];
    while let Some(at) = PARAMETERS.iter().position(|(name, ..)| args.keyword_with_value(name)) {
        let (name, range, unit) = &PARAMETERS[at];
        if values[at].is_some() {
            return Err(refuse(format!("ERR {name} specified multiple times")));
        }
        values[at] = u64::try_from(args.integer()?).ok().filter(|value| range.contains(value));
        if values[at].is_none() {
            let (min, max) = (range.start(), range.end());
            return Err(refuse(format!("ERR {name} must be between {min} and {max} {unit}")));
        }
    }
    Ok(values)
}

impl Parse for XCfgSet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, values: args.rest_by(parameters) })
    }
}

impl Write for XCfgSet {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = existing(txn, &self.key)?;
        let [duration, capacity] = self.values.clone()?;
        let old = stream.read().idempotency()?;
        let mut new = old.unwrap_or_default();
        new.duration = duration.unwrap_or(new.duration);
        new.capacity = capacity.unwrap_or(new.capacity);
        if old != Some(new) {
            stream.set_idempotency(new)?;
            stream.clear_iids()?;
        }
        Ok(Reply::OK)
    }
}

/// `XIDMPRECORD key producer iid id`. Unless `CHECKED`, the entry may be missing and the IID may exist.
pub(super) struct Record<const CHECKED: bool> {
    key: Bytes,
    producer: Bytes,
    iid: Bytes,
    id: StreamId,
}

impl<const CHECKED: bool> Parse for Record<CHECKED> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let producer = non_empty(args, || "ERR producer ID must be non-empty".into());
        let iid = non_empty(args, || "ERR idempotent ID must be non-empty".into());
        let id = ids::id(args.next()?, 0)?;
        Ok(Self { key, producer: producer?, iid: iid?, id })
    }
}

impl<const CHECKED: bool> Write for Record<CHECKED> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let now = txn.clock();
        let mut stream = existing(txn, &self.key)?;
        if CHECKED && !stream.read().contains(self.id)? {
            return Err(refuse("ERR No such message in stream").into());
        }
        let known = stream.read().find_iid(&self.producer, &self.iid, now)?;
        match known {
            Some(id) if id == self.id => {}
            Some(_) if CHECKED => {
                let text = "ERR IID already exists for this producer with a different stream ID";
                return Err(refuse(text).into());
            }
            _ => stream.record_iid(&self.producer, &self.iid, self.id, now)?,
        }
        Ok(Reply::OK)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn iid(fields: &'static str) -> String {
        format!("{:x}", content_iid(&Vec::from_iter(fields.split(' ').map(Bytes::from))))
    }

    #[test]
    fn content_iids_are_stable_and_ignore_the_order_of_pairs() {
        assert_eq!(iid("a 12 b 2"), "39a53c41aad070d340b314ad9fd28811");
        assert_eq!(iid("b 2 a 12"), iid("a 12 b 2"));
        assert_eq!(iid("a 2 a 1"), iid("a 1 a 2"));
    }

    #[test]
    fn content_iids_depend_on_boundaries_pairing_and_repetition() {
        for (one, other) in [
            ("ab c", "a bc"),
            ("a b", "b a"),
            ("a 1 b 2", "a 2 b 1"),
            ("a 1", "a 1 a 1"),
            ("a 1", "a 1  "),
        ] {
            assert_ne!(iid(one), iid(other), "{one} and {other}");
        }
    }
}
