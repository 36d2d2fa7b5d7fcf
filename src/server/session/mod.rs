//! A connection's state, and what each of its requests asks for.
//!
//! [`Session::plan`] decides without I/O; the connection carries the plan out. The gates a request
//! passes stand here in order: well-formed, authenticated, permitted to its user, allowed to a
//! subscriber, not inside MULTI, served at its door, not refused for a script or a full disk, known to every member of
//! the cluster.

mod door;
mod numbering;
mod transaction;
mod user;
mod verbs;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use proto::log::v1::{Item, Request as LogRequest, Watch};
use resp::{Protocol, Reply, ReplyError, Request};

use crate::clients::Client;
use talus_base::clock::now;
use talus_base::config::Consistency;
use talus_commands::acl::{Caller, Context, Credentials, Denial, User, Users};
use talus_commands::verbs::{AdminVerb, Subscription};
use talus_commands::{Args, COMPATIBILITY_LEVEL, Command, Handler, Wait, restrictions};

pub use door::Door;
use numbering::Numbering;
use transaction::Transaction;
pub use transaction::{Exec, LocalStep};

/// Other clients wait while a write is checked. If that may take longer, the log finds its errors, within a budget.
const CHECK_STEPS_MAX: u64 = 1_000_000;

/// What must happen to answer a request.
#[derive(Debug)]
pub enum Plan {
    /// Nothing more: this is the answer.
    Reply(Reply),
    /// Read from one state, behind the read barrier.
    Read(Query),
    /// Put into the log.
    Write(&'static Command, Item),
    /// Read or write, as soon as there is something to answer.
    Block(Query, Wait),
    /// Run a transaction.
    Exec(Exec),
    /// Note the versions of these keys.
    Watch(Vec<Bytes>),
    /// Let the server do it.
    Admin(AdminVerb),
    /// Subscribe to something, or end that.
    Subscribe(Subscription),
    /// Push nothing any more, then answer RESET. Until then the connection spoke this protocol.
    Reset(Protocol),
    /// Answer, then close.
    Close(Reply),
}

/// A request that reads.
#[derive(Debug, Clone)]
pub struct Query {
    /// Its row.
    pub command: &'static Command,
    /// Its words.
    pub request: Request,
    /// The database it reads.
    pub db: u32,
    /// Whether it counts as a use of its keys.
    pub touches: bool,
    /// For a script, unless its user may do everything.
    pub caller: Option<Arc<Caller>>,
    /// As [`Item::author`].
    pub author: u64,
    /// How new the state must be.
    pub consistency: Consistency,
}

/// What a request takes in memory.
pub fn bytes_of(request: &[Bytes]) -> usize {
    request.iter().map(|word| word.len() + size_of::<Bytes>()).sum()
}

/// What a session must know of its node: who may connect, and what to say to them.
pub trait Gatekeeper {
    /// The users, as far as the log is applied here.
    fn users(&self) -> Arc<Users>;
    /// Who may log in here as a user.
    fn credentials(&self, user: &User) -> Credentials;
    /// Takes note that a client was refused as the user of that name.
    fn note_denial(&self, client: &Client, user: &[u8], denial: &Denial, context: Context);
    /// What the requests of a transaction may take together.
    fn transaction_bytes_max(&self) -> usize;
    /// What requests hear while a script is over `busy-reply-threshold`.
    fn busy(&self) -> Option<ReplyError>;
    /// Whether disks keep the data from growing.
    fn lacks_room(&self) -> bool;
    /// The node's role in Redis's words, for HELLO.
    fn role(&self) -> &'static str;
    /// By which door a client has come.
    fn door(&self, client: &Client) -> Door;
    /// Where clients reach the leader of a slot, if that is known to be another node: `host:port`, without brackets.
    fn leader_elsewhere(&self, slot: u16) -> Option<String>;
    /// The feature level that the log has reached here.
    fn level(&self) -> u32;
    /// The read level of a connection that has chosen none.
    fn consistency(&self) -> Consistency;
    /// See [`talus_commands::scripting::is_query`].
    fn is_query(&self, command: &Command, request: &[Bytes]) -> bool;
}

/// The state of one connection.
pub struct Session {
    client: Arc<Client>,
    door: Door,
    /// READONLY: reads are not redirected.
    reads_at_replicas: bool,
    protocol: Protocol,
    db: u32,
    /// That of the client's login, at hand without a lock.
    user: Arc<User>,
    authenticated: bool,
    transaction: Option<Transaction>,
    watches: Vec<Watch>,
    consistency: Consistency,
    numbering: Numbering,
    /// No reply is sent.
    is_silent: bool,
    /// So many replies more are left out.
    skips_left: u8,
    finished: Option<Finished>,
    /// The feature level of the log when it was last looked at: it only rises.
    level: u32,
}

/// A request that is not carried out as a part of a run, for the statistics and the slow log.
pub struct Finished {
    /// Its command.
    pub command: &'static Command,
    /// All of it.
    pub request: Request,
    /// What became of it.
    pub ending: Ending,
    /// When the session began with it, unless that only had to pass it on or refuse it.
    pub begun: Option<Instant>,
}

/// What becomes of a request, as Redis's `commandstats` tell them apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// Refused before it was looked into.
    Rejected,
    /// Looked into, and wrong.
    Failed,
    /// Answered by the session or the server.
    Answered,
}

