//! The backups of one cluster: their names, their manifests, and what is known of them.
//!
//! All that schedule and retention need is in the names of objects, so one listing tells it.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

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
    /// The last log entry that it holds.
    pub index: u64,
    /// The node that took it.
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
pub(super) struct Manifest {
    /// Of its state, as `talus cluster digest` tells it.
    pub digest: String,
    pub files: Vec<StoredFile>,
}

/// A file of a checkpoint.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct StoredFile {
    pub name: String,
    pub bytes: u64,
    /// What tells it from all other files, if it never changes. Its name does not: that is used again, with
    /// other contents, by other nodes and after a snapshot was installed.
    pub origin: Option<String>,
    /// The id of the backup that has written its chunks.
    pub owner: String,
}

impl Location {
    /// The ids of the clusters that have something here.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn clusters(&self) -> Result<Vec<String>> {
        let is_id = |name: &String| name.len() == 32 && name.bytes().all(|b| b.is_ascii_hexdigit());
        Ok(self.folders().await?.into_iter().filter(is_id).collect())
    }

    /// What is here of one cluster.
    pub fn of(&self, cluster: impl ToString) -> Repository {
        Repository { location: self.clone(), cluster: cluster.to_string() }
    }
}

impl Repository {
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

    /// The size of a backup, with what it shares with others.
    ///
    /// # Errors
    /// When its manifest cannot be read.
    pub async fn bytes_of(&self, id: BackupId) -> Result<u64> {
        Ok(self.manifest(id).await?.bytes())
    }

    /// Notes what came of [fetching](Self::fetch) a backup, unless that says nothing about it.
    ///
    /// # Errors
    /// When the location cannot be written to.
    pub async fn note_check(&self, id: BackupId, fetched: &Result<String>) -> Result<()> {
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

    pub(super) async fn manifest(&self, id: BackupId) -> Result<Manifest> {
        let name = self.name(BACKUPS, id);
        let found: Option<Manifest> = self.location.find_json(&name).await?;
        let manifest = found.ok_or_else(|| self.location.damaged(&name, "missing"))?;
        match manifest.files.iter().any(|file| file.name.contains('/')) {
            true => Err(self.location.damaged(&name, "names a file outside of the backup")),
            false => Ok(manifest),
        }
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
    pub fn bytes(&self) -> u64 {
        self.files.iter().fold(0, |sum, file| sum.saturating_add(file.bytes))
    }
}

impl StoredFile {
    /// The numbers of its chunks.
    pub fn chunks(&self) -> std::ops::Range<u64> {
        0..self.bytes.div_ceil(CHUNK_BYTES)
    }

    pub fn chunk_name(&self, number: u64) -> String {
        format!("{}.{}.{number}", self.owner, self.name)
    }

    pub fn chunk_bytes(&self, number: u64) -> u64 {
        CHUNK_BYTES.min(self.bytes - number * CHUNK_BYTES)
    }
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
            _ => Err("not the id of a backup, as `talus backup list` shows it"),
        }
    }
}
