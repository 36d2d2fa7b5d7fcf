//! Ids of entries as clients write them, and entries as they are answered.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Fields, Millis, StreamId};

use crate::Args;
use crate::errors::refuse;

/// An id as `ms-seq`, or as `ms` alone: then `seq` belongs to it.
pub(super) fn id(word: &[u8], seq: u64) -> Result<StreamId, ReplyError> {
    let (ms, given) = match word.iter().position(|byte| *byte == b'-') {
        Some(at) => (&word[..at], Some(&word[at + 1..])),
        None => (word, None),
    };
    let seq = given.map_or(Some(seq), number);
    let id = number(ms).zip(seq).map(|(ms, seq)| StreamId { ms, seq });
    id.ok_or_else(invalid)
}

fn invalid() -> ReplyError {
    refuse("ERR Invalid stream ID specified as stream command argument")
}

/// Read as C reads it: with blanks, a sign and zeros before it.
fn number(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text.trim_ascii_start()).ok()?.parse().ok()
}

/// As [`id`], or `-` for the least one, or `+` for the greatest.
pub(super) fn id_or_end(word: &[u8], seq: u64) -> Result<StreamId, ReplyError> {
    match word {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => id(word, seq),
    }
}

/// All other arguments as ids.
pub(super) fn all(args: &mut Args<'_>) -> Result<Vec<StreamId>, ReplyError> {
    each(args.rest())
}

/// Each word as an ID.
pub(super) fn each(words: &[Bytes]) -> Result<Vec<StreamId>, ReplyError> {
    words.iter().map(|word| id(word, 0)).collect()
}

/// Reads `numids` and that many words, with the command's own error texts.
pub(super) fn counted(
    args: &mut Args<'_>,
    not_positive: &'static str,
    too_few: &'static str,
) -> Result<Vec<Bytes>, ReplyError> {
    match args.number_or::<usize>(ReplyError::NotPositive) {
        Ok(count @ 1..) => args.take(count).map_err(|_| refuse(too_few)),
        _ => Err(refuse(not_positive)),
    }
}

/// The first id of an interval, which does not belong to it behind a `(`.
pub(super) fn first(word: &[u8]) -> Result<StreamId, ReplyError> {
    let next =
        |id: StreamId| id.next().ok_or_else(|| refuse("ERR invalid start ID for the interval"));
    match word {
        [b'(', rest @ ..] if !rest.is_empty() => id(rest, 0).and_then(next),
        _ => id_or_end(word, 0),
    }
}

/// The last id of an interval, likewise.
pub(super) fn last(word: &[u8]) -> Result<StreamId, ReplyError> {
    let previous =
        |id: StreamId| id.previous().ok_or_else(|| refuse("ERR invalid end ID for the interval"));
    match word {
        [b'(', rest @ ..] if !rest.is_empty() => id(rest, u64::MAX).and_then(previous),
        _ => id_or_end(word, u64::MAX),
    }
}

/// The id of a new entry, as far as the client says it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NewId {
    /// `*`
    Any,
    /// `ms-*`
    Of(Millis),
    /// All of it.
    This(StreamId),
}

impl NewId {
    pub fn parse(word: &[u8]) -> Result<Self, ReplyError> {
        match word {
            b"*" => Ok(Self::Any),
            [ms @ .., b'-', b'*'] => number(ms).map(Self::Of).ok_or_else(invalid),
            _ => id(word, 0).map(Self::This),
        }
    }

    /// What it comes to after the last one, if there is such an id.
    pub fn after(self, last: StreamId, now: Millis) -> Option<StreamId> {
        let id = match self {
            Self::Any if now > last.ms => Some(StreamId { ms: now, seq: 0 }),
            Self::Any => last.next(),
            Self::Of(ms) if ms == last.ms => last.next().filter(|next| next.ms == ms),
            Self::Of(ms) => Some(StreamId { ms, seq: 0 }),
            Self::This(id) => Some(id),
        };
        id.filter(|id| *id > last)
    }
}

/// An id as it is answered.
pub(super) fn reply(id: StreamId) -> Reply {
    Reply::bulk(id.to_string())
}

/// An entry as it is answered: without fields, if it is no more.
pub(super) fn entry(id: StreamId, fields: Option<Fields>) -> Reply {
    let fields = fields.map(|fields| Reply::Array(fields.map(Reply::Bulk).collect()));
    Reply::Array(vec![reply(id), fields.unwrap_or(Reply::NullArray)])
}

/// A name within an error, which ends at the first zero byte.
pub(super) fn shown(name: &Bytes) -> String {
    let name = name.split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(name).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(ms: u64, seq: u64) -> StreamId {
        StreamId { ms, seq }
    }

    #[test]
    fn ids_are_read_as_redis_reads_them() {
        assert_eq!(id(b"5-7", 9), Ok(made(5, 7)));
        assert_eq!(id(b"5", 9), Ok(made(5, 9)));
        assert_eq!(id(b"007-+1", 9), Ok(made(7, 1)));
        assert_eq!(id(b"18446744073709551615-0", 9), Ok(made(u64::MAX, 0)));
        for word in ["", "-", "+", "5-", "-5", "5-7-1", "18446744073709551616", "x", "5-*"] {
            assert_eq!(id(word.as_bytes(), 0), Err(invalid()), "{word}");
        }
        assert_eq!((first(b"(5"), last(b"(5")), (Ok(made(5, 1)), Ok(made(5, u64::MAX - 1))));
        assert!(first(b"(-").is_err() && last(b"(0-0").is_err());
    }

    #[test]
    fn new_ids_follow_the_last_one() {
        let after = |id: &str, last| NewId::parse(id.as_bytes()).ok()?.after(last, 100);
        assert_eq!(after("*", made(99, 5)), Some(made(100, 0)));
        assert_eq!(after("*", made(100, 5)), Some(made(100, 6)));
        assert_eq!(after("*", made(200, u64::MAX)), Some(made(201, 0)));
        assert_eq!(after("*", StreamId::MAX), None);
        assert_eq!(after("0-*", StreamId::MIN), Some(made(0, 1)));
        assert_eq!(after("7-*", made(5, 3)), Some(made(7, 0)));
        assert_eq!(after("7-*", made(7, u64::MAX)), None);
        assert_eq!(after("5-3", made(5, 3)), None);
    }
}
