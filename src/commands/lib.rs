//! The commands: what each request means, with nothing of how it gets here.
//!
//! One folder a family, one file a verb, one row a command. A row names the command, says how
//! many words it has and where its keys are; whether it reads or writes follows from the trait it
//! implements. Everything that must know the commands — `COMMAND` and its subcommands, routing,
//! WATCH, ACL categories, the documentation — is printed from the rows.
//!
//! Invariants
//! * A command does no I/O. It knows its request and a [`View`] or a [`Txn`], and no clock, no
//!   randomness, no configuration and no connection.
//! * The same request in the same state gives the same effects and the same reply, on every node.
//! * What a client can get wrong is found by [`Command::check`], before anything is proposed; only
//!   what Redis looks at after the key (RESTORE's payload, GETEX's time, BITCOUNT's range, JSON and its paths) is left to
//!   whoever applies or reads it.
//! * A command of a later feature level than the log's is answered there as by a version that has
//!   never heard of it, for some member may run one.
//! * [`run`] is the only way into the log's transactions: entries, MULTI and scripts use it alike.

use bytes::Bytes;
// The trait alone: the generator is the transaction's.
use rand::Rng as _;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::{Steps, Txn, View};

pub mod acl;
mod args;
mod bitmaps;
mod blocking;
mod bloom;
mod cluster;
mod command;
mod connection;
mod count_min;
mod cuckoo;
#[doc(hidden)]
pub mod databases;
pub mod effects;
mod elements;
mod errors;
mod events;
pub mod export;
mod geo;
mod hashes;
mod hints;
mod hyperloglog;
pub mod introspection;
mod json;
mod key_specs;
mod keys;
#[doc(hidden)]
pub mod limits;
mod lists;
mod lookups;
mod modules;
mod murmur;
mod pika;
mod pubsub;
#[doc(hidden)]
pub mod rdb;
mod reach;
pub mod restrictions;
pub mod scripting;
mod server;
mod sets;
mod sketches;
mod sorted_sets;
#[doc(hidden)]
pub mod spanning;
mod streams;
mod strings;
mod t_digest;
mod table;
#[cfg(test)]
mod tests;
mod top_k;
mod transactions;
mod unsupported;
pub mod verbs;

pub use args::Args;
pub use blocking::{Block, Wait, Want, is_nothing};
pub use command::{Arity, Command, Docs, Handler, Local, Parse, Read, Sample, Write};
pub use errors::{Error, Result};
pub use events::{Event, events};
pub use hints::{Category, Group, Hints};
pub use key_specs::{KeyFlags, KeySpec, Keys};
pub use keys::Migration;
#[doc(hidden)]
pub use keys::follow;
pub use lookups::{expect_keys, likely_key, lookups};
pub use modules::Module;
pub use pika::PikaVerb;
pub use reach::{Merge, Reach, needs_one_shard};
pub use resp::REDIS_VERSION;
#[doc(hidden)]
pub use streams::content_iid;
pub use table::{
    all, by_id, extend, feature_level, find, keys_of, lookup, lookup_path, names, resolve,
    resolve_at,
};
pub use verbs::{AdminVerb, SessionVerb};

/// The feature level of this version: of the rules by which it can apply the log. To be raised with
/// every release that adds a command or changes what one does; [`Command::since_level`] tells the
/// level of a new row, [`Txn::level`] by which rules an old one is to go.
pub const FEATURE_LEVEL: u32 = 5;

/// The feature level that has brought sessions of clients, the indexes of writes, fenced writes and leases.
pub const SESSIONS_LEVEL: u32 = 2;

/// The feature level that has brought the ways in and out: migration, replicas of Redis, the change feed.
pub const MIGRATION_LEVEL: u32 = 3;

/// The feature level that has brought shards.
pub const SHARDS_LEVEL: u32 = 4;

/// The feature level that adds Redis 7.4 behavior, replicated server configuration and migration from a cluster.
#[doc(hidden)]
pub const COMPATIBILITY_LEVEL: u32 = 5;

