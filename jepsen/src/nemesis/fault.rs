//! What can be broken, as data: a fault and on whom, drawn before the run begins.
//!
//! A fault on the leader is on whoever leads when it starts.

use super::Disaster;
use crate::cluster::network::Way;
use crate::history::Value;

/// On whom.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Who {
    /// These nodes.
    Nodes(Vec<u32>),
    /// Whoever leads then; of shards, the busiest.
    Leader,
}

/// How the network falls apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Partition {
    /// These nodes from all others.
    Halves(Who),
    /// Each node hears a majority, and no two of them the same.
    Ring(Vec<u32>),
    /// Two halves that both hear the first node.
    Bridge(Vec<u32>),
    /// The node is heard by nobody, and hears all.
    Mute(Who),
    /// The node hears nobody, and is heard by all.
    Deaf(Who),
    /// These nodes from all others, and not, and again.
    Flapping {
        /// Who comes and goes.
        nodes: Vec<u32>,
        /// How long each time.
        period_ms: u64,
    },
}

/// What a wall clock does.
#[derive(Debug, Clone, PartialEq)]
pub enum Clock {
    /// It jumps by so many seconds, and at the end back.
    Jump(i64),
    /// It jumps there and back all the time.
    Strobe(i64),
    /// It runs so many times as fast.
    Drift(f64),
}

/// What happens to a log of a node that was killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    /// What was not yet durable is half there. The node must start.
    Torn,
    /// A bit of what was durable is another. The node must refuse to start.
    Flipped,
}

/// How members change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Churn {
    /// A learner comes and goes.
    Learner,
    /// These become learners for a while.
    Demote(Vec<u32>),
    /// The leader is removed, and comes back as another.
    RemoveLeader,
    /// The leader is cut off and asked to remove this node; then the others remove the leader.
    RemoveIsolated(u32),
    /// A newcomer takes the place of this node.
    Replace(u32),
    /// All but the last are removed one by one, and come back.
    Shrink(Vec<u32>),
}

/// What is done with snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Snapshots {
    /// Every node takes them all the time.
    Taken,
    /// The node is away until the log it needs is gone, and is sent a snapshot.
    Installed(u32),
    /// So, and killed while it receives.
    Interrupted(u32),
}

/// What a client asks for that takes long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cost {
    /// A transaction of hundreds of slow reads and one write.
    Transaction,
    /// Thousands of slow reads in one go.
    Reads,
    /// All names of very many keys.
    Keys,
    /// Values of megabytes, several at once.
    Values,
    /// Bits of long strings, combined.
    Bits,
    /// Digests of all replicas.
    Digests,
    /// Snapshots of every node.
    Snapshots,
}

impl Cost {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::Transaction,
        Self::Reads,
        Self::Keys,
        Self::Values,
        Self::Bits,
        Self::Digests,
        Self::Snapshots,
    ];

    /// Its name in events.
    pub fn name(self) -> &'static str {
        match self {
            Self::Transaction => "transaction",
            Self::Reads => "reads",
            Self::Keys => "keys",
            Self::Values => "values",
            Self::Bits => "bits",
            Self::Digests => "digests",
            Self::Snapshots => "snapshots",
        }
    }
}

/// What is done to shards again and again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reshard {
    /// One becomes two.
    Split,
    /// A replica goes to another node.
    Move,
    /// The cluster chooses the moves.
    Balance,
    /// A node gives away all that it leads.
    Handover,
}

impl Reshard {
    /// The name of its fault.
    pub fn name(self) -> &'static str {
        match self {
            Self::Split => "split",
            Self::Move => "shard-move",
            Self::Balance => "balance",
            Self::Handover => "handover",
        }
    }

    /// By that name.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::Split, Self::Move, Self::Balance, Self::Handover];
        all.into_iter().find(|it| it.name() == name)
    }
}

