//! Damages the files of one replica. Its node must set the replica aside and have it replaced.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::super::effect::Outcome;
use super::super::{ballast, links, marker};
use super::{PREPARE_MAX, Scenario, Written};
use crate::check::crashes;
use crate::cluster::Problem;

const SET_ASIDE: &str = "talus_replicas_set_aside_total";
const AWAITING_REPLACEMENT: &str = "talus_replicas_damaged";
/// How long the outdated voter gets to win an election.
const ELECTION_TIME: Duration = Duration::from_secs(5);
/// The distance between corrupted bytes. Every ballast value is longer.
const STRIDE: usize = ballast::VALUE_BYTES / 4;

impl Scenario<'_> {
    /// Only the victim and one other voter have the latest writes, and that voter is isolated when the victim restarts.
    /// If the victim voted with an empty log, the outdated third voter would be elected.
    pub(super) fn delete_replica(&self, entirely: bool) -> Written {
        let (cluster, [victim, current, outdated]) = (self.cluster, self.voters);
        let around = |node: u32| links::around(&[node], cluster.spare());
        links::cut(cluster, &around(outdated))?;
        let marker = self.write_marker(&self.shard, current)?;
        let dir = self.damage(|dir| delete(dir, entirely))?;
        links::cut(cluster, &around(current))?;
        links::mend(cluster, &around(outdated))?;
        self.restart_victim()?;
        // A correct shard has no quorum now, so the read fails.
        self.poll(ELECTION_TIME, || marker.verify(cluster, outdated)).unwrap_or(Ok(()))?;
        links::mend(cluster, &around(current))?;
        let failure = format!("node {victim} did not report its missing files");
        self.require(&failure, || self.check_metric(SET_ASIDE, 1.0))?;
        self.await_replacement(&dir)?;
        Ok(vec![marker])
    }

    /// The shard keeps its quorum, and the victim finds the damage while it serves.
    pub(super) fn corrupt_replica(&self) -> Written {
        let (cluster, victim, tag) = (self.cluster, self.voters[0], marker::tag(&self.shard));
        self.poll(PREPARE_MAX, || ballast::write_at(cluster, victim, &tag))?;
        let markers = vec![self.write_marker(&self.shard, victim)?];
        // The read waits until the victim has applied the ballast, and the snapshot flushes it.
        self.read_markers(&markers, victim)?;
        self.poll(PREPARE_MAX, || cluster.snapshot(victim))?;
        let dir = self.damage(corrupt)?;
        self.restart_victim()?;
        // A timeout is no violation: a snapshot from the leader may have replaced the files.
        self.poll(PREPARE_MAX, || {
            ballast::read_at(cluster, victim, &tag);
            self.check_metric(SET_ASIDE, 1.0)
        })?;
        self.await_replacement(&dir)?;
        Ok(markers)
    }

    /// Kills the victim and changes the directory of its replica, which is returned.
    fn damage(&self, change: impl FnOnce(&Path) -> io::Result<()>) -> Result<PathBuf, Problem> {
        let mut node = self.cluster.node(self.voters[0])?;
        node.kill();
        let dir = replica_dir(&node.data(), self.shard.first)?;
        node.hears(crashes::REPLICA_DAMAGED);
        change(&dir).map_err(|error| Problem::new(dir.display(), error))?;
        Ok(dir)
    }

    fn restart_victim(&self) -> Outcome {
        self.cluster.launch(self.voters[0])?;
        let answers = || self.cluster.metric(self.voters[0], SET_ASIDE).map(drop);
        self.require("a node with a damaged replica did not start", answers)
    }

    fn await_replacement(&self, dir: &Path) -> Outcome {
        self.require("the damaged replica was not replaced", || {
            self.check_metric(AWAITING_REPLACEMENT, 0.0)?;
            self.check_metric(SET_ASIDE, 1.0)?;
            if dir.exists() { Err(Problem::new(dir.display(), "still exists")) } else { Ok(()) }
        })?;
        self.cluster.node(self.voters[0])?.hears(crashes::REPLICA_REPLACED);
        Ok(())
    }

    fn check_metric(&self, name: &str, expected: f64) -> Outcome {
        let value = self.cluster.metric(self.voters[0], name)?;
        let differs = || Problem::new(name, format!("is {value} instead of {expected}"));
        (value == expected).then_some(()).ok_or_else(differs)
    }
}

/// The directory of the newest generation of a shard's replica.
fn replica_dir(data: &Path, first: u16) -> io::Result<PathBuf> {
    let life = data.join(format!("life-{}", fs::read_to_string(data.join("CURRENT"))?.trim()));
    let generation = |dir: &PathBuf| dir.extension()?.to_str()?.parse::<u16>().ok();
    let dirs = entries(&life, &format!("shard-{}.", first + 1))?;
    let newest = dirs.into_iter().max_by_key(generation);
    newest.ok_or_else(|| io::Error::other(format!("the node has no replica of shard {first}")))
}

fn entries(dir: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let all = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    let named = all.iter().filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
    Ok(named.map(fs::DirEntry::path).collect())
}

/// The RocksDB files of a replica whose names start with `prefix`.
fn store_files(replica: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for store in entries(replica, "store-")? {
        files.extend(entries(&store, prefix)?);
    }
    if files.is_empty() { Err(io::Error::other("no store was found")) } else { Ok(files) }
}

/// Deletes the directory, or only the file that names RocksDB's manifest.
fn delete(replica: &Path, entirely: bool) -> io::Result<()> {
    match entirely {
        true => fs::remove_dir_all(replica),
        false => store_files(replica, "CURRENT")?.into_iter().try_for_each(fs::remove_file),
    }
}

/// Inverts bytes in all large table files. The metadata at their ends stays intact, so that the store opens.
fn corrupt(replica: &Path) -> io::Result<()> {
    let is_table = |file: &PathBuf| file.extension().is_some_and(|it| it == "sst" || it == "blob");
    for table in store_files(replica, "")?.into_iter().filter(is_table) {
        let mut bytes = fs::read(&table)?;
        let end = bytes.len() / 10 * 9;
        bytes[..end].iter_mut().step_by(STRIDE).skip(1).for_each(|byte| *byte ^= 0xff);
        // Snapshots and other shards have hard links to the original.
        fs::remove_file(&table)?;
        fs::write(&table, bytes)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_confined_to_the_newest_replica_of_one_shard() -> io::Result<()> {
        let data = tempfile::tempdir()?;
        let (life, original) = (data.path().join("life-2"), vec![0_u8; 4 * STRIDE]);
        let table = |replica: &str| life.join(replica).join("store-1/000007.sst");
        fs::write(data.path().join("CURRENT"), "2\n")?;
        fs::write(data.path().join("shared"), &original)?;
        for replica in ["shard-1.9", "shard-1.10", "shard-11.12"] {
            fs::create_dir_all(life.join(replica).join("store-1"))?;
            fs::hard_link(data.path().join("shared"), table(replica))?;
        }
        corrupt(&replica_dir(data.path(), 0)?)?;
        assert_eq!(fs::read(table("shard-1.10"))?.iter().filter(|it| **it != 0).count(), 3);
        assert!(fs::read(table("shard-1.9"))? == original);
        assert!(fs::read(table("shard-11.12"))? == original);
        assert!(replica_dir(data.path(), 5).is_err());
        Ok(())
    }
}
