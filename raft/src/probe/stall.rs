//! A node whose log is stalled, because its disk hangs or has no byte left, withdraws from all its shards.
//!
//! It can apply nothing, but openraft would go on with heartbeats, and nobody else would be elected. So it sends and takes no
//! message of consensus, and no probe. The others then do what they do for a node that is down.
//!
//! Invariants
//! * To consensus that is a partition. It takes neither the disk nor openraft's task, which may be waiting for that.
//! * Nobody withdraws if the cluster has too few other voters, or their logs are known to be slow as well. That is decided
//!   for the node, so it also leaves a shard that cannot do without it.

use std::time::Duration;

use super::{PERIOD, Probes, Room, Sample};
use crate::consensus::{Consensus, Inner};
use crate::contact::Lost;
use crate::machine::StateMachine;
use crate::status::Status;
use crate::types::NodeId;

/// Fewer other voters are no majority of any shard.
const OTHERS_MIN: usize = 2;

impl Probes {
    /// Fails while this node is withdrawn.
    pub fn check_taking_part(&self) -> Result<(), Lost> {
        if *self.is_withdrawn.borrow() { Err(Lost::DiskStalled) } else { Ok(()) }
    }

    /// Waits while it is.
    pub async fn await_taking_part(&self) {
        let _ = self.is_withdrawn.subscribe().wait_for(|it| !it).await;
    }
}

impl Sample {
    fn can_write(&self) -> bool {
        !self.is_log_slow && self.room != Room::Exhausted
    }
}

impl<S: StateMachine> Inner<S> {
    pub(super) fn is_log_slow(&self) -> bool {
        self.log.overdue() > self.slow_after()
    }

    fn slow_after(&self) -> Duration {
        Duration::from_millis(self.options().election_min_ms)
    }

    /// Withdraws this node, or brings it back, by the status of the system shard.
    pub(super) fn withdraw_while_stalled(&self, status: &Status) {
        let probes = &self.sender().probes;
        // Long enough to hear whether the others are slow, too.
        let patience = self.options().lease().max(PERIOD * 3 / 2);
        let is_stalled = self.log.overdue() > self.slow_after() + patience;
        // One that is not heard may have started since: to greet it takes this disk.
        let may_write = |id: &&NodeId| probes.recent(**id).is_none_or(|it| it.can_write());
        let others = status.voters.iter().filter(|id| **id != self.node());
        let is_dispensable = others.filter(may_write).count() >= OTHERS_MIN;
        probes.is_withdrawn.send_modify(|it| *it = is_stalled && (*it || is_dispensable));
    }
}

/// Stalls of the disk.
impl<S: StateMachine> Consensus<S> {
    /// Whether this node takes part in no shard until its log is written.
    pub fn is_withdrawn(&self) -> bool {
        self.probes().check_taking_part().is_err()
    }
}
