//! XINFO: what is known of a stream, its groups and their consumers.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::{Consumer, Group, Millis, Pending, Stream, StreamId, View};

use super::progress::Progress;
use super::{groups, ids, pending};
use crate::{Args, COMPATIBILITY_LEVEL, Parse, Read, Result};

/// How many entries and pending ones FULL shows unless told otherwise.
const COUNT: u64 = 10;

/// The stream, which must be there.
fn stream<'v>(view: &'v View<'_>, key: &[u8]) -> Result<Stream<'v>> {
    let stream = view.stream(key)?;
    if stream.exists() { Ok(stream) } else { Err(ReplyError::NoSuchKey.into()) }
}

/// What is told, by its name.
type Fact = (&'static str, Reply);

/// Gives a map of these facts, and of so many more that are to follow.
fn give_map(facts: &[Fact], more: usize, out: &mut ReplyWriter<'_>) {
    out.map(facts.len() + more);
    for (name, value) in facts {
        let _ = out.bulk(name.as_bytes());
        let _ = out.reply(value);
    }
}

fn number(number: u64) -> Reply {
    Reply::Integer(number.cast_signed())
}

fn number_or_null(number: Option<i64>) -> Reply {
    number.map_or(Reply::Null, Reply::Integer)
}

/// XINFO CONSUMERS key group
pub(super) struct Consumers {
    key: Bytes,
    group: Bytes,
}

impl Parse for Consumers {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, group: args.bytes()? })
    }
}

impl Read for Consumers {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let stream = stream(view, &self.key)?;
        let group = stream.group(&self.group)?;
        let group = group.ok_or_else(|| groups::missing_in(&self.key, &self.group))?;
        let consumers = stream.consumers(&group)?.into_iter();
        let described = consumers.map(|it| consumer(&stream, &group, it, view.clock()));
        Ok(Reply::Array(described.collect::<Result<_>>()?))
    }
}

fn consumer(stream: &Stream<'_>, group: &Group, it: Consumer, now: Millis) -> Result<Reply> {
    let pending = stream.pending_count(group, Some(&it))?;
    let inactive = it.active.map_or(-1, |active| now.saturating_sub(active).cast_signed());
    Ok(Reply::named([
        ("name", Reply::Bulk(it.name)),
        ("pending", number(pending)),
        ("idle", number(now.saturating_sub(it.seen))),
        ("inactive", Reply::Integer(inactive)),
    ]))
}

/// XINFO GROUPS key
pub(super) struct Groups {
    key: Bytes,
}

impl Parse for Groups {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Groups {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let stream = stream(view, &self.key)?;
        let progress = Progress::of(&stream)?;
        let groups = stream.groups()?.into_iter().map(|group| {
            Ok(Reply::named([
                ("name", Reply::Bulk(group.name.clone())),
                ("consumers", number(stream.consumer_count(&group)?)),
                ("pending", number(stream.pending_count(&group, None)?)),
                ("last-delivered-id", ids::reply(group.last_id)),
                ("entries-read", number_or_null(group.entries_read.map(u64::cast_signed))),
                ("lag", number_or_null(progress.lag(&group, view.level()))),
            ]))
        });
        Ok(Reply::Array(groups.collect::<Result<_>>()?))
    }
}

/// XINFO STREAM key [FULL [COUNT count]]
pub(super) struct About {
    key: Bytes,
    /// How many entries are shown in full, 0 for all. Redis looks at the key before.
    full: Result<Option<u64>, ReplyError>,
}

impl Parse for About {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let full = args.rest_by(|args| {
            if args.is_empty() {
                return Ok(None);
            }
            let is_full = args.keyword("FULL");
            let count = match is_full && args.len() == 2 && args.keyword("COUNT") {
                true => args.integer()?.try_into().unwrap_or(COUNT),
                false => COUNT,
            };
            args.at_most(0)?;
            Ok(Some(count))
        });
        Ok(Self { key, full })
    }
}

