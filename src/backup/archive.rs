//! The archive of a shard's log: segments of committed entries, which may overlap.
//!
//! Invariants
//! * The note of its end is written after the segments, and after the mark of a gap that it passes over.
//! * The note may lag, because object stores limit how often one object is overwritten.

use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;
use raft::{Committed, ShardId};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{BackupId, Error, Repository, Result};

/// A segment is ended when it has so much.
pub const SEGMENT_BYTES: usize = 4 << 20;

pub(super) const LOG: &str = "log";
pub(super) const GAPS: &str = "gaps";
pub(super) const SHARDS: &str = "shards";
const ARCHIVED: &str = "archived";

/// What a location has of the log of one shard.
#[derive(Clone)]
pub struct Archive {
    repository: Repository,
    pub(super) shard: ShardId,
}

/// Entries that were dropped before they could be archived. One listing tells those of all shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// Whose.
    pub shard: ShardId,
    /// The last of them.
    pub last: u64,
}

/// How far an archive reaches. Restores can do without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Its last entry.
    pub last: u64,
    /// Tells that entry from one of another history with the same index. None until an entry is archived.
    pub fingerprint: Option<u64>,
}

impl Span {
    /// One that has no entries yet.
    pub fn after(index: u64) -> Self {
        Self { last: index, fingerprint: None }
    }

    /// Whether a log has another entry in the place of the last one.
    pub fn contradicts(&self, last: &Committed) -> bool {
        self.fingerprint.is_some_and(|noted| noted != fingerprint(last))
    }
}

/// Terms are used again after a cluster was set back, the time and the seed in a command are not.
fn fingerprint(entry: &Committed) -> u64 {
    xxh3_64_with_seed(entry.command.as_deref().unwrap_or_default(), entry.term)
}

/// Which entries an object holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Segment {
    pub first: u64,
    pub last: u64,
}

#[derive(Message)]
struct Entries {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

#[derive(Message)]
struct Entry {
    /// A `talus.log.v1.Entry`; none where consensus wrote the entry for itself.
    #[prost(bytes = "bytes", optional, tag = "1")]
    command: Option<Bytes>,
    #[prost(uint64, tag = "2")]
    term: u64,
}

impl Repository {
    /// The archive of a shard.
    pub fn archive(&self, shard: ShardId) -> Archive {
        Archive { repository: self.clone(), shard }
    }

    /// A gap that is in the way of whoever goes on from a backup.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn gap_after(&self, backup: BackupId) -> Result<Option<Gap>> {
        let gaps = self.gaps().await?;
        if gaps.is_empty() {
            return Ok(None);
        }
        let held = self.indexes(backup).await?;
        Ok(gaps.into_iter().find(|gap| held.get(&gap.shard) < Some(&gap.last)))
    }

    pub(super) async fn gaps(&self) -> Result<Vec<Gap>> {
        Ok(self.list(GAPS).await?.iter().filter_map(|name| Gap::named(name)).collect())
    }
}

