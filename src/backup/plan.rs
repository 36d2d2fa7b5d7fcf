//! From what is to be restored to how: which backup, and for each of its parts which entries of that shard's archive.
//!
//! What can be refused is refused here, before a byte of a backup is fetched. Only of a shard that is born on the way it
//! is known later: whether a split is void depends on the state.
//!
//! Invariants
//! * No shard stops short of its goal where its archive is known to go further.

use std::ops::RangeInclusive;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use raft::ShardId;

use super::archive::{Segment, chain, decode, of_shard, reach};
use super::{Archive, BackupId, Check, Error, Part, REQUESTS_MAX, Repository, Result, time_text};
use talus_replication::keyspace::split;

/// Which state is wanted. By default it is the newest that the location has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Target {
    /// The backup to begin with. If nothing else is said, it is the state.
    pub backup: Option<BackupId>,
    /// The state after this log entry, from before the first split.
    pub index: Option<u64>,
    /// The state at this log time.
    pub time_ms: Option<u64>,
    /// The state just before the last FLUSHALL or FLUSHDB up to there, from before the first split.
    pub before_flush: bool,
}

/// How far each shard is replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// Not at all.
    Backup,
    /// To the end of its archive.
    End,
    Index(u64),
    Time(u64),
}

/// How a state is restored.
#[derive(Debug)]
pub struct Plan {
    /// The backup to begin with.
    pub backup: BackupId,
    pub(super) goal: Goal,
    /// One for each of its parts.
    pub(super) courses: Vec<Course>,
}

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
    splits: bool,
}

impl Repository {
    /// How to restore a state.
    ///
    /// # Errors
    /// When it is in no backup and the archive does not lead there, or the location fails.
    pub async fn plan(&self, target: Target) -> Result<Plan> {
        let backups = self.usable(target.backup).await?;
        let goal = match target {
            Target { index: Some(index), .. } => Goal::Index(index),
            Target { time_ms: Some(time), .. } => Goal::Time(time),
            Target { backup: Some(_), before_flush: false, .. } => Goal::Backup,
            _ => Goal::End,
        };
        match target.before_flush {
            true => self.plan_before_flush(goal, backups).await,
            false => self.plan_to(goal, &backups).await,
        }
    }

    async fn plan_to(&self, goal: Goal, backups: &[BackupId]) -> Result<Plan> {
        let (backup, parts) = self.newest_before(goal, backups).await?;
        if parts.len() > 1 && matches!(goal, Goal::Index(_)) {
            return Err(no_one_index());
        }
        let courses = stream::iter(Part::by_shard(&parts))
            .map(async |(shard, part)| self.archive(shard).course(backup, part.index, goal).await);
        let courses: Vec<_> = courses.buffered(REQUESTS_MAX).try_collect().await?;
        let plan = Plan { backup, goal, courses };
        plan.check_is_passed(plan.courses.iter().map(|it| it.is_open && !it.splits))?;
        Ok(plan)
    }

    async fn plan_before_flush(&self, bound: Goal, mut backups: Vec<BackupId>) -> Result<Plan> {
        let index = match bound {
            Goal::Index(index) => Some(index),
            _ => match &self.plan_to(bound, &backups).await? {
                Plan { backup, courses, .. } if courses.is_empty() => Some(backup.index),
                Plan { courses, .. } => (courses.len() == 1).then_some(courses[0].index),
            },
        };
        let flush = match index {
            Some(index) => self.archive(ShardId::SYSTEM).last_flush(index).await?,
            None => None,
        };
        let unsplit = self.last_unsplit().await?;
        let Some(flush) = flush.filter(|it| it.index <= unsplit) else {
            return Err(self.no_one_flush().await);
        };
        backups.retain(|backup| backup.index < flush.index);
        let mut plan = self.plan_to(Goal::Index(flush.index), &backups).await?;
        plan.courses.iter_mut().for_each(|it| it.last = Some(flush.before.encode_to_vec().into()));
        Ok(plan)
    }

    /// Every flush comes to the first shard, which so tells about when the last one was.
    async fn no_one_flush(&self) -> Error {
        let archive = self.archive(ShardId::from_slot(0));
        let found = async { archive.last_flush(archive.span().await.ok()??.last).await.ok()? };
        let told = |ms| {
            format!(
                "; the first shard was last flushed at {}, but other shards may have been flushed \
                 earlier",
                time_text(ms)
            )
        };
        let when = found.await.map(|flush| told(flush.before.now_ms)).unwrap_or_default();
        Error::OutOfReach(format!(
            "shards are flushed independently, so use --to-time with a time before the flush \
             began{when}"
        ))
    }

    /// The newest backup of which no part is beyond a goal.
    async fn newest_before(&self, goal: Goal, all: &[BackupId]) -> Result<(BackupId, Vec<Part>)> {
        let is_early = |index, time_ms| match goal {
            Goal::Index(last) => index <= last,
            Goal::Time(last) => time_ms <= last,
            Goal::Backup | Goal::End => true,
        };
        for id in all.iter().rev().filter(|id| is_early(id.index, id.time_ms)) {
            let parts = self.readable_parts(*id).await?;
            // Its parts were taken after it had got its name.
            if parts.iter().all(|part| is_early(id.index, part.time_ms)) {
                return Ok((*id, parts));
            }
        }
        Err(Error::OutOfReach(format!("no backup is early enough for {}", goal.text())))
    }

