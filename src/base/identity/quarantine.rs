//! What a node remembers about damaged replicas, in two files of its state directory.
//!
//! `QUARANTINE` lists the replicas that are set aside. They do not run, and their directories outlive their entries in
//! the roster. `FAULT` describes damage that stopped the node; it only informs the operator.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use raft::{NodeId, ShardId, replace_file};
use serde::{Deserialize, Serialize};

const FILE: &str = "QUARANTINE";
const FAULT: &str = "FAULT";
/// After this many damaged replicas of one shard, the node accepts no more until it restarts.
const FAILURES_MAX: u32 = 3;

/// A replica that is set aside.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAside {
    /// The first slot of its shard.
    pub first: u16,
    /// Its member ID.
    pub member: NodeId,
    /// A log index at which it was a member.
    pub since: u64,
    /// The number of voters that the shard had, counting this replica.
    pub voters: usize,
    /// What is wrong with it.
    pub cause: String,
    /// Whether it has wrong data that no checksum reveals.
    pub is_diverged: bool,
    /// Whether this process found the damage.
    #[serde(skip)]
    pub is_new: bool,
}

impl SetAside {
    /// Its shard.
    pub fn shard(&self) -> ShardId {
        ShardId::from_slot(self.first)
    }
}

/// The replicas of a node that are set aside. A change takes effect at once, even on a full disk.
#[derive(Debug)]
pub struct Quarantine {
    path: PathBuf,
    replicas: Mutex<Vec<SetAside>>,
    /// The contents of the file. Locked while it is written.
    saved: Mutex<Vec<SetAside>>,
    failures: Mutex<BTreeMap<u16, u32>>,
}

impl Quarantine {
    /// Reads the list in a state directory.
    ///
    /// # Errors
    /// The file exists and cannot be read.
    pub fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE);
        let replicas: Vec<SetAside> = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            text => serde_json::from_slice(&text?)
                .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?,
        };
        let saved = Mutex::new(replicas.clone());
        Ok(Self { path, replicas: Mutex::new(replicas), saved, failures: Mutex::default() })
    }

    /// All entries, oldest first.
    pub fn replicas(&self) -> Vec<SetAside> {
        self.replicas.lock().clone()
    }

    /// Whether a replica is set aside.
    pub fn contains(&self, shard: ShardId, member: NodeId) -> bool {
        self.replicas.lock().iter().any(|it| it.shard() == shard && it.member == member)
    }

    /// Adds a replica.
    pub fn add(&self, replica: SetAside) {
        *self.failures.lock().entry(replica.first).or_default() += 1;
        self.replicas.lock().push(replica);
    }

    /// Drops an entry.
    pub fn release(&self, replica: &SetAside) {
        self.replicas.lock().retain(|it| it != replica);
    }

    /// The first slots of the shards of which this node accepts no new replica.
    pub fn unfit(&self) -> Vec<u16> {
        let failures = self.failures.lock();
        failures.iter().filter(|(_, count)| **count >= FAILURES_MAX).map(|(it, _)| *it).collect()
    }

    /// Whether all changes are durable.
    pub fn is_saved(&self) -> bool {
        self.saved.try_lock().is_some_and(|saved| *saved == self.replicas())
    }

    /// Makes all changes durable.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn save(&self) -> io::Result<()> {
        let mut saved = self.saved.lock();
        let replicas = self.replicas();
        if *saved != replicas {
            replace_file(&self.path, &serde_json::to_vec(&replicas)?)?;
            *saved = replicas;
        }
        Ok(())
    }
}

/// Damage that could not be confined to one replica.
#[derive(Debug)]
pub struct LastFault;

impl LastFault {
    /// What the operator should do.
    pub const HELP: &str = "check the disk; if other nodes have the data, remove this node from \
        the cluster and join again with an empty --data-dir, otherwise restore a backup \
        (docs/damaged-replica.md)";

    /// Records `cause` in a state directory if possible. Returns it with the advice.
    pub fn record(dir: &Path, cause: &str) -> String {
        if let Err(error) = replace_file(&dir.join(FAULT), cause.as_bytes()) {
            tracing::warn!(%error, "cannot record the damage in the data directory");
        }
        format!("{cause}; the data is damaged: {}", Self::HELP)
    }

    /// Describes the record in a state directory, if there is one.
    pub fn read(dir: &Path) -> Option<String> {
        let path = dir.join(FAULT);
        let cause = std::fs::read_to_string(&path).ok()?;
        Some(format!("this node has damaged data, as recorded in {}: {cause}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Roster;
    use super::*;

    fn replica(member: NodeId) -> SetAside {
        let cause = "checksum mismatch".into();
        SetAside { first: 0, member, since: 7, voters: 3, cause, is_diverged: false, is_new: true }
    }

    #[test]
    fn files_survive_removal_and_restarts_until_they_are_released() {
        let (dir, shard) = (tempfile::tempdir().unwrap(), ShardId::from_slot(0));
        let roster = Roster::open(dir.path()).unwrap();
        roster.bear(shard, 2, 7, |_| Ok(())).unwrap();
        roster.quarantine.add(replica(2));
        roster.remove(shard, roster.running()[0].1).unwrap();

        let roster = Roster::open(dir.path()).unwrap();
        assert!(roster.is_set_aside(shard, 2) && roster.dir_of(shard, 2).exists());
        assert!(!roster.admits(shard, 2));
        roster.quarantine.release(&SetAside { is_new: false, ..replica(2) });
        roster.quarantine.save().unwrap();
        assert!(!Roster::open(dir.path()).unwrap().dir_of(shard, 2).exists());
    }

    #[test]
    fn the_third_failure_ends_the_attempts_until_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let quarantine = Quarantine::open(dir.path()).unwrap();
        for member in 1..=3 {
            assert!(quarantine.unfit().is_empty());
            quarantine.release(&replica(member - 1));
            quarantine.add(replica(member));
        }
        assert_eq!(quarantine.unfit(), [0]);
        quarantine.save().unwrap();
        assert!(Quarantine::open(dir.path()).unwrap().unfit().is_empty());
    }
}
