//! Divides a restore among several machines (`--part K/N`), each of which restores one slot range.
//!
//! The machines do not communicate. Each derives the same ranges and restore ID from the location and the target.

use std::io;
use std::ops::Range;
use std::path::Path;

use serde::{Deserialize, Serialize};
use storage::SLOTS;
use xxhash_rust::xxh3::xxh3_64;

use super::cut::Cut;
use super::plan::{Base, Goal};
use super::{Error, Part, Repository, Result};
use talus_base::identity::Seed;

/// The weight of a slot in addition to its data, so that small shards are divided by slot count.
const SLOT_BYTES: u64 = 1 << 10;

/// One machine's part of a restore.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Portion {
    /// Equal for all parts that belong together.
    pub restore: u64,
    /// Counted from 1. The first part includes the system shard.
    pub number: usize,
    /// The first slot of every part.
    pub starts: Vec<u16>,
}

impl Portion {
    pub fn slots(&self) -> Range<u16> {
        self.starts[self.number - 1]..self.starts.get(self.number).copied().unwrap_or(SLOTS)
    }

    /// Reads the description in a seed directory. A seed with all shards has none.
    pub fn read(seed: &Path) -> io::Result<Option<Self>> {
        let portion: Self = match std::fs::read(seed.join(Seed::PART_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => serde_json::from_slice(&text?)?,
        };
        match (1..=portion.starts.len()).contains(&portion.number) {
            true => Ok(Some(portion)),
            false => Err(io::Error::other("the part number is out of range")),
        }
    }

    /// Parts that end the logs at different entries could disagree on a transaction, so they get different IDs.
    pub(super) fn bind_to(&mut self, cut: &Cut) {
        if cut.has_dependencies {
            let replayed = cut.courses.values().filter(|it| it.index > it.after);
            let ends = Vec::from_iter(replayed.map(|it| (it.shard.0, it.index)));
            self.restore = xxh3_64(format!("{} {ends:?}", self.restore).as_bytes());
        }
    }

    pub(super) fn write(&self, seed: &Path) -> io::Result<()> {
        raft::replace_file(&seed.join(Seed::PART_FILE), &serde_json::to_vec(self)?)
    }

    /// Deletes a seed. The description goes first, so that a crash leaves no part with missing stores.
    pub fn remove(seed: &Path) -> io::Result<()> {
        std::fs::remove_file(seed.join(Seed::PART_FILE))?;
        raft::sync_dir(seed)?;
        std::fs::remove_dir_all(seed)
    }
}

impl std::fmt::Display for Portion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "part {}/{} of restore {:016x}", self.number, self.starts.len(), self.restore)
    }
}

impl Repository {
    pub(super) async fn portion(
        &self,
        base: &Base,
        goal: Goal,
        (number, count): (usize, usize),
    ) -> Result<Portion> {
        let layout = self.layout(base).await?;
        let shards = Vec::from_iter(layout.into_iter().skip(1).map(|(_, slots)| slots));
        if shards.is_empty() || matches!(goal, Goal::Index(_)) {
            return Err(unsharded());
        }
        if count > shards.len() || !(1..=count).contains(&number) {
            return Err(Error::OutOfReach(format!(
                "cannot restore part {number}/{count} of {0} shards; use at most {0} parts, and \
                 join further nodes with empty data directories",
                shards.len()
            )));
        }
        let weights = Vec::from_iter(shards.iter().map(|slots| weight(&base.parts, slots)));
        let starts = Vec::from_iter(divide(&weights, count).iter().map(|at| shards[*at].start));
        let name = format!("{} {} {goal:?} {starts:?}", self.cluster(), base.backup);
        Ok(Portion { restore: xxh3_64(name.as_bytes()), number, starts })
    }
}

pub(super) fn unsharded() -> Error {
    let why = "the cluster had no shards at the recovery target; restore it without --part";
    Error::OutOfReach(why.into())
}

/// Estimates the size of a shard from the backup, which may precede its split.
fn weight(parts: &[Part], slots: &Range<u16>) -> u64 {
    let part = parts.iter().find(|part| part.slots.contains(&slots.start));
    let per_slot = |it: &Part| Part::bytes(std::slice::from_ref(it)) / it.slots.len() as u64;
    (part.map_or(0, per_slot) + SLOT_BYTES) * slots.len() as u64
}

/// The first positions of `count` non-empty runs of similar weight.
fn divide(weights: &[u64], count: usize) -> Vec<usize> {
    let (mut starts, mut next) = (Vec::new(), 0);
    for left in (1..=count).rev() {
        starts.push(next);
        let target = weights[next..].iter().sum::<u64>() / left as u64;
        let mut taken = weights[next];
        next += 1;
        while weights.len() - next >= left && taken + weights[next] / 2 < target {
            taken += weights[next];
            next += 1;
        }
    }
    starts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_without_the_system_shard_is_not_a_damaged_seed() {
        let dir = tempfile::tempdir().unwrap();
        let seed = Seed::begin(dir.path()).unwrap();
        let portion = Portion { restore: 1, number: 2, starts: vec![0, 8192] };
        portion.write(&seed.dir()).unwrap();
        seed.finish().unwrap();
        let data = talus_base::identity::DataDir::open(dir.path()).unwrap();
        assert!(data.seed().is_ok());
        assert_eq!(Portion::read(&data.seed_dir()).unwrap(), Some(portion));
    }

    #[test]
    fn parts_have_similar_sizes_and_none_is_empty() {
        assert_eq!(divide(&[10; 8], 4), [0, 2, 4, 6]);
        assert_eq!(divide(&[10; 3], 3), [0, 1, 2]);
        assert_eq!(divide(&[900, 10, 10, 10, 10], 3), [0, 1, 3]);
        assert_eq!(divide(&[10, 10, 10, 900], 3), [0, 2, 3]);
    }
}
