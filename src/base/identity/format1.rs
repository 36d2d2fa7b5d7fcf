//! Recognizes data directories of the release with store format 1, before and after their conversion.

use std::path::{Path, PathBuf};

use raft::{ClusterId, NodeId, replace_file, sync_dir};

use super::{DataDir, DataError, Identity, read_record};

/// The version of `IDENTITY` in that release.
const VERSION: u8 = 2;
/// Marks the state directory of a node that was upgraded from that release.
const MARKER: &str = "UPGRADED";
const MARKER_TEXT: &[u8] =
    b"Upgraded from store format 1. While this file exists, the default HTTP port is the client port + 1.\n";

/// Cluster, node, cluster name, incarnation, joining, replica and log ID.
type Record = ([u8; 16], NodeId, String, u64, bool, bool, Option<u32>);

#[doc(hidden)]
impl DataDir {
    /// The current state directory and the node's identity, if they are still in format 1.
    ///
    /// # Errors
    /// If the identity cannot be read.
    pub fn format_1_state(&self) -> Result<Option<(PathBuf, Identity)>, DataError> {
        let dir = self.current()?.map(|number| self.path.join(format!("life-{number}")));
        let Some(dir) = dir.filter(|dir| is_unconverted(dir)) else { return Ok(None) };
        let (cluster, node, name, incarnation, joining, replica, log): Record =
            read_record(&dir.join("IDENTITY"), VERSION)?;
        let mut identity =
            Identity { joining, replica, log, ..Identity::new(ClusterId(cluster), node, name) };
        // Writes are applied only if their incarnation is the newest, even after the clock was set back.
        identity.starts.count(incarnation);
        Ok(Some((dir, identity)))
    }

    /// Deletes what a crash has left of the state directory that the current one replaced.
    ///
    /// # Errors
    /// If the current state is incomplete, or the file system fails.
    pub fn remove_replaced_state(&self) -> Result<(), DataError> {
        let Some(mut life) = self.life()? else { return Ok(()) };
        let path = self.path.join(format!("life-{}", life.number.wrapping_sub(1)));
        if !path.exists() {
            return Ok(());
        }
        life.check(true)?;
        // The crash may have preceded the sync of `CURRENT`.
        let removed = sync_dir(&self.path).and_then(|()| std::fs::remove_dir_all(&path));
        removed.map_err(|source| DataError::Io { path, source })
    }
}

fn is_unconverted(state_dir: &Path) -> bool {
    std::fs::read(state_dir.join("IDENTITY")).is_ok_and(|record| record.first() == Some(&VERSION))
}

/// Whether that release created `data_dir`. This takes no lock.
pub(crate) fn created(data_dir: &Path) -> bool {
    std::fs::read_to_string(data_dir.join("CURRENT")).is_ok_and(|number| {
        let dir = data_dir.join(format!("life-{}", number.trim()));
        dir.join(MARKER).exists() || is_unconverted(&dir)
    })
}

/// Keeps [`created`] true when `next` becomes the current state directory.
pub(super) fn carry_marker(data_dir: &Path, next: &Path) -> Result<(), DataError> {
    if !created(data_dir) {
        return Ok(());
    }
    let path = next.join(MARKER);
    replace_file(&path, MARKER_TEXT).map_err(|source| DataError::Io { path, source })
}
