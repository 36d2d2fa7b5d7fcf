//! A node whose log is stalled, because its disk hangs or has no byte left, withdraws from all its shards.
//!
//! It can apply nothing, but openraft would go on with heartbeats, and nobody else would be elected. So it sends and takes no
//! message of consensus, and refuses probes. The others then do what they do for a node that is down.
//!
//! Invariants
//! * To consensus that is a partition. It takes neither the disk nor openraft's task, which may be waiting for that.
//! * Nobody withdraws unless others could go on: a stall of all disks, or of a sole voter's, is waited out.

use std::time::Duration;

use super::{Probes, Room, Sample};
use crate::consensus::{Consensus, Inner};
use crate::contact::Lost;
use crate::machine::StateMachine;
use crate::status::Status;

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
        self.is_present() && !self.is_log_slow && self.room != Room::Exhausted
    }
}

impl<S: StateMachine> Inner<S> {
    /// That is so a lease before it is stalled: the others have to hear of it before they decide.
    pub(super) fn is_log_slow(&self) -> bool {
        self.log.overdue() > self.slow_after()
    }

    fn slow_after(&self) -> Duration {
        Duration::from_millis(self.options().election_min_ms)
    }

    /// Withdraws this node, or brings it back, by the status of the system shard. It logs nothing: that may go to the same disk.
    pub(super) fn withdraw_while_stalled(&self, status: &Status) {
        let probes = &self.sender().probes;
        let is_stalled = self.log.overdue() > self.slow_after() + self.options().lease();
        let others = status.voters.iter().filter_map(|id| probes.recent(*id));
        let is_dispensable = others.filter(Sample::can_write).count() >= OTHERS_MIN;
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
