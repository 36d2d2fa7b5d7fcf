//! All shards, as one node knows them: which slots each has, the way to its leader, and its replica here if there is one.
//!
//! ```text
//! item → dispatch ─ by its slot ─→ Route ─┬─ write → Router → the leader
//!            ↑                            └─ read  → the replica here, or `remote`: one elsewhere
//!            └────── "beyond slot N": a shard begins there ──────┘
//! ```
//! Until the first split there is only the system shard. `raft/SHARDS.md` has the design; `src/node/shards/` splits and moves.
//!
//! Invariants
//! * Shards only split, so what a node knows of them is never wrong, only too coarse. It learns from its replicas, from the
//!   map, and from the answers that it gets.
//! * A route is never dropped: see [`talus_replication::router`].

mod dispatch;
mod jobs;
mod large;
pub mod map;
mod relay;
mod remote;
mod retries;
mod scope;
mod script_search;
mod sources;
#[doc(hidden)]
pub mod spread;
pub mod survey;
mod table;
#[doc(hidden)]
pub mod tolerance;
mod tracked;
#[doc(hidden)]
pub mod transactions;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use proto::node::v1 as wire;
use raft::{Lost, NodeId, ShardId, SnapshotError};
use resp::ReplyError;
use storage::{EngineStats, Stats, Store};
use tonic::transport::Channel;

use super::{Observers, Replica};
pub(super) use dispatch::Way;
pub use jobs::Jobs;
use map::Map;
pub use relay::{ChangesStream, listen_regularly, serve_changes};
pub use remote::serve_read;
pub(super) use remote::{Reader, fetch, read};
pub(super) use scope::Scope;
use table::Table;
pub(super) use table::{Groups, Leg};
use talus_base::config::Live;
use talus_replication::keyspace::shard::Common;
use talus_replication::router::{Rounds, Router};

/// Makes the router of a shard.
pub type Routers = Box<dyn Fn(ShardId) -> Router + Send + Sync>;

/// See the module. They are those of one life.
pub struct Shards {
    /// The replica of the system shard.
    pub system: Arc<Replica>,
    /// The list of local replicas, once their host has started.
    #[doc(hidden)]
    pub roster: std::sync::OnceLock<Arc<talus_base::identity::Roster>>,
    system_route: Arc<Route>,
    pub(super) table: ArcSwap<Table>,
    /// Held while routes are added.
    routers: Mutex<Routers>,
    rounds: Rounds,
    coordinator: transactions::Coordinator,
    map: ArcSwap<Map>,
    /// What was read last of the system shard, and at which index.
    read: Mutex<(u64, Arc<Common>)>,
    /// The sum of the figures of the routes.
    measured: Mutex<Stats>,
    /// Whether replicas here have what was written before this process began.
    has_caught_up: AtomicBool,
    observers: Arc<Observers>,
    interest: relay::Interest,
    scans: Mutex<scope::Scans>,
    live: Live,
}

/// One shard.
pub struct Route {
    /// Its id.
    pub shard: ShardId,
    /// The way of writes to its leader.
    pub router: Router,
    replica: ArcSwapOption<Replica>,
    /// Whether that replica is one to stay, and has the data.
    is_serving: AtomicBool,
    /// Nodes that may have a replica, the likeliest leader first.
    nodes: Mutex<Vec<NodeId>>,
    /// Requests of this node's clients: all, those of the last full second, and all until its end.
    requests: [AtomicU64; 3],
    /// For so many seconds its replica here has not been [led](Replica::is_led).
    unled_s: AtomicU64,
    /// Those of its store, a moment ago.
    stats: Mutex<Stats>,
    /// Those of its RocksDB, which take long to gather, and its drains and bytes of files then.
    engine: Mutex<([u64; 2], EngineStats)>,
    relay: relay::Relay,
}

impl Shards {
    /// Those of a node that knows of no split yet.
    pub fn new(
        system: Arc<Replica>,
        routers: Routers,
        observers: Arc<Observers>,
        live: Live,
    ) -> Self {
        let system_route = Arc::new(Route::new(ShardId::SYSTEM, system.router.clone()));
        system_route.replica.store(Some(Arc::clone(&system)));
        system_route.is_serving.store(true, Relaxed);
        let (map, read, measured, interest) = Default::default();
        Self {
            system,
            table: ArcSwap::from_pointee(Table::new(Arc::clone(&system_route))),
            system_route,
            roster: Default::default(),
            routers: Mutex::new(routers),
            rounds: Rounds::default(),
            coordinator: Default::default(),
            map,
            read,
            measured,
            has_caught_up: false.into(),
            observers,
            interest,
            scans: Mutex::default(),
            live,
        }
    }

