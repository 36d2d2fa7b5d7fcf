//! What a script can call. Every command passes [`ScriptHost::admit`], and the check of its caller.
//!
//! A script sees nothing of its node: TIME is log time, PUBLISH counts no subscribers, INFO tells the version
//! alone, and what else a node would answer is refused.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use lua::{Abort, Host};
use rand::Rng as _;
use resp::{Reply, ReplyError};
use storage::{Message, Restrictions, Steps, Txn, View};

use super::Control;
use super::coordinated::Execution;
use super::memory::{self, Baseline, out_of_memory};
use crate::acl::Caller;
use crate::errors::refuse;
use crate::{AdminVerb, Args, Command, Error, Group, Handler, Result, SessionVerb};
use crate::{COMPATIBILITY_LEVEL, Want, restrictions, table};

/// What a script works on.
pub enum Data<'a, 's> {
    Log(&'a mut Txn<'s>),
    /// With the reader's chance.
    Committed {
        view: &'a View<'s>,
        seed: u64,
        control: Option<&'a Control>,
    },
    /// The shards of a cross-shard transaction.
    Coordinated {
        run: &'a Execution,
        seed: u64,
    },
}

impl Data<'_, '_> {
    pub fn steps(&self) -> &Steps {
        match self {
            Self::Log(txn) => txn.steps(),
            Self::Committed { view, .. } => view.steps(),
            Self::Coordinated { run, .. } => &run.steps,
        }
    }

    /// Reads a fact from the state, or from the coordinator of a script that has no state.
    fn look<T>(&self, read: impl FnOnce(&View<'_>) -> T, ask: impl FnOnce(&Execution) -> T) -> T {
        match self {
            Self::Log(txn) => read(&txn.view()),
            Self::Committed { view, .. } => read(view),
            Self::Coordinated { run, .. } => ask(run),
        }
    }
}

pub struct ScriptHost<'a, 's> {
    data: Data<'a, 's>,
    may_write: bool,
    /// The keys that it declares, until it first reads.
    declared: &'a [Bytes],
    /// None if it may do everything.
    caller: Option<Arc<Caller>>,
    /// The database that the script has selected: its caller's stays as it is.
    db: u32,
    level: u32,
    is_split: bool,
    baseline: Baseline,
    /// Why it is aborted, if it is.
    reason: Error,
}

/// The Redis version that scripts see. It affects what a log entry does, so it changes only with the feature level.
pub fn redis_version_at(level: u32) -> &'static str {
    if level >= COMPATIBILITY_LEVEL { "7.4.0" } else { "7.2.4" }
}

fn unknown_command() -> ReplyError {
    refuse("ERR Unknown Redis command called from script")
}

fn not_allowed() -> ReplyError {
    refuse("ERR This Redis command is not allowed from script")
}

fn read_only() -> ReplyError {
    refuse("ERR Write commands are not allowed from read-only scripts.")
}

impl<'a, 's> ScriptHost<'a, 's> {
    /// Runs a script. After an error, as opposed to a reply that is one, nothing that it did may stay.
    pub fn run(
        data: Data<'a, 's>,
        may_write: bool,
        declared: &'a [Bytes],
        script: impl FnOnce(&mut Self) -> Result<Reply, Abort>,
    ) -> Result<Reply> {
        let (db, level, caller, is_split) = data.look(
            |view| (view.db(), view.level(), view.caller::<Caller>(), view.is_split()),
            |run| (run.context.db, run.context.level, run.context.caller.clone(), true),
        );
        let (baseline, reason) = (Baseline::of(data.steps()), Error::TooMuch);
        let mut host =
            Self { data, may_write, declared, caller, db, level, is_split, baseline, reason };
        let reply = script(&mut host);
        baseline.restore(host.data.steps());
        if let Data::Log(txn) = host.data {
            txn.select(db);
        }
        reply.map_err(|abort| match abort {
            Abort::Host => host.reason,
            Abort::Memory => out_of_memory().into(),
        })
    }

