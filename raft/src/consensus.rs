//! One shard on this node: its log, its state machine and their place in the cluster.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, InitializeError, RaftError};
use openraft::metrics::RaftMetrics;
use openraft::storage::RaftLogStorage;
use parking_lot::Mutex;
use proto::node::v1::Route;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::unconstrained;

use crate::adapter::Adapter;
use crate::error::{OpenError, SnapshotError, WriteError};
use crate::keeper;
use crate::log::{ShardLog, ShardLogReader};
use crate::machine::StateMachine;
use crate::network::{Network, Sender};
use crate::observe::{Growth, LocalReads, Observed};
use crate::options::{FOUNDER_MAX, Options};
use crate::peers::Peers;
use crate::probe::Probes;
use crate::read::{Barrier, Rounds};
use crate::recency::Recency;
use crate::record::Applied;
use crate::rest::Rest;
use crate::resume;
use crate::setup::{DataSetup, Setup};
use crate::snapshot::receive::Receiver;
use crate::snapshot::{SnapshotDir, Snapshots};
use crate::stage::{OnStage, Proposed, Stage};
use crate::status::{self, Status};
use crate::tasks::{Task, Tasks};
use crate::types::{ClusterId, Command, Node, NodeId, Responder, ShardId, SnapshotMeta, Types};
use crate::worker::{Applier, Flushed, OnFault, Worker};

/// A log store as consensus needs it: openraft's, and how far it is on disk.
pub trait LogStore<S: StateMachine>: RaftLogStorage<Types<S>, LogReader = ShardLogReader> {
    /// What waits until entries of this shard are durable.
    fn flushed(&self) -> Arc<dyn Flushed>;
    /// Whether an append may hold up its caller until it is on disk; see
    /// [`ShardLog::write_in_place`].
    fn write_in_place(&mut self, allowed: bool);
}

impl<S: StateMachine> LogStore<S> for ShardLog {
    fn flushed(&self) -> Arc<dyn Flushed> {
        Arc::new(self.flushed())
    }

    fn write_in_place(&mut self, allowed: bool) {
        self.write_in_place(allowed);
    }
}

/// A handle to one shard; clones share it.
pub struct Consensus<S: StateMachine>(pub(crate) Arc<Inner<S>>);

impl<S: StateMachine> Clone for Consensus<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

pub(crate) struct Inner<S: StateMachine> {
    raft: Raft<Types<S>, Adapter<S>>,
    sender: Sender,
    peers: Peers,
    options: Arc<Options>,
    applied: watch::Receiver<u64>,
    pub status: watch::Receiver<Status>,
    local: Arc<LocalReads>,
    barrier: Barrier,
    pub snapshots: Arc<Snapshots>,
    receiver: Arc<Receiver>,
    /// Whether consensus was asked to end.
    pub is_stopping: AtomicBool,
    /// Held by the one change of membership that runs.
    pub(crate) changes: tokio::sync::Mutex<()>,
    /// The index that a snapshot shall hold.
    wanted: AtomicU64,
    pub growth: Arc<Growth>,
    worker: Mutex<Option<oneshot::Receiver<()>>>,
    pub opened: Instant,
    /// Milliseconds after `opened` of the last message from a leader, plus one.
    heard_ms: AtomicU64,
    on_stage: OnStage,
    on_fault: OnFault,
    pub rest: Rest,
    pub log: Arc<dyn Flushed>,
    tasks: Tasks,
}

impl<S: StateMachine> Inner<S> {
    pub fn raft(&self) -> &Raft<Types<S>, Adapter<S>> {
        &self.raft
    }