/// The number of databases of a cluster that has not stored another one, and of every cluster below feature level 5.
pub const DATABASES: u32 = 16;

/// Runs one request inside a transaction: from the log, from EXEC, from a script.
pub fn run(txn: &mut Txn<'_>, request: &[Bytes]) -> Result<Reply> {
    let command = table::resolve_at(txn.level(), request)?;
    run_args(txn, &mut Args::new(command, request))
}

/// The same for a request that was resolved before.
fn run_args(txn: &mut Txn<'_>, args: &mut Args<'_>) -> Result<Reply> {
    let (command, held) = (args.command(), txn.steps().held());
    args.set_level(txn.level());
    txn.steps().spend(args.rounding_steps())?;
    if command.names_database() {
        args.limit_databases(databases::count(&txn.view())?);
    }
    if lookups::may_have_many_keys(args.request()) {
        expect_keys(&txn.view(), [args.request()]);
    }
    txn.begin_event(command.event);
    let reply = match command.handler {
        Handler::Write { apply, .. } => apply(txn, args),
        Handler::Read { read, .. } => read(&txn.view(), args),
        Handler::Sample { sample, .. } => {
            let seed = txn.rng().next_u64();
            sample(&txn.view(), args, seed)
        }
        Handler::Local(answer) => Ok(answer(args)?),
        Handler::Session(verb) => in_transaction(txn, verb.parse(args)?),
        Handler::Admin(_) | Handler::Container => Err(not_in_the_log().into()),
    };
    // Also where a command went on after it had been told.
    txn.steps().check()?;
    txn.steps().release_to(held);
    let reply = reply?;
    if txn.records_effects() && command.is_write() {
        effects::record(txn, args, &reply)?;
        txn.steps().release_to(held);
    }
    // It is held until all of its entry is applied, on every replica.
    let bytes = reply.held_bytes() as u64;
    txn.steps().spend(bytes)?;
    txn.steps().reserve(bytes)?;
    Ok(reply)
}

