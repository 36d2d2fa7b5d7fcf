//! One connection: read, decide, carry out, write.

pub(crate) mod accounting;
pub(crate) mod blocking;
pub(crate) mod exec;
pub(crate) mod limits;
pub(crate) mod listener;
pub(crate) mod oversize;
pub(crate) mod pace;
pub(crate) mod socket;
pub(crate) mod subscriber;
pub(crate) mod wire;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use proto::log::v1::Item;
use resp::{Decoder, Protocol, ProtocolError, Reply, Request};
use tokio::task::coop;

use self::accounting::{note_errors, trace_writes};
use self::blocking::keys_of;
use self::limits::{FREE_BYTES, RUN_BYTES_MAX, RUN_COMMANDS_MAX, WRITE_BYTES};
use self::pace::Pace;
use self::socket::Socket;
use self::wire::Wire;
use super::{Client, Server, monitor, no_room, now};
use crate::audit::Pending;
use crate::export::redis_replicas;
use crate::session::{Ending, Plan, Query, Session, bytes_of};
use crate::{node_commands, read};
use talus_base::telemetry::hot_keys::Countdown;
use talus_commands::{AdminVerb, Command};
use talus_replication::threads::{MANY_CLIENTS, Place};

/// A client's connection.
pub struct Connection {
    pub(super) server: Arc<Server>,
    pub(super) client: Arc<Client>,
    pub(super) wire: Wire,
    pub(super) session: Session,
    pub(super) decoder: Decoder,
    run: Run,
    pace: Pace,
    /// Until the next request whose keys are noted.
    pub(super) countdown: Countdown,
    /// Why the request that is being skipped exceeds the size limit, if it does.
    oversize: Option<resp::ReplyError>,
    closing: bool,
    place: Place,
    /// Nobody sees it any more when it ends, also by a panic of its task.
    _listed: Listed,
}

/// A connection's place in the list of clients, and among those who are sent pushes.
struct Listed {
    server: Arc<Server>,
    client: Arc<Client>,
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.server.clients.remove(self.client.id());
        self.server.pubsub.forget(&self.client);
        self.server.observers.monitors.remove(&self.client);
        self.server.observers.tracking.turn_off(&self.client);
    }
}

/// Requests in a row that are carried out together.
enum Run {
    Empty,
    Writes(Writes),
    Reads(Reads),
}

struct Writes {
    commands: Vec<&'static Command>,
    items: Vec<Item>,
    bytes: usize,
    words: usize,
}

impl Writes {
    fn new(room: usize) -> Self {
        let (commands, items) = (Vec::with_capacity(room), Vec::with_capacity(room));
        Self { commands, items, bytes: 0, words: 0 }
    }

    fn push(&mut self, command: &'static Command, item: Item) {
        for request in &item.requests {
            self.bytes += bytes_of(&request.args);
            self.words += request.args.len();
        }
        self.commands.push(command);
        self.items.push(item);
    }

    fn is_full(&self, words_max: usize) -> bool {
        let is_long = self.items.len() >= RUN_COMMANDS_MAX || self.words >= words_max;
        is_long || self.bytes >= RUN_BYTES_MAX
    }
}

struct Reads {
    queries: Vec<Query>,
    bytes: usize,
}

impl Reads {
    fn push(&mut self, query: Query) {
        self.bytes += bytes_of(&query.request);
        self.queries.push(query);
    }

    fn is_full(&self) -> bool {
        self.queries.len() >= RUN_COMMANDS_MAX || self.bytes >= RUN_BYTES_MAX
    }
}

impl Run {
    fn bytes(&self) -> usize {
        match self {
            Run::Empty => 0,
            Run::Writes(writes) => writes.bytes,
            Run::Reads(reads) => reads.bytes,
        }
    }
}

