//! What cuckoo filters, top-k sketches and t-digests share.
//!
//! Each is a blob that starts with a header of little-endian 64-bit words. The layouts differ from RedisBloom's. Random
//! choices depend only on the value and the request, so replaying a request on a copy produces the same bytes.

use bytes::Bytes;
use resp::Reply;
use storage::{Kind, View};

use crate::modules::Dumped;
use crate::{COMPATIBILITY_LEVEL, Command, Group, Result};

/// The rows of a family. They require feature level 5 and, as in Redis, emit no keyspace events.
pub const fn family<const N: usize>(group: Group, mut rows: [Command; N]) -> [Command; N] {
    let mut at = 0;
    while at < N {
        rows[at] = rows[at].since_level(COMPATIBILITY_LEVEL).no_event();
        at += 1;
    }
    Command::family(group, rows)
}

/// The first `N` words of `bytes`. Missing words are zero, as in a blob.
pub fn decode_words<const N: usize>(bytes: &[u8]) -> [u64; N] {
    let (words, _) = bytes.as_chunks::<8>();
    std::array::from_fn(|at| words.get(at).copied().map_or(0, u64::from_le_bytes))
}

pub fn encode_words<const N: usize>(words: [u64; N]) -> Vec<u8> {
    words.map(u64::to_le_bytes).concat()
}

/// The fields of an `INFO` reply.
pub fn info_fields<const N: usize>(fields: [(&'static str, u64); N]) -> Vec<(Reply, Reply)> {
    fields.map(|(name, value)| (Reply::simple(name), Reply::count(value))).into()
}

/// A dump consists of the blob alone.
pub fn dump(view: &View<'_>, key: &[u8], kind: Kind) -> Result<Vec<Dumped>> {
    Ok(vec![Dumped::Buffer(view.whole_blob(key, kind)?.unwrap_or_default())])
}

/// The blob of a dump, which the caller must validate.
pub fn dumped_blob(parts: &[Dumped]) -> Option<&Bytes> {
    match parts {
        [Dumped::Buffer(blob)] => Some(blob),
        _ => None,
    }
}
