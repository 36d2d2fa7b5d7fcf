//! The plan that works for any command: each shard that it writes runs it with copies of the other shards' keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use resp::Reply;

use super::internal::{EXCERPT, Need, WITH};
use super::{Call, Cluster, Failure, Key, Part, Round, word};
use crate::cluster::tag_of;

/// The first round, which reads the copies.
pub(super) fn plan(cluster: &dyn Cluster, call: Call) -> Round {
    let written = call.keys.iter().filter(|key| !key.flags.is_read());
    let mut runners = BTreeSet::from_iter(written.map(|key| key.shard));
    if runners.is_empty() {
        runners.insert(call.keys[0].shard);
    }
    let mut needs = BTreeMap::<u16, BTreeMap<(u32, Bytes), Need>>::new();
    for key in call.keys.iter().filter(|key| runners.iter().any(|shard| *shard != key.shard)) {
        let entry = needs.entry(key.shard).or_default().entry((key.db, key.name.clone()));
        entry.and_modify(|repeated| *repeated = Need::Whole).or_insert_with(|| need(&call, key));
    }
    let (limit, nonce) = (cluster.copy_bytes_max(), cluster.random());
    let (mut parts, mut names) = (Vec::new(), Vec::new());
    for (shard, needs) in needs {
        let mut args = vec![EXCERPT.into(), word(limit)];
        for ((_, name), need) in &needs {
            args.extend([name.clone(), need.encode()]);
            names.push(name.clone());
        }
        parts.push(Part { shard, args, keys: needs.into_keys().collect(), writes: false });
    }
    Round::before(parts, move |replies| {
        let copies = collect(names, replies, limit)?;
        let parts = Vec::from_iter(runners.iter().map(|it| part(&call, *it, &copies, nonce)));
        Ok(if parts.len() == 1 { Round::plain(parts) } else { Round::before(parts, unanimous) })
    })
}

/// How much of a key another shard needs in order to reach the same reply, and the same changes to its own keys.
fn need(call: &Call, key: &Key) -> Need {
    match (call.command.name, key.at) {
        ("lmove" | "blmove", 1) if call.request[3].eq_ignore_ascii_case(b"LEFT") => Need::First,
        ("lmove" | "blmove" | "rpoplpush" | "brpoplpush", 1) => Need::Last,
        ("smove", 1) => Need::Member(call.request[3].clone()),
        ("lmove" | "blmove" | "rpoplpush" | "brpoplpush" | "smove" | "rename" | "renamenx", 2) => {
            Need::Type
        }
        _ => Need::Whole,
    }
}

/// The excerpts of the first round, by key.
fn collect(
    names: Vec<Bytes>,
    replies: Vec<Reply>,
    limit: u64,
) -> Result<BTreeMap<Bytes, Bytes>, Failure> {
    let mut excerpts = Vec::new();
    for reply in replies {
        match reply {
            Reply::Array(found) => excerpts.extend(found.into_iter().filter_map(|it| match it {
                Reply::Bulk(excerpt) => Some(excerpt),
                _ => None,
            })),
            Reply::Null => return Err(Failure::TooLarge(limit)),
            _ => return Err(Failure::Inconsistent),
        }
    }
    if excerpts.len() != names.len() {
        return Err(Failure::Inconsistent);
    }
    if excerpts.iter().map(Bytes::len).sum::<usize>() as u64 > limit {
        return Err(Failure::TooLarge(limit));
    }
    Ok(names.into_iter().zip(excerpts).collect())
}

/// The command for one shard, with temporary names in that shard's first slot in place of the foreign keys.
fn part(call: &Call, shard: u16, copies: &BTreeMap<Bytes, Bytes>, nonce: u128) -> Part {
    let prefix = format!("{{{}}}{nonce:032x}", String::from_utf8_lossy(&tag_of(shard)));
    let (mut whole, mut names) = (call.whole(shard), BTreeMap::<&Bytes, Bytes>::new());
    for key in call.keys.iter().filter(|key| key.shard != shard) {
        let name = names.entry(&key.name).or_insert_with(|| format!("{prefix}{}", key.at).into());
        whole.args[key.at] = name.clone();
    }
    let mut args = vec![WITH.into(), word(names.len())];
    args.extend(names.into_iter().flat_map(|(key, name)| [name, copies[key].clone()]));
    args.append(&mut whole.args);
    Part { args, ..whole }
}

/// Ensures that no shard commits its half of a command that failed in another.
fn unanimous(mut replies: Vec<Reply>) -> Result<Round, Failure> {
    let reply = replies.pop().filter(|reply| replies.iter().all(|other| other == reply));
    reply.map(Round::done).ok_or(Failure::Inconsistent)
}
