//! Private temporary space for commands that handle a whole data set.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// A directory that only this user can read. Dropping it removes it.
pub struct Scratch(PathBuf);

impl Scratch {
    /// Creates one in `parent`, which the user chooses with `flag`. The default is the system's temporary directory
    /// or, if that is unusable as in a read-only container, `$TALUS_NODE__DATA_DIR`.
    pub fn new(parent: Option<&Path>, flag: &str) -> io::Result<Self> {
        let create = |parent: &Path| {
            let dir = parent.join(format!("talus-scratch-{:08x}", rand::random::<u32>()));
            DirBuilder::new().mode(0o700).create(&dir).map(|()| Self(dir))
        };
        let first = parent.map_or_else(std::env::temp_dir, Path::to_owned);
        create(&first).or_else(|error| {
            let fallback = std::env::var_os("TALUS_NODE__DATA_DIR").filter(|_| parent.is_none());
            fallback.and_then(|dir| create(Path::new(&dir)).ok()).ok_or_else(|| {
                io::Error::other(format!(
                    "cannot create a temporary directory in {}: {error}; name a writable directory with {flag}",
                    first.display()
                ))
            })
        })
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// An unlinked file, whose space is freed even if the process is killed.
    pub fn into_file(self) -> io::Result<File> {
        File::create_new(self.0.join("file"))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // Nothing more can be done about what stays.
        let _ = fs::remove_dir_all(&self.0);
    }
}
