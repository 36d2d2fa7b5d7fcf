//! Where members are now, which may not be where the log has them.
//!
//! Whatever anybody says of an address is a hint. It is confirmed when the member answers there and names that
//! address as its own. Consensus uses it at once, so that a leader can be elected, who then writes it to the log.
//!
//! Invariants
//! * An address at which nobody has reached a member replaces no other, unless that member is the only one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use proto::node::v1 as wire;
use tonic::transport::Channel;

use super::Probes;
use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::peers::Purpose;
use crate::types::{Membership, Node, NodeId, node_of};

/// Hints that wait for the next round.
const HINTS_MAX: usize = 1024;

/// See the module.
pub(crate) struct Addresses {
    /// As this node was told to advertise them.
    pub own: Node,
    confirmed: Mutex<BTreeMap<NodeId, Node>>,
    moves: AtomicU64,
    hints: Mutex<BTreeSet<(NodeId, String)>>,
}

impl Addresses {
    pub(super) fn new(own: Node) -> Self {
        Self { own, confirmed: Mutex::default(), moves: AtomicU64::new(0), hints: Mutex::default() }
    }

    /// Where other nodes reach a member that the log has as `logged`.
    pub fn rpc_of(&self, id: NodeId, logged: &Node) -> String {
        self.confirmed.lock().get(&node_of(id)).unwrap_or(logged).rpc.clone()
    }

    /// Rises when [`rpc_of`](Self::rpc_of) may tell something else of a member.
    pub fn moves(&self) -> u64 {
        self.moves.load(Ordering::Acquire)
    }

    fn confirm(&self, id: NodeId, node: &Node) {
        if self.confirmed.lock().insert(id, node.clone()).as_ref() != Some(node) {
            self.moves.fetch_add(1, Ordering::Release);
        }
    }

    pub(super) fn all(&self) -> BTreeMap<NodeId, Node> {
        self.confirmed.lock().clone()
    }

    pub(super) fn hint(&self, id: NodeId, rpc: &str) {
        let mut hints = self.hints.lock();
        if hints.len() < HINTS_MAX {
            hints.insert((node_of(id), rpc.to_owned()));
        }
    }

    /// Takes in what member `id` has replied to node `me` at an address.
    pub(super) fn learn(&self, me: NodeId, id: NodeId, address: &str, reply: &wire::ProbeReply) {
        let others = reply.members.iter().map(|member| (member.id, &member.info));
        for (about, info) in others.chain([(id, &reply.info)]) {
            let Some(node) = info.clone().map(Node::from) else { continue };
            match (about == id && node.rpc == address) || (about == me && node == self.own) {
                true => self.confirm(about, &node),
                false => self.hint(about, &node.rpc),
            }
        }
    }

    /// Every address at which a member may be. Forgets the hints, and whoever is no member.
    pub(super) fn take_candidates(
        &self,
        members: &BTreeMap<NodeId, Node>,
    ) -> BTreeSet<(NodeId, String)> {
        let mut candidates = std::mem::take(&mut *self.hints.lock());
        candidates.retain(|(id, _)| members.contains_key(id));
        let mut confirmed = self.confirmed.lock();
        confirmed.retain(|id, _| members.contains_key(id));
        candidates.extend(members.iter().chain(&*confirmed).map(|(id, it)| (*id, it.rpc.clone())));
        candidates
    }
}

impl Probes {
    /// The members that node `me` knows to be elsewhere than a membership says.
    pub fn moved(&self, me: NodeId, logged: &Membership) -> BTreeMap<NodeId, Node> {
        let mut now = self.addresses.all();
        if logged.nodes().count() == 1 {
            now.insert(me, self.addresses.own.clone());
        }
        now.retain(|id, node| {
            let Some(old) = logged.get_node(id) else { return false };
            (node.replica, node.standby) = (old.replica, old.standby);
            node.zone.clone_from(&old.zone);
            node != old && (*id == me || self.recent(*id).is_some())
        });
        now
    }
}

/// Addresses.
impl<S: StateMachine> Consensus<S> {
    /// Has a member looked for at an address for other nodes, `host:port`.
    pub fn hint_address(&self, id: NodeId, rpc: &str) {
        self.probes().addresses.hint(id, rpc);
    }

    /// Where other nodes reach a member now that the log has as `logged`.
    pub fn rpc_of(&self, id: NodeId, logged: &Node) -> String {
        self.probes().addresses.rpc_of(id, logged)
    }

    /// A connection to where a member is now, for other services than consensus.
    pub fn channel_to(&self, id: NodeId) -> Option<Channel> {
        let logged = self.glance(|status| status.members.get(&id).cloned())?;
        self.0.peers().channel_for(&self.rpc_of(id, &logged), Purpose::Service).ok()
    }

    /// Where this node is, whatever the log says.
    pub fn own_addresses(&self) -> &Node {
        &self.probes().addresses.own
    }
}
