//! From what is to be restored to how: which backup, and for each of its parts which entries of that shard's archive.
//!
//! What can be refused is refused here, before a byte of a backup is fetched. Only of a shard that is born on the way it
//! is known later: whether a split is void depends on the state.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use raft::ShardId;
use storage::SLOTS;

use super::archive::reach;
use super::course::Course;
use super::cut::{Cut, Shortened};
use super::flush::ShardedFlush;
use super::{
    BackupId, Check, Error, Part, Portion, REQUESTS_MAX, Repository, Result, Watermark, time_text,
};

/// Which state is wanted. By default it is the newest that the location has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Target {
    /// The backup to begin with. If nothing else is said, it is the state.
    pub backup: Option<BackupId>,
    /// The state after this log entry, from before the first split.
    pub index: Option<u64>,
    /// The state at this log time.
    pub time_ms: Option<u64>,
    /// The state just before the last FLUSHALL or FLUSHDB up to there.
    pub before_flush: bool,
}

/// Options that refine a [`Target`] in a sharded cluster.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
pub struct Sharding {
    /// Stop all shards at the latest time that all archives cover.
    pub consistent: bool,
    /// Restore only part K of N.
    pub part: Option<(usize, usize)>,
}

/// The shards that a restore produces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Scope {
    pub slots: Range<u16>,
    pub has_system: bool,
}

impl Scope {
    pub const ALL: Self = Self { slots: 0..SLOTS, has_system: true };

    /// Whether a shard with these slots has to be replayed.
    pub fn needs(&self, shard: ShardId, slots: &Range<u16>) -> bool {
        (self.has_system && shard == ShardId::SYSTEM) || !self.clip(slots).is_empty()
    }

    pub fn clip(&self, slots: &Range<u16>) -> Range<u16> {
        self.slots.start.max(slots.start)..self.slots.end.min(slots.end)
    }
}

/// The backup from which a replay starts.
#[derive(Debug)]
pub(super) struct Base {
    pub backup: BackupId,
    /// Empty if the manifest is damaged.
    pub parts: Vec<Part>,
    /// Read before the archives, so that the entries they refer to are found.
    pub watermarks: Vec<Watermark>,
}

/// How far each shard is replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// Not at all.
    Backup,
    /// To the end of its archive.
    End,
    /// To the first gap in its archive, or else to the end.
    Reachable,
    Index(u64),
    Time(u64),
    Flush(ShardedFlush),
}

/// How a state is restored.
#[derive(Debug)]
pub struct Plan {
    /// The backup to begin with.
    pub backup: BackupId,
    pub(super) goal: Goal,
    pub(super) base: Base,
    pub(super) scope: Scope,
    pub(super) portion: Option<Portion>,
    /// One for each part of the backup that the scope needs.
    pub(super) courses: Vec<Course>,
    /// Replaces the courses if several shards replay their archives.
    pub(super) cut: Option<Cut>,
    /// The damage in an archive that has prevented the cut. It fails the replay, but the backup can still be verified.
    pub(super) damage: Option<Error>,
}

/// A resolved target, with the truncated last entry if it is a flush in an unsharded cluster.
type Resolved = (Base, Goal, Option<Bytes>);

impl Repository {
    /// How to restore a state.
    ///
    /// # Errors
    /// When it is in no backup and the archive does not lead there, or the location fails.
    pub async fn plan(&self, target: Target) -> Result<Plan> {
        self.plan_with(target, Sharding::default()).await
    }

    /// Like [`Self::plan`], with the options for sharded clusters.
    #[doc(hidden)]
    pub async fn plan_with(&self, target: Target, sharding: Sharding) -> Result<Plan> {
        let (base, goal, last) = self.resolve(target, sharding.consistent).await?;
        let mut portion = match sharding.part.filter(|part| *part != (1, 1)) {
            Some(part) => Some(self.portion(&base, goal, part).await?),
            None => None,
        };
        let scope_of = |it: &Portion| Scope { slots: it.slots(), has_system: it.number == 1 };
        let scope = portion.as_ref().map_or(Scope::ALL, scope_of);
        let mut plan = self.plan_to(base, goal, scope).await?;
        if let (Goal::Time(time), Some(_)) = (goal, &portion) {
            // All parts must reach the same verdict, so it depends on all shards.
            let extents = self.extents(&plan).await?;
            if extents.iter().all(|it| it.complete_ms < time) {
                return Err(plan.not_passed());
            }
        }
        if last.is_some() {
            plan.courses.iter_mut().for_each(|it| it.last = last.clone());
        }
        let cut = match self.cut_of(&plan).await {
            Err(error @ Error::Damaged { .. }) => {
                return Ok(Plan { portion, damage: Some(error), ..plan });
            }
            cut => cut?,
        };
        if let (Some(portion), Some(cut)) = (&mut portion, &cut) {
            portion.bind_to(cut);
        }
        Ok(Plan { portion, cut, ..plan })
    }

