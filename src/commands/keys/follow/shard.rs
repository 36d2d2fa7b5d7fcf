//! TALUS.FOLLOWSHARD: one shard's part of a live migration.
//!
//! | system row of a data shard | value |
//! |---|---|
//! | `migration` | the ID of the migration, which blocks client writes and splits and freezes log time |
//! | `migration:mark/`, stream | how much of that stream the shard has applied; opaque here |
//! | `migration:closed/`, ID | present once that migration has ended, so that a delayed `OPEN` fails |
//!
//! Every step may be repeated or delayed.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use resp::{Reply, ReplyError, Request, number};
use storage::{SLOTS, Txn, View};

use super::{Follow, PROGRESS_ROW, outdated, parse_requests, push_requests, run_all};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

pub(super) const NAME: &str = "TALUS.FOLLOWSHARD";
const MARKS: &[u8] = b"migration:mark/";
const CLOSED: &[u8] = b"migration:closed/";
/// A listing ends at whichever of these it reaches first.
const LISTED_KEYS_MAX: usize = 4096;
const LISTED_BYTES_MAX: usize = 128 << 10;

/// A request to one shard. `id` identifies the migration, and each request comes with its database.
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum ShardStep {
    /// A step of the system shard. Plain `TALUS.FOLLOW` is refused there, because it would ignore the data shards.
    Record(Follow),
    /// Returns the [`ShardState`].
    Inspect,
    /// Returns the first keys of some slots, in slot order.
    Keys { db: u32, slots: Range<u16> },
    /// Joins a migration, if the shard is empty and its slots still end at `end`.
    Open { id: u64, end: u16 },
    /// Applies requests and replaces the mark of a stream, if that equals `expected`. An absent mark is empty.
    Apply { id: u64, stream: usize, expected: Bytes, mark: Bytes, requests: Vec<(u32, Request)> },
    /// Leaves a migration permanently. The requests are applied only if the shard was part of it.
    Close { id: u64, requests: Vec<(u32, Request)> },
}

impl ShardStep {
    /// The request for the log.
    pub fn into_request(self) -> Request {
        let (verb, words, requests) = match self {
            Self::Record(Follow { expected, progress, source, requests }) => {
                ("RECORD", vec![expected, progress, source], requests)
            }
            Self::Inspect => ("INSPECT", Vec::new(), Vec::new()),
            Self::Keys { db, slots } => {
                ("KEYS", vec![word(db), word(slots.start), word(slots.end)], Vec::new())
            }
            Self::Open { id, end } => ("OPEN", vec![word(id), word(end)], Vec::new()),
            Self::Apply { id, stream, expected, mark, requests } => {
                ("APPLY", vec![word(id), word(stream), expected, mark], requests)
            }
            Self::Close { id, requests } => ("CLOSE", vec![word(id)], requests),
        };
        let mut request = vec![Bytes::from(NAME), Bytes::from(verb)];
        request.extend(words);
        push_requests(&mut request, requests);
        request
    }
}

impl Parse for ShardStep {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let id = |args: &mut Args<'_>| -> Result<u64, ReplyError> {
            number::parse_u64(args.next()?).ok_or(ReplyError::NotAnInteger)
        };
        let slot = |args: &mut Args<'_>| {
            args.number_or::<u16>(ReplyError::NotPositive).map(|slot| slot.min(SLOTS))
        };
        Ok(match &args.bytes()?[..] {
            b"RECORD" => Self::Record(Follow::parse(args)?),
            b"INSPECT" => Self::Inspect,
            b"KEYS" => Self::Keys { db: args.database()?, slots: slot(args)?..slot(args)? },
            b"OPEN" => Self::Open { id: id(args)?, end: slot(args)? },
            b"APPLY" => Self::Apply {
                id: id(args)?,
                stream: args.number_or(ReplyError::NotPositive)?,
                expected: args.bytes()?,
                mark: args.bytes()?,
                requests: parse_requests(args)?,
            },
            b"CLOSE" => Self::Close { id: id(args)?, requests: parse_requests(args)? },
            _ => return Err(ReplyError::Syntax),
        })
    }
}

impl Write for ShardStep {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if !matches!(self, Self::Record(_) | Self::Apply { .. }) {
            // This work is bounded, and a low request limit must not keep a migration from ending.
            txn.steps().grant(u64::MAX);
        }
        match self {
            Self::Record(step) => return step.apply(txn),
            Self::Inspect => return inspect(&txn.view()),
            Self::Keys { db, slots } => {
                txn.select(*db);
                return keys(&txn.view(), slots.clone());
            }
            Self::Open { id, end } => open(txn, *id, *end)?,
            Self::Apply { id, stream, expected, mark, requests } => {
                let row = row_name(MARKS, stream);
                let current = txn.get_system(&row)?.unwrap_or_default();
                if !is_open(txn, *id)? || (current != *expected && current != *mark) {
                    return Err(outdated());
                }
                if current != *mark {
                    run_all(txn, requests)?;
                    txn.put_system(&row, mark);
                }
            }
            Self::Close { id, requests } => close(txn, *id, requests)?,
        }
        Ok(Reply::OK)
    }
}

