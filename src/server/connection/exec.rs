//! EXEC. A transaction that writes is one item of the log; one that only reads is answered from one state.
//!
//! What only the node can answer (INFO, CONFIG, …) is part of neither. It is asked for once it is known
//! that no watched key has changed, and has its place among the replies. If HELLO is part of it, all of them
//! are in the protocol that it chose; Redis changes to that amid the reply.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use proto::log::v1::Item;
use raft::Mutant;
use resp::{Protocol, Reply, ReplyError, ReplyWriter};
use storage::View;
use tokio::sync::oneshot;
use tokio::task::coop;

use super::Connection;
use super::limits::ELEMENTS_MAX;
use super::subscriber::subscribe_in_exec;
use crate::audit::Pending;
use crate::read::consistency::catch_up;
use crate::read::locks::{self, LocalWaits};
use crate::read::long_reads::{self, Outlet};
use crate::read::{self, refusal};
use crate::resources::long::Turn;
use crate::session::{Exec, Plan, Session};
use crate::shards::{Reader, Way};
use crate::tracking::cached_keys;
use crate::{Client, Replica, Server, no_room, node_commands, now};
use talus_commands::AdminVerb;
use talus_replication::keyspace;

impl Connection {
    /// Carries a transaction out, and writes its replies.
    ///
    /// # Errors
    /// When the connection broke, or replies were not taken.
    pub(crate) async fn exec(&mut self, exec: Exec) -> io::Result<()> {
        let exec = Arc::new(exec);
        let keys = || cached_keys(exec.requests());
        let remembered_in = self.client.tracking.period();
        self.server.observers.tracking.remember(&self.client, keys).await;
        self.answer_exec(&exec).await?;
        if self.client.tracking.period().is_some_and(|period| Some(period) != remembered_in) {
            // The transaction itself has asked for that, which the node heard after the keys were read.
            self.server.observers.tracking.invalidate_for(&self.client, &keys());
        }
        self.client.tracking.end_opting();
        Ok(())
    }

    async fn answer_exec(&mut self, exec: &Arc<Exec>) -> io::Result<()> {
        let begun = self.wire.begin();
        let data = match &exec.item {
            None => Reply::EMPTY_ARRAY,
            Some(item) if exec.writes => self.write_transaction(item).await,
            Some(item) => match self.read_transaction(exec, item).await? {
                Some(reply) => reply,
                None => return Ok(()),
            },
        };
        if exec.writes {
            self.audit_transaction(exec, &data);
        }
        let Reply::Array(data) = data else {
            // A watched key changed, or it was refused: nothing was done.
            self.reply(&data);
            return Ok(());
        };
        self.account_exec(exec, self.wire.took(begun));
        let mut locals = Vec::with_capacity(exec.locals.len());
        let session = &mut self.session;
        answer_locals(&self.server, &self.client, session, exec, &mut locals).await;
        let replies = exec.splice(data, locals);
        for (command, reply) in exec.commands.iter().zip(&replies) {
            if reply.is_error() {
                self.server.telemetry.failed(command.id);
            }
        }
        let reply = Reply::Array(replies);
        let has_written = exec.writes && exec.item.is_some();
        self.reply_at_length(if has_written { self.client.position.show(reply) } else { reply })
            .await
    }

    /// The replies of a transaction that changes nothing, unless they were given while they were made.
    async fn read_transaction(
        &mut self,
        exec: &Arc<Exec>,
        item: &Item,
    ) -> io::Result<Option<Reply>> {
        self.sample_items(std::slice::from_ref(item));
        let (server, client, level) =
            (Arc::clone(&self.server), Arc::clone(&self.client), exec.consistency);
        let shards = server.shards.load_full();
        let reader = Reader { server: &server, consistency: level, touches: client.touches() };
        let allowed = |reply| server.recheck_item(&client, item, level).map(|_| reply);
        let route = shards.route_of(keyspace::placement::one_slot(item).unwrap_or(0));
        let mut waits = LocalWaits::default();
        while let Some(replica) = route.serving() {
            route.count(1);
            let looked = async {
                catch_up(&route, &replica, &client, level).await?;
                allowed(read::look_for_item(reader, &replica, item).await?)
            };
            let reply = match looked.await {
                Ok(None) => self.read_at_length(&replica, exec, item).await?,
                looked => looked.transpose().map(Reply::from),
            };
            let has_left = |reply: &Reply| reply.is_error() && route.serving().is_none();
            if !reply.as_ref().is_some_and(|reply| shards.is_sent_on(reply) || has_left(reply)) {
                return Ok(reply);
            }
            let is_locked = matches!(reply, Some(Reply::Error(ReplyError::Locked)));
            if !is_locked || !Box::pin(waits.for_item(&server, &replica, item)).await {
                break;
            }
        }
        let reply = shards.dispatch(Way::Read(reader), std::slice::from_ref(item)).await.pop();
        Ok(if reply.as_ref().is_some_and(Reply::is_error) {
            reply
        } else {
            allowed(reply).transpose().map(Reply::from)
        })
    }

