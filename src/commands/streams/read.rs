//! XREAD, and what it has in common with XREADGROUP.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::{Stream, StreamId, View};

use super::ids;
use crate::errors::refuse;
use crate::{Args, Block, Parse, Read, Result, Wait, Want};

/// What may be said before STREAMS, and what follows it.
#[derive(Default)]
pub(super) struct Options {
    /// 0 is any number.
    pub count: u64,
    /// For how long the client would wait.
    timeout_ms: Option<u64>,
    pub group: Option<(Bytes, Bytes)>,
    pub is_acknowledged: bool,
    /// With CLAIM: pending entries that have been idle for this many milliseconds are delivered first.
    pub min_idle: Option<u64>,
    /// Keys, each with the id after which to begin.
    pub streams: Vec<(Bytes, Bytes)>,
}

impl Options {
    /// Reads all arguments; those about groups are refused, unless it is XREADGROUP that reads.
    pub fn parse(args: &mut Args<'_>, has_group: bool) -> Result<Self, ReplyError> {
        let mut options = Self::default();
        while !args.keyword_with_value("STREAMS") {
            if args.keyword_with_value("BLOCK") {
                options.timeout_ms = Some(args.timeout_ms()?);
            } else if args.keyword_with_value("COUNT") {
                options.count = args.integer()?.try_into().unwrap_or(0);
            } else if args.len() > 2 && args.keyword("GROUP") {
                check_group("GROUP", has_group)?;
                options.group = Some((args.bytes()?, args.bytes()?));
            } else if args.keyword("NOACK") {
                check_group("NOACK", has_group)?;
                options.is_acknowledged = true;
            } else if args.has_new_options() && args.keyword_with_value("CLAIM") {
                check_group("CLAIM", has_group)?;
                let invalid = refuse("ERR min-idle-time is not an integer or out of range");
                let negative = |_| refuse("ERR min-idle-time must be a positive integer");
                options.min_idle =
                    Some(u64::try_from(args.integer_or(invalid)?).map_err(negative)?);
            } else {
                return Err(ReplyError::Syntax);
            }
        }
        let words = args.rest();
        if !words.len().is_multiple_of(2) {
            return Err(unbalanced(args.command().name, if has_group { '>' } else { '$' }));
        }
        let (keys, ids) = words.split_at(words.len() / 2);
        options.streams = keys.iter().cloned().zip(ids.iter().cloned()).collect();
        Ok(options)
    }

    /// What the client waits for, if it said BLOCK.
    pub fn wait(self, want: Want) -> Option<Wait> {
        let keys = self.streams.into_iter().map(|(key, _)| key);
        self.timeout_ms.map(|timeout_ms| Wait { keys: keys.collect(), want, timeout_ms })
    }
}

/// The answer, once it is known which streams have something to deliver.
pub(super) fn reply(found: Vec<(Reply, Reply)>) -> Reply {
    if found.is_empty() { Reply::NullArray } else { Reply::ByKey(found) }
}

fn check_group(option: &str, has_group: bool) -> Result<(), ReplyError> {
    let text = || {
        format!(
            "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
        )
    };
    if has_group { Ok(()) } else { Err(refuse(text())) }
}

fn unbalanced(command: &str, special: char) -> ReplyError {
    refuse(format!(
        "ERR Unbalanced '{command}' list of streams: for each stream key an ID or '{special}' must \
         be specified."
    ))
}

/// XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]
pub(super) struct XRead(Options);

impl Parse for XRead {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Options::parse(args, false).map(Self)
    }
}

impl XRead {
    /// The streams that have something to read, and where that is.
    fn found<'v>(&self, view: &'v View<'_>) -> Result<Vec<(&Bytes, Stream<'v>, Range<u64>)>> {
        let mut found = Vec::new();
        for (key, id) in &self.0.streams {
            let stream = view.stream(key)?;
            let after = after(&stream, id)?;
            let from = after.next().map_or(Ok(stream.len()), |next| stream.before(next))?;
            let count = if self.0.count == 0 { u64::MAX } else { self.0.count };
            let to = from.saturating_add(count).min(stream.len());
            if from < to {
                found.push((key, stream, from..to));
            }
        }
        Ok(found)
    }
}

/// After which id a client wants to read.
fn after(stream: &Stream<'_>, id: &[u8]) -> Result<StreamId> {
    match id {
        b"$" => Ok(stream.facts().last_id),
        b"+" => Ok(stream.last_id()?.and_then(StreamId::previous).unwrap_or(StreamId::MAX)),
        b">" => Err(refuse(
            "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
             <consumer> option.",
        )
        .into()),
        _ => Ok(ids::id(id, 0)?),
    }
}

impl Read for XRead {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let mut replies = Vec::new();
        for (key, stream, range) in self.found(view)? {
            let mut entries = Vec::new();
            stream.for_each(range, |id, fields| {
                entries.push(ids::entry(id, Some(fields)));
                ControlFlow::Continue(())
            })?;
            replies.push((Reply::Bulk(key.clone()), Reply::Array(entries)));
        }
        Ok(reply(replies))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let found = self.found(view)?;
        if found.is_empty() {
            let _ = out.reply(&Reply::NullArray);
            return Ok(());
        }
        out.by_key(found.len());
        for (key, stream, range) in found {
            let _ = out.key(key);
            out.array((range.end - range.start) as usize);
            stream.for_each(range, |id, fields| out.reply(&ids::entry(id, Some(fields))))?;
            if !out.is_wanted() {
                break;
            }
        }
        Ok(())
    }
}

impl Block for XRead {
    fn wait(self) -> Option<Wait> {
        self.0.wait(Want::Entry)
    }
}

/// TALUS.POSITION key id: for a client of XREAD that waits.
pub(super) struct Position {
    key: Bytes,
    id: Bytes,
}

impl Parse for Position {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, id: args.bytes()? })
    }
}

impl Read for Position {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let stream = view.stream(&self.key)?;
        let after = after(&stream, &self.id)?;
        let lasting = if self.id == "$" { after.to_string().into() } else { self.id.clone() };
        let has_more = stream.last_id()?.is_some_and(|last| last > after);
        Ok(Reply::Array(vec![Reply::Bulk(lasting), Reply::count(has_more)]))
    }
}
