//! The backups of one cluster: their names, their manifests, and what is known of them.
//!
//! All that schedule and retention need is in the names of objects, so one listing tells it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use raft::ShardId;
use serde::{Deserialize, Serialize};
use storage::SLOTS;

use super::{Error, Location, Result};

/// Files are stored in chunks of this size: each is written by one request, and checked before it is used.
pub(super) const CHUNK_BYTES: u64 = 4 << 20;

pub(super) const BACKUPS: &str = "backups";
pub(super) const FILES: &str = "files";
const VERIFIED: &str = "verified";
const DAMAGED: &str = "damaged";

/// What a location has of one cluster. A restored cluster is another one: it uses log indexes again.
#[derive(Clone)]
pub struct Repository {
    pub(super) location: Location,
    cluster: String,
}

/// Which backup. Later ones are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupId {
    /// When it was taken, in milliseconds since 1970; not before its log time.
    pub time_ms: u64,
    /// The last log entry that it holds, of the system shard.
    pub index: u64,
    /// The node that took it, or had its parts taken.
    pub node: u64,
}

/// What came of restoring a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// Nobody has tried.
    Unverified,
    /// It gave the digest of the original.
    Verified,
    /// It did not.
    Damaged,
}

/// A backup that was finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backup {
    /// Which.
    pub id: BackupId,
    /// Whether it restores.
    pub check: Check,
}

/// What a backup consists of.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Manifest {
    /// The one part of a cluster that has never split.
    Whole(Part),
    /// That of the system shard, then the others by their slots. A version that knows only the other form cannot
    /// read this, and so cannot take the system shard for all.
    Split { parts: Vec<Part> },
}

/// What a backup has of one shard.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Part {
    /// Those that the shard had at that moment. A system shard that has split has none, and ends at 0.
    #[serde(default = "all_slots")]
    pub slots: Range<u16>,
    /// The last entry of the shard's log that it holds.
    #[serde(default)]
    pub(super) index: u64,
    /// Its log time, or an earlier one after which only pauses were logged.
    #[serde(default)]
    pub(super) time_ms: u64,
    /// Of its state, as `talus cluster digest` tells it.
    pub(super) digest: String,
    pub(super) files: Vec<StoredFile>,
}

fn all_slots() -> Range<u16> {
    0..SLOTS
}

/// A file of a checkpoint.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct StoredFile {
    pub name: String,
    pub bytes: u64,
    /// What tells it from all other files, if it never changes. Its name does not: that is used again, with
    /// other contents, by other nodes and after a snapshot was installed.
    pub origin: Option<String>,
    /// The id of the backup that has written its chunks, and after a dot what tells its parts apart.
    pub owner: String,
}

impl Location {
    /// The ids of the clusters that have something here.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn clusters(&self) -> Result<Vec<String>> {
        let is_id = |name: &String| name.len() == 32 && name.bytes().all(|b| b.is_ascii_hexdigit());
        // This is the first request of a command, so a failure usually means a wrong address.
        Ok(self.failing_fast().folders().await?.into_iter().filter(is_id).collect())
    }

    /// What is here of one cluster.
    pub fn of(&self, cluster: impl ToString) -> Repository {
        Repository { location: self.clone(), cluster: cluster.to_string() }
    }
}

impl Repository {
    /// See [`Location::failing_fast`].
    #[doc(hidden)]
    pub fn failing_fast(&self) -> Self {
        self.location.failing_fast().of(&self.cluster)
    }

