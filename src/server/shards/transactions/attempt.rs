//! One attempt of a transaction: its rounds of `Prepare`, and what the votes mean.
//!
//! Invariants
//! * An attempt uses one routing table. A shard whose range differs from it refuses the attempt.
//! * A round is resent only after a vote that refused it. After a failed or cancelled round, the attempt can only abort.
//! * An attempt that holds locks waits only for younger transactions.

mod commit;
mod overruns;
mod participant;
mod previews;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use proto::log::v1::Item;
use raft::{Mutant, ShardId};
use resp::{Reply, ReplyError};
use storage::{SLOTS, slot_of};
use tokio::time::Instant;

use super::LockWait;
use super::delivery::is_uncertain;
use crate::shards::{Shards, Table};
use participant::Participant;
use talus_replication::keyspace::placement;
use talus_replication::transaction::{Key, Message, Prepare, Step, TxnId, Verb, Vote, errors};

/// Why an attempt ends without a reply.
#[derive(Debug)]
pub(crate) enum Stop {
    /// Another attempt may succeed.
    Retry,
    WatchFailed,
    Fail(ReplyError),
}

impl From<ReplyError> for Stop {
    fn from(error: ReplyError) -> Self {
        Self::Fail(error)
    }
}

/// The cause of [`Stop::Retry`].
pub(super) enum Setback {
    /// The routing table was outdated.
    Split,
    Conflict(Key),
    Paused,
    /// A resolver has ended the attempt before it used up its time.
    Aborted,
    /// It has exceeded the timeout, largely because of one slow vote.
    Stalled,
    /// It has exceeded the timeout by its own work.
    TooLong,
    WrongPreview,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    /// All rounds so far were accepted.
    Open,
    /// A round is in flight or has failed, or the primary has refused to commit.
    Unprepared,
    /// `Decide` may have been applied.
    Deciding,
    Committed {
        index: u64,
        parts: u32,
    },
}

