//! The replicas of shards with data at this node: it starts those that are born, makes empty ones where the map names it,
//! and deletes those that it names no more.
//!
//! Invariants
//! * No message of Raft makes a replica. A row of the map does, which only a leader with a quorum writes: so nobody begins
//!   empty in a shard before a quorum has its data.
//! * Which one begins empty, and which one ends, the [`rules`] say.

mod quarantine;

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt, TryFutureExt, stream};
use parking_lot::Mutex;
use raft::{ConsensusService, DataSetup, NodeId, ShardId, Status};
use storage::{SLOTS, Shared};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::context::{ReplicaFactory, blocking};
use super::operator::UNLED_MAX;
use super::{PERIOD, rules};
use crate::lifecycle::damage::open_error;
use crate::lifecycle::parts::Packers;
use talus_base::clock::now;
use talus_base::config::Live;
use talus_base::identity::{Listed, Roster};
use talus_replication::keyspace::{Current, Home, Keyspace};
use talus_server::shards::map::Row;
use talus_server::shards::{Jobs, Route};
use talus_server::{Replica, Shards};

/// How long consensus may take to come to rest.
const CLOSE_MAX: Duration = Duration::from_secs(10);
/// Between two looks at the replicas while nothing changes.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// So many stores are opened at a time when the node starts: each mostly waits for syncs.
const OPENING_MAX: usize = 8;
/// Once it has no keys, the system shard keeps one part in so many of the log that it did.
const SYSTEM_LOG_PART: usize = 64;

/// See the module. It is that of one life.
pub struct Host<F = Packers> {
    /// The routing table in which replicas are published.
    pub shards: Arc<Shards>,
    /// The durable list of local replicas.
    pub roster: Arc<Roster>,
    /// Delivers Raft messages to the replicas.
    pub service: ConsensusService<Keyspace>,
    /// The [`ReplicaFactory`].
    pub factory: F,
    /// The caches and memory budget that all stores share.
    pub shared: Shared,
    /// The settings.
    pub live: Live,
    /// Set when the host begins to stop.
    pub is_stopping: watch::Sender<bool>,
    /// The control loop, once it has started.
    pub task: Mutex<Option<JoinHandle<()>>>,
}

impl<F: ReplicaFactory> Host<F> {
    /// Opens the replicas that are listed, and looks after them from then on.
    ///
    /// # Errors
    /// Why one cannot be opened.
    pub async fn start(self: &Arc<Self>) -> Result<(), String> {
        let _ = self.shards.roster.set(Arc::clone(&self.roster));
        self.shards.refresh();
        self.open_all().await.map_err(|why| why.to_string())?;
        tokio::spawn(Arc::clone(self).catch_up());
        *self.task.lock() = Some(tokio::spawn(Arc::clone(self).run()));
        Ok(())
    }

    /// The listed replicas that are not set aside.
    fn in_service(&self) -> Vec<(ShardId, Listed)> {
        let mut listed = self.roster.running();
        listed.retain(|(shard, it)| !self.roster.is_set_aside(*shard, it.member));
        listed
    }

    async fn open_all(&self) -> io::Result<()> {
        // Children first: else their parents, while they apply their splits again, would seem to have their slots.
        let all = stream::iter(self.in_service().into_iter().rev());
        let open = |(shard, it): (ShardId, Listed)| {
            self.open_store(shard, it.member).map(move |opened| (shard, it, opened))
        };
        let mut stores = all.map(open).buffered(OPENING_MAX);
        while let Some((shard, listed, keyspace)) = stores.next().await {
            let started = async { self.start_replica(shard, listed.member, keyspace?).await }.await;
            let started = self.contain(shard, listed, started).await;
            if started.is_err() {
                // The process must not end amid RocksDB's work.
                stores.count().await;
                return started;
            }
        }
        Ok(())
    }

