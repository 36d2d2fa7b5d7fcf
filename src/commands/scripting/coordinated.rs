//! Runs a script on the coordinator of a cross-shard transaction, which passes its calls to the shards.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Calls, Message, Quota, Resource, Steps, Store};

use super::eval::{By, Eval};
use super::host::Data;
use super::scripts::{self, Script};
use super::source::Digest;
use super::{KEEP, Kind, steps};
use crate::acl::Caller;
use crate::errors::refuse;
use crate::{Args, Command, Error, Handler, Parse, Result, limits, table};

/// A script that uses more work or memory than this must ask for [`Operation::Escalate`].
const LIGHT_STEPS: u64 = 100_000_000;
const LIGHT_BYTES: u64 = 8 << 20;

/// What a script needs from its transaction.
pub enum Operation {
    /// Locks the declared keys, and runs this keyless step in the script's shard.
    Begin(Vec<Bytes>),
    /// Returns the source with this digest from any shard, or null.
    Search(Bytes),
    /// Applies this request in the script's shard, outside the transaction.
    Cache(Vec<Bytes>),
    /// Runs a command that the script is permitted to call.
    Call { db: u32, command: &'static Command, request: Vec<Bytes>, ignores_oom: bool },
    /// Returns the transaction's time in milliseconds.
    Time,
    /// Waits until the node can take another expensive script.
    Escalate,
}

/// The transaction of a script.
pub trait Coordinator {
    /// Blocks until an operation is done. `None` means that the attempt has ended.
    fn perform(&self, operation: Operation) -> Option<Reply>;

    /// Whether the attempt has ended.
    fn has_ended(&self) -> bool;
}

/// What an ordinary script takes from its log entry and its store.
pub struct Context {
    pub db: u32,
    pub databases: u32,
    pub level: u32,
    pub caller: Option<Arc<Caller>>,
    pub author: u64,
    pub seed: u64,
    pub quota: Quota,
    /// A local store that probably has the bytecode. It may be out of date.
    pub store: Arc<Store>,
}

/// How a script has ended.
pub struct Outcome {
    /// After `Err`, as opposed to an error reply, the transaction must abort.
    pub reply: Result<Reply, ReplyError>,
    pub calls: Calls,
    /// The steps that publish its messages.
    pub messages: Vec<Vec<Bytes>>,
}

/// Runs EVAL, FCALL or one of their variants on this thread.
pub fn run(context: Context, coordinator: Box<dyn Coordinator>, request: &[Bytes]) -> Outcome {
    let (steps, quota) = (Steps::at_level(context.level), context.quota);
    // As in the log, storing the arguments does not count towards the limit.
    let memory = quota.memory.saturating_add(2 * bytes_of(request));
    steps.grant_quota(Quota { memory, ..quota });
    let execution = Execution {
        light_budget: Cell::new(Some(steps.budget().saturating_sub(LIGHT_STEPS))),
        context,
        coordinator,
        steps,
        calls: RefCell::default(),
        messages: RefCell::default(),
        allows_oom: Cell::new(false),
        has_written: Cell::new(false),
    };
    let reply = match execution.evaluate(request) {
        Ok(reply) => Ok(reply),
        Err(Error::Reply(error)) if execution.has_effects() => Err(error),
        Err(Error::Reply(error)) => Ok(Reply::Error(error)),
        Err(Error::TooMuch) => {
            let resource = execution.steps.exceeded().unwrap_or(Resource::Work);
            Err(limits::exceeded(resource, quota, ", and was not carried out"))
        }
        Err(Error::Fault(fault)) => Err(refuse(format!("ERR the script has failed: {fault}"))),
    };
    Outcome { reply, calls: execution.calls.take(), messages: execution.messages.take() }
}

fn bytes_of(request: &[Bytes]) -> u64 {
    request.iter().map(|word| (word.len() + size_of::<Bytes>()) as u64).sum()
}

/// The state of a running script.
pub struct Execution {
    pub(super) context: Context,
    pub(super) steps: Steps,
    pub(super) calls: RefCell<Calls>,
    coordinator: Box<dyn Coordinator>,
    messages: RefCell<Vec<Vec<Bytes>>>,
    /// The remaining budget at which it escalates, unless it has done so.
    light_budget: Cell<Option<u64>>,
    allows_oom: Cell<bool>,
    has_written: Cell<bool>,
}

impl Execution {
    fn evaluate(&self, request: &[Bytes]) -> Result<Reply> {
        let command = table::resolve_at(self.context.level, request)?;
        let eval = Eval::parse(&mut Args::new(command, request))?;
        let script = match eval.form.by {
            By::Source => self.find_or_compile(&eval.script)?,
            By::Digest => self.find_in_any_shard(&eval.script)?,
            By::Name => {
                self.find(Kind::Library, eval.script.clone())?.ok_or_else(|| By::Name.missing())?
            }
        };
        self.allows_oom.set(script.access.allows_oom());
        let reply = eval.run(&script, Data::Coordinated { run: self, seed: self.context.seed })?;
        self.steps.hold(reply.held_bytes() as u64)?;
        Ok(reply)
    }

