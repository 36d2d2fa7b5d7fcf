//! Snapshots on disk: directories that hold a checkpoint and say so last.
//!
//! ```text
//! <shard>/snapshots/<index>-<term>/data/…     the checkpoint
//! <shard>/snapshots/<index>-<term>/MANIFEST   what it holds, written last
//! <shard>/snapshots/<index>-<term>-2/…        the same state again, without what compactions removed
//! <shard>/incoming/…                          files that are arriving: see `incoming`
//! <shard>/installing/                         a copy, while the state machine is made from it
//! ```
//!
//! Invariants
//! * A directory under `snapshots` without a whole manifest does not count and is removed.
//! * The current snapshot is the newest; it is never removed. Older ones go when the last
//!   transfer that reads them is over.
//! * What is in `data` never changes, so files of state machines may be hard links.

pub(crate) mod files;
mod incoming;
mod manifest;
pub(crate) mod receive;
pub(crate) mod send;
mod staged;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::machine::Checkpointer;
use crate::record::Applied;
use crate::types::{LeaderId, Membership, SnapshotMeta, StoredMembership};
use incoming::Incoming;

pub(crate) use manifest::Manifest;

const DATA: &str = "data";
/// Less than this is not worth a new snapshot.
const STALE_BYTES_MIN: u64 = 16 << 20;
/// This much is worth one however large the store is.
const STALE_BYTES_MAX: u64 = 1 << 30;
/// Between two attempts that find no room.
const PAUSE: Duration = Duration::from_millis(250);

/// One as openraft knows it.
pub(crate) type Snapshot = openraft::Snapshot<LeaderId, Membership, SnapshotDir>;

/// A snapshot on this node's disk. While a clone lives, its files stay.
#[derive(Debug, Clone)]
pub struct SnapshotDir(Arc<Held>);

#[derive(Debug)]
struct Held {
    path: PathBuf,
    manifest: Manifest,
    superseded: AtomicBool,
    /// Set when a transfer finds that a file differs from the manifest.
    damage: OnceLock<String>,
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.superseded.load(Ordering::Acquire) {
            files::remove_soon(std::mem::take(&mut self.path));
        }
    }
}

impl SnapshotDir {
    fn new(path: PathBuf, manifest: Manifest) -> Self {
        Self(Arc::new(Held { path, manifest, superseded: false.into(), damage: OnceLock::new() }))
    }

    /// One that is gone with its last handle, unless it is [adopted](Snapshots::adopt).
    fn passing(path: PathBuf, manifest: Manifest) -> Self {
        let dir = Self::new(path, manifest);
        dir.0.superseded.store(true, Ordering::Release);
        dir
    }

    /// One that holds nothing, and is nowhere.
    pub(crate) fn none() -> Self {
        Self::promised(SnapshotMeta::default())
    }

    /// One that is yet to be taken. openraft would not start without any, and to take one reads all files.
    pub(crate) fn promised(meta: SnapshotMeta) -> Self {
        Self::new(PathBuf::new(), Manifest { meta, files: Vec::new() })
    }

    pub(crate) fn is_promised(&self) -> bool {
        self.0.path.as_os_str().is_empty()
    }

    /// Which state it holds.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.0.manifest.meta
    }

    /// Where its checkpoint is.
    pub fn data(&self) -> PathBuf {
        self.0.path.join(DATA)
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        &self.0.manifest
    }
}

/// The snapshots of one shard.
pub(crate) struct Snapshots {
    root: PathBuf,
    incoming: Incoming,
    installing: PathBuf,
    current: Mutex<Option<SnapshotDir>>,
    /// One of the shard that this has split from.
    parent: Mutex<Weak<Held>>,
    is_closed: AtomicBool,
}

