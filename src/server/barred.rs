//! Why a node may serve nobody although it runs, and what can be done about it.

use raft::NodeId;
use resp::ReplyError;

/// What has been found out about this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Barred {
    /// It is no member of its cluster any more.
    Removed,
    /// Another data directory has spoken for it since, so that nobody listens to it.
    Superseded,
    /// It has founded a cluster at an address where another cluster has a member: what clients look
    /// for here is there.
    Claimed {
        /// That cluster.
        cluster: String,
        /// That member.
        node: NodeId,
    },
}

impl Barred {
    /// What is the matter with `who`, a node.
    pub fn why(&self, who: &str) -> String {
        match self {
            Self::Removed => format!("{who} was removed from its cluster"),
            Self::Superseded => {
                format!("{who} was refused by its cluster: another data directory has its identity")
            }
            Self::Claimed { cluster, node } => format!(
                "cluster {cluster} counts this address as its node {node}, but {who} has founded a \
                 cluster of its own"
            ),
        }
    }

    /// What can be done with the node.
    pub fn help(&self) -> String {
        let again = "start it with --join and an empty --data-dir";
        match self {
            Self::Removed => {
                format!(
                    "to use it again, {again}, or let it go on by itself with REPLICAOF NO ONE over loopback"
                )
            }
            Self::Superseded => format!("remove this node from the cluster, then {again}"),
            Self::Claimed { node, .. } => {
                format!("remove node {node} from that cluster, then {again}, or leave it as it is")
            }
        }
    }

    /// What clients hear: nothing was written, and whom they should ask.
    pub fn reply(&self) -> ReplyError {
        let instead = match self {
            Self::Removed | Self::Superseded => "ask another one",
            Self::Claimed { .. } => "start it with --join and an empty --data-dir",
        };
        ReplyError::Raw(format!("CLUSTERDOWN {}; {instead}", self.why("this node")))
    }
}