    async fn write_transaction(&mut self, item: &Item) -> Reply {
        if Mutant::TransactionAsTwoEntries.is_on() {
            return self.write_halves(item).await;
        }
        let reply = self.write(std::slice::from_ref(item)).await.swap_remove(0);
        self.client.position.note(reply)
    }

    /// What [`Mutant::TransactionAsTwoEntries`] does.
    async fn write_halves(&mut self, item: &Item) -> Reply {
        let (first, second) = item.requests.split_at(item.requests.len() / 2);
        let half = |requests: &[_]| Item { requests: requests.to_vec(), ..item.clone() };
        let rest = Item { watches: Vec::new(), ..half(second) };
        let mut replies = Vec::new();
        for item in [half(first), rest] {
            match self.write(&[item]).await.pop() {
                Some(Reply::Array(more)) => replies.extend(more),
                other => return other.unwrap_or(Reply::NullArray),
            }
        }
        Reply::Array(replies)
    }

    /// Counts the requests of a transaction that concern the data, of which each has taken its share of the time.
    fn account_exec(&self, exec: &Exec, took: Duration) {
        let each = took / (exec.commands.len() - exec.locals.len()).max(1) as u32;
        for (at, (command, request)) in exec.requests().enumerate() {
            if exec.locals.binary_search_by_key(&at, |step| step.at).is_err() {
                self.server.account(&self.client, command, request, each);
            }
        }
    }

    /// A reply that may have any number of elements: to encode many takes long.
    ///
    /// # Errors
    /// When the connection broke, or replies were not taken.
    pub(crate) async fn reply_at_length(&mut self, reply: Reply) -> io::Result<()> {
        if !self.wire.is_heard || elements(&reply) <= ELEMENTS_MAX {
            self.reply(&reply);
            return Ok(());
        }
        let protocol = self.session.protocol();
        let encode = move |_: &mut Turn| {
            let mut encoded = BytesMut::new();
            resp::encode(&reply, protocol, &mut encoded);
            encoded
        };
        let encoded = self.server.long.run("encoding a reply".into(), encode).await;
        if !self.wire.add(encoded).await? {
            self.reply(&Reply::Error(no_room()));
        }
        Ok(())
    }

    /// Answers a transaction that only reads, but takes long: its replies are written while they are made,
    /// for all of them together may be longer than memory. Returns the refusal, if it is one.
    async fn read_at_length(
        &mut self,
        replica: &Replica,
        exec: &Arc<Exec>,
        item: &Item,
    ) -> io::Result<Option<Reply>> {
        let begun = self.wire.begin();
        let (tell_unchanged, unchanged) = oneshot::channel();
        let (send_locals, locals) = oneshot::channel();
        let reading = Reading {
            server: Arc::clone(&self.server),
            exec: Arc::clone(exec),
            item: item.clone(),
            protocol: self.session.protocol(),
        };
        let touches = self.client.touches();
        let answer = move |view: &mut View<'_>, outlet: &mut Outlet<'_>| {
            view.count_uses(touches);
            reading.answer(view, outlet, tell_unchanged, locals)
        };
        let Self { server, client, session, wire, .. } = self;
        let own_part = async {
            if unchanged.await.is_ok() {
                // Who waits for it is gone if the client is.
                let _ = send_locals.send(locals_in_time(server, client, session, exec).await);
            }
            Ok(())
        };
        let relayed = long_reads::relay(server, replica, exec.consistency, "exec", wire, answer);
        let (answered, ()) = tokio::try_join!(relayed, own_part)?;
        if answered.is_ok() {
            self.account_exec(exec, self.wire.took(begun));
        }
        Ok(answered.err().map(Reply::Error))
    }
}

/// The replies to what only the node can answer.
struct Locals {
    replies: Vec<Reply>,
    /// That of the connection, now that these were carried out.
    protocol: Protocol,
}

/// Adds the replies to what only the node can answer, now that the transaction is sure to be carried out.
async fn answer_locals(
    server: &Arc<Server>,
    client: &Arc<Client>,
    session: &mut Session,
    exec: &Exec,
    replies: &mut Vec<Reply>,
) {
    session.select(exec.db_after);
    for step in &exec.locals {
        coop::consume_budget().await;
        let ready = server.before_login(client, step.command, &step.request).await;
        let mut begun = now();
        let mut plan = match ready {
            Ok(_turn) => session.plan_local(step, &**server),
            Err(error) => Plan::Reply(Reply::Error(error)),
        };
        begun += server.recheck_plan(client, &step.request, &mut plan).await.unwrap_or_default();
        let audited = Pending::begin(server, client, session, step.command, &step.request);
        let reply = match plan {
            Plan::Reply(reply) => reply,
            Plan::Admin(AdminVerb::Monitor) => Reply::Error(ReplyError::Raw(
                "ERR MONITOR isn't allowed for DENY BLOCKING client".into(),
            )),
            Plan::Admin(verb) => {
                Box::pin(node_commands::carry_out(server, client, verb.without_waiting())).await
            }
            Plan::Subscribe(asked) => subscribe_in_exec(server, client, &asked).await,
            _ => Reply::Error(ReplyError::NotInMulti),
        };
        Pending::finish(audited, &reply);
        replies.push(reply);
        server.account(client, step.command, &step.request, begun.elapsed());
    }
}

