//! Reads: a barrier, or what their level takes instead ([`crate::read::consistency`]), then a look at the state.
//!
//! A run of queries is answered in looks of some microseconds ([`crate::read::look`]), and what would take longer
//! begins again on a snapshot, elsewhere ([`crate::read::long_reads`]).
//!
//! Whether a key has expired is decided by log time. A read that meets a key which is due by the
//! clock, but not yet by log time, first has log time pushed forward: so a key that was reported
//! gone never comes back, on any node. A stale read goes by log time as it finds it.

pub(crate) mod consistency;
mod fetches;
mod items;
pub(crate) mod locks;
pub(crate) mod long_reads;
pub(crate) mod look;
pub(crate) mod plan;
pub(crate) mod script_reads;

use std::borrow::Borrow;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use raft::ReadError;
use resp::{Protocol, Reply, ReplyError, ReplyWriter};
use storage::{Lookups, PREFETCHED_MAX, View};

pub use self::items::{item, look_for_item, own, versions};
use self::locks::LocalWaits;
use self::long_reads::Outlet;
use self::look::{LOG_TIME, Looks, Next, push_time};
use self::plan::item_of;
pub use self::plan::run;
use self::script_reads::Logged;
use super::monitor::report_calls;
use super::tracking::cached_keys;
use super::{Client, Replica, Server, damage};
use crate::connection::wire::Wire;
use crate::pubsub::events::{publish_misses, wants_misses};
use crate::session::Query;
use talus_base::config::Consistency;
use talus_commands::Handler;
use talus_commands::acl::Caller;
use talus_replication::keyspace::placement;

/// A look that has taken so many steps of a nanosecond ends with the query in hand.
const LOOK_STEPS: u64 = 20_000;
/// So many rows are fetched together.
const FETCHED_MAX: usize = 256;

/// A run of queries that is being answered.
pub(super) struct Reading<'a> {
    pub server: &'a Arc<Server>,
    replica: Arc<Replica>,
    protocol: Protocol,
    pub wire: &'a mut Wire,
    /// A reply came from a later state than the barriers guarantee, so the remaining queries need new ones.
    is_outdated: bool,
}

/// What a look has found, and why it ended.
struct Look {
    replies: Vec<Answer>,
    then: Next,
    /// Why this replica cannot answer the next query now.
    refusal: Option<ReplyError>,
}

/// The answer to a query.
enum Answer {
    Reply(Reply),
    /// One that is no error, as the client is to get it.
    Encoded(BytesMut),
}

impl From<ReplyError> for Answer {
    fn from(error: ReplyError) -> Self {
        Self::Reply(Reply::Error(error))
    }
}

