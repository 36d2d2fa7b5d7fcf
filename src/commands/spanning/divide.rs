//! Plans for commands that treat each key separately, so that no value has to leave its shard.

use std::collections::BTreeMap;

use bytes::Bytes;
use resp::Reply;

use super::{Call, Failure, Part, Round, first_error, internal, word};
use crate::key_specs::Find;
use crate::{Command, Merge, Reach};

/// Indexes into [`Call::keys`], in order. All of the keys are in one shard.
type Group = Vec<usize>;

/// The first round of a valid request, unless its command cannot be divided.
pub(super) fn plan(call: &Call) -> Option<Round> {
    Some(match (call.command.name, call.command.reach()) {
        (_, Reach::EachKey(_, merge)) => each_shard(call, merge),
        ("json.mget", _) => each_shard(call, Merge::Join),
        ("xread", _) => each_stream(call),
        ("xreadgroup", _) => after_trial(call, by_key(call), each_stream(call)),
        ("json.mset", _) => after_trial(call, by_key(call), each_shard(call, Merge::Same)),
        ("msetnx" | "msetex", _) => {
            after_trial(call, by_shard(call), each_shard(call, Merge::Same))
        }
        _ if pops_first(call.command) => first_existing(call),
        _ => return None,
    })
}

/// Whether a command uses only the first of its keys that exists.
fn pops_first(command: &Command) -> bool {
    matches!(
        command.name,
        "blpop" | "brpop" | "lmpop" | "blmpop" | "bzpopmin" | "bzpopmax" | "zmpop" | "bzmpop"
    )
}

/// For a valid pop from several keys, the same pop from the first key. Any reply but null also answers the original.
pub fn first_key_only(command: &Command, request: &[Bytes]) -> Option<Vec<Bytes>> {
    let mut positions = command.keys.positions(request);
    let (first, _) = positions.next().filter(|_| pops_first(command))?;
    Some(select(command, request, first, 1 + positions.count(), &[0]))
}

/// A request with only the `chosen` ones of its `count` keys, which start at the position `first`.
fn select(
    command: &Command,
    request: &[Bytes],
    first: usize,
    count: usize,
    chosen: &[usize],
) -> Vec<Bytes> {
    let find = command.keys.0[0].find;
    let (step, mut args) = (find.step(), request[..first].to_vec());
    let (keys, rest) = request[first..].split_at(count * step);
    if matches!(find, Find::Counted | Find::CountedPairs) {
        args[first - 1] = word(chosen.len());
    }
    args.extend(chosen.iter().flat_map(|index| &keys[index * step..][..step]).cloned());
    match find {
        Find::FirstHalf => args.extend(chosen.iter().map(|index| rest[*index].clone())),
        _ => args.extend_from_slice(rest),
    }
    args
}

fn by_key(call: &Call) -> Vec<Group> {
    (0..call.keys.len()).map(|index| vec![index]).collect()
}

fn by_shard(call: &Call) -> Vec<Group> {
    let mut groups = BTreeMap::<u16, Group>::new();
    for (index, key) in call.keys.iter().enumerate() {
        groups.entry(key.shard).or_default().push(index);
    }
    groups.into_values().collect()
}

/// The request, restricted to each group.
fn parts(call: &Call, groups: &[Group]) -> Vec<Part> {
    let Call { command, request, keys } = call;
    let part = |group: &Group| Part {
        shard: keys[group[0]].shard,
        args: select(command, request, keys[0].at, keys.len(), group),
        keys: group.iter().map(|index| (keys[*index].db, keys[*index].name.clone())).collect(),
        writes: command.is_write(),
    };
    groups.iter().map(part).collect()
}

fn each_shard(call: &Call, merge: Merge) -> Round {
    let groups = by_shard(call);
    Round::last(parts(call, &groups), move |replies| {
        match first_error(&replies).unwrap_or_else(|| merge.of(replies, 0)) {
            Reply::Array(values) => {
                let ordered = BTreeMap::from_iter(groups.into_iter().flatten().zip(values));
                Reply::Array(ordered.into_values().collect())
            }
            reply => reply,
        }
    })
}

fn each_stream(call: &Call) -> Round {
    Round::last(parts(call, &by_key(call)), |replies| {
        let mut found = Vec::new();
        for reply in replies {
            match reply {
                Reply::ByKey(streams) => found.extend(streams),
                Reply::Error(error) => return Reply::Error(error),
                _ => {}
            }
        }
        if found.is_empty() { Reply::NullArray } else { Reply::ByKey(found) }
    })
}

/// A key of the wrong type also exists, so the pop reports it.
fn first_existing(call: &Call) -> Round {
    let pops = parts(call, &by_key(call));
    let probe = |pop: &Part| Part {
        shard: pop.shard,
        args: vec!["EXISTS".into(), pop.keys[0].1.clone()],
        keys: pop.keys.clone(),
        writes: false,
    };
    Round::before(pops.iter().map(probe).collect(), move |replies| {
        Ok(match pops.into_iter().zip(replies).find(|(_, it)| *it != Reply::Integer(0)) {
            Some((pop, _)) => Round::plain(vec![pop]),
            None => Round::done(Reply::NullArray),
        })
    })
}

/// Runs `write` only if a dry run succeeds for all groups. Otherwise the first group that fails gives the reply.
fn after_trial(call: &Call, groups: Vec<Group>, write: Round) -> Round {
    let mut trials = BTreeMap::<u16, Part>::new();
    for (number, Part { shard, args, keys, .. }) in parts(call, &groups).into_iter().enumerate() {
        let new = || Part { shard, args: vec![internal::TRY.into()], keys: vec![], writes: false };
        let trial = trials.entry(shard).or_insert_with(new);
        trial.args.extend([word(number), word(args.len())]);
        trial.args.extend(args);
        trial.keys.extend(keys);
    }
    Round::before(trials.into_values().collect(), move |replies| {
        let mut failures = BTreeMap::new();
        for reply in replies.into_iter().filter(|it| *it != Reply::Null) {
            let Reply::Array(pair) = reply else { return Err(Failure::Inconsistent) };
            let Ok([Reply::Integer(number), reply]) = <[Reply; 2]>::try_from(pair) else {
                return Err(Failure::Inconsistent);
            };
            failures.insert(number, reply);
        }
        Ok(failures.into_values().next().map_or(write, Round::done))
    })
}
