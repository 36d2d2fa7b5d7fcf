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
use super::references::{Policy, is_referenced, read_by_all};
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
    pub policy: Policy,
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
    policy: Option<Policy>,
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
            return Ok(Policy::read(&mut self.policy, args));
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
        let Self { threshold, is_rough, limit, policy } = self;
        let policy = policy.unwrap_or_default();
        let wrong = match (threshold, limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if must_be => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !is_rough => "LIMIT cannot be used without the special ~ option",
            _ => return Ok(threshold.map(|threshold| Trim { threshold, is_rough, limit, policy })),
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
        let count = match self.policy {
            Policy::KeepRef if self.is_rough => self.whole(surplus, now.len(), gone, node),
            // The last node may be trimmed in part, but all of it must fit within the limit.
            Policy::DelRef => surplus.min(self.whole(now.len(), now.len(), gone, node)),
            Policy::KeepRef | Policy::Acked => surplus,
        };
        drop(now);
        match self.policy {
            Policy::Acked if count > 0 => return self.remove_acked(stream, surplus, gone, node),
            Policy::DelRef if count > 0 => remove_references(stream, count, node)?,
            _ => {}
        }
        stream.trim(count)?;
        Ok(count)
    }

    /// How many of the surplus entries one request may remove.
    fn limited(&self, surplus: u64, node: u64) -> u64 {
        let limit = self.limit.unwrap_or(NODES_AT_ONCE * node);
        if self.is_rough && limit > 0 { surplus.min(limit) } else { surplus }
    }

    /// Removes surplus entries that no group refers to, skipping the others.
    fn remove_acked(
        &self,
        stream: &mut StreamMut<'_, '_>,
        surplus: u64,
        gone: u64,
        node: u64,
    ) -> Result<u64> {
        let (groups, facts) = (stream.read().groups()?, stream.read().facts());
        let is_by_length = matches!(self.threshold, Threshold::Length(_));
        let read = read_by_all(&stream.read(), &groups)?;
        let end = if is_by_length { read } else { read.min(surplus) };
        let (len, mut seen, mut removed) = (stream.read().len(), 0_u64, 0_u64);
        while seen < end && removed < surplus {
            let size = (node - (gone % node + seen) % node).min(len - seen);
            if self.limited(removed + size, node) < removed + size {
                break;
            }
            let ids = stream.read().ids(seen - removed..end.min(seen + size) - removed)?;
            let mut acked = Vec::new();
            for id in ids {
                if removed + (acked.len() as u64) < surplus
                    && !is_referenced(&stream.read(), &groups, id)?
                {
                    acked.push(id);
                }
            }
            // As in Redis, the search ends with the first node that is larger than the remaining surplus.
            seen = if is_by_length && size > surplus - removed { end } else { seen + size };
            removed += stream.remove_all(&acked)?;
        }
        if removed > 0 {
            // Trimming does not count toward the greatest deleted ID.
            stream.set_facts(facts);
        }
        Ok(removed)
    }

    /// How many of the entries that are too many are whole nodes, of `len` there are after `gone` others.
    fn whole(&self, surplus: u64, len: u64, gone: u64, node: u64) -> u64 {
        let most = self.limited(surplus, node);
        if most == len {
            // The last node is whole, however short it is.
            return len;
        }
        let begun = gone % node;
        ((begun + most) / node * node).saturating_sub(begun)
    }
}

/// Removes the first `count` entries from all pending entries lists, a node at a time.
fn remove_references(stream: &mut StreamMut<'_, '_>, count: u64, node: u64) -> Result<()> {
    let groups = stream.read().groups()?;
    for from in (0..count).step_by(node as usize) {
        let ids = stream.read().ids(from..count.min(from + node))?;
        groups.iter().try_for_each(|group| stream.remove_all_pending(group, &ids).map(drop))?;
    }
    Ok(())
}

/// XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]
pub(super) struct XTrim {
    key: Bytes,
    pub trim: Trim,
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
            let (threshold, policy) = (Threshold::Length(0), Policy::KeepRef);
            let trim = Trim { threshold, is_rough: true, limit, policy };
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