impl Reading<'_> {
    /// Goes on at another replica, which is new enough. Returns the number of queries answered.
    pub async fn answer_at(
        &mut self,
        replica: Arc<Replica>,
        queries: &[Query],
    ) -> io::Result<usize> {
        self.replica = replica;
        match self.server.confirm(self.wire.client(), queries[0].consistency) {
            true => self.answer(queries).await,
            false => Box::pin(self.answer_if_allowed(queries)).await,
        }
    }

    async fn answer(&mut self, queries: &[Query]) -> io::Result<usize> {
        remember(self.server, self.wire.client(), queries).await;
        let replica = Arc::clone(&self.replica);
        let mut looks = Looks::new(&replica);
        let mut rest = queries;
        // How many were left when the log was last asked: that is done once for a script.
        let mut logged_at = None;
        // The lock waits of the first query, while `waited_at` queries are left.
        let (mut waits, mut waited_at) = (LocalWaits::default(), 0);
        while !rest.is_empty() && !self.is_outdated {
            let has_waited = waited_at == rest.len();
            let Look { replies, then, refusal } =
                look(self.server, &mut looks, rest, self.protocol, has_waited);
            for (query, reply) in rest.iter().zip(&replies) {
                self.give(query, reply).await?;
                looks.begin_answer();
            }
            rest = rest.get(replies.len()..).unwrap_or_default();
            let Some(next) = rest.first() else { break };
            if let Some(refusal) = refusal {
                if waited_at != rest.len() {
                    (waits, waited_at) = (LocalWaits::default(), rest.len());
                }
                if !Box::pin(self.wait_or_give(next, refusal, &mut waits)).await? {
                    rest = &rest[1..];
                }
                looks.begin_answer();
                continue;
            }
            let same = || rest.iter().take_while(|query| query.db == next.db);
            let keys = || keys_to_fetch(same().map(|query| &query.request[..]));
            match looks.prepare(then, next.db, keys).await {
                Ok(true) => {}
                Ok(false) if next.command.is_script() && logged_at != Some(rest.len()) => {
                    logged_at = Some(rest.len());
                    rest = Box::pin(self.answer_script(rest)).await?;
                    looks.begin_answer();
                }
                Ok(false) => {
                    self.answer_elsewhere(next).await?;
                    looks.begin_answer();
                    rest = rest.get(1..).unwrap_or_default();
                }
                Err(error) => return self.refuse(rest, error).await.map(|()| queries.len()),
            }
        }
        for caller in queries.iter().filter_map(|query| query.caller.as_deref()) {
            self.server.access().note_scripts(Some(self.wire.client()), caller);
        }
        Ok(queries.len() - rest.len())
    }

    /// Handles the error of a query. Returns true if it has waited for a lock, and the query must be repeated here.
    async fn wait_or_give(
        &mut self,
        query: &Query,
        error: ReplyError,
        waits: &mut LocalWaits,
    ) -> io::Result<bool> {
        if matches!(error, ReplyError::Locked)
            && waits.for_item(self.server, &self.replica, &item_of(query)).await
        {
            return Ok(true);
        }
        self.give(query, &error.into()).await.map(|()| false)
    }

    /// Sees to the first query, a script that takes long or needs the log. Returns those that are left to answer.
    async fn answer_script<'q>(&mut self, queries: &'q [Query]) -> io::Result<&'q [Query]> {
        let (script, others) = (&queries[0], &queries[1..]);
        let logged =
            script_reads::log(self.server, &self.replica, self.wire.client(), script).await;
        let left = match logged {
            Err(error) => return self.give(script, &error.into()).await.map(|()| others),
            Ok(Logged::Nothing) => return self.answer_elsewhere(script).await.map(|()| others),
            Ok(Logged::Source) => queries,
            Ok(Logged::Call(reply)) => {
                self.is_outdated = true;
                self.give(script, &Answer::Reply(reply)).await.map(|()| others)?
            }
        };
        match barrier(&self.replica).await {
            Ok(()) => Ok(left),
            Err(error) => self.refuse(left, error).await.map(|()| &[][..]),
        }
    }

    /// Users have changed since the queries were checked.
    async fn answer_if_allowed(&mut self, queries: &[Query]) -> io::Result<usize> {
        for (at, query) in queries.iter().enumerate() {
            if self.is_outdated {
                return Ok(at);
            }
            match self.server.recheck_read(self.wire.client(), &query.request, query.consistency) {
                Ok(user) => {
                    self.answer(&[Query { caller: Caller::of(&user), ..query.clone() }]).await?;
                }
                Err(error) => self.give(query, &error.into()).await?,
            }
        }
        Ok(queries.len())
    }

    async fn refuse(&mut self, queries: &[Query], error: ReplyError) -> io::Result<()> {
        let error = error.into();
        for query in queries {
            self.give(query, &error).await?;
        }
        Ok(())
    }

    /// Gives the answer of this replica; or, if it is damaged or the query is for a later shard, another one's.
    async fn give(&mut self, query: &Query, reply: &Answer) -> io::Result<()> {
        match reply {
            Answer::Reply(failed @ Reply::Error(error))
                if self.server.shards.load().is_sent_on(failed)
                    || (damage::is_unreadable(error) && self.server.is_split()) =>
            {
                self.is_outdated |= is_redirect(error);
                Box::pin(async {
                    let reply = self.ask_elsewhere(query).await;
                    self.give_reply(query, reply).await
                })
                .await
            }
            _ => self.hand_out(query, reply).await,
        }
    }

    pub async fn give_reply(&mut self, query: &Query, reply: Reply) -> io::Result<()> {
        self.hand_out(query, &Answer::Reply(reply)).await
    }

    /// Puts a reply where it is to be written from, once there is room for it.
    async fn hand_out(&mut self, query: &Query, reply: &Answer) -> io::Result<()> {
        let start = self.wire.output.len();
        self.put(reply);
        let end = self.wire.output.len();
        self.account_reply(query, (end - start) as u64);
        if matches!(reply, Answer::Reply(Reply::Error(_))) {
            self.server.telemetry.failed(query.command.id);
        }
        if self.wire.is_heard && !self.wire.admit(start) {
            // Those before it must be taken first.
            let has_room = self.wire.make_room(end - start).await?;
            let refusal = super::no_room().into();
            let reply = if has_room { reply } else { &refusal };
            self.put(reply);
        }
        Ok(())
    }

    fn account_reply(&self, query: &Query, bytes: u64) {
        self.server.account_reply(self.wire.client(), query.command, &query.request, bytes);
    }

    fn put(&mut self, answer: &Answer) {
        match answer {
            Answer::Reply(reply) => self.wire.reply(reply, self.protocol),
            Answer::Encoded(bytes) if self.wire.is_heard => {
                self.wire.output.extend_from_slice(bytes)
            }
            Answer::Encoded(_) => {}
        }
    }

    /// Answers a query that takes long.
    async fn answer_elsewhere(&mut self, query: &Query) -> io::Result<()> {
        if !self.wire.is_heard {
            // A read has no other effect than its reply.
            return Ok(());
        }
        // A look has preceded this, so a listing has waited.
        let (mut waits, mut has_waited) = (LocalWaits::default(), locks::lists_keys(query.command));
        while let Err(error) = self.stream(query, has_waited).await? {
            has_waited = Box::pin(self.wait_or_give(query, error, &mut waits)).await?;
            if !has_waited {
                break;
            }
        }
        Ok(())
    }

    /// Writes the reply to a query from a snapshot. After the inner error, nothing was written.
    async fn stream(
        &mut self,
        query: &Query,
        has_waited: bool,
    ) -> io::Result<Result<(), ReplyError>> {
        let (server, protocol, asked) = (Arc::clone(self.server), self.protocol, query.clone());
        let threshold = Duration::from_millis(server.config.now().limits.script_busy_ms.0);
        let script = query.command.is_script().then(|| self.server.scripts.begin(query, threshold));
        let control = script.as_ref().map(|script| Arc::clone(&script.control));
        self.server.observers.tracking.remember(self.wire.client(), || declared_keys(query)).await;
        let give = move |view: &mut View<'_>, outlet: &mut Outlet<'_>| {
            check_place(view, &asked)?;
            locks::check_query(view, &asked, has_waited)?;
            view.select(asked.db);
            view.set_caller(asked.caller.clone());
            view.set_author(asked.author);
            view.count_uses(asked.touches);
            view.keep_misses(wants_misses(&server));
            let given = outlet.write(protocol, |out| match control {
                Some(control) => {
                    control.give(view, asked.command, &asked.request, rand::random(), out)
                }
                None => asked.command.give(view, &asked.request, rand::random(), out),
            });
            count(&server, view.lookups());
            publish_misses(&server, view.take_misses());
            if let Some(calls) = view.take_calls() {
                server.observers.tracking.invalidate_script_reads(&calls, declared_keys(&asked));
                report_calls(&server, &calls);
            }
            given
        };
        let (replica, name, begun) = (&self.replica, query.command.name, self.wire.begin());
        let given =
            long_reads::relay(self.server, replica, query.consistency, name, self.wire, give)
                .await?;
        Ok(given.map(|()| self.account_reply(query, self.wire.produced_since(begun))))
    }
}