    pub fn metrics(&self) -> RaftMetrics<Types<S>> {
        self.raft.metrics().borrow_watched().clone()
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    pub fn node(&self) -> NodeId {
        self.sender.node
    }

    pub fn shard(&self) -> ShardId {
        self.sender.shard
    }

    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    pub fn sender(&self) -> &Sender {
        &self.sender
    }

    pub fn handle(&self) -> &Handle {
        self.peers.handle()
    }

    pub fn local(&self) -> &Arc<LocalReads> {
        &self.local
    }

    pub fn applied(&self) -> &watch::Receiver<u64> {
        &self.applied
    }

    /// Asks for a snapshot of everything that is applied now.
    pub fn want_snapshot(&self) {
        self.wanted.fetch_max(*self.applied.borrow(), Ordering::Relaxed);
    }

    /// Has a snapshot taken if the newest one does not hold what it shall. To be repeated until
    /// it does: while one is being taken, openraft ignores that another is asked for.
    pub async fn take_wanted_snapshot(&self) {
        let held = self.metrics().snapshot.map_or(0, |id| id.index);
        if held < self.wanted.load(Ordering::Relaxed) {
            // Consensus that has stopped takes none.
            let _ = self.raft.trigger().snapshot().await;
        }
    }
}

impl<S: StateMachine> Consensus<S> {
    /// Opens a shard and takes part in its consensus, on the runtime of its peers. What was
    /// committed before is applied again meanwhile; see [`wait_recovered`](Self::wait_recovered).
    pub async fn open<L: LogStore<S>>(setup: Setup<S, L>) -> Result<Self, OpenError> {
        let probes = Probes::new(setup.addresses.clone(), Arc::clone(&setup.clock));
        Self::open_with(setup, Arc::new(probes), None).await
    }

    /// The same for a shard with data, beside this one.
    pub async fn open_beside<L: LogStore<S>>(
        &self,
        own: DataSetup<S, L>,
    ) -> Result<Self, OpenError> {
        let (DataSetup { shard, member, dir, machine, log }, system) = (own, &self.0);
        let setup = Setup {
            cluster: self.cluster(),
            shard,
            node: member,
            addresses: self.own_addresses().clone(),
            clock: self.probes().clock(),
            speakers: system.sender.speakers.clone(),
            dir,
            machine,
            log,
            peers: system.peers.clone(),
            options: system.options.with_data(),
            on_fault: Arc::clone(&system.on_fault),
            on_stage: Arc::clone(&system.on_stage),
        };
        Self::open_with(setup, Arc::clone(self.probes()), Some(Arc::clone(&system.local))).await
    }

    async fn open_with<L: LogStore<S>>(
        setup: Setup<S, L>,
        probes: Arc<Probes>,
        system: Option<Arc<LocalReads>>,
    ) -> Result<Self, OpenError> {
        let handle = setup.peers.handle().clone();
        let opened = handle.spawn(Self::open_here(setup, probes, system)).await;
        opened.unwrap_or_else(|error| Err(OpenError::Refused(error.to_string())))
    }

    async fn open_here<L: LogStore<S>>(
        setup: Setup<S, L>,
        probes: Arc<Probes>,
        system: Option<Arc<LocalReads>>,
    ) -> Result<Self, OpenError> {
        let Setup { cluster, shard, node, speakers, .. } = setup;
        let Setup { dir, mut machine, mut log, peers, options, on_fault, on_stage, .. } = setup;
        let is_system = shard == ShardId::SYSTEM;
        let recency = Arc::new(Recency::new(options.election_min_ms));
        let sender = Sender { cluster, shard, node, speakers, probes, recency };
        let io = |source| OpenError::Io { shard, source };
        let (config, options) = (Arc::new(options.config(shard)?), Arc::new(options));
        let snapshots = Arc::new(open_snapshots(dir).await.map_err(io)?);
        resume::close_gap(&mut log, &mut machine, &snapshots).await.map_err(io)?;
        let promised = if is_system { None } else { promise_snapshot(&mut machine).map_err(io)? };
        let ((applied, watermark), tasks) = (watch::channel(0), Tasks::default());
        let (flushed, reader) = (log.flushed(), log.get_log_reader().await);
        let applier = Applier {
            machine,
            log: Arc::clone(&flushed),
            applied,
            on_stage: Arc::clone(&on_stage),
            took: Duration::ZERO,
            tasks: tasks.clone(),
            progress: (sender.probes.progress.clone(), shard),
        };
        let fault = applier.machine.fault_handler(Arc::clone(&on_fault));
        let (worker, ended) = Worker::start(applier, options.apply_chunks_max, Arc::clone(&fault));
        let local = Arc::new(LocalReads::new(node));
        let growth = Arc::new(Growth::new(options.log_bytes_kept));
        let observed = Observed {
            log,
            local: Arc::clone(&local),
            system,
            recency: Arc::clone(&sender.recency),
            growth: Arc::clone(&growth),
            on_stage: Arc::clone(&on_stage),
        };
        let network = network(&sender, &peers, &options, &growth, &on_stage);
        let (reads, kept, stage) = (Arc::clone(&local), snapshots.clone(), on_stage.clone());
        let mut adapter = Adapter::new(worker, reader, reads, kept, &options, stage, tasks.clone());
        adapter.promised = promised;
        let raft = Raft::new(node, config, network, observed, adapter).await;
        let raft = raft.map_err(|fatal| OpenError::Refused(fatal.to_string()))?;
        let barrier = barrier(&raft, watermark.clone(), &options, &sender, &peers);
        let rest = Rest::awake(&sender.probes);
        let probes = is_system.then(|| Arc::clone(&sender.probes));
        let inner = Arc::new(Inner {
            status: status::follow(raft.clone(), watermark.clone(), probes),
            raft,
            sender,
            peers,
            options,
            applied: watermark,
            local,
            barrier,
            receiver: Arc::new(Receiver::new(Arc::clone(&snapshots))),
            snapshots,
            is_stopping: AtomicBool::new(false),
            changes: tokio::sync::Mutex::new(()),
            wanted: AtomicU64::new(0),
            growth,
            worker: Mutex::new(Some(ended)),
            opened: Instant::now(),
            heard_ms: AtomicU64::new(0),
            on_stage,
            on_fault,
            rest,
            log: flushed,
            tasks,
        });
        keeper::start(&inner, fault);
        Ok(Self(inner))
    }

