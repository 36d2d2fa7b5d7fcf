//! What follows from the room on the members' disks.
//!
//! An error of the log or the state machine stops a node, so one that is nearly full refuses in the transport what it
//! could not store. It goes on answering heartbeats and votes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use tokio::time::Instant;

use super::PATIENCE;
use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::types::{NodeId, ShardId};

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
    /// When each shard has last found no room for its snapshot.
    refusals: BTreeMap<ShardId, Instant>,
    /// Those of the snapshots that are arriving.
    reservations: Vec<Weak<AtomicU64>>,
}

/// Bytes that no other snapshot may count on while this lives.
pub(crate) struct Reservation(Arc<AtomicU64>);

impl Reservation {
    /// So many have arrived, and are missing from the free bytes instead.
    pub fn use_up(&mut self, bytes: u64) {
        self.0.store(self.0.load(Ordering::Relaxed).saturating_sub(bytes), Ordering::Relaxed);
    }
}

impl Disk {
    /// Nobody may count on a node that has no room for the snapshot it needs.
    pub fn room(&self) -> Room {
        self.room_for(|_| true)
    }

    /// The same by the snapshots of some shards only.
    fn room_for(&self, counts: impl Fn(ShardId) -> bool) -> Room {
        match self.refusals.iter().any(|(shard, at)| counts(*shard) && at.elapsed() < PATIENCE) {
            true => Room::Exhausted,
            false => self.measured.map_or(Room::Enough, |(room, _)| room),
        }
    }

    fn reserve(&mut self, shard: ShardId, bytes: u64) -> Result<Reservation, &'static str> {
        self.reservations.retain(|it| it.strong_count() > 0);
        let reserved: u64 = self
            .reservations
            .iter()
            .filter_map(Weak::upgrade)
            .map(|it| it.load(Ordering::Relaxed))
            .sum();
        let room = self.measured.map_or(u64::MAX, |(_, free)| free / 10 * 9);
        if bytes > room {
            self.refusals.insert(shard, Instant::now());
            return Err("not enough disk space for the snapshot");
        }
        self.refusals.remove(&shard);
        // Beside others that of the system shard is small.
        if reserved > room - bytes && shard != ShardId::SYSTEM {
            return Err(
                "not enough disk space for the snapshot in addition to those being received",
            );
        }
        let reservation = Arc::new(bytes.into());
        self.reservations.push(Arc::downgrade(&reservation));
        Ok(Reservation(reservation))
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

    /// Whether this replica is out of service for want of room; that of the system shard stands for its node. Only if the
    /// others can do without it: else not even what deletes would be committed.
    pub(crate) fn is_out_of_room(&self) -> bool {
        let counts = |shard| [shard, ShardId::SYSTEM].contains(&self.shard());
        let room = self.probes().disk.lock().room_for(counts);
        room == Room::Exhausted && self.has_majority_with(|room| room != Room::Exhausted)
    }

    /// The map is followed even so: it tells which replicas may be deleted.
    pub(crate) fn refuses_entries(&self) -> bool {
        let is_split = self.probes().asks_all.load(Ordering::Relaxed);
        !(is_split && self.shard() == ShardId::SYSTEM) && self.is_out_of_room()
    }

    /// Room for so much more of a snapshot, and to install it; or what its sender is told.
    pub(crate) fn reserve_room(&self, bytes: u64) -> Result<Reservation, &'static str> {
        self.probes().disk.lock().reserve(self.shard(), bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_share_the_room_by_what_is_yet_to_arrive() {
        let mut disk = Disk { measured: Some((Room::Enough, 100)), ..Disk::default() };
        let mut first = disk.reserve(ShardId(1), 60).expect("fits");
        assert!(disk.reserve(ShardId(2), 40).is_err() && disk.room() == Room::Enough);
        first.use_up(50);
        disk.measured = Some((Room::Enough, 50));
        assert!(disk.reserve(ShardId(2), 30).is_ok() && disk.reserve(ShardId(2), 40).is_err());
        drop(first);
        assert!(disk.reserve(ShardId(2), 40).is_ok());
    }
}
