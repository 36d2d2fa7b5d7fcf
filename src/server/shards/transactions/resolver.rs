//! Background work for transactions: finishes overdue ones, deletes their records and keeps pauses alive.
//!
//! Invariants
//! * Only the primary's answer to `Resolve` decides what happens to an intent. Timeouts decide when to ask.
//! * A record is deleted only after every participant has acknowledged `Commit`.
//! * Each overdue transaction has its own task, so an unavailable shard delays no unrelated one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use raft::{Mutant, ShardId};
use storage::{Store, View};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::Replica;
use crate::damage::contain;
use crate::shards::Shards;
use talus_replication::transaction::{Commit, Forget, Message, Position, TxnId, Verb, Vote, rows};

const PERIOD: Duration = Duration::from_millis(100);
/// The timeout of a transaction whose coordinator is unreachable or has restarted.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two tries to resolve a transaction.
const RETRY_AFTER: Duration = Duration::from_millis(300);

/// Runs for as long as the node does. `shards` returns the node's current shards.
pub async fn resolve_regularly(shards: impl Fn() -> Arc<Shards> + Send + 'static) {
    let mut resolver = Resolver::default();
    for round in 0.. {
        let current = shards();
        current.maintain_new_pauses(PERIOD).await;
        for (primary, message) in current.coordinator.finished.take() {
            let shards = Arc::clone(&current);
            // If it is lost, the records become overdue.
            tokio::spawn(async move { shards.send_message(primary, &message).await });
        }
        resolver.inspect_all(&current, round);
    }
}

/// The transactions whose records may be deleted, by primary.
#[derive(Default)]
pub(super) struct Finished(Mutex<BTreeMap<u32, Batch>>);

#[derive(Default)]
struct Batch {
    ids: Vec<TxnId>,
    /// The highest index of their commits in each shard.
    commits: BTreeMap<u32, u64>,
}

impl Finished {
    fn add(&self, primary: u32, id: TxnId, commits: &[Position]) {
        let mut batches = self.0.lock();
        let batch = batches.entry(primary).or_default();
        batch.ids.push(id);
        for commit in commits {
            let highest = batch.commits.entry(commit.shard).or_default();
            *highest = commit.index.max(*highest);
        }
    }

    fn take(&self) -> Vec<(ShardId, Message)> {
        let batches = std::mem::take(&mut *self.0.lock());
        let messages = batches.into_iter().map(|(primary, Batch { ids, commits })| {
            let after = commits.into_iter().map(|(shard, index)| Position { shard, index });
            (ShardId(primary), Message::new(Verb::Forget(Forget { ids }), after.collect()))
        });
        messages.collect()
    }
}