    /// Copies the script to its home shard if only another one has it.
    fn find_in_any_shard(&self, digest: &Bytes) -> Result<Script> {
        if let Some(script) = self.find(Kind::Script, digest.clone())? {
            return Ok(script);
        }
        let Reply::Bulk(source) = self.perform(Operation::Search(digest.clone()))? else {
            return Err(ReplyError::NoScript.into());
        };
        self.compile_and_cache(scripts::digest(&source, &self.steps)?, &source)
    }

    fn find_or_compile(&self, source: &Bytes) -> Result<Script> {
        let (digest, level) = (scripts::digest(source, &self.steps)?, self.context.level);
        if let Some(script) = self.find(Kind::Script, Bytes::copy_from_slice(&digest))? {
            return Ok(script.reclassified(source, level));
        }
        self.compile_and_cache(digest, source)
    }

    fn compile_and_cache(&self, digest: Digest, source: &Bytes) -> Result<Script> {
        let script = Script::compile(digest, source, &self.steps, self.context.level)?;
        // If this fails, a later EVALSHA may get NOSCRIPT, as after an eviction.
        self.perform(Operation::Cache(vec![KEEP.into(), source.clone()]))?;
        Ok(script)
    }

    fn find(&self, kind: Kind, name: Bytes) -> Result<Option<Script>> {
        let known = self.local_copy(kind, &name);
        let reply = self.perform(Operation::Begin(steps::find_step(kind, name, known.as_ref())))?;
        Ok(steps::found(reply, known)?)
    }

    fn local_copy(&self, kind: Kind, name: &[u8]) -> Option<Script> {
        let view = self.context.store.view(0, 0);
        view.steps().spare_files();
        steps::find(&view, kind, name).ok().flatten()
    }

    /// The end of the attempt becomes [`Error::TooMuch`], which Lua cannot catch.
    fn perform(&self, operation: Operation) -> Result<Reply> {
        self.coordinator.perform(operation).ok_or(Error::TooMuch)
    }

    fn has_effects(&self) -> bool {
        self.has_written.get() || !self.messages.borrow().is_empty()
    }

    /// Charges work, and checks that the script may continue.
    pub(super) fn spend(&self, count: u64) -> Result<()> {
        self.steps.spend(count)?;
        if let Some(light) = self.light_budget.get()
            && (self.steps.budget() < light || self.steps.memory_used() > LIGHT_BYTES)
        {
            self.light_budget.set(None);
            self.perform(Operation::Escalate)?;
        }
        if self.coordinator.has_ended() { Err(Error::TooMuch) } else { Ok(()) }
    }

    pub(super) fn call(&self, db: u32, args: &mut Args<'_>) -> Result<Reply> {
        let command = args.command();
        let reply = if let Handler::Local(answer) = command.handler {
            answer(args)?
        } else {
            // As in Redis, a script that has begun to write is not stopped by a full store.
            let ignores_oom = self.allows_oom.get() || self.has_written.get();
            self.has_written.set(self.has_written.get() || command.is_write());
            let request = args.request().to_vec();
            // The transaction may hold the request until it ends.
            self.steps.retain(bytes_of(&request));
            self.spend(0)?;
            self.perform(Operation::Call { db, command, request, ignores_oom })?
        };
        self.steps.hold(reply.held_bytes() as u64)?;
        Ok(reply)
    }

    pub(super) fn time_ms(&self) -> Result<u64> {
        match self.perform(Operation::Time)? {
            Reply::Integer(time) => Ok(time.cast_unsigned()),
            _ => Err(refuse("ERR the transaction's time is unknown").into()),
        }
    }

    pub(super) fn publish(&self, message: Message) {
        let step = steps::publish_step(message);
        self.steps.retain(bytes_of(&step));
        self.messages.borrow_mut().push(step);
    }
}
