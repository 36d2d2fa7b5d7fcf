//! Applies the messages of cross-shard transactions to one shard; see `docs/design/transactions.md`.
//!
//! All state is in system rows, so savepoints, snapshots and a restarted apply need no further handling.

mod gate;
mod intents;
mod previews;
mod round;
mod steps;

use std::collections::BTreeSet;
use std::io;

use proto::log::v1::Item;
use raft::Mutant;
use resp::{Reply, ReplyError};
use storage::transactions::{KeyScope, ROWS};
use storage::{Store, Txn};

use super::budget::Budget;
use super::{client_sessions, fault, sessions};
use crate::transaction::rows::{self, Intent};
use crate::transaction::{Commit, Message, TxnId, Verb, Vote};
use talus_commands::acl::Users;
use talus_commands::effects::Recorder;

pub use previews::Previewer;

/// The parts of a keyspace that a message needs.
pub(super) struct Participant<'a> {
    pub users: &'a Users,
    pub budget: &'a mut Budget,
    pub recorder: &'a mut Recorder,
    /// The transactions whose steps did not reproduce their prepared replies.
    pub differed: &'a mut Vec<TxnId>,
}

impl Participant<'_> {
    /// Applies an item that is a message, and returns the vote. It may change the caller of `txn`.
    #[inline(never)]
    pub fn apply(&mut self, txn: &mut Txn<'_>, item: &Item) -> io::Result<Reply> {
        let Some(Ok(Message { verb: Some(verb), .. })) = Message::of(item) else {
            return Ok(Vote::Refused(ReplyError::Syntax).into_reply());
        };
        txn.with_key_scope(KeyScope::All, |txn| self.vote(txn, &verb)).map(Vote::into_reply)
    }

    fn vote(&mut self, txn: &mut Txn<'_>, verb: &Verb) -> io::Result<Vote> {
        let done = Vote::Done { index: txn.log_index() };
        self.budget.begin_unlimited(txn.steps());
        let vote = match verb {
            Verb::Prepare(round) => return self.apply_round(txn, round, None),
            Verb::Decide(decide) => return self.apply_round(txn, &decide.last, Some(decide)),
            Verb::Commit(commit) => self.commit(txn, commit).map(|()| done),
            Verb::Abort(id) => abort(txn, *id).map(|_| done),
            Verb::Resolve(id) => resolve(txn, *id),
            Verb::Forget(forget) => {
                forget.ids.iter().for_each(|id| txn.delete_system(&rows::name(rows::RECORDS, *id)));
                Ok(done)
            }
            Verb::Withdraw(ticket) => gate::withdraw(txn, *ticket).map(|()| done),
            Verb::Pause(pause) => gate::pause(txn, pause),
            Verb::Resume(id) => gate::resume(txn, *id),
        };
        vote.map_err(fault)
    }

    fn commit(&mut self, txn: &mut Txn<'_>, commit: &Commit) -> storage::Result<()> {
        let Some(mut intent) = rows::intent(&txn.view(), commit.id)? else { return Ok(()) };
        intents::remove(txn, &intent)?;
        if Mutant::CommitAtCurrentTime.is_on() {
            intent.time_ms = txn.now();
        }
        if !steps::run_stored(txn, &intent)? {
            self.differed.push(intent.id);
        }
        self.budget.charge(intent.work, intent.memory);
        self.record_effects(txn, &intent, commit.parts);
        Ok(())
    }

    /// Passes the effects of committed steps to the backlog.
    fn record_effects(&mut self, txn: &mut Txn<'_>, intent: &Intent, parts: u32) {
        if txn.records_effects() && intent.changes {
            self.recorder.end_part(txn, &intent.id.to_string(), parts);
        } else if txn.records_effects() {
            self.recorder.end_item(txn);
        }
    }
}

/// Discards an intent and releases its locks. Returns whether it existed.
fn abort(txn: &mut Txn<'_>, id: TxnId) -> storage::Result<bool> {
    let Some(intent) = rows::intent(&txn.view(), id)? else { return Ok(false) };
    intents::remove(txn, &intent).map(|()| true)
}

fn resolve(txn: &mut Txn<'_>, id: TxnId) -> storage::Result<Vote> {
    if let Some(record) = rows::record(&txn.view(), id)? {
        return Ok(Vote::Committed { index: record.index, parts: record.parts });
    }
    if !abort(txn, id)? && !Mutant::ResolveWithoutFence.is_on() {
        gate::update(txn, |gate| gate.fence(id))?;
    }
    Ok(Vote::Aborted)
}

/// Ends all transactions in a store that no cluster uses: commits the intents in `committed` and aborts the others. It
/// also deletes all records, fences and pauses. The backlog gets no record of these commits.
pub fn settle_all(store: &Store, committed: &BTreeSet<TxnId>) -> io::Result<()> {
    let Some(record) = store.applied() else { return Ok(()) };
    let mut txn = store.begin();
    let open = rows::intents(&txn.view()).map_err(fault)?;
    for intent in open {
        intents::remove(&mut txn, &intent).map_err(fault)?;
        if committed.contains(&intent.id) {
            txn.set_entry(raft::applied_index(&record)?, 0, 0);
            steps::run_stored(&mut txn, &intent).map_err(fault)?;
        }
    }
    sessions::delete_rows(&mut txn, ROWS)?;
    store.commit(txn, record).map(drop).map_err(fault)
}

/// The hash by which a client session recognizes a numbered write.
pub fn request_hash(item: &Item) -> u64 {
    client_sessions::hash(item)
}
