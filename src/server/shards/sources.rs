//! Where exports and the change feed read a shard: on this node if it has a replica, and otherwise on another.

use std::sync::Arc;

use proto::node::v1 as wire;
use proto::node::v1::cluster_client::ClusterClient;
use raft::{NodeId, Purpose, ShardId};
use tokio::runtime::Handle;
use tonic::Status;
use tonic::transport::Channel;

use super::{Route, Shards};
use crate::Replica;

/// A client for another node, and the address for its requests.
type Call = (ClusterClient<Channel>, wire::Route);

impl Shards {
    /// The nodes that may serve a shard, in order of preference.
    pub(crate) fn sources(&self, route: &Route) -> Vec<NodeId> {
        let me = self.system.identity.node;
        let mut nodes = Vec::from_iter(route.serving().map(|_| me));
        for node in route.nodes() {
            if node != me && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes.sort_by_key(|node| !self.system.consensus.is_present(*node));
        nodes
    }

    /// The local replica of a data shard, if clients may read it.
    pub(crate) fn served(&self, shard: ShardId) -> Result<Arc<Replica>, Status> {
        let route = shard.first_slot().map(|first| self.route_of(first));
        let replica = route.filter(|it| it.shard == shard).and_then(|it| it.serving());
        replica.ok_or_else(|| Status::not_found("the replica has moved or is not ready"))
    }

    /// Prepares a call over the connection that all requests share.
    pub(crate) fn shared_call(&self, node: NodeId, shard: ShardId) -> Result<Call, Status> {
        let (channel, route) = self.call(node, shard).ok_or_else(no_member)?;
        Ok((ClusterClient::new(channel), route))
    }

    /// Prepares a call over a new connection. A slowly read stream would use up the flow-control window of the shared
    /// connection, and stall forwarded requests.
    pub(crate) fn dedicated_call(&self, node: NodeId) -> Result<Call, Status> {
        let (_, route) = self.call(node, ShardId::SYSTEM).ok_or_else(no_member)?;
        let consensus = &self.system.consensus;
        let member = consensus.glance(|it| it.members.get(&node).cloned()).ok_or_else(no_member)?;
        let peers = self.system.peers.apart(Handle::current());
        let channel = peers.channel_for(&consensus.rpc_of(node, &member), Purpose::Service);
        Ok((ClusterClient::new(channel.map_err(|_| no_member())?), route))
    }

    /// Waits until a shard has applied an entry after `index`. `None` is the system shard. Returns false if this node
    /// cannot observe the shard, which for a remote shard requires [`Shards::listen`].
    pub(crate) async fn passes(&self, first: Option<u16>, index: u64) -> bool {
        let route = first.map_or_else(|| Arc::clone(&self.system_route), |it| self.route_of(it));
        let Some(mut applied) = route.serving().map(|it| it.consensus.watch_applied()) else {
            return route.relay.reach(index + 1).await;
        };
        applied.wait_for(|applied| *applied > index).await.is_ok()
    }
}

fn no_member() -> Status {
    Status::unavailable("the node is not a member")
}