impl Connection {
    /// A connection that was just accepted.
    pub fn new(server: Arc<Server>, socket: Socket, client: Arc<Client>) -> Self {
        let has_latest_users = server.replica.load().consensus.reads_are_local();
        let session = Session::new(Arc::clone(&client), &*server);
        if has_latest_users && !server.lacks_users() {
            client.login.confirm();
        }
        let mut decoder = Decoder::new(server.config.resp_limits());
        decoder.set_authenticated(session.is_authenticated());
        let wire = Wire::new(Arc::clone(&server), Arc::clone(&client), socket);
        Self {
            _listed: Listed { server: Arc::clone(&server), client: Arc::clone(&client) },
            server,
            client,
            wire,
            session,
            decoder,
            run: Run::Empty,
            pace: Pace::default(),
            countdown: Countdown::default(),
            oversize: None,
            closing: false,
            place: Place::Clients,
        }
    }

    /// Serves the client until one side closes, here or where that is done better.
    pub async fn run(mut self) {
        match self.serve().await {
            Ok(None) => {}
            Ok(Some(place)) => return self.go_on_at(place),
            Err(error) => {
                tracing::debug!(%error, client = %self.client.address(), "connection lost");
            }
        }
        self.server.pubsub.leave(&self.client).await;
        self.client.mailbox.close().await;
        self.wire.close();
    }

    /// The place to go on at, if it is another one; what was read is to be carried out there.
    async fn serve(&mut self) -> io::Result<Option<Place>> {
        if !self.wire.input.is_empty() {
            self.answer().await?;
        }
        while !self.closing && self.wire.receive().await? {
            let place = self.best_place();
            if place != self.place {
                return Ok(Some(place));
            }
            if !self.wire.input.is_empty() {
                self.answer().await?;
            }
        }
        if !self.client.is_killed() {
            self.wire.drain().await?;
        }
        Ok(None)
    }

    fn best_place(&self) -> Place {
        let Server { threads, replica, shards, clients, .. } = &*self.server;
        let is_crowded = || shards.load().is_split() && clients.len() >= MANY_CLIENTS;
        match threads.place(&replica.load().consensus) {
            Place::Consensus if is_crowded() => Place::Clients,
            place => place,
        }
    }

    fn go_on_at(self, place: Place) {
        self.server.telemetry.counters.connections_moved.increment();
        let threads = self.server.threads.clone();
        threads.at(place).spawn(async move {
            match self.wire.moved() {
                Ok(wire) => Self { wire, place, ..self }.run().await,
                Err(error) => tracing::warn!(%error, "cannot move a connection to another thread"),
            }
        });
    }

    /// Carries out what was read, and writes the replies.
    async fn answer(&mut self) -> io::Result<()> {
        self.wire.finish_push().await?;
        // Who gets a reply has heard of what this node had applied before the request.
        self.take_invalidations(self.session.protocol()).await?;
        self.decoder.set_limits(self.server.config.resp_limits());
        self.turn().await?;
        self.client.note_db(self.session.db());
        self.wire.push().await?;
        self.client.note_turn(self.session.queued());
        self.closing |= self.client.is_killed();
        Ok(())
    }

    /// Carries out every whole request that has been read, unless the client is killed meanwhile.
    async fn turn(&mut self) -> io::Result<()> {
        while !self.closing && !self.client.is_killed() {
            match self.decoder.decode(&mut self.wire.input) {
                Ok(Some(request)) => {
                    self.request(request).await?;
                    // What needs neither log nor data never waits: others get a turn here.
                    coop::consume_budget().await;
                }
                Ok(None) => break,
                Err(error) => {
                    self.flush().await?;
                    self.refuse(error);
                }
            }
        }
        self.flush().await?;
        self.wire.kept = self.session.kept_bytes();
        self.expect().await
    }

    /// Sees to it that the rest of a large request finds room, or is dropped as it comes.
    async fn expect(&mut self) -> io::Result<()> {
        let announced = Some(self.decoder.announced_bytes()).filter(|bytes| *bytes > FREE_BYTES);
        if let Some(Err(error)) = announced.map(|_| self.check_announced()) {
            self.oversize = Some(error);
            self.decoder.skip(&mut self.wire.input);
        } else if !self.wire.expect(announced.unwrap_or(0)).await? {
            self.decoder.skip(&mut self.wire.input);
        }
        Ok(())
    }

    /// After bytes that are no request there is no next one to be found.
    fn refuse(&mut self, error: ProtocolError) {
        self.closing = true;
        match error {
            // As Redis does: whoever sends that much does not listen.
            ProtocolError::Request => {
                self.server.telemetry.counters.input_limit_disconnections.increment();
                tracing::warn!(client = %self.client.describe(), "closed: query buffer limit");
            }
            error => self.reply(&Reply::Error(error.into())),
        }
    }

