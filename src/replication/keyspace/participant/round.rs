//! Applies `Prepare` and `Decide`. Both make the same checks, and a refusal leaves the earlier rounds intact.

use std::collections::BTreeSet;
use std::io;

use prost::Message as _;
use raft::{Mutant, ShardId};
use resp::{Reply, ReplyError};
use storage::{Txn, slot_of};

use super::{Participant, gate, intents, steps};
use crate::keyspace::client_sessions::{self, Number};
use crate::keyspace::{fault, users, watches_hold};
use crate::transaction::rows::{self, Intent, Record};
use crate::transaction::{Accepted, Decide, Key, Prepare, Vote, errors};
use talus_commands::acl::Caller;
use talus_commands::{Error, Result, restrictions};

impl Participant<'_> {
    /// Applies a round. With `decide`, it is the last one and commits.
    pub(super) fn apply_round(
        &mut self,
        txn: &mut Txn<'_>,
        round: &Prepare,
        decide: Option<&Decide>,
    ) -> io::Result<Vote> {
        if !is_in_range(txn, round) {
            return Ok(Vote::Refused(ReplyError::Beyond { end: txn.slots().end }));
        }
        let user = self.users.by_revision(round.user);
        if user.is_none() && round.user != users::SERVER {
            return Ok(Vote::Refused(ReplyError::OutdatedUser));
        }
        txn.set_caller(user.and_then(Caller::of));
        let user = user.map_or(users::SERVER, |user| user.id);
        let Some(numbered) = decide.and_then(|it| it.numbered.as_ref()) else {
            return self.vote_within_budget(txn, round, decide).map_err(fault);
        };
        let Some(reply) = resp::decode_replies(&numbered.reply).ok().and_then(|mut it| it.pop())
        else {
            return Ok(Vote::Refused(ReplyError::Syntax));
        };
        let number =
            Number { session: numbered.session, sequence: numbered.sequence, hash: numbered.hash };
        let mut vote = None;
        let (reply, index) = client_sessions::apply(txn, user, number, |txn| {
            vote = Some(self.vote_within_budget(txn, round, decide).map_err(fault)?);
            Ok(match vote {
                Some(Vote::Accepted(_)) => reply,
                // A session does not store this reply, so the number stays unused.
                _ => Reply::Error(ReplyError::Locked),
            })
        })?;
        Ok(vote.unwrap_or(Vote::Repeated { index, reply }))
    }

    fn vote_within_budget(
        &mut self,
        txn: &mut Txn<'_>,
        round: &Prepare,
        decide: Option<&Decide>,
    ) -> storage::Result<Vote> {
        let stored = rows::intent(&txn.view(), round.id)?;
        let intent = stored.unwrap_or_else(|| intents::new(txn, round));
        let bytes = (intent.encoded_len() + round.encoded_len()) as u64;
        txn.steps().spend_here(bytes)?;
        let lookups = round.steps.iter().flat_map(|it| talus_commands::lookups(it.db, &it.args));
        txn.read_ahead(round.steps.iter().map(|it| it.args.len()).sum(), lookups);
        // The arguments are stored twice: by their commands, and in the intent.
        self.budget.begin_with(txn.steps(), 2 * bytes);
        let vote = match self.try_round(txn, round, decide, intent) {
            Ok(vote) => vote,
            Err(error) => Vote::Refused(self.budget.error_reply(txn.steps(), error)?),
        };
        self.budget.end(txn.steps());
        Ok(vote)
    }

    fn try_round(
        &mut self,
        txn: &mut Txn<'_>,
        round: &Prepare,
        decide: Option<&Decide>,
        mut intent: Intent,
    ) -> Result<Vote> {
        if round.round != intent.rounds && !Mutant::RoundNotChecked.is_on() {
            return Ok(Vote::Aborted);
        }
        for step in round.steps.iter().filter(|step| step.writes) {
            restrictions::admit_write(txn.restrictions, step.may_grow)?;
        }
        let is_first = intent.rounds == 0;
        if is_first && decide.is_none() && intents::are_too_large(txn, self.budget.quota(0))? {
            return Ok(Vote::Paused);
        }
        let keys = new_keys(round, &intent);
        let is_primary =
            decide.is_some() || round.primary == ShardId::from_slot(txn.slots().start).0;
        if let Some(vote) = gate::refusal(txn, round, is_primary, &keys)? {
            return Ok(vote);
        }
        if !watches_hold(&mut txn.view(), &round.watches)? {
            return Ok(Vote::WatchFailed);
        }
        // A decision without an intent runs once and at the current time, like an ordinary write.
        if decide.is_none() || !is_first {
            self.remove_expired(txn, &keys)?;
        }
        let replies = atomically(txn, |txn| match decide {
            None => self.prepare(txn, round, &mut intent, keys),
            Some(decide) => self.decide(txn, decide, &mut intent),
        })?;
        let parts = parts(&intent, decide);
        if decide.is_some() {
            self.record_effects(txn, &intent, parts);
        }
        let (index, time_ms) = (txn.log_index(), intent.time_ms);
        Ok(Vote::Accepted(Accepted { index, time_ms, parts, replies }))
    }

    /// Steps run at the time of the first round, at which an expired key could reappear. Like a sweep, this removal is
    /// not part of the transaction.
    fn remove_expired(&mut self, txn: &mut Txn<'_>, keys: &[Key]) -> Result<()> {
        txn.set_author(0);
        atomically(txn, |txn| {
            keys.iter().try_for_each(|key| talus_commands::remove_expired(txn, key.db, &key.name))
        })?;
        if txn.records_effects() {
            self.recorder.end_item(txn);
        }
        Ok(())
    }

    fn prepare(
        &self,
        txn: &mut Txn<'_>,
        round: &Prepare,
        intent: &mut Intent,
        keys: Vec<Key>,
    ) -> Result<Vec<Reply>> {
        let previous = intents::load_of(intent);
        intents::lock(txn, intent, keys)?;
        let before = txn.savepoint();
        let replayed = steps::replay(txn, intent, &round.steps);
        let replies = replayed.and_then(|()| steps::run_new(txn, intent, &round.steps));
        txn.rollback(before);
        let replies = replies?;
        txn.steps().check()?;
        self.budget.check_total(intent.work, intent.memory, intent.encoded_len() as u64)?;
        intent.rounds += 1;
        intents::save(txn, intent, previous)?;
        Ok(replies)
    }

    fn decide(
        &mut self,
        txn: &mut Txn<'_>,
        decide: &Decide,
        intent: &mut Intent,
    ) -> Result<Vec<Reply>> {
        if intent.rounds > 0 {
            intents::remove(txn, intent)?;
        }
        if !steps::run_stored(txn, intent)? {
            self.differed.push(intent.id);
            return Err(errors::not_reproduced().into());
        }
        let replies = steps::run_new(txn, intent, &decide.last.steps)?;
        if !decide.others.is_empty() {
            let record = Record {
                id: intent.id,
                others: decide.others.clone(),
                parts: parts(intent, Some(decide)),
                index: txn.log_index(),
                time_ms: txn.now(),
            };
            rows::put(txn, &rows::name(rows::RECORDS, intent.id), &record);
        }
        Ok(replies)
    }
}

