//! Checkpoints: a copy of the store in another directory, made of hard links.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::core::Core;
use crate::error::Result;
use crate::rocks::Rocks;
use crate::root::Root;
use crate::store::Store;

/// Makes a checkpoint, on any thread, while commits go on.
pub struct Checkpointer {
    core: Arc<Core>,
}

impl Checkpointer {
    /// Makes the checkpoint in a directory that does not exist yet. It holds the state after some
    /// entry: the last one committed before the checkpointer was made, or a later one;
    /// [`Store::applied_in`] tells which. If it [lacks room](crate::Error::lacks_room), the store is unharmed.
    pub fn run(&self, dir: &Path) -> Result<()> {
        self.core.with_room(|| self.core.rocks.flush())?;
        self.core.rocks.writable()?.checkpoint(dir)
    }
}

impl Store {
    /// Drains, and returns what makes a checkpoint on another thread.
    pub fn checkpointer(&self) -> Result<Checkpointer> {
        self.core.drain()?;
        Ok(Checkpointer { core: self.core.clone() })
    }

    /// Makes a checkpoint in a directory that does not exist yet.
    pub fn checkpoint(&self, dir: &Path) -> Result<()> {
        self.checkpointer()?.run(dir)
    }

    /// The applied record in a directory that no store has open, which stays as it is.
    pub fn applied_in(dir: &Path) -> Result<Option<Bytes>> {
        let root = Rocks::root_in(dir)?;
        Ok(root.map(|root| Root::decode(&root)).transpose()?.and_then(|(_, applied)| applied))
    }
}
