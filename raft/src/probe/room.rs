//! What follows from the room on the members' disks.
//!
//! An error of the log or the state machine stops a node, so one that is nearly full refuses in the transport what it
//! could not store. It goes on answering heartbeats and votes.

use tokio::time::Instant;

use super::PATIENCE;
use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::types::NodeId;

/// How much of a disk is free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Room {
    /// The data may grow.
    Enough = 0,
    /// It should not.
    Low = 1,
    /// Next to nothing.
    Exhausted = 2,
}

impl Room {
    pub(super) fn from_wire(number: u32) -> Self {
        match number {
            0 => Self::Enough,
            1 => Self::Low,
            _ => Self::Exhausted,
        }
    }
}

/// That of this node.
#[derive(Default)]
pub(super) struct Disk {
    /// With the bytes that are free.
    measured: Option<(Room, u64)>,
    spare_bytes: Option<u64>,
    refused_snapshot: Option<Instant>,
}

impl Disk {
    /// Nobody may count on a node that has no room for the snapshot it needs.
    pub fn room(&self) -> Room {
        match self.refused_snapshot.is_some_and(|at| at.elapsed() < PATIENCE) {
            true => Room::Exhausted,
            false => self.measured.map_or(Room::Enough, |(room, _)| room),
        }
    }
}

/// Room on disks.
impl<S: StateMachine> Consensus<S> {
    /// Tells how this node's disk is: how much is free, and how much of that the data may take.
    pub fn set_room(&self, room: Room, free_bytes: u64, spare_bytes: u64) {
        let mut disk = self.probes().disk.lock();
        (disk.measured, disk.spare_bytes) = (Some((room, free_bytes)), Some(spare_bytes));
    }

    /// By how much the data of a member's node may grow, if it has told lately.
    pub fn spare_bytes_of(&self, id: NodeId) -> Option<u64> {
        match id == self.node() {
            true if self.room() != Room::Enough => Some(0),
            true => self.probes().disk.lock().spare_bytes,
            false => self.probes().recent(id)?.spare_bytes,
        }
    }

    /// How it is.
    pub fn room(&self) -> Room {
        self.probes().room()
    }

    /// Whether disks keep the data from growing: fewer than a majority of the voters have enough room, or this node
    /// leads and has none.
    pub fn lacks_room(&self) -> bool {
        let is_any_short = !self.voters_with(|room| room != Room::Enough).is_empty();
        (is_any_short && !self.has_majority_with(|room| room == Room::Enough))
            || (self.room() == Room::Exhausted && self.status().is_leader())
    }

    /// The voters that are present, and whose room `fits`.
    pub fn voters_with(&self, fits: impl Fn(Room) -> bool) -> Vec<NodeId> {
        let room_of = |id| match id == self.node() {
            true => Some(self.room()),
            false => self.probes().recent(id).map(|sample| sample.room),
        };
        let voters = self.inner().status.borrow().voters.clone();
        voters.into_iter().filter(|id| room_of(*id).is_some_and(&fits)).collect()
    }

    /// Whether those are a majority.
    pub fn has_majority_with(&self, fits: impl Fn(Room) -> bool) -> bool {
        2 * self.voters_with(fits).len() > self.inner().status.borrow().voters.len()
    }

    /// Leaves it to the others to elect a leader, if this node is that and a majority has not run out of room. It
    /// leads no more at once, but returns only when its log has taken that down.
    pub async fn resign_for_room(&self) {
        let has_some = |room| room != Room::Exhausted;
        let other = self.voters_with(has_some).into_iter().find(|id| *id != self.node());
        if let Some(other) = other.filter(|_| self.has_majority_with(has_some)) {
            self.inner().resign(other).await;
        }
    }

    /// Only if the others can do without this node: else not even what deletes would be committed.
    pub(crate) fn refuses_entries(&self) -> bool {
        self.room() == Room::Exhausted && self.has_majority_with(|room| room != Room::Exhausted)
    }

    /// Whether so much more of a snapshot leaves room to install it.
    pub(crate) fn admits_snapshot(&self, bytes: u64) -> bool {
        let mut disk = self.probes().disk.lock();
        let fits = disk.measured.is_none_or(|(_, free)| bytes <= free / 10 * 9);
        disk.refused_snapshot = (!fits).then(Instant::now);
        fits
    }
}
