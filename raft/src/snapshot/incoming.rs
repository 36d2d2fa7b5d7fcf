//! The files of snapshots that arrive.
//!
//! ```text
//! incoming/<size>-<crc32>-<name>        one that is here: checked, and on disk
//! incoming/part-<size>-<crc32>-<name>   one of which the rest is still to come
//! incoming/<number>/data/<name>         all of a snapshot, on its way to be installed
//! ```
//! A name says what its file holds when it is whole. So what is here serves any later snapshot that
//! has the same file, also after a restart, and nothing is read again to find out whether it does.
//!
//! Invariants
//! * Only parts are written, and a part has no other name. What is whole may be a file of the running
//!   store as well.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use proto::node::v1::{SnapshotChunk, SnapshotFile};
use rustix::fs::{Advice, fadvise};

use super::{DATA, Manifest, files};

/// What arrives is synced whenever this much has come: the sender waits for the disk, and so do all logs on it, but
/// never for long.
const SYNCED_BYTES: u64 = 1 << 20;

/// The directory.
pub(crate) struct Incoming(PathBuf);

impl Incoming {
    /// Finds what has arrived before. Snapshots that were to be installed are gathered again.
    pub fn open(dir: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(Self(dir))
    }

    /// Removes the files that a snapshot does not consist of.
    pub fn keep_for(&self, files: &[SnapshotFile]) -> io::Result<()> {
        let names = files.iter().flat_map(|file| [name(file), part_name(file)]);
        let wanted: BTreeSet<OsString> = names.map(OsString::from).collect();
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            if entry.file_type()?.is_file() && !wanted.contains(&entry.file_name()) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Whether a file is here.
    pub fn has(&self, file: &SnapshotFile) -> bool {
        self.whole(file).exists()
    }

    /// Takes a file from elsewhere, where nobody writes it any more.
    pub fn link(&self, file: &SnapshotFile, from: &Path) -> io::Result<()> {
        fs::hard_link(from, self.whole(file))
    }

    /// How much there is of a file that is not here as a whole.
    pub fn length(&self, file: &SnapshotFile) -> io::Result<u64> {
        let part = self.part(file);
        match fs::metadata(&part) {
            Ok(found) if found.len() < file.size => Ok(found.len()),
            // The end came before it was checked. That is rare, so it is sent again.
            Ok(_) => fs::remove_file(part).map(|()| 0),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Goes on with a file where it ends.
    pub fn resume(&self, file: &SnapshotFile) -> io::Result<Part> {
        let path = self.part(file);
        let out = OpenOptions::new().create(true).append(true).open(&path)?;
        let (length, crc32) = files::checksum(&path)?;
        let crc = crc32fast::Hasher::new_with_initial(crc32);
        Ok(Part { file: file.clone(), path, whole: self.whole(file), out, length, crc })
    }

    /// Puts the files of a snapshot into a directory of their own, where no later transfer looks. Until
    /// it is [forgotten](Self::forget) they are here as well, for another attempt.
    pub fn gather(&self, manifest: &Manifest, number: u64) -> io::Result<PathBuf> {
        if !manifest.files.iter().all(|file| self.has(file)) {
            return Err(files::invalid("the transfer ended early"));
        }
        let path = self.0.join(number.to_string());
        let data = path.join(DATA);
        fs::create_dir_all(&data)?;
        for file in &manifest.files {
            fs::hard_link(self.whole(file), data.join(&file.name))?;
        }
        [&data, &path, &self.0].into_iter().try_for_each(|dir| files::sync_dir(dir))?;
        Ok(path)
    }

    /// Removes the files of a snapshot that this node has.
    pub fn forget(&self, manifest: &Manifest) -> io::Result<()> {
        for file in &manifest.files {
            match fs::remove_file(self.whole(file)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn whole(&self, file: &SnapshotFile) -> PathBuf {
        self.0.join(name(file))
    }

    fn part(&self, file: &SnapshotFile) -> PathBuf {
        self.0.join(part_name(file))
    }
}

fn name(file: &SnapshotFile) -> String {
    format!("{}-{:08x}-{}", file.size, file.crc32, file.name)
}

fn part_name(file: &SnapshotFile) -> String {
    format!("part-{}", name(file))
}

/// A file that is arriving.
pub(crate) struct Part {
    file: SnapshotFile,
    path: PathBuf,
    /// Where it belongs when it is whole.
    whole: PathBuf,
    out: File,
    length: u64,
    crc: crc32fast::Hasher,
}

impl Part {
    /// Whether a chunk belongs to this file.
    pub fn is_of(&self, chunk: &SnapshotChunk) -> bool {
        self.file.name == chunk.name
    }

    /// Adds the next chunk.
    pub fn add(&mut self, chunk: &SnapshotChunk) -> io::Result<()> {
        if chunk.offset != self.length {
            return Err(files::invalid("a chunk out of order"));
        }
        let length = self.length + chunk.data.len() as u64;
        if length > self.file.size {
            return Err(files::invalid("a chunk beyond the end of its file"));
        }
        self.out.write_all(&chunk.data)?;
        // Linux then begins to write it, so that a sync of a log has one chunk before it, and not all since the last sync.
        let _ = fadvise(&self.out, self.length, None, Advice::DontNeed);
        self.crc.update(&chunk.data);
        if length / SYNCED_BYTES > self.length / SYNCED_BYTES {
            self.out.sync_data()?;
        }
        self.length = length;
        Ok(())
    }

    /// Puts the file into its place if this was the last of it; else it comes back.
    pub fn unless_whole(self) -> io::Result<Option<Self>> {
        if self.length < self.file.size {
            return Ok(Some(self));
        }
        if self.crc.finalize() != self.file.crc32 {
            fs::remove_file(&self.path)?;
            return Err(files::invalid("a file arrived damaged"));
        }
        self.out.sync_all()?;
        fs::rename(&self.path, &self.whole)?;
        Ok(None)
    }
}
