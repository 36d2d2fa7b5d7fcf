//! The directory of a keyspace: the store in use, and the next one while a snapshot is installed.
//!
//! Invariants
//! * `CURRENT` names the store in use; switching it is one atomic rename.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::{replace_file, sync_dir};
use storage::{Options, Shared, Store};

use super::{level, unless_full};

/// Where the stores of a shard live, and how they are opened.
#[derive(Clone)]
pub struct Home {
    dir: PathBuf,
    options: Options,
    shared: Shared,
}

impl Home {
    /// Stores of one shard under `dir`.
    pub fn new(dir: PathBuf, options: Options, shared: Shared) -> Self {
        Self { dir, options, shared }
    }

    /// The same for another shard, whose store is opened only to be prepared.
    pub(super) fn beside(&self, dir: &Path) -> Self {
        let options = Options { background: false, ..self.options.clone() };
        Self::new(dir.into(), options, self.shared.clone().without_cache())
    }

    /// The directory of the store in use.
    ///
    /// # Errors
    /// When the directory cannot be read or `CURRENT` is damaged.
    pub fn current_dir(&self) -> io::Result<PathBuf> {
        match std::fs::read_to_string(self.dir.join("CURRENT")) {
            Ok(name) if is_store_name(&name) => Ok(self.dir.join(name)),
            Ok(name) => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{}: invalid store name: {name:?}", self.dir.join("CURRENT").display()),
            )),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(self.dir.join("store-1")),
            Err(error) => Err(error),
        }
    }

    pub(super) fn open(&self) -> io::Result<Arc<Store>> {
        std::fs::create_dir_all(&self.dir)?;
        let dir = self.current_dir()?;
        self.remove_strays(&dir)?;
        self.open_in(&dir)
    }

    fn open_in(&self, dir: &Path) -> io::Result<Arc<Store>> {
        let store = Store::open(dir, &self.options, &self.shared).map_err(unless_full)?;
        level::check(store.level())?;
        Ok(store)
    }

    /// Makes a new store out of a checkpoint and switches to it.
    pub(super) fn switch_to(&self, checkpoint: &Path) -> io::Result<Arc<Store>> {
        let name = next_store_name(&self.current_dir()?);
        let dir = self.dir.join(&name);
        match std::fs::remove_dir_all(&dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        link_all(checkpoint, &dir)?;
        sync_dir(&self.dir)?;
        let store = self.open_in(&dir)?;
        replace_file(&self.dir.join("CURRENT"), name.as_bytes())?;
        Ok(store)
    }

    fn remove_strays(&self, keep: &Path) -> io::Result<()> {
        for entry in std::fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let stray = path.file_name().and_then(|n| n.to_str()).is_some_and(is_store_name);
            if stray && path != keep {
                std::fs::remove_dir_all(&path)?;
            }
        }
        Ok(())
    }
}

fn is_store_name(name: &str) -> bool {
    name.strip_prefix("store-").is_some_and(|n| n.parse::<u64>().is_ok())
}

fn next_store_name(old: &Path) -> String {
    let number = old
        .file_name()
        .and_then(|n| n.to_str())
        .and_then(|n| n.strip_prefix("store-"))
        .and_then(|n| n.parse::<u64>().ok())
        .unwrap_or(0);
    format!("store-{}", number + 1)
}

/// Hard links where the file never changes again, copies where RocksDB appends to it.
fn link_all(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        let immutable = entry.path().extension().is_some_and(|e| e == "sst" || e == "blob");
        if immutable && std::fs::hard_link(entry.path(), &target).is_ok() {
            continue;
        }
        std::fs::copy(entry.path(), &target)?;
        std::fs::File::open(&target)?.sync_all()?;
    }
    sync_dir(to)
}