    async fn request(&mut self, request: Request) -> io::Result<()> {
        let protocol = self.session.protocol();
        if is_http(&request) {
            return self.refuse_http().await;
        }
        let mut plan = self.plan(request).await?;
        self.decoder.set_authenticated(self.session.is_authenticated());
        self.session.publish_watches();
        let mut finished = self.session.take_finished();
        let mut begun = finished.as_ref().map(|finished| finished.begun.unwrap_or_else(now));
        if let Some(begun) = begun.as_mut().filter(|_| !matches!(self.run, Run::Empty)) {
            // The time of the run before it is not its own.
            let planned = now();
            self.flush_as(protocol).await?;
            *begun += planned.elapsed();
        }
        if let (Some(finished), Some(begun)) = (&mut finished, &mut begun) {
            match self.server.recheck_plan(&self.client, &finished.request, &mut plan).await {
                Some(waited) => *begun += waited,
                None => finished.ending = Ending::Rejected,
            }
            redis_replicas::reword_refusal(finished.command, &mut plan);
        }
        let is_heard = self.session.takes_reply();
        if is_heard != self.wire.is_heard || protocol != self.session.protocol() {
            self.flush_as(protocol).await?;
            self.wire.take_pushes(protocol).await?;
        }
        self.wire.is_heard = is_heard;
        if self.server.observers.monitors.has_any() {
            monitor::show(&self.server, &self.client, self.session.db(), &plan, finished.as_ref());
        }
        let audited = self.audit_plan(finished.as_ref(), &plan);
        let finished = finished.zip(begun.map(|at| self.wire.begun_at(at)));
        let ends_opting = self.ends_opting(&plan);
        self.carry_out(plan, audited).await?;
        if ends_opting {
            self.flush().await?;
            self.client.tracking.end_opting();
        }
        if let Some((finished, begun)) = finished {
            self.account_finished(&finished, begun);
        }
        if self.wire.output.len() >= WRITE_BYTES { self.wire.push().await } else { Ok(()) }
    }

    /// Whether this is the request that CLIENT CACHING was about, or the end of that transaction.
    fn ends_opting(&self, plan: &Plan) -> bool {
        let is_about_tracking = matches!(plan, Plan::Admin(AdminVerb::Tracking(_)));
        self.client.tracking.has_opted() && self.session.queued().is_none() && !is_about_tracking
    }

    /// As Redis does: a page in a browser may make it send requests here, in the body of a POST.
    async fn refuse_http(&mut self) -> io::Result<()> {
        self.closing = true;
        tracing::warn!(
            client = %self.client.describe(),
            "closed: possible SECURITY ATTACK: the client sent an HTTP POST or Host: line"
        );
        self.flush().await
    }

    /// A request without words is one that was dropped for want of room.
    async fn plan(&mut self, request: Request) -> io::Result<Plan> {
        let queued = self.session.kept_bytes() + bytes_of(&request);
        let fits =
            self.session.queued().is_none() || self.wire.keep(queued + self.run.bytes()).await?;
        if !fits || request.is_empty() {
            self.flush().await?;
            return Ok(self.session.refuse(self.oversize.take().unwrap_or_else(no_room)));
        }
        Ok(match self.find_command(&request) {
            // The user may become another one here, and all requests of a run must have the same.
            Ok(command)
                if command.needs_no_auth() || !self.server.access().is_current(&self.client) =>
            {
                self.flush().await?;
                Box::pin(self.plan_by_latest_user(command, request)).await
            }
            Ok(command) => self.session.plan(command, request, &*self.server),
            Err(unknown) => self.session.refuse(unknown),
        })
    }

