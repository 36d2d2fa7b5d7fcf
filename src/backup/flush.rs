//! Finds the last `FLUSHALL` or `FLUSHDB` in an archive.
//!
//! Invariants
//! * The search passes over neither a gap nor the first split: either may hide a later flush than any before it.

use futures::{StreamExt, TryStreamExt, stream};
use proto::log::v1::{Entry, Item};
use raft::ShardId;

use super::archive::decode;
use super::{Archive, Error, REQUESTS_MAX, Result};
use talus_replication::keyspace::split;

/// A flush is looked for so long before one that may repeat it, in log time: far more than a write is tried for.
const RETRIES_MS: u64 = 5 * 60 * 1000;

impl Archive {
    /// The last flush up to `index`. None if the cluster was first split since.
    pub(super) async fn last_flush(&self, index: u64) -> Result<Option<Flush>> {
        let mut segments = self.segments().await?;
        segments.retain(|segment| segment.first <= index);
        segments.sort_by_key(|segment| std::cmp::Reverse(segment.last));
        let mut lacking = index;
        segments.retain(|segment| {
            let adjoins = segment.last >= lacking;
            lacking = if adjoins { lacking.min(segment.first.saturating_sub(1)) } else { lacking };
            adjoins
        });
        let mut read = stream::iter(segments).map(|it| self.entries(it)).buffered(REQUESTS_MAX);
        let mut last: Option<Flush> = None;
        'search: while let Some(entries) = read.try_next().await? {
            // The first entry of a leader has no time.
            let timed = entries.iter().rev().filter(|it| it.index <= index && it.command.is_some());
            for committed in timed {
                if last.is_none() && split::slot_in(committed) == Some(0) {
                    return Ok(None);
                }
                let entry = decode(committed);
                if last.as_ref().is_some_and(|it| entry.now_ms + RETRIES_MS < it.before.now_ms) {
                    break 'search;
                }
                let flush = Flush::first_in(committed.index, entry, flushes);
                let counts = |flush: &Flush| last.as_ref().is_none_or(|it| it.repeats(flush));
                last = flush.filter(counts).or(last);
            }
        }
        last.map(Some).ok_or_else(|| {
            Error::OutOfReach(format!(
                "the archive lacks log index {lacking}, and has no FLUSHALL or FLUSHDB after it up to {index}"
            ))
        })
    }

    /// Describes a flush in this archive, which is that of the system shard, for the search in the other archives.
    pub(super) async fn sharded_flush(&self, flush: &Flush) -> Result<ShardedFlush> {
        let (index, time_ms) = (flush.index, flush.before.now_ms);
        let previous = match self.last_flush(index - 1).await {
            Err(Error::OutOfReach(_)) => None,
            found => found?,
        };
        let previous_ms =
            previous.map(|it| it.before.now_ms).filter(|it| it + 2 * RETRIES_MS > time_ms);
        Ok(ShardedFlush { index, time_ms, previous_ms, until_ms: time_ms + RETRIES_MS })
    }

    /// Whether the shard applied its copy of a flush up to `index`, at or after `since_ms`.
    pub(super) async fn has_flushed(
        &self,
        flush: ShardedFlush,
        index: u64,
        since_ms: u64,
    ) -> Result<bool> {
        let mut segments = self.segments().await?;
        segments.retain(|segment| segment.first <= index);
        segments.sort_by_key(|segment| segment.last);
        while let Some(segment) = segments.pop() {
            let entries = self.entries(segment).await?;
            for committed in entries.iter().rev().filter(|it| it.index <= index) {
                let entry = decode(committed);
                // Entries without requests have no time.
                if (1..since_ms).contains(&entry.now_ms) {
                    return Ok(false);
                }
                if flush.truncate(self.shard, committed.index, entry).is_some() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// A flush in a sharded cluster. The shards' copies of it share no ID, so they are matched by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ShardedFlush {
    /// Its log index in the system shard.
    pub index: u64,
    /// Its log time in the system shard.
    pub time_ms: u64,
    /// The time of the preceding flush, if the two could be confused.
    pub previous_ms: Option<u64>,
    /// No later entry is replayed.
    pub until_ms: u64,
}

impl ShardedFlush {
    pub fn target_ms(self) -> u64 {
        self.time_ms.min(self.until_ms)
    }

    /// The earliest time of a copy. The clock of a shard's leader may be behind that of the system shard's leader.
    pub fn earliest_ms(self) -> u64 {
        match self.previous_ms {
            Some(previous) => (previous + self.time_ms).div_ceil(2),
            None => self.time_ms.saturating_sub(RETRIES_MS),
        }
    }

    /// If an entry has a shard's copy of this flush, returns the requests that precede it.
    pub fn truncate(self, shard: ShardId, index: u64, entry: Entry) -> Option<Entry> {
        let found = match shard == ShardId::SYSTEM {
            true if index == self.index => Flush::first_in(index, entry, flushes),
            false if entry.now_ms >= self.earliest_ms() => {
                Flush::first_in(index, entry, |item| item.is_part && flushes(item))
            }
            _ => None,
        };
        found.map(|flush| flush.before)
    }
}

/// A request in the log to flush.
pub(super) struct Flush {
    pub index: u64,
    /// Its entry up to it. A transaction is left out as a whole.
    pub before: Entry,
    /// The node, its incarnation and the sequence number of the batch.
    sender: Option<(u64, u64, u64)>,
}

impl Flush {
    fn first_in(index: u64, mut entry: Entry, matches: fn(&Item) -> bool) -> Option<Self> {
        let mut batches = entry.batches.iter().enumerate();
        let (batch, item) =
            batches.find_map(|(at, it)| Some((at, it.items.iter().position(matches)?)))?;
        let sender = entry.batches[batch].origin.map(|it| (it.node, it.incarnation, it.sequence));
        entry.batches.truncate(batch + 1);
        entry.batches[batch].items.truncate(item);
        Some(Self { index, before: entry, sender })
    }

    /// Whether it is an earlier one, sent again after a change of leader. Only before the first is the data sure to be there.
    fn repeats(&self, earlier: &Self) -> bool {
        let Some((ours, theirs)) = self.sender.zip(earlier.sender) else { return false };
        // A batch gets a higher number when an entry ends early, and its old copy may reach the log afterwards.
        earlier.index < self.index && (ours.0, ours.1) == (theirs.0, theirs.1) && ours.2 <= theirs.2
    }
}

fn flushes(item: &Item) -> bool {
    let mut rows = item.requests.iter().filter_map(|it| talus_commands::resolve(&it.args).ok());
    rows.any(|row| ["flushall", "flushdb"].contains(&row.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_copy_of_a_renumbered_batch_is_a_repeat() {
        let flush = |index, sender| Flush { index, before: Entry::default(), sender: Some(sender) };
        let repeats = |sender| flush(20, sender).repeats(&flush(10, (1, 1, 7)));
        assert!(repeats((1, 1, 7)) && repeats((1, 1, 5)));
        assert!(!repeats((1, 1, 8)) && !repeats((1, 2, 5)) && !repeats((2, 1, 5)));
    }
}
