//! Taking a backup: the files of a checkpoint that the last backup lacks, then the manifest.

use std::collections::BTreeMap;
use std::fs::{DirEntry, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use storage::Store;

use super::catalog::{BACKUPS, CHUNK_BYTES, FILES, Manifest, StoredFile, owner_of};
use super::restore::digest_in;
use super::{Backup, BackupId, Check, Error, Meter, REQUESTS_MAX, Repository, Result, on_disk};
use crate::clock::wall_clock_ms;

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
            let time_ms = wall_clock_ms().max(store.log_time());
            Ok(Self { dir: dir.into(), id: BackupId { time_ms, index, node } })
        };
        on_disk(dir, take).await
    }

    /// The last log entry that it holds.
    pub fn index(&self) -> u64 {
        self.id.index
    }
}

impl Repository {
    /// Makes a backup of a checkpoint, which is of no use afterwards.
    ///
    /// # Errors
    /// When the location fails, or another backup is finished first.
    pub async fn create(&self, mut checkpoint: Checkpoint, meter: &Meter) -> Result<BackupId> {
        let base = self.backups().await?.pop();
        // Whatever the clocks of two nodes say.
        let earliest = base.map_or(0, |base| base.id.time_ms.saturating_add(1));
        checkpoint.id.time_ms = checkpoint.id.time_ms.max(earliest);
        let id = checkpoint.id;
        let written = match self.write_files(&checkpoint, base, meter).await {
            Ok(manifest) => {
                // If this fails it may yet arrive, so its files must stay.
                self.location.put_json(&self.name(BACKUPS, id), &manifest).await?;
                self.check_next_after(base, id).await
            }
            Err(error) => Err(error),
        };
        if written.is_err() {
            // What stays is pruned after a later backup.
            let _ = self.withdraw(id).await;
        }
        written.map(|()| id)
    }

    async fn write_files(
        &self,
        of: &Checkpoint,
        base: Option<Backup>,
        meter: &Meter,
    ) -> Result<Manifest> {
        let (id, mut stored) = (of.id, self.shared_files(base).await?);
        let mut files = on_disk(&of.dir, move |dir| files_in(dir, id)).await?;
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
        Ok(Manifest { digest: digest_in(&of.dir).await?, files })
    }

    async fn check_next_after(&self, base: Option<Backup>, id: BackupId) -> Result<()> {
        let newest = self.backups().await?.into_iter().map(|it| it.id).rfind(|it| *it != id);
        if newest == base.map(|base| base.id) { Ok(()) } else { Err(Error::Overtaken) }
    }

    /// The files that a backup need not store again, by their origin. One after a damaged one shares nothing.
    async fn shared_files(&self, base: Option<Backup>) -> Result<BTreeMap<String, StoredFile>> {
        let Some(base) = base.filter(|base| base.check != Check::Damaged) else {
            return Ok(BTreeMap::new());
        };
        let files = match self.manifest(base.id).await {
            Err(Error::Damaged { .. }) => self.mark(base.id, false).await.map(|()| Vec::new())?,
            manifest => manifest?.files,
        };
        Ok(files.into_iter().filter_map(|file| Some((file.origin.clone()?, file))).collect())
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

fn files_in(dir: &Path, id: BackupId) -> io::Result<Vec<StoredFile>> {
    std::fs::read_dir(dir)?.map(|entry| describe(&entry?, id)).collect()
}

fn describe(entry: &DirEntry, id: BackupId) -> io::Result<StoredFile> {
    let (name, data) = (entry.file_name().to_string_lossy().into_owned(), entry.metadata()?);
    let (node, inode, written) = (id.node, data.ino(), (data.mtime(), data.mtime_nsec()));
    let origin = format!("{node}/{name}/{inode}/{}.{:09}", written.0, written.1);
    let origin = name.ends_with(".sst").then_some(origin);
    Ok(StoredFile { name, bytes: data.len(), origin, owner: id.to_string() })
}
