//! How large a disk is, and how much of it is free.

use std::path::Path;

/// A file system at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Disk {
    /// All of it.
    pub bytes: u64,
    /// What anybody may still write.
    pub free_bytes: u64,
}

impl Disk {
    /// That of a directory. None if it does not tell.
    pub fn of(dir: &Path) -> Option<Self> {
        let found = rustix::fs::statvfs(dir).ok()?;
        let [bytes, free_bytes] =
            [found.f_blocks, found.f_bavail].map(|blocks| blocks.saturating_mul(found.f_frsize));
        (bytes > 0).then_some(Self { bytes, free_bytes })
    }
}
