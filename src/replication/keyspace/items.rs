//! Executes one item, a command or a transaction: in the log, or as a read.

use std::sync::Arc;

use bytes::Bytes;
use proto::log::v1::{Item, Request, Watch};
use raft::Mutant;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::budget::Budget;
use super::{placement, shard, users};
use talus_commands::acl::Users;
use talus_commands::{Error, Reach, attempt, check_lookups, restrictions};

/// An item `may_stray` if it is yet to be seen whether all that it names is in this shard.
pub(super) fn apply_item(
    txn: &mut Txn<'_>,
    item: &Item,
    may_stray: bool,
    users: &mut Arc<Users>,
    budget: &mut Budget,
) -> Result<Reply, storage::Error> {
    budget.begin(txn.steps(), item);
    let done = attempt(txn, |txn| {
        if may_stray {
            placement::check_level(txn.level(), item)?;
            placement::check_whole_at(txn.level(), txn.slots(), item)?;
        }
        let done = carry_out(txn, item, users);
        if txn.steps().is_refused() { refuse(txn, item, done) } else { done }
    });
    let reply = match done {
        Ok(reply) => reply,
        Err(error) => Reply::Error(budget.error_reply(txn.steps(), error)?),
    };
    budget.end(txn.steps());
    Ok(reply)
}

/// Replaces the result of an item that has looked up a locked key or one of another shard.
#[cold]
fn refuse(
    txn: &Txn<'_>,
    item: &Item,
    done: talus_commands::Result<Reply>,
) -> talus_commands::Result<Reply> {
    match check_lookups(txn.steps(), txn.level()) {
        _ if matches!(done, Err(Error::Fault(_))) => done,
        _ if txn.steps().is_cut_short() => Err(Error::TooMuch),
        // A request for one particular shard cannot become a transaction.
        Err(ReplyError::SpansShards) if placement::reach(item) == Reach::Own => {
            Err(ReplyError::CrossSlot.into())
        }
        Err(refusal) => Err(refusal.into()),
        Ok(()) => done,
    }
}

/// Whether an error means that nothing was done, and that the node will send the item again or run it as a transaction.
#[inline]
pub(super) fn is_deferral(error: &ReplyError) -> bool {
    matches!(error, ReplyError::Locked | ReplyError::SpansShards)
}

fn carry_out(
    txn: &mut Txn<'_>,
    item: &Item,
    users: &mut Arc<Users>,
) -> talus_commands::Result<Reply> {
    if let Some(change) = users::change_in(item) {
        let changed = users::change(txn, users, change);
        // Otherwise only replicas that had to read a file would notice an excess of memory.
        txn.steps().check()?;
        *users = Arc::new(changed?);
        Ok(Reply::OK)
    } else if let Some(args) = shard::request_in(item) {
        shard::apply(txn, args)
    } else if item.transaction {
        exec(txn, item)
    } else {
        apply_one(txn, item)
    }
}

fn admit(txn: &Txn<'_>, item: &Item) -> Result<(), ReplyError> {
    restrictions::admit_all(txn, item.requests.iter().map(|request| &request.args[..]))
}

fn apply_one(txn: &mut Txn<'_>, item: &Item) -> talus_commands::Result<Reply> {
    admit(txn, item)?;
    txn.select(item.db);
    let request = item.requests.first();
    request.map_or(Ok(Reply::OK), |request| talus_commands::run(txn, &request.args))
}

fn exec(txn: &mut Txn<'_>, item: &Item) -> talus_commands::Result<Reply> {
    admit(txn, item).map_err(|why| ReplyError::ExecAbortBecause(why.to_string()))?;
    if !watches_hold(&mut txn.view(), &item.watches)? {
        return Ok(Reply::NullArray);
    }
    txn.select(item.db);
    answer_all(item, |request| attempt(txn, |txn| talus_commands::run(txn, request)))
}

/// Answers an item that changes nothing, outside of the log. `seed` is the caller's chance.
///
/// # Errors
/// Its own, a fault, or that it is more work than the view may be.
pub fn read_item(view: &mut View<'_>, item: &Item, seed: u64) -> talus_commands::Result<Reply> {
    placement::check(view, item)?;
    view.select(item.db);
    let reply = match item.requests.first().filter(|_| !item.transaction) {
        Some(Request { args }) => {
            talus_commands::resolve_at(u32::MAX, args)?.answer(view, args, seed)?
        }
        None => read_transaction(view, item, seed)?,
    };
    Ok(placement::answer_part(view, item, reply))
}

fn read_transaction(view: &mut View<'_>, item: &Item, seed: u64) -> talus_commands::Result<Reply> {
    let is_unchanged = watches_hold(view, &item.watches)?;
    check_lookups(view.steps(), view.level())?;
    if !is_unchanged {
        return Ok(Reply::NullArray);
    }
    view.select(item.db);
    talus_commands::expect_keys(view, item.requests.iter().map(|it| &it.args[..]));
    let mut seed = seed;
    answer_all(item, |request| {
        seed = seed.wrapping_add(1);
        talus_commands::read_in_transaction(view, request, seed)
    })
}

/// Answers the requests of a transaction one after the other. An error is an answer like any other: it
/// does not undo those before it.
fn answer_all(
    item: &Item,
    mut answer: impl FnMut(&[Bytes]) -> talus_commands::Result<Reply>,
) -> talus_commands::Result<Reply> {
    let mut replies = Vec::with_capacity(item.requests.len());
    for request in &item.requests {
        replies.push(match answer(&request.args) {
            Err(Error::Reply(error)) if !is_deferral(&error) => Reply::Error(error),
            reply => reply?,
        });
    }
    Ok(Reply::Array(replies))
}

/// Whether no watched key has changed since.
///
/// # Errors
/// A fault, or that it is more work than the view may be.
pub fn watches_hold(view: &mut View<'_>, watches: &[Watch]) -> Result<bool, storage::Error> {
    if Mutant::WatchIgnored.is_on() {
        return Ok(true);
    }
    for watch in watches {
        view.select(watch.db);
        if view.version(&watch.key)? != watch.version {
            return Ok(false);
        }
    }
    Ok(true)
}
