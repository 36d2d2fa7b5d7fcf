//! The effects of commands of streams that go by the time, or by how a server packs entries.

use bytes::Bytes;
use resp::Reply;
use storage::{Group, Stream, StreamId};

use super::add::XAdd;
use super::delex::{DELETED, Delete, NOT_FOUND};
use super::read::Options;
use super::references::{Policy, first_unreferenced};
use super::trim::XTrim;
use super::{groups, ids};
use crate::effects::{Done, Effects};
use crate::export::Requests;
use crate::{Args, Parse, Result};

/// XADD: with the id that it has given.
pub fn added(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let Reply::Bulk(id) = done.reply else { return Ok(()) };
    let XAdd { fields, trim, .. } = XAdd::parse(&mut arguments(done))?;
    // A duplicate has only been counted.
    if !done.has_event("xadd") {
        return Ok(());
    }
    let fields = fields.iter().map(|word| &word[..]);
    out.add(&Vec::from_iter([&b"XADD"[..], done.key(), id].into_iter().chain(fields)));
    let trim = trim.filter(|_| done.has_event("xtrim"));
    trim.map_or(Ok(()), |trim| exact_trim(done, trim.policy, out))
}

/// XTRIM
pub fn trimmed(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    exact_trim(done, XTrim::parse(&mut arguments(done))?.trim.policy, out)
}

/// A trim that leaves the same entries, however a server divides them into nodes.
fn exact_trim(done: &Done<'_>, policy: Policy, out: &mut Effects) -> Result<()> {
    let (key, length) = (done.key(), done.last().size.to_string());
    match policy {
        Policy::KeepRef => out.add(&[b"XTRIM", key, b"MAXLEN", length.as_bytes()]),
        Policy::DelRef => out.add(&[b"XTRIM", key, b"MAXLEN", length.as_bytes(), b"DELREF"]),
        Policy::Acked => match first_unreferenced(&done.view.stream(key)?)? {
            Some(id) => out.add(&[b"XTRIM", key, b"MINID", id.to_string().as_bytes(), b"ACKED"]),
            None => out.add(&[b"XTRIM", key, b"MAXLEN", b"0", b"ACKED"]),
        },
    }
    Ok(())
}

/// XDELEX and XACKDEL: as XACK and XDEL, which every Redis version has.
pub fn deleted(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let Delete { group, options, .. } = Delete::parse(&mut arguments(done))?;
    let (options, Reply::Array(results)) = (options?, done.reply) else { return Ok(()) };
    let (mut acked, mut removed) = (Vec::<&[u8]>::new(), Vec::<&[u8]>::new());
    for (id, result) in options.ids.iter().zip(results) {
        if group.is_none() || *result != Reply::Integer(NOT_FOUND) {
            acked.push(id);
        }
        if *result == Reply::Integer(DELETED) {
            removed.push(id);
        }
    }
    let key = &done.key()[..];
    let names: Vec<Bytes> = match options.policy {
        Policy::DelRef => done.view.stream(key)?.groups()?.into_iter().map(|it| it.name).collect(),
        Policy::KeepRef | Policy::Acked => group.into_iter().collect(),
    };
    let bytes: usize = acked.iter().map(|id| id.len() + size_of::<&[u8]>()).sum();
    for name in &names {
        done.view.steps().reserve(bytes as u64)?;
        out.add(&[&[&b"XACK"[..], key, &name[..]][..], &acked[..]].concat());
    }
    if done.has_event("xdel") {
        out.add(&[&[&b"XDEL"[..], key][..], &removed[..]].concat());
    }
    Ok(())
}

/// XREADGROUP
pub fn read(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let Some((group, consumer)) = Options::parse(&mut arguments(done), true)?.group else {
        return Ok(());
    };
    let streams = if let Reply::ByKey(streams) = done.reply { &streams[..] } else { &[] };
    let own =
        streams.iter().filter(|(key, _)| matches!(key, Reply::Bulk(key) if key == done.key()));
    let delivered: Vec<_> = own.flat_map(|(_, entries)| ids_in(entries)).collect();
    let group = GroupEffects::begin(done, &group, &consumer, out)?;
    group.delivered(&delivered, out)?;
    if !delivered.is_empty() {
        group.position(out);
    }
    Ok(())
}

