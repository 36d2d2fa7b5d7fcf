//! What has happened, as far as this process has seen it: the last few thousand events, in memory.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use utoipa::ToSchema;

/// More than one a second for an hour.
const EVENTS_MAX: usize = 4096;

/// The events that are kept.
#[derive(Debug, Default)]
pub struct History(Mutex<VecDeque<Event>>);

impl History {
    /// Keeps one, and forgets the oldest if need be.
    pub fn add(&self, event: Event) {
        let mut events = self.0.lock();
        if events.len() == EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(event);
    }

    /// Those that are `wanted`, the oldest first.
    pub fn events(&self, wanted: impl Fn(&Event) -> bool) -> Vec<Event> {
        self.0.lock().iter().filter(|event| wanted(event)).cloned().collect()
    }

    /// From when on it tells the topology.
    pub fn begins_ms(&self) -> Option<u64> {
        self.0.lock().iter().find(|event| event.topology.is_some()).map(|event| event.time_ms)
    }
}

/// Something that happened to the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Unix time in milliseconds, according to the majority's clocks.
    pub time_ms: u64,
    /// The event type.
    pub kind: EventKind,
    /// The ID of the affected member.
    pub member: Option<u64>,
    /// A human-readable description.
    #[schema(example = "node 2 at 10.0.0.2:6379 leads in term 3, after node 1")]
    pub text: String,
    /// The topology after the event; absent if the event concerns only one member's host.
    pub topology: Option<Topology>,
}

/// The kinds of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A member has started.
    Started,
    /// A member became the leader.
    Leader,
    /// The cluster has no leader.
    NoLeader,
    /// There is a new member.
    Joined,
    /// A member was removed.
    Left,
    /// A learner became a voter.
    Promoted,
    /// A voter became a learner.
    Demoted,
    /// A member is unreachable.
    Away,
    /// A member is reachable again.
    Back,
    /// A member took a snapshot, or installed one.
    Snapshot,
    /// Something is wrong with the disk or the clock of a member, or shards are under-replicated or unavailable.
    Trouble,
    /// Such a problem was resolved.
    Mended,
    /// An event type from a newer version.
    #[serde(other)]
    Other,
}

/// The roles of the members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Topology {
    /// The leader, if one is known.
    pub leader: Option<u64>,
    /// The term.
    pub term: u64,
    /// IDs of the voters.
    pub voters: Vec<u64>,
    /// IDs of the learners.
    pub learners: Vec<u64>,
    /// IDs of the unreachable members.
    pub away: Vec<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_are_forgotten() {
        let history = History::default();
        for time_ms in 0..5000 {
            let (kind, text) = (EventKind::Leader, String::new());
            history.add(Event {
                time_ms,
                kind,
                member: None,
                text,
                topology: Some(Topology::default()),
            });
        }
        assert_eq!(history.begins_ms(), Some(5000 - EVENTS_MAX as u64));
        assert_eq!(history.events(|event| event.time_ms == 4999).len(), 1);
    }
}
