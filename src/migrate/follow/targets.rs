//! The data shards that one stream writes to. An unsharded cluster has none, so the system shard takes every request.
//!
//! A batch goes to its shards first, and only then does the progress record advance. After an interruption, some shards
//! are therefore ahead of the record. Each shard keeps a [`Mark`] for the stream, which changes atomically with its
//! data, and is not sent again what its mark covers.
//!
//! Invariants
//! * Every step replaces the mark by compare-and-set. A new connection does so first, which fences delayed steps.
//! * A stream resumes only if every shard has at least the recorded steps, and beyond them only commands of the
//!   recorded history. A restore or recovery can break this.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use resp::{Reply, Request};
use serde::{Deserialize, Serialize};
use storage::Millis;

use super::scope::Scope;
use super::session::{Session, rejection};
use crate::commands::shown;
use crate::{Progress, Stream, about, invalid};
use talus_commands::Reach;
use talus_commands::follow::{ShardState, ShardStep};

/// Requests with their databases, by the first slot of their shard.
pub type Routed = BTreeMap<u16, Vec<(u32, Request)>>;

/// How much of a stream one shard has applied.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Mark {
    /// Random, so that no two marks are equal.
    token: u64,
    /// The number of steps that the shard has applied.
    steps: u64,
    /// The number of the last step that was part of a copy or a flush.
    rewritten: u64,
    /// The replication ID and offset that the last step reached, unless it was such a step.
    position: Option<(String, u64)>,
}

impl Mark {
    fn parse(row: &[u8]) -> io::Result<Self> {
        if row.is_empty() { Ok(Self::default()) } else { Ok(serde_json::from_slice(row)?) }
    }

    fn next(&self, position: Option<(String, u64)>) -> Self {
        let steps = self.steps + 1;
        let rewritten = if position.is_some() { self.rewritten } else { steps };
        Self { token: rand::random(), steps, rewritten, position }
    }

    fn offset(&self) -> u64 {
        self.position.as_ref().map_or(0, |(_, offset)| *offset)
    }

    /// Whether the shard's data matches a record that counts `recorded` steps, or a later point of its history.
    fn continues(&self, recorded: u64, replication_id: Option<&String>) -> bool {
        let is_same_history = self.position.as_ref().map(|(id, _)| id) == replication_id;
        self.steps == recorded
            || (self.steps > recorded && self.rewritten <= recorded && is_same_history)
    }
}

struct Target {
    slots: Range<u16>,
    mark: Mark,
    /// The mark as the shard stores it.
    row: Bytes,
}

pub struct Targets<'t> {
    session: &'t Session<'t>,
    stream: usize,
    shards: BTreeMap<u16, Target>,
    /// The latest time at which any of the logs is frozen.
    pub log_time: Millis,
}

impl<'t> Targets<'t> {
    /// Takes over the stream in every shard that has some of its slots.
    pub fn claim(session: &'t Session<'t>, scope: &Scope<'_>) -> io::Result<Self> {
        let (stream, log_time) = (scope.index, session.node.log_time);
        let mut targets = Self { session, stream, shards: BTreeMap::new(), log_time };
        let all = session.plan.shards.iter();
        let ranges = Vec::from_iter(all.filter(|it| !scope.ranges_in(it).is_empty()).cloned());
        let mut claims = Vec::new();
        for (slots, state) in ranges.iter().zip(session.inspect(stream, &ranges)?) {
            check_joined(session.id, slots.start, &state)?;
            let row = state.mark(stream);
            let mark = Mark::parse(&row)?;
            claims.push((slots.start, Mark { token: rand::random(), ..mark.clone() }, Vec::new()));
            targets.log_time = targets.log_time.max(state.log_time);
            targets.shards.insert(slots.start, Target { slots: slots.clone(), mark, row });
        }
        targets.commit(claims, |_| {})?;
        Ok(targets)
    }

    /// The slots of each shard.
    pub fn ranges(&self) -> Vec<Range<u16>> {
        self.shards.values().map(|target| target.slots.clone()).collect()
    }

    /// The value for [`Stream::shard_steps`].
    pub fn steps(&self) -> Vec<(u16, u64)> {
        self.shards.iter().map(|(first, target)| (*first, target.mark.steps)).collect()
    }

    /// Whether the stream can continue from its recorded offset.
    pub fn can_resume(&self, stream: &Stream) -> bool {
        let id = stream.replication_id.as_ref();
        stream.shard_steps.iter().all(|(first, steps)| {
            self.shards.get(first).is_some_and(|target| target.mark.continues(*steps, id))
        })
    }

    /// The highest offset that any shard has applied.
    pub fn highest_offset(&self) -> u64 {
        self.shards.values().map(|target| target.mark.offset()).max().unwrap_or(0)
    }

