//! The log store as openraft sees it, with two observers between them.
//!
//! One knows, without asking anybody, whether this node may answer reads alone: it does while it
//! leads and is the only voter. Whatever may end that passes through the log first, as a vote or
//! as an entry with another membership, and is seen here before the log has it; the same ends a
//! lease. The other counts bytes, to know when a snapshot is due, how much log can go, and who is too
//! far behind for it.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use parking_lot::Mutex;

use crate::consensus::LogStore;
use crate::convert::{entry_size, since_proposal};
use crate::log::Outlines;
use crate::machine::StateMachine;
use crate::recency::Recency;
use crate::stage::{OnStage, Stage};
use crate::types::{Entry, LogId, Membership, NodeId, Payload, Types, Vote};

/// Whether reads need nobody else's word.
#[derive(Debug)]
pub(crate) struct LocalReads {
    node: NodeId,
    local: AtomicBool,
}

impl LocalReads {
    pub fn new(node: NodeId) -> Self {
        Self { node, local: AtomicBool::new(false) }
    }

    pub fn get(&self) -> bool {
        self.local.load(Ordering::Acquire)
    }

    /// Only to be called where consensus cannot move meanwhile: inside its own task.
    pub fn allow(&self) {
        self.local.store(true, Ordering::Release);
    }

    pub fn forbid(&self) {
        self.local.store(false, Ordering::Release);
    }

    fn on_entry(&self, entry: &Entry) {
        if let Payload::Membership(membership) = &entry.payload
            && !sole_voter(membership, self.node)
        {
            self.forbid();
        }
    }

    fn on_vote(&self, vote: &Vote) {
        if vote.leader_id.node_id != self.node || !vote.committed {
            self.forbid();
        }
    }
}

/// Whether no quorum can be had without `node`, nor needs more than it.
pub(crate) fn sole_voter(membership: &Membership, node: NodeId) -> bool {
    let mut voters = membership.voter_ids();
    voters.next() == Some(node) && voters.next().is_none()
}

/// How many bytes of log were written, and where.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    /// Bytes between two marks.
    grain: u64,
    /// Bytes of log that are kept behind a snapshot.
    pub kept: AtomicU64,
    /// By so many shards of this node the bytes of its log are shared; 0 is one.
    pub sharers: AtomicU64,
    marks: Mutex<Marks>,
    /// Log up to here is kept for nobody.
    given_up: AtomicU64,
    /// Last indexes of snapshots that are being sent.
    pins: Mutex<Vec<Weak<u64>>>,
}

#[derive(Debug, Default)]
struct Marks {
    /// Bytes written since the start.
    total: u64,
    /// Bytes that had been written before the entry at each of these indexes; coarse, ascending.
    marks: VecDeque<(u64, u64)>,
}

impl Growth {
    /// Marks so close that `kept` bytes are known well enough.
    pub fn new(kept: u64) -> Self {
        let grain = (kept / 256).min(1 << 20);
        Self { grain, kept: kept.into(), ..Self::default() }
    }

    pub fn total(&self) -> u64 {
        self.marks.lock().total
    }

    /// The last index that `kept` bytes of log follow, as far as is known.
    pub fn index_before(&self, kept: u64) -> Option<u64> {
        let marks = self.marks.lock();
        let limit = marks.total.checked_sub(kept)?;
        let beyond = marks.marks.partition_point(|mark| mark.1 <= limit);
        marks.marks.get(beyond.checked_sub(1)?)?.0.checked_sub(1)
    }

    /// Log up to `index` is gone.
    pub fn forget(&self, index: u64) {
        let mut marks = self.marks.lock();
        while marks.marks.front().is_some_and(|mark| mark.0 <= index) {
            marks.marks.pop_front();
        }
    }

    /// Log up to `index` is kept for nobody from now on.
    pub fn give_up(&self, index: u64) {
        self.given_up.fetch_max(index, Ordering::Relaxed);
    }

    /// Whether a member that has the log up to `index` lacks some that is kept for nobody.
    pub fn has_given_up(&self, index: u64) -> bool {
        index < self.given_up.load(Ordering::Relaxed)
    }

    /// Keeps the log after `index` until the result is dropped, or that log is given up.
    pub fn pin(&self, index: u64) -> Arc<u64> {
        let pin = Arc::new(index);
        self.pins.lock().push(Arc::downgrade(&pin));
        pin
    }