    /// Whether the cluster has split, as far as that has left anything here.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn has_shards(&self) -> Result<bool> {
        Ok(self.archive(ShardId::from_slot(0)).span().await?.is_some())
    }

    /// The log indexes that can be restored to, in order. None are from after the first split.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn restorable(&self) -> Result<Vec<RangeInclusive<u64>>> {
        let (mut backups, mut ranges) = (self.backups().await?, Vec::new());
        let segments = self.archive(ShardId::SYSTEM).segments().await?;
        let unsplit = self.last_unsplit().await?;
        backups.retain(|backup| backup.check != Check::Damaged);
        backups.sort_by_key(|backup| backup.id.index);
        for id in backups.iter().map(|backup| backup.id) {
            if self.readable_parts(id).await?.len() <= 1 {
                ranges.push(id.index..=reach(&segments, id.index).min(unsplit));
            }
        }
        ranges.dedup_by_key(|range| *range.end());
        Ok(ranges)
    }

    /// The last log index before the first split, by where the archive of its child begins. If that lacks its beginning it
    /// is too high, and the replay finds the split.
    async fn last_unsplit(&self) -> Result<u64> {
        let segments = self.archive(ShardId::from_slot(0)).segments().await?;
        Ok(segments.first().map_or(u64::MAX, |it| it.first.saturating_sub(2)))
    }

    /// The backup that is named, or else all that are not known to be damaged.
    async fn usable(&self, named: Option<BackupId>) -> Result<Vec<BackupId>> {
        let mut backups = self.backups().await?;
        backups.retain(|it| named.map_or(it.check != Check::Damaged, |named| it.id == named));
        if backups.is_empty() {
            let which = named.map_or_else(|| "that is not damaged".into(), |id| id.to_string());
            return Err(Error::OutOfReach(format!("{} has no backup {which}", self.location)));
        }
        Ok(backups.iter().map(|backup| backup.id).collect())
    }
}

impl Archive {
    /// The way to a goal from the state after a log index, which a backup has or leads to.
    pub(super) async fn course(&self, backup: BackupId, after: u64, goal: Goal) -> Result<Course> {
        let (shard, segments) = (self.shard, Vec::new());
        let mut course = Course {
            shard,
            after,
            index: after,
            last: None,
            segments,
            is_open: false,
            splits: false,
        };
        let end = if goal == Goal::Backup { after } else { self.lengthen(&mut course).await? };
        let wanted = match goal {
            Goal::Index(index) => index,
            Goal::Time(time) => self.index_at(time, &mut course).await?.unwrap_or(end),
            Goal::Backup | Goal::End => end,
        };
        if course.index < wanted {
            let goal = if goal == Goal::End { Goal::Index(wanted) } else { goal };
            return Err(out_of_reach(backup, &course, goal));
        }
        course.segments.retain(|segment| segment.first <= wanted && after < wanted);
        Ok(Course { index: wanted, ..course })
    }

    /// Has a course go as far as the segments do without a gap. Returns the last entry that the archive should have.
    async fn lengthen(&self, course: &mut Course) -> Result<u64> {
        // Only this shows that the last segments are missing. It is written after them, so it is read before.
        let noted = self.noted().await?.map(|span| span.last);
        let all = self.segments().await?;
        (course.segments, course.index) = (chain(&all, course.after), reach(&all, course.after));
        course.is_open = noted.is_none() && all.is_empty();
        Ok(all.iter().map(|it| it.last).chain(noted).fold(course.after, u64::max))
    }

    /// The entry before the first one of a later time, if the segments of a course have one. Tells that what it has seen.
    async fn index_at(&self, time_ms: u64, course: &mut Course) -> Result<Option<u64>> {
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
        course.is_open = true;
        Ok(None)
    }
}

impl Plan {
    /// Fails if all shards end before its time. An idle one has no later entry, so it has to do that another shows the time has passed.
    pub(super) fn check_is_passed(&self, mut open: impl Iterator<Item = bool>) -> Result<()> {
        let is_by_time = matches!(self.goal, Goal::Time(_)) && !self.courses.is_empty();
        match !is_by_time || open.any(|is_open| !is_open) {
            true => Ok(()),
            false => Err(Error::OutOfReach(format!(
                "after backup {} the archive has no entry that is later than {}",
                self.backup,
                self.goal.text()
            ))),
        }
    }
}

impl Goal {
    fn text(self) -> String {
        match self {
            Self::Index(index) => format!("log index {index}"),
            Self::Time(time_ms) => time_text(time_ms),
            Self::Backup | Self::End => "the newest state".into(),
        }
    }
}

pub(super) fn no_one_index() -> Error {
    let why = "a log index does not identify a restore point after the first split, because each shard \
         has its own log";
    Error::OutOfReach(format!("{why}: use --to-time"))
}

fn out_of_reach(backup: BackupId, reached: &Course, wanted: Goal) -> Error {
    Error::OutOfReach(format!(
        "after backup {backup} the archive{} reaches log index {}, which is before {}",
        of_shard(reached.shard),
        reached.index,
        wanted.text()
    ))
}
