//! Selects the archived entries that take one shard to the goal of a restore.
//!
//! Invariants
//! * No shard stops short of its goal where its archive is known to go further.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use raft::ShardId;

use super::archive::{Segment, chain, decode, of_shard, reach};
use super::flush::ShardedFlush;
use super::plan::{Base, Goal};
use super::{Archive, Error, REQUESTS_MAX, Repository, Result};
use talus_replication::keyspace::split;

/// The entries that are applied to one shard.
#[derive(Debug, Clone)]
pub(super) struct Course {
    pub shard: ShardId,
    /// The entry before the first.
    pub after: u64,
    /// The last one.
    pub index: u64,
    /// What is applied in the place of that one: the requests in it that came before a flush.
    pub last: Option<Bytes>,
    pub segments: Vec<Segment>,
    /// See [`Restored::is_open`](super::Restored::is_open).
    pub is_open: bool,
    /// It leads to a time, and past an entry that splits.
    pub splits: bool,
}

impl Course {
    /// The same course without the entries after `index`.
    pub fn up_to(&self, index: u64) -> Self {
        let mut course = self.clone();
        if index < self.index {
            course.segments.retain(|segment| segment.first <= index && self.after < index);
            (course.index, course.last) = (index, None);
        }
        course
    }
}

impl Repository {
    /// The way to a goal from the state after a log index, which a backup has or leads to.
    pub(super) async fn course(
        &self,
        base: &Base,
        shard: ShardId,
        after: u64,
        goal: Goal,
    ) -> Result<Course> {
        let (archive, segments) = (self.archive(shard), Vec::new());
        let (index, last) = (after, None);
        let mut course =
            Course { shard, after, index, last, segments, is_open: false, splits: false };
        let end = if goal == Goal::Backup { after } else { archive.lengthen(&mut course).await? };
        let wanted = match goal {
            Goal::Index(index) => Some(index),
            Goal::Time(time) => archive.index_at(time, base, &mut course).await?,
            Goal::Flush(flush) => archive.index_before(flush, base, &mut course).await?,
            Goal::Reachable => Some(course.index),
            Goal::Backup | Goal::End => None,
        };
        let wanted = wanted.unwrap_or(end);
        if course.index < wanted {
            let goal = if goal == Goal::End { Goal::Index(wanted) } else { goal };
            return Err(out_of_reach(base, &course, goal));
        }
        course.segments.retain(|segment| segment.first <= wanted && after < wanted);
        Ok(Course { index: wanted, ..course })
    }
}

impl Archive {
    /// Has a course go as far as the segments do without a gap. Returns the last entry that the archive should have.
    async fn lengthen(&self, course: &mut Course) -> Result<u64> {
        // Only this shows that the last segments are missing. It is written after them, so it is read before.
        let noted = self.noted().await?.map(|span| span.last);
        let all = self.segments().await?;
        (course.segments, course.index) = (chain(&all, course.after), reach(&all, course.after));
        course.is_open = noted.is_none() && all.is_empty();
        Ok(all.iter().map(|it| it.last).chain(noted).fold(course.after, u64::max))
    }

    /// The last entry up to a time, if a later entry or a watermark proves that it is the last.
    async fn index_at(
        &self,
        time_ms: u64,
        base: &Base,
        course: &mut Course,
    ) -> Result<Option<u64>> {
        let read = stream::iter(course.segments.clone()).map(|segment| self.entries(segment));
        let (mut read, after) = (read.buffered(REQUESTS_MAX), course.after);
        while let Some(entries) = read.try_next().await? {
            for entry in entries.iter().filter(|entry| entry.index > after) {
                if decode(entry).now_ms > time_ms {
                    return Ok(Some(entry.index - 1));
                }
                course.splits |= split::slot_in(entry).is_some();
            }
        }
        course.is_open = base.complete_ms(self.shard, course.index) < time_ms;
        Ok((!course.is_open).then_some(course.index))
    }

    /// The entry at which the shard stops before a flush. A shard that lacks the flush stops at its time.
    async fn index_before(
        &self,
        flush: ShardedFlush,
        base: &Base,
        course: &mut Course,
    ) -> Result<Option<u64>> {
        let read = stream::iter(course.segments.clone()).map(|segment| self.entries(segment));
        let (mut read, after) = (read.buffered(REQUESTS_MAX), course.after);
        'search: while let Some(entries) = read.try_next().await? {
            for committed in entries.iter().filter(|entry| entry.index > after) {
                let entry = decode(committed);
                if entry.now_ms > flush.until_ms {
                    break 'search;
                }
                if let Some(before) = flush.truncate(self.shard, committed.index, entry) {
                    course.last = Some(before.encode_to_vec().into());
                    return Ok(Some(committed.index));
                }
            }
        }
        drop(read);
        self.index_at(flush.target_ms(), base, course).await
    }
}

fn out_of_reach(base: &Base, reached: &Course, wanted: Goal) -> Error {
    let advice = match reached.shard != ShardId::SYSTEM || base.parts.len() > 1 {
        true => "; --consistent restores the latest time that all shards reach",
        false => "",
    };
    Error::OutOfReach(format!(
        "after backup {} the archive{} reaches log index {}, which is before {}{advice}",
        base.backup,
        of_shard(reached.shard),
        reached.index,
        wanted.text()
    ))
}
