//! What other nodes ask of this one above consensus: forwarded writes, joining, administration, messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::cluster_server::{Cluster, ClusterServer};
use proto::node::v1::{
    AdminReply, AdminRequest, BacklogRequest, ExportRequest, ForwardRequest, JoinReply,
    JoinRequest, NodeInfo, Nothing, PublishRequest, ReadReply, ReadRequest, Route, StatusReply,
    StatusRequest, SubscriptionsReply, SubscriptionsRequest,
};
use raft::{MembershipError, Mutant, Node, NodeId, Peers};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::coop;
use tonic::{Request, Response, Status, Streaming};

use super::{backend, orders};
use crate::maintenance::verify;
use crate::membership::{changes, join, voters};
use talus_admin::{Action, DigestView, Done, Refusal, refusal::Code};
use talus_replication::router::{ForwardStream, in_pieces, serve_forward};
use talus_replication::threads::Place;
use talus_server::{MonitorStream, Replica, Server, serve_monitor, shards};

/// The verb of the administrative request for digests.
const DIGEST: &str = "digest";

/// The service.
#[derive(Clone)]
pub(crate) struct ClusterService {
    server: Arc<Server>,
}

impl ClusterService {
    pub fn new(server: Arc<Server>) -> Self {
        Self { server }
    }