    /// The cut covers all shards, whatever the scope, so that all parts of a restore agree on it.
    async fn cut_of(&self, plan: &Plan) -> Result<Option<Cut>> {
        let (base, goal) = (&plan.base, plan.goal);
        if matches!(goal, Goal::Backup | Goal::Index(_)) || self.layout(base).await?.len() == 1 {
            return Ok(None);
        }
        let starts =
            Vec::from_iter(Part::by_shard(&base.parts).map(|(shard, it)| (shard, it.index)));
        let mut roots = Vec::new();
        for (shard, after) in starts {
            let planned = plan.course_of(shard).cloned();
            roots.push(match planned {
                Some(course) => course,
                None => self.course(base, shard, after, goal).await?,
            });
        }
        self.cut(base, goal, roots).await.map(Some)
    }

    /// Plans the latest reachable state of a slot range.
    pub(super) async fn plan_range(&self, slots: Range<u16>) -> Result<Plan> {
        let backups = self.usable(None).await?;
        let base = self.newest_before(Goal::Reachable, &backups).await?;
        // A preview must already fail if the manifest is damaged.
        self.parts(base.backup).await?;
        self.plan_to(base, Goal::Reachable, Scope { slots, has_system: false }).await
    }

    async fn resolve(&self, target: Target, consistent: bool) -> Result<Resolved> {
        let backups = self.usable(target.backup).await?;
        let goal = match target {
            Target { index: Some(index), .. } => Goal::Index(index),
            Target { time_ms: Some(time), .. } => Goal::Time(time),
            Target { backup: Some(_), before_flush: false, .. } if !consistent => Goal::Backup,
            _ => Goal::End,
        };
        if target.before_flush {
            return self.resolve_flush(goal, backups, consistent).await;
        }
        if consistent && !matches!(goal, Goal::Index(_)) && self.has_shards().await? {
            let (base, time) =
                self.common_time(target.time_ms.unwrap_or(u64::MAX), &backups).await?;
            return Ok((base, Goal::Time(time), None));
        }
        Ok((self.newest_before(goal, &backups).await?, goal, None))
    }

    /// The latest time up to `limit_ms` that all shards reach, and the backup that leads there.
    async fn common_time(&self, limit_ms: u64, backups: &[BackupId]) -> Result<(Base, u64)> {
        for id in backups.iter().rev().filter(|id| id.time_ms <= limit_ms) {
            let base = self.base(*id, self.readable_parts(*id).await?).await?;
            let extents = self.extents_from(&base, &Scope::ALL).await?;
            let time = extents.iter().map(|it| it.complete_ms).fold(limit_ms, u64::min);
            if base.parts.iter().all(|part| part.time_ms <= time) {
                return Ok((base, time));
            }
        }
        let why = "no backup was finished before a time that the archives of all shards cover; \
                   choose a time with --to-time instead of --consistent";
        Err(Error::OutOfReach(why.into()))
    }

    async fn plan_to(&self, base: Base, goal: Goal, scope: Scope) -> Result<Plan> {
        if base.parts.len() > 1 && matches!(goal, Goal::Index(_)) {
            return Err(no_one_index());
        }
        let starts: Vec<(ShardId, u64)> = Part::by_shard(&base.parts)
            .filter(|(shard, part)| scope.needs(*shard, &part.slots))
            .map(|(shard, part)| (shard, part.index))
            .collect();
        let courses = stream::iter(starts).map(|(shard, at)| self.course(&base, shard, at, goal));
        let courses: Vec<_> = courses.buffered(REQUESTS_MAX).try_collect().await?;
        let plan = Plan {
            backup: base.backup,
            goal,
            base,
            scope,
            portion: None,
            courses,
            cut: None,
            damage: None,
        };
        plan.check_is_passed(plan.courses.iter().map(|it| it.is_open && !it.splits))?;
        Ok(plan)
    }

    /// Every flush reaches the system shard first, so its archive identifies the last one.
    async fn resolve_flush(
        &self,
        bound: Goal,
        mut backups: Vec<BackupId>,
        consistent: bool,
    ) -> Result<Resolved> {
        let index = match bound {
            Goal::Index(index) => index,
            _ => {
                let base = self.newest_before(bound, &backups).await?;
                let system = Scope { slots: 0..0, has_system: true };
                let scope = if base.parts.len() > 1 { system } else { Scope::ALL };
                let plan = self.plan_to(base, bound, scope).await?;
                plan.courses.first().map_or(plan.backup.index, |it| it.index)
            }
        };
        let archive = self.archive(ShardId::SYSTEM);
        let Some(flush) = archive.last_flush(index).await? else {
            let why = "the archive has no FLUSHALL or FLUSHDB after the first split; to find an \
                       earlier one, add --to-time with a time before the split";
            return Err(Error::OutOfReach(why.into()));
        };
        backups.retain(|backup| backup.index < flush.index);
        let base = self.newest_before(Goal::Index(flush.index), &backups).await?;
        if base.parts.len() <= 1 && flush.index <= self.last_unsplit().await? {
            return Ok((base, Goal::Index(flush.index), Some(flush.before.encode_to_vec().into())));
        }
        if matches!(bound, Goal::Index(_)) {
            return Err(no_one_index());
        }
        let flush = archive.sharded_flush(&flush).await?;
        let mut base = self.newest_before(Goal::Flush(flush), &backups).await?;
        while self.is_flushed(&base, flush).await? {
            backups.retain(|backup| *backup < base.backup);
            base = self.newest_before(Goal::Flush(flush), &backups).await?;
        }
        if !consistent {
            return Ok((base, Goal::Flush(flush), None));
        }
        backups.retain(|backup| *backup <= base.backup);
        let (base, until_ms) = self.common_time(flush.time_ms, &backups).await?;
        Ok((base, Goal::Flush(ShardedFlush { until_ms, ..flush }), None))
    }