fn word(number: impl ToString) -> Bytes {
    number.to_string().into()
}

fn row_name(prefix: &[u8], number: impl ToString) -> Vec<u8> {
    [prefix, &word(number)[..]].concat()
}

fn is_open(txn: &Txn<'_>, id: u64) -> Result<bool> {
    Ok(txn.get_system(PROGRESS_ROW)? == Some(word(id)))
}

fn open(txn: &mut Txn<'_>, id: u64, end: u16) -> Result<()> {
    if is_open(txn, id)? {
        return Ok(());
    }
    if txn.get_system(PROGRESS_ROW)?.is_some() || txn.get_system(&row_name(CLOSED, id))?.is_some() {
        return Err(outdated());
    }
    if txn.slots().end != end {
        return Err(refuse("ERR it was split while the migration was starting").into());
    }
    if !txn.view().databases().is_empty() {
        return Err(refuse("ERR it has keys, which would be lost").into());
    }
    // A prepared transaction may still create keys.
    txn.require_all_keys()?;
    txn.put_system(PROGRESS_ROW, &word(id));
    Ok(())
}

fn close(txn: &mut Txn<'_>, id: u64, requests: &[(u32, Request)]) -> Result<()> {
    if is_open(txn, id)? {
        run_all(txn, requests)?;
        let marks = marks(&txn.view())?;
        marks.iter().for_each(|[row, _]| txn.delete_system(row));
        txn.delete_system(PROGRESS_ROW);
    }
    txn.put_system(&row_name(CLOSED, id), b"1");
    Ok(())
}

/// The row name and the value of every mark.
fn marks(view: &View<'_>) -> Result<Vec<[Bytes; 2]>> {
    let mut marks = Vec::new();
    view.for_each_system(MARKS, |row, mark| {
        marks.push([row, mark].map(Bytes::copy_from_slice));
        ControlFlow::Continue(())
    })?;
    Ok(marks)
}

fn keys(view: &View<'_>, slots: Range<u16>) -> Result<Reply> {
    let (mut keys, mut bytes) = (Vec::new(), 0);
    view.for_each_key_in(slots, |key, _| {
        keys.push(Reply::bulk(Bytes::copy_from_slice(key)));
        bytes += key.len();
        let is_full = keys.len() >= LISTED_KEYS_MAX || bytes >= LISTED_BYTES_MAX;
        if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(Reply::Array(keys))
}

fn inspect(view: &View<'_>) -> Result<Reply> {
    Ok(Reply::Array(vec![
        Reply::Bulk(view.system(PROGRESS_ROW)?.unwrap_or_default()),
        Reply::count(view.slots().end),
        Reply::count(view.now()),
        Reply::Array(view.databases().into_iter().map(Reply::count).collect()),
        Reply::Array(marks(view)?.into_iter().flatten().map(Reply::Bulk).collect()),
    ]))
}

/// The reply to [`ShardStep::Inspect`].
pub struct ShardState {
    /// The migration that a data shard is part of.
    pub migration: Option<u64>,
    /// The slot after its last one.
    pub end: u16,
    /// Its log time.
    pub log_time: u64,
    /// The databases in which it has keys.
    pub databases: Vec<u32>,
    /// Row names and marks, alternating.
    marks: Vec<Reply>,
}

impl ShardState {
    /// Decodes the reply; none if it has another form.
    pub fn from_reply(reply: &Reply) -> Option<Self> {
        fn integer<N: TryFrom<i64>>(reply: &Reply) -> Option<N> {
            if let Reply::Integer(number) = reply { N::try_from(*number).ok() } else { None }
        }
        let Reply::Array(fields) = reply else { return None };
        let [Reply::Bulk(id), end, time, Reply::Array(databases), Reply::Array(marks)] =
            &fields[..]
        else {
            return None;
        };
        Some(Self {
            migration: number::parse_u64(id),
            end: integer(end)?,
            log_time: integer(time)?,
            databases: databases.iter().map(integer::<u32>).collect::<Option<_>>()?,
            marks: marks.clone(),
        })
    }

    /// The mark of a stream; empty if it has none yet.
    pub fn mark(&self, stream: usize) -> Bytes {
        let row = Reply::bulk(row_name(MARKS, stream));
        match self.marks.chunks(2).find(|pair| pair[0] == row) {
            Some([_, Reply::Bulk(mark)]) => mark.clone(),
            _ => Bytes::new(),
        }
    }
}
