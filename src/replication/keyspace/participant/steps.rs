//! Runs the steps of a transaction, so that a dry run and the commit give the same replies.

use std::collections::BTreeSet;

use resp::{Reply, ReplyError};
use storage::Txn;
use storage::transactions::{Conditions, KeyScope};
use xxhash_rust::xxh3::xxh3_64;

use super::intents::Meter;
use crate::keyspace::encode_replies;
use crate::transaction::rows::Intent;
use crate::transaction::{Key, Step, errors};
use talus_commands::{Error, Result, scripting};

/// The result of a step.
pub(super) struct Outcome {
    pub reply: Reply,
    /// False for a read or a failed write, which leave nothing behind.
    is_kept: bool,
}

/// Whether a step may see keys that it does not name.
fn may_list_keys(step: &Step) -> bool {
    step.keys.is_empty() && !step.args.is_empty() && !step.writes
}

/// Runs one step. The error of its command is an ordinary reply; an `Err` ends the whole round.
pub(super) fn run(txn: &mut Txn<'_>, intent: &Intent, step: &Step) -> Result<Outcome> {
    let Intent { time_ms, level, .. } = *intent;
    let conditions = Conditions { time_ms, level, limits: &intent.limits, seed: step.seed };
    let before = txn.savepoint();
    txn.select(step.db);
    txn.set_author(intent.author);
    let result = txn.with_key_scope(scope_of(step), |txn| {
        txn.with_conditions(&conditions, |txn| scripting::run_step(txn, &step.args))
    });
    // Both flags must be cleared.
    let left_scope = txn.steps().met_lock() | txn.steps().met_foreign();
    let outcome = match result {
        Err(Error::Fault(fault)) => Err(Error::Fault(fault)),
        _ if left_scope && !txn.steps().is_cut_short() => Err(undeclared_key(step).into()),
        _ if txn.steps().check().is_err() => Err(Error::TooMuch),
        Ok(reply) => Ok(Outcome { reply, is_kept: step.writes }),
        Err(Error::Reply(error)) => Ok(Outcome { reply: Reply::Error(error), is_kept: false }),
        Err(Error::TooMuch) => Err(Error::TooMuch),
    };
    match outcome {
        Ok(Outcome { is_kept: true, .. }) => txn.release(before),
        _ => txn.rollback(before),
    }
    outcome
}

/// A step may not even use the other keys of its intent, because [`replay`] would miss that dependency.
fn scope_of(step: &Step) -> KeyScope {
    if may_list_keys(step) {
        return KeyScope::All;
    }
    let mut keys: Vec<_> = step.keys.iter().map(|key| (key.db, key.name.clone())).collect();
    keys.sort_unstable();
    KeyScope::Only(keys)
}

fn undeclared_key(step: &Step) -> ReplyError {
    let command = talus_commands::resolve(&step.args).ok().filter(|it| !it.is_internal());
    let name = command.map_or_else(|| "a command".to_owned(), |it| format!("'{}'", it.name));
    errors::unsupported(&format!("{name} with a key pattern"))
}

/// Runs the new steps of a round, and adds the successful writes to the intent.
pub(super) fn run_new(txn: &mut Txn<'_>, intent: &mut Intent, new: &[Step]) -> Result<Vec<Reply>> {
    let mut replies = Vec::with_capacity(new.len());
    for step in new {
        let (meter, changes) = (Meter::start(txn.steps()), txn.touched().changes().len());
        let Outcome { reply, is_kept } = run(txn, intent, step)?;
        if is_kept {
            meter.charge(txn.steps(), intent);
            intent.changes |= txn.touched().changes().len() > changes;
            intent.steps.push(step.clone());
            intent.reply_hashes.push(hash(&reply));
        }
        replies.push(reply);
    }
    Ok(replies)
}

/// Runs the stored writes on which the `new` steps depend, directly or through other steps.
pub(super) fn replay(txn: &mut Txn<'_>, intent: &Intent, new: &[Step]) -> Result<()> {
    let needs_all = new.iter().any(may_list_keys);
    let commands = new.iter().filter(|step| !step.args.is_empty());
    let mut keys: BTreeSet<&Key> = commands.flat_map(|step| &step.keys).collect();
    let mut needed = Vec::new();
    for step in intent.steps.iter().rev() {
        if needs_all || step.keys.iter().any(|key| keys.contains(key)) {
            keys.extend(step.keys.iter());
            needed.push(step);
        }
    }
    let held = txn.steps().held();
    for step in needed.into_iter().rev() {
        run(txn, intent, step)?;
        txn.steps().release_to(held);
    }
    Ok(())
}

/// Runs all stored steps, and returns whether each gave its prepared reply.
pub(super) fn run_stored(txn: &mut Txn<'_>, intent: &Intent) -> storage::Result<bool> {
    let (held, mut are_equal) = (txn.steps().held(), true);
    for (step, expected) in intent.steps.iter().zip(&intent.reply_hashes) {
        are_equal &= match run(txn, intent, step) {
            Err(Error::Fault(fault)) => return Err(fault),
            outcome => outcome.is_ok_and(|it| hash(&it.reply) == *expected),
        };
        txn.steps().check()?;
        txn.steps().release_to(held);
    }
    if !are_equal {
        tracing::error!(
            id = %intent.id,
            "a cross-shard transaction did not reproduce its prepared replies; please report this bug"
        );
    }
    Ok(are_equal)
}

fn hash(reply: &Reply) -> u64 {
    xxh3_64(&encode_replies(std::slice::from_ref(reply)))
}
