//! The replicated description of a migration's source. It rarely changes, unlike [`crate::Progress`].
//!
//! Below feature level 5, the optional fields are absent and the row is a serialized [`crate::Source`].

use std::io;
use std::ops::Range;

use bytes::Bytes;
use resp::Request;
use serde::{Deserialize, Serialize};

use crate::Endpoint;
use crate::topology::{Contact, Slots, Topology};
use talus_commands::follow::{Follow, ShardStep};

/// What a migration copies, and how a node connects to it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Plan {
    /// The address that the operator gave. [`crate::Keyring::open`] adds the credentials.
    pub server: Endpoint,
    /// Whether unsupported commands are counted and skipped.
    #[serde(default)]
    pub skips_unknown_commands: bool,
    /// Present if the source is followed as a Redis Cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Cluster>,
    /// The slots of each data shard, which cannot split during the migration. Empty in an unsharded cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<Range<u16>>,
    /// The complete endpoint, encrypted once for each cluster secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) encrypted: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) needs_password_file: bool,
    /// The row from which this plan was loaded.
    #[serde(skip)]
    loaded: Bytes,
}

/// The part of a plan that describes a Redis Cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct Cluster {
    /// The slots of each replication stream. They never change.
    pub(crate) layout: Vec<Slots>,
    /// The nodes last seen, through which a new leader finds the cluster if the given address is gone.
    pub(crate) nodes: Vec<Contact>,
    /// How far a cutover has come.
    pub cutover: Stage,
}

/// Orders concurrent cutovers, so that one cannot unblock the source while another completes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// No cutover is running.
    Idle,
    /// The cutover with this token is blocking and draining the source. A later one may take over.
    Blocking(u64),
    /// A failed cutover began to unblock the source at this Unix time in seconds.
    Unblocking(u64),
    /// The final step may have been proposed, so only an abort may unblock the source.
    Completing,
}

impl Plan {
    /// A plan for a source, still without its endpoint; see [`crate::Keyring::store`].
    pub fn new(topology: &Topology, skips_unknown_commands: bool) -> Self {
        let cluster = topology.is_cluster().then(|| Cluster {
            layout: topology.layout(),
            nodes: topology.contacts().to_vec(),
            cutover: Stage::Idle,
        });
        Self { skips_unknown_commands, cluster, ..Self::default() }
    }

    pub(crate) fn parse(row: Bytes) -> io::Result<Self> {
        let plan = serde_json::from_slice(&row)?;
        Ok(Self { loaded: row, ..plan })
    }

    /// The row in the replicated state.
    pub fn row(&self) -> Bytes {
        serde_json::to_vec(self).expect("it is plain data").into()
    }

    /// The step that saves a modified plan, unless the row has changed since it was loaded. Needs feature level 5.
    pub fn update(&self) -> Follow {
        Follow { expected: self.loaded.clone(), source: self.row(), ..Follow::default() }
    }

    /// The request with which the system shard applies a step of this migration.
    pub fn request(&self, step: Follow) -> Request {
        if self.shards.is_empty() {
            step.into_request()
        } else {
            ShardStep::Record(step).into_request()
        }
    }

    /// The current nodes of the source, whatever their state. `server` is the endpoint with its credentials.
    pub fn topology(&self, server: &Endpoint) -> io::Result<Topology> {
        match &self.cluster {
            Some(cluster) => Topology::of_cluster(server, &cluster.nodes),
            None => Ok(Topology::standalone(server)),
        }
    }
}
