//! How far each shard can be restored from a backup, and what a restore leaves in the archives.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures::{StreamExt, TryStreamExt, stream};
use proto::log::v1::{Entry, Item};
use raft::ShardId;
use storage::SLOTS;

use super::archive::{SHARDS, Segment, chain, decode, reach};
use super::plan::{Base, Scope};
use super::watermark::complete_ms;
use super::{
    Archive, BackupId, Error, Gap, Part, Plan, REQUESTS_MAX, Repository, Restored, Result,
};
use talus_replication::transaction::{Message, Verb};

/// The latest state of one shard that a backup and the archive lead to.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Extent {
    /// Empty for the system shard.
    pub slots: Range<u16>,
    pub index: u64,
    /// The state has every write that was acknowledged by this time.
    pub complete_ms: u64,
    /// The log time of its last write.
    pub written_ms: u64,
    /// Later entries exist but cannot be replayed.
    pub has_gap: bool,
}

/// What [`Repository::restore_range`] would restore.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeExtent {
    pub backup: BackupId,
    /// The last replayable entry of the shard that has the first slot.
    pub index: u64,
    /// The result has every write that was acknowledged by this time.
    pub complete_ms: u64,
    pub has_gap: bool,
}

/// The archived writes of one shard that a restore has left out.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Omitted {
    /// Empty for the system shard.
    pub slots: Range<u16>,
    pub writes: usize,
    pub last_ms: u64,
}

impl Repository {
    /// The extents of all shards, also of those outside the plan's part.
    #[doc(hidden)]
    pub async fn extents(&self, plan: &Plan) -> Result<Vec<Extent>> {
        self.extents_from(&plan.base, &Scope::ALL).await
    }

    /// Previews [`Self::restore_range`] without fetching the backup.
    #[doc(hidden)]
    pub async fn range_extent(&self, slots: Range<u16>) -> Result<RangeExtent> {
        let Plan { backup, base, scope, .. } = self.plan_range(slots).await?;
        // Shards that precede the range in its part of the backup may be its ancestors.
        let Range { start, end } = scope.slots;
        let part = base.parts.iter().find(|part| part.slots.contains(&start));
        let wider = Scope {
            slots: part.map_or(start, |it| it.slots.start)..end,
            has_system: base.parts.len() == 1,
        };
        let mut all = self.extents_from(&base, &wider).await?;
        let index = all.iter().find(|it| it.slots.contains(&start)).map_or(0, |it| it.index);
        all.retain(|it| it.slots.end > start || (it.has_gap && it.index < index));
        Ok(RangeExtent {
            backup,
            index,
            complete_ms: all.iter().map(|it| it.complete_ms).min().unwrap_or(backup.time_ms),
            has_gap: all.iter().any(|it| it.has_gap),
        })
    }

    pub(super) async fn extents_from(&self, base: &Base, scope: &Scope) -> Result<Vec<Extent>> {
        let mut shards = self.layout(base).await?;
        shards.retain(|(shard, slots)| scope.needs(*shard, slots));
        let gaps = self.gaps().await?;
        let read =
            stream::iter(shards).map(|(shard, slots)| self.extent(base, &gaps, shard, slots));
        read.buffered(REQUESTS_MAX).try_collect().await
    }

    /// The latest shards that the location knows of, starting with the system shard.
    pub(super) async fn layout(&self, base: &Base) -> Result<Vec<(ShardId, Range<u16>)>> {
        let folders = self.location.folders_in(&self.path(SHARDS)).await?;
        let mut starts: BTreeSet<u16> = folders.iter().filter_map(|it| it.parse().ok()).collect();
        starts.extend(base.parts.iter().skip(1).map(|part| part.slots.start));
        starts.extend(base.watermarks.iter().flat_map(|it| [it.slots.start, it.slots.end]));
        starts.retain(|first| *first < SLOTS);
        if starts.is_empty() {
            return Ok(vec![(ShardId::SYSTEM, 0..SLOTS)]);
        }
        starts.extend([0, SLOTS]);
        let bounds = Vec::from_iter(starts);
        let data = bounds.windows(2).map(|it| (ShardId::from_slot(it[0]), it[0]..it[1]));
        Ok([(ShardId::SYSTEM, 0..0)].into_iter().chain(data).collect())
    }