    /// The id of the cluster.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// All backups, the oldest first.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn backups(&self) -> Result<Vec<Backup>> {
        let names = BTreeSet::from_iter(self.list(BACKUPS).await?);
        let check = |id: BackupId| {
            let marks = [(DAMAGED, Check::Damaged), (VERIFIED, Check::Verified)].into_iter();
            let mut found = marks.filter(|(mark, _)| names.contains(&format!("{id}.{mark}")));
            found.next().map_or(Check::Unverified, |(_, check)| check)
        };
        let mut ids: Vec<BackupId> = names.iter().filter_map(|name| name.parse().ok()).collect();
        ids.sort();
        Ok(ids.into_iter().map(|id| Backup { id, check: check(id) }).collect())
    }

    /// Notes what came of [restoring](Self::restore) a backup, unless that says nothing about it.
    ///
    /// # Errors
    /// When the location cannot be written to.
    pub async fn note_check<T: Sync>(&self, id: BackupId, fetched: &Result<T>) -> Result<()> {
        match fetched {
            Ok(_) | Err(Error::Damaged { .. }) => self.mark(id, fetched.is_ok()).await,
            Err(_) => Ok(()),
        }
    }

    pub(super) async fn mark(&self, id: BackupId, is_sound: bool) -> Result<()> {
        let (mark, other) = if is_sound { (VERIFIED, DAMAGED) } else { (DAMAGED, VERIFIED) };
        self.location.put(&self.name(BACKUPS, format!("{id}.{mark}")), Vec::new()).await?;
        let mut outdated = self.list(BACKUPS).await?;
        outdated.retain(|name| *name == format!("{id}.{other}"));
        self.delete(BACKUPS, outdated).await
    }

    /// The parts of a backup, that of the system shard first.
    ///
    /// # Errors
    /// When its manifest cannot be read, or is damaged.
    pub async fn parts(&self, id: BackupId) -> Result<Vec<Part>> {
        let name = self.name(BACKUPS, id);
        let parts = match self.location.find_json(&name).await? {
            Some(Manifest::Whole(part)) => vec![Part { index: id.index, ..part }],
            Some(Manifest::Split { parts }) => parts,
            None => return Err(self.location.damaged(&name, "missing")),
        };
        self.check_parts(id, &parts).map(|()| parts)
    }

    /// The same, but none if the manifest is damaged: that is for whoever fetches the backup to find, and to note.
    pub(super) async fn readable_parts(&self, id: BackupId) -> Result<Vec<Part>> {
        match self.parts(id).await {
            Err(Error::Damaged { .. }) => Ok(Vec::new()),
            parts => parts,
        }
    }

    /// The last log entry that a backup holds of each shard, as far as that can be read.
    pub(super) async fn indexes(&self, id: BackupId) -> Result<BTreeMap<ShardId, u64>> {
        let parts = self.readable_parts(id).await?;
        let indexes = Part::by_shard(&parts).map(|(shard, part)| (shard, part.index));
        Ok(indexes.chain([(ShardId::SYSTEM, id.index)]).collect())
    }

    pub(super) fn check_parts(&self, id: BackupId, parts: &[Part]) -> Result<()> {
        let why = if !covers_once(&(0..SLOTS), parts.iter().map(|part| &part.slots)) {
            "does not cover every slot exactly once"
        } else if parts.iter().flat_map(|part| &part.files).any(|file| file.name.contains('/')) {
            "names a file outside of the backup"
        } else {
            return Ok(());
        };
        Err(self.location.damaged(&self.name(BACKUPS, id), why))
    }

    pub(super) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.cluster)
    }

    pub(super) fn name(&self, folder: &str, name: impl fmt::Display) -> String {
        self.path(&format!("{folder}/{name}"))
    }

    pub(super) async fn list(&self, folder: &str) -> Result<Vec<String>> {
        self.location.list(&self.path(folder)).await
    }

    pub(super) async fn delete(&self, folder: &str, names: Vec<String>) -> Result<()> {
        self.location.delete(&self.path(folder), names).await
    }
}

impl Manifest {
    pub fn of(parts: Vec<Part>) -> Self {
        <[Part; 1]>::try_from(parts)
            .map_or_else(|parts| Self::Split { parts }, |[it]| Self::Whole(it))
    }
}

impl Part {
    /// All parts of a backup, each with its shard.
    pub(super) fn by_shard(parts: &[Self]) -> impl Iterator<Item = (ShardId, &Self)> {
        let others = parts.iter().skip(1).map(|part| ShardId::from_slot(part.slots.start));
        [ShardId::SYSTEM].into_iter().chain(others).zip(parts)
    }

    /// The size of some parts, with what they share with other backups.
    pub fn bytes(parts: &[Self]) -> u64 {
        let files = parts.iter().flat_map(|part| &part.files);
        files.fold(0, |sum, file| sum.saturating_add(file.bytes))
    }

    /// Records that the data has not changed since an earlier log time.
    #[doc(hidden)]
    pub fn backdate(&mut self, time_ms: u64) {
        self.time_ms = self.time_ms.min(time_ms);
    }

    /// How much of it a backup has written itself.
    pub fn bytes_written_by(&self, id: BackupId) -> u64 {
        let own = self.files.iter().filter(|file| owner_of(&file.owner) == Some(id));
        own.map(|file| file.bytes).sum()
    }
}

impl StoredFile {
    /// The numbers of its chunks.
    pub fn chunks(&self) -> Range<u64> {
        0..self.bytes.div_ceil(CHUNK_BYTES)
    }

    pub fn chunk_name(&self, number: u64) -> String {
        format!("{}.{}.{number}", self.owner, self.name)
    }

    pub fn chunk_bytes(&self, number: u64) -> u64 {
        CHUNK_BYTES.min(self.bytes - number * CHUNK_BYTES)
    }
}

/// Whether ranges follow each other from the first slot of `all` to its last.
pub(super) fn covers_once<'a>(
    all: &Range<u16>,
    mut ranges: impl Iterator<Item = &'a Range<u16>>,
) -> bool {
    ranges.try_fold(all.start, |end, slots| (slots.start == end).then_some(slots.end))
        == Some(all.end)
}

/// The backup that has written a manifest, a mark or a chunk.
pub(super) fn owner_of(name: &str) -> Option<BackupId> {
    name.split('.').next()?.parse().ok()
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.time_ms, self.index, self.node)
    }
}

impl FromStr for BackupId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match Vec::from_iter(text.split('-').map(str::parse))[..] {
            [Ok(time_ms), Ok(index), Ok(node)] => Ok(Self { time_ms, index, node }),
            _ => Err("invalid backup ID; use an ID from `talus backup list`"),
        }
    }
}
