//! What a node is put together from, and how a life is opened, replaced and closed.

mod founding;
mod marks;
mod settings;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::log::{Wal, WalOptions};
use raft::{ClusterId, Consensus, ConsensusService, Node, Peers, Setup, ShardId, Speakers, Status};
use resp::ReplyError;
use storage::Shared;
use tokio::net::TcpListener;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;

use super::{damage, supervisor};
use crate::data_failure;
use crate::membership::join::{self, Joiner};
use crate::membership::unattended;
use crate::shards::Host;
pub(crate) use settings::{Packers, store_options};
use settings::{on_stage, raft_options, router_limits, wal_options};
use talus_admin::failure::Failure;
use talus_base::clock::steady_clock_ms;
use talus_base::config::{Config, Live};
use talus_base::identity::{DataDir, Identity, Life, Marks, Roster};
use talus_base::members::Caller;
use talus_base::telemetry::Metrics;
use talus_base::tls::Tls;
use talus_replication::keyspace::{Current, Home, Keyspace, Observer};
use talus_replication::router::{Broadcast, Router, RouterContext};
use talus_replication::threads::{self, Threads};
use talus_server::{Observers, Pause, Replica, Server, Shards};

/// The parts of a node that outlive a change of cluster.
pub(crate) struct Parts {
    live: Live,
    tls: Arc<Tls>,
    telemetry: Arc<Metrics>,
    data: DataDir,
    shared: Shared,
    peers: Peers,
    service: ConsensusService<Keyspace>,
    listeners: parking_lot::Mutex<Vec<TcpListener>>,
    /// Consensus and its network have threads of their own: no client delays a heartbeat that
    /// somebody waits for. See [`talus_replication::threads`].
    raft_runtime: Option<Runtime>,
    pub(crate) threads: Threads,
    pub(crate) observers: Arc<Observers>,
    pause: Arc<Pause>,
    /// That of the life in use.
    host: parking_lot::Mutex<Option<Arc<Host>>>,
}

