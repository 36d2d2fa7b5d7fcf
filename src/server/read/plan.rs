//! The read path: routes a run of queries to their shards and answers them in order.
//!
//! Each [`Leg`] of the run has two stages. The *barrier* stage prepares all of its shards concurrently: a read
//! barrier for a local replica, or one call to a node that has the shard. The *read* stage writes the replies.
//!
//! A query that is dispatched again, for example as a transaction, sees a later state. That ends the leg, because the
//! following queries must not see an earlier one.

use std::borrow::Borrow;
use std::ops::Range;
use std::slice::from_ref;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, vec};

use futures::future::join_all;
use proto::log::v1::{Item, Request};
use resp::{Protocol, Reply, ReplyError};

use super::consistency::catch_up;
use super::{Reading, remember, script_reads};
use crate::connection::accounting::trace_reads;
use crate::connection::wire::Wire;
use crate::node_commands::{is_scoped, scope_of};
use crate::session::Query;
use crate::shards::{self, Groups, Leg, Reader, Route, Scope, Shards, Way};
use crate::{Client, Replica, Server, now};
use talus_base::telemetry::traces::Span;
use talus_replication::keyspace::placement;

const SHORT_LEG: usize = 4;

/// Answers queries of one consistency level in order. Returns how long that took, not counting the time
/// that the client took to read the replies.
///
/// # Errors
/// When the connection broke, or the client did not read its replies.
pub async fn run(
    server: &Arc<Server>,
    mut queries: &[Query],
    protocol: Protocol,
    wire: &mut Wire,
) -> io::Result<Duration> {
    let (shards, begun) = (server.shards.load_full(), wire.begin());
    let span = server.telemetry.tracer.as_ref().and_then(|it| trace_reads(it, queries));
    let mut barriers = Barriers { server, shards: &shards, span, took: Duration::ZERO };
    let replica = Arc::clone(&shards.system);
    let mut reading = Reading { server, replica, protocol, wire, is_outdated: false };
    // Legs are short after one has ended early, so that few prepared replies are discarded.
    let mut leg_max = usize::MAX;
    while !queries.is_empty() {
        let has_ended_early = std::mem::take(&mut reading.is_outdated);
        leg_max = if has_ended_early { SHORT_LEG } else { leg_max.saturating_mul(2) };
        let (table, next) = (shards.table.load_full(), &queries[..queries.len().min(leg_max)]);
        let client = reading.wire.client();
        let slot_of = |it: &Query| match Scope::restricts(it.command) && is_scoped(server, client) {
            true => None,
            false => placement::one_slot_of(it.command, &it.request),
        };
        let (mut source, count) = match table.next_leg(next, slot_of, || shards.keeps_order()) {
            Leg::One(route, count) => {
                (barriers.one(reading.wire.client(), route, &queries[..count]).await, count)
            }
            Leg::Wide => {
                reading.answer_from(&mut Source::elsewhere(), &queries[..1]).await?;
                (queries, reading.is_outdated) = (&queries[1..], false);
                continue;
            }
            Leg::Scattered(groups) => {
                let sources =
                    Box::pin(barriers.each(reading.wire.client(), &groups, queries)).await;
                queries = Box::pin(reading.interleave(&groups, sources, queries)).await?;
                continue;
            }
        };
        let answered = reading.answer_from(&mut source, &queries[..count]).await?;
        queries = &queries[answered..];
    }
    let (took, stages) = (wire.took(begun), &server.telemetry.read);
    stages.barrier.record(barriers.took);
    stages.read.record(took.saturating_sub(barriers.took));
    stages.total.record(took);
    Ok(took)
}

/// Where the answers to the queries of one shard come from.
enum Source {
    /// A local replica that is recent enough.
    Local(Arc<Replica>),
    /// Another node's replies to the first queries. The remaining queries are dispatched one by one.
    Remote(vec::IntoIter<Reply>),
    /// The shard cannot be read.
    Unavailable(ReplyError),
}

impl Source {
    fn elsewhere() -> Self {
        Self::Remote(vec::IntoIter::default())
    }
}

/// The barrier stage of one run, with its total time and its trace.
struct Barriers<'a> {
    server: &'a Arc<Server>,
    shards: &'a Shards,
    span: Option<Box<Span>>,
    took: Duration,
}

