//! Converts `DUMP` payloads that only the file reader understands into forms that every feature level decodes.

use bytes::Bytes;
use storage::STRING_BYTES_MAX;

use super::part::sealed;
use super::scanner::Scanner;
use super::*;

/// The RDB version of the Redis 7.4 release candidates. With any other version, type 22 is Valkey's.
const EARLY_HASH_VERSION: [u8; 2] = 12_u16.to_le_bytes();
/// The header that early hashes lack. With a base time of 1, relative expiry times equal absolute ones.
pub(super) const EARLY_HASH_HEADER: [u8; 8] = 1_u64.to_le_bytes();

/// Converts a stream of Redis 8.6 or later, or a hash of a Redis 7.4 release candidate, in linear time.
/// Any other payload, including a damaged one, is returned unchanged.
pub fn portable(payload: &Bytes) -> Bytes {
    conversion(payload).and_then(|convert| convert(payload)).unwrap_or_else(|| payload.clone())
}

/// Whether [`portable`] reads and copies the payload.
pub fn needs_conversion(payload: &[u8]) -> bool {
    conversion(payload).is_some()
}

fn conversion(payload: &[u8]) -> Option<fn(&Bytes) -> Option<Bytes>> {
    let is_early = payload.last_chunk::<FOOTER_BYTES>()?[..2] == EARLY_HASH_VERSION;
    match payload[0] {
        STREAM_4 | STREAM_5 => Some(late_stream),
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
    scanner.stream_end(kind).ok()?;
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
