//! Writes on their way and in a store: outboxes, batches and both kinds of sessions.
//!
//! All writes go to one slot, which the split gives to the child. A write is an increment of a
//! counter of its own, so that the data tells how often each was applied.
//!
//! Invariants
//! * An outbox has at most one batch without an answer.
//! * [`Data::apply`] reads the batch and the data alone: same log, same data.

use crate::rules::{Rule, Scenario};

/// No scenario has more forwarders, or more writes.
pub const FORWARDERS: usize = 2;
const WRITES_MAX: usize = 2;

/// One of the two Raft groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Shard {
    #[default]
    Parent,
    Child,
}

/// What a shard says to a write.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Answer {
    #[default]
    Done,
    Moved,
}

/// One write, as a node forwards it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Batch {
    pub to: Shard,
    pub write: u8,
    from: u8,
    sequence: u8,
}

/// What a node that forwards has in memory.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Forwarder {
    /// Who has the slot, by its map.
    pub map: Shard,
    /// The last sequence number of the outbox for each shard.
    pub sent: [u8; 2],
    pub unanswered: Option<Batch>,
}

impl Forwarder {
    /// Makes a new batch for the shard that the map names.
    pub fn send(&mut self, from: u8, write: u8) {
        let sequence = &mut self.sent[self.map as usize];
        *sequence += 1;
        self.unanswered = Some(Batch { to: self.map, write, from, sequence: *sequence });
    }
}

/// The replicated state that concerns the slot.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Data {
    /// How often each write was applied.
    pub counters: [u8; WRITES_MAX],
    /// Which numbers the client has used.
    client_session: [bool; WRITES_MAX],
    /// The last batch of each forwarder, and its answer.
    node_sessions: [(u8, Answer); FORWARDERS],
}

impl Data {
    /// Applies a batch, in a shard that `serves` the slot or not.
    pub fn apply(&mut self, batch: Batch, serves: bool, scenario: &Scenario) -> Answer {
        let (last, kept) = self.node_sessions[usize::from(batch.from)];
        if batch.sequence <= last && (serves || scenario.has(Rule::AnswerFirst)) {
            return kept;
        }
        let write = usize::from(batch.write);
        if serves && !self.client_session[write] {
            self.counters[write] += 1;
            self.client_session[write] = scenario.numbered;
        }
        let answer = if serves { Answer::Done } else { Answer::Moved };
        self.node_sessions[usize::from(batch.from)] = (batch.sequence, answer);
        answer
    }

    /// What a child begins with.
    pub fn inherited(mut self, scenario: &Scenario) -> Self {
        if scenario.has(Rule::DropNodeSessions) {
            self.node_sessions = Default::default();
        }
        if !scenario.has(Rule::KeepClientSessions) {
            self.client_session = Default::default();
        }
        self
    }
}