    /// Removes the requests for data shards from a unit that ends at `offset`. Returns those that are not applied yet.
    pub fn route(
        &self,
        requests: &mut Vec<(u32, Request)>,
        offset: Option<u64>,
    ) -> io::Result<Routed> {
        let mut routed = Routed::new();
        let Some(&lowest) = self.shards.keys().next() else { return Ok(routed) };
        for (db, request) in std::mem::take(requests) {
            let command = talus_commands::find(&request).map_err(invalid)?;
            match command.reach() {
                Reach::Common | Reach::Own | Reach::Unsplit => requests.push((db, request)),
                Reach::All(_) => {
                    for first in self.shards.keys() {
                        routed.entry(*first).or_default().push((db, request.clone()));
                    }
                    requests.push((db, request));
                }
                Reach::Keys | Reach::EachKey(..) | Reach::Cursor => {
                    let slot = command.slots_of(&request).next().unwrap_or(lowest);
                    let shard = self.shards.range(..=slot).next_back().filter(|(_, target)| {
                        command.slots_of(&request).all(|slot| target.slots.contains(&slot))
                    });
                    let (first, _) = shard.ok_or_else(|| {
                        invalid(format!("`{}` has keys in several shards", shown(&request)))
                    })?;
                    routed.entry(*first).or_default().push((db, request));
                }
            }
        }
        routed.retain(|first, _| offset.is_none_or(|it| it > self.shards[first].mark.offset()));
        Ok(routed)
    }

    /// Applies units in all their shards concurrently. After a failure, the units hold only the rejected requests.
    pub fn send(
        &mut self,
        units: &mut [&mut Routed],
        position: Option<&(String, u64)>,
    ) -> io::Result<()> {
        let mut batch = Routed::new();
        for (first, requests) in units.iter().flat_map(|unit| unit.iter()) {
            batch.entry(*first).or_default().extend_from_slice(requests);
        }
        let steps = Vec::from_iter(batch.into_iter().map(|(first, requests)| {
            (first, self.shards[&first].mark.next(position.cloned()), requests)
        }));
        self.commit(steps, |first| units.iter_mut().for_each(|unit| _ = unit.remove(&first)))
    }

    /// Calls `applied` for each shard that accepts its step, and returns the first rejection.
    fn commit(&mut self, steps: Vec<Step>, mut applied: impl FnMut(u16)) -> io::Result<()> {
        let (id, stream) = (self.session.id, self.stream);
        let (mut asked, mut updated) = (Vec::new(), Vec::new());
        for (first, mark, requests) in steps {
            let (old, row) = (&self.shards[&first], Bytes::from(serde_json::to_vec(&mark)?));
            let expected = old.row.clone();
            let step = ShardStep::Apply { id, stream, expected, mark: row.clone(), requests };
            asked.push((first, step.into_request()));
            updated.push(Target { slots: old.slots.clone(), mark, row });
        }
        let mut outcome = Ok(());
        for (target, reply) in updated.into_iter().zip(self.session.ask_shards(stream, asked)?) {
            let first = target.slots.start;
            if let Reply::Error(error) = reply {
                outcome = outcome.and(Err(about(format!("shard {first}"))(rejection(&error))));
            } else {
                self.shards.insert(first, target);
                applied(first);
            }
        }
        outcome
    }
}

/// A shard, its next mark, and the requests that lead to it.
type Step = (u16, Mark, Vec<(u32, Request)>);

fn check_joined(id: u64, first: u16, state: &ShardState) -> io::Result<()> {
    if state.migration == Some(id) { Ok(()) } else { Err(out_of_step(first)) }
}

fn out_of_step(first: u16) -> io::Error {
    invalid(format!(
        "shard {first} does not match the migration's progress, as after a restore or recovery; \
         abort the migration and start again"
    ))
}

/// Fails if a data shard lacks anything that `progress` counts as applied. `state` must be the newer of the two.
pub fn check_shard(progress: &Progress, first: u16, state: &ShardState) -> io::Result<()> {
    check_joined(progress.id, first, state)?;
    for (index, stream) in progress.streams().enumerate() {
        if let Some((_, steps)) = stream.shard_steps.iter().find(|(shard, _)| *shard == first)
            && Mark::parse(&state.mark(index))?.steps < *steps
        {
            return Err(out_of_step(first));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_may_be_ahead_of_the_record_only_by_commands_of_its_history() {
        let at = |id: &str, offset: u64| Some((id.to_owned(), offset));
        let copied = Mark::default().next(None);
        let recorded = copied.next(at("a", 10));
        let history = "a".to_owned();
        let continues = |mark: &Mark| mark.continues(recorded.steps, Some(&history));
        assert!(continues(&recorded) && continues(&recorded.next(at("a", 20))));
        assert!(!continues(&copied), "rolled back");
        assert!(!continues(&recorded.next(at("b", 20))), "after a failover");
        assert!(!continues(&recorded.next(None).next(at("a", 30))), "after a flush");
        assert_eq!((recorded.offset(), recorded.next(None).offset()), (10, 0));
    }
}
