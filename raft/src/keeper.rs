//! What a shard does by itself: snapshots and purges by bytes, local reads for a leader that is
//! alone, a successor for one that applies nothing, new addresses, and the end of membership changes that were left half done.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use openraft::{LinearizerOption, RaftState, ServerState};
use tokio::time::sleep;

use crate::beside::blocking;
use crate::consensus::{Consensus, Inner};
use crate::machine::StateMachine;
use crate::observe::{Growth, LocalReads, sole_voter};
use crate::probe::Room;
use crate::snapshot::Snapshots;
use crate::status::Roles;
use crate::types::{LogId, NodeId, ShardId, Types};
use crate::worker::OnFault;

/// How often housekeeping looks around.
const PERIOD: Duration = Duration::from_millis(500);

/// When a node that started is expected to stay.
const SETTLED: Duration = Duration::from_secs(60);

/// A member that lags by so many times the log that is kept gets a snapshot instead.
const LAG_MAX: u64 = 4;
/// A replica that moves may lag by so many times that.
const MOVE_LAG_MAX: u64 = 16;
/// About the size of an entry with one short command.
const SMALL_ENTRY_BYTES: u64 = 128;

/// While room is short the log is one part of so many of its usual length, and so fits into the reserve.
const SHORT_LOG_PART: u64 = 8;

/// How often it looks whether the snapshot is stale.
const RENEWAL: Duration = Duration::from_secs(30);

impl<S: StateMachine> Consensus<S> {
    /// Changes [`crate::Options::log_bytes_kept`].
    pub fn keep_log_bytes(&self, bytes: u64) {
        self.inner().growth.kept.store(bytes, Ordering::Relaxed);
    }

