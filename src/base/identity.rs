//! Who this node is, kept in its data directory.
//!
//! ```text
//! DATA/               locked by the running process
//! DATA/CURRENT        names the life in use
//! DATA/RESERVE        room for when the disk is full
//! DATA/SEED/          data for the cluster that the first start founds: see `seed`
//! DATA/life-N/        one membership in one cluster: IDENTITY, PEERS, MARKS, log/, shard-0/;
//!                     SHARDS and shard-S.G/ once it has split: see `roster`; UPGRADED: see `format1`
//! ```
//! A node that joins another cluster (REPLICAOF) or leaves one with its data begins a new life in
//! a directory of its own; switching is one atomic rename, so that a crash leaves one of the two.
//!
//! Invariants
//! * A node that has lived never begins anew by itself: what it promised the others, its votes and
//!   its entries, would be forgotten under its id. If a part of its files is gone, it does not start.
//! * A copy of a life knows that it is one, by the inode and the time of birth of its directory,
//!   and does not go on unless it is told that the original is gone. Moving the directory changes
//!   neither; paths and devices change by themselves.

pub(crate) mod format1;
mod quarantine;
mod roster;
mod seed;

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use raft::{ClusterId, NodeId, Starts, replace_file};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use quarantine::{LastFault, Quarantine, SetAside};
pub use roster::{Birth, Listed, Roster};
pub use seed::Seed;

/// Version of the layout of the data directory, and of IDENTITY.
const FORMAT: u8 = 3;

/// The name of the file that holds room back.
pub const RESERVE: &str = "RESERVE";

/// Who a node is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    cluster: [u8; 16],
    /// The node's id, never used for another node.
    pub node: NodeId,
    /// The cluster's name, for people.
    pub cluster_name: String,
    /// When it was started; written before the process speaks to anybody.
    pub starts: Starts,
    /// It still has to become a voter.
    pub joining: bool,
    /// It stays without a vote.
    pub replica: bool,
    /// The id of its log, from the first opening on; see [`raft::log::Wal::id`].
    pub log: Option<u32>,
    /// What has been found out about it. In a file of its own, which few nodes ever have.
    #[serde(skip)]
    pub marks: Marks,
}

/// What a node must not forget over a restart, although no log has it. JSON, for an operator may have to read it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Marks {
    /// Where its data was found to differ from the majority's.
    pub diverged: Option<String>,
    /// Clusters that an operator has given up for lost: its own, or those that its own was recovered from.
    pub given_up: Vec<String>,
    /// Nodes that a recovery of shards has excluded from this cluster, possibly including this one.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub expelled: BTreeSet<NodeId>,
}

impl Identity {
    /// A node of a cluster.
    pub fn new(cluster: ClusterId, node: NodeId, cluster_name: String) -> Self {
        let cluster = cluster.0;
        let (joining, replica, log) = (false, false, None);
        let (starts, marks) = (Starts::default(), Marks::default());
        Self { cluster, node, cluster_name, starts, joining, replica, log, marks }
    }