    async fn extent(
        &self,
        base: &Base,
        gaps: &[Gap],
        shard: ShardId,
        slots: Range<u16>,
    ) -> Result<Extent> {
        let archive = self.archive(shard);
        let noted = archive.noted().await?.map(|span| span.last);
        let segments = archive.segments().await?;
        let (after, backed_up_ms) = start_of(shard, &base.parts, &segments, gaps);
        let index = reach(&segments, after);
        let archived_ms = archive.last_write_ms(chain(&segments, after), after).await?;
        // More writes may have followed within the millisecond of the last one.
        let complete_ms = base.complete_ms(shard, index).max(archived_ms.saturating_sub(1));
        let has_gap = segments.iter().map(|it| it.last).chain(noted).any(|last| last > index);
        Ok(Extent { slots, index, complete_ms, written_ms: archived_ms.max(backed_up_ms), has_gap })
    }

    /// Counts the archived writes that follow the restored states, including those after a gap.
    #[doc(hidden)]
    pub async fn omitted(&self, plan: &Plan, restored: &[Restored]) -> Result<Vec<Omitted>> {
        let mut indexes = BTreeMap::new();
        for Restored { slots, index, .. } in restored {
            indexes.insert(ShardId::from_slot(slots.start), *index);
        }
        indexes.extend(restored.first().map(|it| (ShardId::SYSTEM, it.index)));
        let mut all = Vec::new();
        for (shard, slots) in self.layout(&plan.base).await? {
            if plan.scope.needs(shard, &slots) {
                let after = indexes.get(&shard).copied().unwrap_or(0);
                let (writes, last_ms) = self.archive(shard).writes_after(after).await?;
                all.extend((writes > 0).then_some(Omitted { slots, writes, last_ms }));
            }
        }
        Ok(all)
    }
}

impl Base {
    /// The time up to which a shard is known to be complete if it is replayed to `index`.
    pub(super) fn complete_ms(&self, shard: ShardId, index: u64) -> u64 {
        complete_ms(&self.watermarks, shard, index).max(self.backup.time_ms)
    }
}

/// The log index and log time at which the replay of a shard starts.
fn start_of(shard: ShardId, parts: &[Part], segments: &[Segment], gaps: &[Gap]) -> (u64, u64) {
    if let Some((_, part)) = Part::by_shard(parts).find(|(of, _)| *of == shard) {
        return (part.index, part.time_ms);
    }
    // The archive of a shard that is newer than the backup starts at its split, unless that part was lost.
    let split = segments.first().map_or(0, |it| it.first.saturating_sub(1));
    let is_lost = gaps.iter().any(|gap| gap.shard == shard && gap.last <= split);
    (if is_lost { 0 } else { split }, 0)
}

impl Archive {
    /// The log time of the last write after an index, or 0.
    async fn last_write_ms(&self, mut segments: Vec<Segment>, after: u64) -> Result<u64> {
        while let Some(segment) = segments.pop() {
            let entries = self.entries(segment).await?;
            let mut later = entries.iter().filter(|it| it.index > after).map(decode);
            if let Some(entry) = later.rfind(|entry| writes_in(entry) > 0) {
                return Ok(entry.now_ms);
            }
        }
        Ok(0)
    }

    /// The number of writes after an index, and the log time of the last one.
    async fn writes_after(&self, mut index: u64) -> Result<(usize, u64)> {
        let mut segments = self.segments().await?;
        segments.retain(|segment| segment.last > index);
        let mut read = stream::iter(segments).map(|it| self.entries(it)).buffered(REQUESTS_MAX);
        let (mut writes, mut last_ms) = (0, 0);
        while let Some(entries) = read.next().await {
            let entries = match entries {
                // The restored state does not depend on this segment.
                Err(Error::Damaged { .. }) => continue,
                entries => entries?,
            };
            for entry in entries.iter().filter(|it| it.index > index).map(decode) {
                let count = writes_in(&entry);
                if count > 0 {
                    (writes, last_ms) = (writes + count, entry.now_ms);
                }
            }
            index = index.max(entries.last().map_or(0, |it| it.index));
        }
        Ok((writes, last_ms))
    }
}

/// Counts commands and transactions, except for the cluster's own shard management. A cross-shard transaction counts
/// once in each shard.
fn writes_in(entry: &Entry) -> usize {
    let is_write = |item: &&Item| {
        if let Some(Ok(message)) = Message::of(item) {
            return matches!(message.verb, Some(Verb::Decide(_) | Verb::Commit(_)));
        }
        let name = item.requests.first().and_then(|request| request.args.first());
        name.is_some_and(|name| name[..] != *b"TALUS.SHARD")
    };
    entry.batches.iter().flat_map(|batch| &batch.items).filter(is_write).count()
}
