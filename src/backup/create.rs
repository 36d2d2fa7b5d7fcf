//! Taking a backup: of a checkpoint of each shard the files that the last backup lacks, then the manifest.

use std::collections::BTreeMap;
use std::fs::{DirEntry, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use raft::Mutant;
use serde::{Deserialize, Serialize};
use storage::Store;

use super::catalog::{BACKUPS, CHUNK_BYTES, FILES, Manifest, Part, StoredFile, owner_of};
use super::restore::{digest_of, open};
use super::{BackupId, Check, Error, Meter, REQUESTS_MAX, Repository, Result, on_disk};
use talus_base::clock::steady_clock_ms;
use talus_replication::transaction::rows;

/// The state of a replica at one log index, in hard links to its files.
pub struct Checkpoint {
    dir: PathBuf,
    pub(super) id: BackupId,
}

impl Checkpoint {
    /// Makes one of the store of a node, in a directory that does not exist yet. The caller removes that.
    ///
    /// # Errors
    /// When the disk is full, or fails.
    pub async fn take(store: Arc<Store>, node: u64, dir: &Path) -> Result<Self> {
        let take = move |dir: &Path| -> io::Result<Self> {
            store.checkpoint(dir).map_err(io::Error::other)?;
            let record = Store::applied_in(dir).map_err(io::Error::other)?;
            let index = record.as_ref().map_or(Ok(0), raft::applied_index)?;
            let time_ms = steady_clock_ms().max(store.log_time());
            Ok(Self { dir: dir.into(), id: BackupId { time_ms, index, node } })
        };
        on_disk(dir, take).await
    }

    /// Moves an earlier checkpoint of a data shard to `dir`, which the caller removes.
    #[doc(hidden)]
    pub async fn adopt(from: &Path, node: u64, dir: PathBuf) -> Result<Self> {
        let adopt = move |from: &Path| -> io::Result<Self> {
            std::fs::rename(from, &dir)?;
            let record = Store::applied_in(&dir).map_err(io::Error::other)?;
            let index = record.as_ref().map_or(Ok(0), raft::applied_index)?;
            Ok(Self { dir, id: BackupId { time_ms: steady_clock_ms(), index, node } })
        };
        on_disk(from, adopt).await
    }

    /// The last log entry that it holds.
    pub fn index(&self) -> u64 {
        self.id.index
    }
}

/// A backup that is begun: all that a node has to know to write a part of it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Draft {
    /// Which it will be.
    pub id: BackupId,
    /// The newest one when it began.
    base: Option<BackupId>,
    /// Whether it may share files with that: not with a damaged one.
    shares: bool,
}

