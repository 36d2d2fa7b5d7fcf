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
use storage::{Options, SLOTS, Shared, Store};
use tokio::time::sleep;

use super::catalog::{BACKUPS, CHUNK_BYTES, FILES, Part, StoredFile};
use super::plan::has_shards;
use super::{BackupId, Error, Meter, Plan, REQUESTS_MAX, Repository, Result, on_disk};
use crate::commands::DATABASES;
use crate::config::Disk;
use crate::identity::Seed;
use crate::keyspace::{Home, Keyspace, level};

/// For a store that is read once; a node takes it on top of its own.
const DIGEST_MEMORY_BYTES: usize = 16 << 20;
const REPLAY_MEMORY_BYTES: usize = 256 << 20;
/// Between two looks at work that tells nobody.
const PAUSE: Duration = Duration::from_millis(20);

/// A state that was restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Its log time, in milliseconds since 1970.
    pub time_ms: u64,
    /// Its keys, in all databases.
    pub keys: u64,
    /// As `talus cluster digest` told it then.
    pub digest: String,
}

impl Repository {
    /// Restores each part of a backup into a seed. Unless it `keeps` them, each makes room for the next.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the fault is the backup's.
    pub async fn fetch(
        &self,
        id: BackupId,
        seed: &Seed,
        keeps: bool,
        meter: &Meter,
    ) -> Result<Vec<Restored>> {
        let (parts, mut restored) = (self.parts(id).await?, Vec::new());
        let (bytes, keeps) = (Part::bytes(&parts), keeps || parts.len() == 1);
        on_disk(&seed.dir(), move |dir| check_room(dir, if keeps { bytes } else { 0 })).await?;
        meter.begin(bytes);
        for (place, part) in parts.iter().enumerate() {
            let dir = if place == 0 { seed.store_dir() } else { seed.shard_dir(part.slots.start) };
            restored.push(self.fetch_part(id, part, &dir, 0, meter).await?);
            if !keeps {
                on_disk(&dir, |dir| std::fs::remove_dir_all(dir)).await?;
            }
        }
        Ok(restored)
    }

    /// Restores a part into a directory that does not exist yet, and compares it with the original. So many bytes of
    /// that disk stay free.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the fault is the backup's.
    pub async fn fetch_part(
        &self,
        id: BackupId,
        part: &Part,
        dir: &Path,
        spare: u64,
        meter: &Meter,
    ) -> Result<Restored> {
        let needed = Part::bytes(std::slice::from_ref(part)).saturating_add(spare);
        on_disk(dir, move |dir| create_with_room(dir, needed)).await?;
        for file in &part.files {
            self.download(file, &dir.join(&file.name), meter).await?;
        }
        on_disk(dir, sync_dir).await?;
        let store = open(dir).await?;
        let (found, wanted) = (Restored::of(&store, dir).await?, &part.digest);
        let why = if found.digest != *wanted {
            format!("restores to the digest {} instead of {wanted}", found.digest)
        } else if store.slots() != part.slots {
            format!("restores to the slots {:?} instead of {:?}", store.slots(), part.slots)
        } else {
            return Ok(found);
        };
        Err(self.location.damaged(&self.name(BACKUPS, id), why))
    }

    /// Applies the archive to the backup of a plan, which was [fetched](Self::fetch) into a seed with this outcome.
    ///
    /// # Errors
    /// When the archive is damaged or cannot be read, or the disk is full.
    pub async fn replay(
        &self,
        plan: &Plan,
        seed: &Seed,
        fetched: Vec<Restored>,
        meter: &Meter,
    ) -> Result<Vec<Restored>> {
        if plan.segments.is_empty() {
            return Ok(fetched);
        } else if fetched.len() > 1 {
            return Err(has_shards(plan.backup));
        }
        let dir = &seed.dir();
        let options = Options { waits_for_room: false, ..Options::default() };
        let home = Home::new(dir.clone(), options, Shared::new(REPLAY_MEMORY_BYTES));
        let keyspace = on_disk(dir, |_| Keyspace::open(home)).await?;
        let store = keyspace.current().load_full();
        let replayed = async {
            self.apply(plan, keyspace, dir, meter).await?;
            Restored::of(&store, dir).await
        };
        let restored = replayed.await;
        let closed = on_disk(dir, move |_| store.close()).await;
        let restored = restored?;
        closed.map(|()| vec![restored])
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

impl Restored {
    async fn of(store: &Arc<Store>, dir: &Path) -> Result<Self> {
        let (digest, time_ms) = (digest_of(store, dir).await?, store.log_time());
        let store = Arc::clone(store);
        // Just after a split its figures include the keys of its neighbour.
        let count = move |_: &Path| {
            let keys = (0..DATABASES).map(|db| store.view(db, 0).own_key_count());
            keys.sum::<storage::Result<u64>>()
        };
        Ok(Self { time_ms, keys: on_disk(dir, count).await?, digest })
    }
}

fn create_with_room(dir: &Path, bytes: u64) -> io::Result<()> {
    // It holds all data, decrypted, and may lie where others look.
    DirBuilder::new().mode(0o700).create(dir)?;
    check_room(dir, bytes)
}

fn check_room(dir: &Path, bytes: u64) -> io::Result<()> {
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

/// The store in a directory, to be read once.
pub(super) async fn open(dir: &Path) -> Result<Arc<Store>> {
    let open = |dir: &Path| {
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir, &options, &Shared::new(DIGEST_MEMORY_BYTES));
        store.map_err(io::Error::other).and_then(|it| level::check(it.level()).map(|()| it))
    };
    on_disk(dir, open).await
}

/// No thread waits for it, so that it ends at once when nobody does.
pub(super) async fn digest_of(store: &Arc<Store>, dir: &Path) -> Result<String> {
    let store = Arc::clone(store);
    let digester = on_disk(dir, move |_| store.digester(0..SLOTS)).await?;
    while !digester.is_finished() {
        sleep(PAUSE).await;
    }
    let digest = digester.wait().map_err(|why| Error::local(dir, why))?;
    Ok(format!("{:032x}", u128::from_be_bytes(digest.hash)))
}
