//! What a node runs from a start to the next loss of power: the server's own log, and for each shard
//! its consensus, keyspace and router.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::node::v1::cluster_server::{Cluster, ClusterServer};
use proto::node::v1::{
    AdminReply, AdminRequest, BacklogRequest, ExportRequest, ForwardRequest, JoinReply,
    JoinRequest, Nothing, PublishRequest, ReadReply, ReadRequest, Route, StatusReply,
    StatusRequest, SubscriptionsReply, SubscriptionsRequest,
};
use raft::log::{Flushed, LogWork, Wal, WalOptions};
use raft::{
    ClusterId, Consensus, ConsensusService, NodeId, OnFault, OnStage, PeerOptions, Peers, Setup,
    ShardId, Speakers, Stage, Starts,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::Shared;
use talus_base::clock::wall_clock_ms;
use talus_base::identity::{Life, Roster};
use talus_base::telemetry::Metrics;
use talus_node::shards::{Host, ReplicaFactory, lead, planner};
use talus_replication::keyspace::{Current, Home, Keyspace};
use talus_replication::router::{
    Broadcast, ForwardStream, Packer, Router, RouterContext, RouterLimits, serve_forward,
};
use talus_replication::threads::Threads;
use talus_server::shards::Jobs;
use talus_server::shards::map::Map;
use talus_server::shards::transactions::resolve_regularly;
use talus_server::{Observers, Replica, Shards};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::disk::MemoryDisk;
use crate::factory::Factory;
use crate::node::Common;
use crate::operator;

/// The id of every simulated cluster.
pub const CLUSTER: ClusterId = ClusterId(*b"simulated-talus!");

/// A node that serves.
pub struct Parts {
    pub boot: Arc<Boot>,
    pub shards: Arc<Shards>,
    pub roster: Arc<Roster>,
}

/// What a start needs.
pub struct Boot {
    pub node: NodeId,
    /// Which run of its process this is.
    pub life: u64,
    pub identity: Life,
    pub starts: Starts,
    pub common: Common,
    pub dir: PathBuf,
    pub disk: MemoryDisk,
    /// What tells its log from any other.
    pub log: Option<u32>,
    /// How far the log of each shard and member was durable when the power failed.
    pub durable: BTreeMap<(ShardId, NodeId), u64>,
    /// How far each open log is durable now.
    pub flushed: Mutex<BTreeMap<(ShardId, NodeId), Flushed>>,
    pub seed: u64,
    pub skew_ms: Arc<AtomicI64>,
    pub slow_us: Arc<AtomicU64>,
    pub on_fault: OnFault,
    pub runtime: Handle,
    pub telemetry: Arc<Metrics>,
}

impl Boot {
    /// Starts the node.
    pub async fn open(self: Arc<Self>) -> io::Result<Arc<Parts>> {
        let roster = Roster::open(&self.dir)?;
        let factory = Factory { boot: Arc::clone(&self), roster: Arc::clone(&roster) };
        // With so much memory RocksDB flushes only when it is told to: its threads decide nothing.
        let shared = Shared::new(1 << 30);
        let shards = Arc::new(self.open_system(&factory, shared.clone()).await?);
        let host = Arc::new(Host {
            shards: Arc::clone(&shards),
            roster: Arc::clone(&roster),
            service: ConsensusService::default(),
            factory,
            shared,
            live: self.common.live.clone(),
            is_stopping: Default::default(),
            task: Default::default(),
        });
        host.service.register(shards.system.consensus.clone());
        host.start().await.map_err(io::Error::other)?;
        let parts = Arc::new(Parts { boot: self, shards, roster });
        parts.serve(&host.service);
        if let Some(requests) = &parts.boot.common.requests {
            let shards = Arc::clone(&parts.shards);
            tokio::spawn(resolve_regularly(move || Arc::clone(&shards)));
            tokio::spawn(lead::run(Arc::clone(&parts)));
            tokio::spawn(planner::run(Arc::clone(&parts)));
            tokio::spawn(quiesce(Arc::clone(&parts.shards)));
            tokio::spawn(operator::run(Arc::clone(&parts.shards), Arc::clone(requests)));
        }
        Ok(parts)
    }

    async fn open_system(&self, factory: &Factory, shared: Shared) -> io::Result<Shards> {
        let (shard, dir) = (ShardId::SYSTEM, self.dir.join("shard"));
        let wal = self.open_wal(&factory.roster)?;
        let dial = self.common.network.dial(self.node);
        let peers = Peers::over(dial, self.runtime.clone(), PeerOptions::default());
        let log = factory.open_log(shard, self.node, wal.shard(shard, None)).await?;
        let options = Factory::prepare_store(&self.common.live.config(), 1);
        let machine = Factory::open_store(Home::new(dir.clone(), options, shared))?
            .listed_in(Arc::clone(&factory.roster), self.node);
        let current = machine.current();
        let setup = Setup {
            cluster: CLUSTER,
            shard,
            node: self.node,
            addresses: crate::world::member(self.node),
            clock: self.wall_clock(),
            // What it has heard of the others survives as its files do.
            speakers: Speakers::open(&self.dir.join("PEERS"), self.starts.clone())?,
            dir,
            machine,
            log,
            peers: peers.clone(),
            options: self.common.options.clone(),
            on_fault: Arc::clone(&self.on_fault),
            on_stage: self.on_stage(),
        };
        let consensus = Consensus::open(setup).await.map_err(io::Error::other)?;
        Ok(self.shards(factory.packer(&consensus, &current), current, peers, wal))
    }

    /// The routing table, with only the system shard in it.
    fn shards(&self, packer: Packer, current: Current, peers: Peers, wal: Wal) -> Shards {
        let context = RouterContext {
            cluster: Bytes::copy_from_slice(&CLUSTER.0),
            shard: ShardId::SYSTEM,
            node: self.node,
            incarnation: self.life,
            threads: self.threads(),
            system: packer.consensus().clone(),
        };
        let (live, telemetry) = (self.common.live.clone(), Arc::clone(&self.telemetry));
        let observers = Arc::new(Observers::new(live.clone(), Arc::clone(&telemetry)));
        // Pub/sub is not simulated, so it gets an empty member list.
        let (_, members) = watch::channel(raft::Status::default());
        let broadcast =
            Broadcast::start(context.clone(), &peers, members, Arc::clone(&telemetry), 0);
        let routers = move |shard| {
            Router::new(RouterContext { shard, ..context.clone() }, Arc::clone(&telemetry), LIMITS)
        };
        let router = routers(ShardId::SYSTEM);
        router.attach(packer.clone());
        let system =
            Replica::new(self.identity.clone(), packer, current, router, broadcast, peers, wal);
        Shards::new(Arc::new(system), Box::new(routers), observers, live)
    }

    /// Clients and consensus share the machine's runtime.
    pub fn threads(&self) -> Threads {
        Threads::new(self.runtime.clone(), self.runtime.clone())
    }

    fn wall_clock(&self) -> raft::Clock {
        let skew_ms = Arc::clone(&self.skew_ms);
        Arc::new(move || wall_clock_ms().saturating_add_signed(skew_ms.load(Ordering::Relaxed)))
    }

    fn on_stage(&self) -> OnStage {
        let installs = Arc::clone(&self.common.installs);
        Arc::new(move |stage, _| {
            let count = u64::from(stage == Stage::SnapshotReceived);
            installs.fetch_add(count, Ordering::Relaxed);
        })
    }

    /// The log, written by a task that takes as long as the disk is said to take.
    fn open_wal(&self, roster: &Roster) -> io::Result<Wal> {
        let due = Arc::new(Notify::new());
        let (wake, on_fault) = (Arc::clone(&due), Arc::clone(&self.on_fault));
        let options = WalOptions {
            id: self.log,
            work: LogWork::Turns(Arc::new(move || wake.notify_one())),
            on_fatal: Arc::new(move |error| on_fault(&error.to_string())),
            ..self.common.wal.clone()
        };
        let (wal, mut found) = Wal::open_on(Arc::new(self.disk.clone()), options)?;
        found.remove(&ShardId::SYSTEM);
        for (shard, listed) in roster.running() {
            found.remove(&Roster::log_of(shard, listed.member));
        }
        found.into_keys().try_for_each(|log| wal.forget(log))?;
        let rng = StdRng::seed_from_u64(self.seed);
        let (sync_us, slow_us) = (self.common.sync_us, Arc::clone(&self.slow_us));
        tokio::spawn(write_log(wal.clone(), due, rng, sync_us, slow_us));
        Ok(wal)
    }
}

impl Parts {
    /// The map, as far as this node has applied it.
    pub fn map(&self) -> Map {
        Map::of(&self.shards.system.current.load().view(0, 0)).expect("a map")
    }

    fn serve(self: &Arc<Self>, service: &ConsensusService<Keyspace>) {
        let server = raft::server()
            .add_service(service.server(self.shards.system.peers.message_bytes_max()))
            .add_service(ClusterServer::new(Forwarding(Arc::clone(self))));
        let connections = self.boot.common.network.listen(self.boot.node);
        let connections = UnboundedReceiverStream::new(connections).map(io::Result::Ok);
        tokio::spawn(async move {
            server.serve_with_incoming(connections).await.expect("serves");
        });
    }
}

/// Lets idle shards quiesce, and keeps the others ready for elections.
async fn quiesce(shards: Arc<Shards>) {
    let mut standing = Jobs::default();
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        for replica in shards.replicas() {
            let (consensus, shard) = (replica.consensus.clone(), replica.consensus.shard());
            if shard == ShardId::SYSTEM || !consensus.rest() {
                let priority = consensus.priority_of(consensus.node());
                standing.start(shard, async move { consensus.stand_by(priority).await });
            }
        }
    }
}