impl Session {
    /// A fresh session, of the default user.
    pub fn new(client: Arc<Client>, gate: &dyn Gatekeeper) -> Self {
        let mut session = Self {
            door: gate.door(&client),
            reads_at_replicas: false,
            client,
            protocol: Protocol::Resp2,
            db: 0,
            user: Arc::default(),
            authenticated: false,
            transaction: None,
            watches: Vec::new(),
            consistency: gate.consistency(),
            numbering: Numbering::default(),
            is_silent: false,
            skips_left: 0,
            finished: None,
            level: storage::FIRST_LEVEL,
        };
        session.log_out(gate);
        session
    }

    /// The protocol of the next reply.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// The selected database.
    pub fn db(&self) -> u32 {
        self.db
    }

    /// Whether its user is known.
    pub fn is_authenticated(&self) -> bool {
        self.authenticated
    }

    /// Requests queued by MULTI; none outside of it.
    pub fn queued(&self) -> Option<usize> {
        self.transaction.as_ref().map(Transaction::len)
    }

    /// What it keeps of requests that were carried out: those that EXEC will, and what it watches.
    pub fn kept_bytes(&self) -> usize {
        let watched: usize = self.watches.iter().map(|w| w.key.len() + size_of::<Watch>()).sum();
        watched + self.transaction.as_ref().map_or(0, Transaction::bytes)
    }

    /// A refusal, which a transaction takes note of.
    pub fn refuse(&mut self, error: ReplyError) -> Plan {
        self.transaction.iter_mut().for_each(|transaction| transaction.spoil(&error));
        Plan::Reply(Reply::Error(error))
    }

    /// Whether the reply of the request just planned is sent.
    pub fn takes_reply(&mut self) -> bool {
        let is_skipped = self.skips_left > 0;
        self.skips_left = self.skips_left.saturating_sub(1);
        !self.is_silent && !is_skipped
    }

    /// Decides what a request for a command asks for.
    pub fn plan(
        &mut self,
        command: &'static Command,
        mut request: Request,
        gate: &dyn Gatekeeper,
    ) -> Plan {
        match self.user.config.renames.restore(u32::MAX, &request) {
            Ok(Cow::Borrowed(_)) => {}
            Ok(Cow::Owned(restored)) => request = restored,
            Err(unknown) => return self.refuse(unknown),
        }
        if let Err(error) = self.admit(command, &request, gate) {
            self.finished =
                Some(Finished { command, request, ending: Ending::Rejected, begun: None });
            return self.reject(command, error);
        }
        self.client.note_command(command, self.db);
        let planned = match self.transaction.is_some() && !command.is_immediate() {
            true => self.queue(command, request, gate.transaction_bytes_max()),
            false => self.plan_now(command, request, gate),
        };
        planned.unwrap_or_else(|error| self.refuse(error))
    }

    /// Whether a request may be looked into.
    fn admit(
        &mut self,
        command: &'static Command,
        request: &[Bytes],
        gate: &dyn Gatekeeper,
    ) -> Result<(), ReplyError> {
        command.check_arity(request)?;
        if self.needs_password(gate) && !command.needs_no_auth() {
            return Err(ReplyError::NoAuth);
        }
        let context = if self.transaction.is_some() { Context::Multi } else { Context::TopLevel };
        let db = self.transaction.as_ref().and_then(Transaction::db).unwrap_or(self.db);
        self.user.config.check_selected(db, command)?;
        self.authorize(db, command, request, context, gate)
            .map_err(|it| it.error(&self.user.name))?;
        if self.is_listening() && !command.is_for_subscribers() {
            return Err(ReplyError::SubscribedOnly(command.name.to_owned()));
        }
        let queued = self.transaction.is_some() && !command.is_immediate();
        if queued && command.is_refused_in_multi() {
            return Err(ReplyError::NotInMulti);
        }
        if self.door != Door::Standalone {
            self.pass_door(command, request, gate)?;
        }
        if let Some(busy) = gate.busy()
            && !command.is_allowed_when_busy()
        {
            return Err(busy);
        }
        // Before it takes room in the log. Scripts and transactions are refused when they are applied.
        let may_grow = command.is_denied_on_oom() && command.is_write();
        if may_grow && gate.lacks_room() && !queued && !command.is_script() {
            return Err(restrictions::disk_full());
        }
        // The options of older commands also depend on the level.
        if self.level < command.since_level.max(COMPATIBILITY_LEVEL) {
            self.level = gate.level();
        }
        command.check_level(self.level)
    }