    /// The last index that no pin keeps.
    pub fn last_unpinned(&self) -> u64 {
        let mut pins = self.pins.lock();
        pins.retain(|pin| pin.upgrade().is_some_and(|index| !self.has_given_up(*index)));
        pins.iter().filter_map(Weak::upgrade).min().map_or(u64::MAX, |index| *index)
    }

    fn add(&self, bytes: u64, first: u64) {
        let mut marks = self.marks.lock();
        // A log that was cut off continues at a lower index.
        while marks.marks.back().is_some_and(|mark| mark.0 >= first) {
            marks.marks.pop_back();
        }
        if marks.marks.back().is_none_or(|mark| marks.total >= mark.1 + self.grain) {
            let mark = (first, marks.total);
            marks.marks.push_back(mark);
        }
        marks.total += bytes;
    }
}

/// A log store and its observers.
pub(crate) struct Observed<L> {
    pub log: L,
    pub local: Arc<LocalReads>,
    /// That of the system shard, if this is another.
    pub system: Option<Arc<LocalReads>>,
    pub recency: Arc<Recency>,
    pub growth: Arc<Growth>,
    pub on_stage: OnStage,
}

impl<S, L> RaftLogStorage<Types<S>> for Observed<L>
where
    S: StateMachine,
    L: LogStore<S>,
{
    type LogReader = Outlines;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types<S>>> {
        self.log.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        Outlines(self.log.get_log_reader().await)
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.local.on_vote(vote);
        self.recency.revoke_lease();
        self.recency.votes.on_vote(*vote);
        self.log.save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.recency.votes.on_commit(committed);
        self.log.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.log.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types<S>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let (local, growth) = (Arc::clone(&self.local), Arc::clone(&self.growth));
        let (on_stage, recency) = (Arc::clone(&self.on_stage), Arc::clone(&self.recency));
        let observed = entries.into_iter().inspect(move |entry| {
            local.on_entry(entry);
            if matches!(entry.payload, Payload::Membership(_)) {
                recency.revoke_lease();
                recency.votes.on_membership(entry.log_id);
            }
            since_proposal(entry).into_iter().for_each(|took| on_stage(Stage::Append, took));
            growth.add(entry_size(entry) as u64, entry.log_id.index);
        });
        // Nobody waits for the consensus of a node that votes alone. That one shard has no other voter is not enough: all share the thread.
        self.log.write_in_place(self.local.get() && self.system.iter().all(|system| system.get()));
        self.log.append(observed, callback).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        // Whatever membership comes back by this, it is not one this node leads.
        self.local.forbid();
        self.log.truncate_after(last).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.log.purge(upto).await
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::types::{LeaderId, Node};

    fn membership_entry(voters: &[u64]) -> Entry {
        let voters: BTreeSet<u64> = voters.iter().copied().collect();
        let nodes: BTreeMap<u64, Node> = voters.iter().map(|id| (*id, Node::default())).collect();
        let membership = Membership::new(vec![voters], nodes).expect("valid");
        let log_id = LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index: 5 };
        Entry { log_id, payload: Payload::Membership(membership) }
    }

    #[test]
    fn another_voter_ends_local_reads() {
        let local = LocalReads::new(1);
        local.allow();
        local.on_entry(&membership_entry(&[1]));
        local.on_vote(&Vote::new_committed(2, 1));
        assert!(local.get());
        local.on_entry(&membership_entry(&[1, 2]));
        assert!(!local.get());
    }

    #[test]
    fn another_leader_ends_local_reads() {
        for vote in [Vote::new(3, 1), Vote::new_committed(3, 2)] {
            let local = LocalReads::new(1);
            local.allow();
            local.on_vote(&vote);
            assert!(!local.get(), "{vote:?}");
        }
    }

    #[test]
    fn growth_finds_what_may_go() {
        const GRAIN: u64 = 1 << 20;
        let growth = Growth::new(256 * GRAIN);
        for index in 1..=10 {
            growth.add(GRAIN, index);
        }
        assert_eq!(growth.total(), 10 * GRAIN);
        assert_eq!(growth.index_before(11 * GRAIN), None);
        assert_eq!(growth.index_before(4 * GRAIN), Some(6));
        growth.forget(6);
        assert_eq!(growth.index_before(4 * GRAIN), Some(6));
        assert_eq!(growth.index_before(5 * GRAIN), None, "forgotten");
    }
}