impl Barriers<'_> {
    async fn one(&mut self, client: &Client, route: &Route, queries: &[Query]) -> Source {
        let begun = now();
        let source = self.prepare(client, route, queries).await;
        self.record(begun..now(), from_ref(&source));
        source
    }

    async fn each(
        &mut self,
        client: &Client,
        groups: &Groups<'_>,
        queries: &[Query],
    ) -> Vec<Source> {
        let begun = now();
        let part = |places: &[usize]| Vec::from_iter(places.iter().map(|at| &queries[*at]));
        let parts = Vec::from_iter(groups.iter().map(|(route, places)| (route, part(places))));
        let sources =
            join_all(parts.iter().map(|(route, it)| self.prepare(client, route, it))).await;
        self.record(begun..now(), &sources);
        sources
    }

    fn record(&mut self, time: Range<Instant>, sources: &[Source]) {
        self.took += time.end - time.start;
        let Some(span) = &mut self.span else { return };
        span.own.record("barrier", time);
        for source in sources {
            if let Source::Unavailable(error) = source {
                return span.fail(&error.to_string());
            }
        }
    }

    async fn prepare(
        &self,
        client: &Client,
        route: &Route,
        queries: &[impl Borrow<Query>],
    ) -> Source {
        route.count(queries.len());
        let Some(replica) = route.serving() else {
            return Box::pin(self.fetch(client, route, queries)).await;
        };
        match catch_up(route, &replica, client, queries[0].borrow().consistency).await {
            Ok(()) => Source::Local(replica),
            // The replica has just left this node.
            Err(_) if route.serving().is_none() => Source::elsewhere(),
            Err(error) => Source::Unavailable(error),
        }
    }

    async fn fetch(
        &self,
        client: &Client,
        route: &Route,
        queries: &[impl Borrow<Query>],
    ) -> Source {
        // A remote script goes through the log, and later queries must not be read before it.
        let plain = queries.iter().map(Borrow::<Query>::borrow);
        let items = Vec::from_iter(plain.take_while(|it| !it.command.is_script()).map(item_of));
        if items.is_empty() || self.shards.system.serves().is_err() {
            return Source::elsewhere();
        }
        remember(self.server, client, &queries[..items.len()]).await;
        let (reader, items) =
            (Reader::of(self.server, queries[0].borrow()), Vec::from_iter(&items));
        let replies = match shards::fetch(reader, self.shards, route, &items).await {
            // Only the first query waits for a shard that is down; otherwise each would time out in turn.
            Err(_) => shards::read(reader, self.shards, route, &items[..1]).await,
            fetched => fetched,
        };
        replies.map_or_else(Source::Unavailable, |replies| Source::Remote(replies.into_iter()))
    }
}

impl Reading<'_> {
    /// Answers the grouped queries in their original order. Returns the queries that are left.
    async fn interleave<'q>(
        &mut self,
        groups: &Groups<'_>,
        mut sources: Vec<Source>,
        mut queries: &'q [Query],
    ) -> io::Result<&'q [Query]> {
        let mut group_at = vec![0; groups.places.len()];
        for (group, (_, places)) in groups.iter().enumerate() {
            places.iter().for_each(|at| group_at[*at] = group);
        }
        for same in group_at.chunk_by(usize::eq) {
            let answered = self.answer_from(&mut sources[same[0]], &queries[..same.len()]).await?;
            queries = &queries[answered..];
            if self.is_outdated {
                break;
            }
        }
        Ok(queries)
    }

    /// Returns the number of queries answered, which is all unless the leg has ended early.
    async fn answer_from(&mut self, source: &mut Source, queries: &[Query]) -> io::Result<usize> {
        match source {
            Source::Local(replica) => self.answer_at(Arc::clone(replica), queries).await,
            Source::Remote(replies) => Box::pin(self.relay(replies, queries)).await,
            Source::Unavailable(error) => {
                self.refuse(queries, error.clone()).await.map(|()| queries.len())
            }
        }
    }

    async fn relay(
        &mut self,
        fetched: &mut vec::IntoIter<Reply>,
        queries: &[Query],
    ) -> io::Result<usize> {
        for (at, query) in queries.iter().enumerate() {
            if self.is_outdated {
                return Ok(at);
            }
            let reply = match fetched.next() {
                Some(reply) if !self.server.shards.load().is_sent_on(&reply) => {
                    self.if_allowed(query, reply)
                }
                refusal => {
                    // Without a fetched reply, it is unknown whether the query stays in its shard.
                    let may_span = query.command.sole_slot(&query.request).is_none();
                    self.is_outdated = refusal.is_some() || may_span;
                    remember(self.server, self.wire.client(), from_ref(query)).await;
                    self.ask_elsewhere(query).await
                }
            };
            self.give_reply(query, reply).await?;
        }
        Ok(queries.len())
    }

    /// The reply to a query, from wherever its keys are.
    pub(crate) async fn ask_elsewhere(&mut self, query: &Query) -> Reply {
        if query.command.is_script() {
            return script_reads::call(self.server, self.wire.client(), query).await.into();
        }
        let (shards, way) =
            (self.server.shards.load_full(), Way::Read(Reader::of(self.server, query)));
        let reply = if Scope::restricts(query.command)
            && let Some(scope) = scope_of(self.server, self.wire.client())
        {
            Box::pin(shards.read_within(scope, way, query)).await
        } else {
            shards.dispatch(way, &[item_of(query)]).await.swap_remove(0)
        };
        self.if_allowed(query, reply)
    }

    /// Users may have changed since the query was checked.
    fn if_allowed(&self, query: &Query, reply: Reply) -> Reply {
        let client = self.wire.client();
        if matches!(reply, Reply::Error(ReplyError::ClusterDown(_)))
            || self.server.confirm(client, query.consistency)
        {
            return reply;
        }
        self.server.recheck_read(client, &query.request, query.consistency).map(|_| reply).into()
    }
}

/// A query as it travels.
pub(crate) fn item_of(query: &Query) -> Item {
    Item {
        db: query.db,
        requests: vec![Request { args: query.request.clone() }],
        ..Item::default()
    }
}