    /// The cluster.
    pub fn cluster(&self) -> ClusterId {
        ClusterId(self.cluster)
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// The file system refused.
    #[error("{path}: {source}")]
    Io {
        /// What was worked on.
        path: PathBuf,
        /// What happened.
        source: io::Error,
    },
    /// Another process uses it.
    #[error("{0}: in use by another process")]
    InUse(PathBuf),
    /// It was written by a build this one does not understand.
    #[error("{path}: format version {version}, this build reads {FORMAT}")]
    Format {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u8,
    },
    /// It is not what it should be.
    #[error("{0}: damaged; restore the directory, or empty it and join the cluster again")]
    Damaged(PathBuf),
    /// A part of what a node wrote is gone.
    #[error("{0}: missing from this node's existing data directory")]
    Missing(PathBuf),
    /// It was copied from elsewhere.
    #[error("{0}: a copy of this node's original data directory")]
    Copied(PathBuf),
    /// There are files, but no node wrote them.
    #[error("{0}: not empty and not a data directory of Talus")]
    Foreign(PathBuf),
    /// A file that no node wrote lies in a data directory.
    #[error("{0}: not written by Talus, but in its data directory")]
    Stray(PathBuf),
    /// A seed was to be written where there is data.
    #[error("{0}: has data already")]
    Occupied(PathBuf),
    /// A seed was begun, and is not whole.
    #[error("{0}: a restore or import into it has not finished")]
    Unfinished(PathBuf),
}

/// A data directory, locked for this process.
pub struct DataDir {
    path: PathBuf,
    /// The lock is on the directory itself: it leaves no file where nothing may be written.
    _lock: File,
}

impl DataDir {
    /// Opens and locks a data directory, creating it if there is none.
    ///
    /// # Errors
    /// See [`DataError`]; nothing was changed then.
    pub fn open(path: &Path) -> Result<Self, DataError> {
        let io = |source| DataError::Io { path: path.into(), source };
        crate::private::create_dir(path).map_err(io)?;
        refuse_foreign(path)?;
        let lock = File::open(path).map_err(io)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.into(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(DataError::InUse(path.into())),
            Err(TryLockError::Error(source)) => Err(io(source)),
        }
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The life in use, and who the node is in it; none in a fresh directory.
    ///
    /// # Errors
    /// When it cannot be read or is damaged.
    pub fn life(&self) -> Result<Option<Life>, DataError> {
        let Some(number) = self.current()? else { return Ok(None) };
        let dir = self.path.join(format!("life-{number}"));
        let (mut identity, birth): (Identity, Origin) = read_record(&dir.join("IDENTITY"), FORMAT)?;
        identity.marks = read_marks(dir.join("MARKS"))?;
        Ok(Some(Life { dir, number, identity, birth }))
    }

    /// The directory of the life after the one in use, empty.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn prepare(&self) -> Result<PathBuf, DataError> {
        let dir = self.path.join(format!("life-{}", self.current()?.unwrap_or(0) + 1));
        let io = |source| DataError::Io { path: dir.clone(), source };
        match std::fs::remove_dir_all(&dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io(error)),
            _ => {}
        }
        crate::private::create_dir(&dir).map_err(io)?;
        Ok(dir)
    }

    /// Begins the prepared life. The old one is forgotten.
    ///
    /// # Errors
    /// Those of the file system; then the old life is still in use.
    pub fn begin(&self, identity: Identity) -> Result<Life, DataError> {
        let old = self.current()?;
        let number = old.unwrap_or(0) + 1;
        let dir = self.path.join(format!("life-{number}"));
        format1::carry_marker(&self.path, &dir)?;
        let birth = Origin::of(&dir)?;
        let life = Life { dir, number, identity, birth };
        life.save()?;
        let current = self.path.join("CURRENT");
        replace_file(&current, number.to_string().as_bytes())
            .map_err(|source| DataError::Io { path: current, source })?;
        if let Some(old) = old {
            // Nothing leads there any more; what remains of it is removed by the next start.
            let _ = std::fs::remove_dir_all(self.path.join(format!("life-{old}")));
        }
        Ok(life)
    }

    fn current(&self) -> Result<Option<u64>, DataError> {
        let path = self.path.join("CURRENT");
        match std::fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().map(Some).map_err(|_| DataError::Damaged(path)),
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.has_lived()? => {
                Err(DataError::Missing(path))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(DataError::Io { path, source }),
        }
    }

    /// Whether a life here was more than prepared: `CURRENT` is written before it opens its log.
    fn has_lived(&self) -> Result<bool, DataError> {
        let io = |source| DataError::Io { path: self.path.clone(), source };
        let mut entries = std::fs::read_dir(&self.path).map_err(io)?;
        entries.try_fold(false, |lived, entry| {
            Ok(lived || entry.map_err(io)?.path().join("log").exists())
        })
    }
}

fn refuse_foreign(path: &Path) -> Result<(), DataError> {
    let io = |source| DataError::Io { path: path.into(), source };
    for entry in std::fs::read_dir(path).map_err(io)? {
        let name = entry.map_err(io)?.file_name();
        let name = name.to_string_lossy();
        let ours = ["CURRENT", "CURRENT.new", RESERVE, seed::WHOLE, seed::BEGUN, "lost+found"]
            .contains(&&*name);
        if !ours && !name.starts_with("life-") {
            return Err(match path.join("CURRENT").exists() {
                true => DataError::Stray(path.join(&*name)),
                false => DataError::Foreign(path.into()),
            });
        }
    }
    Ok(())
}