/// Registers the keys of queries for client-side caching. This must precede the read.
async fn remember(server: &Server, client: &Client, queries: &[impl Borrow<Query>]) {
    let keys = || {
        let reads = queries.iter().map(Borrow::<Query>::borrow).filter(|it| it.command.is_read());
        cached_keys(reads.map(|query| (query.command, &query.request[..])))
    };
    server.observers.tracking.remember(client, keys).await;
}

/// Whether an error asks the node to try again, later or in other shards.
fn is_redirect(error: &ReplyError) -> bool {
    matches!(error, ReplyError::Beyond { .. } | ReplyError::Locked | ReplyError::SpansShards)
}

/// Whether a query is for the shard of a view.
fn check_place(view: &View<'_>, query: &Query) -> Result<(), ReplyError> {
    let is_here = |slot| view.slots().contains(&slot);
    let slots = || query.command.slots_of(&query.request);
    match !view.is_split() || (slots().next().is_some() && slots().all(is_here)) {
        true => Ok(()),
        false => placement::check(view, &item_of(query)),
    }
}

/// Those of a script; none of another query.
fn declared_keys(Query { command, request, .. }: &Query) -> Vec<&Bytes> {
    cached_keys(command.is_script().then_some((*command, &request[..])))
}

/// The keys that requests will look for, as far as they are worth fetching together.
fn keys_to_fetch<'r>(requests: impl Iterator<Item = &'r [Bytes]>) -> Vec<Bytes> {
    requests.flat_map(talus_commands::keys_of).take(FETCHED_MAX).cloned().collect()
}

