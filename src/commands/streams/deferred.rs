//! Changes to a pending entries list that are collected so that storage can apply them as a batch.

use storage::{Consumer, Group, Millis, StreamId, StreamMut, Txn};

use crate::{COMPATIBILITY_LEVEL, Result};

/// How many changes are collected at most.
const CHANGES_MAX: u64 = 4096;
/// The delivery count that `XNACK FATAL` sets. From feature level 5, counting stops there.
pub(super) const DELIVERIES_MAX: u64 = i64::MAX.cast_unsigned();

/// Changes for one consumer that have not been written yet, with ascending IDs.
pub(super) struct Deferred {
    delivered: Vec<(StreamId, (Millis, u64))>,
    removed: Vec<StreamId>,
    last: Option<StreamId>,
    capacity: usize,
    deliveries_max: u64,
}

impl Deferred {
    /// Below feature level 5, each change is written at once.
    pub fn new(txn: &Txn<'_>) -> Self {
        let capacity = txn.steps().rate(1, CHANGES_MAX) as usize;
        let deliveries_max =
            if txn.level() < COMPATIBILITY_LEVEL { u64::MAX } else { DELIVERIES_MAX };
        Self { delivered: Vec::new(), removed: Vec::new(), last: None, capacity, deliveries_max }
    }

    /// The delivery count after one more delivery.
    pub fn incremented(&self, deliveries: u64) -> u64 {
        deliveries.saturating_add(1).min(self.deliveries_max)
    }

    /// Whether [`Deferred::flush`] must precede reading or changing this entry.
    pub fn may_contain(&self, id: StreamId) -> bool {
        Some(id) <= self.last
    }

    /// Assigns an entry to the consumer with a delivery time and count, or removes it from the list.
    pub fn set(
        &mut self,
        stream: &mut StreamMut<'_, '_>,
        owner: (&Group, &Consumer),
        id: StreamId,
        delivery: Option<(Millis, u64)>,
    ) -> Result<()> {
        match delivery {
            Some(delivery) => self.delivered.push((id, delivery)),
            None => self.removed.push(id),
        }
        self.last = Some(id);
        let is_full = self.delivered.len() + self.removed.len() == self.capacity;
        if is_full { self.flush(stream, owner) } else { Ok(()) }
    }

    /// Writes the changes.
    pub fn flush(
        &mut self,
        stream: &mut StreamMut<'_, '_>,
        (group, consumer): (&Group, &Consumer),
    ) -> Result<()> {
        stream.put_all_pending(group, consumer, &self.delivered)?;
        stream.remove_all_pending(group, &self.removed)?;
        self.delivered.clear();
        self.removed.clear();
        self.last = None;
        Ok(())
    }
}