/// What tells a directory from its copies.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Origin {
    inode: u64,
    /// Nanoseconds since 1970, where the file system keeps it.
    at: Option<u64>,
}

impl Origin {
    fn of(dir: &Path) -> Result<Self, DataError> {
        let data = dir.metadata().map_err(|source| DataError::Io { path: dir.into(), source })?;
        let at = data.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Ok(Self { inode: data.ino(), at: at.map(|at| at.as_nanos() as u64) })
    }

    /// Whether both are of one directory. A newer kernel may know a time that an older one did not.
    fn is(self, other: Self) -> bool {
        let same_time = self.at.zip(other.at).is_none_or(|(one, other)| one == other);
        self.inode == other.inode && same_time
    }
}

/// One membership in one cluster.
#[derive(Debug, Clone)]
pub struct Life {
    dir: PathBuf,
    number: u64,
    /// That of the directory in which this life began.
    birth: Origin,
    /// Who the node is.
    pub identity: Identity,
}

impl Life {
    /// Its number in the data directory.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Where all of it is.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Where the log is.
    pub fn log_dir(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Where it is kept which process speaks for which other member.
    pub fn peers_file(&self) -> PathBuf {
        self.dir.join("PEERS")
    }

    /// Where the system shard is.
    pub fn shard_dir(&self) -> PathBuf {
        self.dir.join("shard-0")
    }

    /// Where a backup is prepared; nothing there outlasts a start.
    pub fn backup_dir(&self) -> PathBuf {
        self.dir.join("backup")
    }

    /// Sees that what was opened before is still there, and no copy, unless the original is gone:
    /// then it lives here from the next start that is counted.
    ///
    /// # Errors
    /// When a part of it is gone, or it is a copy.
    pub fn check(&mut self, original_is_gone: bool) -> Result<(), DataError> {
        let gone = [self.log_dir(), self.shard_dir()].into_iter().find(|dir| !dir.is_dir());
        if let Some(gone) = gone.filter(|_| self.identity.log.is_some()) {
            return Err(DataError::Missing(gone));
        }
        let here = Origin::of(&self.dir)?;
        if !self.birth.is(here) && !original_is_gone {
            return Err(DataError::Copied(self.dir.clone()));
        }
        self.birth = here;
        Ok(())
    }

    /// Writes who the node is: version, CRC32, then identity and birth in bincode; and its marks, if any.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn save(&self) -> Result<(), DataError> {
        let path = self.dir.join("IDENTITY");
        let mut record = vec![FORMAT];
        let content = (&self.identity, &self.birth);
        let encoded = bincode::serde::encode_to_vec(content, bincode::config::standard())
            .map_err(|_| DataError::Damaged(path.clone()))?;
        record.extend_from_slice(&crc32fast::hash(&encoded).to_le_bytes());
        record.extend_from_slice(&encoded);
        replace_file(&path, &record).map_err(|source| DataError::Io { path, source })?;
        self.save_marks()
    }

    fn save_marks(&self) -> Result<(), DataError> {
        let (path, marks) = (self.dir.join("MARKS"), &self.identity.marks);
        if *marks == Marks::default() {
            return Ok(());
        }
        let text = serde_json::json!(marks).to_string();
        replace_file(&path, text.as_bytes()).map_err(|source| DataError::Io { path, source })
    }

    /// Counts a start of the node, whose log is `log` from now on.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn count_start(&mut self, log: u32, now_us: u64) -> Result<(), DataError> {
        self.identity.log = Some(log);
        self.identity.starts.count(now_us);
        self.save()
    }
}

fn read_marks(path: PathBuf) -> Result<Marks, DataError> {
    match std::fs::read(&path) {
        Ok(text) => serde_json::from_slice(&text).map_err(|_| DataError::Damaged(path)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Marks::default()),
        Err(source) => Err(DataError::Io { path, source }),
    }
}