/// A fault.
#[derive(Debug, Clone, PartialEq)]
pub enum Fault {
    /// Links are cut.
    Partition(Partition),
    /// kill -9, and a start at the end.
    Kill(Who),
    /// kill -9 of the leader, and nothing else: how long is nothing written?
    Failover,
    /// kill -9 of all; these come back soon, the others at the end.
    Outage(Vec<u32>),
    /// SIGTERM, and a start at the end.
    Term(Who),
    /// SIGSTOP, and SIGCONT at the end.
    Pause(Who),
    /// Packets to and from them are lost.
    Loss {
        /// On whom.
        who: Who,
        /// How many of a hundred.
        percent: u8,
    },
    /// Packets to and from them are late, and overtake each other.
    Delay {
        /// On whom.
        who: Who,
        /// At least so much.
        base_ms: u64,
        /// And up to so much more.
        jitter_ms: u64,
    },
    /// Their cable is slow.
    Slow {
        /// On whom.
        who: Who,
        /// How slow.
        bytes_per_s: u64,
    },
    /// Their wall clocks are wrong.
    Clock {
        /// On whom.
        who: Who,
        /// How wrong.
        clock: Clock,
    },
    /// They have little of the processor.
    Cpu {
        /// On whom.
        who: Who,
        /// Hundredths of one.
        percent: u64,
    },
    /// Their power is cut: what was not fsynced is gone.
    Power(Who),
    /// Every fsync fails.
    FsyncError(Who),
    /// Every fsync takes longer.
    SlowFsync {
        /// On whom.
        who: Who,
        /// How much longer.
        ms: u64,
    },
    /// No fsync ends.
    DiskHang(Who),
    /// There is no space left.
    DiskFull(Who),
    /// They are killed and their logs are damaged.
    TornTail {
        /// On whom.
        who: Who,
        /// How.
        damage: Damage,
        /// What decides which bytes.
        seed: u64,
    },
    /// Their data are gone, and they are started on what is left, which is nothing.
    Wipe(Who),
    /// Members change.
    Member(Churn),
    /// The leader is told to make way for another all the time.
    Transfer {
        /// How often.
        every_ms: u64,
        /// What decides for whom.
        seed: u64,
    },
    /// Snapshots are taken and sent.
    Snapshot(Snapshots),
    /// A client asks for what takes long.
    Costly(Cost),
    /// A copy of a node's data is started beside it, or instead of it.
    Twin {
        /// Who is copied, then those that the copy finds, then the others.
        order: Vec<u32>,
        /// Whether the node itself runs.
        beside: bool,
    },
    /// The leader's wall clock is so many seconds ahead, and all others are right.
    ClockAhead(i64),
    /// So little space is left that their data may not grow.
    DiskLow {
        /// On whom.
        who: Who,
        /// How little.
        left_bytes: u64,
    },
    /// A follower gets far less than is written.
    Crawl {
        /// On whom, unless that one leads: then on the next.
        who: Who,
        /// How much it gets.
        bytes_per_s: u64,
    },
    /// They are started again with little memory, and clients want more of it.
    Memory {
        /// On whom.
        who: Who,
        /// How little.
        bytes: u64,
    },
    /// They are killed, and started at once where the others do not expect them.
    Move(Who),
    /// The connections of their clients are reset all the time.
    ClientReset {
        /// On whom.
        who: Who,
        /// How often.
        every_ms: u64,
    },
    /// Packets between them and their clients are lost.
    ClientCut {
        /// On whom.
        who: Who,
        /// Which.
        lost: Way,
        /// For so long each time, with as long a rest, or all the time.
        period_ms: Option<u64>,
    },
    /// In this order, one after the other is restarted as the current version.
    Upgrade(Vec<u32>),
    /// A newcomer takes the place of this node: the one churn that a run can insist on.
    Replace(u32),
    /// Shards change.
    Reshard {
        /// How.
        kind: Reshard,
        /// What decides which.
        seed: u64,
    },
    /// Replicas are lost and must be rebuilt.
    #[doc(hidden)]
    Disaster {
        /// What is lost.
        kind: Disaster,
        /// Selects the victims.
        seed: u64,
    },
}