/// Does something of which nothing stays behind if it fails.
pub fn attempt(
    txn: &mut Txn<'_>,
    work: impl FnOnce(&mut Txn<'_>) -> Result<Reply>,
) -> Result<Reply> {
    let before = txn.savepoint();
    let done = work(txn);
    match &done {
        Ok(_) => txn.release(before),
        Err(_) => txn.rollback(before),
    }
    done
}

/// Removes what has expired of one key, with the events and effects of a sweep. It selects `db`.
#[doc(hidden)]
pub fn remove_expired(txn: &mut Txn<'_>, db: u32, key: &[u8]) -> Result<()> {
    txn.select(db);
    txn.begin_event("hexpired");
    if txn.remove_expired(key)? && txn.records_effects() {
        let request = ["TALUS.SWEEP", "1"].map(Bytes::from);
        let sweep = table::resolve_at(txn.level(), &request)?;
        effects::record(txn, &Args::new(sweep, &request), &Reply::OK)?;
    }
    Ok(())
}

/// Fails if a key of another shard or a locked key was looked up since the last call.
#[doc(hidden)]
#[inline]
pub fn check_lookups(steps: &Steps, level: u32) -> Result<(), ReplyError> {
    match (steps.met_foreign(), steps.met_lock()) {
        (false, false) => Ok(()),
        (false, true) => Err(ReplyError::Locked),
        (true, _) if level >= COMPATIBILITY_LEVEL => Err(ReplyError::SpansShards),
        (true, _) => Err(ReplyError::CrossSlot),
    }
}

/// Answers one request that changes nothing, outside of the log. `seed` is the caller's chance.
pub fn read(view: &View<'_>, request: &[Bytes], seed: u64) -> Result<Reply> {
    resolve(request)?.answer(view, request, seed)
}

/// The same for a request that was resolved before, and has its budget if it needs one.
fn read_args(view: &View<'_>, args: &mut Args<'_>, seed: u64) -> Result<Reply> {
    args.set_level(view.level());
    view.steps().spend(args.rounding_steps())?;
    if lookups::may_have_many_keys(args.request()) {
        expect_keys(view, [args.request()]);
    }
    let held = view.steps().held();
    let reply = match args.command().handler {
        Handler::Read { read, .. } => read(view, args),
        Handler::Sample { sample, .. } => sample(view, args, seed),
        Handler::Local(answer) => Ok(answer(args)?),
        _ if args.command().is_script() => scripting::answer(view, args, seed, None),
        _ => Err(not_in_the_log().into()),
    };
    view.steps().release_to(held);
    view.steps().reserve(reply.as_ref().map_or(0, Reply::held_bytes) as u64)?;
    reply
}

fn within_read_budget(view: &View<'_>, read: impl FnOnce() -> Result<Reply>) -> Result<Reply> {
    let reply = view.steps().within_read_quota(read);
    reply.map_err(|(resource, quota)| limits::exceeded(resource, quota, ""))?
}

impl Command {
    /// As [`read`], for a request that was resolved before.
    pub fn answer(&'static self, view: &View<'_>, request: &[Bytes], seed: u64) -> Result<Reply> {
        let read = || read_args(view, &mut Args::new(self, request), seed);
        let reply = if self.needs_read_budget() { within_read_budget(view, read) } else { read() };
        check_lookups(view.steps(), view.level())?;
        reply
    }

    /// As [`Command::answer`], but piece by piece if the answer may be long.
    pub fn give(
        &'static self,
        view: &View<'_>,
        request: &[Bytes],
        seed: u64,
        out: &mut ReplyWriter<'_>,
    ) -> Result<()> {
        if let Handler::Read { give, .. } = self.handler
            && !self.needs_read_budget()
        {
            if lookups::may_have_many_keys(request) {
                expect_keys(view, [request]);
            }
            let args = &mut Args::new(self, request);
            args.set_level(view.level());
            view.steps().spend(args.rounding_steps())?;
            return give(view, args, out);
        }
        let _ = out.reply(&self.answer(view, request, seed)?);
        Ok(())
    }
}

/// As [`read`], in a transaction that changes nothing: there SELECT concerns what follows.
pub fn read_in_transaction(view: &mut View<'_>, request: &[Bytes], seed: u64) -> Result<Reply> {
    match unless_selecting(view, request)? {
        Some(command) => command.answer(view, request, seed),
        None => Ok(Reply::OK),
    }
}

/// As [`read_in_transaction`], but piece by piece if the answer may be long.
pub fn give_in_transaction(
    view: &mut View<'_>,
    request: &[Bytes],
    seed: u64,
    out: &mut ReplyWriter<'_>,
) -> Result<()> {
    if let Some(command) = unless_selecting(view, request)? {
        return command.give(view, request, seed, out);
    }
    let _ = out.reply(&Reply::OK);
    Ok(())
}

/// The command that is to answer from a view, unless the request has only selected a database of it.
fn unless_selecting(
    view: &mut View<'_>,
    request: &[Bytes],
) -> Result<Option<&'static Command>, ReplyError> {
    let command = resolve(request)?;
    let selected = selects(command, request);
    selected.into_iter().for_each(|db| view.select(db));
    Ok(selected.is_none().then_some(command))
}

/// The database that a request selects. The caller checks that the cluster has it.
pub fn selects(command: &'static Command, request: &[Bytes]) -> Option<u32> {
    let Handler::Session(verb) = command.handler else { return None };
    match verb.parse(&mut Args::new(command, request)) {
        Ok(SessionVerb::Select(db)) => Some(db),
        _ => None,
    }
}

/// What a session's command does to a transaction: only the database is a matter of both.
fn in_transaction(txn: &mut Txn<'_>, verb: SessionVerb) -> Result<Reply> {
    match verb {
        SessionVerb::Select(db) => {
            txn.select(db);
            Ok(Reply::OK)
        }
        _ => Err(not_in_the_log().into()),
    }
}

fn not_in_the_log() -> ReplyError {
    errors::refuse("ERR this command is answered by a node and cannot be part of the log")
}