    /// Whether this node knows of a split.
    pub fn is_split(&self) -> bool {
        self.table.load().whole().is_none()
    }

    /// The replicas here have what was written before this process began.
    pub fn set_caught_up(&self) {
        self.has_caught_up.store(true, Relaxed);
    }

    fn is_starting(&self) -> bool {
        !self.has_caught_up.load(Relaxed)
    }

    /// Whether clients should be sent here. One shard without a leader is no reason against it: that is so everywhere.
    ///
    /// # Errors
    /// Why not.
    pub fn readiness(&self) -> Result<(), String> {
        self.system.readiness()?;
        if self.is_starting() { Err(Lost::Syncing.to_string()) } else { Ok(()) }
    }

    /// Whether a replica here that others count on has yet to get its data.
    pub fn is_syncing(&self) -> bool {
        let (map, node) = (self.map(), self.system.identity.node);
        let votes = map.rows.iter().filter(|(_, row)| row.voting_nodes().contains(&node));
        let shards = votes.map(|(first, _)| ShardId::from_slot(*first)).chain([ShardId::SYSTEM]);
        let is_syncing = |it: Arc<Replica>| it.consensus.contact() == Err(Lost::Syncing);
        self.is_starting() || shards.filter_map(|it| self.replica(it)).any(is_syncing)
    }

    /// The shards with data, in order.
    pub fn routes(&self) -> Arc<Vec<Arc<Route>>> {
        self.table.load().data_shards()
    }

    /// The shard that has a slot, or had it before a split.
    pub fn route_of(&self, slot: u16) -> Arc<Route> {
        Arc::clone(self.table.load().route_of(slot))
    }

    /// The node that leads the shard of a slot, if one is known to.
    pub fn leader_of(&self, slot: u16) -> Option<NodeId> {
        let route = self.route_of(slot);
        let Some(replica) = route.serving() else {
            let told = self.map.load().rows.get(&route.first()).map(|row| row.leader);
            let system = &self.system.consensus;
            return told
                .filter(|it| system.is_present(*it))
                .or_else(|| system.claimant_of(route.shard));
        };
        replica.consensus.glance(|status| status.leader.map(raft::node_of))
    }

    /// The replica here that has a slot, behind a barrier: for what a node answers by itself.
    ///
    /// # Errors
    /// When there is none, or no leader with a quorum.
    pub(super) async fn latest_here(&self, slot: u16) -> Result<Arc<Replica>, ReplyError> {
        loop {
            let absent = || ReplyError::Raw(format!("ERR slot {slot} has no replica at this node"));
            let replica = self.route_of(slot).serving().ok_or_else(absent)?;
            crate::read::barrier(&replica).await?;
            match replica.current.load().slots().end {
                end if end <= slot => self.learn(end),
                _ => return Ok(replica),
            };
        }
    }

    /// The shard that begins at a slot, which one is known to. Until more is known it is looked for where its parent is.
    pub fn learn(&self, first: u16) -> Arc<Route> {
        let (routers, shard) = (self.routers.lock(), ShardId::from_slot(first));
        let add = |first: u16| {
            let (parent, shard) = (self.route_of(first), ShardId::from_slot(first));
            if parent.shard != shard {
                let route = Route::new(shard, routers(shard));
                route.expect(0, parent.nodes());
                self.table.store(Arc::new(self.table.load().with(route)));
            }
        };
        if self.route_of(first).shard != shard {
            self.system.consensus.probe_all();
            [0, first].into_iter().for_each(add);
        }
        self.route_of(first)
    }

    /// The replica of a shard that runs here.
    pub fn replica(&self, shard: ShardId) -> Option<Arc<Replica>> {
        let route = shard
            .first_slot()
            .map_or_else(|| Arc::clone(&self.system_route), |it| self.route_of(it));
        route.replica().filter(|_| route.shard == shard)
    }

    /// The store here that has the newest data of a slot, and the slots from there on of which it does. A parent that has missed
    /// its split still has those of its child, as they were before.
    pub fn newest_from(&self, first: u16) -> Option<(Arc<Store>, Range<u16>)> {
        let filled = |route: &Arc<Route>| {
            Some(route.replica()?.current.load_full()).filter(|it| it.applied().is_some())
        };
        let stores = Vec::from_iter(self.routes().iter().filter_map(filled));
        let store = stores.iter().rfind(|it| it.slots().contains(&first))?;
        let later = stores.iter().map(|it| it.slots().start).filter(|start| *start > first);
        Some((Arc::clone(store), first..later.fold(store.slots().end, u16::min)))
    }

