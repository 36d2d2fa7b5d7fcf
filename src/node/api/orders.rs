//! What one node has a certain other one do for an operator.
//!
//! An order travels as an administrative request. A version from before orders, or before this order,
//! cannot read it and does nothing; whoever asked is told so.
//!
//! Invariants
//! * An order names cluster and node, and nobody else carries it out.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use proto::node::v1::AdminRequest;
use raft::{MembershipError, Node, NodeId};
use resp::ReplyError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{backend, guests, service, stats};
use crate::backup;
use crate::maintenance::{level, verify};
use crate::membership::changes;
use crate::membership::recovery::RecoveryStep;
use talus_admin::backup::Interval;
use talus_admin::{Action, Code, Refusal};
use talus_backup::{BackupId, Draft, Task};
use talus_base::identity::Marks;
use talus_server::{Barred, Replica, Request, Server};

/// The verb of the administrative requests that carry an order.
pub(crate) const VERB: &str = "order";

/// See the module.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Order {
    /// To the leader: say what an action would do.
    Preflight { action: Action },
    /// Be drained, or no longer.
    Drain { drained: bool },
    /// To the leader: compare the replicas.
    Verify { slots: Range<u16> },
    /// Say the digest of these slots at a log index; null until it is computed.
    Digest {
        index: u64,
        slots: Range<u16>,
        /// The first slot of the shard, unless it is the system shard.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shard: Option<u16>,
    },
    /// To the leader of the shard that begins at a slot: compare its replicas, and perhaps act on that.
    Compare { shard: u16, slots: Range<u16>, condemns: bool },
    /// Serve nobody any more: a majority has other data in this place.
    Condemn { place: String },
    /// Set this member of a data shard aside: a majority has other data in this place.
    SetAside { shard: u16, member: NodeId, place: String },
    /// Drop that data, and join the cluster behind this address again.
    Rejoin { address: String, votes: bool },
    /// Begin to work on a backup.
    Backup { task: Task },
    /// Say how far that is.
    BackupJob,
    /// Write the part of a backup that is the shard from this slot on.
    WritePart { draft: Draft, first: u16 },
    /// Restore that part, to see that it does.
    VerifyPart { backup: BackupId, first: u16 },
    /// Work on the checkpoints of a backup that pauses cross-shard transactions.
    Checkpoint(Box<backup::held::Step>),
    /// List the location, and report whether it has this backup.
    FindBackup { backup: BackupId },
    /// Report the current votes in these shards, which confirm watermarks.
    Votes { shards: Vec<u32> },
    /// To the leader: set how often a backup is taken.
    ScheduleBackups { interval: Interval },
    /// Say your numbers.
    Stats,
    /// Say what has happened to your machine from a time on, and to the topology within a span.
    Events { since_ms: u64, topology_ms: Range<u64> },
    /// Run Redis's commands for somebody who has come over HTTP.
    Commands { visit: guests::Visit },
    /// Say the settings.
    Settings,
    /// To the leader: raise the feature level, even if members hold it.
    Finalize,
    /// Run one step of the recovery of shards.
    Recover(RecoveryStep),
}

impl Order {
    /// How long its answer is waited for.
    fn limit(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Stats | Self::Events { .. } => 1,
            Self::Drain { .. } | Self::Digest { .. } => 10,
            Self::Backup { .. } | Self::BackupJob | Self::Settings => 10,
            Self::Commands { .. } => guests::TIME_MAX.as_secs() + 1,
            Self::WritePart { .. } | Self::VerifyPart { .. } => backup::parts::PART_MAX.as_secs(),
            Self::Checkpoint(_) => backup::parts::PART_MAX.as_secs(),
            Self::FindBackup { .. } => 10,
            Self::Votes { .. } => 3,
            Self::Recover(step) => step.limit_s(),
            Self::ScheduleBackups { .. } | Self::Preflight { .. } => 45,
            Self::Condemn { .. } | Self::SetAside { .. } => 30,
            Self::Rejoin { .. } | Self::Finalize => 45,
            Self::Verify { .. } | Self::Compare { .. } => verify::DIGEST_MAX.as_secs(),
        })
    }
}

/// An order, and whom it is for.
#[derive(Serialize, Deserialize)]
pub(crate) struct Addressed {
    cluster: String,
    node: NodeId,
    order: Order,
}

/// Has a member carry an order out; it may be this one.
pub(crate) async fn give<T: DeserializeOwned>(
    server: &Arc<Server>,
    id: NodeId,
    order: Order,
) -> Result<T, Refusal> {
    let replica = server.replica.load_full();
    if id == replica.identity.node {
        let answer = serde_json::from_value(carry_out(server, order).await?);
        return answer.map_err(|error| Refusal::new(Code::Fault, error.to_string()));
    }
    let node = replica.consensus.status().members.remove(&id);
    send(&replica, id, &node.ok_or(MembershipError::UnknownMember(id))?, order).await
}

/// Has another node carry an order out, which need not be a member any more.
pub(crate) async fn send<T: DeserializeOwned>(
    replica: &Replica,
    id: NodeId,
    node: &Node,
    order: Order,
) -> Result<T, Refusal> {
    let (limit, cluster) = (order.limit(), replica.identity.cluster().to_string());
    let body = json!(Addressed { cluster, node: id, order }).to_string().into();
    let request = AdminRequest { verb: VERB.into(), body };
    service::call(&replica.peers, node, request, limit, MembershipError::Silent(id).into()).await
}

/// Has whoever leads carry an order out.
pub(crate) async fn ask_leader<T: DeserializeOwned>(
    server: &Arc<Server>,
    order: Order,
) -> Result<T, Refusal> {
    let replica = server.replica.load_full();
    backend::stay(&replica)?;
    let (id, leader) = service::leader(&replica).await?;
    let silent = Refusal::from(MembershipError::Silent(id));
    let answer = give(server, id, order).await;
    answer.map_err(|it| if it == silent { service::silent_leader(&leader) } else { it })
}

