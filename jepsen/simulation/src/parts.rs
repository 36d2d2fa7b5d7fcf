//! What a node runs from a start to the next loss of power: the server's own log, and for each shard
//! its consensus, keyspace and router.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::RaftLogReader;
use parking_lot::Mutex;
use proto::log::v1::Item;
use proto::node::v1::cluster_server::{Cluster, ClusterServer};
use proto::node::v1::{
    AdminReply, AdminRequest, ForwardRequest, JoinReply, JoinRequest, Nothing, PublishRequest,
    ReadReply, ReadRequest, Route, StatusReply, StatusRequest, SubscriptionsReply,
    SubscriptionsRequest,
};
use raft::log::{Flushed, LogWork, Wal, WalOptions};
use raft::types::Types;
use raft::{
    ClusterId, Consensus, ConsensusService, DataSetup, NodeId, OnFault, OnStage, PeerOptions,
    Peers, Setup, ShardId, Speakers, Stage, Starts,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use resp::{Reply, ReplyError};
use storage::Shared;
use talus_base::clock::{LogClock, wall_clock_ms};
use talus_base::identity::Roster;
use talus_base::telemetry::Metrics;
use talus_replication::keyspace::{Current, Home, Keyspace, placement};
use talus_replication::router::{
    Awaited, ForwardStream, Packer, PackerLimits, Router, RouterContext, RouterLimits,
    serve_forward,
};
use talus_replication::threads::Threads;
use talus_server::shards::map::Map;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::disk::MemoryDisk;
use crate::node::Common;
use crate::watched::Watched;

const CLUSTER: ClusterId = ClusterId(*b"simulated-talus!");

/// A node that serves.
pub struct Parts {
    pub boot: Boot,
    pub system: Arc<Replica>,
    pub roster: Arc<Roster>,
    pub wal: Wal,
    /// Those that run, of the system shard too.
    replicas: Mutex<BTreeMap<ShardId, Arc<Replica>>>,
    /// One for each shard that it knows of.
    routers: Mutex<BTreeMap<ShardId, Router>>,
    service: ConsensusService<Keyspace>,
    peers: Peers,
}

/// A node's part in one shard.
pub struct Replica {
    pub consensus: Consensus<Keyspace>,
    pub current: Current,
    pub flushed: Flushed,
    packer: Packer,
}

/// What a start needs.
pub struct Boot {
    pub node: NodeId,
    /// Which run of its process this is.
    pub life: u64,
    pub starts: Starts,
    pub common: Common,
    pub dir: PathBuf,
    pub disk: MemoryDisk,
    /// What tells its log from any other.
    pub log: Option<u32>,
    /// How far the log of each shard and member was durable when the power failed.
    pub durable: BTreeMap<(ShardId, NodeId), u64>,
    pub seed: u64,
    pub skew_ms: Arc<AtomicI64>,
    pub slow_us: Arc<AtomicU64>,
    pub on_fault: OnFault,
    pub runtime: Handle,
    pub telemetry: Arc<Metrics>,
}

impl Boot {
    /// Starts the node.
    pub async fn open(self) -> io::Result<Arc<Parts>> {
        let roster = Roster::open(&self.dir)?;
        let wal = self.open_wal(&roster)?;
        let dial = self.common.network.dial(self.node);
        let peers = Peers::over(dial, self.runtime.clone(), PeerOptions::default());
        let system = self.open_system(&wal, &roster, &peers).await?;
        let (replicas, routers, service) = Default::default();
        let parts = Parts { boot: self, system, roster, wal, replicas, routers, service, peers };
        let parts = Arc::new(parts);
        parts.add(Arc::clone(&parts.system));
        parts.serve();
        if parts.boot.common.plan.is_some() {
            tokio::spawn(crate::host::run(Arc::clone(&parts)));
            tokio::spawn(crate::lead::run(Arc::clone(&parts)));
        }
        Ok(parts)
    }

    async fn open_system(
        &self,
        wal: &Wal,
        roster: &Arc<Roster>,
        peers: &Peers,
    ) -> io::Result<Arc<Replica>> {
        let (shard, dir) = (ShardId::SYSTEM, self.dir.join("shard"));
        let (log, flushed) = self.open_log(wal, shard, self.node).await?;
        let machine = open_keyspace(&dir)?.listed_in(Arc::clone(roster), self.node);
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
        Ok(self.opened(consensus, current, flushed))
    }

    fn opened(
        &self,
        consensus: Consensus<Keyspace>,
        current: Current,
        flushed: Flushed,
    ) -> Arc<Replica> {
        let (shard, member) = (consensus.shard(), consensus.node());
        // A snapshot may have survived without the record that the log before it is purged; such a
        // log is purged while consensus opens.
        let durable = self.durable.get(&(shard, member)).copied().unwrap_or(0);
        self.common.laws.of(shard).lock().survived(member, durable);
        let clock = LogClock::of(consensus.clone(), Arc::clone(&current));
        let telemetry = Arc::clone(&self.telemetry);
        let packer = Packer::new(consensus.clone(), telemetry, PACKER, self.threads(), clock);
        Arc::new(Replica { consensus, current, flushed, packer })
    }

    fn threads(&self) -> Threads {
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

    /// The part of one replica in it.
    async fn open_log(
        &self,
        wal: &Wal,
        shard: ShardId,
        member: NodeId,
    ) -> io::Result<(Watched, Flushed)> {
        let log = wal.shard(Roster::log_of(shard, member), None);
        check_readable(&log).await?;
        let flushed = log.flushed();
        Ok((Watched::new(member, log, self.common.laws.of(shard)).await?, flushed))
    }
}

impl Parts {
    /// The replicas that run, that of the system shard first.
    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        self.replicas.lock().values().cloned().collect()
    }

    /// That of a shard.
    pub fn replica(&self, shard: ShardId) -> Option<Arc<Replica>> {
        self.replicas.lock().get(&shard).cloned()
    }

    /// The map, as far as this node has applied it.
    pub fn map(&self) -> Map {
        Map::of(&self.system.current.load().view(0, 0)).expect("a map")
    }

    /// Starts a replica of a shard with data.
    pub async fn open(&self, shard: ShardId, member: NodeId) -> io::Result<Arc<Replica>> {
        let dir = self.roster.dir_of(shard, member);
        let (log, flushed) = self.boot.open_log(&self.wal, shard, member).await?;
        let machine = open_keyspace(&dir)?.listed_in(Arc::clone(&self.roster), member);
        let current = machine.current();
        let setup = DataSetup { shard, member, dir, machine, log };
        let consensus = self.system.consensus.open_beside(setup).await.map_err(io::Error::other)?;
        let replica = self.boot.opened(consensus, current, flushed);
        self.add(Arc::clone(&replica));
        Ok(replica)
    }

    fn add(&self, replica: Arc<Replica>) {
        let shard = replica.consensus.shard();
        self.service.register(replica.consensus.clone());
        self.router(shard).attach(replica.packer.clone());
        self.replicas.lock().insert(shard, replica);
    }

    /// Stops one.
    pub async fn close(&self, replica: &Replica) {
        let shard = replica.consensus.shard();
        self.replicas.lock().remove(&shard);
        self.router(shard).detach();
        self.service.unregister(shard);
        replica.consensus.shutdown().await;
    }

    /// The way to the leader of a shard, which is known from now on.
    pub fn router(&self, shard: ShardId) -> Router {
        self.routers.lock().entry(shard).or_insert_with(|| self.new_router(shard)).clone()
    }

    fn new_router(&self, shard: ShardId) -> Router {
        let (boot, system) = (&self.boot, &self.system.consensus);
        let context = RouterContext {
            cluster: Bytes::copy_from_slice(&CLUSTER.0),
            shard,
            node: boot.node,
            incarnation: boot.life,
            threads: boot.threads(),
            system: system.clone(),
        };
        let router = Router::new(context, Arc::clone(&boot.telemetry), LIMITS);
        if shard != ShardId::SYSTEM {
            system.probe_all();
            router.guess(0, system.status().members.into_keys().collect());
        }
        router
    }

    /// The shard that has a slot, or had it before a split of which this node has not heard.
    pub fn shard_of(&self, slot: u16) -> ShardId {
        let routers = self.routers.lock();
        *routers.range(..=ShardId::from_slot(slot)).next_back().expect("the system shard").0
    }

    /// Has the log of a shard carry out an item.
    pub async fn write_to(&self, shard: ShardId, item: &Item) -> Reply {
        let (awaited, replies) = Awaited::new(1);
        self.router(shard).submit([item], awaited, None);
        replies.await.remove(0)
    }

    /// The same in whichever shard has its keys.
    pub async fn write(&self, item: &Item) -> Reply {
        let slot = placement::one_slot(item).expect("it names a key");
        loop {
            match self.write_to(self.shard_of(slot), item).await {
                Reply::Error(ReplyError::Beyond { end }) => self.router(ShardId::from_slot(end)),
                reply => return reply,
            };
        }
    }

    fn serve(self: &Arc<Self>) {
        let server = raft::server()
            .add_service(self.service.server(self.peers.message_bytes_max()))
            .add_service(ClusterServer::new(Forwarding(Arc::clone(self))));
        let connections = self.boot.common.network.listen(self.boot.node);
        let connections = UnboundedReceiverStream::new(connections).map(io::Result::Ok);
        tokio::spawn(async move {
            server.serve_with_incoming(connections).await.expect("serves");
        });
    }
}

fn open_keyspace(dir: &Path) -> io::Result<Keyspace> {
    let options = storage::Options { background: false, ..storage::Options::default() };
    // With so much memory RocksDB flushes only when it is told to: its threads decide nothing.
    Keyspace::open(Home::new(dir.into(), options, Shared::new(256 << 20)))
}

const LIMITS: RouterLimits = RouterLimits {
    waiting_bytes_max: 1 << 20,
    batch_bytes_max: 256,
    batches_in_flight_max: 4,
    timeout: Duration::from_secs(2),
};

const PACKER: PackerLimits = PackerLimits {
    entry_bytes_max: 1 << 10,
    entries_in_flight_max: 3,
    waiting_bytes_max: 1 << 20,
    request_steps_max: 1_000_000,
};

/// Everything that the log says it holds must be there.
async fn check_readable(log: &raft::log::ShardLog) -> io::Result<()> {
    let entries =
        RaftLogReader::<Types<Keyspace>>::try_get_log_entries(&mut log.reader(), ..).await?;
    let places: BTreeMap<u64, ()> = entries.iter().map(|entry| (entry.log_id.index, ())).collect();
    let (first, last) = (places.keys().next(), places.keys().next_back());
    let span = first.zip(last).map_or(0, |(first, last)| last - first + 1);
    assert!(span == places.len() as u64, "a log with holes was opened");
    Ok(())
}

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
    type ChangesStream = talus_server::shards::ChangesStream;

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Answer<Self::ForwardStream> {
        let (parts, router) = (Arc::clone(&self.0), self.0.router(ShardId::SYSTEM));
        let find = move |shard| parts.replica(shard).map(|replica| replica.packer.clone());
        Ok(Response::new(serve_forward(&router, find, request.into_inner())))
    }

    async fn read(&self, _: Request<ReadRequest>) -> Answer<ReadReply> {
        Err(Status::unimplemented("simulated"))
    }

    async fn changes(&self, _: Request<Route>) -> Answer<Self::ChangesStream> {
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
