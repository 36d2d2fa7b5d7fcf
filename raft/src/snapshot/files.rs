//! Files of snapshots: listing, checksums, copies, durability.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::node::v1::SnapshotFile;
use rustix::fs::{Advice, fadvise};
use throttle::BACKGROUND_IO;

use super::Manifest;

/// Files that the storage engine never changes once they are written, by their extension. These
/// may be shared by hard links; anything else is copied.
const IMMUTABLE: [&str; 2] = ["sst", "blob"];
/// Bytes read per step of a checksum.
const BUFFER: usize = 128 << 10;
/// A file is freed in steps of so much. Where the file system discards freed blocks, a sync of the log waits for one of them.
const FREED_BYTES: u64 = 256 << 10;
/// A smaller file is not worth a look at all descriptors, of which each client has one.
const SHRUNK_BYTES_MIN: u64 = 8 * FREED_BYTES;
/// What would go slower than this is freed at once: garbage must not come faster than it goes.
const FREED_BYTES_PER_SECOND_MIN: f64 = 64e6;

/// Lists a checkpoint with checksums and makes its files durable. Files shared with the snapshot
/// `known` keep the checksum they have there and are not read again.
pub(super) fn describe(
    data: &Path,
    known: Option<(PathBuf, &Manifest)>,
) -> io::Result<Vec<SnapshotFile>> {
    let (base, listed) = match &known {
        Some((base, manifest)) => (Some(base), manifest.files.as_slice()),
        None => (None, &[][..]),
    };
    let listed: BTreeMap<&str, &SnapshotFile> =
        listed.iter().map(|file| (file.name.as_str(), file)).collect();
    let mut found = Vec::new();
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        let name = entry
            .file_name()
            .into_string()
            .map_err(|_| invalid("a file name is not valid UTF-8"))?;
        let metadata = entry.metadata()?;
        if !metadata.is_file() {
            return Err(invalid("a checkpoint holds a directory"));
        }
        let shared = base.zip(listed.get(name.as_str())).filter(|(base, file)| {
            file.size == metadata.len() && inode(&base.join(&name)) == Some(metadata.ino())
        });
        found.push(match shared {
            Some((_, file)) => (*file).clone(),
            None => describe_one(&entry.path(), name)?,
        });
    }
    sync_dir(data)?;
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

fn describe_one(path: &Path, name: String) -> io::Result<SnapshotFile> {
    let (size, crc32) = checksum(path)?;
    File::open(path)?.sync_all()?;
    Ok(SnapshotFile { name, size, crc32 })
}

fn inode(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().map(|metadata| metadata.ino())
}

/// Of the files that can be shared: the bytes of those that nobody else has any more, and of all.
pub(super) fn held_alone(data: &Path) -> io::Result<(u64, u64)> {
    let (mut alone, mut all) = (0, 0);
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if immutable(&entry.file_name().to_string_lossy()) {
            let metadata = entry.metadata()?;
            alone += if metadata.nlink() == 1 { metadata.len() } else { 0 };
            all += metadata.len();
        }
    }
    Ok((alone, all))
}

/// Size and CRC32 of a file.
pub(super) fn checksum(path: &Path) -> io::Result<(u64, u32)> {
    let mut file = File::open(path)?;
    // Or Linux would read far ahead, and keep the disk busy during the pauses.
    let _ = fadvise(&file, 0, None, Advice::Random);
    let mut buffer = vec![0; BUFFER];
    let (mut size, mut crc) = (0, crc32fast::Hasher::new());
    let mut job = BACKGROUND_IO.job();
    loop {
        let count = file.read(&mut buffer)?;
        size += count as u64;
        crc.update(&buffer[..count]);
        if count == 0 {
            return Ok((size, crc.finalize()));
        }
        job.pause();
    }
}

/// Copies a checkpoint, by links where nobody will write.
pub(super) fn copy_dir(from: &Path, to: &Path, manifest: &Manifest) -> io::Result<()> {
    fs::create_dir(to)?;
    for file in &manifest.files {
        let (from, to) = (from.join(&file.name), to.join(&file.name));
        if immutable(&file.name) {
            fs::hard_link(&from, &to)?;
        } else {
            fs::copy(&from, &to)?;
            File::open(&to)?.sync_all()?;
        }
    }
    sync_dir(to)
}

pub(super) fn immutable(name: &str) -> bool {
    let extension = Path::new(name).extension();
    extension.is_some_and(|extension| IMMUTABLE.iter().any(|known| extension == *known))
}

/// Writes a small file so that after a crash it is the old or the new one, never a part.
///
/// # Errors
/// Those of the file system.
pub fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let fresh = path.with_extension("new");
    let mut file = File::create(&fresh)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&fresh, path)?;
    sync_dir(path.parent().unwrap_or(Path::new(".")))
}

