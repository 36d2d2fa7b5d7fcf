//! What a shard is opened with.

use std::path::PathBuf;

use crate::options::Options;
use crate::peers::Peers;
use crate::probe::Clock;
use crate::speakers::Speakers;
use crate::stage::OnStage;
use crate::types::{ClusterId, Node, NodeId, ShardId};
use crate::worker::OnFault;

/// What a shard on this node is made of.
pub struct Setup<S, L> {
    /// The cluster it belongs to.
    pub cluster: ClusterId,
    /// Which shard.
    pub shard: ShardId,
    /// This node.
    pub node: NodeId,
    /// Where it is reached.
    pub addresses: Node,
    /// Its wall clock.
    pub clock: Clock,
    /// Which process speaks for it, and for the others.
    pub speakers: Speakers,
    /// Where its snapshots go.
    pub dir: PathBuf,
    /// What the log is applied to.
    pub machine: S,
    /// The log.
    pub log: L,
    /// Connections to the other members; their runtime runs consensus too.
    pub peers: Peers,
    /// Settings.
    pub options: Options,
    /// What is done about a fault: the process must end.
    pub on_fault: OnFault,
    /// Who is told how long things take.
    pub on_stage: OnStage,
}

/// What a shard with data has of its own. All else it shares with the system shard of its node.
pub struct DataSetup<S, L> {
    /// Which shard.
    pub shard: ShardId,
    /// The id of this replica; see [`crate::member_id`].
    pub member: NodeId,
    /// Where its snapshots go.
    pub dir: PathBuf,
    /// What the log is applied to.
    pub machine: S,
    /// The log.
    pub log: L,
}