    /// Whether a part of a backup was taken after a flush, which clock skew can hide.
    async fn is_flushed(&self, base: &Base, flush: ShardedFlush) -> Result<bool> {
        let since_ms = flush.earliest_ms().max(base.backup.time_ms);
        for part in base.parts.iter().skip(1) {
            let archive = self.archive(ShardId::from_slot(part.slots.start));
            if part.time_ms >= since_ms && archive.has_flushed(flush, part.index, since_ms).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The newest backup of which no part is beyond a goal.
    async fn newest_before(&self, goal: Goal, all: &[BackupId]) -> Result<Base> {
        let is_early = |index: u64, time_ms: u64| match goal {
            Goal::Index(last) => index <= last,
            Goal::Time(last) => time_ms <= last,
            Goal::Flush(flush) => time_ms < flush.time_ms,
            Goal::Backup | Goal::End | Goal::Reachable => true,
        };
        let mut early = all.to_vec();
        early.retain(|id| is_early(id.index, id.time_ms));
        while let Some(id) = early.pop() {
            let parts = self.readable_parts(id).await?;
            // Its parts were taken after it had got its name.
            if parts.iter().all(|part| is_early(id.index, part.time_ms)) {
                return self.base(id, parts).await;
            }
        }
        Err(Error::OutOfReach(format!("no backup is early enough for {}", goal.text())))
    }

    async fn base(&self, backup: BackupId, parts: Vec<Part>) -> Result<Base> {
        Ok(Base { backup, parts, watermarks: self.watermarks().await? })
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

impl Plan {
    /// The time to which all shards are restored, if there is one.
    #[doc(hidden)]
    pub fn time_ms(&self) -> Option<u64> {
        match self.goal {
            Goal::Time(time) => Some(time),
            Goal::Flush(flush) => Some(flush.target_ms()),
            _ => None,
        }
    }

    /// The time of the sharded flush that is undone, and of a flush that closely preceded it.
    #[doc(hidden)]
    pub fn flush_ms(&self) -> Option<(u64, Option<u64>)> {
        let Goal::Flush(flush) = self.goal else { return None };
        Some((flush.time_ms, flush.previous_ms))
    }

    #[doc(hidden)]
    pub fn portion(&self) -> Option<&Portion> {
        self.portion.as_ref()
    }

    /// The shards that stop before the recovery target because of a cross-shard transaction.
    #[doc(hidden)]
    pub fn shortened(&self) -> &[Shortened] {
        self.cut.as_ref().map(|cut| cut.shortened.as_slice()).unwrap_or_default()
    }

    pub(super) fn course_of(&self, shard: ShardId) -> Option<&Course> {
        match &self.cut {
            Some(cut) => cut.courses.get(&shard),
            None => self.courses.iter().find(|course| course.shard == shard),
        }
    }

    /// Fails if all shards end before the plan's time. Without watermarks, an idle shard always seems to.
    pub(super) fn check_is_passed(&self, mut open: impl Iterator<Item = bool>) -> Result<()> {
        let is_by_time = matches!(self.goal, Goal::Time(_)) && !self.courses.is_empty();
        match is_by_time && self.scope == Scope::ALL && open.all(|is_open| is_open) {
            true => Err(self.not_passed()),
            false => Ok(()),
        }
    }

    fn not_passed(&self) -> Error {
        Error::OutOfReach(format!(
            "after backup {} the archive has no entry that is later than {}",
            self.backup,
            self.goal.text()
        ))
    }
}

impl Goal {
    pub fn text(self) -> String {
        match self {
            Self::Index(index) => format!("log index {index}"),
            Self::Time(time_ms) => time_text(time_ms),
            Self::Flush(flush) => format!("the flush at {}", time_text(flush.time_ms)),
            Self::Backup | Self::End | Self::Reachable => "the newest state".into(),
        }
    }
}

pub(super) fn no_one_index() -> Error {
    let why = "a log index does not identify a restore point after the first split, because each shard \
         has its own log";
    Error::OutOfReach(format!("{why}: use --to-time"))
}
