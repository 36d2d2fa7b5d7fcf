//! The log that is applied, for those who keep it elsewhere.

use std::io;

use openraft::storage::{RaftLogReader, RaftLogStorage};

use crate::adapter::committed;
use crate::consensus::Consensus;
use crate::convert::entry_size;
use crate::log::ShardLog;
use crate::machine::{Committed, StateMachine};
use crate::types::Types;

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
