//! The archive of the log: segments of committed entries, which may overlap.

use bytes::Bytes;
use prost::Message;
use raft::Committed;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Error, Repository, Result};
use crate::keyspace::split;

/// A segment is ended when it has so much.
pub const SEGMENT_BYTES: usize = 4 << 20;

pub(super) const LOG: &str = "log";
const ARCHIVED: &str = "archived";

/// The newest part of the log that is archived without a gap. Restores can do without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// It goes on from a backup of this log index, or of a later one.
    pub after: u64,
    /// Its last entry.
    pub last: u64,
    /// Tells that entry from one of another history with the same index. None until an entry is archived.
    pub fingerprint: Option<u64>,
}

impl Span {
    /// One that has no entries yet.
    pub fn after(index: u64) -> Self {
        Self { after: index, last: index, fingerprint: None }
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
    /// How far the archive reaches. There is none before the first backup.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn archived(&self) -> Result<Option<Span>> {
        match self.location.find_json(&self.path(ARCHIVED)).await {
            Ok(None) | Err(Error::Damaged { .. }) => self.listed_span().await,
            noted => noted,
        }
    }

    /// The same by the names of objects, for when the note is lost.
    async fn listed_span(&self) -> Result<Option<Span>> {
        let Some(newest) = self.backups().await?.pop() else { return Ok(None) };
        let last = reach(&self.segments().await?, newest.id.index);
        Ok(Some(Span { last, ..Span::after(newest.id.index) }))
    }

    /// Has the archive go on after a log index, whatever it has so far.
    ///
    /// # Errors
    /// When the location cannot be written to.
    pub async fn restart_archive(&self, after: u64) -> Result<Span> {
        self.note(Span::after(after)).await
    }

    /// Archives the entries that follow a span, or the first of them, and returns it with those. A split becomes a gap.
    ///
    /// # Errors
    /// When the location cannot be written to.
    pub async fn archive(&self, span: Span, mut entries: Vec<Committed>) -> Result<Span> {
        let follows = entries.iter().zip(span.last + 1..).all(|(entry, at)| entry.index == at);
        assert!(follows && !entries.is_empty(), "the log is archived without gaps");
        match entries.iter().position(|entry| split::slot_in(entry).is_some()) {
            Some(0) => return self.restart_archive(span.last + 1).await,
            before => entries.truncate(before.unwrap_or(usize::MAX)),
        }
        let segment = Segment { first: span.last + 1, last: span.last + entries.len() as u64 };
        let fingerprint = entries.last().map(fingerprint);
        let entries = entries.into_iter().map(|it| Entry { command: it.command, term: it.term });
        let content = Entries { entries: entries.collect() }.encode_to_vec();
        self.location.put(&self.name(LOG, segment.name()), content).await?;
        self.note(Span { last: segment.last, fingerprint, ..span }).await
    }

    async fn note(&self, span: Span) -> Result<Span> {
        self.location.put_json(&self.path(ARCHIVED), &span).await.map(|()| span)
    }

    /// All segments, by their first entries.
    pub(super) async fn segments(&self) -> Result<Vec<Segment>> {
        let mut segments: Vec<_> =
            self.list(LOG).await?.iter().filter_map(|name| Segment::named(name)).collect();
        segments.sort();
        Ok(segments)
    }

    pub(super) async fn entries(&self, segment: Segment) -> Result<Vec<Committed>> {
        let name = self.name(LOG, segment.name());
        let decoded = Entries::decode(self.location.get(&name).await?).ok().map(|it| it.entries);
        let entries = decoded.filter(|it| it.len() as u64 == segment.last - segment.first + 1);
        let entries = entries.ok_or_else(|| self.location.damaged(&name, "holds other entries"))?;
        let committed = |(Entry { command, term }, index)| Committed { index, term, command };
        Ok(entries.into_iter().zip(segment.first..).map(committed).collect())
    }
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