    /// Whoever stops the next node has to wait for the data. Only the latest map tells where that is: the cluster may have split.
    async fn catch_up(self: Arc<Self>) {
        let caught_up = async {
            while super::catch_up(&self.shards).await.is_err() {
                tokio::time::sleep(PERIOD).await;
            }
            join_all(self.shards.map().rows.keys().map(|first| self.await_data(*first))).await;
        };
        let mut is_stopping = self.is_stopping.subscribe();
        tokio::select! {
            () = caught_up => self.shards.set_caught_up(),
            _ = is_stopping.wait_for(|it| *it) => {}
        }
    }

    /// Waits for what a shard has committed, while this node votes in it. Without a leader there is nothing to wait for.
    async fn await_data(&self, first: u16) {
        let (system, shard, mut led) = (&self.shards.system, ShardId::from_slot(first), now());
        let votes = |row: &Row| {
            let member = row.member_at(system.identity.node);
            member
                .is_some_and(|it| row.voters.contains(&it) && !self.roster.is_set_aside(shard, it))
        };
        while led.elapsed() < UNLED_MAX && self.shards.map().rows.get(&first).is_some_and(votes) {
            if let Some(replica) = self.shards.replica(shard)
                && replica.consensus.read_index().await.is_ok()
            {
                return;
            }
            tokio::time::sleep(PERIOD).await;
            if system.consensus.claimant_of(shard).is_some() {
                led = now();
            }
        }
    }

    /// The same as `stop`, when the system shard is to end next.
    pub async fn stop_with_node(&self) {
        self.is_stopping.send_replace(true);
        // Consensus waits for the log, and one that waits for room gives up only when it is closed.
        if self.shards.system.wal.awaits_room() {
            self.shards.replicas().iter().for_each(|it| it.consensus.expect_end());
            self.shards.system.wal.close();
        }
        self.stop().await;
    }

    /// Ends the part of all of them in their shards.
    async fn stop(&self) {
        self.is_stopping.send_replace(true);
        let task = self.task.lock().take();
        if let Some(task) = task {
            let _ = tokio::time::timeout(CLOSE_MAX, task).await;
        }
        let replicas =
            Vec::from_iter(self.shards.routes().iter().filter_map(|route| route.replica()));
        join_all(replicas.iter().map(|replica| self.close(replica))).await;
        // The stores of replicas that have left must not outlast the process.
        let _ = tokio::time::timeout(CLOSE_MAX, self.is_stopping.closed()).await;
    }

    async fn run(self: Arc<Self>) {
        let (mut jobs, mut is_stopping) = (Jobs::default(), self.is_stopping.subscribe());
        let (mut applied, mut pause) = (self.shards.system.consensus.watch_applied(), PERIOD);
        while !*is_stopping.borrow_and_update() && !self.shards.system.is_removed() {
            self.shards.refresh();
            self.look_after_all(&mut jobs);
            // What news have left undone is looked at again soon, and then ever more rarely.
            let waited = std::mem::replace(&mut pause, PERIOD);
            tokio::select! {
                () = tokio::time::sleep(waited) => pause = PAUSE_MAX.min(waited * 3 / 2),
                () = self.roster.born.notified() => {}
                // Before the first split that is the log of all writes.
                Ok(()) = applied.changed(), if self.shards.is_split() => tokio::time::sleep(PERIOD / 20).await,
                _ = is_stopping.changed() => {}
            }
        }
        jobs.finish().await;
        drop(is_stopping);
        if !*self.is_stopping.borrow() {
            // A leader that hears of the map no more would hold its shard up.
            self.task.lock().take();
            self.stop().await;
        }
    }