/// How long that may take while a thread and a snapshot are held.
const LOCALS_MAX: Duration = Duration::from_secs(5);

/// As [`answer_locals`], but within a limit.
async fn locals_in_time(
    server: &Arc<Server>,
    client: &Arc<Client>,
    session: &mut Session,
    exec: &Exec,
) -> Locals {
    let mut replies = Vec::with_capacity(exec.locals.len());
    let answered = answer_locals(server, client, session, exec, &mut replies);
    if server.replica.load_full().consensus.await_apply(LOCALS_MAX, answered).await.is_none() {
        let text = "timed out waiting for this command in the transaction";
        replies.resize(exec.locals.len(), Reply::Error(ReplyError::Uncertain(text)));
    }
    Locals { replies, protocol: session.protocol() }
}

/// A transaction that is read at length.
struct Reading {
    server: Arc<Server>,
    exec: Arc<Exec>,
    item: Item,
    protocol: Protocol,
}

impl Reading {
    /// Writes the replies from one state, unless a watched key has changed. If none has, that is told, and
    /// what only the node can answer comes by `locals`.
    fn answer(
        &self,
        view: &mut View<'_>,
        outlet: &mut Outlet<'_>,
        tell_unchanged: oneshot::Sender<()>,
        locals: oneshot::Receiver<Locals>,
    ) -> Result<(), ReplyError> {
        keyspace::placement::check(view, &self.item)?;
        locks::check_streamed(view, &self.item, self.exec.consistency)?;
        let holds = keyspace::watches_hold(view, &self.item.watches);
        if !holds.map_err(|fault| crate::damage::of_view(view, &fault))? {
            return outlet.write(self.protocol, |out| {
                let _ = out.reply(&Reply::NullArray);
                Ok(())
            });
        }
        view.select(self.item.db);
        // Whoever does not hear or answer that is gone.
        let _ = tell_unchanged.send(());
        let locals = outlet.pause(|| locals.blocking_recv());
        let Ok(Locals { replies, protocol }) = locals else { return Ok(()) };
        outlet.write(protocol, |out| {
            self.give_all(view, replies, out);
            Ok(())
        })
    }

    /// Gives the replies in the order of the queue.
    fn give_all(&self, view: &mut View<'_>, locals: Vec<Reply>, out: &mut ReplyWriter<'_>) {
        talus_commands::expect_keys(view, self.item.requests.iter().map(|it| &it.args[..]));
        out.array(self.exec.commands.len());
        let places = self.exec.locals.iter().map(|step| step.at);
        let mut locals = places.zip(locals).peekable();
        let mut requests = self.item.requests.iter();
        for (at, command) in self.exec.commands.iter().enumerate() {
            let succeeded = match locals.next_if(|(place, _)| *place == at) {
                Some((_, reply)) => {
                    let _ = out.reply(&reply);
                    !reply.is_error()
                }
                None => requests.next().is_some_and(|request| give_one(view, &request.args, out)),
            };
            if !succeeded {
                self.server.telemetry.failed(command.id);
            }
            if !out.is_wanted() {
                break;
            }
        }
    }
}

/// Gives the reply to one request. False if that is an error.
fn give_one(view: &mut View<'_>, request: &[Bytes], out: &mut ReplyWriter<'_>) -> bool {
    let seed = rand::random();
    // A fault abandons the read here, however much of the reply has left.
    let give = |out: &mut ReplyWriter<'_>| {
        talus_commands::give_in_transaction(view, request, seed, out).map_err(refusal)
    };
    match out.whole(give) {
        Ok(()) => true,
        Err(error) => {
            let _ = out.reply(&Reply::Error(error));
            false
        }
    }
}

/// How many elements there are in the reply to a transaction and in the replies that it holds.
fn elements(reply: &Reply) -> usize {
    match reply {
        Reply::Array(replies) => replies.len() + replies.iter().map(len).sum::<usize>(),
        Reply::Attribute { reply, .. } => elements(reply),
        other => len(other),
    }
}

/// How many elements a reply has; told by key, those of all keys.
fn len(reply: &Reply) -> usize {
    match reply {
        Reply::Array(replies) | Reply::Set(replies) => replies.len(),
        Reply::Map(pairs) | Reply::Pairs(pairs) => pairs.len(),
        Reply::ByKey(pairs) => pairs.iter().map(|(_, of_key)| 1 + len(of_key)).sum(),
        _ => 0,
    }
}
