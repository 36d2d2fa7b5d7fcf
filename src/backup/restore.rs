//! Restoring: the files of a backup, checked by the digest of their state; then entries of the archive,
//! applied by the keyspace as they were at first.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use raft::{Committed, StateMachine, detached_record, sync_dir};
use serde::Serialize;
use storage::{Options, SLOTS, Shared, Store};
use tokio::time::sleep;

use super::catalog::{BACKUPS, CHUNK_BYTES, FILES, StoredFile};
use super::{BackupId, Error, Meter, Plan, REQUESTS_MAX, Repository, Result, on_disk};
use crate::config::Disk;
use crate::identity::Seed;
use crate::keyspace::{Home, Keyspace, level};

/// For a store that is read once; a node takes it on top of its own.
const DIGEST_MEMORY_BYTES: usize = 16 << 20;
const REPLAY_MEMORY_BYTES: usize = 256 << 20;
/// Between two looks at work that tells nobody.
const PAUSE: Duration = Duration::from_millis(20);

/// A state that was restored.
#[derive(Debug, Serialize)]
pub struct Restored {
    /// Its last log entry.
    pub index: u64,
    /// Its log time, in milliseconds since 1970.
    pub time_ms: u64,
    /// Its keys, in all databases.
    pub keys: u64,
    /// As `talus cluster digest` told it at that index.
    pub digest: String,
}

impl Repository {
    /// Restores a backup into a directory that does not exist yet, and compares its digest with that of the
    /// original, which is returned. So many bytes of that disk stay free.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the fault is the backup's.
    pub async fn fetch(
        &self,
        id: BackupId,
        dir: &Path,
        spare: u64,
        meter: &Meter,
    ) -> Result<String> {
        let manifest = self.manifest(id).await?;
        let needed = manifest.bytes().saturating_add(spare);
        on_disk(dir, move |dir| create_with_room(dir, needed)).await?;
        meter.begin(manifest.bytes());
        for file in &manifest.files {
            self.download(file, &dir.join(&file.name), meter).await?;
        }
        on_disk(dir, sync_dir).await?;
        let (found, wanted) = (digest_in(dir).await?, manifest.digest);
        if found != wanted {
            let why = format!("restores to the digest {found} instead of {wanted}");
            return Err(self.location.damaged(&self.name(BACKUPS, id), why));
        }
        Ok(found)
    }

    /// Applies the archive to the backup of a plan, which was [fetched](Self::fetch) into a seed and has this digest.
    ///
    /// # Errors
    /// When the archive is damaged or cannot be read, or the disk is full.
    pub async fn replay(
        &self,
        plan: &Plan,
        seed: &Seed,
        digest: String,
        meter: &Meter,
    ) -> Result<Restored> {
        let dir = &seed.dir();
        let options = Options { waits_for_room: false, ..Options::default() };
        let home = Home::new(dir.clone(), options, Shared::new(REPLAY_MEMORY_BYTES));
        let keyspace = on_disk(dir, |_| Keyspace::open(home)).await?;
        let store = keyspace.current().load_full();
        let replayed = async {
            self.apply(plan, keyspace, dir, meter).await?;
            if plan.segments.is_empty() { Ok(digest) } else { digest_of(&store, dir).await }
        };
        let digest = replayed.await;
        let keys = store.stats().dbs.iter().map(|db| db.keys).sum();
        let time_ms = store.log_time();
        let closed = on_disk(dir, move |_| store.close()).await;
        let digest = digest?;
        closed.map(|()| Restored { index: plan.index, time_ms, keys, digest })
    }

    async fn apply(
        &self,
        plan: &Plan,
        mut keyspace: Keyspace,
        dir: &Path,
        meter: &Meter,
    ) -> Result<()> {
        let read = stream::iter(plan.segments.clone()).map(|segment| self.entries(segment));
        let (mut read, mut applied) = (read.buffered(REQUESTS_MAX), plan.backup.index);
        meter.begin(0);
        while let Some(mut entries) = read.try_next().await? {
            let commands = entries.iter().flat_map(|entry| &entry.command);
            meter.pass(commands.map(|command| command.len() as u64).sum()).await;
            entries.retain(|entry| (applied + 1..=plan.index).contains(&entry.index));
            applied += entries.len() as u64;
            if let Some(last) = entries.last_mut().filter(|_| applied == plan.index) {
                last.command = plan.last.clone().or(last.command.take());
            }
            keyspace = on_disk(dir, move |_| apply_all(keyspace, &entries)).await?;
        }
        assert_eq!(applied, plan.index, "the segments of a plan lead to its index");
        Ok(())
    }

    async fn download(&self, file: &StoredFile, path: &Path, meter: &Meter) -> Result<()> {
        let target = Arc::new(on_disk(path, |path| File::create_new(path)).await?);
        let chunks = stream::iter(file.chunks()).map(|number| {
            let (name, target) = (self.name(FILES, file.chunk_name(number)), Arc::clone(&target));
            async move {
                meter.pass(file.chunk_bytes(number)).await;
                let content = self.location.get(&name).await?;
                on_disk(path, move |_| target.write_all_at(&content, number * CHUNK_BYTES)).await
            }
        });
        chunks.buffered(REQUESTS_MAX).try_collect::<()>().await?;
        on_disk(path, move |_| target.sync_all()).await
    }
}

fn create_with_room(dir: &Path, bytes: u64) -> io::Result<()> {
    // It holds all data, decrypted, and may lie where others look.
    DirBuilder::new().mode(0o700).create(dir)?;
    match Disk::of(dir).map(|disk| disk.free_bytes).filter(|free| *free < bytes) {
        Some(free) => Err(io::Error::other(format!("{bytes} bytes are needed, {free} are free"))),
        None => Ok(()),
    }
}

fn apply_all(mut keyspace: Keyspace, mut entries: &[Committed]) -> io::Result<Keyspace> {
    while !entries.is_empty() {
        let record = |count: usize| detached_record(entries[count - 1].index);
        entries = &entries[keyspace.apply(entries, &record)?.len()..];
    }
    Ok(keyspace)
}

/// The digest of the state in a directory that no store has open.
pub(super) async fn digest_in(dir: &Path) -> Result<String> {
    let open = |dir: &Path| {
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir, &options, &Shared::new(DIGEST_MEMORY_BYTES));
        store.map_err(io::Error::other).and_then(|it| level::check(it.level()).map(|()| it))
    };
    digest_of(&on_disk(dir, open).await?, dir).await
}

/// No thread waits for it, so that it ends at once when nobody does.
async fn digest_of(store: &Arc<Store>, dir: &Path) -> Result<String> {
    let store = Arc::clone(store);
    let digester = on_disk(dir, move |_| store.digester(0..SLOTS)).await?;
    while !digester.is_finished() {
        sleep(PAUSE).await;
    }
    let digest = digester.wait().map_err(|why| Error::local(dir, why))?;
    Ok(format!("{:032x}", u128::from_be_bytes(digest.hash)))
}
