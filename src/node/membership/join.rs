//! How a node becomes a member of a cluster that exists.
//!
//! It asks any member, as a Redis client would, who leads and where; the leader gives it an id, then
//! adds it as a learner; from then on it is sent the log. Once it has caught up it asks to vote.
//! Until it is added it starts over whenever the leader changes or an answer is lost.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::{AdminRequest, JoinRequest, NodeInfo};
use raft::{ClusterId, Node, NodeId, Peers, Purpose};
use tonic::{Code, Status};

use super::addresses::is_own;
use super::voters::ENLIST;
use crate::api::service::{CHANGE_MAX, action, call, call_leader, silent_leader};
use crate::shards::vacate::check_dispensable;
use talus_admin::{Action, Done};
use talus_base::identity::Identity;
use talus_base::members::{ANSWER_MAX, Caller, JoinError, Member, Members, ask_members};
use talus_base::tls;
use talus_commands::feature_level;
use talus_replication::keyspace::level;
use talus_server::Server;

/// How long a node that is a member already waits to be told of which cluster others are.
const PROBE_MAX: Duration = Duration::from_secs(1);
/// Between two rounds of asking.
const PAUSE: Duration = Duration::from_millis(200);
/// What keeps a node out for longer than an election takes is worth a line.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// A node that asks for membership.
pub(crate) struct Joiner<'a> {
    peers: &'a Peers,
    node: Node,
    caller: Caller<'a>,
    /// The cluster that gave this node an id, and the id. It is kept while asking, so that an
    /// answer that gets lost leaves no member behind that nobody is.
    given: Option<(ClusterId, NodeId)>,
    /// Neither a replica, nor announced as a learner.
    wants_vote: bool,
}

impl<'a> Joiner<'a> {
    pub fn new(peers: &'a Peers, node: Node, caller: Caller<'a>) -> Self {
        Self { wants_vote: !node.replica, peers, node, caller, given: None }
    }

