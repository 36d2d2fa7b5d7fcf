//! Converts a data directory with store format 1 at startup.
//!
//! The node keeps its identity, vote, log and applied position, so to Raft the upgrade is a restart: the next leader
//! decides which entries are committed. The result is built and verified in the next state directory. Replacing `CURRENT`
//! is the commit point, and the original is only read until then.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use raft::log::{Wal, WalOptions};
use raft::{ShardId, sync_dir};
use storage::{Format1Store, Options, Shared};

use talus_admin::failure::{Failure, data_failure};
use talus_base::config::Live;
use talus_base::identity::{DataDir, DataError, Identity};
use talus_base::units::size;
use talus_replication::keyspace::{Home, format1};

/// The conversion is sequential and gains nothing from larger caches.
const MEMORY_BYTES_MAX: u64 = 256 << 20;

/// A pending conversion.
pub struct Upgrade {
    /// The identity that the node keeps.
    pub identity: Identity,
    /// An estimate of the disk space that the conversion needs.
    pub bytes: u64,
    /// Absent if the node's first start ended before it created one.
    store: Option<Format1Store>,
    log_files: Vec<PathBuf>,
    shared: Shared,
}

/// Converts `data` if necessary, and cleans up after an interrupted conversion.
pub(crate) fn run(data: &DataDir, live: &Live) -> Result<(), Failure> {
    if let Some(upgrade) = Upgrade::find(data, live)? {
        let (path, needed) = (data.path().display(), size(upgrade.bytes));
        let keys = upgrade.store.as_ref().map_or(0, Format1Store::keys);
        tracing::info!(%path, keys, size = %needed, "converting the data from store format 1");
        let next = data.prepare().map_err(data_failure)?;
        if let Err(error) = upgrade.build(&next, live).and_then(|()| sync_dir(data.path())) {
            // If this fails, the next attempt removes it.
            let _ = fs::remove_dir_all(&next);
            return Err(failure(data, &error).help(format!(
                "the original data is unchanged; the conversion needs about {needed} of free disk \
                 space; {IF_DAMAGED}"
            )));
        }
        data.begin(upgrade.identity).map_err(data_failure)?;
        tracing::info!(
            "the data is converted and verified; a cluster resumes once a majority of its voters is upgraded"
        );
    }
    data.remove_replaced_state().map_err(data_failure)
}

const IF_DAMAGED: &str = "if files are damaged or missing, restore them, or upgrade the other members and replace this node";

fn failure(data: &DataDir, error: &io::Error) -> Failure {
    Failure::new(format!("{}: cannot convert from store format 1: {error}", data.path().display()))
}

impl Upgrade {
    /// The conversion that `data` needs, if any. This changes no files.
    ///
    /// # Errors
    /// If the directory has format 1 and cannot be read.
    pub fn find(data: &DataDir, live: &Live) -> Result<Option<Self>, Failure> {
        let state = data.format_1_state().map_err(data_failure)?;
        let opened = state.map(|(dir, identity)| Self::open(&dir, identity, live));
        opened.transpose().map_err(|error| failure(data, &error).help(IF_DAMAGED))
    }

    fn open(dir: &Path, identity: Identity, live: &Live) -> io::Result<Self> {
        let shared = Shared::new(live.data_bytes().min(MEMORY_BYTES_MAX) as usize);
        let open = |dir: &Path| Format1Store::open(dir).map_err(io::Error::other);
        let (has_run, log_files) = (identity.log.is_some(), list(&dir.join("log"))?);
        if has_run && log_files.is_empty() {
            return Err(io::Error::other(DataError::Missing(dir.join("log"))));
        }
        let mut source = store_dir(dir, &shared)?;
        let exists = has_run || source.join("CURRENT").exists();
        let mut store = exists.then(|| open(&source)).transpose()?;
        // The node may have stopped between receiving a snapshot and installing it.
        if let Some((index, snapshot)) = newest_snapshot(dir)?
            && Some(index) > applied_index(store.as_ref())?
        {
            source = snapshot.join("data");
            store = Some(open(&source)?);
        }
        let mut bytes = 0;
        for file in list(&source)?.iter().chain(&log_files) {
            bytes += file.metadata()?.len();
        }
        Ok(Self { identity, bytes, store, log_files, shared })
    }

    /// Fills the state directory `next`. Snapshots are left out, because Raft takes a new one when it needs it.
    fn build(&self, next: &Path, live: &Live) -> io::Result<()> {
        self.copy_log(&next.join("log"), live)?;
        let shard = next.join("shard-0");
        fs::create_dir(&shard)?;
        if let Some(store) = &self.store {
            format1::convert(store, &store_dir(next, &self.shared)?, &self.shared)?;
        }
        sync_dir(&shard)?;
        sync_dir(next)
    }

    /// The log format is unchanged. Opening the copy verifies its checksums.
    fn copy_log(&self, dir: &Path, live: &Live) -> io::Result<()> {
        fs::create_dir(dir)?;
        for file in &self.log_files {
            let copy = dir.join(file.file_name().unwrap_or_default());
            fs::copy(file, &copy)?;
            File::open(copy)?.sync_all()?;
        }
        sync_dir(dir)?;
        let segment_bytes = live.config().raft.log_segment_bytes.0;
        let options = WalOptions { id: self.identity.log, segment_bytes, ..WalOptions::default() };
        let (log, shards) = Wal::open(dir, options)?;
        log.close();
        let purged = shards.get(&ShardId::SYSTEM).and_then(|shard| shard.purged);
        if purged.map(|id| id.index) > applied_index(self.store.as_ref())? {
            return Err(io::Error::other("the store is older than the start of the Raft log"));
        }
        Ok(())
    }
}

fn store_dir(state_dir: &Path, shared: &Shared) -> io::Result<PathBuf> {
    Home::new(state_dir.join("shard-0"), Options::default(), shared.clone()).current_dir()
}

fn applied_index(store: Option<&Format1Store>) -> io::Result<Option<u64>> {
    store.and_then(Format1Store::applied).map(raft::applied_index).transpose()
}

/// A snapshot directory is named `INDEX-TERM` once it is complete.
fn newest_snapshot(state_dir: &Path) -> io::Result<Option<(u64, PathBuf)>> {
    let index = |dir: &Path| dir.file_name()?.to_str()?.split_once('-')?.0.parse::<u64>().ok();
    let snapshots = list(&state_dir.join("shard-0/snapshots"))?;
    Ok(snapshots.into_iter().filter_map(|dir| Some((index(&dir)?, dir))).max())
}

/// The entries of a directory that may not exist.
fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}