impl Shards {
    /// Commits a decided transaction in the `others`. If all succeed, schedules `Forget` and returns their positions.
    pub(super) async fn commit_all(
        &self,
        commit: Commit,
        decision: Position,
        others: &[u32],
    ) -> Option<Vec<Position>> {
        if Mutant::RecordForgottenEarly.is_on() {
            let forget = Message::new(Verb::Forget(Forget { ids: vec![commit.id] }), Vec::new());
            let _ = self.send_message(ShardId(decision.shard), &forget).await;
        }
        let message = Message::new(Verb::Commit(commit), vec![decision]);
        let sent =
            Vec::from_iter(others.iter().map(|it| self.send_message(ShardId(*it), &message)));
        let votes = join_all(sent).await;
        let mut commits = Vec::with_capacity(others.len());
        for (shard, vote) in others.iter().zip(votes) {
            let Ok(Vote::Done { index }) = vote else { return None };
            commits.push(Position { shard: *shard, index });
        }
        self.coordinator.finished.add(decision.shard, commit.id, &commits);
        Some(commits)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Row {
    Intent,
    Record,
}

/// A row of an unfinished transaction. Its age is measured locally, because log time stands still in an idle shard.
struct Seen {
    since: Instant,
    task: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Resolver {
    /// Followers also track ages, so that a new leader need not start over.
    open: BTreeMap<ShardId, BTreeMap<(Row, TxnId), Seen>>,
    /// The latest known incarnation of each coordinator.
    incarnations: BTreeMap<u64, u64>,
}

impl Resolver {
    fn inspect_all(&mut self, shards: &Arc<Shards>, round: usize) {
        let (node, incarnation) = shards.system.router.origin();
        self.incarnations.insert(node, incarnation);
        let mut known = std::mem::take(&mut self.open);
        let mut replicas = shards.due(round, false);
        replicas.retain(|replica| !known.contains_key(&replica.consensus.shard()));
        replicas.extend(known.keys().filter_map(|shard| shards.replica(*shard)));
        for replica in replicas.iter().filter(|it| it.current.load().has_transactions()) {
            let shard = replica.consensus.shard();
            let mut earlier = known.remove(&shard).unwrap_or_default();
            for (row, id) in read(&replica.current.load(), list).unwrap_or_default() {
                let new = || Seen { since: Instant::now(), task: None };
                let mut seen = earlier.remove(&(row, id)).unwrap_or_else(new);
                if seen.since.elapsed() >= self.timeout_of(shards, id)
                    && replica.leads()
                    && seen.task.as_ref().is_none_or(JoinHandle::is_finished)
                {
                    seen.task = start(shards, replica, row, id);
                }
                self.open.entry(shard).or_default().insert((row, id), seen);
            }
        }
    }

    fn timeout_of(&mut self, shards: &Shards, id: TxnId) -> Duration {
        let latest = self.incarnations.entry(id.node).or_default();
        *latest = id.incarnation.max(*latest);
        let is_alive = id.incarnation == *latest && shards.system.consensus.is_present(id.node);
        let timeout = shards.live.now().shards.transaction_timeout_ms.duration();
        if is_alive { timeout } else { timeout.min(ORPHAN_TIMEOUT) }
    }
}

fn read<T>(store: &Store, look: impl FnOnce(&View<'_>) -> storage::Result<T>) -> Option<T> {
    let found = look(&store.view(0, 0));
    found.inspect_err(|fault| contain(store, fault)).ok()
}

/// Lists the rows by name, since an intent may be large.
fn list(view: &View<'_>) -> storage::Result<Vec<(Row, TxnId)>> {
    let mut found = Vec::new();
    for (row, prefix) in [(Row::Intent, rows::INTENTS), (Row::Record, rows::RECORDS)] {
        view.for_each_system(prefix, |name, _| {
            found.extend(name.last_chunk::<24>().map(|id| (row, TxnId::from_bytes(*id))));
            ControlFlow::Continue(())
        })?;
    }
    Ok(found)
}

/// The transactions that have intents in a replica.
pub(super) fn intents_in(replica: &Replica) -> BTreeSet<TxnId> {
    let found = read(&replica.current.load(), list).unwrap_or_default();
    found.into_iter().filter(|(row, _)| *row == Row::Intent).map(|(_, id)| id).collect()
}

/// Starts to resolve an overdue row, if it still exists.
fn start(shards: &Arc<Shards>, replica: &Replica, row: Row, id: TxnId) -> Option<JoinHandle<()>> {
    let (shards, shard, store) =
        (Arc::clone(shards), replica.consensus.shard(), replica.current.load_full());
    Some(match row {
        Row::Intent if Mutant::IntentsNeverResolved.is_on() => return None,
        Row::Intent => {
            let primary = read(&store, |view| rows::intent(view, id))??.primary;
            tokio::spawn(async move {
                let is_resolved = resolve_intent(&shards, shard, primary, id).await;
                end_try(&shards, is_resolved).await;
            })
        }
        Row::Record => {
            let record = read(&store, |view| rows::record(view, id))??;
            let commit = Commit { id, parts: record.parts };
            let decision = Position { shard: shard.0, index: record.index };
            tokio::spawn(async move {
                let commits = shards.commit_all(commit, decision, &record.others).await;
                end_try(&shards, commits.is_some()).await;
            })
        }
    })
}

async fn end_try(shards: &Shards, is_resolved: bool) {
    shards.observers.telemetry.counters.cross_shard_resolutions.add(u64::from(is_resolved));
    sleep(RETRY_AFTER).await;
}

/// Asks the primary for the outcome, and applies it in `shard`. Returns whether both have answered.
async fn resolve_intent(shards: &Shards, shard: ShardId, primary: u32, id: TxnId) -> bool {
    let question = Message::new(Verb::Resolve(id), Vec::new());
    let outcome = match Mutant::UnlockOnTimeout.is_on() {
        true => Ok(Vote::Aborted),
        false => shards.send_message(ShardId(primary), &question).await,
    };
    let message = match outcome {
        Ok(Vote::Committed { index, parts }) => Message::new(
            Verb::Commit(Commit { id, parts }),
            vec![Position { shard: primary, index }],
        ),
        Ok(Vote::Aborted) => Message::new(Verb::Abort(id), Vec::new()),
        _ => return false,
    };
    matches!(shards.send_message(shard, &message).await, Ok(Vote::Done { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forget_depends_on_the_latest_commit_in_each_shard() {
        let id = |counter| TxnId { node: 1, incarnation: 1, counter };
        let at = |shard, index| Position { shard, index };
        let forget = |ids, after| Message::new(Verb::Forget(Forget { ids }), after);
        let finished = Finished::default();
        finished.add(1, id(1), &[at(2, 9), at(3, 4)]);
        finished.add(2, id(2), &[at(3, 7)]);
        finished.add(1, id(3), &[at(2, 8), at(3, 5)]);
        let expected = [
            (ShardId(1), forget(vec![id(1), id(3)], vec![at(2, 9), at(3, 5)])),
            (ShardId(2), forget(vec![id(2)], vec![at(3, 7)])),
        ];
        assert_eq!(finished.take(), expected);
        assert!(finished.take().is_empty());
    }
}