    /// The request with its command's original name, unless `rename-command` has removed the name that it uses.
    fn restore_name<'r>(&self, request: &'r [Bytes]) -> Option<Cow<'r, [Bytes]>> {
        let Some(caller) = &self.caller else { return Some(request.into()) };
        caller.user.config.renames.restore(self.level, request).ok()
    }

    /// The row of a request that the script may make.
    fn admit(&self, request: &[Bytes]) -> Result<&'static Command, ReplyError> {
        let command = match table::resolve_at(self.level, request) {
            Ok(command) if !command.is_internal() => command,
            Err(ReplyError::Arity(_)) => {
                return Err(refuse("ERR Wrong number of args calling Redis command from script"));
            }
            _ => return Err(unknown_command()),
        };
        let waits = command.wait_of(request).map(|wait| wait.want);
        if command.is_refused_in_scripts() {
            Err(not_allowed())
        } else if self.is_split && !command.stays_with_keys() {
            self.admit_wide(command).map(|()| command)
        } else if command.is_write() && !self.may_write {
            Err(read_only())
        } else if self.level < COMPATIBILITY_LEVEL
            && matches!(waits, Some(Want::Entry | Want::Delivery(_)))
            // At these levels, CLAIM is a syntax error.
            && command.claim_probes(request).is_none()
        {
            let name = request[0].escape_ascii();
            Err(refuse(format!("ERR {name} command is not allowed with BLOCK option from scripts")))
        } else {
            Ok(command)
        }
    }

    /// Of the commands that concern all shards, only listings are allowed, and they need a cross-shard transaction.
    fn admit_wide(&self, command: &Command) -> Result<(), ReplyError> {
        let is_listing = matches!(command.name, "keys" | "scan" | "dbsize" | "randomkey");
        if !is_listing || self.level < COMPATIBILITY_LEVEL {
            return Err(crate::needs_one_shard(&format!("'{}' in a script", command.name)));
        }
        if matches!(self.data, Data::Coordinated { .. }) {
            return Ok(());
        }
        self.data.steps().note_foreign();
        Err(ReplyError::CrossSlot)
    }

    fn carry_out(&mut self, request: &[Bytes]) -> Result<Reply> {
        let request = &*self.restore_name(request).ok_or_else(unknown_command)?;
        let command = self.admit(request)?;
        if let Some(caller) = &self.caller {
            caller.authorize_in(self.db, command, request, self.data.steps())?;
        }
        if let Data::Log(txn) = &mut self.data
            && command.is_write()
        {
            restrictions::admit(txn.restrictions, command)?;
            // A script that has begun to write is not stopped halfway.
            txn.restrictions = Restrictions::default();
        }
        match &mut self.data {
            Data::Log(txn) => txn.note_call(command.id, self.db, request),
            Data::Committed { view, .. } => view.note_call(command.id, self.db, request),
            Data::Coordinated { run, .. } => {
                run.calls.borrow_mut().note(command.id, self.db, request)
            }
        }
        if command.is_read() {
            self.note_reads(command, request)?;
        }
        let args = &mut Args::from_script(command, request);
        if command.names_database() {
            let count = self.data.look(crate::databases::count, |run| Ok(run.context.databases));
            args.limit_databases(count?);
        }
        match command.handler {
            Handler::Admin(verb) => self.answer_for_node(verb.parse(args)?),
            Handler::Session(verb) => {
                let SessionVerb::Select(db) = verb.parse(args)? else {
                    return Err(not_allowed().into());
                };
                self.db = db;
                Ok(Reply::OK)
            }
            // COMMAND and HELP change with the version that a replica runs.
            Handler::Local(_) if command.group == Group::Server || command.verb() == "help" => {
                Err(not_allowed().into())
            }
            _ => self.on_data(args),
        }
    }

    /// For CLIENT TRACKING: the keys that are read, as in Redis 7.2, and with them those declared, as before it.
    fn note_reads(&mut self, command: &Command, request: &[Bytes]) -> Result<(), storage::Error> {
        let read = command.keys_of(request).map(|(key, _)| key);
        let keys = std::mem::take(&mut self.declared).iter().chain(read);
        match &mut self.data {
            Data::Log(txn) => txn.note_reads(keys),
            Data::Committed { view, .. } => view.note_reads(keys),
            Data::Coordinated { run, .. } => {
                run.calls.borrow_mut().note_reads(run.context.author, keys, &run.steps)
            }
        }
    }

    /// `redis.acl_check_cmd`
    fn is_permitted(&self, request: &[Bytes]) -> Result<Reply> {
        let request = &*self.restore_name(request).unwrap_or_default();
        let command = match table::resolve_at(self.level, request) {
            Ok(command) if !command.is_internal() => command,
            Err(ReplyError::Arity(_)) if self.level >= COMPATIBILITY_LEVEL => {
                return Err(refuse("ERR Wrong number of args for redis.acl_check_cmd()").into());
            }
            _ => return Err(refuse("ERR Invalid command passed to redis.acl_check_cmd()").into()),
        };
        let Some(caller) = &self.caller else { return Ok(Reply::Bool(true)) };
        Ok(Reply::Bool(caller.lacks_in(self.db, command, request, self.data.steps())?.is_none()))
    }

    /// What the script hears, unless it has to end.
    fn tell(&mut self, outcome: Result<Reply>) -> Result<Reply, Abort> {
        match outcome {
            Err(Error::Reply(error)) => Ok(error.into()),
            outcome => outcome.map_err(|reason| self.abort(reason)),
        }
    }

    fn abort(&mut self, reason: Error) -> Abort {
        self.reason = reason;
        Abort::Host
    }

    fn on_data(&mut self, args: &mut Args<'_>) -> Result<Reply> {
        match self.data {
            Data::Log(ref mut txn) => {
                txn.select(self.db);
                crate::attempt(txn, |txn| crate::run_args(txn, args))
            }
            Data::Committed { view, .. } => {
                let seed = self.seed();
                view.in_database(self.db, || crate::read_args(view, args, seed))
            }
            Data::Coordinated { run, .. } => run.call(self.db, args),
        }
    }

    fn answer_for_node(&mut self, verb: AdminVerb) -> Result<Reply> {
        match (verb, &mut self.data) {
            (AdminVerb::Time, data) => {
                let now = data.look(|view| Ok(view.clock()), Execution::time_ms)?;
                Ok(Reply::Array(
                    [now / 1000, now % 1000 * 1000].map(|it| Reply::bulk(it.to_string())).into(),
                ))
            }
            (AdminVerb::Info { .. }, _) => Ok(Reply::text(format!(
                "# Server\r\nredis_version:{}\r\n",
                redis_version_at(self.level)
            ))),
            // A script cannot block, and its writes have not been acknowledged yet.
            (AdminVerb::Wait { .. }, _) if self.level >= COMPATIBILITY_LEVEL => {
                Ok(Reply::Integer(0))
            }
            (AdminVerb::WaitAof { .. }, _) if self.level >= COMPATIBILITY_LEVEL => {
                Ok(Reply::Array(vec![Reply::Integer(0); 2]))
            }
            (AdminVerb::Publish { sharded, channel, message }, Data::Log(txn))
                if self.may_write =>
            {
                txn.add_message(Message { sharded, channel, payload: message });
                Ok(Reply::Integer(0))
            }
            (AdminVerb::Publish { sharded, channel, message }, Data::Coordinated { run, .. })
                if self.may_write =>
            {
                run.publish(Message { sharded, channel, payload: message });
                Ok(Reply::Integer(0))
            }
            (AdminVerb::Publish { .. }, _) => Err(read_only().into()),
            _ => Err(not_allowed().into()),
        }
    }
}

