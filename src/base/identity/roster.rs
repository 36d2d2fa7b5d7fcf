//! The replicas of shards with data that a node has, or has had.
//!
//! The file `SHARDS` of a life lists them, in JSON. Each has a directory `shard-S.G` and a part of the log, both named by
//! its shard and its generation, so that none ever finds what an earlier one has left.
//!
//! Invariants
//! * A replica runs if and only if it is listed, and neither removed nor set aside. Its files are whole before it is listed, and
//!   go after.
//! * No replica is made twice, and none after one of a later generation: it would have forgotten its votes.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use raft::{Mutant, NodeId, ShardId, generation_of, replace_file, sync_dir};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::Quarantine;

const FILE: &str = "SHARDS";

/// The newest replica of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// Its id among the members.
    pub member: NodeId,
    /// A log index of the shard at which it was one.
    pub since: u64,
    /// It is none any more.
    pub is_removed: bool,
}

/// See the module.
#[derive(Debug)]
pub struct Roster {
    dir: PathBuf,
    /// Held while a replica is made, which may wait for the room that a removal frees.
    bearing: Mutex<()>,
    /// Held while the file is written.
    saving: Mutex<()>,
    rows: Mutex<BTreeMap<u32, Listed>>,
    /// Children whose parents have yet to apply their splits.
    unborn: Mutex<Vec<ShardId>>,
    /// Notified when a child may start, or a replica is damaged.
    pub born: Notify,
    /// The replicas that are set aside.
    #[doc(hidden)]
    pub quarantine: Quarantine,
}

/// A child does not start before this is dropped.
pub struct Birth(Arc<Roster>, ShardId);

impl Drop for Birth {
    fn drop(&mut self) {
        self.0.unborn.lock().retain(|shard| *shard != self.1);
        self.0.born.notify_one();
    }
}

impl Roster {
    /// That of the life in a directory. Files of replicas that it does not list are removed.
    ///
    /// # Errors
    /// When it is damaged or missing.
    pub fn open(dir: &Path) -> io::Result<Arc<Self>> {
        let rows = match std::fs::read(dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            text => Some(serde_json::from_slice(&text?)?),
        };
        let is_new = rows.is_none();
        let (bearing, saving, unborn, born) = Default::default();
        let roster = Self {
            dir: dir.into(),
            bearing,
            saving,
            rows: Mutex::new(rows.unwrap_or_default()),
            unborn,
            born,
            quarantine: Quarantine::open(dir)?,
        };
        roster.check_files(is_new).map(|()| Arc::new(roster))
    }