impl Drop for Parts {
    fn drop(&mut self) {
        if let Some(runtime) = self.raft_runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// How long the threads of consensus may take to end.
const END_MAX: Duration = Duration::from_secs(10);

impl Parts {
    /// Ends the threads of consensus when they have done what they have in hand. A snapshot that
    /// was still being taken while the process ends would use a RocksDB that is gone.
    pub async fn end(mut self) {
        let Some(runtime) = self.raft_runtime.take() else { return };
        let ended = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(END_MAX));
        // What has not ended by then is given up.
        let _ = ended.await;
    }

    pub fn start(
        live: Live,
        tls: Arc<Tls>,
        telemetry: Arc<Metrics>,
        data: DataDir,
        listeners: Vec<TcpListener>,
    ) -> Result<Self, Failure> {
        let runtime = raft::runtime(threads::count(live.config().raft.threads, 4))
            .map_err(|error| Failure::new(format!("cannot start threads: {error}")))?;
        let peers = tls.peers(runtime.handle().clone());
        let threads = Threads::new(Handle::current(), runtime.handle().clone());
        let settings = live.clone();
        let shared = Shared::new(live.data_bytes() as usize)
            .with_open_files(move |stores| settings.reserve_store_files(stores))
            .with_usage_of(live.config().storage.usage_keys as usize, steady_clock_ms());
        Ok(Self {
            pause: Arc::default(),
            host: Default::default(),
            observers: Arc::new(Observers::new(live.clone(), Arc::clone(&telemetry))),
            live,
            tls,
            telemetry,
            data,
            shared,
            peers,
            service: ConsensusService::default(),
            listeners: parking_lot::Mutex::new(listeners),
            raft_runtime: Some(runtime),
            threads,
        })
    }

    /// The node's life, in a copy only if the original is gone; a node that has none founds a cluster or joins one.
    /// `listeners` are where other nodes ask who is there. It may be given up at any point.
    pub async fn life(
        &self,
        original_is_gone: bool,
        listeners: &[TcpListener],
    ) -> Result<Life, Failure> {
        match self.data.life().map_err(data_failure)? {
            Some(life) => self.go_on(life, original_is_gone).await,
            None => self.first_life(listeners).await,
        }
    }

    /// Opens what [`Self::life`] has found.
    pub async fn open_life(
        &self,
        life: Life,
        original_is_gone: bool,
    ) -> Result<Arc<Shards>, Failure> {
        let shards = self.open(life).await.map_err(Failure::new)?;
        self.finish_seed()?;
        let replica = &shards.system;
        self.heed_marks(replica).await;
        if original_is_gone {
            let (node, dir) = (replica.identity.node, self.data.path().display());
            tracing::warn!(node, %dir, "this data directory is now the original; omit --original-is-gone from now on");
        }
        Ok(shards)
    }

    /// A life goes on, unless the node is told to join another cluster than its own.
    async fn go_on(&self, mut life: Life, original_is_gone: bool) -> Result<Life, Failure> {
        life.check(original_is_gone).map_err(data_failure)?;
        // After REPLICAOF the setting is what the node's first life was told. And who has met other members is
        // right about their cluster: another one may have been founded since at the address of one of them.
        if life.number() > 1 || life.peers_file().exists() {
            return Ok(life);
        }
        let (own, others) = (life.identity.cluster(), self.live.config().others());
        let Some((address, other)) = join::other_cluster(&others, own, self.caller()).await else {
            return Ok(life);
        };
        let path = self.data.path().display();
        let why = format!("{path}: belongs to cluster {own}, {address} to cluster {other}");
        Err(Failure::new(why).help("join with an empty --data-dir, or start without --join"))
    }

    async fn first_life(&self, listeners: &[TcpListener]) -> Result<Life, Failure> {
        if let Some(life) = self.life_of_seed().await? {
            return Ok(life);
        }
        let config = self.live.config();
        let identity = match config.node.join.0.as_slice() {
            [] => founder(&config),
            _ if config.node.unattended => self.await_cluster(&config, listeners).await?,
            addresses => self.join_any(addresses, JOIN_MAX).await?,
        };
        self.data.prepare().map_err(data_failure)?;
        self.data.begin(identity).map_err(data_failure)
    }

    /// Joins the others, or founds a cluster by the rule of [`unattended`].
    async fn await_cluster(
        &self,
        config: &Config,
        listeners: &[TcpListener],
    ) -> Result<Identity, Failure> {
        supervisor::report_empty();
        let (others, is_first) = (config.others(), unattended::is_first(config));
        tokio::select! {
            joined = self.join_any(&others, unattended::WAIT_MAX) => joined,
            () = unattended::await_all_empty(&others, self.caller()), if is_first => Ok(founder(config)),
            never = unattended::say_empty(config, &self.tls, listeners) => match never {},
        }
    }

    async fn join_any(&self, addresses: &[String], limit: Duration) -> Result<Identity, Failure> {
        let node = self.own_node(self.live.now().node.replica);
        let joined = Joiner::new(&self.peers, node, self.caller()).join(addresses, limit).await;
        joined.map_err(|error| Failure::new(format!("cannot join: {error}")).help(error.help()))
    }

    fn caller(&self) -> Caller<'_> {
        Caller { tls: &self.tls, live: &self.live }
    }

    fn own_node(&self, replica: bool) -> Node {
        let names = self.live.config().advertised();
        Node { resp: names.resp, rpc: names.rpc, http: names.http, replica, ..Node::default() }
    }

    async fn open(&self, mut life: Life) -> Result<Arc<Shards>, String> {
        let config = self.live.config();
        let parts = open_files(
            life.clone(),
            Arc::clone(&config),
            self.shared.clone(),
            Arc::clone(&self.telemetry),
        );
        let (wal, keyspace, roster) = parts.await?;
        // Before it can vote.
        life.count_start(wal.id(), steady_clock_ms() * 1000).map_err(|e| e.to_string())?;
        let (peers, starts) = (life.peers_file(), life.identity.starts.clone());
        let speakers = Speakers::open(&peers, starts);
        let speakers = speakers.map_err(|error| format!("{}: {error}", peers.display()))?;
        speakers.expel(&life.identity.marks.expelled);
        let current = keyspace.current();
        self.observers.begin_life();
        // An empty store has no users: anybody could read that password here, or MONITOR the cluster.
        let lacks_users =
            !config.node.peer_password.is_empty() && current.load().applied().is_none();
        let expecting = lacks_users.then(|| self.observers.expect_users());
        let consensus = Consensus::open(Setup {
            cluster: life.identity.cluster(),
            shard: ShardId::SYSTEM,
            node: life.identity.node,
            addresses: self.own_node(false),
            clock: Arc::new(steady_clock_ms),
            speakers,
            dir: life.shard_dir(),
            machine: keyspace.observed_by(self.observers.clone()),
            log: wal.shard(ShardId::SYSTEM, None),
            peers: self.peers.clone(),
            options: raft_options(&config),
            on_fault: Arc::new(|error| talus_base::fault::fatal(&error)),
            on_stage: on_stage(&self.telemetry),
        })
        .await
        .map_err(|error| damage::open_error(&current, error))
        .map_err(|error| damage::explain(life.dir(), &error, error.to_string()))?;
        consensus.progress().set_limits(wait_limits(self.live.clone()));
        consensus.set_joining(life.identity.joining);
        self.found(&life, &consensus).await?;
        tokio::spawn(hold_until_joined(expecting, consensus.watch()));
        self.service.register(consensus.clone());
        self.host(self.shards(life, &consensus, current, wal), roster).await
    }