impl Archive {
    /// How far it reaches. There is none before the first backup.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn span(&self) -> Result<Option<Span>> {
        match self.noted().await? {
            None => self.listed_span().await,
            noted => Ok(noted),
        }
    }

    /// Like [`Self::span`], but also finds segments that were written after the note.
    #[doc(hidden)]
    pub async fn latest_span(&self) -> Result<Option<Span>> {
        let Some(noted) = self.noted().await? else { return self.listed_span().await };
        let folder = self.repository.path(&self.own(LOG));
        let offset = Segment { first: noted.last, last: noted.last }.name();
        let names = self.repository.location.list_after(&folder, &offset).await?;
        let later =
            names.iter().filter_map(|it| Segment::named(it)).filter(|it| it.last > noted.last);
        let Some(segment) = later.max_by_key(|it| it.last) else { return Ok(Some(noted)) };
        match self.entries(segment).await {
            Err(Error::Damaged { .. }) => Ok(Some(noted)),
            entries => {
                Ok(Some(Span { last: segment.last, fingerprint: entries?.last().map(fingerprint) }))
            }
        }
    }

    /// The same by its note, if that can be read.
    pub(super) async fn noted(&self) -> Result<Option<Span>> {
        match self.repository.location.find_json(&self.repository.path(&self.own(ARCHIVED))).await {
            Err(Error::Damaged { .. }) => Ok(None),
            noted => noted,
        }
    }

    /// The same by the names of objects, for when the note is lost.
    async fn listed_span(&self) -> Result<Option<Span>> {
        let Some(newest) = self.repository.backups().await?.pop() else { return Ok(None) };
        let held = self.repository.indexes(newest.id).await?.remove(&self.shard);
        let segments = self.segments().await?;
        let begin = held.or(segments.first().map(|first| first.first.saturating_sub(1)));
        Ok(begin.map(|begin| Span::after(reach(&segments, begin))))
    }

    /// Has it begin after a log index.
    ///
    /// # Errors
    /// When the location cannot be written to.
    pub async fn begin_after(&self, index: u64) -> Result<Span> {
        self.note(Span::after(index)).await
    }

    /// Has it go on after entries that are lost.
    ///
    /// # Errors
    /// When the location cannot be written to.
    pub async fn skip_to(&self, last: u64) -> Result<Span> {
        self.note(self.write_gap(last).await?).await
    }

    /// Like [`Self::skip_to`], but leaves [`Self::note`] to the caller.
    #[doc(hidden)]
    pub async fn write_gap(&self, last: u64) -> Result<Span> {
        let name = self.repository.name(GAPS, Gap { shard: self.shard, last }.name());
        self.repository.location.put(&name, Vec::new()).await?;
        Ok(Span::after(last))
    }

    /// Archives the entries that follow a span, and returns it with those.
    ///
    /// # Errors
    /// When the location cannot be written to.
    pub async fn append(&self, span: Span, entries: Vec<Committed>) -> Result<Span> {
        self.note(self.write_segment(span, entries).await?).await
    }

    /// Like [`Self::append`], but leaves [`Self::note`] to the caller.
    #[doc(hidden)]
    pub async fn write_segment(&self, span: Span, entries: Vec<Committed>) -> Result<Span> {
        let follows = entries.iter().zip(span.last + 1..).all(|(entry, at)| entry.index == at);
        assert!(follows && !entries.is_empty(), "the log is archived without gaps");
        let segment = Segment { first: span.last + 1, last: span.last + entries.len() as u64 };
        let fingerprint = entries.last().map(fingerprint);
        let entries = entries.into_iter().map(|it| Entry { command: it.command, term: it.term });
        let content = Entries { entries: entries.collect() }.encode_to_vec();
        self.repository.location.put(&self.name(segment), content).await?;
        Ok(Span { last: segment.last, fingerprint })
    }

    /// Records the end of the archive.
    #[doc(hidden)]
    pub async fn note(&self, span: Span) -> Result<Span> {
        let name = self.repository.path(&self.own(ARCHIVED));
        self.repository.location.put_json(&name, &span).await.map(|()| span)
    }

    /// Visits the entries up to `last` in reverse order, until a gap.
    #[doc(hidden)]
    pub async fn read_backwards(
        &self,
        mut last: u64,
        mut visit: impl FnMut(Committed) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut segments = self.segments().await?;
        while let Some(segment) = segments.pop() {
            if (segment.first..=segment.last).contains(&last) {
                let mut entries = self.entries(segment).await?;
                entries.retain(|entry| entry.index <= last);
                if entries.into_iter().rev().try_for_each(&mut visit).is_break() {
                    break;
                }
                last = segment.first.saturating_sub(1);
            }
        }
        Ok(())
    }

    /// Removes the segments that have no entry after a log index.
    pub(super) async fn prune(&self, index: u64) -> Result<()> {
        let old = self.segments().await?.into_iter().filter(|segment| segment.last <= index);
        self.repository.delete(&self.own(LOG), old.map(|segment| segment.name()).collect()).await
    }

    /// All segments, by their first entries.
    pub(super) async fn segments(&self) -> Result<Vec<Segment>> {
        let names = self.repository.list(&self.own(LOG)).await?;
        let mut segments = Vec::from_iter(names.iter().filter_map(|name| Segment::named(name)));
        segments.sort();
        Ok(segments)
    }

    pub(super) async fn entries(&self, segment: Segment) -> Result<Vec<Committed>> {
        let (location, name) = (&self.repository.location, self.name(segment));
        let decoded = Entries::decode(location.get(&name).await?).ok().map(|it| it.entries);
        let entries = decoded.filter(|it| it.len() as u64 == segment.last - segment.first + 1);
        let entries = entries
            .ok_or_else(|| location.damaged(&name, "does not contain the expected log entries"))?;
        let committed = |(Entry { command, term }, index)| Committed { index, term, command };
        Ok(entries.into_iter().zip(segment.first..).map(committed).collect())
    }

    fn name(&self, segment: Segment) -> String {
        self.repository.name(&self.own(LOG), segment.name())
    }

    /// A name below the folder of the cluster.
    fn own(&self, name: &str) -> String {
        self.shard
            .first_slot()
            .map_or_else(|| name.into(), |first| format!("{SHARDS}/{first}/{name}"))
    }
}

impl Gap {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.shard, self.last)
    }

    fn named(name: &str) -> Option<Self> {
        let (shard, last) = name.split_once('-')?;
        Some(Self { shard: ShardId(shard.parse().ok()?), last: last.parse().ok()? })
    }
}

/// Words that say whose log is meant, unless it is the one that every cluster has.
pub(super) fn of_shard(shard: ShardId) -> String {
    shard.first_slot().map(|first| format!(" of the shard from slot {first}")).unwrap_or_default()
}

impl Segment {
    pub fn name(&self) -> String {
        format!("{:020}-{:020}", self.first, self.last)
    }

    fn named(name: &str) -> Option<Self> {
        let (first, last) = name.split_once('-')?;
        let segment = Self { first: first.parse().ok()?, last: last.parse().ok()? };
        (segment.first <= segment.last && segment.last < u64::MAX).then_some(segment)
    }
}

/// What cannot be read is empty here; whoever applies it says so.
pub(super) fn decode(entry: &Committed) -> proto::log::v1::Entry {
    entry.command.clone().and_then(|command| Message::decode(command).ok()).unwrap_or_default()
}

/// Those of the segments that go on after a log index, as far as they do without a gap.
pub(super) fn chain(segments: &[Segment], after: u64) -> Vec<Segment> {
    let mut reached = after;
    let goes_on = |segment: &Segment| {
        let goes_on = segment.last > reached && segment.first <= reached + 1;
        reached = if goes_on { segment.last } else { reached };
        goes_on
    };
    segments.iter().copied().filter(goes_on).collect()
}

/// The last log index that they reach so.
pub(super) fn reach(segments: &[Segment], after: u64) -> u64 {
    chain(segments, after).last().map_or(after, |segment| segment.last)
}