    /// Founds the shard with its first members, all of them voters, with ids from 1 to
    /// [`FOUNDER_MAX`]. Once in the life of a shard, on one node.
    pub async fn initialize(&self, members: BTreeMap<NodeId, Node>) -> Result<(), OpenError> {
        if !members.keys().all(|id| (1..=FOUNDER_MAX).contains(id)) {
            return Err(OpenError::Refused(format!(
                "bootstrap nodes must have IDs from 1 to {FOUNDER_MAX}"
            )));
        }
        match self.0.raft.initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Err(OpenError::Founded),
            Err(error) => Err(OpenError::Refused(error.to_string())),
        }
    }

    /// Waits until what was committed before the last stop is applied again, as far as the
    /// cluster vouches for it. Needs a leader.
    pub async fn wait_recovered(&self, limit: Duration) -> Result<(), OpenError> {
        let late = || OpenError::Timeout(limit);
        let (raft, mut applied) = (self.0.raft.clone(), self.0.applied.clone());
        let recovered = self.0.handle().spawn(async move {
            let metrics = raft.wait_for_recovery(Some(limit)).await.ok()?;
            let index = metrics.cluster_committed.map_or(0, |id| id.index);
            let reached = applied.wait_for(|applied| *applied >= index);
            tokio::time::timeout(limit, reached).await.ok()?.ok().map(|_| ())
        });
        recovered.await.ok().flatten().ok_or_else(late)
    }

