//! Chooses ends for the shards' logs at which every cross-shard transaction can be completed or discarded.
//!
//! A transaction message names the entries of other shards that it depends on. Each shard ends before its first message
//! with a missing dependency. That can remove the dependencies of other messages, so the search repeats until nothing changes.
//!
//! The backup itself needs no check, because it has no prepared transaction.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use proto::log::v1::Entry;
use raft::{Mutant, ShardId};

use super::archive::{Segment, decode};
use super::course::Course;
use super::plan::{Base, Goal};
use super::{REQUESTS_MAX, Repository, Result};
use talus_replication::keyspace::split;
use talus_replication::transaction::Message;

/// The number of blocks into which a log is divided.
const BLOCKS_MAX: usize = 64;

/// The entries to replay in all shards, including those that split off after the backup.
#[derive(Debug)]
pub(super) struct Cut {
    pub courses: BTreeMap<ShardId, Course>,
    pub shortened: Vec<Shortened>,
    /// Whether any message depends on another shard.
    pub has_dependencies: bool,
}

/// A shard that stops before the recovery target, so that no transaction is restored in part.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shortened {
    pub first_slot: u16,
    /// The number of omitted log entries, and the log time of the first.
    pub entries: u64,
    pub time_ms: u64,
    /// The first slot of the shard that lacks a dependency of that entry.
    pub needed_slot: u16,
}

/// The entry at `index` requires the log of `shard` up to `needed`.
#[derive(Clone, Copy)]
struct Dependency {
    index: u64,
    time_ms: u64,
    shard: ShardId,
    needed: u64,
}

/// Consecutive segments. The dependencies of a whole archive may not fit in memory, so a block keeps only the highest one
/// on each shard, and is read again if that one is missing.
struct Block {
    segments: Vec<Segment>,
    highest: BTreeMap<ShardId, u64>,
    /// In log order, once the block has been read again.
    dependencies: Option<Vec<Dependency>>,
    /// The slot and log index of each split, which may have been void.
    splits: Vec<(u16, u64)>,
}

struct Log {
    /// The way to the recovery target.
    course: Course,
    /// None if the backup has the shard.
    parent: Option<ShardId>,
    blocks: Vec<Block>,
    /// The first missing dependency that has been found.
    stop: Option<Dependency>,
}

/// The last entry of each shard that is replayed completely.
type Ends = BTreeMap<ShardId, u64>;

impl Repository {
    /// Shortens the courses of all parts of a backup, and adds those of their descendants.
    pub(super) async fn cut(&self, base: &Base, goal: Goal, roots: Vec<Course>) -> Result<Cut> {
        let mut logs = self.read_logs(base, goal, roots).await?;
        let mut has_changed = !Mutant::RestoreIgnoresDependencies.is_on();
        while std::mem::take(&mut has_changed) {
            let ends = ends_of(&logs);
            for log in logs.values_mut() {
                if let Some(missing) = self.first_missing(log, &ends).await? {
                    (log.stop, has_changed) = (Some(missing), true);
                }
            }
        }
        let has_dependencies =
            logs.values().flat_map(|log| &log.blocks).any(|block| !block.highest.is_empty());
        let ends = ends_of(&logs);
        logs.retain(|shard, _| ends.contains_key(shard));
        let shortened = logs.values().filter_map(Log::shortened).collect();
        let courses = logs.into_iter().map(|(shard, log)| (shard, log.course.up_to(log.last())));
        Ok(Cut { courses: courses.collect(), shortened, has_dependencies })
    }

    async fn read_logs(
        &self,
        base: &Base,
        goal: Goal,
        roots: Vec<Course>,
    ) -> Result<BTreeMap<ShardId, Log>> {
        let mut unread = BTreeMap::from_iter(roots.into_iter().map(|it| (it.shard, (it, None))));
        let mut logs = BTreeMap::new();
        while let Some((shard, (course, parent))) = unread.pop_first() {
            // The shards are visited in slot order, so the next one bounds this one's range.
            let (mut bound, mut blocks) = (unread.keys().next().copied(), Vec::new());
            let size = course.segments.len().div_ceil(BLOCKS_MAX).max(REQUESTS_MAX);
            for segments in course.segments.chunks(size) {
                let block = self.read_block(&course, segments.to_vec()).await?;
                for (slot, index) in block.splits.clone() {
                    let child = ShardId::from_slot(slot);
                    let is_within = shard < child && bound.is_none_or(|bound| child < bound);
                    if is_within && self.starts_after(child, index).await? {
                        let course = self.course(base, child, index, goal).await?;
                        unread.insert(child, (course, Some(shard)));
                        bound = Some(child);
                    }
                }
                blocks.push(Block { dependencies: None, ..block });
            }
            logs.insert(shard, Log { course, parent, blocks, stop: None });
        }
        Ok(logs)
    }