fn read_record<T: DeserializeOwned>(path: &Path, format: u8) -> Result<T, DataError> {
    let record =
        std::fs::read(path).map_err(|source| DataError::Io { path: path.into(), source })?;
    let damaged = || DataError::Damaged(path.into());
    let (version, rest) = record.split_first().ok_or_else(damaged)?;
    if *version != format {
        return Err(DataError::Format { path: path.into(), version: *version });
    }
    let (crc, encoded) = rest.split_first_chunk::<4>().ok_or_else(damaged)?;
    if u32::from_le_bytes(*crc) != crc32fast::hash(encoded) {
        return Err(damaged());
    }
    let decoded = bincode::serde::decode_from_slice(encoded, bincode::config::standard());
    decoded.map(|(content, _)| content).map_err(|_| damaged())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(node: NodeId) -> Identity {
        Identity::new(ClusterId([7; 16]), node, "test".into())
    }

    #[test]
    fn a_life_survives_and_the_next_one_replaces_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = DataDir::open(dir.path()).expect("opens");
        assert!(data.life().expect("readable").is_none());
        data.prepare().expect("prepared");
        data.begin(identity(1)).expect("begun");
        assert_eq!(data.life().expect("readable").expect("there").identity, identity(1));
        data.prepare().expect("prepared");
        assert_eq!(data.life().expect("readable").expect("there").number(), 1);
        data.begin(identity(5)).expect("begun");
        assert_eq!(data.life().expect("readable").expect("there").identity, identity(5));
    }

    /// The life in a data directory that is no longer used.
    fn life(dir: &Path) -> Life {
        let data = DataDir::open(dir).expect("opens");
        data.life().expect("readable").expect("there")
    }

    #[test]
    fn a_copy_knows_that_it_is_one_and_a_moved_directory_is_none() {
        let dir = tempfile::tempdir().expect("a directory");
        let (home, copy, moved) =
            (dir.path().join("home"), dir.path().join("copy"), dir.path().join("moved"));
        let data = DataDir::open(&home).expect("opens");
        data.prepare().expect("prepared");
        let begun = data.begin(identity(1)).expect("begun");
        for part in [begun.log_dir(), begun.shard_dir()] {
            std::fs::create_dir(part).expect("created");
        }
        drop(data);
        let copied = std::process::Command::new("cp").arg("-a").args([&home, &copy]).status();
        assert!(copied.expect("runs").success());
        std::fs::rename(&home, &moved).expect("moved");
        let mut other = life(&copy);
        assert!(matches!(other.check(false), Err(DataError::Copied(_))));
        life(&moved).check(false).expect("the original");
        other.check(true).expect("the only one that is left");
        assert!(matches!(life(&copy).check(false), Err(DataError::Copied(_))), "not started yet");
        other.count_start(7, 1).expect("written");
        life(&copy).check(false).expect("it lives here now");
    }

    #[test]
    fn foreign_damaged_and_used_directories_are_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = DataDir::open(dir.path()).expect("opens");
        assert!(matches!(DataDir::open(dir.path()), Err(DataError::InUse(_))));
        let life = data.prepare().expect("prepared");
        data.begin(identity(1)).expect("begun");
        let file = life.join("IDENTITY");
        let mut bytes = std::fs::read(&file).expect("readable");
        bytes[8] ^= 1;
        std::fs::write(&file, &bytes).expect("writable");
        assert!(matches!(data.life(), Err(DataError::Damaged(_))));
        bytes[0] = 9;
        std::fs::write(&file, &bytes).expect("writable");
        assert!(matches!(data.life(), Err(DataError::Format { version: 9, .. })));
        drop(data);
        std::fs::write(dir.path().join("notes.txt"), b"mine").expect("writable");
        let stray = DataDir::open(dir.path());
        assert!(matches!(stray, Err(DataError::Stray(file)) if file.ends_with("notes.txt")));
        let foreign = tempfile::tempdir().expect("a directory");
        std::fs::write(foreign.path().join("notes.txt"), b"mine").expect("writable");
        assert!(matches!(DataDir::open(foreign.path()), Err(DataError::Foreign(_))));
    }
}