    /// Replicates a command and applies it. Commands are proposed in the order of the calls, not
    /// of the awaits: the call itself submits. Bounding what is in flight is up to the caller.
    pub fn write(
        &self,
        command: Bytes,
    ) -> impl Future<Output = Result<S::Reply, WriteError>> + Send + 'static + use<S> {
        let written = self.write_timed(command);
        async move { written.await.map(|(reply, _)| reply) }
    }

    /// The same, and the time from its being committed until it was applied.
    pub fn write_timed(
        &self,
        command: Bytes,
    ) -> impl Future<Output = Result<(S::Reply, Range<Instant>), WriteError>> + Send + 'static + use<S>
    {
        let too_large = command.len() > self.0.options.command_bytes_max;
        let submitted = (!too_large).then(|| self.submit(command));
        let on_stage = Arc::clone(&self.0.on_stage);
        async move {
            let (mut submission, answer) = submitted.ok_or(WriteError::TooLarge)?;
            submission.finish().await?;
            match answer.await {
                Ok((Ok(response), applying)) => {
                    on_stage(Stage::Reply, applying.end.elapsed());
                    Ok((response.data, applying))
                }
                Ok((Err(ClientWriteError::ForwardToLeader(forward)), _)) => {
                    Err(WriteError::NotLeader { leader: forward.leader_id })
                }
                // Everything else comes after the entry was in a log.
                Ok((Err(_), _)) | Err(_) => Err(WriteError::Unknown),
            }
        }
    }

    fn submit(&self, command: Bytes) -> (Submission<S>, Answer<S>) {
        let (reply, answer) = oneshot::channel();
        let raft = self.0.raft.clone();
        let command = Command { bytes: command, proposed: Proposed::now() };
        // Without the runtime's budget, which could make a call yield and another overtake it.
        let send = unconstrained(async move {
            raft.client_write_ff(command, Some(Responder::new(reply))).await
        });
        let mut send: Sending<S> = Box::pin(send);
        // The queue is first come, first served, also for whoever has to wait for room.
        let submission = match send.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(sent) => Submission::Done(sent.is_ok()),
            Poll::Pending => Submission::Waiting(send),
        };
        (submission, answer)
    }

    /// Whether what this node has applied is all there is to read: it leads and is the only voter.
    pub fn reads_are_local(&self) -> bool {
        self.0.local.get()
    }

    /// Last index that the state machine has applied.
    pub fn applied(&self) -> u64 {
        *self.0.applied.borrow()
    }

    /// Follows the index that the state machine has applied.
    pub fn watch_applied(&self) -> watch::Receiver<u64> {
        self.0.applied.clone()
    }

    /// What this node knows now.
    pub fn status(&self) -> Status {
        status::current(&self.0.raft, &self.0.applied)
    }

    /// Follows the status: changes of leader and membership at once, the rest with some delay.
    pub fn watch(&self) -> watch::Receiver<Status> {
        self.0.status.clone()
    }

    /// Looks at the status that is followed, which costs next to nothing.
    pub fn glance<T>(&self, look: impl FnOnce(&Status) -> T) -> T {
        look(&self.0.status.borrow())
    }

    /// Time since a leader was last heard of; `None` if never.
    pub fn leader_silence(&self) -> Option<Duration> {
        let heard = self.0.heard_ms.load(Ordering::Relaxed).checked_sub(1)?;
        Some(self.0.opened.elapsed().saturating_sub(Duration::from_millis(heard)))
    }

    /// Waits until a snapshot holds everything that is applied now, and returns its index. One
    /// that is asked for comes, even if `limit` is over or nobody waits any more.
    pub async fn snapshot(&self, limit: Duration) -> Result<u64, SnapshotError> {
        let index = self.applied();
        self.0.wanted.fetch_max(index, Ordering::Relaxed);
        tokio::time::timeout(limit, self.await_snapshot(index))
            .await
            .unwrap_or(Err(SnapshotError::Late { index, limit }))
    }

    /// Has the entries up to `index` removed from this node's log, as far as a snapshot holds them.
    pub async fn purge(&self, index: u64) {
        // Consensus that has stopped says so elsewhere.
        let _ = self.0.raft().trigger().purge_log(index.min(self.status().snapshot)).await;
    }

    async fn await_snapshot(&self, index: u64) -> Result<u64, SnapshotError> {
        const PAUSE: Duration = Duration::from_millis(10);
        self.0.take_wanted_snapshot().await;
        loop {
            let status = self.status();
            if status.snapshot >= index {
                return Ok(status.snapshot);
            }
            if let Some(fault) = status.fault {
                return Err(SnapshotError::Stopped(fault));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// What this shard is busy with besides consensus, and for how long.
    pub fn tasks(&self) -> Vec<(&'static str, Duration)> {
        self.0.tasks.running()
    }

    pub(crate) fn begin(&self, task: &'static str) -> Task {
        self.0.tasks.begin(task)
    }

    /// Which shard this is.
    pub fn shard(&self) -> ShardId {
        self.0.shard()
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.0.node()
    }

    /// The cluster this shard belongs to.
    pub fn cluster(&self) -> ClusterId {
        self.0.sender.cluster
    }

    /// From now on it is no fault if consensus ends, as it does when its log is closed.
    pub fn expect_end(&self) {
        self.0.is_stopping.store(true, Ordering::Release);
    }

    /// Ends consensus and waits until the state machine is closed. Leadership should have been
    /// handed over before.
    pub async fn shutdown(&self) {
        self.expect_end();
        self.probes().leads.lock().remove(&self.shard());
        let _ = self.0.raft.shutdown().await;
        self.0.snapshots.close();
        let worker = self.0.worker.lock().take();
        if let Some(ended) = worker {
            let _ = ended.await;
        }
    }

    pub(crate) fn inner(&self) -> Arc<Inner<S>> {
        Arc::clone(&self.0)
    }

    pub(crate) fn raft(&self) -> &Raft<Types<S>, Adapter<S>> {
        &self.0.raft
    }

    pub(crate) fn options(&self) -> &Options {
        &self.0.options
    }

    pub(crate) fn barrier(&self) -> &Barrier {
        &self.0.barrier
    }

    pub(crate) fn log(&self) -> &Arc<dyn Flushed> {
        &self.0.log
    }

    pub(crate) fn receiver(&self) -> Arc<Receiver> {
        Arc::clone(&self.0.receiver)
    }

    pub(crate) fn on_stage(&self, stage: Stage, took: Duration) {
        (self.0.on_stage)(stage, took);
    }

    pub(crate) fn heard_from_leader(&self) {
        let now = self.0.opened.elapsed().as_millis() as u64;
        self.0.heard_ms.store(now + 1, Ordering::Relaxed);
    }

    /// Whether a message is meant for this shard on this node of this cluster, which takes part, and from and for the
    /// processes that have greeted each other.
    pub(crate) fn check_route(&self, route: &Route) -> Result<(), String> {
        self.0.sender.expects(route)?;
        self.probes().check_taking_part().map_err(|why| why.to_string())?;
        self.0.sender.speakers.check(route)
    }

    pub(crate) fn sender(&self) -> &Sender {
        &self.0.sender
    }
}

async fn open_snapshots(dir: PathBuf) -> io::Result<Snapshots> {
    let open = move || std::fs::create_dir_all(&dir).and_then(|()| Snapshots::open(&dir));
    crate::beside::blocking(open).await
}

/// What stands for a snapshot of the state that is found at the start, if that is not empty.
fn promise_snapshot(machine: &mut impl StateMachine) -> io::Result<Option<SnapshotDir>> {
    let applied = machine.applied()?.as_ref().map(Applied::decode).transpose()?;
    let meta =
        |it: Applied| SnapshotMeta { last_log_id: Some(it.last), last_membership: it.membership };
    Ok(applied.map(meta).map(SnapshotDir::promised))
}

/// The way to the other members.
fn network(
    sender: &Sender,
    peers: &Peers,
    options: &Arc<Options>,
    growth: &Arc<Growth>,
    on_stage: &OnStage,
) -> Network {
    Network {
        sender: sender.clone(),
        peers: peers.clone(),
        options: Arc::clone(options),
        growth: Arc::clone(growth),
        on_stage: Arc::clone(on_stage),
    }
}

/// Starts the rounds that reads wait for.
fn barrier<S: StateMachine>(
    raft: &Raft<Types<S>, Adapter<S>>,
    applied: watch::Receiver<u64>,
    options: &Arc<Options>,
    sender: &Sender,
    peers: &Peers,
) -> Barrier {
    let (raft, options) = (raft.clone(), Arc::clone(options));
    Rounds { raft, applied, sender: sender.clone(), peers: peers.clone(), options }.start()
}

type Answer<S> = oneshot::Receiver<(openraft::raft::ClientWriteResult<Types<S>>, Range<Instant>)>;
type Sending<S> = Pin<Box<dyn Future<Output = Result<(), Fatal<Types<S>>>> + Send>>;

/// A command on its way into the queue of consensus.
enum Submission<S: StateMachine> {
    Done(bool),
    Waiting(Sending<S>),
}

impl<S: StateMachine> Submission<S> {
    async fn finish(&mut self) -> Result<(), WriteError> {
        let sent = match self {
            Self::Done(sent) => *sent,
            Self::Waiting(send) => send.await.is_ok(),
        };
        if sent { Ok(()) } else { Err(WriteError::Stopped) }
    }
}
