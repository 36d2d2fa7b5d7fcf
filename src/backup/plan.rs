//! From what is to be restored to how: which backup, and which entries of the archive after it.
//!
//! All that can be refused is refused here, before a byte of a backup is fetched.

use std::ops::RangeInclusive;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use proto::log::v1::{Entry, Item};
use raft::Committed;

use super::archive::{Segment, chain, reach};
use super::{Backup, BackupId, Check, Error, REQUESTS_MAX, Repository, Result, time_text};
use crate::commands;

/// A flush is looked for so long before one that may repeat it, in log time: far more than a write is tried for.
const RETRIES_MS: u64 = 5 * 60 * 1000;

/// Which state is wanted. By default it is the newest that the location has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Target {
    /// The backup to begin with. If nothing else is said, it is the state.
    pub backup: Option<BackupId>,
    /// The state after this log entry.
    pub index: Option<u64>,
    /// The state at this log time.
    pub time_ms: Option<u64>,
    /// The state just before the last FLUSHALL or FLUSHDB up to there.
    pub before_flush: bool,
}

/// How a state is restored.
#[derive(Debug)]
pub struct Plan {
    /// The backup to begin with.
    pub backup: BackupId,
    /// The last entry that is applied to it.
    pub index: u64,
    /// What is applied in the place of that one: the requests in it that came before a flush.
    pub(super) last: Option<Bytes>,
    pub(super) segments: Vec<Segment>,
}

impl Repository {
    /// How to restore a state.
    ///
    /// # Errors
    /// When it is in no backup and the archive does not lead there, or the location fails.
    pub async fn plan(&self, target: Target) -> Result<Plan> {
        // Only this shows that the last segments are missing. It is written after them, so it is read before.
        let noted = self.archived().await.ok().flatten().map(|span| span.last);
        let (backups, segments) = (self.usable(target.backup).await?, self.segments().await?);
        if let Some(plan) = self.plan_with_shards(target, &backups).await? {
            return Ok(plan);
        }
        let ends = segments.iter().map(|it| it.last).chain(backups.iter().map(|it| it.index));
        let index = match target {
            Target { index: Some(index), .. } => index,
            Target { time_ms: Some(time), .. } => self.index_at(time, &backups, &segments).await?,
            Target { backup: Some(backup), before_flush: false, .. } => backup.index,
            _ => ends.chain(noted).max().unwrap_or(0),
        };
        let (index, last) = match target.before_flush {
            true => self.last_flush(index, &segments).await.map(|(at, rest)| (at, Some(rest)))?,
            false => (index, None),
        };
        let fits = |it: &&BackupId| it.index < index || (it.index == index && last.is_none());
        let backup = backups.iter().filter(fits).max_by_key(|it| it.index);
        let backup = *backup.ok_or_else(|| too_early(&format!("log index {index}")))?;
        if self.is_split(backup).await? {
            return Err(has_shards(backup));
        }
        let reached = reach(&segments, backup.index);
        if reached < index {
            return Err(out_of_reach(&format!("log index {index}"), backup, reached));
        }
        let mut segments = chain(&segments, backup.index);
        segments.retain(|segment| segment.first <= index && backup.index < index);
        Ok(Plan { backup, index, last, segments })
    }

    /// The plan if the newest backup, or the newest up to a time, has shards: it is that backup, and no other state.
    async fn plan_with_shards(&self, target: Target, backups: &[BackupId]) -> Result<Option<Plan>> {
        let is_early = |it: &&BackupId| target.time_ms.is_none_or(|time| it.time_ms <= time);
        let Some(&backup) = backups.iter().rfind(is_early) else { return Ok(None) };
        match target {
            // That may be from before the first split.
            Target { index: Some(_), .. } => Ok(None),
            _ if !self.is_split(backup).await? => Ok(None),
            Target { time_ms: Some(_), .. } => Err(has_shards(backup)),
            Target { before_flush: true, .. } => Err(has_shards(backup)),
            _ => Ok(Some(Plan { backup, index: backup.index, last: None, segments: Vec::new() })),
        }
    }

    /// Whether a backup has shards. That it is damaged is for whoever fetches it to find, and to note.
    async fn is_split(&self, backup: BackupId) -> Result<bool> {
        match self.parts(backup).await {
            Err(Error::Damaged { .. }) => Ok(false),
            parts => Ok(parts?.len() > 1),
        }
    }