impl Host for ScriptHost<'_, '_> {
    fn spend(&mut self, steps: u64) -> Result<(), Abort> {
        let spent = match self.data {
            Data::Committed { view, control: Some(control), .. } => {
                control.spend(view.steps(), steps)
            }
            Data::Coordinated { run, .. } => run.spend(steps),
            _ => self.data.steps().spend(steps).map_err(Error::from),
        };
        spent.map_err(|reason| self.abort(reason))
    }

    fn call(&mut self, request: &[Bytes]) -> Result<Reply, Abort> {
        let outcome = self.carry_out(request);
        // The reply is void after a locked or out-of-range key. The script's caller turns the flag into its refusal.
        if self.data.steps().is_refused()
            && self.level >= COMPATIBILITY_LEVEL
            && matches!(outcome, Ok(_) | Err(Error::Reply(_)))
        {
            return Err(self.abort(ReplyError::CrossSlot.into()));
        }
        self.tell(outcome)
    }

    fn check_permission(&mut self, request: &[Bytes]) -> Result<Reply, Abort> {
        self.tell(self.is_permitted(request))
    }

    fn is_calibrated(&self) -> bool {
        self.data.steps().is_calibrated()
    }

    fn set_memory(&mut self, bytes: usize) -> Result<(), Abort> {
        self.baseline.set(self.data.steps(), bytes).map_err(|error| self.abort(error.into()))
    }

    fn memory_left(&self) -> Option<usize> {
        memory::left(self.data.steps())
    }

    fn redis_version(&self) -> &'static str {
        redis_version_at(self.level)
    }

    fn seed(&mut self) -> u64 {
        match &mut self.data {
            Data::Log(txn) => txn.rng().next_u64(),
            // The seeds of a reader's queries are neighbours, which must not show.
            Data::Committed { seed, .. } | Data::Coordinated { seed, .. } => {
                *seed = (*seed ^ *seed >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(1);
                *seed
            }
        }
    }
}