    /// A refused request ends the transaction it was meant for: at its EXEC, or at once if it was
    /// the EXEC.
    fn reject(&mut self, command: &Command, error: ReplyError) -> Plan {
        let aborts =
            matches!(error, ReplyError::Arity(_) | ReplyError::NoPerm(_) | ReplyError::Busy(_));
        let redirects = matches!(error, ReplyError::Moved { .. } | ReplyError::CrossSlot);
        if command.name != "exec" || !(aborts || redirects) {
            return self.refuse(error);
        }
        self.transaction = None;
        self.watches.clear();
        if redirects {
            return Plan::Reply(Reply::Error(error));
        }
        let text = error.to_string();
        let because = text.strip_prefix("ERR ").unwrap_or(&text).to_owned();
        Plan::Reply(Reply::Error(ReplyError::ExecAbortBecause(because)))
    }

    fn plan_now(
        &mut self,
        command: &'static Command,
        request: Request,
        gate: &dyn Gatekeeper,
    ) -> Result<Plan, ReplyError> {
        // What joins a run is timed with that.
        let begun = (!command.is_read() && !command.is_write()).then(now);
        let args = &mut Args::new(command, &request);
        args.limit_databases(self.user.config.databases());
        let planned = match command.handler {
            _ if let Some(wait) = command.wait_of(&request) => {
                match command.is_write() && self.numbering.is_on() {
                    true => Err(numbering::cannot_block()),
                    false => Ok(Plan::Block(self.query(command, request.clone()), wait)),
                }
            }
            Handler::Local(answer) if command.is_for_subscribers() && self.is_listening() => {
                answer(args).map(pong)
            }
            Handler::Local(answer) => answer(args).map(Plan::Reply),
            Handler::Read { .. } | Handler::Sample { .. } => {
                return Ok(Plan::Read(self.query(command, request)));
            }
            // One that is taken for a read may turn out to write, and would have no number then.
            _ if command.is_script()
                && !(command.is_write() && self.numbering.is_on())
                && gate.is_query(command, &request) =>
            {
                return Ok(Plan::Read(self.query(command, request)));
            }
            Handler::Write { .. } if args.rounding_steps() > CHECK_STEPS_MAX => {
                return self.write(command, request);
            }
            Handler::Write { .. } => match args.check_write(self.level) {
                Ok(()) => return self.write(command, request),
                Err(error) => Err(error),
            },
            Handler::Session(verb) => verb.parse(args).and_then(|verb| self.carry_out(verb, gate)),
            Handler::Admin(verb) => verb.parse(args).map(Plan::Admin),
            Handler::Container => Err(ReplyError::Syntax),
        };
        let ending = if planned.is_ok() { Ending::Answered } else { Ending::Failed };
        self.finished = Some(Finished { command, request, ending, begun });
        planned
    }

    /// Whether its client takes whatever it hears for something that was published: a subscriber in RESP2.
    fn is_listening(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.client.is_subscriber()
    }

    /// The request just planned, unless it joined a run of reads or writes, or a transaction.
    pub fn take_finished(&mut self) -> Option<Finished> {
        self.finished.take()
    }

    fn query(&self, command: &'static Command, request: Request) -> Query {
        let caller = if command.is_script() { Caller::of(&self.user) } else { None };
        let author = self.author(command.is_script());
        let (db, touches, consistency) = (self.db, self.client.touches(), self.consistency);
        Query { command, request, db, touches, caller, author, consistency }
    }

    fn write(&mut self, command: &'static Command, request: Request) -> Result<Plan, ReplyError> {
        let requests = vec![LogRequest { args: request }];
        let (user, author) = (self.user.revision, self.author(command.is_script()));
        let item = self.number(Item { db: self.db, requests, user, author, ..Item::default() })?;
        Ok(Plan::Write(command, item))
    }

    fn author(&self, runs_script: bool) -> u64 {
        let tracking = &self.client.tracking;
        if runs_script { tracking.script_author() } else { tracking.author() }
    }

    /// Plans a step of a transaction that the log did not run.
    pub fn plan_local(&mut self, step: &LocalStep, gate: &dyn Gatekeeper) -> Plan {
        if let Err(denial) =
            self.authorize(self.client.db(), step.command, &step.request, Context::Multi, gate)
        {
            return Plan::Reply(Reply::Error(denial.error_in_exec()));
        }
        let exec = self.finished.take();
        let planned = self.plan_now(step.command, step.request.clone(), gate);
        self.finished = exec;
        // The reply to CLIENT REPLY SKIP itself is a part of that to EXEC.
        self.skips_left = self.skips_left.min(1);
        planned.unwrap_or_else(|error| Plan::Reply(Reply::Error(error)))
    }

    /// Notes the version that a watched key has.
    pub fn watch(&mut self, key: Bytes, version: u64) {
        let known = self.watches.iter().any(|w| w.db == self.db && w.key == key);
        if !known {
            self.watches.push(Watch { db: self.db, key, version });
        }
    }

    /// The session after EXEC: the databases it selected stay selected.
    pub fn select(&mut self, db: u32) {
        self.db = db;
    }
}

/// The answer to PING for a client that would take any other for something that was published.
fn pong(reply: Reply) -> Plan {
    let message = if let Reply::Bulk(message) = reply { message } else { Bytes::new() };
    Plan::Reply(Reply::Array(vec![Reply::bulk("pong"), Reply::Bulk(message)]))
}
