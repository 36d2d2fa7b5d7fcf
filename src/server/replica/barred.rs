//! Why a node may serve nobody although it runs, and what can be done about it.

use raft::NodeId;
use resp::ReplyError;

use talus_base::identity::Identity;

/// What has been found out about this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Barred {
    /// It is no member of its cluster any more.
    Removed,
    /// Another data directory has spoken for it since, so that nobody listens to it.
    Superseded,
    /// Its data differs from that of a majority of the voters.
    Diverged {
        /// This node.
        node: NodeId,
        /// In which slots, at which index.
        place: String,
    },
    /// Its cluster was given up for lost, and another one goes on with the data.
    GivenUp,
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
    /// What follows from the marks of a node. That outlasts a restart, and ends its part in consensus.
    pub fn by_marks(identity: &Identity) -> Option<Self> {
        if identity.marks.given_up.contains(&identity.cluster().to_string()) {
            return Some(Self::GivenUp);
        }
        if identity.marks.expelled.contains(&identity.node) {
            return Some(Self::Removed);
        }
        let diverged = identity.marks.diverged.clone();
        diverged.map(|place| Self::Diverged { node: identity.node, place })
    }

    /// What is the matter with `who`, a node.
    pub fn why(&self, who: &str) -> String {
        match self {
            Self::Removed => format!("{who} was removed from its cluster"),
            Self::Superseded => {
                format!("{who} was refused by its cluster: another data directory has its identity")
            }
            Self::Diverged { place, .. } => {
                format!("the data of {who} differs from the majority's {place}")
            }
            Self::GivenUp => {
                format!("the cluster of {who} was recovered without it after losing its quorum")
            }
            Self::Claimed { cluster, node } => format!(
                "cluster {cluster} lists this address as its node {node}, but {who} has \
                 bootstrapped a separate cluster"
            ),
        }
    }

    /// What can be done with the node.
    pub fn help(&self) -> String {
        let again = "start it with --join and an empty --data-dir";
        match self {
            Self::Removed => format!("to use it again, {again}"),
            Self::Superseded => format!("remove this node from the cluster, then {again}"),
            Self::Diverged { node, .. } => {
                format!("check its disk and memory, then: talus cluster rebuild {node}")
            }
            Self::GivenUp => format!("to use it in the recovered cluster, {again}"),
            Self::Claimed { node, .. } => {
                format!("remove node {node} from that cluster, then {again}, or leave it as it is")
            }
        }
    }

    /// What clients hear: nothing was written, and whom they should ask.
    pub fn reply(&self) -> ReplyError {
        let instead = match self {
            Self::Removed | Self::Superseded | Self::Diverged { .. } | Self::GivenUp => {
                "use another node"
            }
            Self::Claimed { .. } => "start it with --join and an empty --data-dir",
        };
        ReplyError::ClusterDown(format!("{}; {instead}", self.why("this node")))
    }
}
