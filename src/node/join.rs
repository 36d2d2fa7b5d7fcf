//! How a node becomes a member of a cluster that exists.
//!
//! It asks any member, as a Redis client would, who leads and where; the leader gives it an id, then
//! adds it as a learner; from then on it is sent the log. Once it has caught up it asks to vote.
//! Until it is added it starts over whenever the leader changes or an answer is lost.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::{JoinRequest, NodeInfo};
use raft::{ClusterId, Node, NodeId, Peers, Purpose};
use resp::{Reply, ReplyError};
use serde::Deserialize;

use crate::admin::Action;
use crate::commands::feature_level;
use crate::identity::Identity;
use crate::keyspace::level;
use crate::server::Server;

/// What `TALUS MEMBERS` says.
#[derive(Debug, Deserialize)]
struct Members {
    cluster: String,
    cluster_name: String,
    leader: Option<NodeId>,
    members: Vec<Member>,
    /// The one that says so, where it is now.
    #[serde(rename = "self")]
    own: Option<Member>,
}

#[derive(Debug, Deserialize)]
struct Member {
    id: NodeId,
    rpc: String,
}

/// Why a cluster was not joined.
#[derive(Debug)]
pub(super) enum JoinError {
    /// The leader refused, and will again.
    Refused(String),
    /// The node at this address wants a password that this one does not have.
    Password(String),
    /// The cluster uses more than this version knows.
    Outdated(String),
    /// Nobody could be asked, or whoever was asked cannot say yes now.
    NotNow(String),
}

impl std::fmt::Display for JoinError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Refused(reason) | Self::Outdated(reason) | Self::NotNow(reason) => {
                f.write_str(reason)
            }
            Self::Password(address) => {
                write!(f, "{address} asks for a password that this node does not have (masterauth)")
            }
        }
    }
}

impl From<String> for JoinError {
    fn from(reason: String) -> Self {
        Self::NotNow(reason)
    }
}

/// How long one node may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// How long a node that is a member already waits to be told of which cluster others are.
const PROBE_MAX: Duration = Duration::from_secs(1);
/// Between two rounds of asking.
const PAUSE: Duration = Duration::from_millis(200);

/// A node that asks for membership.
pub(super) struct Joiner<'a> {
    peers: &'a Peers,
    node: Node,
    login: Option<[String; 2]>,
    /// The cluster that gave this node an id, and the id. It is kept while asking, so that an
    /// answer that gets lost leaves no member behind that nobody is.
    given: Option<(ClusterId, NodeId)>,
    /// Neither a replica, nor announced as a learner.
    wants_vote: bool,
}