    /// The system shard, with the ways to its leader and to the other nodes.
    fn shards(
        &self,
        life: Life,
        consensus: &Consensus<Keyspace>,
        current: Current,
        wal: Wal,
    ) -> Shards {
        let context = RouterContext {
            cluster: Bytes::copy_from_slice(&life.identity.cluster().0),
            shard: ShardId::SYSTEM,
            node: life.identity.node,
            incarnation: life.identity.starts.last(),
            threads: self.threads.clone(),
            system: consensus.clone(),
        };
        self.observers.set_origin(context.node, context.incarnation);
        let (config, telemetry) = (self.live.config(), Arc::clone(&self.telemetry));
        let bytes_max = config.limits.messages_bytes_max.as_usize();
        let broadcast = Broadcast::start(
            context.clone(),
            &self.peers,
            consensus.watch(),
            Arc::clone(&telemetry),
            bytes_max,
        );
        let limits = router_limits(&config);
        let routers = move |shard| {
            Router::new(RouterContext { shard, ..context.clone() }, Arc::clone(&telemetry), limits)
        };
        let (router, packer) = (routers(ShardId::SYSTEM), self.packers().of(consensus, &current));
        router.attach(packer.clone());
        let system =
            Replica::new(life, packer, current, router, broadcast, self.peers.clone(), wal);
        Shards::new(
            Arc::new(system.paused_by(Arc::clone(&self.pause))),
            Box::new(routers),
            Arc::clone(&self.observers),
            self.live.clone(),
        )
    }

    /// Runs the replicas of the other shards.
    async fn host(&self, shards: Shards, roster: Arc<Roster>) -> Result<Arc<Shards>, String> {
        let host = Arc::new(Host {
            shards: Arc::new(shards),
            roster,
            service: self.service.clone(),
            factory: self.packers(),
            shared: self.shared.clone(),
            live: self.live.clone(),
            is_stopping: Default::default(),
            task: Default::default(),
        });
        host.start().await?;
        *self.host.lock() = Some(Arc::clone(&host));
        Ok(Arc::clone(&host.shards))
    }

    fn packers(&self) -> Packers {
        Packers::new(self.live.clone(), Arc::clone(&self.telemetry), self.threads.clone())
    }