/// Makes the names in a directory durable.
///
/// # Errors
/// Those of the file system.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Removes a directory, or nothing.
pub(super) fn remove_if_there(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Has a directory removed that nobody waits for, not even the end of the process: what stays is for the next start.
pub fn remove_soon(dir: PathBuf) {
    let begun = crate::beside::forget("remove-files", move || {
        if let Err(error) = remove_gently(&dir) {
            tracing::warn!(dir = %dir.display(), %error, "cannot remove obsolete files");
        }
    });
    if let Err(error) = begun {
        tracing::warn!(%error, "cannot remove obsolete files until the next start");
    }
}

/// Leaves the disk to others in between: while a file system frees gigabytes at once, each sync of the log takes a good part of a second.
fn remove_gently(dir: &Path) -> io::Result<()> {
    // What this leaves is removed below, or the reason is told there.
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => remove_gently(&entry.path())?,
            Ok(kind) if kind.is_file() => _ = remove_in_steps(&entry.path()),
            _ => {}
        }
    }
    remove_if_there(dir)
}

/// One file of the process at a time: a split leaves several directories at once, which would fill each other's pauses.
fn remove_in_steps(path: &Path) -> io::Result<()> {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock();
    let file = File::options().write(true).open(path)?;
    // First: without a name, nobody can come to link or open it.
    fs::remove_file(path)?;
    shrink_if_unused(&file)
}

/// Frees a file step by step, unless it has a name or this process has opened it once more. A store that is open only for
/// reading goes on with files that have lost their names.
fn shrink_if_unused(file: &File) -> io::Result<()> {
    let own = file.metadata()?;
    if own.nlink() > 0 || own.len() < SHRUNK_BYTES_MIN || descriptors_of(&own)? != 1 {
        return Ok(());
    }
    let limit = Duration::from_secs_f64(own.len() as f64 / FREED_BYTES_PER_SECOND_MIN);
    let (end, steps) = (Instant::now() + limit, own.len().div_ceil(FREED_BYTES));
    let mut job = BACKGROUND_IO.job();
    for step in (0..steps).rev().take_while(|_| Instant::now() < end) {
        file.set_len(step * FREED_BYTES)?;
        job.pause();
    }
    Ok(())
}

/// How many times this process has a file open that has no name. Others are not looked at: they may be on a mount that hangs.
fn descriptors_of(file: &Metadata) -> io::Result<usize> {
    let is_it = |descriptor: &Path| -> io::Result<bool> {
        let is_nameless = fs::read_link(descriptor)?.to_string_lossy().ends_with(" (deleted)");
        let is_same = |open: Metadata| (open.dev(), open.ino()) == (file.dev(), file.ino());
        Ok(is_nameless && is_same(fs::metadata(descriptor)?))
    };
    let mut count = 0;
    for descriptor in fs::read_dir("/proc/self/fd")? {
        match is_it(&descriptor?.path()) {
            Err(closed) if closed.kind() == io::ErrorKind::NotFound => {}
            is_it => count += usize::from(is_it?),
        }
    }
    Ok(count)
}

pub(super) fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: u64 = 40 * FREED_BYTES;

    fn create(path: &Path) -> File {
        fs::write(path, vec![7; BYTES as usize]).expect("writes");
        File::options().write(true).open(path).expect("opens")
    }

    fn length(file: &File) -> u64 {
        file.metadata().expect("is there").len()
    }

    #[test]
    fn a_file_that_nobody_has_is_freed_before_it_is_closed() {
        let dir = tempfile::tempdir().expect("creates");
        let file = create(&dir.path().join("file"));
        drop(dir);
        shrink_if_unused(&file).expect("shrinks");
        assert!(length(&file) < BYTES);
    }

    #[test]
    fn what_is_open_or_has_another_name_stays_whole() {
        let root = tempfile::tempdir().expect("creates");
        let (old, [linked, pointed_at]) =
            (root.path().join("old"), ["a", "b"].map(|it| root.path().join(it)));
        fs::create_dir(&old).expect("creates");
        let open = create(&old.join("open"));
        [&linked, &pointed_at].into_iter().for_each(|path| drop(create(path)));
        fs::hard_link(&linked, old.join("link")).expect("links");
        std::os::unix::fs::symlink(&pointed_at, old.join("pointer")).expect("links");
        remove_gently(&old).expect("removes");
        assert!(!old.exists());
        let named = [linked, pointed_at].map(|path| length(&File::open(path).expect("opens")));
        assert_eq!((length(&open), named), (BYTES, [BYTES; 2]));
    }
}