    /// Changes [`crate::Options::move_bytes_per_second`], for all shards of this node.
    pub fn limit_moves(&self, bytes_per_second: u64) {
        self.options().move_bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Has it make do with one part in so many of that, and of [`crate::Options::snapshot_log_bytes`].
    pub fn share_log_among(&self, shards: usize) {
        self.inner().growth.sharers.store(shards as u64, Ordering::Relaxed);
    }

    /// Spares a shard that has split from `parent` the reading of all its files for its first snapshot.
    pub fn inherit_checksums(&self, parent: &Self) {
        self.0.snapshots.inherit(&parent.0.snapshots);
    }

    /// Has a snapshot taken if the last one is much larger than the files of the state are now: new members would be sent all of it.
    pub fn fit_snapshot_to(&self, file_bytes: u64) {
        if self.0.snapshots.is_larger_than(file_bytes) {
            let raft = self.raft().clone();
            self.0.handle().spawn(async move { raft.trigger().snapshot().await });
        }
    }
}

/// Starts its tasks on the current runtime. They end with the shard.
pub(crate) fn start<S: StateMachine>(inner: &Arc<Inner<S>>, on_fault: OnFault) {
    tokio::spawn(house(Arc::downgrade(inner), Arc::clone(&inner.growth)));
    if inner.shard() == ShardId::SYSTEM {
        tokio::spawn(crate::probe::run(Arc::downgrade(inner)));
        tokio::spawn(log_addresses(Arc::downgrade(inner)));
        crate::greeting::start(inner);
    }
    tokio::spawn(renew(Arc::downgrade(inner), Arc::clone(&inner.snapshots)));
    tokio::spawn(discard_transfers(Arc::downgrade(inner)));
    tokio::spawn(local_reads(Arc::downgrade(inner), on_fault));
}

async fn house<S: StateMachine>(inner: Weak<Inner<S>>, growth: Arc<Growth>) {
    let (mut bytes, mut since) = (0, Instant::now());
    // How much log was found at the start is not known; a snapshot soon makes it not matter.
    let mut interval = SETTLED;
    let (mut pause, mut _hoarder, mut behind) = (PERIOD, None, None);
    loop {
        sleep(pause).await;
        let Some(inner) = inner.upgrade() else { return };
        pause = inner.period(PERIOD);
        let metrics = inner.metrics();
        if metrics.running_state.is_err() {
            return;
        }
        let options = inner.options();
        let part = if inner.sender().probes.room() == Room::Enough { 1 } else { SHORT_LOG_PART };
        let sharers = growth.sharers.load(Ordering::Relaxed).max(1);
        let grown = growth.total() - bytes;
        let beyond = metrics.last_applied > metrics.snapshot;
        let due = grown >= options.snapshot_log_bytes / part / sharers
            || (beyond && since.elapsed() >= interval.min(options.snapshot_interval));
        if due {
            inner.want_snapshot();
            (bytes, since, interval) = (growth.total(), Instant::now(), Duration::MAX);
        }
        inner.take_wanted_snapshot().await;
        if inner.snapshots.current().is_none() && metrics.snapshot.is_some() {
            // It was only promised, perhaps for all that is applied.
            let _ = inner.raft().trigger().snapshot().await;
        }
        let purged = metrics.purged.map_or(0, |id| id.index);
        growth.forget(purged);
        // Only what a snapshot holds may go.
        let covered = metrics.snapshot.map(|id| id.index);
        let kept = growth.kept.load(Ordering::Relaxed) / part;
        let (before, most) =
            (|bytes| covered.min(growth.index_before(bytes)), LAG_MAX.saturating_mul(kept));
        // One shard may keep as much for a laggard as the node may. Several that keep more than their parts share that.
        let hoarders = &inner.sender().probes.hoarders;
        _hoarder = (before(most / sharers) > Some(purged)).then(|| Arc::clone(hoarders));
        let share = most / (Arc::strong_count(hoarders) as u64 - 1).max(1);
        let given_up = before(log_bytes_for_laggards(&inner, share));
        let unneeded = before(kept / sharers).min(Some(growth.last_unpinned()));
        if let Some(index) = unneeded.max(given_up).filter(|index| *index > purged) {
            let _ = inner.raft().trigger().purge_log(index).await;
        }
        // Only now: who is given up makes way for a purge that is due already.
        growth.give_up(given_up.unwrap_or(0));
        let joint = metrics.membership_config.membership().get_joint_config().len() > 1;
        if joint
            && metrics.state.is_leader()
            && let Ok(_free) = inner.changes.try_lock()
            // Boxed, or each shard would hold room for it all the time.
            && let Err(error) = Box::pin(inner.settle()).await
        {
            tracing::info!(%error, "cannot complete a pending membership change yet");
        }
        behind = look_at_applying(Consensus(inner), behind).await;
    }
}

/// Returns what a leader has applied, if more is committed. Where that was the same `before`, it may be stuck.
async fn look_at_applying<S: StateMachine>(
    consensus: Consensus<S>,
    before: Option<u64>,
) -> Option<u64> {
    let applied = consensus.applied();
    let behind = consensus.glance(|it| it.is_leader() && it.committed > applied).then_some(applied);
    if behind.is_some() && behind == before {
        Box::pin(consensus.hand_over_if_stuck(applied)).await;
    }
    behind
}

/// How much log is kept for laggards. In a move that is more than `usual`, up to what another snapshot would cost: else a
/// large shard that is written to would send one after the other.
fn log_bytes_for_laggards<S: StateMachine>(inner: &Inner<S>, usual: u64) -> u64 {
    let has_room = inner.sender().probes.room() == Room::Enough;
    let bytes = inner.snapshots.bytes().clamp(usual, usual.saturating_mul(MOVE_LAG_MAX));
    let status = inner.status.borrow();
    let moves =
        inner.shard() != ShardId::SYSTEM && status.is_leader() && !status.learners.is_empty();
    // The place of each entry is in memory.
    let has_memory = status.last_log.saturating_sub(status.purged) <= usual / SMALL_ENTRY_BYTES;
    if moves && has_room && has_memory { bytes } else { usual }
}

async fn log_addresses<S: StateMachine>(inner: Weak<Inner<S>>) {
    loop {
        sleep(PERIOD).await;
        let Some(inner) = inner.upgrade() else { return };
        // Whoever leads tries again.
        let _ = inner.log_addresses().await;
    }
}

/// Has a snapshot taken when the last one holds much garbage, or any while room is short; also of the same state.
async fn renew<S: StateMachine>(inner: Weak<Inner<S>>, snapshots: Arc<Snapshots>) {
    let (mut looked, mut pause) = (Instant::now(), PERIOD);
    loop {
        sleep(pause).await;
        let Some(inner) = inner.upgrade() else { return };
        pause = inner.period(PERIOD);
        let is_short = inner.sender().probes.room() != Room::Enough;
        if !is_short && looked.elapsed() < RENEWAL {
            continue;
        }
        looked = Instant::now();
        let snapshots = Arc::clone(&snapshots);
        let is_due =
            move || if is_short { snapshots.holds_garbage() } else { snapshots.is_stale() };
        // What cannot be told now is asked again.
        if blocking(is_due).await.unwrap_or(false) {
            let _ = inner.raft().trigger().snapshot().await;
        }
    }
}

/// A transfer that broke off may never go on: the next leader has a longer log. What is found at a start is kept until more
/// is applied than the log had then.
async fn discard_transfers<S: StateMachine>(inner: Weak<Inner<S>>) {
    // The first metrics are empty.
    sleep(PERIOD).await;
    let mut had = inner.upgrade().and_then(|it| it.metrics().last_log_index).unwrap_or(0);
    loop {
        sleep(RENEWAL).await;
        let Some(consensus) = inner.upgrade().map(Consensus) else { return };
        let (receiver, applied) = (consensus.receiver(), consensus.applied());
        if applied > had && blocking(move || receiver.discard_up_to(applied)).await.is_ok() {
            had = applied;
        }
    }
}

/// Allows local reads when this node leads alone and has applied what came before.
async fn local_reads<S: StateMachine>(inner: Weak<Inner<S>>, on_fault: OnFault) {
    let Some(strong) = inner.upgrade() else { return };
    let mut roles = Roles::of(strong.raft());
    drop(strong);
    loop {
        let Some(strong) = inner.upgrade() else { return };
        // Whether it may rest under another leader, or as one, is yet to be seen.
        strong.set_resting(false);
        if roles.leads() {
            allow_if_alone(&strong).await;
        }
        drop(strong);
        if !roles.changed().await {
            break;
        }
    }
    // Consensus has ended; if nobody asked it to, the node must not go on without it.
    let Some(inner) = inner.upgrade() else { return };
    inner.local().forbid();
    match inner.metrics().running_state {
        // If it waits for room, it ends only by an error, when its log is closed.
        Err(_) if inner.is_stopping.load(Ordering::Acquire) => {}
        // That includes "stopped", which openraft reports when its task that applies has died.
        Err(fatal) => on_fault(&format!("consensus failed: {fatal}")),
        // Whoever comes to an end says so before.
        Ok(()) => on_fault("consensus panicked"),
    }
}

async fn allow_if_alone<S: StateMachine>(inner: &Inner<S>) {
    let node = inner.node();
    let metrics = inner.metrics();
    if !sole_voter(metrics.membership_config.membership(), node) || inner.local().get() {
        return;
    }
    // Of the only voter this asks nobody; it says which entry must be applied first.
    let option = LinearizerOption::new(Some(Duration::ZERO), true);
    let Ok(linearizer) = inner.raft().get_read_linearizer(option).await else { return };
    let read: LogId = *linearizer.read_log_id().log_id();
    let mut applied = inner.applied().clone();
    if applied.wait_for(|applied| *applied >= read.index).await.is_err() {
        return;
    }
    let local = Arc::clone(inner.local());
    // Decided inside the task of consensus, so that nothing can change between look and leap.
    let decide = move |state: &RaftState<Types<S>>| decide(state, node, read, &local);
    let _ = inner.raft().with_raft_state(decide).await;
}

fn decide<S: StateMachine>(
    state: &RaftState<Types<S>>,
    node: NodeId,
    read: LogId,
    local: &LocalReads,
) {
    let vote = state.vote_ref();
    let leads = state.server_state == ServerState::Leader
        && vote.committed
        && vote.leader_id == read.leader_id
        && vote.leader_id.node_id == node;
    let members = &state.membership_state;
    if leads
        && sole_voter(members.effective().membership(), node)
        && sole_voter(members.committed().membership(), node)
    {
        local.allow();
    }
}