    fn look_after_all(self: &Arc<Self>, jobs: &mut Jobs) {
        let map = self.shards.map();
        self.tend_quarantine(&map, jobs);
        let running = self.in_service();
        if !running.is_empty() {
            self.shards.system.consensus.share_log_among(SYSTEM_LOG_PART);
        }
        for (shard, listed) in running.iter().copied() {
            // A job that has just ended may have set the replica aside.
            if jobs.is_busy(shard) || self.roster.is_set_aside(shard, listed.member) {
                continue;
            }
            let host = Arc::clone(self);
            match self.shards.replica(shard) {
                None => jobs.start(shard, host.open_unless_full(shard, listed)),
                Some(it) if rules::is_removed(&map, shard, listed) => {
                    jobs.start(shard, host.delete(it, listed))
                }
                Some(it) => match self.damage_of(&map, &it) {
                    Some(cause) => jobs.start(shard, host.set_aside(it, listed, cause)),
                    None => it.consensus.share_log_among(running.len()),
                },
            }
        }
        for (first, row) in &map.rows {
            if let Some(listed) = self.missing(*first, row) {
                jobs.start(ShardId::from_slot(*first), Arc::clone(self).create(*first, listed));
            }
        }
    }

    /// The replica that a row gives this node, if that is to begin empty now.
    fn missing(&self, first: u16, row: &Row) -> Option<Listed> {
        let stores = || {
            let open = self.shards.replicas().into_iter();
            open.map(|it| (it.consensus.shard(), it.current.load_full())).collect()
        };
        let is_stalled = |shard| F::is_stalled(&self.shards, shard);
        rules::missing(
            self.shards.system.identity.node,
            first,
            row,
            &self.roster,
            stores,
            is_stalled,
        )
    }

    async fn create(self: Arc<Self>, first: u16, Listed { member, since, .. }: Listed) {
        tracing::info!(first, "creating a replica of the shard on this node");
        let listed = move || {
            self.roster.bear(ShardId::from_slot(first), member, since, |_| Ok(())).map(drop)
        };
        if let Ok(Err(error)) = blocking(listed).await {
            tracing::warn!(first, %error, "cannot create a replica of the shard; retrying");
        }
    }

    async fn open_unless_full(self: Arc<Self>, shard: ShardId, listed: Listed) {
        let start = |keyspace| self.start_replica(shard, listed.member, keyspace);
        let opened = self.open_store(shard, listed.member).and_then(start).await;
        match self.contain(shard, listed, opened).await {
            Err(error) if error.kind() == ErrorKind::StorageFull => {
                tracing::warn!(first = shard.first_slot(), %error, "disk full: cannot open a new replica until space is freed")
            }
            // The log may be closed. Any other reason is met again at the next start.
            Err(_) if *self.is_stopping.borrow() => {}
            opened => opened.unwrap_or_else(|fault| self.factory.stop_node(&fault)),
        }
    }

    async fn open_store(&self, shard: ShardId, member: NodeId) -> io::Result<Keyspace> {
        let dir = self.roster.dir_of(shard, member);
        let home = self.home(dir.clone());
        blocking(move || F::open_store(home)).await?.map_err(|error| {
            io::Error::new(error.kind(), format!("the data in {}: {error}", dir.display()))
        })
    }

    async fn start_replica(
        &self,
        shard: ShardId,
        member: NodeId,
        keyspace: Keyspace,
    ) -> io::Result<()> {
        let (system, dir) = (&self.shards.system, self.roster.dir_of(shard, member));
        let first = shard.first_slot().unwrap_or(0);
        let (parent, route) =
            (self.shards.route_of(first.saturating_sub(1)), self.shards.learn(first));
        let current = keyspace.current();
        let machine = keyspace
            .listed_in(Arc::clone(&self.roster), member)
            .observed_by(self.shards.observer_of(&route));
        let log = system.wal.shard(Roster::log_of(shard, member), None);
        let log = self.factory.open_log(shard, member, log).await?;
        let opened = system.consensus.open_beside(DataSetup { shard, member, dir, machine, log });
        let consensus = opened.await.map_err(|error| open_error(&current, error))?;
        consensus.keep_log_bytes(self.live.now().raft.log_keep_bytes.0);
        self.service.register(consensus.clone());
        let packer = self.factory.packer(&consensus, &current);
        let replica = system.beside(packer, current, route.router.clone());
        if !self.live.now().backup.location.is_empty() {
            // Until it is known how much of it is archived.
            replica.hold.set(&consensus, 0, Some(0));
        }
        route.set_replica(Some(Arc::new(replica)));
        self.shards.set_serving(&route, consensus.glance(is_to_stay));
        tokio::spawn(serve_when_filled(Arc::clone(&self.shards), route, consensus.watch()));
        let parent = if first == 0 { Some(Arc::clone(system)) } else { parent.replica() };
        let Some(parent) = parent else { return Ok(()) };
        consensus.inherit_checksums(&parent.consensus);
        if parent.leads() {
            tokio::spawn(async move { consensus.campaign_if_newborn().await });
        }
        Ok(())
    }

