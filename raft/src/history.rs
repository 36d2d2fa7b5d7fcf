//! The log that is applied, for those who keep it elsewhere.

use std::collections::BTreeSet;
use std::io;

use openraft::storage::{RaftLogReader, RaftLogStorage};

use crate::adapter::committed;
use crate::consensus::Consensus;
use crate::convert::entry_size;
use crate::log::ShardLog;
use crate::machine::{Committed, StateMachine};
use crate::types::{NodeId, Types};

/// A replica's vote and log at one instant.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct Ballot {
    /// The term and the member that it has voted for. One term can have several leaders in succession.
    pub vote: (u64, NodeId),
    /// Whether that member has won the election.
    pub is_elected: bool,
    /// The index of the last entry, committed or not.
    pub last_log: u64,
    /// The sets of voters of which an election needs a majority.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
}

impl<S: StateMachine> Consensus<S> {
    /// The entries after an index that are applied here, until they have about so many bytes. None if this
    /// replica's log does not have the first of them any more.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn applied_after(
        &self,
        mut log: ShardLog,
        index: u64,
        bytes: usize,
    ) -> io::Result<Vec<Committed>> {
        let applied = self.applied();
        let last = RaftLogStorage::<Types<S>>::get_log_state(&mut log).await?.last_log_id;
        // A snapshot has just been installed over a shorter log, whose end may never have been committed.
        let end = if last.is_some_and(|last| last.index >= applied) { applied + 1 } else { 0 };
        let (mut reader, mut entries, mut taken) = (log.reader(), Vec::new(), 0);
        while taken < bytes {
            let next = index + 1 + entries.len() as u64;
            let read = RaftLogReader::<Types<S>>::limited_get_log_entries(&mut reader, next, end);
            let piece = read.await?;
            if piece.is_empty() {
                break;
            }
            taken += piece.iter().map(entry_size).sum::<usize>();
            entries.extend(piece.into_iter().map(committed));
        }
        Ok(entries)
    }

    /// Reads the current ballot without waking an idle shard. None if Raft has stopped.
    #[doc(hidden)]
    pub async fn ballot(&self) -> Option<Ballot> {
        let ballot = self.raft().with_raft_state(|state| Ballot {
            vote: (state.vote_ref().leader_id.term, state.vote_ref().leader_id.node_id),
            is_elected: state.vote_ref().committed,
            last_log: state.log_ids.last().map_or(0, |id| id.index),
            voter_sets: state.membership_state.effective().membership().get_joint_config().clone(),
        });
        ballot.await.ok()
    }

    /// The index at which the shard was split off or founded, if this replica has all of its log since.
    pub fn birth(&self) -> Option<u64> {
        // No leader has that term.
        self.inner().metrics().purged.filter(|id| id.leader_id.term == 0).map(|id| id.index)
    }

    /// Keeps the log after an index until the result is dropped, but no more of it than for a slow member.
    pub fn keep_log_after(&self, index: u64) -> impl Send + Sync + use<S> {
        self.inner().growth.pin(index)
    }
}
