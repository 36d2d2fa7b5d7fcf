//! What a surviving node reports about its replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::time::Duration;

use raft::{NodeId, ShardId};
use serde::{Deserialize, Serialize};

use crate::shards::rules;
use talus_base::identity::Roster;
use talus_server::{Replica, Shards};

/// A node counts as reachable for this long after its last probe reply. An expulsion is permanent, so one dropped
/// connection must not cause it.
const SILENCE_MIN: Duration = Duration::from_secs(3);

/// The state of one node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Inventory {
    pub system: Contents,
    /// The members of the system shard, according to this node's log.
    pub members: BTreeSet<NodeId>,
    /// The members that have recently answered this node's probes, or that it has had no time to probe.
    pub reachable: BTreeSet<NodeId>,
    pub expelled: BTreeSet<NodeId>,
    /// The latest replica that this node has or had of each data shard, by first slot.
    pub replicas: BTreeMap<u16, Held>,
    pub spare_bytes: u64,
    pub is_read_replica: bool,
    pub is_coordinating: bool,
    pub is_rebuilding: bool,
}

/// A replica in the roster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Held {
    pub member: NodeId,
    /// A log index at which it was a member.
    pub since: u64,
    pub state: State,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum State {
    Filled(Contents),
    /// It can vote, but has not received a snapshot.
    Empty,
    /// Its contents are not known yet.
    Opening,
    Damaged,
    Removed,
}

/// The data and the log of a replica.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Contents {
    pub slots: Range<u16>,
    pub term: u64,
    pub last: Position,
    pub applied: u64,
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// The log time of the last applied write.
    pub time_ms: u64,
}

/// A log entry. Positions are ordered as in an election.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position {
    pub term: u64,
    pub leader: NodeId,
    pub index: u64,
}

impl Inventory {
    pub async fn take(shards: &Shards, roster: &Roster) -> io::Result<Self> {
        let replicas = data_replicas(shards, roster).await;
        let (system, consensus) = (contents_of(&shards.system).await?, &shards.system.consensus);
        let members = BTreeSet::from_iter(consensus.status().members.into_keys());
        let is_reachable = |id: &NodeId| {
            consensus.may_be_present(*id)
                || consensus.silence_of(*id).is_some_and(|it| it < SILENCE_MIN)
        };
        Ok(Self {
            system,
            reachable: members.iter().copied().filter(is_reachable).collect(),
            members,
            expelled: shards.system.marked().marks.expelled,
            replicas,
            spare_bytes: consensus.spare_bytes_of(consensus.node()).unwrap_or(0),
            is_read_replica: shards.system.identity.replica,
            is_coordinating: super::sharded::is_coordinating(),
            is_rebuilding: super::steps::is_rebuilding(),
        })
    }

    /// The replica with the newest data for a slot. A parent that missed a split still covers the slots of its child.
    pub fn covering(&self, slot: u16) -> Option<&Contents> {
        let mut earlier = self.replicas.range(..=slot).filter_map(|(_, held)| held.contents());
        earlier.rfind(|it| it.slots.contains(&slot))
    }
}

impl Held {
    pub fn contents(&self) -> Option<&Contents> {
        match &self.state {
            State::Filled(contents) => Some(contents),
            _ => None,
        }
    }
}

async fn data_replicas(shards: &Shards, roster: &Roster) -> BTreeMap<u16, Held> {
    let mut open = BTreeMap::<(ShardId, NodeId), State>::new();
    for replica in shards.replicas() {
        let is_filled = replica.current.load().applied().is_some();
        let is_damaged = replica.current.load().damage().is_some();
        let state = match is_filled {
            _ if is_damaged => State::Damaged,
            true => contents_of(&replica).await.map_or(State::Opening, State::Filled),
            false => State::Empty,
        };
        open.insert((replica.consensus.shard(), replica.consensus.node()), state);
    }
    // The roster is read last, because a child is listed before its parent gives up the slots.
    let (map, mut replicas) = (shards.map(), BTreeMap::new());
    for (shard, listed) in roster.all() {
        let state = if listed.is_removed || rules::is_removed(&map, shard, listed) {
            State::Removed
        } else if roster.is_set_aside(shard, listed.member) {
            State::Damaged
        } else {
            open.remove(&(shard, listed.member)).unwrap_or(State::Opening)
        };
        let held = Held { member: listed.member, since: listed.since, state };
        replicas.extend(shard.first_slot().map(|first| (first, held)));
    }
    replicas
}

async fn contents_of(replica: &Replica) -> io::Result<Contents> {
    let raft::LogEnd { term, last, voter_sets } = replica.consensus.log_end().await?;
    let last = last.map_or_else(Position::default, |id| Position {
        term: id.leader_id.term,
        leader: id.leader_id.node_id,
        index: id.index,
    });
    let (store, applied) = (replica.current.load(), replica.consensus.applied());
    Ok(Contents {
        slots: store.slots(),
        term,
        last,
        applied,
        voter_sets,
        time_ms: store.log_time(),
    })
}
