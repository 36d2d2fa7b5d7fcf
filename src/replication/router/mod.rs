//! How a write reaches the leader, whoever that is, in order and once; and how messages reach all nodes (see
//! [`Broadcast`]).
//!
//! ```text
//! connections → Router (this node's outbox) ─┬─ leads ──→ Packer → consensus
//!                                            └─ follows → Link ══gRPC══→ leader's Packer
//! ```
//! Commands that wait together travel as one batch; batches are numbered and stay in the outbox
//! until they are answered. When the leader changes, they are sent again in the same order; the
//! replicated sessions (see [`crate::keyspace`]) see to it that each is applied once. Writes to
//! data shards are sent in [`Rounds`].
//!
//! Invariants
//! * Batches are sent in the order of their numbers, each naming the one before it.
//! * An answer is definite (`CLUSTERDOWN`) only if no send of the batch can have been proposed.
//! * A process has one router for each shard, whether it has a replica of it or not: a new one would count from 1 again.
//! * Everything that waits has a deadline, and the bytes that wait have a limit.

mod admission;
mod broadcast;
mod link;
mod outbox;
mod packer;
mod pieces;
mod replies;
mod request_limits;
mod rounds;
mod service;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use parking_lot::Mutex;
use proto::log::v1::Item;
use raft::{Consensus, NodeId, ShardId, Status, Wait, node_of};
use resp::ReplyError;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::keyspace::Keyspace;
use crate::threads::{Place, Threads};
use link::Link;
use outbox::{Outbox, Route, Verdict};
use packer::Done;
use talus_base::telemetry::Metrics;
use talus_base::telemetry::traces::Parent;

pub use broadcast::Broadcast;
pub use outbox::uncertain;
pub use packer::{Hold, Packer, PackerLimits};
#[doc(hidden)]
pub use pieces::in_pieces;
pub use replies::Awaited;
#[doc(hidden)]
pub use request_limits::RequestLimits;
pub use rounds::Rounds;
pub use service::{ForwardStream, serve_forward};

/// What a client hears when nothing is written here because the node is about to change clusters.
const CLOSED: &str = "this node is switching to another cluster; nothing was written";

/// So many commands are worth an entry of their own: while they are logged and applied, the next ones are read.
const ENOUGH_COMMANDS: usize = 192;

/// How long commands may wait for the entry before theirs. Longer than an entry takes on a fast
/// network and disk, short beside what it takes on a slow one.
const GATHER_MAX: Duration = Duration::from_millis(5);

/// Limits of the writes that wait on this node.
#[derive(Debug, Clone, Copy)]
pub struct RouterLimits {
    /// Bytes of commands waiting or unanswered, at which clients have to wait.
    pub waiting_bytes_max: usize,
    /// Bytes of one batch, unless a single hand-over is larger.
    pub batch_bytes_max: usize,
    /// Unanswered batches.
    pub batches_in_flight_max: usize,
    /// How long a write may wait without progress of its shard before its client gets an error.
    pub timeout: Duration,
}

/// What the router needs to know of its node.
#[derive(Clone)]
pub struct RouterContext {
    /// Cluster id: 16 bytes.
    pub cluster: Bytes,
    /// The shard it writes to.
    pub shard: ShardId,
    /// This node.
    pub node: NodeId,
    /// This run of the node's process; grows with each.
    pub incarnation: u64,
    /// Where its tasks run.
    pub threads: Threads,
    /// The system shard, which knows the nodes.
    pub system: Consensus<Keyspace>,
}

/// Carries the writes of this node's clients to the leader of one shard. A cheap handle.
#[derive(Clone)]
pub struct Router {
    inner: Arc<Inner>,
}