    /// Asks the clusters behind `addresses` in turn, until one lets it in, one refuses for good,
    /// or `limit` is over.
    ///
    /// # Errors
    /// Why membership is not to be had, in one line.
    pub async fn join(
        mut self,
        addresses: &[String],
        limit: Duration,
    ) -> Result<Identity, JoinError> {
        let (begun, mut said) = (talus_base::clock::now(), Vec::new());
        loop {
            let (mut reasons, mut mistakes) = (Vec::new(), 0);
            for address in addresses {
                match self.join_behind(address).await {
                    Err(JoinError::NotNow(reason)) => reasons.push(reason),
                    Err(empty @ JoinError::Empty(_)) => reasons.push(empty.to_string()),
                    Err(JoinError::WrongAddress(reason)) => {
                        reasons.push(reason);
                        mistakes += 1;
                    }
                    outcome => return outcome,
                }
            }
            if mistakes > 0 && mistakes == addresses.len() {
                return Err(JoinError::WrongAddress(reasons.join("; ")));
            }
            if begun.elapsed() > limit {
                return Err(JoinError::NotNow(reasons.join("; ")));
            }
            if begun.elapsed() > SILENCE_MAX && reasons != said {
                tracing::info!(
                    "cannot join yet, retrying for up to {limit:?}: {}",
                    reasons.join("; ")
                );
                said = reasons;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn join_behind(&mut self, address: &str) -> Result<Identity, JoinError> {
        let (members, config) =
            (ask_members(address, self.caller).await, self.caller.live.config());
        if matches!(members, Err(JoinError::NotNow(_))) && is_own(address, &config).await {
            return Err(JoinError::WrongAddress(format!("{address} is this node's own address")));
        }
        let members = members?;
        let leader = members
            .leader
            .and_then(|id| members.members.iter().find(|m| m.id == id))
            .ok_or_else(|| format!("the cluster at {address} has no leader now"))?;
        if self.given.is_none() {
            self.given = Some(self.ask(leader).await?);
        }
        let earlier = members.members.iter().find(|member| member.rpc == self.node.rpc);
        let earlier = earlier.filter(|_| config.node.unattended);
        let (cluster, id) = match (self.ask(leader).await, earlier) {
            (Err(JoinError::Refused(_)), Some(earlier)) => {
                return Err(self.remove(earlier.id, leader).await.into());
            }
            (answer, _) => answer?,
        };
        let mut identity = Identity::new(cluster, id, members.cluster_name);
        identity.joining = self.wants_vote;
        identity.replica = self.node.replica;
        Ok(identity)
    }

    /// Asks for an id, or to be added under the one that was given.
    async fn ask(&mut self, leader: &Member) -> Result<(ClusterId, NodeId), JoinError> {
        let at_leader = |why: &str| format!("the leader at {}: {why}", leader.rpc);
        let channel = self.peers.channel_for(&leader.rpc, Purpose::Service);
        let channel = channel.map_err(|error| at_leader(&error.to_string()))?;
        let mut client = ClusterClient::new(channel);
        let reply = tokio::time::timeout(ANSWER_MAX, client.join(self.request()))
            .await
            .map_err(|_| at_leader("timed out waiting for a reply"))?
            .map_err(|status| match refusal(&status) {
                Some(why) => JoinError::Stranger(at_leader(&why)),
                None => JoinError::NotNow(at_leader(status.message())),
            })?
            .into_inner();
        level::check(reply.level).map_err(|error| JoinError::Outdated(error.to_string()))?;
        match reply.refused.as_str() {
            "" => {}
            why if reply.retry => return Err(JoinError::NotNow(at_leader(why))),
            why => return Err(JoinError::Refused(why.to_owned())),
        }
        let cluster: [u8; 16] = reply
            .cluster
            .as_ref()
            .try_into()
            .map_err(|_| at_leader("the reply has no cluster ID"))?;
        self.wants_vote &= !reply.reserved;
        Ok((ClusterId(cluster), reply.id))
    }

    /// Has the voter removed that was at this address, as an operator would: not if that costs the quorum. Returns what
    /// has come of it.
    async fn remove(&self, id: NodeId, leader: &Member) -> String {
        let leader = Node { resp: leader.rpc.clone(), rpc: leader.rpc.clone(), ..Node::default() };
        let (request, silent) =
            (action(&Action::Remove { id, force: false }), silent_leader(&leader));
        match call::<Done>(self.peers, &leader, request, ANSWER_MAX, silent).await {
            Ok(done) => {
                tracing::warn!(
                    "the previous node at this address has lost its data: {}",
                    done.message
                );
                done.message
            }
            Err(refusal) => format!("node {id} still has this address: {}", refusal.message),
        }
    }

    fn request(&self) -> JoinRequest {
        let Node { resp, rpc, http, replica, .. } = self.node.clone();
        let zone = self.caller.live.now().node.zone.clone();
        let info = NodeInfo { resp, rpc, http, zone, ..NodeInfo::default() };
        let (cluster, id) = match &self.given {
            Some((cluster, id)) => (Bytes::copy_from_slice(&cluster.0), *id),
            None => (Bytes::new(), 0),
        };
        JoinRequest { info: Some(info), cluster, replica, id, level: feature_level() }
    }
}

/// On the leader: refuses the new node `id` if it would displace a learner at its address that a data shard needs. That
/// learner's disk may only be unmounted, and its removal cannot be undone.
pub(crate) async fn check_displacement(
    server: &Server,
    id: NodeId,
    rpc: &str,
) -> Result<(), String> {
    let status = server.replica.load().consensus.status();
    let holder = status.members.iter().find(|(_, node)| node.rpc == rpc).map(|(id, _)| *id);
    let Some(holder) = holder.filter(|it| *it != id && status.learners.contains(it)) else {
        return Ok(());
    };
    check_dispensable(server, holder).await.map_err(|why| {
        format!(
            "address {rpc} belongs to node {holder}: {}; start that node with its data, start the other voters, or run `talus cluster recover`",
            why.message
        )
    })
}

/// Why a call has not passed the gate of the other node, or this node's own look at that.
fn refusal(status: &Status) -> Option<String> {
    if status.code() == Code::Unauthenticated {
        return Some(status.message().to_owned());
    }
    let causes = std::iter::successors(status.source(), |&cause| cause.source());
    let mut causes = causes.filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.find(|cause| tls::is_refusal(cause)).map(ToString::to_string)
}

/// Which of `addresses` is of another cluster than `own`, and which, if none is of `own`; as far as they
/// answer soon. A node must also come back when it is the first to do so, or beside a member that was
/// wiped and has founded a cluster.
pub(crate) async fn other_cluster(
    addresses: &[String],
    own: ClusterId,
    caller: Caller<'_>,
) -> Option<(String, String)> {
    let own = own.to_string();
    let asked = addresses.iter().map(|it| tokio::time::timeout(PROBE_MAX, ask_members(it, caller)));
    let answers = futures::future::join_all(asked).await;
    let clusters = answers.into_iter().map(|answer| Some(answer.ok()?.ok()?.cluster));
    let named = addresses.iter().cloned().zip(clusters);
    let named: Vec<_> = named.filter_map(|(address, of)| Some((address, of?))).collect();
    let is_right = named.iter().any(|(_, of)| *of == own);
    named.into_iter().next().filter(|_| !is_right)
}

/// Looks behind `node.join` for voters that have not answered this process yet: all may have moved at once.
pub(crate) async fn find_members(server: Arc<Server>) {
    const PERIOD: Duration = Duration::from_secs(1);
    let mut addresses = server.config.config().node.join.0.clone();
    while !addresses.is_empty() {
        tokio::time::sleep(PERIOD).await;
        let consensus = server.replica.load().consensus.clone();
        let is_found = |id: &NodeId| *id == consensus.node() || consensus.silence_of(*id).is_some();
        if consensus.status().voters.iter().all(is_found) {
            return;
        }
        for address in addresses.clone() {
            match ask_members(&address, Caller { tls: &server.tls, live: &server.config }).await {
                Ok(Members { own: Some(it), .. }) => consensus.hint_address(it.id, &it.rpc),
                Err(error @ JoinError::Password(_)) => {
                    tracing::warn!("{error}");
                    addresses.retain(|other| *other != address);
                }
                Err(error @ JoinError::Stranger(_)) => tracing::warn!("{error}"),
                _ => {}
            }
        }
    }
}

/// Asks for a vote until this node has one or is a standby, if it joined to become a voter.
pub(crate) async fn become_voter(server: Arc<Server>) {
    loop {
        let replica = server.replica.load_full();
        let me = replica.identity.node;
        let status = replica.consensus.status();
        let promotion = Action::Promote { id: me, force: false };
        let request = || AdminRequest { verb: ENLIST.into(), ..action(&promotion) };
        // Whatever the refusal, it asks again. Success is noted at once, or it would undo a demotion that follows.
        if !replica.is_joining()
            || (status.is_full_member(me) && status.are_members_applied())
            || call_leader::<Done>(&replica, request(), CHANGE_MAX).await.is_ok()
        {
            replica.joined();
            replica.consensus.set_joining(false);
        }
        drop(replica);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