    pub fn server(self, message_bytes_max: usize) -> ClusterServer<Self> {
        ClusterServer::new(self)
            .max_decoding_message_size(message_bytes_max)
            .max_encoding_message_size(message_bytes_max)
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Cluster for ClusterService {
    type ForwardStream = ForwardStream;
    type MonitorStream = MonitorStream;
    type ExportStream = talus_server::ExportStream;
    type BacklogStream = talus_server::BacklogStream;
    type ChangesStream = shards::ChangesStream;

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Answer<Self::ForwardStream> {
        let shards = self.server.shards.load_full();
        let router = shards.system.router.clone();
        let find = move |shard| shards.replica(shard).map(|replica| replica.packer.clone());
        let (headers, _, batches) = request.into_parts();
        Ok(Response::new(in_pieces(&headers, serve_forward(&router, find, batches))))
    }

    async fn read(&self, request: Request<ReadRequest>) -> Answer<ReadReply> {
        let read = shards::serve_read(Arc::clone(&self.server), request.into_inner());
        let read = self.server.threads.at(Place::Clients).spawn(read).await;
        read.map_err(|error| Status::internal(error.to_string()))?.map(Response::new)
    }

    async fn changes(&self, request: Request<Route>) -> Answer<Self::ChangesStream> {
        shards::serve_changes(&self.server.shards.load(), request.get_ref()).map(Response::new)
    }

    async fn export(
        &self,
        request: Request<Streaming<ExportRequest>>,
    ) -> Answer<Self::ExportStream> {
        let server = Arc::clone(&self.server);
        talus_server::serve_export(server, request.into_inner()).await.map(Response::new)
    }

    async fn backlog(&self, request: Request<BacklogRequest>) -> Answer<Self::BacklogStream> {
        let server = Arc::clone(&self.server);
        talus_server::serve_backlog(server, request.into_inner()).await.map(Response::new)
    }

    async fn survey(&self, request: Request<Route>) -> Answer<StatusReply> {
        let shards = self.server.shards.load_full();
        shards.system.broadcast.admit(Some(request.get_ref()))?;
        let survey = async move { serde_json::json!(shards.own_survey()).to_string() };
        let body = self.server.threads.at(Place::Clients).spawn(survey).await;
        Ok(Response::new(StatusReply {
            body: body.map_err(|error| Status::internal(error.to_string()))?.into(),
        }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Answer<JoinReply> {
        let JoinRequest { info, cluster: believed, replica: is_replica, id, level } =
            request.into_inner();
        let replica = self.server.replica.load_full();
        let cluster = Bytes::copy_from_slice(&replica.identity.cluster().0);
        if !believed.is_empty() && believed != cluster {
            return Ok(Response::new(refuse("this node belongs to another cluster", false)));
        }
        let info = info.ok_or_else(|| Status::invalid_argument("no addresses"))?;
        let NodeInfo { resp, rpc, http, zone, .. } = info;
        let knows_zones = replica.level() >= talus_commands::COMPATIBILITY_LEVEL;
        let zone = if knows_zones { zone } else { String::new() };
        let node = Node { resp, rpc, http, replica: is_replica, zone, ..Node::default() };
        if let Err(why) = join::check_displacement(&self.server, id, &node.rpc).await {
            return Ok(Response::new(refuse(&why, true)));
        }
        let reserved = known_at(&replica, &node).is_some_and(|(_, member)| member.reserved);
        let reply = match admit(&replica, id, node, level).await {
            Ok(id) => JoinReply { cluster, id, reserved, ..JoinReply::default() },
            Err(error) => refuse(&error.to_string(), passes(&error)),
        };
        Ok(Response::new(JoinReply { level: replica.level(), ..reply }))
    }

    async fn admin(&self, request: Request<AdminRequest>) -> Answer<AdminReply> {
        let answered = administer(Arc::clone(&self.server), request.into_inner());
        let answered = self.server.threads.at(Place::Clients).spawn(answered).await;
        answered.map_err(|error| Status::internal(error.to_string()))?
    }

    async fn status(&self, request: Request<StatusRequest>) -> Answer<StatusReply> {
        let (server, digest_at) = (Arc::clone(&self.server), request.into_inner().digest_at);
        let report = async move {
            let replica = server.replica.load_full();
            backend::report(&server, &replica, digest_at).await
        };
        // It looks at files, which consensus has no time for.
        let report = self.server.threads.at(Place::Clients).spawn(report).await;
        let report = report.map_err(|error| Status::internal(error.to_string()))?;
        let body = serde_json::to_vec(&report).map_err(|e| Status::internal(e.to_string()))?;
        Ok(Response::new(StatusReply { body: body.into() }))
    }

    async fn sync_users(&self, request: Request<Route>) -> Answer<Nothing> {
        let server = Arc::clone(&self.server);
        server.replica.load_full().broadcast.admit(Some(request.get_ref()))?;
        let synced = async move { server.catch_up_with_users().await };
        let synced = self.server.threads.at(Place::Clients).spawn(synced).await;
        synced.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(Nothing {}))
    }

    async fn publish(&self, request: Request<Streaming<PublishRequest>>) -> Answer<Nothing> {
        let told = tell_all(Arc::clone(&self.server), request.into_inner());
        let told = self.server.threads.at(Place::Clients).spawn(told).await;
        told.map_err(|error| Status::internal(error.to_string()))??;
        Ok(Response::new(Nothing {}))
    }

    async fn monitor(&self, request: Request<Route>) -> Answer<Self::MonitorStream> {
        self.server.replica.load().broadcast.admit(Some(request.get_ref()))?;
        Ok(Response::new(serve_monitor(&self.server)))
    }

    async fn subscriptions(
        &self,
        request: Request<SubscriptionsRequest>,
    ) -> Answer<SubscriptionsReply> {
        let (server, asked) = (Arc::clone(&self.server), request.into_inner());
        server.replica.load_full().broadcast.admit(asked.route.as_ref())?;
        let listed = async move { server.pubsub.list(&asked).await };
        let listed = self.server.threads.at(Place::Clients).spawn(listed).await;
        let subscribed = listed.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(SubscriptionsReply { subscribed }))
    }
}

/// Tells the subscribers at this node what comes by a stream.
async fn tell_all(
    server: Arc<Server>,
    mut requests: Streaming<PublishRequest>,
) -> Result<(), Status> {
    while let Some(request) = requests.message().await? {
        // After REPLICAOF it is another one, and the stream is not for that.
        let replica = server.replica.load_full();
        for publication in &request.publications {
            replica.broadcast.receive(&request, || _ = server.tell(publication))?;
            // As after each PUBLISH of a client.
            coop::consume_budget().await;
        }
    }
    Ok(())
}

async fn administer(server: Arc<Server>, request: AdminRequest) -> Answer<AdminReply> {
    fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Status> {
        serde_json::from_slice(body).map_err(|error| Status::invalid_argument(error.to_string()))
    }
    Ok(match request.verb.as_str() {
        DIGEST => answer(verify::digest(&server).await),
        orders::VERB => answer(orders::receive(&server, read(&request.body)?).await),
        voters::ENLIST => answer(voters::enlist(&server, &read(&request.body)?).await),
        _ => answer(changes::run_here(&server, &read(&request.body)?).await),
    })
}

fn answer(outcome: Result<impl Serialize, Refusal>) -> Response<AdminReply> {
    let (status, body) = match outcome {
        Ok(done) => (200, serde_json::to_vec(&done)),
        Err(refusal) => (refusal.code.status().as_u16(), serde_json::to_vec(&refusal)),
    };
    Response::new(AdminReply { status: status.into(), body: body.unwrap_or_default().into() })
}

/// Gives an id to a node that has none; adds one that has, if its version knows the log's feature
/// level.
async fn admit(
    replica: &Replica,
    id: NodeId,
    node: Node,
    known: u32,
) -> Result<NodeId, MembershipError> {
    let consensus = &replica.consensus;
    match id {
        0 => match known_at(replica, &node) {
            Some((known, _)) if Mutant::WipedNodeKeepsItsId.is_on() => Ok(known),
            _ => consensus.allocate_node_id().await,
        },
        id => {
            let current = Arc::clone(&replica.current);
            let may = move || match current.load().level() {
                level if level <= known => Ok(()),
                level => Err(format!(
                    "the cluster is at feature level {level}, but the node supports only level \
                     {known}; upgrade the node"
                )),
            };
            consensus.add_learner_if(id, node, may).await.map(|()| id)
        }
    }
}

/// Whether the same may be granted later, by whoever leads then.
fn passes(error: &MembershipError) -> bool {
    use MembershipError as E;
    let is_of_now = matches!(error, E::NotLeader { .. } | E::AddressAnswers { .. });
    is_of_now || matches!(error, E::Unavailable | E::InProgress | E::Unknown | E::Stopped)
}

fn refuse(reason: &str, retry: bool) -> JoinReply {
    JoinReply { refused: reason.to_owned(), retry, ..JoinReply::default() }
}

/// The member that is at the address of a node.
fn known_at(replica: &Replica, node: &Node) -> Option<(NodeId, Node)> {
    let members = replica.consensus.status().members;
    members.into_iter().find(|(_, member)| member.rpc == node.rpc)
}

/// How long the leader may take over a change of membership.
pub(crate) const CHANGE_MAX: Duration = Duration::from_secs(90);

/// How long an election is waited for.
const ELECTION_MAX: Duration = Duration::from_secs(3);

fn no_leader(why: String) -> Refusal {
    Refusal::new(Code::NoLeader, why).help(
        "electing a leader needs a quorum of voters: `talus cluster status` shows which are \
             unreachable",
    )
}

/// Who leads, and where; an election is waited for.
pub(crate) async fn leader(replica: &Replica) -> Result<(NodeId, Node), Refusal> {
    let mut status = replica.consensus.watch();
    let led = status.wait_for(|status| status.leader.is_some());
    let _ = tokio::time::timeout(ELECTION_MAX, led).await;
    let status = replica.consensus.status();
    let leader = status.leader.zip(status.leader_node().cloned());
    leader.ok_or_else(|| no_leader("there is no leader now".into()))
}

/// Has the leader do it, wherever that is.
pub(crate) async fn ask_leader(replica: &Replica, asked: &Action) -> Result<Done, Refusal> {
    call_leader(replica, action(asked), CHANGE_MAX).await
}

/// How an action travels.
pub(crate) fn action(action: &Action) -> AdminRequest {
    let body = serde_json::to_vec(action).unwrap_or_default().into();
    AdminRequest { verb: "action".into(), body }
}

/// Has the leader compare the replicas.
pub(crate) async fn ask_digest(replica: &Replica) -> Result<DigestView, Refusal> {
    let request = AdminRequest { verb: DIGEST.into(), body: Bytes::new() };
    call_leader(replica, request, verify::DIGEST_MAX).await
}

pub(crate) async fn call_leader<T: DeserializeOwned>(
    replica: &Replica,
    request: AdminRequest,
    limit: Duration,
) -> Result<T, Refusal> {
    let (_, leader) = leader(replica).await?;
    call(&replica.peers, &leader, request, limit, silent_leader(&leader)).await
}

pub(crate) fn silent_leader(leader: &Node) -> Refusal {
    no_leader(format!("the last known leader, at {}, does not answer", leader.resp))
}

const OLDER: &str = "runs an older version that does not support this operation";

/// Whether a member did not understand what it was asked.
pub(crate) fn is_older(refusal: &Refusal) -> bool {
    refusal.message.ends_with(OLDER)
}

/// What a member says to an administrative request; `silent` if it cannot be asked.
pub(crate) async fn call<T: DeserializeOwned>(
    peers: &Peers,
    node: &Node,
    request: AdminRequest,
    limit: Duration,
    silent: Refusal,
) -> Result<T, Refusal> {
    let about = |code, what: &str| Refusal::new(code, format!("the node at {} {what}", node.resp));
    let unreachable = |why: String| {
        tracing::debug!(why, "cannot reach a member");
        silent.clone()
    };
    let channel = peers.channel(node).map_err(|e| unreachable(e.to_string()))?;
    let mut client = ClusterClient::new(channel);
    let reply = match tokio::time::timeout(limit, client.admin(request)).await {
        Ok(Ok(reply)) => reply.into_inner(),
        Ok(Err(status)) if status.code() == tonic::Code::InvalidArgument => {
            return Err(about(Code::Conflict, OLDER).help("upgrade it first"));
        }
        Ok(Err(status)) => return Err(unreachable(status.message().to_owned())),
        Err(_) => return Err(about(Code::Timeout, "did not answer in time")),
    };
    let malformed = |e: serde_json::Error| unreachable(e.to_string());
    if reply.status == 200 {
        return serde_json::from_slice(&reply.body).map_err(malformed);
    }
    Err(serde_json::from_slice(&reply.body).unwrap_or_else(malformed))
}