/// What the handles share; named by the packer to tell it what became of its batches.
pub struct Inner {
    context: RouterContext,
    telemetry: Arc<Metrics>,
    /// That of this node's replica, while it has one.
    packer: ArcSwapOption<Packer>,
    /// Who may lead, the likeliest first, and since which term.
    guesses: Mutex<(u64, Vec<NodeId>)>,
    limits: RouterLimits,
    admission: admission::Admission,
    outbox: Mutex<Outbox>,
    link: Mutex<Option<Link>>,
    /// Something waits to be sent, and soon will be.
    is_due: AtomicBool,
    /// A task looks after deadlines. Changes together with what is in the outbox.
    is_timed: AtomicBool,
    /// No more writes are taken. Changes and counts together with what is in the outbox.
    is_closed: AtomicBool,
}

impl Router {
    /// One that knows of no leader yet.
    pub fn new(context: RouterContext, telemetry: Arc<Metrics>, limits: RouterLimits) -> Self {
        let outbox = Outbox::new(context.node, context.incarnation, limits);
        let inner = Arc::new(Inner {
            context,
            telemetry,
            packer: ArcSwapOption::empty(),
            guesses: Mutex::default(),
            limits,
            admission: Default::default(),
            outbox: Mutex::new(outbox),
            link: Mutex::new(None),
            is_due: AtomicBool::default(),
            is_timed: AtomicBool::default(),
            is_closed: AtomicBool::default(),
        });
        Self { inner }
    }

    /// This node has a replica of the shard from now on, and follows the leader that this one knows.
    pub fn attach(&self, packer: Packer) {
        let status = packer.consensus().watch();
        self.inner.packer.store(Some(Arc::new(packer)));
        self.inner.home().spawn(watch_leader(Arc::downgrade(&self.inner), status));
    }

    /// It has none any more.
    pub fn detach(&self) {
        self.inner.packer.store(None);
        self.inner.reroute();
    }

    /// These nodes may lead, the likeliest first. Where no replica tells better, they are tried in turn.
    pub fn guess(&self, term: u64, nodes: Vec<NodeId>) {
        *self.inner.guesses.lock() = (term, nodes);
        self.inner.reroute();
    }

    /// Hands over commands of one connection, one for each of the `replies`. Their way is a part of `trace`, if there is one.
    ///
    /// They are answered `CLUSTERDOWN` when it is closed: nothing was proposed. Writes of clients pass `admit` first.
    pub fn submit<'i>(
        &self,
        items: impl IntoIterator<Item = &'i Item>,
        replies: Awaited,
        trace: Option<&Parent>,
    ) {
        let mut outbox = self.inner.outbox.lock();
        outbox.is_held = false;
        self.inner.accept(&mut outbox, items, replies, trace);
        drop(outbox);
        if !self.inner.is_due.swap(true, Ordering::AcqRel) {
            self.inner.home().spawn(send_soon(Arc::clone(&self.inner)));
        }
    }

    /// The same for a part of a [round](Rounds). Returns whether it begins to hold, and so has to be [released](Self::release).
    fn hold<'i>(
        &self,
        items: impl IntoIterator<Item = &'i Item>,
        replies: Awaited,
        trace: Option<&Parent>,
    ) -> bool {
        let mut outbox = self.inner.outbox.lock();
        // Otherwise it goes with what waits already, held or not.
        let begins = outbox.waiting_commands() == 0;
        outbox.is_held |= begins;
        self.inner.accept(&mut outbox, items, replies, trace);
        begins
    }

    /// Sends the held writes. If other shards share the round, the packer proposes at once, so that they share an fsync.
    fn release(&self, round: rounds::Unanswered, is_shared: bool) {
        let mut outbox = self.inner.outbox.lock();
        outbox.release(round);
        self.inner.pump(&mut outbox);
        if is_shared {
            self.inner.packer.load().iter().for_each(|packer| packer.gather_no_more());
        }
    }

    /// Takes no more writes, and returns when those that it has taken are answered.
    pub async fn close(&self) {
        self.inner.is_closed.store(true, Ordering::Relaxed);
        while self.waiting_bytes() > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Takes writes again.
    pub fn reopen(&self) {
        self.inner.is_closed.store(false, Ordering::Relaxed);
    }

    /// Closes the stream to the leader and frees its buffers, unless it has been used a moment ago.
    pub fn shrink_if_idle(&self) {
        let mut outbox = self.inner.outbox.lock();
        if !self.inner.is_timed.load(Ordering::Relaxed) {
            outbox.shrink();
            *self.inner.link.lock() = None;
        }
    }

    /// This node and the incarnation of its process.
    #[doc(hidden)]
    pub fn origin(&self) -> (NodeId, u64) {
        (self.inner.context.node, self.inner.context.incarnation)
    }

    /// Bytes of commands that wait or are unanswered.
    pub fn waiting_bytes(&self) -> usize {
        self.inner.outbox.lock().bytes()
    }
}