/// See [`Accepted::parts`].
fn parts(intent: &Intent, decide: Option<&Decide>) -> u32 {
    decide.map_or(0, |it| it.parts) + u32::from(intent.changes)
}

/// Whether the coordinator's routing table was current for this shard.
fn is_in_range(txn: &Txn<'_>, round: &Prepare) -> bool {
    let own = txn.slots();
    let named = round.steps.iter().flat_map(|step| &step.keys).map(Key::slot);
    let mut slots = named.chain(round.watches.iter().map(|watch| slot_of(&watch.key)));
    round.end == u32::from(own.end) && slots.all(|slot| own.contains(&slot))
}

/// The keys of a round that its intent has not locked yet.
fn new_keys(round: &Prepare, intent: &Intent) -> Vec<Key> {
    let named = round.steps.iter().flat_map(|step| &step.keys).cloned();
    let watched = round.watches.iter().map(|watch| Key { db: watch.db, name: watch.key.clone() });
    let mut keys: BTreeSet<Key> = named.chain(watched).collect();
    for key in &intent.keys {
        keys.remove(key);
    }
    keys.into_iter().collect()
}

/// Rolls `work` back if it fails or exceeds a limit.
fn atomically<T>(txn: &mut Txn<'_>, work: impl FnOnce(&mut Txn<'_>) -> Result<T>) -> Result<T> {
    let before = txn.savepoint();
    let result = work(txn).and_then(|it| txn.steps().check().map(|()| it).map_err(Error::from));
    match result {
        Ok(_) => txn.release(before),
        Err(_) => txn.rollback(before),
    }
    result
}
