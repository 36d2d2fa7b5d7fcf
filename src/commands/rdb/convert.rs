//! Converts values into forms that `RESTORE` decodes, or that a cluster below feature level 5 accepts.

use bytes::Bytes;
use storage::STRING_BYTES_MAX;

use super::part::sealed;
use super::scanner::Scanner;
use super::stream::RELEASED_CONSUMER;
use super::*;

/// The RDB version of the Redis 7.4 release candidates. With any other version, type 22 is Valkey's.
const EARLY_HASH_VERSION: [u8; 2] = 12_u16.to_le_bytes();
/// The header that early hashes lack. With a base time of 1, relative expiry times equal absolute ones.
pub(super) const EARLY_HASH_HEADER: [u8; 8] = 1_u64.to_le_bytes();

/// Converts a hash of a Redis 7.4 release candidate in linear time.
/// Any other payload, including a damaged one, is returned unchanged.
pub fn normalized(payload: &Bytes) -> Bytes {
    conversion(payload).and_then(|convert| convert(payload)).unwrap_or_else(|| payload.clone())
}

/// As [`normalized`], for any feature level: a stream loses its producers, and its released entries get a consumer.
pub fn portable(payload: &Bytes) -> Bytes {
    match payload.first().copied() {
        Some(STREAM_4 | STREAM_5) => late_stream(payload).unwrap_or_else(|| payload.clone()),
        _ => normalized(payload),
    }
}

impl Record {
    /// Whether it needs feature level 5, unless it is made [portable](Self::into_portable).
    pub fn has_redis_8_stream(&self) -> bool {
        let (Self::Whole(_, part) | Self::Part(_, part)) = self else { return false };
        match part {
            Part::Dump(payload) => matches!(payload.first().copied(), Some(STREAM_4 | STREAM_5)),
            Part::Released { .. } | Part::Idempotency { .. } | Part::Producer { .. } => true,
            _ => false,
        }
    }

    /// As [`portable`], for a whole value or a part.
    pub fn into_portable(self) -> Self {
        match self {
            Self::Whole(key, part) => Self::Whole(key, portable_part(part)),
            Self::Part(key, part) => Self::Part(key, portable_part(part)),
            other => other,
        }
    }
}

fn portable_part(part: Part) -> Part {
    match part {
        Part::Dump(payload) => Part::Dump(portable(&payload)),
        Part::Released { group, entries } => {
            let pending = entries.into_iter().map(|(id, count)| (id, (0, count))).collect();
            Part::Consumer { group, name: Bytes::from_static(RELEASED_CONSUMER), pending }
        }
        Part::Idempotency { .. } | Part::Producer { .. } => Part::Entries(Vec::new()),
        other => other,
    }
}

/// Whether [`normalized`] reads and copies the payload.
pub fn needs_conversion(payload: &[u8]) -> bool {
    conversion(payload).is_some()
}

fn conversion(payload: &[u8]) -> Option<fn(&Bytes) -> Option<Bytes>> {
    let is_early = payload.last_chunk::<FOOTER_BYTES>()?[..2] == EARLY_HASH_VERSION;
    match payload[0] {
        EARLY_HASH_METADATA if is_early => Some(|it| early_hash(it, HASH_METADATA)),
        EARLY_HASH_LISTPACK if is_early => Some(|it| early_hash(it, HASH_LISTPACK_EX)),
        _ => None,
    }
}

fn late_stream(payload: &Bytes) -> Option<Bytes> {
    let body = verify(payload)?;
    let (&kind, mut rest) = body.split_first()?;
    let mut scanner = Scanner::new(&mut rest, STRING_BYTES_MAX);
    scanner.each(|node| node.string().and_then(|()| node.string())).ok()?;
    scanner.stream_end(kind, true).ok()?;
    let value = scanner.take();
    rest.is_empty().then(|| sealed(STREAM_3, |output| output.raw(&value)))
}

fn early_hash(payload: &Bytes, kind: u8) -> Option<Bytes> {
    let body = verify(payload)?;
    let fields = body.get(1..)?;
    Some(sealed(kind, |output| {
        output.raw(&EARLY_HASH_HEADER);
        output.raw(fields);
    }))
}