    fn home(&self, dir: PathBuf) -> Home {
        let stores = self.roster.running().len().clamp(1, SLOTS.into());
        let options = F::prepare_store(&self.live.config(), stores);
        Home::new(dir, options, self.shared.clone())
    }

    async fn close(&self, replica: &Replica) {
        self.service.unregister(replica.consensus.shard());
        replica.consensus.await_apply(CLOSE_MAX, replica.consensus.shutdown()).await;
    }

    async fn delete(self: Arc<Self>, replica: Arc<Replica>, listed: Listed) {
        let shard = replica.consensus.shard();
        let route = self.shards.learn(shard.first_slot().unwrap_or(0));
        tracing::info!(first = route.first(), "deleting the local replica of the shard");
        self.shards.set_serving(&route, false);
        route.set_replica(None);
        self.close(&replica).await;
        if self.unlist(shard, listed).await {
            self.factory.removed(shard, listed.member);
            let (current, dir) =
                (Arc::clone(&replica.current), self.roster.dir_of(shard, listed.member));
            tokio::spawn(remove_when_unused(current, dir, self.is_stopping.subscribe()));
            // A log that is closed forgets it at the next start.
            let _ =
                blocking(move || replica.wal.forget(Roster::log_of(shard, listed.member))).await;
        } else {
            let _ = blocking(move || replica.current.load().close()).await;
        }
    }

    /// Takes a replica off the roster, once the disk has the room for that. False if the node stops before.
    async fn unlist(&self, shard: ShardId, listed: Listed) -> bool {
        while !*self.is_stopping.borrow() {
            let roster = Arc::clone(&self.roster);
            match blocking(move || roster.remove(shard, listed)).await {
                Ok(Err(error)) if error.kind() == ErrorKind::StorageFull => {
                    tokio::time::sleep(PERIOD).await
                }
                Ok(Err(fault)) => {
                    self.factory.stop_node(&fault);
                    break;
                }
                done => return done.is_ok(),
            }
        }
        false
    }
}

/// Readers and the last apply may hold a store longer than its replica lives. They need its files, and if they wait for room
/// they take its closing for a fault. What stays goes at the next start.
async fn remove_when_unused(current: Current, dir: PathBuf, is_stopping: watch::Receiver<bool>) {
    let is_used = || Arc::strong_count(&current) > 1 || Arc::strong_count(&current.load_full()) > 2;
    while is_used() && !*is_stopping.borrow() {
        tokio::time::sleep(PERIOD).await;
    }
    let is_used = is_used();
    let _ = blocking(move || current.load().close()).await;
    if !is_used {
        raft::remove_soon(dir);
    }
}

/// Whether a replica has the data, and is not on its way in or out.
fn is_to_stay(status: &Status) -> bool {
    let is_for_good = status.members.get(&status.node).is_some_and(|it| it.replica);
    status.fault.is_none() && (status.voters.contains(&status.node) || is_for_good)
}

/// Until consensus ends.
async fn serve_when_filled(
    shards: Arc<Shards>,
    route: Arc<Route>,
    mut status: watch::Receiver<Status>,
) {
    let member = status.borrow().node;
    while status.changed().await.is_ok()
        && route.replica().is_some_and(|it| it.consensus.node() == member)
    {
        let stays = is_to_stay(&status.borrow_and_update());
        shards.set_serving(&route, stays);
    }
}