/// Dropping an attempt aborts it, unless it may have committed.
pub(crate) struct Attempt<'a> {
    pub shards: &'a Shards,
    pub item: &'a Item,
    /// While set, a full store does not refuse the steps of [`run`](Self::run), as after a script's first write.
    pub ignores_oom: bool,
    pub(super) setback: Option<Setback>,
    /// Cleared if a preview of an earlier attempt was wrong.
    pub(super) trusts_previews: bool,
    uses_previews: bool,
    wait: &'a mut LockWait,
    table: Arc<Table>,
    id: TxnId,
    ticket: u64,
    /// Shards are identified by their first slots.
    primary: u16,
    participants: BTreeMap<u16, Participant>,
    phase: Phase,
    /// When its first round was sent, and how long the request had waited for locks by then.
    first_round: Option<(Instant, Duration)>,
    slowest_vote: Duration,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(
        shards: &'a Shards,
        item: &'a Item,
        ticket: u64,
        wait: &'a mut LockWait,
    ) -> Self {
        let (node, incarnation) = shards.system.router.origin();
        let counter = shards.coordinator.attempts.fetch_add(1, Relaxed) + 1;
        let table = shards.table.load_full();
        // The client's session expects a numbered write in the shard of its first key.
        let primary = table.route_of(placement::slots(item).next().unwrap_or(0)).first();
        Self {
            shards,
            item,
            ignores_oom: false,
            setback: None,
            trusts_previews: true,
            uses_previews: false,
            wait,
            table,
            id: TxnId { node, incarnation, counter },
            ticket,
            primary,
            participants: BTreeMap::new(),
            phase: Phase::Open,
            first_round: None,
            slowest_vote: Duration::ZERO,
        }
    }

    /// Adds the item's watches to the first round.
    pub(super) fn watch(&mut self) {
        let item = self.item;
        for watch in &item.watches {
            self.participant(slot_of(&watch.key)).watches.push(watch.clone());
        }
    }

    /// The first slot of the shard that has `slot`.
    pub fn shard_of(&self, slot: u16) -> u16 {
        self.table.route_of(slot).first()
    }

    /// The first slots of all shards.
    pub fn all_shards(&self) -> Vec<u16> {
        self.table.divide(0..SLOTS).into_iter().map(|slots| slots.start).collect()
    }

    /// The first slot of the shard that decides the outcome.
    pub fn primary(&self) -> u16 {
        self.primary
    }

    /// Runs steps in one parallel round, each in the shard of its slot. The replies are in the order of the steps.
    pub async fn run(&mut self, mut steps: Vec<(u16, Step)>) -> Result<Vec<Reply>, Stop> {
        steps.iter_mut().for_each(|(_, step)| step.may_grow &= !self.ignores_oom);
        let mut replies = self.preview(&steps).await;
        let order = self.enqueue(steps.split_off(replies.len()));
        let mut targets = self.shards_where(|it| !it.watches.is_empty());
        targets.extend(&order);
        self.prepare(targets).await?;
        replies.extend(self.take_replies(order)?);
        Ok(replies)
    }

    /// The time at which the transaction runs in the primary.
    pub async fn time_ms(&mut self) -> Result<u64, Stop> {
        let primary = self.primary();
        if self.participant(primary).rounds == 0 {
            self.prepare(BTreeSet::from([primary])).await?;
        }
        Ok(self.participant(primary).time_ms)
    }

    /// The first slots of the shards that may have reserved keys for the request.
    pub(super) fn reserving_shards(&self) -> BTreeSet<u16> {
        self.shards_where(|it| it.has_reserved || it.is_voting)
    }

    fn id_of(&self, slot: u16) -> ShardId {
        self.table.route_of(slot).shard
    }

    fn participant(&mut self, slot: u16) -> &mut Participant {
        let route = self.table.route_of(slot);
        self.participants.entry(route.first()).or_insert_with(|| {
            route.count(1);
            Participant::default()
        })
    }

    fn shards_where(&self, holds: fn(&Participant) -> bool) -> BTreeSet<u16> {
        self.participants.iter().filter(|(_, it)| holds(it)).map(|(first, _)| *first).collect()
    }

    /// Adds steps to the next rounds of their shards, and returns their shards.
    fn enqueue(&mut self, steps: Vec<(u16, Step)>) -> Vec<u16> {
        let order = steps.iter().map(|(slot, _)| self.shard_of(*slot)).collect();
        steps.into_iter().for_each(|(slot, step)| self.participant(slot).push(step));
        order
    }

    fn take_replies(&mut self, order: Vec<u16>) -> Result<Vec<Reply>, Stop> {
        let replies = order.into_iter().map(|first| self.participant(first).replies.pop_front());
        replies.collect::<Option<_>>().ok_or_else(|| errors::no_vote().into())
    }

    /// A shard's next round, which counts as sent from now on.
    fn next_round(&mut self, first: u16) -> Prepare {
        self.first_round.get_or_insert((Instant::now(), self.wait.total()));
        let participant = self.participant(first);
        participant.is_voting = true;
        let (watches, steps) = (participant.watches.clone(), participant.steps.clone());
        let round = participant.rounds;
        Prepare {
            id: self.id,
            primary: self.id_of(self.primary).0,
            round,
            ticket: self.ticket,
            end: self.table.end_of(first).into(),
            user: self.item.user,
            author: self.item.author,
            watches,
            steps,
        }
    }

    /// Returns when these shards have accepted their next rounds, or as soon as one of them ends the attempt.
    async fn prepare(&mut self, mut targets: BTreeSet<u16>) -> Result<(), Stop> {
        if self.phase != Phase::Open {
            return Err(errors::no_vote().into());
        }
        self.phase = Phase::Unprepared;
        while !targets.is_empty() {
            let (mut votes, mut contended) = (FuturesUnordered::new(), Vec::new());
            for first in std::mem::take(&mut targets) {
                let (shards, shard) = (self.shards, self.id_of(first));
                let message = Message::new(Verb::Prepare(self.next_round(first)), Vec::new());
                votes.push(async move { (first, shards.send_message(shard, &message).await) });
            }
            let sent = Instant::now();
            while let Some((first, vote)) = votes.next().await {
                self.slowest_vote = self.slowest_vote.max(sent.elapsed());
                let vote =
                    vote.map_err(|it| if is_uncertain(&it) { errors::no_vote() } else { it })?;
                if let Some(key) = self.count_vote(first, vote)? {
                    targets.insert(first);
                    contended.push(key);
                }
            }
            if !contended.is_empty() {
                self.wait.wait(self.shards, &contended).await?;
            }
        }
        self.phase = Phase::Open;
        Ok(())
    }

    /// Handles a vote on a round. Returns the key to wait for if the round has to be resent.
    fn count_vote(&mut self, first: u16, vote: Vote) -> Result<Option<Key>, Stop> {
        let participant = self.participant(first);
        participant.is_voting = false;
        participant.has_reserved |= matches!(vote, Vote::Conflict { .. });
        let setback = match vote {
            Vote::Accepted(accepted) => match self.participant(first).accept(accepted) {
                true => return Ok(None),
                false => Setback::WrongPreview,
            },
            Vote::Conflict { .. } | Vote::WatchFailed
                if Mutant::DecideWithoutAllVotes.is_on() && first != self.primary =>
            {
                self.participant(first).skip_round();
                return Ok(None);
            }
            Vote::Conflict { key, may_wait } if may_wait || Mutant::YoungerWaits.is_on() => {
                return Ok(Some(key));
            }
            Vote::Conflict { key, .. } => Setback::Conflict(key),
            Vote::Paused => Setback::Paused,
            Vote::Aborted => self.overrun().unwrap_or(Setback::Aborted),
            Vote::WatchFailed => return Err(Stop::WatchFailed),
            Vote::Refused(ReplyError::Beyond { end }) if end < self.table.end_of(first) => {
                self.shards.learn(end);
                Setback::Split
            }
            Vote::Refused(error) => return Err(error.into()),
            _ => return Err(errors::no_vote().into()),
        };
        self.setback = Some(setback);
        Err(Stop::Retry)
    }
}
