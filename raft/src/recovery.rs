//! Operations that bypass Raft's guarantees to revive a group whose quorum is permanently lost.
//!
//! The local replica is handed the messages that a leader would send, so the ordinary code paths make each change
//! atomic and durable. The caller must first ensure that the old group cannot form a quorum with this replica.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use openraft::raft::AppendEntriesRequest;

use crate::adapter::committed;
use crate::consensus::Consensus;
use crate::log::ShardLogReader;
use crate::machine::{Checkpointer, Committed, StateMachine};
use crate::mutant::Mutant;
use crate::record::Applied;
use crate::types::{LogId, Membership, Node, NodeId, SnapshotMeta, StoredMembership, Vote};

/// The sender of those messages. No member has this ID.
pub(crate) const NO_MEMBER: NodeId = 0;

/// The end of a replica's log, including entries that are not known to be committed.
#[derive(Debug, Clone)]
pub struct LogEnd {
    /// The current term.
    pub term: u64,
    /// The last entry.
    pub last: Option<LogId>,
    /// The sets of voters of which an election needs a majority.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
}

/// The starting point of a recovered group.
#[derive(Debug, Clone)]
pub struct Incarnation {
    /// Above every term of the old group, whose messages are therefore rejected.
    pub term: u64,
    /// Above every log index of the old group.
    pub index: u64,
    /// The members that vote.
    pub voters: BTreeSet<NodeId>,
    /// All members.
    pub members: BTreeMap<NodeId, Node>,
}

#[doc(hidden)]
impl<S: StateMachine> Consensus<S> {
    /// Stops exchanging messages with these nodes, in all shards of this process.
    pub fn expel(&self, nodes: &BTreeSet<NodeId>) {
        self.sender().speakers.expel(nodes);
    }

    /// Whether the node of a member has been [expelled](Self::expel).
    pub fn is_expelled(&self, member: NodeId) -> bool {
        self.sender().speakers.is_expelled(member)
    }

    /// Reads the end of the log. Unlike the status, the result is never outdated.
    pub async fn log_end(&self) -> io::Result<LogEnd> {
        let end = self.raft().with_raft_state(|state| LogEnd {
            term: state.vote_ref().leader_id.term,
            last: state.log_ids.last().copied(),
            voter_sets: state.membership_state.effective().membership().get_joint_config().clone(),
        });
        end.await.map_err(failed)
    }

    /// Collects what `pick` returns for the entries of this replica's `log` that are not applied, committed or not.
    pub async fn scan_unapplied<T>(
        &self,
        log: ShardLogReader,
        pick: impl Fn(&Committed) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        let end = self.log_end().await?.last.map_or(0, |id| id.index + 1);
        let (mut next, mut picked) = (self.applied() + 1, Vec::new());
        while next < end {
            let entries = log.read_first(next, end).await?;
            next += entries.len() as u64;
            picked.extend(entries.into_iter().filter_map(|entry| pick(&committed(entry))));
        }
        Ok(picked)
    }

    /// Commits and applies the whole local log. The lost leader may have acknowledged any entry in it.
    pub async fn commit_log(&self) -> io::Result<()> {
        self.commit_log_up_to(u64::MAX).await
    }

