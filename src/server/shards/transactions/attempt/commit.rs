//! The end of an attempt: the decision, and then `Commit` or `Abort` for the other participants.
//!
//! Invariants
//! * Every reply passes `Decide`, even that of a read: the vote proves that no resolver has released the locks.
//! * While a `Decide` that writes may still be applied, the coordinator releases no lock and starts no other attempt.

use std::slice::from_ref;

use raft::{Mutant, ShardId};
use resp::{Reply, ReplyError};
use tokio::time::Instant;

use super::{Attempt, Participant, Phase, Stop};
use crate::Client;
use crate::shards::transactions::delivery::{is_uncertain, post};
use talus_replication::keyspace::encode_replies;
use talus_replication::keyspace::participant::request_hash;
use talus_replication::transaction::{
    Commit, Decide, Message, Numbered, Position, Step, Verb, Vote, errors,
};

/// A client session keeps no longer reply.
const STORED_REPLY_BYTES_MAX: usize = 1 << 20;
const NO_ANSWER: &str =
    "NOANSWER an earlier attempt may have been applied, but its answer is not kept";

impl Attempt<'_> {
    /// Runs the last round, as [`run`](Self::run) does. It may commit, so the caller must not fail afterwards.
    pub async fn finish(&mut self, steps: Vec<(u16, Step)>) -> Result<Vec<Reply>, Stop> {
        let order = self.enqueue(steps);
        self.prepare_rest().await?;
        // The decision of a numbered write contains the client's reply, which the caller has yet to build.
        if self.item.session == 0 {
            self.decide(None).await?;
        }
        self.take_replies(order)
    }

    /// Commits everywhere if the request has a reply. Returns the client's reply and the log index of its decision.
    /// The invalidations for a `tracking` client are queued before this returns.
    pub async fn conclude(
        &mut self,
        mut result: Result<Reply, Stop>,
        tracking: Option<&Client>,
    ) -> Result<(Reply, u64), Stop> {
        if !self.has_committed() {
            let reply = result?;
            self.prepare_rest().await?;
            let numbered = (self.item.session != 0).then(|| self.numbered(&reply));
            if let Some(stored) = self.decide(numbered).await? {
                // The commit indexes of the original are unknown.
                self.notify(tracking, None).await;
                return Ok(stored);
            }
            result = Ok(reply);
        }
        let Phase::Committed { index, parts } = self.phase else {
            return Err(errors::undecided().into());
        };
        let decision = Position { shard: self.id_of(self.primary).0, index };
        let others = self.recorded_shards();
        let commits = if others.is_empty() {
            self.release();
            Some(Vec::new())
        } else {
            self.shards.commit_all(Commit { id: self.id, parts }, decision, &others).await
        };
        // If a commit has failed, its keys stay locked until a resolver repeats it. The transaction has succeeded.
        self.notify(tracking, commits.map(|it| [it, vec![decision]].concat())).await;
        Ok((result.unwrap_or_else(|_| errors::undecided().into()), index))
    }

    pub fn has_committed(&self) -> bool {
        matches!(self.phase, Phase::Committed { .. })
    }

    /// Sends all remaining rounds, except one that can travel in `Decide`.
    async fn prepare_rest(&mut self) -> Result<(), Stop> {
        let (primary, mut targets) = (self.primary, self.shards_where(Participant::needs_round));
        if self.item.session == 0 && self.participant(primary).fits_in_decision() {
            targets.remove(&primary);
        }
        self.prepare(targets).await
    }

    fn numbered(&self, reply: &Reply) -> Numbered {
        let reply = match reply.held_bytes() <= STORED_REPLY_BYTES_MAX {
            true => encode_replies(from_ref(reply)),
            false => encode_replies(&[ReplyError::Raw(NO_ANSWER.into()).into()]),
        };
        let item = self.item;
        Numbered { session: item.session, sequence: item.sequence, hash: request_hash(item), reply }
    }

    /// The prepared participants other than the primary.
    fn others(&self) -> Vec<(u32, &Participant)> {
        let others =
            self.participants.iter().filter(|(first, it)| **first != self.primary && it.rounds > 0);
        others.map(|(first, it)| (self.id_of(*first).0, it)).collect()
    }

    /// The shards that need `Commit`: none if only the primary writes.
    fn recorded_shards(&self) -> Vec<u32> {
        let others = self.others();
        let needs_record = others.iter().any(|(_, it)| it.writes);
        others.into_iter().filter(|_| needs_record).map(|(shard, _)| shard).collect()
    }

    fn decision(&mut self, numbered: Option<Numbered>) -> Message {
        let last = self.next_round(self.primary);
        let others = self.others();
        let parts = others.iter().map(|(_, it)| it.parts).sum();
        let after = others.iter().map(|(shard, it)| Position { shard: *shard, index: it.index });
        let decide = Decide { last, others: self.recorded_shards(), parts, numbered };
        Message::new(Verb::Decide(decide), after.collect())
    }

    /// Commits in the primary, or returns the reply and index that the client's session already has.
    async fn decide(&mut self, numbered: Option<Numbered>) -> Result<Option<(Reply, u64)>, Stop> {
        let writes = numbered.is_some() || self.participants.values().any(|it| it.writes);
        let (shard, message) = (self.id_of(self.primary), self.decision(numbered));
        loop {
            // Without writes, a commit and an abort have the same effect.
            self.phase = if writes { Phase::Deciding } else { Phase::Unprepared };
            let sent = Instant::now();
            let vote = self.shards.send_message(shard, &message).await;
            self.slowest_vote = self.slowest_vote.max(sent.elapsed());
            self.phase = match &vote {
                Err(error) if is_uncertain(error) => return Err(self.lose_decision()),
                Ok(Vote::Accepted(it)) => Phase::Committed { index: it.index, parts: it.parts },
                _ => Phase::Unprepared,
            };
            let contended = match vote? {
                Vote::Repeated { index, reply } => return Ok(Some((reply, index))),
                vote => self.count_vote(self.primary, vote)?,
            };
            let Some(key) = contended else { return Ok(None) };
            self.wait.wait(self.shards, from_ref(&key)).await?;
        }
    }

    fn lose_decision(&mut self) -> Stop {
        if self.phase != Phase::Deciding {
            return errors::no_vote().into();
        }
        if Mutant::AbortAfterDecide.is_on() {
            self.release();
        }
        if Mutant::LostDecisionRetried.is_on() { Stop::Retry } else { errors::undecided().into() }
    }

    /// Sends `Abort` wherever locks may remain. This node's later writes follow it, so there is no need to wait.
    fn release(&self) {
        for first in self.shards_where(Participant::may_hold_locks) {
            if first != self.primary || !self.has_committed() {
                let message = Message::new(Verb::Abort(self.id), Vec::new());
                post(&self.table.route_of(first).router, &message);
            }
        }
    }

    /// Waits until this node has seen the commits. If it cannot, it invalidates the client's whole cache.
    async fn notify(&self, tracking: Option<&Client>, commits: Option<Vec<Position>>) {
        let Some(client) = tracking else { return };
        let mut is_seen = commits.is_some();
        for Position { shard, index } in commits.unwrap_or_default() {
            let route = self.table.route_of(ShardId(shard).first_slot().unwrap_or(0));
            is_seen = is_seen && self.shards.observe(route, Some(index)).await;
        }
        if !is_seen {
            self.shards.observers.tracking.invalidate_all_for(client);
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if matches!(self.phase, Phase::Open | Phase::Unprepared) {
            self.release();
        }
    }
}
