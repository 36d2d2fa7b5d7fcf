//! The models of what runs concurrently with transactions: reads, single-shard writes, backups and restores.

use crate::protocol::Message::{Commit, Decide, Forget, Prepare};
use crate::protocol::{List, Shard, require};
use crate::{Guard, Setup, Violation};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Observer {
    /// Reads any key at any time, and remembers which transactions it has seen.
    Reader([bool; 2]),
    /// Changes one key. It also stands for expiry, eviction, a flush and a split.
    Writer,
    Backup([Stage; 2]),
    /// Ends the archive of each shard at any point.
    Restore([Option<Shard>; 2]),
    Done,
}

/// The progress of a backup in one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    Running,
    Paused,
    Drained,
    Copied(List),
}

const TORN: Violation = "a copy has half a transaction";

impl Observer {
    pub const READER: Self = Self::Reader([false; 2]);
    pub const BACKUP: Self = Self::Backup([Stage::Running; 2]);
    pub const RESTORE: Self = Self::Restore([None; 2]);

    /// Takes the next step in a shard, unless it has to wait.
    pub fn visit(&mut self, setup: &Setup, at: usize, shard: &mut Shard) -> Result<(), Violation> {
        match self {
            Self::Reader(seen) if !shard.is_locked() || !setup.has(Guard::ReadsWait) => {
                for (txn, seen) in seen.iter_mut().enumerate() {
                    require(!*seen || shard.value.has(txn), "a reader saw half a transaction")?;
                    *seen = shard.value.has(txn);
                }
            }
            Self::Writer if !shard.is_locked() || !setup.has(Guard::WritesWait) => {
                shard.value.push(2);
                *self = Self::Done;
            }
            Self::Backup(stages) => {
                stages[at] = next_stage(setup, stages[at], stages[1 - at], shard);
                if let [Stage::Copied(a), Stage::Copied(b)] = *stages {
                    require((0..2).all(|txn| a.has(txn) == b.has(txn)), TORN)?;
                    *self = Self::Done;
                }
            }
            Self::Restore(ends) => match ends[1 - at] {
                Some(other) => {
                    let ends = if at == 0 { [*shard, other] } else { [other, *shard] };
                    (0..2).try_for_each(|txn| check_restore(setup, txn, &ends))?;
                }
                None => ends[at] = ends[at].or(Some(*shard)),
            },
            _ => {}
        }
        Ok(())
    }
}

fn next_stage(setup: &Setup, stage: Stage, other: Stage, shard: &mut Shard) -> Stage {
    let is_other_ready = match other {
        Stage::Running => false,
        Stage::Paused => !setup.has(Guard::DrainBeforeCheckpoints),
        Stage::Drained | Stage::Copied(_) => true,
    };
    let is_valid = shard.is_paused || !setup.has(Guard::PauseInCheckpoint);
    match stage {
        Stage::Running => {
            shard.is_paused = true;
            Stage::Paused
        }
        Stage::Paused if !shard.is_locked() => Stage::Drained,
        Stage::Drained if is_other_ready && is_valid => Stage::Copied(shard.value),
        unchanged => unchanged,
    }
}

/// If no message lacks its dependency, resolving the intents must make the transaction whole.
fn check_restore(setup: &Setup, txn: usize, ends: &[Shard; 2]) -> Result<(), Violation> {
    let (primary, other) = (&ends[setup.primary[txn]], &ends[1 - setup.primary[txn]]);
    let dependencies = [
        (Guard::DecideAfterPrepare, primary.log.has(txn, Decide), other.log.has(txn, Prepare)),
        (Guard::CommitAfterDecide, other.log.has(txn, Commit), primary.log.has(txn, Decide)),
        (Guard::ForgetAfterCommit, primary.log.has(txn, Forget), other.log.has(txn, Commit)),
    ];
    if dependencies.into_iter().any(|(guard, effect, cause)| setup.has(guard) && effect && !cause) {
        return Ok(());
    }
    let is_completed = other.intents[txn].is_some() && primary.records[txn];
    require(primary.value.has(txn) == (other.value.has(txn) || is_completed), TORN)
}
