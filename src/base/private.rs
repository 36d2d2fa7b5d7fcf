//! Directories that only their owner can access.

use std::fs::{DirBuilder, create_dir_all};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Creates a directory with mode 0700. An existing directory keeps its mode.
///
/// Missing parents follow the umask, so that the directory can be given to another user.
///
/// # Errors
/// If the directory or a parent cannot be created.
pub fn create_dir(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), create_dir_all)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}
