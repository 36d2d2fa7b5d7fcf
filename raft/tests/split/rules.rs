//! What a search is about: the rules of the protocol, its laws, and the bounds of a world.
//!
//! Invariants
//! * Rules and laws have the names that `raft/SHARDS.md` gives them.
//! * At most one rule is left out, so a violation is owed to that one.

/// A rule of the protocol that can be left out.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Rule {
    /// An entry of a split is void unless the parent is in the phase that it follows.
    InTurn,
    /// Whether a shard serves a slot is checked when the write is applied.
    CheckRange,
    /// The child is a copy of all that the parent has applied, flushed or not.
    CopyApplied,
    /// A replica is listed after its files are durable.
    ListLast,
    /// The parent applies the split after the child is listed.
    BirthFirst,
    /// A node that lists the child does not create it from the parent.
    BornOnce,
    /// The row of a deleted replica stays.
    KeepRow,
    /// An invitation is refused unless its id is above the listed one.
    RisingIds,
    /// A node does nothing else to its replica of the child while a birth is under way.
    BirthAlone,
    /// A learner takes the place of a voter after it has the data.
    FillFirst,
    /// No snapshot is taken of a parent whose split is pending.
    HoldSnapshots,
    /// The members of a parent do not change while its split is pending.
    HoldMembers,
    /// The parent is released when every voter of the child has the data, not just a quorum.
    AllVoters,
    /// A batch without an answer is sent again to the shard where it first went.
    RetryInPlace,
    /// A repeated batch gets its kept answer, whoever has the slot by now.
    AnswerFirst,
    /// A process never drops the outbox for a shard.
    KeepOutbox,
    /// The child forgets the sessions of nodes.
    DropNodeSessions,
    /// The child keeps the sessions of clients.
    KeepClientSessions,
}

/// What must hold, whatever happens.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Law {
    /// Whoever serves the slot has every acknowledged write.
    NothingLost,
    /// Parent and child never both serve the slot.
    OneOwner,
    /// No write is applied twice.
    AtMostOnce,
    /// A replica that has run is never overwritten, nor created again under its id.
    NeverReborn,
    /// Without further faults the split can end, done or cancelled, with the slot served.
    CanEnd,
}

/// How much may happen in a world.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// The parent begins on so many nodes. One more is there to move to.
    pub voters: usize,
    /// The client makes so many writes, each after the one before is acknowledged.
    pub writes: usize,
    /// It may hand them to so many nodes, each with a map of its own.
    pub forwarders: usize,
    /// The client numbers its writes, and may send each a second time.
    pub numbered: bool,
    /// Power may fail on any node, any number of times.
    pub power_fails: bool,
    /// One node may lose its disk.
    pub disk_fails: bool,
    /// A replica of the parent may move to the spare node.
    pub parent_moves: bool,
    /// So many replicas of the child may move.
    pub child_moves: u8,
    /// The rule that is left out.
    pub without: Option<Rule>,
}

impl Scenario {
    /// Whether a rule is in force.
    pub fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }
}