/// All faults: names as events and command lines have them, and what each does, for people.
pub const KINDS: [(&str, &str); 40] = [
    ("partition", "cuts links between nodes, both ways or one, for good or on and off"),
    ("kill", "kills processes (-9) and starts them again"),
    ("failover", "kills the leader (-9), and nothing else"),
    ("term", "asks processes to end (SIGTERM) and starts them again"),
    ("pause", "stops processes (SIGSTOP) for a while"),
    ("loss", "loses packets between nodes"),
    ("delay", "holds packets back, so that they overtake each other"),
    ("slow", "makes cables between nodes slow"),
    ("clock", "lets wall clocks jump and drift"),
    ("cpu", "leaves processes little of the processor"),
    ("power", "cuts the power: what was not fsynced is gone"),
    ("fsync-error", "lets every fsync fail"),
    ("slow-fsync", "lets every fsync take longer"),
    ("disk-full", "leaves no space on disks"),
    ("torn-tail", "kills nodes and damages the ends of their logs"),
    ("wipe", "takes all data of nodes and starts them on empty disks"),
    ("member", "adds, demotes, removes and replaces members"),
    ("transfer", "tells the leader again and again to make way"),
    ("snapshot", "takes snapshots and has them sent, also to nodes that are killed meanwhile"),
    ("outage", "kills all processes (-9) and starts a majority of them before the rest"),
    ("costly", "lets a client ask for what takes long; nobody else may suffer by it"),
    ("twin", "starts a copy of a node's data beside the node, or instead of it"),
    ("clock-ahead", "sets the leader's clock far ahead, and no other: nothing may expire by it"),
    (
        "disk-low",
        "leaves disks little space: writes are refused, all else goes on without a restart",
    ),
    ("crawl", "slows a follower's cable under much writing: the leader's log must stay bounded"),
    ("memory", "starts nodes under a memory limit, and lets clients ask for more than that"),
    ("move", "kills nodes and starts them at other addresses, where they stay"),
    ("client-reset", "breaks the connections of clients again and again"),
    (
        "client-cut",
        "cuts clients off from nodes, or only from their replies, for good or on and off",
    ),
    ("upgrade", "restarts one node after the other: from --previous, back, and on to the current"),
    ("replace", "has a newcomer take the place of a member, by the call for that"),
    ("split", "splits shards again and again, also a cluster that has begun as one"),
    ("shard-move", "moves one replica of a shard after the other to another node"),
    ("balance", "has the cluster move replicas until the nodes have about as much"),
    ("handover", "lets one node after the other give away all shards that it leads"),
    ("disk-hang", "lets no fsync end"),
    ("zone-lost", "kills or isolates one of three zones until its replicas are rebuilt elsewhere"),
    ("node-lost", "kills a node permanently; its replicas must be rebuilt without an operator"),
    ("replica-damaged", "deletes or corrupts the files of one replica, which must be replaced"),
    ("recover", "kills two voters of a shard permanently and runs an unsafe recovery"),
];

/// Only their names.
pub const NAMES: [&str; KINDS.len()] = {
    let mut names = [""; KINDS.len()];
    let mut at = 0;
    while at < names.len() {
        names[at] = KINDS[at].0;
        at += 1;
    }
    names
};