const LIMITS: RouterLimits = RouterLimits {
    waiting_bytes_max: 1 << 20,
    batch_bytes_max: 256,
    batches_in_flight_max: 4,
    timeout: Duration::from_secs(2),
};

async fn write_log(
    wal: Wal,
    due: Arc<Notify>,
    mut rng: StdRng,
    sync_us: u64,
    slow_us: Arc<AtomicU64>,
) {
    /// Records that nobody waits for are written after this time.
    const IDLE: Duration = Duration::from_millis(50);
    loop {
        let _ = tokio::time::timeout(IDLE, due.notified()).await;
        let most = sync_us + slow_us.load(Ordering::Relaxed);
        let took = rng.random_range(0..=most);
        if took > 0 {
            tokio::time::sleep(Duration::from_micros(took)).await;
        }
        wal.turn();
    }
}

/// Forwarded writes; the rest of that service is not part of the simulation.
struct Forwarding(Arc<Parts>);

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Cluster for Forwarding {
    type ForwardStream = ForwardStream;
    type MonitorStream = talus_server::MonitorStream;
    type ExportStream = talus_server::ExportStream;
    type BacklogStream = talus_server::BacklogStream;
    type ChangesStream = talus_server::shards::ChangesStream;

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Answer<Self::ForwardStream> {
        let (parts, router) = (Arc::clone(&self.0), &self.0.shards.system.router);
        let find = move |shard| parts.shards.replica(shard).map(|replica| replica.packer.clone());
        Ok(Response::new(serve_forward(router, find, request.into_inner())))
    }

    async fn read(&self, _: Request<ReadRequest>) -> Answer<ReadReply> {
        Err(Status::unimplemented("simulated"))
    }

    async fn changes(&self, _: Request<Route>) -> Answer<Self::ChangesStream> {
        Err(Status::unimplemented("simulated"))
    }

    async fn export(&self, _: Request<Streaming<ExportRequest>>) -> Answer<Self::ExportStream> {
        Err(Status::unimplemented("simulated"))
    }

    async fn backlog(&self, _: Request<BacklogRequest>) -> Answer<Self::BacklogStream> {
        Err(Status::unimplemented("simulated"))
    }

    async fn survey(&self, _: Request<Route>) -> Answer<StatusReply> {
        Err(Status::unimplemented("simulated"))
    }

    async fn join(&self, _: Request<JoinRequest>) -> Answer<JoinReply> {
        Err(Status::unimplemented("simulated"))
    }

    async fn admin(&self, _: Request<AdminRequest>) -> Answer<AdminReply> {
        Err(Status::unimplemented("simulated"))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Answer<StatusReply> {
        Err(Status::unimplemented("simulated"))
    }

    async fn sync_users(&self, _: Request<proto::node::v1::Route>) -> Answer<Nothing> {
        Err(Status::unimplemented("simulated"))
    }

    async fn publish(&self, _: Request<Streaming<PublishRequest>>) -> Answer<Nothing> {
        Err(Status::unimplemented("simulated"))
    }

    async fn monitor(&self, _: Request<Route>) -> Answer<Self::MonitorStream> {
        Err(Status::unimplemented("simulated"))
    }

    async fn subscriptions(&self, _: Request<SubscriptionsRequest>) -> Answer<SubscriptionsReply> {
        Err(Status::unimplemented("simulated"))
    }
}