    /// Whether a child's archive continues the split at `index`. If not, that split was void, or the child has nothing
    /// to replay.
    async fn starts_after(&self, child: ShardId, index: u64) -> Result<bool> {
        let segments = self.archive(child).segments().await?;
        Ok(segments.first().is_some_and(|segment| segment.first <= index + 1))
    }

    async fn read_block(&self, course: &Course, segments: Vec<Segment>) -> Result<Block> {
        let (archive, mut highest) = (self.archive(course.shard), BTreeMap::<ShardId, u64>::new());
        let read = stream::iter(segments.clone()).map(|segment| archive.entries(segment));
        let (mut read, mut dependencies, mut splits) =
            (read.buffered(REQUESTS_MAX), vec![], vec![]);
        while let Some(mut entries) = read.try_next().await? {
            entries.retain(|entry| (course.after + 1..=course.index).contains(&entry.index));
            for mut committed in entries {
                let index = committed.index;
                if index == course.index && course.last.is_some() {
                    committed.command = course.last.clone();
                }
                splits.extend(split::slot_in(&committed).map(|slot| (slot, index)));
                let entry = decode(&committed);
                for position in messages_in(&entry).flat_map(|message| message.after) {
                    let (shard, needed) = (ShardId(position.shard), position.index);
                    if highest.get(&shard).is_none_or(|known| *known < needed) {
                        highest.insert(shard, needed);
                        dependencies.push(Dependency {
                            index,
                            time_ms: entry.now_ms,
                            shard,
                            needed,
                        });
                    }
                }
            }
        }
        Ok(Block { segments, highest, dependencies: Some(dependencies), splits })
    }

    /// The first missing dependency among the entries that a shard still replays.
    async fn first_missing(&self, log: &mut Log, ends: &Ends) -> Result<Option<Dependency>> {
        let is_missing =
            |shard: ShardId, needed: u64| ends.get(&shard).map_or(0, |it| *it) < needed;
        let found = log.blocks.iter().position(|block| {
            block.highest.iter().any(|(shard, needed)| is_missing(*shard, *needed))
        });
        let Some(at) = found else { return Ok(None) };
        log.blocks.truncate(at + 1);
        if log.blocks[at].dependencies.is_none() {
            let segments = log.blocks[at].segments.clone();
            log.blocks[at] = self.read_block(&log.course, segments).await?;
        }
        let mut all = log.blocks[at].dependencies.iter().flatten().copied();
        Ok(all.find(|it| it.index <= log.last() && is_missing(it.shard, it.needed)))
    }
}

impl Log {
    fn last(&self) -> u64 {
        self.stop.map_or(self.course.index, |stop| stop.index - 1)
    }

    fn shortened(&self) -> Option<Shortened> {
        let stop = self.stop?;
        Some(Shortened {
            first_slot: self.course.shard.first_slot().unwrap_or(0),
            entries: self.course.index - self.last(),
            time_ms: stop.time_ms,
            needed_slot: stop.shard.first_slot().unwrap_or(0),
        })
    }
}

/// A shard is absent if its parent stops before the split. Parents precede their children.
fn ends_of(logs: &BTreeMap<ShardId, Log>) -> Ends {
    let mut ends = Ends::new();
    for (shard, log) in logs {
        if log.parent.is_none_or(|parent| ends.get(&parent) >= Some(&log.course.after)) {
            // The rest of an entry is omitted along with its flush.
            let is_truncated = log.stop.is_none() && log.course.last.is_some();
            ends.insert(*shard, log.last() - u64::from(is_truncated));
        }
    }
    ends
}

/// The transaction messages in a log entry. Uploaded ones are missing, but those have no dependencies.
#[doc(hidden)]
pub fn messages_in(entry: &Entry) -> impl Iterator<Item = Message> {
    let items = entry.batches.iter().flat_map(|batch| &batch.items);
    items.filter_map(|item| Message::of(item)?.ok())
}