/// Has the leader of the shard that begins at a slot carry out an order that may be repeated. Among many shards some leader
/// changes at any time, so it is followed.
pub(crate) async fn ask_leader_of<T: DeserializeOwned>(
    server: &Arc<Server>,
    first: u16,
    order: Order,
) -> Result<T, Refusal> {
    const PATIENCE: Duration = Duration::from_secs(10);
    const PAUSE: Duration = Duration::from_millis(50);
    let mut first_failure = None;
    while first_failure.is_none_or(|it: Instant| it.elapsed() < PATIENCE) {
        if let Some(id) = server.shards.load_full().leader_of(first) {
            let silent = Refusal::from(MembershipError::Silent(id));
            match give(server, id, order.clone()).await {
                Err(refusal) if refusal.code == Code::NoLeader || refusal == silent => {}
                answer => return answer,
            }
        }
        first_failure.get_or_insert_with(Instant::now);
        sleep(PAUSE).await;
    }
    let text = format!("cannot reach a leader of shard {first}");
    Err(Refusal::new(Code::NoLeader, text).help("`talus cluster shards` shows its replicas"))
}

/// Carries out what another node has sent, if it is for this one.
pub(crate) async fn receive(server: &Arc<Server>, sent: Addressed) -> Result<Value, Refusal> {
    let own = server.replica.load().identity.clone();
    if sent.node != own.node || sent.cluster != own.cluster().to_string() {
        let text = format!("another node answers at the address of node {}", sent.node);
        return Err(Refusal::new(Code::Conflict, text));
    }
    carry_out(server, sent.order).await
}

/// Boxed, because an order may give others.
fn carry_out(server: &Arc<Server>, order: Order) -> BoxFuture<'_, Result<Value, Refusal>> {
    Box::pin(async move {
        let replica = server.replica.load_full();
        match order {
            Order::Preflight { action } => {
                return Ok(json!(changes::preflight(server, &action).await?));
            }
            Order::Drain { drained } => {
                tracing::info!("this node is {}", if drained { "drained" } else { "in service" });
                replica.consensus.set_drained(drained);
            }
            Order::Verify { slots } => return Ok(json!(verify::on_demand(server, slots).await?)),
            Order::Compare { shard, slots, condemns } => {
                return Ok(json!(verify::of_shard(server, shard, slots, condemns).await?));
            }
            Order::Digest { index, slots, shard } => {
                let digest = verify::replica_of(server, shard)?.digest(index, slots).await;
                return digest.map(Value::from).map_err(|why| Refusal::new(Code::Conflict, why));
            }
            Order::Backup { task } => return Ok(json!(backup::job::begin(server, task)?)),
            Order::BackupJob => return Ok(json!(backup::own_job(server)?)),
            Order::WritePart { draft, first } => {
                return Ok(json!(backup::parts::write(server, draft, first).await?));
            }
            Order::VerifyPart { backup, first } => {
                return Ok(json!(backup::parts::verify(server, backup, first).await?));
            }
            Order::Checkpoint(step) => return step.carry_out(server).await,
            Order::FindBackup { backup } => return Ok(json!(backup::find(server, backup).await?)),
            Order::Votes { shards } => {
                let votes = backup::watermark::votes(server.shards.load_full(), shards).await;
                return Ok(json!(votes));
            }
            Order::ScheduleBackups { interval } => {
                return Ok(json!(backup::set_schedule(server, interval).await?));
            }
            Order::Recover(step) => return step.carry_out(server).await,
            Order::Stats => return Ok(json!(stats::own(server))),
            Order::Events { since_ms, topology_ms } => {
                return Ok(json!(stats::own_events(server, since_ms, &topology_ms)));
            }
            Order::Commands { visit } => return Ok(guests::run_here(server, visit).await?.into()),
            Order::Settings => return Ok(json!(server.config.show())),
            Order::Finalize => return Ok(json!(level::finalize(server).await?)),
            Order::SetAside { shard, member, place } => {
                verify::set_aside(server, shard, member, &place).await;
            }
            Order::Condemn { place } => {
                take_out(server, &replica, |marks| marks.diverged = Some(place)).await?;
            }
            Order::Rejoin { address, votes } => {
                let asked = server.control.ask(|answer| Request::Rejoin(address, votes, answer));
                asked.await.map_err(not_done)?;
            }
        }
        Ok(Value::Null)
    })
}

/// Gives this node a mark that takes it out of its cluster's work, even if nobody waits for that.
pub(crate) async fn take_out(
    server: &Arc<Server>,
    replica: &Arc<Replica>,
    mark: impl FnOnce(&mut Marks) + Send + 'static,
) -> Result<(), Refusal> {
    let (server, replica) = (Arc::clone(server), Arc::clone(replica));
    let taken = tokio::spawn(async move {
        let marked = Arc::clone(&replica);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || marked.mark(mark)).await {
            tracing::error!(%error, "cannot record on disk that this node is out of service; \
                 do not restart it, or it would serve clients again");
        }
        if let Some(barred) = Barred::by_marks(&replica.marked()) {
            server.bar(&replica, barred);
        }
        crate::lifecycle::status::hand_over(&server).await;
        server.control.ask(Request::HeedMarks).await.map_err(not_done)
    });
    taken.await.map_err(|error| Refusal::new(Code::Fault, error.to_string()))?
}

/// What the node as a whole has refused, for an operator.
pub(crate) fn not_done(error: ReplyError) -> Refusal {
    Refusal::new(Code::Conflict, error.to_string().trim_start_matches("ERR "))
}