    /// All replicas that run here, that of the system shard first.
    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        self.due(0, true)
    }

    /// The same for what is done ten times a second: of those that rest, a part in each round, unless there `is_news` for all.
    pub fn due(&self, round: usize, is_news: bool) -> Vec<Arc<Replica>> {
        let all_rest = self.system.consensus.is_alone_awake();
        let routes = self.routes();
        // Each look misses the processor's caches, so of many each gets one only every other second.
        let rounds = (routes.len() / 8).clamp(10, 20);
        let due = |(at, route): (usize, &Arc<Route>)| match is_news || at % rounds == round % rounds
        {
            true => route.replica(),
            false if all_rest => None,
            false => route.replica().filter(|it| !it.consensus.is_resting()),
        };
        let with_data = routes.iter().enumerate().filter_map(due);
        [Arc::clone(&self.system)].into_iter().chain(with_data).collect()
    }

    /// The map as it was [read](Self::refresh) last.
    pub fn map(&self) -> Arc<Map> {
        self.map.load_full()
    }

    /// What all shards are to have in common, by the same state. Empty until the first split.
    pub fn common(&self) -> Arc<Common> {
        Arc::clone(&self.read.lock().1)
    }

    /// Reads the state of the system shard again, if that has changed.
    pub fn refresh(&self) {
        let (mut read, applied) = (self.read.lock(), self.system.consensus.applied());
        if read.0 == applied {
            return;
        }
        let (map, common) = read_system(&self.system)
            .unwrap_or_else(|fault| crate::damage::stop_node(&self.system, &fault));
        *read = (applied, Arc::new(common));
        let old = self.map.swap(Arc::new(map));
        for (first, row) in
            self.map().rows.iter().filter(|(first, row)| old.rows.get(first) != Some(row))
        {
            self.learn(*first).expect(row.term, row.nodes());
        }
    }

    /// Takes a snapshot of one replica after the other. Returns the log index of that of the system shard.
    ///
    /// # Errors
    /// When one takes longer than `limit`.
    pub async fn snapshot(&self, limit: Duration) -> Result<u64, SnapshotError> {
        for replica in self.routes().iter().filter_map(|route| route.serving()) {
            replica.consensus.snapshot(limit).await?;
        }
        self.system.consensus.snapshot(limit).await
    }

    /// The figures of all stores here together; those of shards with data are a moment old.
    pub fn stats(&self) -> Stats {
        let mut stats = self.system.current.load().stats();
        stats.add(&self.measured.lock());
        stats
    }

    /// The same of RocksDB.
    pub fn engine_stats(&self) -> EngineStats {
        let mut stats = self.system.current.load().engine_stats();
        self.routes().iter().filter_map(|it| it.engine_stats()).for_each(|it| stats.add(&it));
        stats
    }

    /// [`Store::limit_compactions`] for each store here.
    pub fn limit_compactions(&self, free_bytes: u64, all: &Stats) {
        self.system.current.load().limit_compactions(free_bytes, all, all);
        for route in self.routes().iter() {
            let own = route.stats.lock().clone();
            route
                .replica()
                .inspect(|it| it.current.load().limit_compactions(free_bytes, &own, all));
        }
    }

    /// Bytes of writes of this node's clients that wait or are unanswered.
    pub fn waiting_bytes(&self) -> usize {
        self.routes().iter().chain([&self.system_route]).map(|it| it.router.waiting_bytes()).sum()
    }

    /// Takes the figures of the shards with data; of those that rest, a few each time. To be called once a second.
    pub fn measure(&self, second: usize) {
        const RESTING_MAX: usize = 16;
        let (routes, mut sum) = (self.routes(), Stats::default());
        for (at, route) in routes.iter().enumerate() {
            route.end_second();
            let has_turn = (at + second).is_multiple_of(routes.len().div_ceil(RESTING_MAX));
            if route.replica().is_some_and(|it| has_turn || !it.consensus.is_resting()) {
                route.measure();
            }
            sum.add(&route.stats.lock());
        }
        *self.measured.lock() = sum;
        if self.is_split() {
            measure(&self.system);
        }
    }

    /// The way to a node, and what is to be said to it about a shard.
    fn call(&self, node: NodeId, shard: ShardId) -> Option<(Channel, wire::Route)> {
        let cluster = self.system.identity.cluster().0.to_vec().into();
        let source = self.system.identity.node;
        let route =
            wire::Route { cluster, shard: shard.0, target: node, source, ..Default::default() };
        Some((self.system.consensus.channel_to(node)?, route))
    }

    /// The shard that another node asks for, if it is served here.
    fn asked_for(
        &self,
        route: Option<&wire::Route>,
    ) -> Result<(Arc<Route>, Arc<Replica>), tonic::Status> {
        let shard = ShardId(self.system.broadcast.admit(route)?.shard);
        let route =
            shard.first_slot().map(|first| self.route_of(first)).filter(|it| it.shard == shard);
        let served = route.and_then(|route| Some((Arc::clone(&route), route.serving()?)));
        served.ok_or_else(|| tonic::Status::not_found(format!("shard {shard} is not on this node")))
    }
}