impl Read for About {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let stream = stream(view, &self.key)?;
        let mut about = facts(&stream, view)?;
        match self.full.clone()? {
            None => {
                about.push(("groups", number(stream.group_count()?)));
                about.push(("first-entry", entry(&stream, stream.first_id()?)?));
                about.push(("last-entry", entry(&stream, stream.last_id()?)?));
            }
            Some(count) => {
                let full = Full::new(stream, count, view.level())?;
                about.push(("entries", full.entries()?));
                about.push(("groups", full.groups()?));
            }
        }
        Ok(Reply::named(about))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let stream = stream(view, &self.key)?;
        let Some(count) = self.full.clone()? else {
            let _ = out.reply(&self.read(view)?);
            return Ok(());
        };
        let facts = facts(&stream, view)?;
        let full = Full::new(stream, count, view.level())?;
        give_map(&facts, 2, out);
        full.give_entries(out)?;
        full.give_groups(out)
    }
}

/// What Redis tells of every stream. Its radix tree has a key for each node of entries, which is as many here as
/// there would be at least.
fn facts(stream: &Stream<'_>, view: &View<'_>) -> Result<Vec<Fact>> {
    let (facts, keys) = (stream.facts(), stream.len().div_ceil(view.limits().stream_node()));
    let mut all = vec![
        ("length", number(stream.len())),
        ("radix-tree-keys", number(keys)),
        ("radix-tree-nodes", number(keys + 1)),
        ("last-generated-id", ids::reply(facts.last_id)),
        ("max-deleted-entry-id", ids::reply(facts.max_deleted_id)),
        ("entries-added", number(facts.added)),
        ("recorded-first-entry-id", ids::reply(stream.first_id()?.unwrap_or_default())),
    ];
    // Only a stream that uses idempotency has these fields, so clients that expect a fixed reply keep working.
    if view.level() >= COMPATIBILITY_LEVEL
        && let Some(state) = stream.idempotency()?
    {
        let horizon = state.horizon(view.clock());
        all.extend([
            ("idmp-duration", number(state.duration)),
            ("idmp-maxsize", number(state.capacity)),
            ("pids-tracked", Reply::count(stream.producers(horizon)?.len())),
            ("iids-tracked", number(stream.iid_count(horizon)?)),
            ("iids-added", number(state.added)),
            ("iids-duplicates", number(state.duplicates)),
        ]);
    }
    Ok(all)
}

fn entry(stream: &Stream<'_>, id: Option<StreamId>) -> Result<Reply> {
    let Some(id) = id else { return Ok(Reply::Null) };
    Ok(ids::entry(id, stream.get(id)?))
}

/// What FULL tells, which may be too long to be held: so there are two ways to tell it.
struct Full<'v> {
    stream: Stream<'v>,
    progress: Progress,
    count: u64,
    level: u32,
}

impl<'v> Full<'v> {
    fn new(stream: Stream<'v>, count: u64, level: u32) -> Result<Self> {
        let count = if count == 0 { u64::MAX } else { count };
        Ok(Self { progress: Progress::of(&stream)?, stream, count, level })
    }
}