impl Fault {
    /// Its name.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Partition(_) => "partition",
            Self::Kill(_) => "kill",
            Self::Failover => "failover",
            Self::Outage(_) => "outage",
            Self::Term(_) => "term",
            Self::Pause(_) => "pause",
            Self::Loss { .. } => "loss",
            Self::Delay { .. } => "delay",
            Self::Slow { .. } => "slow",
            Self::Clock { .. } => "clock",
            Self::Cpu { .. } => "cpu",
            Self::Power(_) => "power",
            Self::FsyncError(_) => "fsync-error",
            Self::SlowFsync { .. } => "slow-fsync",
            Self::DiskHang(_) => "disk-hang",
            Self::DiskFull(_) => "disk-full",
            Self::TornTail { .. } => "torn-tail",
            Self::Wipe(_) => "wipe",
            Self::Member(_) => "member",
            Self::Transfer { .. } => "transfer",
            Self::Snapshot(_) => "snapshot",
            Self::Costly(_) => "costly",
            Self::Twin { .. } => "twin",
            Self::ClockAhead(_) => "clock-ahead",
            Self::DiskLow { .. } => "disk-low",
            Self::Crawl { .. } => "crawl",
            Self::Memory { .. } => "memory",
            Self::Move(_) => "move",
            Self::ClientReset { .. } => "client-reset",
            Self::ClientCut { .. } => "client-cut",
            Self::Upgrade(_) => "upgrade",
            Self::Replace(_) => "replace",
            Self::Reshard { kind, .. } => kind.name(),
            Self::Disaster { kind, .. } => kind.name(),
        }
    }

    /// Whether it continues beyond its planned end until it has taken effect.
    pub(super) fn has_overtime(&self) -> bool {
        match self {
            Self::Disaster { .. } | Self::Upgrade(_) => true,
            Self::Reshard { kind, .. } => *kind == Reshard::Balance,
            _ => self.installs(),
        }
    }

    /// Whether a node is sent a snapshot, which takes its time and needs the others.
    pub fn installs(&self) -> bool {
        matches!(self, Self::Snapshot(Snapshots::Installed(_) | Snapshots::Interrupted(_)))
    }

    /// Whom it may keep from serving. `None` is everybody, or nobody knows whom.
    pub fn victims(&self) -> Option<Who> {
        let node = |node: &u32| Some(Who::Nodes(vec![*node]));
        match self {
            Self::Failover => Some(Who::Leader),
            Self::Partition(
                Partition::Halves(who) | Partition::Mute(who) | Partition::Deaf(who),
            )
            | Self::Kill(who)
            | Self::Term(who)
            | Self::Pause(who)
            | Self::Loss { who, .. }
            | Self::Delay { who, .. }
            | Self::Slow { who, .. }
            | Self::Cpu { who, .. }
            | Self::Power(who)
            | Self::FsyncError(who)
            | Self::SlowFsync { who, .. }
            | Self::DiskHang(who)
            | Self::DiskFull(who)
            | Self::Wipe(who)
            | Self::ClientCut { who, .. }
            | Self::ClientReset { who, .. }
            | Self::Move(who)
            | Self::Memory { who, .. }
            | Self::Crawl { who, .. }
            | Self::DiskLow { who, .. }
            | Self::TornTail { who, .. } => Some(who.clone()),
            Self::Partition(Partition::Flapping { nodes, .. }) => Some(Who::Nodes(nodes.clone())),
            Self::Snapshot(Snapshots::Installed(on) | Snapshots::Interrupted(on)) => node(on),
            // A wrong wall clock keeps nobody from serving, nor does a snapshot, a split or a client.
            Self::Clock { .. }
            | Self::ClockAhead(_)
            | Self::Snapshot(Snapshots::Taken)
            | Self::Reshard { .. }
            | Self::Costly(_) => Some(Who::Nodes(Vec::new())),
            Self::Partition(Partition::Ring(_) | Partition::Bridge(_))
            | Self::Outage(_)
            | Self::Twin { .. }
            | Self::Member(_)
            | Self::Upgrade(_)
            | Self::Replace(_)
            | Self::Disaster { .. }
            | Self::Transfer { .. } => None,
        }
    }
}

/// A list of nodes, as an event has it.
pub fn listed(nodes: &[u32]) -> Value {
    Value::List(nodes.iter().map(|node| Value::Int(i64::from(*node))).collect())
}
