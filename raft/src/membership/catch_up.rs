//! When a member has caught up: it has the log, and has applied it.
//!
//! For consensus the first is enough. But the log that has grown during a long snapshot arrives in a moment and takes seconds
//! to apply, and a member that reads or leads meanwhile keeps its clients waiting for as long.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{MembershipError, Metrics, Result, check_candidate, matched};
use crate::consensus::{Consensus, Inner};
use crate::machine::StateMachine;
use crate::progress::Wait;
use crate::types::{LogId, NodeId};

/// A learner that applies no faster than the log grows gets its vote after so long: a slow voter is better than none.
const APPLYING_MAX: Duration = Duration::from_secs(30);
/// For so many leases a leader may fail to apply what a voter has applied.
const STUCK_LEASES_MAX: u32 = 3;
/// A long apply reports progress at least this often, however short the lease is.
const SAMPLED_WITHIN: Duration = Duration::from_secs(2);

impl<S: StateMachine> Consensus<S> {
    /// Whether a member takes more than a heartbeat to apply what this one has applied now.
    pub async fn applies_late(&self, id: NodeId) -> bool {
        self.0.applies_late(id).await
    }

    /// Hands over if this leader gets no further than `applied`, although its successor has: its store may be waiting for room,
    /// or for a disk. A leader that is slower than its successor but makes progress keeps leading.
    pub(crate) async fn hand_over_if_stuck(&self, applied: u64) {
        let (Some(to), mut watched) = (self.successor(), self.watch_applied()) else { return };
        let limit = (STUCK_LEASES_MAX * self.options().lease()).max(SAMPLED_WITHIN);
        if self.0.ask(to).await.is_some_and(|it| it.applied > Some(applied))
            && timeout(limit, watched.wait_for(|it| *it > applied)).await.is_err()
            && !self.progress().has_advanced(Wait::Apply(self.shard()), limit)
            && self.transfer_leader(Some(to)).await.is_ok()
        {
            let first = self.shard().first_slot();
            tracing::warn!(
                first,
                "transferred leadership because applying log entries has stalled; check this node's disk"
            );
            let stuck = Arc::clone(&self.probes().stuck);
            tokio::spawn(async move {
                let _ = watched.wait_for(|it| *it > applied).await;
                drop(stuck);
            });
        }
    }

    /// Waits until a learner has the log, as [`promote`](Self::promote) does. Unlike that, it can be given up.
    pub async fn await_log(&self, id: NodeId) -> Result<()> {
        self.0.await_log(id, false).await
    }
}

impl<S: StateMachine> Inner<S> {
    /// Waits until a member may vote: it can be given a vote and, unless forced, has caught up.
    pub(super) async fn ready_to_vote(&self, id: NodeId, force: bool) -> Result<()> {
        self.await_log(id, force).await?;
        let begun = Instant::now();
        while !force && begun.elapsed() < APPLYING_MAX && self.applies_late(id).await {
            self.await_log(id, force).await?;
        }
        Ok(())
    }

    async fn await_log(&self, id: NodeId, force: bool) -> Result<()> {
        let has_log = |metrics: &Metrics<S>| {
            check_candidate(metrics, id, force)?;
            if force { Ok(()) } else { self.check_caught_up(metrics, id) }
        };
        self.patiently(self.options().catch_up_timeout, has_log).await
    }

    async fn applies_late(&self, id: NodeId) -> bool {
        let index = *self.applied().borrow();
        if self.has_yet_to_apply(id, index).await == Some(false) {
            return false;
        }
        // A shard that rests would not tell it what is committed.
        self.stir();
        sleep(Duration::from_millis(self.options().heartbeat_ms)).await;
        // Who is there and does not tell may be too busy. Who is gone is refused by other checks.
        let is_there = || self.heard_within(&self.metrics(), self.options().lease()).contains(&id);
        self.has_yet_to_apply(id, index).await.unwrap_or_else(is_there)
    }

    /// Nothing if it does not answer.
    async fn has_yet_to_apply(&self, id: NodeId, index: u64) -> Option<bool> {
        Some(self.ask(id).await?.applied.is_some_and(|applied| applied < index))
    }

    /// Whether a member lacks so little of the log that it can soon be counted on. What it lacks
    /// must still be there: a snapshot on its way may take long, however short the log.
    pub(super) fn check_caught_up(&self, metrics: &Metrics<S>, node: NodeId) -> Result<()> {
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        let has = index(matched(metrics, node));
        if has < index(metrics.purged) {
            return Err(MembershipError::AwaitsSnapshot(node));
        }
        match metrics.last_log_index.unwrap_or(0).saturating_sub(has) {
            entries if entries > self.options().catch_up_entries => {
                Err(MembershipError::Behind { node, entries })
            }
            _ => Ok(()),
        }
    }
}
