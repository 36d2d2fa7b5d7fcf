//! The seed of a cluster: what a restore or an import has written into an empty data directory. That is the store of the
//! system shard and, if that has split, one for each of the others.
//!
//! The node that is first started there founds a cluster with it. Until then it is nobody's: it may be
//! copied or moved, and every copy founds a cluster of its own. A restore onto several nodes gives each a seed with
//! only some of the shards.
//!
//! Invariants
//! * A seed is whole from one rename on. Where one was begun and is not whole, no node starts, and the
//!   next attempt begins anew.
//! * There is no seed where a node lives, but for what is left of the one that it first started with.

use std::io;
use std::path::{Path, PathBuf};

use raft::sync_dir;

use super::{DataDir, DataError};

pub(super) const WHOLE: &str = "SEED";
pub(super) const BEGUN: &str = "SEED.new";
/// As the first store of a shard is called.
const STORE: &str = "store-1";

/// A seed that is being written. It is removed if it is dropped before it is [finished](Self::finish).
pub struct Seed(DataDir);

impl Seed {
    /// The file that marks a seed as one part of a restore. Only the first part has the system shard.
    #[doc(hidden)]
    pub const PART_FILE: &str = "PART";

    /// Begins one in a data directory, which is created if need be, and locked.
    ///
    /// # Errors
    /// When the directory has data already, or cannot be used.
    pub fn begin(data_dir: &Path) -> Result<Self, DataError> {
        let data = DataDir::open(data_dir)?;
        if data.current()?.is_some() || data_dir.join(WHOLE).exists() {
            return Err(DataError::Occupied(data_dir.into()));
        }
        let seed = Self(data);
        let dir = seed.dir();
        let made = remove_if_there(&dir).and_then(|()| crate::private::create_dir(&dir));
        made.and_then(|()| sync_dir(data_dir)).map_err(failed(&dir))?;
        Ok(seed)
    }

    /// The directory, empty at first, which may serve as the home of a keyspace.
    pub fn dir(&self) -> PathBuf {
        self.0.path.join(BEGUN)
    }

    /// Where in it the store belongs. Its applied record may be any, such as [`raft::detached_record`]: the
    /// log of the cluster goes on after that index.
    pub fn store_dir(&self) -> PathBuf {
        Self::store_in(&self.dir())
    }

    /// The same for the seed in `dir`.
    #[doc(hidden)]
    pub fn store_in(dir: &Path) -> PathBuf {
        dir.join(STORE)
    }

    /// Where the store of the shard belongs that begins at a slot. The directory above it may serve as its home.
    pub fn shard_dir(&self, first: u16) -> PathBuf {
        Self::shard_beside(&self.store_dir(), first)
    }

    /// The same in a seed whose first store is given.
    pub fn shard_beside(store: &Path, first: u16) -> PathBuf {
        store.with_file_name(format!("slots-{first}")).join(STORE)
    }

    /// Declares it whole. The stores are closed by now.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn finish(self) -> Result<(), DataError> {
        let (dir, data_dir) = (self.dir(), &self.0.path);
        let renamed = sync_dir(&dir).and_then(|()| std::fs::rename(&dir, data_dir.join(WHOLE)));
        renamed.and_then(|()| sync_dir(data_dir)).map_err(failed(&dir))
    }
}

impl Drop for Seed {
    fn drop(&mut self) {
        // What stays is removed by the next attempt.
        let _ = std::fs::remove_dir_all(self.dir());
    }
}

impl DataDir {
    /// The directory of a finished seed, which may not exist.
    #[doc(hidden)]
    pub fn seed_dir(&self) -> PathBuf {
        self.path.join(WHOLE)
    }

    /// The directory of the store that a cluster is to be founded with here, if there is one.
    ///
    /// # Errors
    /// When it is not whole.
    pub fn seed(&self) -> Result<Option<PathBuf>, DataError> {
        let (whole, store) = (self.path.join(WHOLE), self.path.join(WHOLE).join(STORE));
        if self.path.join(BEGUN).exists() {
            return Err(DataError::Unfinished(self.path.clone()));
        }
        let has_data = store.join("CURRENT").exists() || whole.join(Seed::PART_FILE).exists();
        if whole.exists() && !has_data {
            return Err(DataError::Damaged(whole));
        }
        Ok(whole.exists().then_some(store))
    }

    /// Removes the seed, once a life has begun.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn remove_seed(&self) -> Result<(), DataError> {
        let dir = self.path.join(WHOLE);
        remove_if_there(&dir).map_err(failed(&dir))
    }
}

fn remove_if_there(dir: &Path) -> io::Result<()> {
    if dir.exists() { std::fs::remove_dir_all(dir) } else { Ok(()) }
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> DataError {
    move |source| DataError::Io { path: path.into(), source }
}
