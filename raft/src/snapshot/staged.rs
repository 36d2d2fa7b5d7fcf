//! Snapshots that are prepared on this node but installed like those from a leader.

use std::io;
use std::path::Path;

use super::{DATA, Manifest, SnapshotDir, Snapshots, files};
use crate::machine::Checkpointer;
use crate::types::SnapshotMeta;

impl Snapshots {
    /// Writes a snapshot to the new directory `path`. It has no effect until it is [adopted](Self::adopt).
    pub fn stage(
        &self,
        path: &Path,
        meta: SnapshotMeta,
        checkpointer: Checkpointer,
    ) -> io::Result<SnapshotDir> {
        std::fs::create_dir(path)?;
        let data = path.join(DATA);
        checkpointer(&data)?;
        let current = self.current();
        let known = current.as_ref().map(|dir| (dir.data(), dir.manifest()));
        let manifest = Manifest { meta, files: files::describe(&data, known)? };
        Ok(SnapshotDir::new(path.into(), manifest))
    }
}