impl Inner {
    /// Where work for clients is done now.
    fn home(&self) -> &Handle {
        let (threads, packer) = (&self.context.threads, self.packer.load());
        packer.as_ref().map_or(threads.at(Place::Clients), |it| threads.home(it.consensus()))
    }

    /// The node that leads, with its term: as this node's replica knows, or else by a guess.
    fn leader(&self) -> (u64, Option<NodeId>) {
        let known = |status: &Status| {
            let hears = status.leader.is_some() || status.voters.contains(&status.node);
            hears.then_some((status.term, status.leader.map(node_of)))
        };
        let known = self.packer.load().as_ref().and_then(|it| it.consensus().glance(known));
        known.unwrap_or_else(|| self.likely_leader())
    }

    /// The first guess; but if that is silent, whoever says that it leads. The map cannot tell of a new leader while the
    /// system shard has none, and a stream to a node that hangs breaks only after seconds.
    fn likely_leader(&self) -> (u64, Option<NodeId>) {
        let RouterContext { system, shard, .. } = &self.context;
        let (term, nodes) = &*self.guesses.lock();
        let first = nodes.first().copied();
        let silent = first.filter(|node| !system.is_present(*node));
        (*term, silent.and_then(|_| system.claimant_of(*shard)).or(first))
    }

