//! COMPACT, COMPACTRANGE, PURGELOGSTO, CACHE, PKPATTERNMATCHDEL: what is asked of a node.

use bytes::Bytes;
use resp::{ReplyError, number};

use crate::errors::refuse;
use crate::{AdminVerb, Args};

/// How many keys PKPATTERNMATCHDEL deletes unless told otherwise.
const DELETED: i64 = 100;
/// And how many at most: they are one write.
const DELETED_MAX: i64 = 10_000;

/// A request of Pika's that the server carries out.
#[derive(Debug, Clone, PartialEq)]
pub enum PikaVerb {
    /// Compact all files, in the background.
    Compact,
    /// Remove the entries up to this index from the log.
    PurgeLog(u64),
    /// Drop all rows from the cache.
    ClearCache,
    /// Count its hits and misses from zero.
    ResetCacheCounts,
    /// Drop these keys from it.
    Uncache(Vec<Bytes>),
    /// Some key that is in it.
    CachedKey,
    /// Delete keys by their names.
    DeleteMatching {
        /// What they match.
        pattern: Bytes,
        /// At most this many.
        count: usize,
    },
}

/// COMPACT \[databases\]
pub(super) fn compact(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    check_databases(args)?;
    Ok(AdminVerb::Pika(PikaVerb::Compact))
}

/// COMPACTRANGE databases start end. Rows are ordered by slot, so a range of names is in all files.
pub(super) fn compact_range(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let verb = compact(args)?;
    args.rest();
    Ok(verb)
}

/// PURGELOGSTO index \[databases\]
pub(super) fn purge_log(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let no_index = "ERR there are no binlog files: name an index of the log, see INFO raft";
    let index = args.number_or(refuse(no_index))?;
    check_databases(args)?;
    Ok(AdminVerb::Pika(PikaVerb::PurgeLog(index)))
}

/// Reads a list such as `db0,db3`, if one follows. It chooses nothing: all databases share files and log.
fn check_databases(args: &mut Args<'_>) -> Result<(), ReplyError> {
    let Ok(list) = args.next() else { return Ok(()) };
    let number = |name: &[u8]| number::parse_u64(name.strip_prefix(b"db")?);
    let exists = |name: &[u8]| number(name).is_some_and(|db| args.existing_database(db).is_some());
    let all_exist = list.split(|byte| *byte == b',').all(exists);
    if all_exist { Ok(()) } else { Err(refuse("ERR invalid DB")) }
}

/// CACHE CLEAR DB | HITRATIO
pub(super) fn clear_cache(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let rows = args.either("DB", "HITRATIO").ok_or(ReplyError::Syntax)?;
    Ok(AdminVerb::Pika(if rows { PikaVerb::ClearCache } else { PikaVerb::ResetCacheCounts }))
}

/// CACHE DEL key [key ...]
pub(super) fn uncache(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    Ok(AdminVerb::Pika(PikaVerb::Uncache(args.rest().to_vec())))
}

/// PKPATTERNMATCHDEL pattern \[max-count\]
pub(super) fn delete_matching(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let pattern = args.bytes()?;
    let count = if args.is_empty() { DELETED } else { args.integer()? };
    if !(1..=DELETED_MAX).contains(&count) {
        return Err(ReplyError::NotBetween { min: 1, max: DELETED_MAX });
    }
    Ok(AdminVerb::Pika(PikaVerb::DeleteMatching { pattern, count: count as usize }))
}