    /// The log indexes that can be restored to, in order. None are from after the first split.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn restorable(&self) -> Result<Vec<RangeInclusive<u64>>> {
        let (mut backups, segments) = (self.backups().await?, self.segments().await?);
        backups.retain(|backup| backup.check != Check::Damaged);
        backups.sort_by_key(|backup| backup.id.index);
        let mut ranges = Vec::new();
        for Backup { id, .. } in backups {
            if !self.is_split(id).await? {
                ranges.push(id.index..=reach(&segments, id.index));
            }
        }
        ranges.dedup_by_key(|range| *range.end());
        Ok(ranges)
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

    /// The entry before the first one of a later time.
    async fn index_at(&self, time_ms: u64, backups: &[BackupId], all: &[Segment]) -> Result<u64> {
        let backup = backups.iter().rfind(|backup| backup.time_ms <= time_ms);
        let backup = *backup.ok_or_else(|| too_early(&time_text(time_ms)))?;
        let read = stream::iter(chain(all, backup.index)).map(|segment| self.entries(segment));
        let mut read = read.buffered(REQUESTS_MAX);
        while let Some(entries) = read.try_next().await? {
            let is_later = |entry: &&Committed| decode(entry).now_ms > time_ms;
            if let Some(later) = entries.iter().find(is_later) {
                return Ok(later.index - 1);
            }
        }
        // Whether nothing was written until then, or it was not archived, nobody can tell.
        Err(out_of_reach(&time_text(time_ms), backup, reach(all, backup.index)))
    }

    /// The last entry up to `index` with a flush, and what it has before its first one.
    async fn last_flush(&self, index: u64, all: &[Segment]) -> Result<(u64, Bytes)> {
        let mut segments = Vec::from_iter(all.iter().copied().filter(|it| it.first <= index));
        segments.sort_by_key(|segment| std::cmp::Reverse(segment.last));
        // A gap may hide a later flush than any before it.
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
                let entry = decode(committed);
                if last.as_ref().is_some_and(|it| entry.now_ms + RETRIES_MS < it.before.now_ms) {
                    break 'search;
                }
                let flush = Flush::first_in(committed.index, entry);
                let counts = |flush: &Flush| last.as_ref().is_none_or(|it| it.repeats(flush));
                last = flush.filter(counts).or(last);
            }
        }
        let last = last.ok_or_else(|| {
            Error::OutOfReach(format!(
                "the archive lacks log index {lacking}, and has no FLUSHALL or FLUSHDB after it up to {index}"
            ))
        })?;
        Ok((last.index, last.before.encode_to_vec().into()))
    }
}

/// A request in the log to flush.
struct Flush {
    index: u64,
    /// Its entry up to it. A transaction is left out as a whole.
    before: Entry,
    /// The same whenever it is sent.
    sender: Option<(u64, u64, u64)>,
}

impl Flush {
    fn first_in(index: u64, mut entry: Entry) -> Option<Self> {
        let mut batches = entry.batches.iter().enumerate();
        let (batch, item) =
            batches.find_map(|(at, it)| Some((at, it.items.iter().position(flushes)?)))?;
        let sender = entry.batches[batch].origin.map(|it| (it.node, it.incarnation, it.sequence));
        entry.batches.truncate(batch + 1);
        entry.batches[batch].items.truncate(item);
        Some(Self { index, before: entry, sender })
    }

    /// Whether it is an earlier one, sent again after a change of leader. Only before the first is the data sure to be there.
    fn repeats(&self, earlier: &Self) -> bool {
        earlier.index < self.index && self.sender.is_some() && self.sender == earlier.sender
    }
}

/// What cannot be read is empty here; whoever applies it says so.
fn decode(entry: &Committed) -> Entry {
    entry.command.clone().and_then(|command| Entry::decode(command).ok()).unwrap_or_default()
}

fn flushes(item: &Item) -> bool {
    let mut rows = item.requests.iter().filter_map(|it| commands::resolve(&it.args).ok());
    rows.any(|row| ["flushall", "flushdb"].contains(&row.name))
}

pub(super) fn has_shards(backup: BackupId) -> Error {
    Error::OutOfReach(format!(
        "the log of a cluster with shards is not archived, so it is restored to no other state than that of a \
         backup, such as {backup}"
    ))
}

fn too_early(wanted: &str) -> Error {
    Error::OutOfReach(format!("no backup is early enough for {wanted}"))
}

fn out_of_reach(wanted: &str, backup: BackupId, reached: u64) -> Error {
    Error::OutOfReach(format!(
        "after backup {backup} the archive reaches log index {reached}, which is before {wanted}"
    ))
}