    async fn carry_out(&mut self, plan: Plan, audited: Option<Box<Pending>>) -> io::Result<()> {
        let writes = self.server.pause.holds(true) && self.server.pauses_as_write(&plan);
        if self.server.pause.holds(writes) {
            self.flush().await?;
            Box::pin(self.wire.while_connected(self.server.pause.hold(writes))).await?;
        }
        match plan {
            Plan::Write(command, item) => self.join_writes(command, item).await?,
            Plan::Read(query) => self.join_reads(query).await?,
            Plan::Block(query, wait) => {
                self.flush().await?;
                self.sample_queries(std::slice::from_ref(&query));
                Box::pin(self.block(query, wait)).await?;
                self.take_invalidations(self.session.protocol()).await?;
            }
            Plan::Reply(reply) => {
                self.flush().await?;
                self.reply(&reply);
            }
            Plan::Close(reply) => {
                self.flush().await?;
                self.unsubscribe(self.session.protocol()).await?;
                self.client.mailbox.close().await;
                self.reply(&reply);
                self.closing = true;
            }
            Plan::Exec(exec) => {
                self.flush().await?;
                self.exec(exec).await?;
                self.wire.take_pushes(self.session.protocol()).await?;
            }
            Plan::Subscribe(asked) => {
                self.flush().await?;
                self.subscribe(&asked).await?;
            }
            Plan::Reset(spoken) => {
                self.flush().await?;
                self.unsubscribe(spoken).await?;
                self.reply(&Reply::simple("RESET"));
            }
            Plan::Watch(keys) => {
                self.flush().await?;
                let reply = self.watch(keys).await;
                self.reply(&reply);
            }
            Plan::Admin(AdminVerb::Sync(from)) => {
                self.flush().await?;
                self.closing = true;
                Box::pin(self.feed_replica(&from)).await?;
            }
            Plan::Admin(verb) => {
                self.flush().await?;
                let reply = Box::pin(self.ask_node(verb)).await?;
                Pending::finish(audited, &reply);
                self.reply_at_length(reply).await?;
                self.take_invalidations(self.session.protocol()).await?;
            }
        }
        Ok(())
    }

    async fn ask_node(&mut self, verb: AdminVerb) -> io::Result<Reply> {
        let blocks = matches!(
            verb,
            AdminVerb::Wait { .. } | AdminVerb::WaitAof { .. } | AdminVerb::Changes(_)
        );
        let mut reply = pin!(node_commands::carry_out(&self.server, &self.client, verb));
        match futures::poll!(&mut reply) {
            Poll::Ready(reply) => Ok(reply),
            Poll::Pending if blocks => self.wire.while_connected(reply).await,
            Poll::Pending => Ok(reply.await),
        }
    }

    async fn join_writes(&mut self, command: &'static Command, item: Item) -> io::Result<()> {
        let runs_alone = self.invalidates_first(command);
        if runs_alone
            || !matches!(&self.run, Run::Writes(writes) if !self.would_overtake(writes, command, &item))
        {
            self.flush().await?;
            self.run = Run::Writes(Writes::new(self.requests_ahead()));
        }
        let Run::Writes(writes) = &mut self.run else { return Ok(()) };
        writes.push(command, item);
        if runs_alone || writes.is_full(self.pace.words_max()) {
            self.flush().await
        } else {
            Ok(())
        }
    }

    /// Whether a write might take what those before it have brought for a client that waits.
    fn would_overtake(&self, before: &Writes, command: &Command, item: &Item) -> bool {
        let waiters = &self.server.observers.waiters;
        let is_another = before.commands.last().is_some_and(|last| last.id != command.id);
        is_another && waiters.has_any() && waiters.want_any(&keys_of(std::slice::from_ref(item)))
    }

    async fn join_reads(&mut self, query: Query) -> io::Result<()> {
        if !matches!(self.run, Run::Reads(_)) {
            self.flush().await?;
            self.run =
                Run::Reads(Reads { queries: Vec::with_capacity(self.requests_ahead()), bytes: 0 });
        }
        let Run::Reads(reads) = &mut self.run else { return Ok(()) };
        reads.push(query);
        if reads.is_full() { self.flush().await } else { Ok(()) }
    }

    /// For about how many requests a run needs room that begins now.
    fn requests_ahead(&self) -> usize {
        if self.wire.input.is_empty() { 1 } else { 16 }
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.flush_as(self.session.protocol()).await
    }

