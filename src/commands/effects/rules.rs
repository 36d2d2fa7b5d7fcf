//! In which words the changes of each command are told. One that is not named here is told by the new values of its keys.

use std::sync::LazyLock;

use bytes::Bytes;
use resp::Reply;
use storage::Kind;

use super::{Done, Effects};
use crate::export::{Requests, rebuild, set_field_deadline};
use crate::keys::dump_libraries;
use crate::streams::effects as streams;
use crate::{Command, Result, names, scripting};
use Rule::{EachKey, Once};

/// Finds the effects of a write.
pub type Words = fn(&Done<'_>, &mut Effects) -> Result<()>;

/// When it is asked.
#[derive(Clone, Copy)]
pub enum Rule {
    /// For each key that has changed, and is still there.
    EachKey(Words),
    /// Once, whatever has changed.
    Once(Words),
}

/// Names of commands, and their rule.
const RULES: &[(&str, Rule)] = &[
    ("append setrange setbit bitfield pfadd", EachKey(request)),
    ("lpush rpush lpushx rpushx linsert lrem lset ltrim", EachKey(request)),
    ("hset hmset hdel sadd srem", EachKey(request)),
    ("zadd zincrby zrem zremrangebyrank zremrangebyscore zremrangebylex geoadd", EachKey(request)),
    ("xack xdel xsetid xgroup|create xgroup|destroy xgroup|setid", EachKey(request)),
    ("xgroup|createconsumer xgroup|delconsumer", EachKey(request)),
    ("bf.add bf.madd bf.insert bf.reserve bf.loadchunk", EachKey(request)),
    ("cms.incrby cms.initbydim cms.initbyprob", EachKey(request)),
    ("cf.add cf.addnx cf.insert cf.insertnx cf.del cf.reserve cf.loadchunk", EachKey(request)),
    ("topk.add topk.incrby topk.reserve", EachKey(request)),
    ("tdigest.add tdigest.create tdigest.reset", EachKey(request)),
    ("expire pexpire expireat pexpireat persist getex", EachKey(deadline)),
    ("lpop rpop lmpop blpop brpop blmpop", EachKey(popped)),
    ("zpopmin zpopmax zmpop bzpopmin bzpopmax bzmpop", EachKey(popped)),
    ("lmove rpoplpush blmove brpoplpush", EachKey(element_moved)),
    ("smove", EachKey(member_moved)),
    ("spop", EachKey(members_popped)),
    ("hsetnx hincrby hincrbyfloat", EachKey(|done, out| field(done, &done.args.request()[2], out))),
    ("hexpire hpexpire hexpireat hpexpireat hpersist hgetex hgetdel", EachKey(fields::<1>)),
    ("increx", EachKey(incremented)),
    ("hsetex", EachKey(fields::<2>)),
    ("xadd", EachKey(streams::added)),
    ("xdelex xackdel", EachKey(streams::deleted)),
    ("xnack xcfgset", EachKey(request)),
    // A replica without idempotent IDs would reject the whole transaction, including its new entries.
    ("xidmprecord talus.xidmprecord", EachKey(|_, _| Ok(()))),
    ("xtrim", EachKey(streams::trimmed)),
    ("xreadgroup", EachKey(streams::read)),
    ("xclaim", EachKey(streams::claimed)),
    ("xautoclaim", EachKey(streams::claimed_any)),
    // All that it does is to remove what has expired.
    ("talus.sweep", EachKey(|_, _| Ok(()))),
    ("rename renamenx", Once(renamed)),
    ("flushall flushdb swapdb", Once(of_databases)),
    ("function|load function|delete function|flush", Once(request)),
    ("function|restore", Once(libraries)),
    ("talus.ping", Once(ping)),
];

/// The rule of a command.
pub fn of(command: &Command) -> Rule {
    static BY_ID: LazyLock<Vec<Rule>> = LazyLock::new(|| names().map(named).collect());
    BY_ID[command.id]
}

/// The rule for one shard's part of a cross-shard command, which can name only that shard's keys.
pub fn of_part(command: &Command) -> Rule {
    match of(command) {
        Once(_) => EachKey(value),
        rule => rule,
    }
}

fn named(name: &str) -> Rule {
    let row = RULES.iter().find(|(names, _)| names.split(' ').any(|known| known == name));
    row.map_or(EachKey(value), |(_, rule)| *rule)
}

/// The key as it is now.
fn value(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let Some(header) = done.view.header(done.key())? else { return Ok(()) };
    if header.kind != Kind::String || done.before() != Some(Kind::String) {
        out.remove(done.key(), done.before());
    }
    rebuild(done.view, done.key(), &header, out)
}

/// The new value, under the event of the increment instead of the TTL change that follows it.
fn incremented(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let change = &done.changes[0].1;
    value(done, out.about(change.db, change.after, change.event))
}

/// The request itself, which Redis knows and carries out alike.
fn request(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let command = done.args.command();
    let name = command.name.to_ascii_uppercase();
    let arguments = done.args.request()[command.words()..].iter().map(|word| &word[..]);
    out.add(&Vec::from_iter(name.split('|').map(str::as_bytes).chain(arguments)));
    Ok(())
}

fn deadline(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    match done.view.header(done.key())?.and_then(|header| header.deadline) {
        Some(deadline) => out.add(&[b"PEXPIREAT", done.key(), deadline.to_string().as_bytes()]),
        None => out.add(&[b"PERSIST", done.key()]),
    }
    Ok(())
}

/// The events of pops and pushes have the names of their plainest commands.
fn verb(event: &str) -> Vec<u8> {
    event.to_ascii_uppercase().into_bytes()
}

fn popped(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let change = done.last();
    let count = change.size_before - change.size;
    out.add(&[&verb(change.event), done.key(), count.to_string().as_bytes()]);
    Ok(())
}

/// Within one list the push comes first, so that it never lacks elements.
fn element_moved(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    for (key, change) in done.changes {
        match done.reply {
            Reply::Bulk(element) if change.event.ends_with("push") => {
                out.add(&[&verb(change.event), key, element])
            }
            _ => out.add(&[&verb(change.event), key]),
        }
    }
    Ok(())
}

fn member_moved(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    out.add(&[&verb(done.last().event), done.key(), &done.args.request()[3]]);
    Ok(())
}

fn members_popped(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let popped = match done.reply {
        Reply::Array(members) | Reply::Set(members) => &members[..],
        member => std::slice::from_ref(member),
    };
    let mut words: Vec<&[u8]> = vec![b"SREM", done.key()];
    for member in popped {
        if let Reply::Bulk(member) = member {
            words.push(member);
        }
    }
    if words.len() > 2 {
        out.add(&words);
    }
    Ok(())
}

/// Those behind `FIELDS numfields`, each of which has so many words.
fn fields<const WORDS: usize>(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let is_option = |word: &&Bytes| !word.eq_ignore_ascii_case(b"FIELDS");
    let mut words = done.args.request()[2..].iter().skip_while(is_option).skip(1);
    let count = words.next().and_then(|count| resp::number::parse_u64(count)).unwrap_or(0);
    words.step_by(WORDS).take(count as usize).try_for_each(|name| field(done, name, out))
}

/// A field as it is now.
fn field(done: &Done<'_>, name: &[u8], out: &mut Effects) -> Result<()> {
    let (key, hash) = (done.key(), done.view.hash(done.key())?);
    match hash.get(name)? {
        Some(value) => {
            out.add(&[b"HSET", key, name, &value]);
            set_field_deadline(key, name, hash.deadline(name)?, out);
        }
        None => out.add(&[b"HDEL", key, name]),
    }
    Ok(())
}

/// Not by the value, since RENAME takes no longer for a large one.
fn renamed(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    if let [(from, _), (to, target)] = done.changes {
        out.about(target.db, target.after, target.event).remove(to, target.before);
        out.add(&[b"RENAME", from, to]);
    }
    Ok(())
}

fn of_databases(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    request(done, out.about(done.view.db(), None, done.args.command().name))
}

/// All that there are now: the payload that was given may be of a version which a replica refuses.
fn libraries(done: &Done<'_>, out: &mut Effects) -> Result<()> {
    let payload = dump_libraries(&scripting::library_sources(done.view)?);
    out.add(&[b"FUNCTION", b"RESTORE", &payload, b"FLUSH"]);
    Ok(())
}

fn ping(_: &Done<'_>, out: &mut Effects) -> Result<()> {
    out.add(&[b"PING"]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::RULES;
    use crate::lookup_path;

    #[test]
    fn rules_are_those_of_writes() {
        for name in RULES.iter().flat_map(|(names, _)| names.split(' ')) {
            assert!(lookup_path(name.as_bytes()).is_some_and(|row| row.is_write()), "{name}");
        }
    }
}
