//! Who is to lead next: of the voters that are there, one with the lowest priority, but none with 0.
//!
//! The others let it stand for election first. They cannot hold back for ever: one of them may alone have the end of the
//! log, and then nobody else can be elected. Nobody is deposed for another's priority.
//!
//! A leader that is silent may only be slow, and gets an election timeout after its lease. One that probes find gone gets
//! none. That is as safe as any election: voters keep the lease, and are asked for a pre-vote first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Probes, Room};
use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::types::{NodeId, node_of};

/// That of a member which has told none.
pub(super) const DEFAULT: u32 = 100;

/// For so many leases without a leader a voter leaves the election to one that comes before it, which stands after two.
const LEASES_OF_LATER: u32 = 3;
/// The same for a voter with priority 0, which comes after those.
const LEASES_OF_LAST: u32 = 5;
/// openraft counts a lease from a little later than the message has arrived.
const LEASE_MARGIN: Duration = Duration::from_millis(10);
/// For so many rounds of probes a node may go without being probed itself.
const ROUNDS_UNASKED_MAX: u64 = 6;

/// Orders priorities: the lowest comes first, and 0 last.
pub(crate) fn rank(priority: u32) -> u32 {
    priority.wrapping_sub(1)
}

impl Probes {
    /// What another member has told last.
    pub fn priority_of(&self, id: NodeId) -> u32 {
        self.samples.lock().get(&node_of(id)).map_or(DEFAULT, |sample| sample.priority)
    }
}

/// Priorities.
impl<S: StateMachine> Consensus<S> {
    /// Gives this node a priority, and decides by it whether it may stand for election now. To be repeated several
    /// times in a lease. If the leader is gone, it waits for the end of its lease, and stands.
    pub async fn stand_by(&self, priority: u32) {
        self.probes().priority.store(priority, Ordering::Relaxed);
        let comes_before = |id| rank(self.priority_of(id)) < rank(priority);
        let leases = match self.successor() {
            _ if priority == 0 && self.status().voters.len() > 1 => LEASES_OF_LAST,
            Some(successor) if comes_before(successor) => LEASES_OF_LATER,
            _ => 0,
        };
        let silence = self.leader_silence().unwrap_or_else(|| self.inner().opened.elapsed());
        let lease = self.options().lease();
        self.0.allow_elections(silence >= leases * lease).await;
        if leases == 0 && self.is_leader_gone() {
            tokio::time::sleep((lease + LEASE_MARGIN).saturating_sub(silence)).await;
            if self.is_leader_gone() {
                // Consensus that has stopped says so elsewhere.
                let _ = self.raft().trigger().elect(true).await;
            }
        }
    }

    fn is_leader_gone(&self) -> bool {
        let leader = self.inner().status.borrow().leader;
        leader.and_then(|id| self.probes().recent(id)).is_some_and(|sample| sample.is_gone)
    }

    /// The priority of a member, as far as it is known here.
    pub fn priority_of(&self, id: NodeId) -> u32 {
        let probes = self.probes();
        if node_of(id) == node_of(self.node()) {
            probes.priority.load(Ordering::Relaxed)
        } else {
            probes.priority_of(id)
        }
    }

    /// Whether this node should lead nothing: it is drained, nobody reaches it, or one of its state machines is stuck.
    pub fn is_unfit(&self) -> bool {
        let is_stuck = Arc::strong_count(&self.probes().stuck) > 1;
        self.is_drained(self.node()) || self.is_unreached() || is_stuck
    }

    /// Whether this node reaches others, but none reaches it, as behind a firewall. Its heartbeats would keep it the leader,
    /// and nothing could be forwarded to it.
    fn is_unreached(&self) -> bool {
        self.probes().rounds_unasked.load(Ordering::Relaxed) > ROUNDS_UNASKED_MAX
    }

    /// Tells the others whether an operator is about to stop this node.
    pub fn set_drained(&self, is_drained: bool) {
        self.probes().is_drained.store(is_drained, Ordering::Relaxed);
    }

    /// What the node of a member has told of that last.
    pub fn is_drained(&self, id: NodeId) -> bool {
        match node_of(id) == node_of(self.node()) {
            true => {
                self.probes().is_drained.load(Ordering::Relaxed)
                    || self.probes().is_stopping.load(Ordering::Relaxed)
            }
            false => self.probes().samples.lock().get(&node_of(id)).is_some_and(|it| it.is_drained),
        }
    }

    /// Makes this node act as drained during a shutdown. Other nodes see only its priority, because they would postpone
    /// the repair of a drained node.
    #[doc(hidden)]
    pub fn set_stopping(&self, is_stopping: bool) {
        self.probes().is_stopping.store(is_stopping, Ordering::Relaxed);
    }

    /// The voter that should lead instead of the leader: it is there, has room, and comes first by priority and zone.
    pub fn successor(&self) -> Option<NodeId> {
        // None could ask this node for its vote.
        if self.is_unreached() && !self.glance(|it| self.are_others_a_majority(&it.voters)) {
            return None;
        }
        let leader = self.inner().status.borrow().leader;
        let roomy = self.voters_with(|room| room == Room::Enough).into_iter();
        let willing = roomy.filter(|id| Some(*id) != leader && self.priority_of(*id) != 0);
        // Who has just died is still counted as present, but has answered longer ago.
        willing.min_by_key(|id| {
            (self.priority_of(*id), self.is_outside_leader_zone(*id), self.silence_of(*id))
        })
    }

    fn are_others_a_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        let others = voters.iter().filter(|id| **id != self.node() && self.is_present(**id));
        2 * others.count() > voters.len()
    }
}