impl Full<'_> {
    fn entries(&self) -> Result<Reply> {
        let mut entries = Vec::new();
        self.stream.for_each(0..self.count, |id, fields| {
            entries.push(ids::entry(id, Some(fields)));
            ControlFlow::Continue(())
        })?;
        Ok(Reply::Array(entries))
    }

    fn give_entries(&self, out: &mut ReplyWriter<'_>) -> Result<()> {
        let _ = out.bulk(b"entries");
        out.array(self.count.min(self.stream.len()) as usize);
        let give = |id, fields| out.reply(&ids::entry(id, Some(fields)));
        Ok(self.stream.for_each(0..self.count, give)?)
    }

    fn groups(&self) -> Result<Reply> {
        let groups = self.stream.groups()?;
        Ok(Reply::Array(groups.iter().map(|group| self.group(group)).collect::<Result<_>>()?))
    }

    fn give_groups(&self, out: &mut ReplyWriter<'_>) -> Result<()> {
        let _ = out.bulk(b"groups");
        let groups = self.stream.groups()?;
        out.array(groups.len());
        for group in &groups {
            if !out.is_wanted() {
                break;
            }
            self.give_group(group, out)?;
        }
        Ok(())
    }

    /// What is told of a group before what it has yet to acknowledge, and its consumers.
    fn about_group(&self, group: &Group) -> Result<Vec<Fact>> {
        let mut facts = vec![
            ("name", Reply::Bulk(group.name.clone())),
            ("last-delivered-id", ids::reply(group.last_id)),
            ("entries-read", number_or_null(group.entries_read.map(u64::cast_signed))),
            ("lag", number_or_null(self.progress.lag(group, self.level))),
            ("pel-count", number(self.stream.pending_count(group, None)?)),
        ];
        if group.is_indexed() {
            facts.push(("nacked-count", number(self.stream.released_count(group)?)));
        }
        Ok(facts)
    }

    fn group(&self, group: &Group) -> Result<Reply> {
        let consumers = self.stream.consumers(group)?;
        let consumers =
            consumers.iter().map(|it| self.consumer(group, it)).collect::<Result<_>>()?;
        let more =
            [("pending", self.pending(group, None)?), ("consumers", Reply::Array(consumers))];
        Ok(Reply::named(self.about_group(group)?.into_iter().chain(more)))
    }

    fn give_group(&self, group: &Group, out: &mut ReplyWriter<'_>) -> Result<()> {
        give_map(&self.about_group(group)?, 2, out);
        self.give_pending(group, None, out)?;
        let _ = out.bulk(b"consumers");
        let consumers = self.stream.consumers(group)?;
        out.array(consumers.len());
        for consumer in &consumers {
            if !out.is_wanted() {
                break;
            }
            give_map(&self.about_consumer(group, consumer)?, 1, out);
            self.give_pending(group, Some(consumer), out)?;
        }
        Ok(())
    }

    /// What is told of a consumer before what it has yet to acknowledge.
    fn about_consumer(&self, group: &Group, it: &Consumer) -> Result<[Fact; 4]> {
        Ok([
            ("name", Reply::Bulk(it.name.clone())),
            ("seen-time", number(it.seen)),
            ("active-time", number_or_null(Some(it.active.map_or(-1, u64::cast_signed)))),
            ("pel-count", number(self.stream.pending_count(group, Some(it))?)),
        ])
    }

    fn consumer(&self, group: &Group, it: &Consumer) -> Result<Reply> {
        let pending = ("pending", self.pending(group, Some(it))?);
        Ok(Reply::named(self.about_consumer(group, it)?.into_iter().chain([pending])))
    }

    fn pending(&self, group: &Group, consumer: Option<&Consumer>) -> Result<Reply> {
        let mut pending = Vec::new();
        self.each_pending(group, consumer, |reply| {
            pending.push(reply);
            ControlFlow::Continue(())
        })?;
        Ok(Reply::Array(pending))
    }

    fn give_pending(
        &self,
        group: &Group,
        consumer: Option<&Consumer>,
        out: &mut ReplyWriter<'_>,
    ) -> Result<()> {
        let _ = out.bulk(b"pending");
        out.array(self.stream.pending_count(group, consumer)?.min(self.count) as usize);
        self.each_pending(group, consumer, |reply| out.reply(&reply))
    }

    /// Calls `f` with what a group has yet to acknowledge, with the names of its consumers; or with what one of
    /// them has.
    fn each_pending(
        &self,
        group: &Group,
        consumer: Option<&Consumer>,
        mut f: impl FnMut(Reply) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut left = self.count;
        pending::each(&self.stream, group, consumer, (StreamId::MIN, self.count), |it| {
            f(described(it, consumer.is_none()))?;
            pending::go_on(&mut left)
        })
    }
}

fn described(pending: Pending, has_name: bool) -> Reply {
    let Pending { id, consumer, delivered, deliveries, .. } = pending;
    let name = Some(Reply::Bulk(consumer)).filter(|_| has_name);
    let facts = [Some(ids::reply(id)), name, Some(number(delivered)), Some(number(deliveries))];
    Reply::Array(facts.into_iter().flatten().collect())
}