    /// Node 1 of a fresh cluster is its first voter.
    async fn found(&self, life: &Life, consensus: &Consensus<Keyspace>) -> Result<(), String> {
        let status = consensus.status();
        let fresh = status.members.is_empty() && status.last_log == 0;
        if life.identity.node != 1 || life.identity.joining || !fresh {
            return Ok(());
        }
        let members = BTreeMap::from([(1, self.own_node(false))]);
        match consensus.initialize(members).await {
            Ok(()) => crate::maintenance::level::found(consensus, &self.live).await,
            Err(raft::OpenError::Founded) => {}
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    /// Answers the other nodes from now on.
    pub fn serve_nodes(&self, server: &Arc<Server>) {
        let limit = self.peers.message_bytes_max();
        let cluster = crate::api::service::ClusterService::new(Arc::clone(server)).server(limit);
        for listener in std::mem::take(&mut *self.listeners.lock()) {
            let router =
                raft::server().add_service(self.service.server(limit)).add_service(cluster.clone());
            let Ok(listener) = listener.into_std() else { continue };
            let server = Arc::clone(server);
            self.peers.handle().spawn(async move {
                let Ok(listener) = TcpListener::from_std(listener) else { return };
                let incoming = crate::api::gate::admitted(server, listener);
                if let Err(error) = router.serve_with_incoming(incoming).await {
                    talus_base::fault::fatal(&error);
                }
            });
        }
    }

    /// Becomes a learner of the cluster behind `host:port`, for good.
    pub async fn follow(
        &self,
        server: &Arc<Server>,
        host: &str,
        port: u16,
    ) -> Result<(), ReplyError> {
        let old = server.replica.load_full();
        refuse_to_follow(&old)?;
        let address = talus_base::config::address::join_host_port(host, port);
        let joined = self.join_without_data(&old, address).await;
        let identity = joined.inspect_err(|_| old.router.reopen())?;
        if is_replica(&old) {
            leave(&old).await;
        }
        self.close(&old).await;
        let begun = self.data.prepare().and_then(|_| self.data.begin(identity));
        self.replace(server, begun.map_err(|e| e.to_string())).await;
        server.reset_logins();
        Ok(())
    }

    /// Joins the cluster behind an address, unless there are data here that would be lost. From the
    /// look at them on nothing is written: what is acknowledged meanwhile would be lost as well.
    async fn join_without_data(
        &self,
        old: &Replica,
        address: String,
    ) -> Result<Identity, ReplyError> {
        let closed = tokio::time::timeout(FOLLOW_MAX, old.router.close()).await;
        closed.map_err(|_| refused("writes are still in progress; try again"))?;
        refuse_to_follow(old)?;
        let joiner = Joiner::new(&self.peers, self.own_node(true), self.caller());
        let joined = joiner.join(std::slice::from_ref(&address), FOLLOW_MAX).await;
        joined.map_err(|reason| refused(&format!("cannot follow {address}: {reason}")))
    }

    /// Leaves the cluster and goes on as a cluster of its own, with the data.
    pub async fn detach(&self, server: &Arc<Server>) -> Result<(), ReplyError> {
        let old = server.replica.load_full();
        let me = old.identity.node;
        server.check_unsplit("REPLICAOF NO ONE")?;
        if !old.is_removed() {
            if old.consensus.status().is_full_member(me) {
                return Err(refused(
                    "this node is a voter or a standby; demote it first, because the quorum can depend on it",
                ));
            }
            leave(&old).await;
        }
        self.close(&old).await;
        self.replace(server, self.life_of_own(server.shards.load_full(), Marks::default()).await)
            .await;
        Ok(())
    }

    /// A new cluster whose first state is this node's data.
    async fn life_of_own(&self, shards: Arc<Shards>, marks: Marks) -> Result<Life, String> {
        let old = Arc::clone(&shards.system);
        let (me, store) = (old.identity.node, old.current.load_full());
        let founder = self.prepare_founder(me).map_err(|e| e.to_string())?;
        let shard_at = move |first| shards.newest_from(first).ok_or(ErrorKind::NotFound.into());
        let copied = tokio::task::spawn_blocking(move || founder.copy(&store, shard_at));
        copied.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        let name = old.identity.cluster_name.clone();
        let mut identity = Identity::new(ClusterId(rand::random()), me, name);
        (identity.starts, identity.marks) = (old.identity.starts.clone(), marks);
        self.data.begin(identity).map_err(|e| e.to_string())
    }

    async fn replace(&self, server: &Arc<Server>, life: Result<Life, String>) {
        let opened = match life {
            Ok(life) => self.open(life).await,
            Err(reason) => Err(reason),
        };
        match opened {
            Ok(shards) => {
                server.replica.store(Arc::clone(&shards.system));
                server.shards.store(shards);
            }
            // The old life is closed and there is no new one: nothing can be served. The next
            // start finds the one that CURRENT names.
            Err(reason) => talus_base::fault::fatal(&reason),
        }
        self.observers.replaced();
        // Their indexes are of another log.
        server.clients.all().iter().for_each(|client| client.position.forget());
    }

    /// Ends a replica's part in its cluster; its files can be moved then.
    pub async fn close(&self, replica: &Replica) {
        let host = self.host.lock().take();
        if let Some(host) = host {
            host.stop_with_node().await;
        }
        self.service.unregister(ShardId::SYSTEM);
        if replica.consensus.await_apply(CLOSE_MAX, replica.consensus.shutdown()).await.is_none() {
            tracing::warn!("Raft did not stop in time; closing the log anyway");
        }
        replica.wal.close();
    }
}

/// The time to which progress may extend a wait. A timeout that the operator has set is never extended.
fn wait_limits(live: Live) -> impl Fn(raft::Wait) -> Duration {
    let is_write_fixed = live.is_set("raft.write_timeout_ms");
    let is_read_fixed = live.is_set("raft.read_timeout_ms");
    move |wait| match wait {
        raft::Wait::Write(_) | raft::Wait::Memory if is_write_fixed => Duration::ZERO,
        raft::Wait::Read(_) | raft::Wait::RemoteRead(_) if is_read_fixed => Duration::ZERO,
        _ => live.now().raft.busy_timeout_ms.duration(),
    }
}

/// How long a node asks for membership: an election passes, or the others have yet to start.
const JOIN_MAX: Duration = Duration::from_secs(15);
/// How long REPLICAOF asks for it. Nothing else is asked of the node as a whole meanwhile.
const FOLLOW_MAX: Duration = Duration::from_secs(3);
/// How long consensus may take to come to rest.
const CLOSE_MAX: Duration = Duration::from_secs(10);

/// The first node of a new cluster.
fn founder(config: &Config) -> Identity {
    Identity::new(ClusterId(rand::random()), 1, config.node.cluster_name.clone())
}

/// Drops something when the log is applied up to where this node became a member, or consensus has ended.
async fn hold_until_joined(_held: impl Send, mut status: watch::Receiver<Status>) {
    let has_joined = |it: &Status| it.members.contains_key(&it.node) && it.are_members_applied();
    let _ = status.wait_for(has_joined).await;
}

fn refused(text: &str) -> ReplyError {
    ReplyError::Raw(format!("ERR {text}"))
}

/// Best effort: a leader that cannot be reached keeps a silent learner in its list.
async fn leave(replica: &Replica) {
    let remove = talus_admin::Action::Remove { id: replica.identity.node, force: true };
    let _ = crate::api::service::ask_leader(replica, &remove).await;
}

/// Whether it is a learner for good: no quorum counts on it, and its data are a copy.
fn is_replica(replica: &Replica) -> bool {
    let status = replica.consensus.status();
    replica.identity.replica && !status.voters.contains(&status.node)
}

fn refuse_to_follow(replica: &Replica) -> Result<(), ReplyError> {
    if is_replica(replica) {
        return Ok(());
    }
    let status = replica.consensus.status();
    if status.members.len() > 1 {
        return Err(refused("this node is a member of a cluster; remove it there first"));
    }
    if replica.current.load().is_split() {
        return Err(talus_commands::needs_one_shard("REPLICAOF"));
    }
    if replica.key_count() > 0 {
        return Err(refused("this node has data of its own; FLUSHALL first to drop it"));
    }
    Ok(())
}

async fn open_files(
    life: Life,
    config: Arc<Config>,
    shared: Shared,
    telemetry: Arc<Metrics>,
) -> Result<(Wal, Keyspace, Arc<Roster>), String> {
    let opened = tokio::task::spawn_blocking(move || {
        let (logs, data) = (life.log_dir(), life.shard_dir());
        let options = WalOptions { id: life.identity.log, ..wal_options(&config, telemetry) };
        let (wal, found) = Wal::open(&logs, options)
            .map_err(|error| format!("the log in {}: {error}", logs.display()))?;
        let roster = Roster::open(life.dir())
            .map_err(|error| format!("the shards in {}: {error}", life.dir().display()))?;
        let listed = Vec::from_iter(
            roster.running().into_iter().map(|(shard, it)| Roster::log_of(shard, it.member)),
        );
        let mut removed =
            found.into_keys().filter(|log| *log != ShardId::SYSTEM && !listed.contains(log));
        removed.try_for_each(|log| wal.forget(log)).map_err(|error| error.to_string())?;
        let home = Home::new(data.clone(), store_options(&config), shared);
        let keyspace = Keyspace::open(home).map_err(|error| {
            damage::explain(life.dir(), &error, format!("the data in {}: {error}", data.display()))
        })?;
        Ok((wal, keyspace.listed_in(Arc::clone(&roster), life.identity.node), roster))
    });
    opened.await.map_err(|error| error.to_string())?
}