/// Reads a few rows of one key.
///
/// # Errors
/// When there is no leader with a quorum.
pub async fn of_key<T>(
    replica: &Replica,
    db: u32,
    read: impl Fn(&View<'_>) -> T,
) -> Result<T, ReplyError> {
    let look = |view: &mut View<'_>| read(view);
    let told = Looks::new(replica).until_told(db, Consistency::Linearizable, Vec::new, look);
    if let Some(told) = told.await? {
        return Ok(told);
    }
    push_time(replica).await?;
    Ok(read(&replica.current.load().view(db, LOG_TIME)))
}

/// Waits until this node's state holds everything acknowledged before now.
///
/// # Errors
/// `CLUSTERDOWN` when there is no leader with a quorum.
pub async fn barrier(replica: &Replica) -> Result<(), ReplyError> {
    replica.serves()?;
    if replica.consensus.reads_are_local() {
        return Ok(());
    }
    match replica.consensus.read_index().await {
        Ok(_) => Ok(()),
        Err(error) => Err(unreadable(&error)),
    }
}

/// What a client hears of a read that was not answered.
pub fn unreadable(error: &ReadError) -> ReplyError {
    ReplyError::ClusterDown(format!("cannot read: {error}"))
}

/// Answers queries from one state for as long as a look may take. The first may have waited for locks.
fn look(
    server: &Server,
    looks: &mut Looks<'_>,
    queries: &[Query],
    protocol: Protocol,
    has_waited: bool,
) -> Look {
    let seed: u64 = rand::random();
    let mut replies = Vec::with_capacity(queries.len().min(LOOK_STEPS as usize / 500));
    let (mut misses, mut refusal) = (Vec::new(), None);
    let then = looks.look(queries[0].db, |view| {
        view.keep_misses(wants_misses(server));
        let (mut then, mut lookups) = (Next::Look, Lookups::default());
        for query in queries {
            if query.db != view.db() {
                view.select(query.db);
            }
            if let rest @ [_, _, ..] = &queries[replies.len()..]
                && replies.len() % PREFETCHED_MAX == 0
            {
                view.prefetch(
                    rest.iter().filter_map(|query| talus_commands::likely_key(&query.request)),
                );
            }
            view.set_caller(query.caller.clone());
            view.set_author(query.author);
            let seed = seed.wrapping_add(replies.len() as u64);
            let has_waited = has_waited && replies.is_empty();
            let reply = match query.command.handler {
                _ if let Err(error) = check_place(view, query) => error.into(),
                _ if let Err(error) = locks::check_query(view, query, has_waited) => error.into(),
                Handler::Read { gives_faster: true, .. } => encode_one(view, query, protocol),
                _ => Answer::Reply(answer_one(view, query, seed)),
            };
            if let Answer::Reply(Reply::Error(error)) = &reply
                && is_redirect(error)
            {
                refusal = Some(error.clone());
                break;
            }
            then = Next::after(view, query.consistency);
            if then != Next::Look {
                break;
            }
            replies.push(reply);
            // Only now: what is asked again is counted then.
            lookups = view.lookups();
            if let Some(more) = view.take_misses() {
                misses.push(more);
            }
            if let Some(calls) = view.take_calls() {
                server.observers.tracking.remember_script_reads(&calls);
                report_calls(server, &calls);
            }
            if view.steps().allowance() < look::STEPS_MAX - LOOK_STEPS {
                break;
            }
        }
        count(server, lookups);
        then
    });
    publish_misses(server, misses);
    let then = match then {
        // It did not fit behind others, and may fit into a look of its own.
        Next::Long if !replies.is_empty() => Next::Look,
        then => then,
    };
    Look { replies, then, refusal }
}

fn count(server: &Server, Lookups { hits, misses }: Lookups) {
    server.telemetry.counters.keyspace_hits.add(hits);
    server.telemetry.counters.keyspace_misses.add(misses);
}

/// The answer to a query, if the view is not cut short.
fn answer_one(view: &View<'_>, query: &Query, seed: u64) -> Reply {
    view.count_uses(query.touches);
    let answer = query.command.answer(view, &query.request, seed);
    answer.unwrap_or_else(|error| reply_of(view, error))
}

/// The same without a reply in between.
fn encode_one(view: &View<'_>, query: &Query, protocol: Protocol) -> Answer {
    let mut encoded = BytesMut::new();
    let mut keep = |piece, _| {
        encoded.unsplit(piece);
        ControlFlow::Continue(())
    };
    let mut out = ReplyWriter::new(protocol, &mut keep);
    view.count_uses(query.touches);
    let given = query.command.give(view, &query.request, 0, &mut out);
    match given.and_then(|()| out.finish(Ok(()))) {
        Ok(()) => Answer::Encoded(encoded),
        Err(error) => Answer::Reply(reply_of(view, error)),
    }
}

/// What a client hears of an error; nothing, if the view was cut short: then the query is repeated.
fn reply_of(view: &View<'_>, error: talus_commands::Error) -> Reply {
    match error {
        talus_commands::Error::TooMuch if view.steps().is_cut_short() => Reply::Null,
        talus_commands::Error::Fault(fault) => Reply::Error(damage::of_view(view, &fault)),
        error => Reply::Error(refusal(error)),
    }
}

/// What a client hears of an error, if it is one for clients.
pub fn refusal(error: talus_commands::Error) -> ReplyError {
    match error {
        talus_commands::Error::Reply(error) => error,
        talus_commands::Error::TooMuch => {
            talus_base::fault::fatal(&"a read outside of the log has no budget")
        }
        talus_commands::Error::Fault(fault) => damage::abandon(&fault),
    }
}