    /// Carries out the requests gathered so far and encodes their replies.
    async fn flush_as(&mut self, protocol: Protocol) -> io::Result<()> {
        match std::mem::replace(&mut self.run, Run::Empty) {
            Run::Empty => return Ok(()),
            Run::Writes(writes) => self.write_run(writes, protocol).await?,
            Run::Reads(reads) => self.read_run(&reads, protocol).await?,
        }
        self.take_invalidations(protocol).await
    }

    /// Appends a tracking client's queued pushes to its replies, so that both go out in one socket write.
    async fn take_invalidations(&mut self, protocol: Protocol) -> io::Result<()> {
        if self.client.tracking.is_on() && self.client.mailbox.has_some() {
            Box::pin(self.wire.take_pushes(protocol)).await?;
        }
        Ok(())
    }

    /// Whether the client's invalidation precedes the reply to a command. Redis does this for flushes only.
    fn invalidates_first(&self, command: &Command) -> bool {
        self.client.tracking.is_on() && matches!(command.name, "flushall" | "flushdb")
    }

    async fn write_run(&mut self, writes: Writes, protocol: Protocol) -> io::Result<()> {
        let begun = now();
        let replies = self.write(&writes.items).await;
        let took = begun.elapsed();
        self.server.telemetry.write.total.record(took);
        self.pace.note(writes.words, took);
        self.audit_writes(&writes.commands, &writes.items, &replies);
        let each = took / replies.len().max(1) as u32;
        if matches!(writes.commands[..], [command] if self.invalidates_first(command)) {
            self.take_invalidations(protocol).await?;
        }
        let words = |at: usize| Some(&writes.items.get(at)?.requests.first()?.args[..]);
        for (at, (reply, command)) in replies.into_iter().zip(&writes.commands).enumerate() {
            let reply = self.client.position.show(self.client.position.note(reply));
            let start = self.wire.produced();
            self.wire.reply(&reply, protocol);
            let bytes = self.wire.produced() - start;
            self.server.account_reply(&self.client, command, words(at).unwrap_or_default(), bytes);
            if reply.is_error() {
                self.server.telemetry.failed(command.id);
            }
        }
        self.account_run(writes.commands.iter().copied(), each, writes.bytes, words);
        Ok(())
    }

    /// Hands writes over to the log, and waits for their replies, which the client's position is yet to note.
    pub(super) async fn write(&mut self, items: &[Item]) -> Vec<Reply> {
        let shards = self.server.shards.load_full();
        self.sample_items(items);
        let mut span = self.server.telemetry.tracer.as_ref().and_then(|it| trace_writes(it, items));
        let mut replies =
            shards.write_for(&self.client, items, span.as_ref().map(|it| &it.own)).await;
        self.server.recheck_writes(&self.client, items, &mut replies).await;
        if self.server.observers.waiters.has_any() {
            Box::pin(self.yield_to_waiters(&shards, items)).await;
        }
        if let Some(span) = &mut span {
            note_errors(span, &replies);
        }
        replies
    }

    async fn read_run(&mut self, reads: &Reads, protocol: Protocol) -> io::Result<()> {
        let queries = &reads.queries[..];
        self.sample_queries(queries);
        let took = read::run(&self.server, queries, protocol, &mut self.wire).await?;
        let each = took / queries.len().max(1) as u32;
        let commands = queries.iter().map(|query| query.command);
        self.account_run(commands, each, reads.bytes, |at| {
            queries.get(at).map(|it| &it.request[..])
        });
        Ok(())
    }

    async fn watch(&mut self, keys: Vec<Bytes>) -> Reply {
        match read::versions(&self.server, self.session.db(), &keys).await {
            Ok(versions) => {
                keys.into_iter().zip(versions).for_each(|(k, v)| self.session.watch(k, v));
                self.session.publish_watches();
                Reply::OK
            }
            Err(error) => Reply::Error(error),
        }
    }

    pub(super) fn reply(&mut self, reply: &Reply) {
        self.wire.reply(reply, self.session.protocol());
    }
}

/// Whether this is no request of Redis's, but a line of one of HTTP.
fn is_http(request: &[Bytes]) -> bool {
    let is = |name: &[u8]| request.first().is_some_and(|word| word.eq_ignore_ascii_case(name));
    is(b"POST") || is(b"Host:")
}