impl Repository {
    /// Begins a backup with a checkpoint of the system shard.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn draft(&self, of: &Checkpoint) -> Result<Draft> {
        let base = self.backups().await?.pop();
        // Whatever the clocks of two nodes say.
        let earliest = base.map_or(0, |base| base.id.time_ms.saturating_add(1));
        let id = BackupId { time_ms: of.id.time_ms.max(earliest), ..of.id };
        let shares = base.is_some_and(|base| base.check != Check::Damaged);
        Ok(Draft { id, base: base.map(|base| base.id), shares })
    }

    /// Writes a part of a backup from a checkpoint, which is of no use afterwards.
    ///
    /// # Errors
    /// When the location or the disk fails.
    pub async fn write_part(&self, draft: Draft, of: Checkpoint, meter: &Meter) -> Result<Part> {
        self.write_paused_part(draft, of, None, None, meter).await
    }

    /// Like [`Self::write_part`], but fails unless the checkpoint contains `pause`. It also shares files with an
    /// `earlier` part of the same draft.
    #[doc(hidden)]
    pub async fn write_paused_part(
        &self,
        draft: Draft,
        of: Checkpoint,
        pause: Option<u64>,
        earlier: Option<Part>,
        meter: &Meter,
    ) -> Result<Part> {
        // An attempt that was given up may still be writing, so not even the same shard has the same name twice.
        let owner = format!("{}.{:016x}", draft.id, rand::random::<u64>());
        let (node, mut stored) = (of.id.node, self.shared_files(draft).await?);
        stored.extend(by_origin(Vec::from_iter(earlier)));
        let mut files = on_disk(&of.dir, move |dir| files_in(dir, node, &owner)).await?;
        let mut lacking = Vec::new();
        for file in &mut files {
            match file.origin.as_ref().and_then(|origin| stored.remove(origin)) {
                Some(same) => *file = same,
                None => lacking.push(file.clone()),
            }
        }
        meter.begin(lacking.iter().map(|file| file.bytes).sum());
        for file in &lacking {
            let chunks = stream::iter(file.chunks()).map(|n| self.upload(&of.dir, file, n, meter));
            chunks.buffered(REQUESTS_MAX).try_collect::<()>().await?;
        }
        // Only now: opening a checkpoint changes its files.
        let store = open(&of.dir).await?;
        if let Some(id) = pause.filter(|_| !Mutant::CopyAfterPauseEnded.is_on()) {
            let gate = rows::gate(&store.view(0, 0)).map_err(|why| Error::local(&of.dir, why))?;
            if !gate.has_pause(id) {
                return Err(Error::pause_ended());
            }
        }
        let (slots, digest) = (store.slots(), digest_of(&store, &of.dir).await?);
        Ok(Part { slots, index: of.id.index, time_ms: store.log_time(), digest, files })
    }

    /// Makes a backup of its parts, or removes what there is of them if not all were written.
    ///
    /// # Errors
    /// That of the parts; or when the location fails, or another backup was finished first.
    pub async fn finish(&self, draft: Draft, parts: Result<Vec<Part>>) -> Result<BackupId> {
        let id = draft.id;
        let written = match parts.and_then(|parts| self.check_parts(id, &parts).map(|()| parts)) {
            Ok(parts) => {
                // If this fails it may yet arrive, so its files must stay.
                self.location.put_json(&self.name(BACKUPS, id), &Manifest::of(parts)).await?;
                self.check_is_next(draft).await
            }
            Err(error) => Err(error),
        };
        if written.is_err() {
            // What stays is pruned after a later backup.
            let _ = self.withdraw(id).await;
        }
        written.map(|()| id)
    }

    async fn check_is_next(&self, Draft { id, base, .. }: Draft) -> Result<()> {
        let newest = self.backups().await?.into_iter().map(|it| it.id).rfind(|it| *it != id);
        if newest == base { Ok(()) } else { Err(Error::Overtaken) }
    }

    /// The files that a backup need not store again, by their origin. Those of a shard may have been its parent's.
    async fn shared_files(&self, draft: Draft) -> Result<BTreeMap<String, StoredFile>> {
        let Some(base) = draft.base.filter(|_| draft.shares) else { return Ok(BTreeMap::new()) };
        let parts = match self.parts(base).await {
            Err(Error::Damaged { .. }) => self.mark(base, false).await.map(|()| Vec::new())?,
            parts => parts?,
        };
        Ok(by_origin(parts))
    }

    async fn upload(&self, dir: &Path, file: &StoredFile, chunk: u64, meter: &Meter) -> Result<()> {
        let bytes = file.chunk_bytes(chunk);
        meter.pass(bytes).await;
        let read = move |path: &Path| {
            let mut content = vec![0; bytes as usize];
            File::open(path)?.read_exact_at(&mut content, chunk * CHUNK_BYTES).map(|()| content)
        };
        let content = on_disk(&dir.join(&file.name), read).await?;
        self.location.put(&self.name(FILES, file.chunk_name(chunk)), content).await
    }

    async fn withdraw(&self, id: BackupId) -> Result<()> {
        for folder in [BACKUPS, FILES] {
            let mut names = self.list(folder).await?;
            names.retain(|name| owner_of(name) == Some(id));
            self.delete(folder, names).await?;
        }
        Ok(())
    }
}

fn by_origin(parts: Vec<Part>) -> BTreeMap<String, StoredFile> {
    let files = parts.into_iter().flat_map(|part| part.files);
    files.filter_map(|file| Some((file.origin.clone()?, file))).collect()
}

fn files_in(dir: &Path, node: u64, owner: &str) -> io::Result<Vec<StoredFile>> {
    std::fs::read_dir(dir)?.map(|entry| describe(&entry?, node, owner)).collect()
}

fn describe(entry: &DirEntry, node: u64, owner: &str) -> io::Result<StoredFile> {
    let (name, data) = (entry.file_name().to_string_lossy().into_owned(), entry.metadata()?);
    let (inode, written) = (data.ino(), (data.mtime(), data.mtime_nsec()));
    let origin = format!("{node}/{name}/{inode}/{}.{:09}", written.0, written.1);
    let origin = name.ends_with(".sst").then_some(origin);
    Ok(StoredFile { name, bytes: data.len(), origin, owner: owner.into() })
}
