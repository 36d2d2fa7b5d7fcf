//! Restoring: the files of each part of a backup, checked by the digest of their state; then its `replay`.
//!
//! Invariants
//! * The shards that are restored have each slot of the plan's scope once.

use std::fs::{DirBuilder, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use raft::sync_dir;
use storage::{Options, SLOTS, Shared, Store};
use tokio::time::sleep;

use super::catalog::{BACKUPS, CHUNK_BYTES, FILES, Part, StoredFile, covers_once};
use super::plan::Scope;
use super::replay::Replay;
use super::{BackupId, Error, Meter, Plan, REQUESTS_MAX, Repository, Result, on_disk};
use talus_base::config::Disk;
use talus_base::identity::Seed;
use talus_replication::keyspace::level;

/// For a store that is read once; a node takes it on top of its own.
const DIGEST_MEMORY_BYTES: usize = 16 << 20;
/// Between two looks at work that tells nobody.
const PAUSE: Duration = Duration::from_millis(20);

/// The state of a shard that was restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Its slots.
    pub slots: Range<u16>,
    /// The last log entry that it holds.
    pub index: u64,
    /// Its archive ends before the time that was asked for, or there is none: it was idle, or its last writes are not there.
    pub is_open: bool,
    /// Its log time, in milliseconds since 1970.
    pub time_ms: u64,
    /// Its keys, in all databases.
    pub keys: u64,
    /// As `talus cluster digest` told it then.
    pub digest: String,
}

impl Repository {
    /// Carries a plan out in a seed, and returns the shards by their slots. Unless it `keeps` them, each makes room for
    /// the next, and all of the backup is fetched even if the replay fails.
    ///
    /// # Errors
    /// Outside those of the backup, [`Error::Damaged`] if the fault is its own. Inside those of the replay.
    pub async fn restore(
        &self,
        plan: &Plan,
        seed: &Seed,
        keeps: bool,
        meter: &Meter,
    ) -> Result<Result<Vec<Restored>>> {
        let parts = self.parts(plan.backup).await?;
        if let Some(portion) = plan.portion.clone() {
            on_disk(&seed.dir(), move |dir| portion.write(dir)).await?;
        }
        let (scope, first_store) = (plan.scope.clone(), seed.store_dir());
        // Stores are narrowed to the scope at the end.
        let keeps = keeps || scope != Scope::ALL;
        let replay = Replay { repository: self, plan, scope, first_store, keeps, meter };
        let bytes = replay.bytes(&parts);
        on_disk(&seed.dir(), move |dir| check_room(dir, if keeps { bytes } else { 0 })).await?;
        meter.begin(bytes);
        Ok(match replay.run(&parts).await? {
            Ok(shards) => replay.finish(&parts, shards).await.and_then(|all| whole(plan, all)),
            Err(error) => Err(error),
        })
    }

    /// Restores the latest state of a slot range, stopping at a gap in an archive. The stores are at
    /// [`Seed::shard_dir`] and cover exactly that range. There are several if it has been split. They keep their
    /// prepared transactions, which the running cluster resolves.
    #[doc(hidden)]
    pub async fn restore_range(
        &self,
        slots: Range<u16>,
        seed: &Seed,
        meter: &Meter,
    ) -> Result<Vec<Restored>> {
        let plan = self.plan_range(slots).await?;
        self.restore(&plan, seed, true, meter).await?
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
    pub(super) async fn of(store: &Arc<Store>, dir: &Path) -> Result<Self> {
        let (digest, time_ms) = (digest_of(store, dir).await?, store.log_time());
        let index = store.applied().as_ref().map_or(Ok(0), raft::applied_index);
        let index = index.map_err(|why| Error::local(dir, why))?;
        let (slots, store) = (store.slots(), Arc::clone(store));
        // Just after a split its figures include the keys of its neighbour.
        let count = move |_: &Path| {
            let databases = store.view(0, 0).databases();
            let keys = databases.into_iter().map(|db| store.view(db, 0).own_key_count());
            keys.sum::<storage::Result<u64>>()
        };
        Ok(Self { slots, index, is_open: false, time_ms, keys: on_disk(dir, count).await?, digest })
    }
}

/// The shards in order, if they are the state that a plan is for.
fn whole(plan: &Plan, mut shards: Vec<Restored>) -> Result<Vec<Restored>> {
    shards.sort_by_key(|shard| (shard.slots.start, shard.slots.end));
    if !covers_once(&plan.scope.slots, shards.iter().map(|shard| &shard.slots)) {
        let why = format!(
            "restoring backup {} produces shards that do not cover every slot exactly once",
            plan.backup
        );
        return Err(Error::OutOfReach(why));
    }
    plan.check_is_passed(shards.iter().map(|shard| shard.is_open)).map(|()| shards)
}

fn create_with_room(dir: &Path, bytes: u64) -> io::Result<()> {
    // It holds all data, decrypted, and may lie where others look.
    DirBuilder::new().mode(0o700).create(dir)?;
    check_room(dir, bytes)
}

fn check_room(dir: &Path, bytes: u64) -> io::Result<()> {
    match Disk::of(dir).map(|disk| disk.free_bytes).filter(|free| *free < bytes) {
        Some(free) => Err(io::Error::other(format!(
            "not enough disk space: {bytes} bytes are needed, {free} are free"
        ))),
        None => Ok(()),
    }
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