/// XCLAIM
pub fn claimed(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let request = done.args.request();
    let group = GroupEffects::begin(done, &request[2], &request[3], out)?;
    group.delivered(&ids_in(done.reply), out)?;
    for id in request[5..].iter().map_while(|word| ids::id(word, 0).ok()) {
        if !group.stream.contains(id)? {
            group.dropped(id, out);
        }
    }
    if request[5..].iter().any(|word| word.eq_ignore_ascii_case(b"LASTID")) {
        group.position(out);
    }
    Ok(())
}

/// XAUTOCLAIM
pub fn claimed_any(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let request = done.args.request();
    let group = GroupEffects::begin(done, &request[2], &request[3], out)?;
    if let Reply::Array(parts) = done.reply
        && let [_, claimed, deleted] = &parts[..]
    {
        group.delivered(&ids_in(claimed), out)?;
        ids_in(deleted).into_iter().for_each(|id| group.dropped(id, out));
    }
    Ok(())
}

fn arguments<'a>(done: &Done<'a>) -> Args<'a> {
    Args::new(done.args.command(), done.args.request())
}

/// Those of an array of ids, or of entries.
fn ids_in(reply: &Reply) -> Vec<StreamId> {
    let Reply::Array(all) = reply else { return Vec::new() };
    let id = |one: &Reply| match if let Reply::Array(entry) = one { entry.first()? } else { one } {
        Reply::Bulk(id) => ids::id(id, 0).ok(),
        _ => None,
    };
    all.iter().filter_map(id).collect()
}

/// A group for one of whose consumers something was done. When that was last seen is no effect.
struct GroupEffects<'a> {
    key: &'a Bytes,
    stream: Stream<'a>,
    group: Group,
}

impl<'a> GroupEffects<'a> {
    /// Tells of the consumer, if it is new.
    fn begin(
        done: &'a Done<'_>,
        group: &Bytes,
        consumer: &Bytes,
        out: &mut Effects,
    ) -> Result<Self> {
        let (key, stream) = (done.key(), done.view.stream(done.key())?);
        if done.has_event("xgroup-createconsumer") {
            out.add(&[b"XGROUP", b"CREATECONSUMER", key, group, consumer]);
        }
        Ok(Self { key, group: groups::find(&stream, key, group)?, stream })
    }

    /// Who has these entries now, if anybody. Redis would forget one that was deleted.
    fn delivered(&self, ids: &[StreamId], out: &mut Effects) -> Result<()> {
        for id in ids {
            if let Some(pending) = self.stream.pending_entry(&self.group, *id)?
                && !pending.is_released
                && self.stream.contains(*id)?
            {
                let rest = format!(
                    "0 {id} TIME {} RETRYCOUNT {} FORCE JUSTID",
                    pending.delivered, pending.deliveries
                );
                let named = [&b"XCLAIM"[..], self.key, &self.group.name, &pending.consumer];
                out.add(&Vec::from_iter(
                    named.into_iter().chain(rest.split(' ').map(str::as_bytes)),
                ));
            }
        }
        Ok(())
    }

    fn dropped(&self, id: StreamId, out: &mut Effects) {
        out.add(&[b"XACK", self.key, &self.group.name, id.to_string().as_bytes()]);
    }

    fn position(&self, out: &mut Effects) {
        let Group { name, last_id, entries_read, .. } = &self.group;
        let (id, read) =
            (last_id.to_string(), entries_read.map_or(-1, u64::cast_signed).to_string());
        out.add(&[
            b"XGROUP",
            b"SETID",
            self.key,
            name,
            id.as_bytes(),
            b"ENTRIESREAD",
            read.as_bytes(),
        ]);
    }
}