impl Snapshots {
    /// Finds the newest whole snapshot and removes what is not one.
    pub fn open(shard: &Path) -> io::Result<Self> {
        let root = shard.join("snapshots");
        let installing = shard.join("installing");
        std::fs::create_dir_all(&root)?;
        let incoming = Incoming::open(shard.join("incoming"))?;
        files::remove_if_there(&installing)?;
        files::sync_dir(shard)?;
        let mut found: Vec<SnapshotDir> = Vec::new();
        for entry in std::fs::read_dir(&root)? {
            let path = entry?.path();
            match manifest::read(&path) {
                Ok(manifest) => found.push(SnapshotDir::new(path, manifest)),
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "unfinished snapshot removed");
                    files::remove_if_there(&path)?;
                }
            }
        }
        found.sort_by_key(|dir| dir.meta().last_log_id);
        let current = found.pop();
        for old in found {
            old.0.superseded.store(true, Ordering::Release);
        }
        // The process may have ended while it was adopted.
        current.iter().try_for_each(|dir| incoming.forget(dir.manifest()))?;
        Ok(Self {
            root,
            incoming,
            installing,
            current: Mutex::new(current),
            parent: Mutex::default(),
            is_closed: false.into(),
        })
    }

    pub fn current(&self) -> Option<SnapshotDir> {
        self.current.lock().clone()
    }

    /// Lets the first snapshot take the checksums of the files that it shares with the parent's, while that has it.
    pub fn inherit(&self, parent: &Self) {
        *self.parent.lock() = parent.current().map(|it| Arc::downgrade(&it.0)).unwrap_or_default();
    }

    /// The size of the current snapshot.
    pub fn bytes(&self) -> u64 {
        self.current().map_or(0, |it| it.manifest().bytes())
    }

    /// Whether the current snapshot keeps much on disk that the state machine has given up: another one would
    /// free it, at the price of reading what has changed once for its checksums.
    pub fn is_stale(&self) -> io::Result<bool> {
        let Some(current) = self.current() else { return Ok(false) };
        let (alone, all) = files::held_alone(&current.data())?;
        Ok(alone >= (all / 2).clamp(STALE_BYTES_MIN, STALE_BYTES_MAX))
    }

    /// Whether it is much larger than a state machine with so many bytes of files. It need not be stale for that: after a
    /// split, other shards have the files that this one has given up.
    pub fn is_larger_than(&self, bytes: u64) -> bool {
        self.bytes().saturating_sub(bytes) >= STALE_BYTES_MIN.max(bytes / 4)
    }

    /// Whether it keeps anything that the state machine has given up.
    pub fn holds_garbage(&self) -> io::Result<bool> {
        self.current().map_or(Ok(false), |it| Ok(files::held_alone(&it.data())?.0 > 0))
    }

    pub fn incoming(&self) -> &Incoming {
        &self.incoming
    }

    /// Makes a checkpoint into a snapshot. What it holds is read from inside it.
    pub fn build(
        &self,
        checkpointer: Checkpointer,
        applied_in: fn(&Path) -> io::Result<Option<Bytes>>,
    ) -> io::Result<SnapshotDir> {
        let path = self.root.join("building");
        files::remove_if_there(&path)?;
        // What is half made would keep files that the state machine gives up.
        self.build_in(&path, checkpointer, applied_in)
            .or_else(|error| files::remove_if_there(&path).and(Err(error)))
    }

    fn build_in(
        &self,
        path: &Path,
        checkpointer: Checkpointer,
        applied_in: fn(&Path) -> io::Result<Option<Bytes>>,
    ) -> io::Result<SnapshotDir> {
        std::fs::create_dir(path)?;
        let data = path.join(DATA);
        checkpointer(&data)?;
        let applied = applied_in(&data)?.as_ref().map(Applied::decode).transpose()?;
        let meta = SnapshotMeta {
            last_log_id: applied.as_ref().map(|applied| applied.last),
            last_membership: applied.map_or_else(StoredMembership::default, |a| a.membership),
        };
        let known = self.current().or_else(|| self.parent.lock().upgrade().map(SnapshotDir));
        let known = known.as_ref().map(|dir| (dir.data(), dir.manifest()));
        let manifest = Manifest { meta, files: files::describe(&data, known)? };
        self.publish(path, manifest)
    }

    /// Makes a snapshot that arrived the current one.
    pub fn adopt(&self, dir: SnapshotDir) -> io::Result<SnapshotDir> {
        if dir.0.path.starts_with(&self.root) {
            return Ok(dir);
        }
        let adopted = self.publish(&dir.0.path, dir.0.manifest.clone())?;
        self.incoming.forget(adopted.manifest())?;
        Ok(adopted)
    }

    /// A copy for the state machine, to be given back by [`installed`](Self::installed).
    pub fn copy(&self, dir: &SnapshotDir) -> io::Result<PathBuf> {
        files::remove_if_there(&self.installing)?;
        files::copy_dir(&dir.data(), &self.installing, dir.manifest())?;
        Ok(self.installing.clone())
    }

    /// Removes the copy that the state machine was made from. As long as it is there, nothing of what it
    /// shares with the snapshot looks [stale](Self::is_stale).
    pub fn installed(&self) -> io::Result<()> {
        files::remove_if_there(&self.installing)
    }

    /// Takes a step of installing a snapshot, and again for as long as it fails for want of room: consensus has no
    /// way back from there.
    pub async fn with_room<T, F>(&self, step: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        let mut done = step().await;
        if lacks_room(&done) {
            tracing::warn!(
                "disk full: the leader's snapshot cannot be installed until space is freed"
            );
        }
        while lacks_room(&done) && !self.is_closed.load(Ordering::Relaxed) {
            tokio::time::sleep(PAUSE).await;
            done = step().await;
        }
        done
    }

    /// Nothing waits for room from now on.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// Writes the manifest, gives the directory its name and makes it the current snapshot.
    fn publish(&self, path: &Path, manifest: Manifest) -> io::Result<SnapshotDir> {
        let target = self.free_path(&manifest.name());
        manifest::write(path, &manifest)?;
        std::fs::rename(path, &target)?;
        files::sync_dir(&self.root)?;
        let dir = SnapshotDir::new(target, manifest);
        self.replace_current(dir.clone());
        Ok(dir)
    }

    /// A path of this name, or one like it if that is taken: somebody may read what is there.
    fn free_path(&self, name: &str) -> PathBuf {
        let mut path = self.root.join(name);
        let mut number = 1;
        while path.exists() {
            number += 1;
            path = self.root.join(format!("{name}-{number}"));
        }
        path
    }

    fn replace_current(&self, dir: SnapshotDir) {
        let mut current = self.current.lock();
        let is_newer =
            current.as_ref().is_none_or(|old| old.meta().last_log_id <= dir.meta().last_log_id);
        let old = if is_newer { current.replace(dir) } else { Some(dir) };
        drop(current);
        if let Some(old) = old {
            old.0.superseded.store(true, Ordering::Release);
        }
    }
}

/// Whether something has failed for want of room.
pub(crate) fn lacks_room<T>(done: &io::Result<T>) -> bool {
    done.as_ref().is_err_and(crate::error::is_out_of_space)
}

#[cfg(test)]
mod tests;
