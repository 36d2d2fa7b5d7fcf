//! The zone that each node is configured with, and whether leaders should avoid it.
//!
//! Probes only carry a zone to the leader, which records it in the membership. Placement uses the recorded zone, which is
//! also known while the node is down.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::Probes;
use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::types::{NodeId, node_of};

#[derive(Default)]
pub(super) struct Zones {
    /// The latest report of each node, including this one.
    pub reported: Mutex<BTreeMap<NodeId, String>>,
    is_outside_leader_zone: AtomicBool,
}

impl Probes {
    /// Whether another node last reported that it is outside the zone preferred for leaders.
    pub fn is_outside_leader_zone(&self, id: NodeId) -> bool {
        self.samples.lock().get(&node_of(id)).is_some_and(|it| it.is_outside_leader_zone)
    }
}

#[doc(hidden)]
impl<S: StateMachine> Consensus<S> {
    /// Sets this node's zone and the zone preferred for leaders. Either may be empty.
    pub fn set_zones(&self, own: &str, preferred: &str) {
        let zones = &self.probes().zones;
        zones.reported.lock().insert(node_of(self.node()), own.to_owned());
        let is_outside = !preferred.is_empty() && own != preferred;
        zones.is_outside_leader_zone.store(is_outside, Ordering::Relaxed);
    }

    /// The zone that a member's node reports, if it is reachable and has reported one.
    pub fn reported_zone(&self, id: NodeId) -> Option<String> {
        let zone = self.probes().zones.reported.lock().get(&node_of(id)).cloned();
        zone.filter(|_| self.is_present(id))
    }

    /// Whether a member's node is outside the zone preferred for leaders. Each node decides this by its own settings, so
    /// nodes with different settings still agree, and do not pass leadership back and forth.
    pub fn is_outside_leader_zone(&self, id: NodeId) -> bool {
        match node_of(id) == node_of(self.node()) {
            true => self.probes().zones.is_outside_leader_zone.load(Ordering::Relaxed),
            false => self.probes().is_outside_leader_zone(id),
        }
    }
}