    fn check_files(&self, is_new: bool) -> io::Result<()> {
        let mut dirs: Vec<_> =
            self.running().iter().map(|(shard, it)| self.dir_of(*shard, it.member)).collect();
        dirs.extend(self.quarantine.replicas().iter().map(|it| self.dir_of(it.shard(), it.member)));
        let missing = |path: &Path| {
            io::Error::other(format!(
                "{}: missing from this node's existing data directory",
                path.display()
            ))
        };
        for entry in std::fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|it| it.to_str()?.strip_prefix("shard-"));
            let is_number = |it: &str| it.parse::<u16>().is_ok();
            let is_replica = name
                .and_then(|it| it.split_once('.'))
                .is_some_and(|(shard, generation)| is_number(shard) && is_number(generation));
            if is_replica && is_new {
                return Err(missing(&self.dir.join(FILE)));
            } else if is_replica && !dirs.contains(&path) {
                std::fs::remove_dir_all(path)?;
            }
        }
        Ok(())
    }

    /// The state directory.
    #[doc(hidden)]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether a replica is damaged and must not run.
    #[doc(hidden)]
    pub fn is_set_aside(&self, shard: ShardId, member: NodeId) -> bool {
        self.quarantine.contains(shard, member)
    }

    /// Where a replica has its files.
    pub fn dir_of(&self, shard: ShardId, member: NodeId) -> PathBuf {
        self.dir.join(format!("shard-{shard}.{}", generation_of(member)))
    }

    /// Under which number it is in the node's log.
    pub fn log_of(shard: ShardId, member: NodeId) -> ShardId {
        ShardId(u32::from(generation_of(member)) << 16 | shard.0)
    }

    /// The newest replica of each shard, including removed ones and children that have not started.
    #[doc(hidden)]
    pub fn all(&self) -> Vec<(ShardId, Listed)> {
        self.rows.lock().iter().map(|(shard, it)| (ShardId(*shard), *it)).collect()
    }

    /// The replicas that are to run now, unless they are set aside.
    pub fn running(&self) -> Vec<(ShardId, Listed)> {
        let rows = self.rows.lock();
        let (all, unborn) =
            (rows.iter().map(|(shard, it)| (ShardId(*shard), *it)), self.unborn.lock());
        all.filter(|(shard, listed)| !listed.is_removed && !unborn.contains(shard)).collect()
    }

    /// Whether a member would be a new replica here, with no other one of its shard in the way.
    pub fn admits(&self, shard: ShardId, member: NodeId) -> bool {
        let is_past =
            |it: &Listed| it.is_removed && generation_of(it.member) < generation_of(member);
        self.rows.lock().get(&shard.0).is_none_or(is_past)
    }

    /// Lists a replica, if it is [admitted](Self::admits), once `fill` has made its files.
    ///
    /// # Errors
    /// Those of the file system; then it is not listed, or only after the next start.
    pub fn bear(
        self: &Arc<Self>,
        shard: ShardId,
        member: NodeId,
        since: u64,
        fill: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<Option<Birth>> {
        let _turn = self.bearing.lock();
        if !self.admits(shard, member) && !Mutant::SplitOverLivingChild.is_on() {
            return Ok(None);
        }
        // So that no directory of a replica is ever found without the file.
        self.save(None)?;
        let dir = self.dir_of(shard, member);
        remove(&dir)?;
        std::fs::create_dir(&dir)?;
        fill(&dir)?;
        sync_dir(&self.dir)?;
        self.unborn.lock().push(shard);
        let birth = Birth(Arc::clone(self), shard);
        self.save(Some((shard, Listed { member, since, is_removed: false })))?;
        Ok(Some(birth))
    }

    /// Gives up a replica that has stopped. Its directory is left to the caller, or to the next start.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn remove(&self, shard: ShardId, listed: Listed) -> io::Result<()> {
        // First, or the next start would delete the files of a replica that is set aside.
        self.quarantine.save()?;
        self.save(Some((shard, Listed { is_removed: true, ..listed })))
    }

    fn save(&self, change: Option<(ShardId, Listed)>) -> io::Result<()> {
        let _turn = self.saving.lock();
        let (mut rows, path) = (self.rows.lock().clone(), self.dir.join(FILE));
        if change.is_some() || !path.exists() {
            rows.extend(change.map(|(shard, listed)| (shard.0, listed)));
            replace_file(&path, &serde_json::to_vec(&rows)?)?;
            *self.rows.lock() = rows;
        }
        Ok(())
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use raft::member_id;

    use super::*;

    const SHARD: ShardId = ShardId(1);

    fn bear(roster: &Arc<Roster>, generation: u16) -> bool {
        roster.bear(SHARD, member_id(2, generation), 7, |_| Ok(())).unwrap().is_some()
    }

    #[test]
    fn no_replica_is_made_twice_nor_after_a_later_one() {
        let dir = tempfile::tempdir().unwrap();
        let roster = Roster::open(dir.path()).unwrap();
        assert!(bear(&roster, 3));
        assert!(!bear(&roster, 3) && !bear(&roster, 4));
        roster.remove(SHARD, roster.running()[0].1).unwrap();

        let roster = Roster::open(dir.path()).unwrap();
        assert!(roster.running().is_empty());
        assert!(!bear(&roster, 0) && !bear(&roster, 3));
        assert!(bear(&roster, 4));
    }

    #[test]
    fn a_child_waits_for_its_parent() {
        let dir = tempfile::tempdir().unwrap();
        let roster = Roster::open(dir.path()).unwrap();
        let birth = roster.bear(SHARD, 2, 7, |_| Ok(())).unwrap();
        assert!(roster.running().is_empty());
        drop(birth);
        assert_eq!(roster.running().len(), 1);
    }

    #[test]
    fn a_replica_is_removed_while_another_is_made() {
        let dir = tempfile::tempdir().unwrap();
        let roster = Roster::open(dir.path()).unwrap();
        assert!(bear(&roster, 0));
        roster.bear(ShardId(9), 2, 7, |_| roster.remove(SHARD, roster.running()[0].1)).unwrap();
        let running = Roster::open(dir.path()).unwrap().running();
        assert!(matches!(running[..], [(ShardId(9), _)]));
    }

    #[test]
    fn half_a_birth_is_removed_and_a_loss_is_a_fault() {
        let dir = tempfile::tempdir().unwrap();
        let roster = Roster::open(dir.path()).unwrap();
        assert!(roster.bear(SHARD, 2, 7, |_| Err(io::Error::other("no power"))).is_err());
        let files = roster.dir_of(SHARD, 2);
        assert!(files.exists() && Roster::open(dir.path()).is_ok() && !files.exists());

        assert!(bear(&roster, 0));
        std::fs::remove_file(dir.path().join(FILE)).unwrap();
        assert!(Roster::open(dir.path()).unwrap_err().to_string().contains("missing"));
    }
}
