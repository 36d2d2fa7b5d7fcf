//! XTRIM, and how XADD trims.
//!
//! Redis packs entries into nodes, and behind `~` removes whole ones only. A node here is as many entries as Redis
//! has in one at most (`stream-node-max-entries`), counted from the first one that was ever added. So a stream
//! that is trimmed with every XADD loses some entries now and then instead of one each time, and Redis and Talus
//! leave the same where entries are small.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{StreamId, StreamMut, Txn};

use super::ids;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// So many nodes go at a time, unless LIMIT says something else.
const NODES_AT_ONCE: u64 = 100;

/// What is to go from the beginning of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Trim {
    threshold: Threshold,
    /// Only whole nodes.
    is_rough: bool,
    /// Not more entries than that; 0 is any number.
    limit: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Threshold {
    /// So many entries stay.
    Length(u64),
    /// Entries from this id on stay.
    Id(StreamId),
}

/// Options while they are read.
#[derive(Default)]
pub(super) struct Options {
    threshold: Option<Threshold>,
    is_rough: bool,
    limit: Option<u64>,
}

impl Options {
    /// Reads the next option. `false` if it is none of these.
    pub fn read(&mut self, args: &mut Args<'_>) -> Result<bool, ReplyError> {
        if args.keyword_with_value("MAXLEN") {
            self.begin(args)?;
            self.threshold = Some(Threshold::Length(not_negative(args, "MAXLEN")?));
        } else if args.keyword_with_value("MINID") {
            self.begin(args)?;
            self.threshold = Some(Threshold::Id(ids::id(args.next()?, 0)?));
        } else if args.keyword_with_value("LIMIT") {
            self.limit = Some(not_negative(args, "LIMIT")?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn begin(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        if self.threshold.is_some() {
            return Err(refuse(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        self.is_rough = args.keyword_with_value("~");
        if !self.is_rough {
            args.keyword_with_value("=");
        }
        Ok(())
    }

    /// What the options come to, if there is a threshold; without one nothing is trimmed, unless it `must_be`.
    pub fn finish(self, must_be: bool) -> Result<Option<Trim>, ReplyError> {
        let Self { threshold, is_rough, limit } = self;
        let wrong = match (threshold, limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if must_be => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !is_rough => "LIMIT cannot be used without the special ~ option",
            _ => return Ok(threshold.map(|threshold| Trim { threshold, is_rough, limit })),
        };
        Err(refuse(format!("ERR syntax error, {wrong}")))
    }
}

fn not_negative(args: &mut Args<'_>, option: &str) -> Result<u64, ReplyError> {
    let refusal = || refuse(format!("ERR The {option} argument must be >= 0."));
    u64::try_from(args.integer()?).map_err(|_| refusal())
}

impl Trim {
    /// Trims a stream whose nodes have so many entries, and returns how many are gone.
    pub fn apply(&self, stream: &mut StreamMut<'_, '_>, node: u64) -> Result<u64> {
        let now = stream.read();
        let surplus = match self.threshold {
            Threshold::Length(len) => now.len().saturating_sub(len),
            Threshold::Id(id) => now.before(id)?,
        };
        let gone = now.facts().added.saturating_sub(now.len());
        let count =
            if self.is_rough { self.whole(surplus, now.len(), gone, node) } else { surplus };
        drop(now);
        stream.trim(count)?;
        Ok(count)
    }

    /// How many of the entries that are too many are whole nodes, of `len` there are after `gone` others.
    fn whole(&self, surplus: u64, len: u64, gone: u64, node: u64) -> u64 {
        let limit = self.limit.unwrap_or(NODES_AT_ONCE * node);
        let most = if limit == 0 { surplus } else { surplus.min(limit) };
        if most == len {
            // The last node is whole, however short it is.
            return len;
        }
        let begun = gone % node;
        ((begun + most) / node * node).saturating_sub(begun)
    }
}

/// XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count]
pub(super) struct XTrim {
    key: Bytes,
    trim: Trim,
}

impl Parse for XTrim {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut options) = (args.bytes()?, Options::default());
        while options.read(args)? {}
        args.finish()?;
        Ok(Self { key, trim: options.finish(true)?.ok_or(ReplyError::Syntax)? })
    }
}

impl Write for XTrim {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let node = txn.limits().stream_node();
        Ok(Reply::count(self.trim.apply(&mut txn.stream(&self.key)?, node)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_nodes_go() {
        let gone = |surplus, len, gone, limit| {
            let trim = Trim { threshold: Threshold::Length(0), is_rough: true, limit };
            trim.whole(surplus, len, gone, 100)
        };
        assert_eq!(gone(99, 1000, 0, None), 0);
        assert_eq!(gone(199, 1000, 0, None), 100);
        assert_eq!(gone(199, 1000, 50, None), 150);
        assert_eq!(gone(49, 1000, 50, None), 0);
        assert_eq!(gone(102, 102, 0, None), 102, "the last node is whole");
        assert_eq!(gone(102, 102, 0, Some(101)), 100);
        assert_eq!(gone(100_000, 200_000, 0, None), 10_000);
        assert_eq!(gone(100_000, 200_000, 0, Some(0)), 100_000);
    }
}