/// The figures of a replica. Its snapshot shrinks with it, as it deletes what it has given away.
fn measure(replica: &Replica) -> Stats {
    let stats = replica.current.load().stats();
    replica.consensus.fit_snapshot_to(stats.file_bytes);
    stats
}

fn read_system(system: &Replica) -> storage::Result<(Map, Common)> {
    let store = system.current.load();
    let view = store.view(0, 0);
    let index = crate::read::consistency::applied_index(view.applied());
    let common = if view.is_split() { Common::of(&view, index)? } else { Common::default() };
    Ok((Map::of(&view)?, common))
}

impl Route {
    fn new(shard: ShardId, router: Router) -> Self {
        let (replica, is_serving, nodes, requests, unled_s, stats, engine, relay) =
            Default::default();
        Self { shard, router, replica, is_serving, nodes, requests, unled_s, stats, engine, relay }
    }

    /// Its first slot.
    pub fn first(&self) -> u16 {
        self.shard.first_slot().unwrap_or(0)
    }

    /// Its replica here, if one runs.
    pub fn replica(&self) -> Option<Arc<Replica>> {
        self.replica.load_full()
    }

    /// The same if clients may read there.
    pub fn serving(&self) -> Option<Arc<Replica>> {
        self.is_serving.load(Relaxed).then(|| self.replica())?
    }

    /// A replica runs here from now on, or none.
    pub fn set_replica(&self, replica: Option<Arc<Replica>>) {
        match &replica {
            Some(replica) => self.router.attach(replica.packer.clone()),
            None => self.router.detach(),
        }
        self.replica.store(replica);
        self.measure();
    }

    fn measure(&self) {
        let stats = self.replica().as_deref().map(measure);
        *self.stats.lock() = stats.unwrap_or_default();
    }

    fn engine_stats(&self) -> Option<EngineStats> {
        let Stats { drains, file_bytes, .. } = *self.stats.lock();
        let (replica, mut known) = (self.replica()?, self.engine.lock());
        if known.0 != [drains, file_bytes] || !replica.consensus.is_resting() {
            *known = ([drains, file_bytes], replica.current.load().engine_stats());
        }
        Some(known.1.clone())
    }

    /// [`Stats::data_bytes`] as measured last.
    pub fn data_bytes(&self) -> u64 {
        self.stats.lock().data_bytes()
    }

    /// To be called once a second.
    fn end_second(&self) {
        let all = self.requests();
        self.requests[1].store(all - self.requests[2].swap(all, Relaxed), Relaxed);
        let is_unled = self.replica().is_some_and(|replica| !replica.is_led());
        self.unled_s.store(if is_unled { self.unled().as_secs() + 1 } else { 0 }, Relaxed);
    }

    /// How many requests this node's clients have had for it.
    pub fn requests(&self) -> u64 {
        self.requests[0].load(Relaxed)
    }

    /// For how long the replica here has had no leader, or has been far behind it.
    pub fn unled(&self) -> Duration {
        Duration::from_secs(self.unled_s.load(Relaxed))
    }

    pub(super) fn count(&self, requests: usize) {
        self.requests[0].fetch_add(requests as u64, Relaxed);
    }

    fn expect(&self, term: u64, nodes: Vec<NodeId>) {
        self.nodes.lock().clone_from(&nodes);
        self.router.guess(term, nodes);
    }

    /// Nodes that may have a replica, the likeliest leader first.
    fn nodes(&self) -> Vec<NodeId> {
        let of_status = |it: &raft::Status| {
            it.leader.iter().chain(&it.voters).map(|id| raft::node_of(*id)).collect()
        };
        self.serving()
            .map_or_else(|| self.nodes.lock().clone(), |it| it.consensus.glance(of_status))
    }
}
