//! MULTI, EXEC, DISCARD, WATCH.
//!
//! EXEC is one item of a log entry, or, if it changes nothing, answered from one state. What only a
//! node can answer (INFO, CLIENT LIST, …) is part of neither: it is answered afterwards, and put in its
//! place.

use bytes::Bytes;
use proto::log::v1::{Item, Request as LogRequest};
use resp::{Reply, ReplyError, Request};

use super::{Plan, Session, bytes_of};
use talus_base::config::Consistency;
use talus_commands::{Command, Handler, KeyFlags, selects};

/// Requests queued since MULTI.
#[derive(Debug, Default)]
pub struct Transaction {
    queue: Vec<(&'static Command, Request)>,
    bytes: usize,
    /// A request was refused, so EXEC will be.
    spoiled: bool,
    db: Option<u32>,
}

/// One step of a transaction that the node answers by itself.
#[derive(Debug)]
pub struct LocalStep {
    /// Its place among the replies.
    pub at: usize,
    /// Its row.
    pub command: &'static Command,
    /// Its words.
    pub request: Request,
}

/// A transaction to be run.
#[derive(Debug)]
pub struct Exec {
    /// The commands that were queued.
    pub commands: Vec<&'static Command>,
    /// What concerns the data; none when nothing does.
    pub item: Option<Item>,
    /// Whether any of it writes. If not, it does not go through the log.
    pub writes: bool,
    /// What does not, in ascending places.
    pub locals: Vec<LocalStep>,
    /// The database selected at its end.
    pub db_after: u32,
    /// How new the state must be, if it does not go through the log.
    pub consistency: Consistency,
}

impl Transaction {
    /// How many requests are queued.
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// The database of the last valid SELECT in the queue.
    pub fn db(&self) -> Option<u32> {
        self.db
    }

    /// Queues a request, unless EXEC will be refused anyway.
    fn push(
        &mut self,
        command: &'static Command,
        request: Request,
        bytes_max: usize,
    ) -> Result<(), ReplyError> {
        if self.spoiled {
            return Ok(());
        }
        let bytes = self.bytes + bytes_of(&request);
        if bytes > bytes_max {
            return Err(ReplyError::Raw(format!(
                "ERR the transaction is too large for the log: the limit is {bytes_max} bytes; split it, or raise \
                 raft.entry_bytes_max if that is set or an upgrade is not finalized, and otherwise proto-max-bulk-len"
            )));
        }
        self.bytes = bytes;
        self.queue.push((command, request));
        Ok(())
    }

    /// The keys of all queued requests.
    pub fn keys(&self) -> impl Iterator<Item = (&Bytes, KeyFlags)> {
        self.queue.iter().flat_map(|(command, request)| command.keys_of(request))
    }

    /// What the queued requests take in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes note of a refused request.
    pub fn spoil(&mut self, error: &ReplyError) {
        let harmless = matches!(error, ReplyError::NestedMulti | ReplyError::WatchInsideMulti);
        if !harmless {
            self.spoiled = true;
            self.queue = Vec::new();
            self.bytes = 0;
        }
    }
}

impl Session {
    pub(super) fn begin(&mut self) -> Result<Plan, ReplyError> {
        if self.transaction.is_some() {
            return Err(ReplyError::NestedMulti);
        }
        self.transaction = Some(Transaction::default());
        Ok(Plan::Reply(Reply::OK))
    }

    pub(super) fn queue(
        &mut self,
        command: &'static Command,
        request: Request,
        bytes_max: usize,
    ) -> Result<Plan, ReplyError> {
        let selected = self.selects(command, &request);
        if let Some(transaction) = &mut self.transaction {
            transaction.db = selected.or(transaction.db);
            transaction.push(command, request, bytes_max)?;
        }
        Ok(Plan::Reply(Reply::Simple("QUEUED".into())))
    }

    fn selects(&self, command: &'static Command, request: &[Bytes]) -> Option<u32> {
        selects(command, request).filter(|db| *db < self.user.config.databases())
    }

    pub(super) fn discard(&mut self) -> Result<Plan, ReplyError> {
        self.transaction.take().ok_or(ReplyError::DiscardWithoutMulti)?;
        self.watches.clear();
        Ok(Plan::Reply(Reply::OK))
    }

    pub(super) fn exec(&mut self) -> Result<Plan, ReplyError> {
        let transaction = self.transaction.take().ok_or(ReplyError::ExecWithoutMulti)?;
        let watches = std::mem::take(&mut self.watches);
        if transaction.spoiled {
            return Err(ReplyError::ExecAbort);
        }
        let commands = transaction.queue.iter().map(|(command, _)| *command).collect();
        let writes = transaction.queue.iter().any(|(command, _)| command.is_write());
        let db_after = self.db;
        // Only the latest state tells whether a watched key has changed.
        let consistency =
            if watches.is_empty() { self.consistency } else { Consistency::Linearizable };
        let mut exec =
            Exec { commands, item: None, writes, locals: Vec::new(), db_after, consistency };
        let mut requests = Vec::new();
        for (at, (command, request)) in transaction.queue.into_iter().enumerate() {
            // The user may have lost a permission since. Then the node answers, with a refusal.
            let is_denied = self.user.check_in(exec.db_after, command, &request).is_err();
            if let Some(db) = self.selects(command, &request).filter(|_| !is_denied) {
                exec.db_after = db;
            } else if is_denied || is_local(command) {
                exec.locals.push(LocalStep { at, command, request });
                continue;
            }
            requests.push(LogRequest { args: request });
        }
        if !requests.is_empty() || !watches.is_empty() {
            let author = self.author(exec.commands.iter().any(|command| command.is_script()));
            let (db, user) = (self.db, self.user.revision);
            let item =
                Item { db, transaction: true, watches, requests, user, author, ..Item::default() };
            exec.item = Some(if writes { self.number(item)? } else { item });
        }
        Ok(Plan::Exec(exec))
    }
}

/// Whether this node answers: its settings, its connections, its clock, and what needs no data, for which
/// others need not wait.
fn is_local(command: &Command) -> bool {
    matches!(command.handler, Handler::Admin(_) | Handler::Session(_) | Handler::Local(_))
}

impl Exec {
    /// All that was queued, in order.
    pub fn requests(&self) -> impl Iterator<Item = (&'static Command, &[Bytes])> {
        let mut data = self.item.iter().flat_map(|item| &item.requests);
        let mut locals = self.locals.iter().peekable();
        self.commands.iter().enumerate().filter_map(move |(at, command)| {
            let request = match locals.next_if(|step| step.at == at) {
                Some(step) => &step.request,
                None => &data.next()?.args,
            };
            Some((*command, &request[..]))
        })
    }

    /// Puts the replies about the data and those of the node in the order of the queue.
    pub fn splice(&self, data: Vec<Reply>, local: Vec<Reply>) -> Vec<Reply> {
        let mut data = data.into_iter();
        let mut local = self.locals.iter().map(|step| step.at).zip(local).peekable();
        let mut replies = Vec::new();
        loop {
            if let Some((_, reply)) = local.next_if(|(at, _)| *at == replies.len()) {
                replies.push(reply);
            } else if let Some(reply) = data.next() {
                replies.push(reply);
            } else {
                return replies;
            }
        }
    }
}
