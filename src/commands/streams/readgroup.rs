//! XREADGROUP.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Consumer, Fields, Group, Millis, StreamId, StreamMut, Txn, View};

use super::deferred::Deferred;
use super::progress::Progress;
use super::read::{Options, reply};
use super::{groups, ids};
use crate::errors::refuse;
use crate::{Args, Block, Parse, Result, Wait, Want, Write};

/// XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK]
/// STREAMS key [key ...] id [id ...]
pub(super) struct XReadGroup {
    group: Bytes,
    consumer: Bytes,
    options: Options,
}

/// What a consumer wants to read.
enum Wanted {
    /// `>`: what nobody in the group has got yet.
    New,
    /// What it has got itself after an id, and not acknowledged.
    Own(StreamId),
}

impl Parse for XReadGroup {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut options = Options::parse(args, true)?;
        let names = options.group.take();
        let (group, consumer) =
            names.ok_or_else(|| refuse("ERR Missing GROUP option for XREADGROUP"))?;
        Ok(Self { group, consumer, options })
    }
}

impl XReadGroup {
    /// What to read of one of the streams.
    fn wanted(&self, view: &View<'_>, key: &Bytes, id: &[u8]) -> Result<Wanted> {
        if view.stream(key)?.group(&self.group)?.is_none() {
            let place = " in XREADGROUP with GROUP option";
            return Err(groups::missing(key, &self.group, place).into());
        }
        match id {
            b">" => Ok(Wanted::New),
            b"$" => Err(refuse(
                "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the \
                 history of this consumer by specifying a proper ID, or use the > ID to get new \
                 messages. The $ ID would just return an empty result set.",
            )
            .into()),
            _ => Ok(Wanted::Own(ids::id(id, 0)?)),
        }
    }

    /// What one of the streams has for the consumer; `None` if nothing is new.
    fn read(&self, txn: &mut Txn<'_>, key: &Bytes, wanted: &Wanted) -> Result<Option<Reply>> {
        let (now, deferred) = (txn.now(), Deferred::new(txn));
        // The stream before may have got a consumer, which has a name.
        txn.begin_event("");
        let mut stream = txn.stream(key)?;
        let mut group = groups::find(&stream.read(), key, &self.group)?;
        let mut consumer = groups::asking(&mut stream, &group, &self.consumer, now)?;
        let entries = match wanted {
            Wanted::New => {
                let mut entries = self.claim(&mut stream, &mut group, &mut consumer, &deferred)?;
                let count = self.count() - entries.len() as u64;
                if count > 0 {
                    entries.extend(self.read_new(&mut stream, &mut group, &mut consumer, count)?);
                }
                Some(entries).filter(|entries| !entries.is_empty())
            }
            Wanted::Own(after) => {
                Some(self.read_own(&mut stream, &group, &consumer, *after, deferred)?)
            }
        };
        stream.put_consumer(&group, &consumer)?;
        Ok(entries.map(Reply::Array))
    }

    /// Takes over the entries that CLAIM asks for, longest idle first. They stay pending even with NOACK.
    fn claim(
        &self,
        stream: &mut StreamMut<'_, '_>,
        group: &mut Group,
        consumer: &mut Consumer,
        deferred: &Deferred,
    ) -> Result<Vec<Reply>> {
        let (now, mut entries) = (consumer.seen, Vec::new());
        let Some(min_idle) = self.options.min_idle else { return Ok(entries) };
        stream.ensure_idle_index(group)?;
        let Some(until) = now.checked_sub(min_idle) else { return Ok(entries) };
        let idle = stream.read().longest_idle(group, until, self.count())?;
        for pending in idle {
            let (id, deliveries) = (pending.id, pending.deliveries);
            stream.put_pending(group, consumer, id, (now, deferred.incremented(deliveries)))?;
            entries.push(self.entry(
                id,
                stream.read().get(id)?,
                now - pending.delivered,
                deliveries,
            ));
            consumer.active = Some(now);
        }
        Ok(entries)
    }

    /// With CLAIM, an entry also has its idle time and the number of its earlier deliveries.
    fn entry(&self, id: StreamId, fields: Option<Fields>, idle: Millis, deliveries: u64) -> Reply {
        let mut entry = ids::entry(id, fields);
        if let (Some(_), Reply::Array(parts)) = (self.options.min_idle, &mut entry) {
            parts.extend([idle, deliveries].map(|number| Reply::Integer(number.cast_signed())));
        }
        entry
    }

    fn read_new(
        &self,
        stream: &mut StreamMut<'_, '_>,
        group: &mut Group,
        consumer: &mut Consumer,
        count: u64,
    ) -> Result<Vec<Reply>> {
        let new = Self::undelivered(stream, group, count)?;
        let progress = Progress::of(&stream.read())?;
        let ids: Vec<StreamId> = new.iter().map(|(id, _)| *id).collect();
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        ids.iter().for_each(|id| progress.advance(group, *id));
        stream.put_group(group)?;
        if !self.options.is_acknowledged {
            stream.deliver(group, consumer, &ids, consumer.seen)?;
            consumer.active = Some(consumer.seen);
        }
        Ok(new.into_iter().map(|(id, fields)| self.entry(id, Some(fields), 0, 0)).collect())
    }

    /// The entries after the last one that the group has got.
    fn undelivered(
        stream: &StreamMut<'_, '_>,
        group: &Group,
        count: u64,
    ) -> Result<Vec<(StreamId, Fields)>> {
        let (stream, mut new) = (stream.read(), Vec::new());
        let Some(next) = group.last_id.next() else { return Ok(new) };
        let from = stream.before(next)?;
        stream.for_each(from..from.saturating_add(count), |id, fields| {
            new.push((id, fields));
            ControlFlow::Continue(())
        })?;
        Ok(new)
    }

    fn read_own(
        &self,
        stream: &mut StreamMut<'_, '_>,
        group: &Group,
        consumer: &Consumer,
        after: StreamId,
        mut deferred: Deferred,
    ) -> Result<Vec<Reply>> {
        let Some(next) = after.next() else { return Ok(Vec::new()) };
        let own = stream.read().pending(group, Some(consumer), next, self.count())?;
        let mut entries = Vec::with_capacity(own.len());
        for pending in own {
            let fields = stream.read().get(pending.id)?;
            if fields.is_some() {
                let delivery = (consumer.seen, deferred.incremented(pending.deliveries));
                deferred.set(stream, (group, consumer), pending.id, Some(delivery))?;
            }
            entries.push(ids::entry(pending.id, fields));
        }
        deferred.flush(stream, (group, consumer))?;
        Ok(entries)
    }

    fn count(&self) -> u64 {
        if self.options.count == 0 { u64::MAX } else { self.options.count }
    }
}

impl Write for XReadGroup {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let streams = &self.options.streams;
        // Nobody gets anything if one of them is wrong.
        let view = txn.view();
        let wanted = streams.iter().map(|(key, id)| self.wanted(&view, key, id));
        let wanted = wanted.collect::<Result<Vec<_>>>()?;
        drop(view);
        let mut found = Vec::new();
        for ((key, _), wanted) in streams.iter().zip(&wanted) {
            let entries = self.read(txn, key, wanted)?;
            found.extend(entries.map(|entries| (Reply::Bulk(key.clone()), entries)));
        }
        Ok(reply(found))
    }
}

impl Block for XReadGroup {
    fn wait(self) -> Option<Wait> {
        self.options.wait(Want::Delivery(self.group))
    }
}
