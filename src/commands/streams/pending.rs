//! XPENDING: what a group has yet to acknowledge.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter, number};
use storage::{Consumer, Group, Millis, Pending, Stream, StreamId, View};

use super::{groups, ids};
use crate::{Args, Parse, Read, Result};

/// So many entries are looked at in one go, at most.
const AT_ONCE: u64 = 1000;

/// XPENDING key group [[IDLE min-idle-time] start end count [consumer]]
pub(super) struct XPending {
    key: Bytes,
    group: Bytes,
    /// Without it, a summary.
    part: Option<Part>,
}

/// Which of the entries are to be answered.
struct Part {
    min_idle: Millis,
    first: StreamId,
    last: StreamId,
    count: u64,
    consumer: Option<Bytes>,
}

impl Parse for XPending {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, group) = (args.bytes()?, args.bytes()?);
        let part = match args.rest() {
            [] => None,
            // Redis overlooks words behind the consumer.
            words if (3..=6).contains(&words.len()) => Some(Part::parse(words)?),
            _ => return Err(ReplyError::Syntax),
        };
        Ok(Self { key, group, part })
    }
}

impl Part {
    fn parse(words: &[Bytes]) -> Result<Self, ReplyError> {
        let integer = |word: &Bytes| {
            let integer = number::parse_i64(word).ok_or(ReplyError::NotAnInteger);
            integer.map(|integer| u64::try_from(integer).unwrap_or(0))
        };
        let (min_idle, words) = match words {
            [idle, time, rest @ ..] if idle.eq_ignore_ascii_case(b"IDLE") => (integer(time)?, rest),
            _ => (0, words),
        };
        let [first, last, count, rest @ ..] = words else { return Err(ReplyError::Syntax) };
        let count = integer(count)?;
        let (first, last) = (ids::first(first)?, ids::last(last)?);
        Ok(Self { min_idle, first, last, count, consumer: rest.first().cloned() })
    }

    /// Calls `f` with what is answered for each of them, until it breaks.
    fn for_each(
        &self,
        stream: &Stream<'_>,
        group: &Group,
        now: Millis,
        mut f: impl FnMut(Reply) -> ControlFlow<()>,
    ) -> Result<()> {
        let consumer = self.consumer.as_ref().map(|name| stream.consumer(group, name));
        let consumer = consumer.transpose()?;
        if self.count == 0 || consumer == Some(None) {
            return Ok(());
        }
        // Nobody knows how many have to be looked at for one that was idle for so long.
        let likely = if self.min_idle > 0 { u64::MAX } else { self.count };
        let mut left = self.count;
        each(stream, group, consumer.flatten().as_ref(), (self.first, likely), |pending| {
            let idle = now.saturating_sub(pending.delivered);
            if pending.id > self.last {
                return ControlFlow::Break(());
            }
            if idle < self.min_idle && !pending.is_released {
                return ControlFlow::Continue(());
            }
            f(described(pending, idle))?;
            go_on(&mut left)
        })
    }
}

/// Counts one of those that are wanted yet, and breaks after the last one.
pub(super) fn go_on(left: &mut u64) -> ControlFlow<()> {
    *left -= 1;
    if *left > 0 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}

/// Calls `f` with what a group has yet to acknowledge, or one of its consumers, from an id on, until it breaks;
/// which it is likely to do after so many.
pub(super) fn each(
    stream: &Stream<'_>,
    group: &Group,
    consumer: Option<&Consumer>,
    (from, likely): (StreamId, u64),
    mut f: impl FnMut(Pending) -> ControlFlow<()>,
) -> Result<()> {
    let mut next = Some(from);
    while let Some(from) = next {
        let some = stream.pending(group, consumer, from, likely.min(AT_ONCE))?;
        next = some.last().and_then(|last| last.id.next());
        if some.into_iter().try_for_each(&mut f).is_break() {
            break;
        }
    }
    Ok(())
}

fn described(pending: Pending, idle: Millis) -> Reply {
    let Pending { id, consumer, deliveries, is_released, .. } = pending;
    let idle = if is_released { Reply::Integer(-1) } else { Reply::count(idle) };
    let deliveries = Reply::Integer(deliveries.cast_signed());
    Reply::Array(vec![ids::reply(id), Reply::Bulk(consumer), idle, deliveries])
}

impl Read for XPending {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let stream = view.stream(&self.key)?;
        let group = groups::find(&stream, &self.key, &self.group)?;
        let Some(part) = &self.part else { return summary(&stream, &group) };
        let mut replies = Vec::new();
        part.for_each(&stream, &group, view.clock(), |reply| {
            replies.push(reply);
            ControlFlow::Continue(())
        })?;
        Ok(Reply::Array(replies))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let (stream, now) = (view.stream(&self.key)?, view.clock());
        let group = groups::find(&stream, &self.key, &self.group)?;
        let Some(part) = &self.part else {
            let _ = out.reply(&summary(&stream, &group)?);
            return Ok(());
        };
        out.array_of(|out| part.for_each(&stream, &group, now, |reply| out.reply(&reply)))
    }
}

fn summary(stream: &Stream<'_>, group: &Group) -> Result<Reply> {
    let Some((first, last)) = stream.pending_ends(group)? else {
        let nothing = vec![Reply::Integer(0), Reply::Null, Reply::Null, Reply::NullArray];
        return Ok(Reply::Array(nothing));
    };
    let count = Reply::count(stream.pending_count(group, None)?);
    let mut consumers = Vec::new();
    for consumer in stream.consumers(group)? {
        let count = stream.pending_count(group, Some(&consumer))?;
        if count > 0 {
            let pair = vec![Reply::Bulk(consumer.name), Reply::bulk(count.to_string())];
            consumers.push(Reply::Array(pair));
        }
    }
    Ok(Reply::Array(vec![count, ids::reply(first), ids::reply(last), Reply::Array(consumers)]))
}
