//! Records audited Redis commands with their outcome: single requests, pipelines, transactions and scripts.

use bytes::Bytes;
use proto::log::v1::Item;
use resp::Reply;

use super::{Audit, CANCELLED, Entry, rules};
use crate::connection::Connection;
use crate::session::{Exec, Finished, Gatekeeper, Plan, Session};
use crate::{Client, Server};
use talus_base::clock::wall_clock_ms;
use talus_commands::{AdminVerb, Command, selects};
use talus_replication::keyspace::flushes::ScriptFlush;

/// An audited command in progress. Its entry is written on drop, so that a cancelled command has one too.
pub struct Pending {
    audit: Audit,
    entry: Entry,
    command: &'static Command,
    request: Vec<Bytes>,
    db: u32,
    succeeded: bool,
}

impl Pending {
    /// Returns `None` if the command is not audited here.
    #[inline]
    pub fn begin(
        server: &Server,
        client: &Client,
        session: &Session,
        command: &'static Command,
        request: &[Bytes],
    ) -> Option<Box<Self>> {
        // A connection without a local port serves an HTTP request, which has its own entry.
        if !rules::is_audited(command, request) || client.local_address().port() == 0 {
            return None;
        }
        let user = session.user();
        let is_known = session.is_authenticated() || server.credentials(user).is_open();
        let entry = Entry {
            time_ms: wall_clock_ms(),
            who: is_known.then(|| who(&user.name)),
            from: client.address().ip().to_canonical().to_string(),
            what: command.name.replace('|', " ").to_uppercase(),
            subject: String::new(),
            outcome: CANCELLED.into(),
        };
        let (audit, request, db) = (server.observers.audit.clone(), request.to_vec(), session.db());
        Some(Box::new(Self { audit, entry, command, request, db, succeeded: false }))
    }

    /// Writes the entry, if there is one.
    #[inline]
    pub fn finish(pending: Option<Box<Self>>, reply: &Reply) {
        if let Some(mut pending) = pending {
            pending.entry.outcome = rules::outcome(pending.command, reply);
            pending.succeeded = match reply {
                Reply::Attribute { reply, .. } => !reply.is_error(),
                reply => !reply.is_error(),
            };
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.entry.outcome.is_empty() {
            let subject = rules::subject(self.command, &self.request, self.db, self.succeeded);
            self.audit.keep(Entry { subject, ..std::mem::take(&mut self.entry) });
        }
    }
}

impl Connection {
    /// Audits a request that is not part of a run. Returns its entry if the reply is not known yet.
    pub(crate) fn audit_plan(
        &self,
        finished: Option<&Finished>,
        plan: &Plan,
    ) -> Option<Box<Pending>> {
        let Finished { command, request, .. } = finished?;
        let mut pending =
            Pending::begin(&self.server, &self.client, &self.session, command, request)?;
        match plan {
            Plan::Reply(reply) => {
                Pending::finish(Some(pending), reply);
                return None;
            }
            // A successful shutdown never replies. Only a failure adds a second entry.
            Plan::Admin(AdminVerb::Shutdown(how)) if !how.abort => {
                pending.audit.keep(Entry { outcome: "started".into(), ..pending.entry.clone() });
                pending.entry.outcome.clear();
            }
            _ => {}
        }
        Some(pending)
    }

    /// Audits a run of writes.
    pub(crate) fn audit_writes(
        &self,
        commands: &[&'static Command],
        items: &[Item],
        replies: &[Reply],
    ) {
        for ((command, item), reply) in commands.iter().zip(items).zip(replies) {
            if let Some(request) = item.requests.first() {
                self.audit_write(command, &request.args, item.db, reply);
            }
        }
    }

    /// Audits the replicated part of a transaction, given the log's reply to it.
    pub(crate) fn audit_transaction(&self, exec: &Exec, reply: &Reply) {
        let is_replicated = |at: &usize| exec.locals.binary_search_by_key(at, |it| it.at).is_err();
        let requests = exec.requests().enumerate().filter(|(at, _)| is_replicated(at));
        let mut db = self.session.db();
        for (at, (_, (command, request))) in requests.enumerate() {
            db = selects(command, request).unwrap_or(db);
            let reply = match reply {
                Reply::Array(replies) if at < replies.len() => &replies[at],
                Reply::Error(_) => reply,
                // A watched key changed, so nothing ran.
                _ => return,
            };
            self.audit_write(command, request, db, reply);
        }
    }

    #[inline]
    fn audit_write(&self, command: &'static Command, request: &[Bytes], db: u32, reply: &Reply) {
        let mut pending =
            Pending::begin(&self.server, &self.client, &self.session, command, request);
        if let Some(pending) = &mut pending {
            pending.db = db;
        }
        Pending::finish(pending, reply);
    }
}

impl Audit {
    /// Scripts run during apply, where the client's address is not known.
    pub(crate) fn keep_script(&self, flush: &ScriptFlush) {
        self.keep(Entry {
            time_ms: wall_clock_ms(),
            who: Some(who(&flush.user)),
            from: "script".into(),
            what: flush.commands.join(", "),
            subject: Vec::from_iter(flush.databases.iter().map(|db| format!("db {db}"))).join(", "),
            outcome: if flush.databases.is_empty() { "no effect" } else { "done" }.into(),
        });
    }
}

fn who(user: &[u8]) -> String {
    format!("user {}", rules::text(user))
}