    /// Like [`commit_log`](Self::commit_log), but leaves the entries after `index_max` uncommitted.
    pub async fn commit_log_up_to(&self, index_max: u64) -> io::Result<()> {
        let LogEnd { term, last, .. } = self.log_end().await?;
        let index = last.map_or(0, |id| id.index).min(index_max);
        if self.applied() >= index || Mutant::RecoverySkipsLogTail.is_on() {
            return Ok(());
        }
        let commit = self.raft().with_raft_state(move |state| state.log_ids.get(index));
        let commit = commit.await.map_err(failed)?.ok_or_else(changed)?;
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(term + 1, NO_MEMBER),
            prev_log_id: last,
            leader_commit: Some(commit),
            entries: Vec::new(),
        };
        if self.raft().append_entries(request).await.map_err(failed)?.is_err() {
            return Err(changed());
        }
        let mut applied = self.watch_applied();
        applied.wait_for(|applied| *applied >= index).await.map(drop).map_err(failed)
    }

    /// Replaces this replica's state and membership, and starts an election.
    ///
    /// `checkpoint` writes the new state with the given applied record. `staging` is an unused path on the
    /// replica's file system. After a crash, the replica belongs entirely to the old or to the new incarnation.
    pub async fn start_incarnation(
        &self,
        new: Incarnation,
        staging: PathBuf,
        checkpoint: impl FnOnce(&Path, Bytes) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let Incarnation { term, index, voters, members } = new;
        let vote = Vote::new_committed(term, NO_MEMBER);
        let last = LogId { leader_id: vote.leader_id, index };
        let membership = Membership::new(vec![voters], members).map_err(failed)?;
        let membership = StoredMembership::new(Some(last), membership);
        let record = Applied { last, membership: membership.clone() }.encode();
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership: membership };
        let checkpointer: Checkpointer = Box::new(move |dir: &Path| checkpoint(dir, record));
        let snapshots = Arc::clone(&self.0.snapshots);
        let stage = move || snapshots.stage(&staging, meta, checkpointer);
        let staged = crate::beside::blocking(stage).await?;
        let old = self.log_end().await?;
        if old.term >= term || old.last.is_some_and(|id| id.index >= index) {
            return Err(changed());
        }
        if crate::service::install(self, vote, staged).await? != vote {
            return Err(changed());
        }
        self.raft().trigger().elect(false).await.map_err(failed)
    }
}

fn changed() -> io::Error {
    io::Error::other("the replica's term or log changed during the recovery")
}

fn failed(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::tests::support::{Disk, eventually};
    use crate::types::{Entry, Payload, member_id};

    #[tokio::test]
    async fn the_uncommitted_tail_is_applied_and_the_old_leader_is_rejected() {
        let node = Disk::new(2).await.start(Options::default()).await;
        let (consensus, vote) = (&node.consensus, Vote::new_committed(3, 1));
        let id = |index| LogId { leader_id: vote.leader_id, index };
        let mut entries =
            Vec::from_iter((0..=5).map(|it| Entry { log_id: id(it), payload: Payload::Blank }));
        let members = BTreeMap::from([(1, Node::default()), (2, node.info())]);
        let membership = Membership::new(vec![BTreeSet::from([1])], members).expect("valid");
        entries[0].payload = Payload::Membership(membership);
        let append = |entries: Vec<Entry>| {
            let leader_commit = Some(id(2));
            let request = AppendEntriesRequest { vote, prev_log_id: None, leader_commit, entries };
            consensus.raft().append_entries(request)
        };
        assert!(append(entries).await.expect("it runs").is_ok());
        assert_eq!(consensus.log_end().await.expect("it runs").last, Some(id(5)));
        assert!(consensus.applied() <= 2);

        consensus.commit_log_up_to(3).await.expect("committed");
        assert_eq!(consensus.applied(), 3);
        consensus.commit_log().await.expect("committed");
        assert_eq!(consensus.applied(), 5);
        eventually("the new term", || consensus.status().term == 5).await;
        assert_eq!(consensus.status().leader, None);
        assert!(append(Vec::new()).await.expect("it runs").is_err());
    }

    #[tokio::test]
    async fn messages_from_every_replica_of_an_expelled_node_are_refused() {
        let node = Disk::new(2).await.start(Options::default()).await;
        node.consensus.expel(&BTreeSet::from([1]));
        let sender = node.consensus.sender();
        let is_accepted = |source| {
            let route = proto::node::v1::Route { source, ..sender.route_between(2, (0, 0)) };
            sender.expects(&route).is_ok()
        };
        assert_eq!([1, member_id(1, 4), 3].map(is_accepted), [false, false, true]);
    }
}