impl<'a> Joiner<'a> {
    /// `login` is user and password, for members that ask for one.
    pub fn new(peers: &'a Peers, node: Node, login: Option<[String; 2]>) -> Self {
        Self { wants_vote: !node.replica, peers, node, login, given: None }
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
        let deadline = crate::clock::now() + limit;
        loop {
            let mut reasons = Vec::new();
            for address in addresses {
                match self.join_behind(address).await {
                    Err(JoinError::NotNow(reason)) => reasons.push(reason),
                    outcome => return outcome,
                }
            }
            if crate::clock::now() > deadline {
                return Err(JoinError::NotNow(reasons.join("; ")));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn join_behind(&mut self, address: &str) -> Result<Identity, JoinError> {
        let members = ask_members(address.to_owned(), self.login.clone()).await?;
        let leader = members
            .leader
            .and_then(|id| members.members.iter().find(|m| m.id == id))
            .ok_or_else(|| format!("the cluster behind {address} has no leader now"))?;
        if self.given.is_none() {
            self.given = Some(self.ask(leader).await?);
        }
        let (cluster, id) = self.ask(leader).await?;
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
            .map_err(|_| at_leader("no answer in time"))?
            .map_err(|status| at_leader(status.message()))?
            .into_inner();
        level::check(reply.level).map_err(|error| JoinError::Outdated(error.to_string()))?;
        match reply.refused.as_str() {
            "" => {}
            why if reply.retry => return Err(JoinError::NotNow(at_leader(why))),
            why => return Err(JoinError::Refused(why.to_owned())),
        }
        let cluster: [u8; 16] =
            reply.cluster.as_ref().try_into().map_err(|_| at_leader("no cluster id"))?;
        self.wants_vote &= !reply.reserved;
        Ok((ClusterId(cluster), reply.id))
    }

    fn request(&self) -> JoinRequest {
        let Node { resp, rpc, http, replica, .. } = self.node.clone();
        let info = NodeInfo { resp, rpc, http, ..NodeInfo::default() };
        let (cluster, id) = match &self.given {
            Some((cluster, id)) => (Bytes::copy_from_slice(&cluster.0), *id),
            None => (Bytes::new(), 0),
        };
        JoinRequest { info: Some(info), cluster, replica, id, level: feature_level() }
    }
}

/// Which of `addresses` is of another cluster than `own`, and which, if none is of `own`; as far as they
/// answer soon. A node must also come back when it is the first to do so, or beside a member that was
/// wiped and has founded a cluster.
pub(super) async fn other_cluster(
    addresses: &[String],
    own: ClusterId,
    login: Option<[String; 2]>,
) -> Option<(String, String)> {
    let own = own.to_string();
    let ask = |address: &String| {
        tokio::time::timeout(PROBE_MAX, ask_members(address.clone(), login.clone()))
    };
    let answers = futures::future::join_all(addresses.iter().map(ask)).await;
    let clusters = answers.into_iter().map(|answer| Some(answer.ok()?.ok()?.cluster));
    let named = addresses.iter().cloned().zip(clusters);
    let named: Vec<_> = named.filter_map(|(address, of)| Some((address, of?))).collect();
    let is_right = named.iter().any(|(_, of)| *of == own);
    named.into_iter().next().filter(|_| !is_right)
}

async fn ask_members(address: String, login: Option<[String; 2]>) -> Result<Members, JoinError> {
    let name = address.clone();
    let asked = tokio::task::spawn_blocking(move || request_members(&address, login));
    let reply = match asked.await {
        Ok(Ok(reply)) => reply,
        Ok(Err(error)) => return Err(format!("{name}: {error}").into()),
        Err(error) => return Err(format!("{name}: {error}").into()),
    };
    match reply {
        Reply::Bulk(json) => serde_json::from_slice(&json)
            .map_err(|error| format!("{name}: not a node of Talus: {error}").into()),
        Reply::Error(error) if is_about_password(&error) => Err(JoinError::Password(name)),
        Reply::Error(error) => Err(format!("{name}: {error}").into()),
        _ => Err(format!("{name}: not a node of Talus").into()),
    }
}

/// A password is told only to those who ask for one.
fn request_members(address: &str, login: Option<[String; 2]>) -> std::io::Result<Reply> {
    const MEMBERS: [&str; 2] = ["TALUS", "MEMBERS"];
    let mut client = resp::client::Client::connect(address)?;
    client.set_timeout(Some(ANSWER_MAX))?;
    let reply = client.request(&MEMBERS)?;
    match (&reply, &login) {
        (Reply::Error(error), Some([user, password])) if is_about_password(error) => {
            match client.request(&["AUTH", user, password])? {
                Reply::Error(refused) => Ok(Reply::Error(refused)),
                _ => client.request(&MEMBERS),
            }
        }
        _ => Ok(reply),
    }
}

fn is_about_password(error: &ReplyError) -> bool {
    let text = error.to_string();
    ["NOAUTH", "NOPERM", "WRONGPASS"].iter().any(|code| text.starts_with(code))
}

/// Looks behind `node.join` for voters that have not answered this process yet: all may have moved at once.
pub(super) async fn find_members(server: Arc<Server>) {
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
            match ask_members(address.clone(), server.config.peer_login()).await {
                Ok(Members { own: Some(it), .. }) => consensus.hint_address(it.id, &it.rpc),
                Err(error @ JoinError::Password(_)) => {
                    tracing::warn!("{error}");
                    addresses.retain(|other| *other != address);
                }
                _ => {}
            }
        }
    }
}

/// Asks for a vote until this node has one, if it joined to become a voter.
pub(super) async fn become_voter(server: Arc<Server>) {
    loop {
        let replica = server.replica.load_full();
        let me = replica.identity.node;
        let status = replica.consensus.status();
        // Whatever the refusal, it asks again. Success is noted at once, or it would undo a demotion that follows.
        if !replica.is_joining()
            || status.voters.contains(&me)
            || super::service::ask_leader(&replica, &Action::Promote { id: me, force: false })
                .await
                .is_ok()
        {
            replica.joined();
        }
        drop(replica);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