    fn accept<'i>(
        self: &Arc<Self>,
        outbox: &mut Outbox,
        items: impl IntoIterator<Item = &'i Item>,
        replies: Awaited,
        trace: Option<&Parent>,
    ) {
        // Under the lock: whoever closes the router and finds the outbox empty knows that it stays so.
        if self.is_closed.load(Ordering::Relaxed) {
            return replies.fail(&ReplyError::ClusterDown(CLOSED.into()));
        }
        outbox.accept(items, replies, trace);
        let is_first = !self.is_timed.swap(true, Ordering::Relaxed);
        if is_first {
            self.home().spawn(watch_deadlines(Arc::downgrade(self)));
        }
        if is_first && outbox.stuck() {
            let (term, leader) = self.leader();
            outbox.route_to(term, leader);
        }
        if outbox.waiting_commands() >= ENOUGH_COMMANDS {
            self.pump(outbox);
        }
    }

    /// Sends what can be sent.
    fn pump(self: &Arc<Self>, outbox: &mut Outbox) {
        while let Some(shipment) = outbox.next_shipment() {
            match shipment.route {
                Route::Local => {
                    let Some(packer) = &*self.packer.load() else {
                        return outbox.complete(
                            shipment.sequence,
                            shipment.epoch,
                            Verdict::NotLeader,
                        );
                    };
                    let done = Done::Local {
                        router: Arc::downgrade(self),
                        sequence: shipment.sequence,
                        epoch: shipment.epoch,
                    };
                    let outbox::Shipment { batch, commands, since, traces, .. } = shipment;
                    packer.push(batch, commands, since, traces, done);
                }
                Route::Remote(leader) => self.forward(leader, shipment, outbox),
            }
        }
    }

    fn forward(self: &Arc<Self>, leader: NodeId, shipment: outbox::Shipment, outbox: &mut Outbox) {
        let mut link = self.link.lock();
        if link.as_ref().is_none_or(|l| l.epoch() != shipment.epoch) {
            *link = self.connect(leader, shipment.epoch);
        }
        let Some(link) = link.as_ref() else { return outbox.lost(shipment.epoch) };
        self.telemetry.counters.requests_forwarded.add(shipment.commands as u64);
        link.send(shipment);
    }

    fn connect(self: &Arc<Self>, leader: NodeId, epoch: u64) -> Option<Link> {
        let route = proto::node::v1::Route {
            cluster: self.context.cluster.clone(),
            shard: self.context.shard.0,
            target: leader,
            source: self.context.node,
            ..proto::node::v1::Route::default()
        };
        let channel = self.context.system.channel_to(leader)?;
        Some(Link::open(self.home(), channel, route, epoch, Arc::downgrade(self)))
    }

    /// What became of a batch, from the packer or from the leader's answer.
    fn complete(self: &Arc<Self>, sequence: u64, epoch: u64, verdict: Verdict) {
        let mut outbox = self.outbox.lock();
        outbox.complete(sequence, epoch, verdict);
        self.admission.wake();
        self.pump(&mut outbox);
    }

    /// Whether the stream to the leader shall carry a batch away, which it is about to.
    fn depart(&self, sequence: u64, epoch: u64) -> bool {
        self.outbox.lock().depart(sequence, epoch)
    }

    /// The stream to the leader broke: what it carried may have been proposed.
    fn link_lost(self: &Arc<Self>, epoch: u64) {
        let mut outbox = self.outbox.lock();
        outbox.lost(epoch);
    }

    fn reroute(self: &Arc<Self>) {
        let mut outbox = self.outbox.lock();
        let (term, leader) = self.leader();
        outbox.route_to(term, leader);
        self.pump(&mut outbox);
    }

    /// Fails the writes whose deadline has passed.
    fn expire(&self, outbox: &mut Outbox) {
        let (progress, shard) = (self.context.system.progress(), self.context.shard);
        let (now, wait, timeout) = (Instant::now(), Wait::Write(shard), self.limits.timeout);
        if outbox.has_backlog_advanced(now) {
            progress.note_leader(shard);
        }
        let unsent = if progress.has_advanced(wait, timeout) {
            outbox::shard_busy
        } else {
            outbox::no_leader
        };
        outbox.expire(now, progress.extend(wait, timeout), unsent);
        self.admission.wake();
    }

    /// Returns whether anything is left to look after.
    fn tick(self: &Arc<Self>) -> bool {
        let mut outbox = self.outbox.lock();
        self.expire(&mut outbox);
        if outbox.stuck()
            && let (_, nodes) = &mut *self.guesses.lock()
            && !nodes.is_empty()
        {
            nodes.rotate_left(1);
        }
        let (term, leader) = self.leader();
        outbox.route_to(term, leader);
        self.pump(&mut outbox);
        let is_timed = outbox.bytes() > 0;
        self.is_timed.store(is_timed, Ordering::Relaxed);
        is_timed
    }
}

/// Sends what was handed over, once all connections that are ready now have had their turn: what
/// they hand over then travels in the same batch.
async fn send_soon(router: Arc<Inner>) {
    tokio::task::yield_now().await;
    router.is_due.swap(false, Ordering::AcqRel);
    router.pump(&mut router.outbox.lock());
}

/// Follows the leader that a replica knows, until that or the router is gone.
async fn watch_leader(router: Weak<Inner>, mut status: watch::Receiver<Status>) {
    let mut last = None;
    loop {
        let leader = status.borrow_and_update().leader;
        let Some(inner) = router.upgrade() else { return };
        // Those of other shards also change in order to spread, and by the hundred for one restart.
        if leader.is_some() && leader != last && inner.context.shard == ShardId::SYSTEM {
            inner.telemetry.counters.leader_changes.add(u64::from(last.is_some()));
            last = leader;
        }
        inner.reroute();
        drop(inner);
        if status.changed().await.is_err() {
            return;
        }
    }
}

/// Ends waits that took too long, and retries what had to wait, until nothing waits.
async fn watch_deadlines(router: Weak<Inner>) {
    loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        if !router.upgrade().is_some_and(|inner| inner.tick()) {
            return;
        }
    }
}
