//! A run of reads where there are several shards.
//!
//! Queries of one slot are prepared together: a barrier for each shard that is read here, a call for each that is read elsewhere,
//! all at once. Then they are answered in their order. What concerns several shards is answered by itself, in between.

use std::io;
use std::sync::Arc;

use futures::future::join_all;
use proto::log::v1::{Item, Request};
use resp::{Reply, ReplyError};

use super::Reading;
use super::consistency::catch_up_anonymously;
use super::script_reads;
use crate::Replica;
use crate::session::Query;
use crate::shards::{self, Route, Shards, Way};
use talus_replication::keyspace::placement;

/// Where the answer to a query comes from.
#[derive(Clone)]
enum Source {
    /// A replica here, which is new enough.
    Here(Arc<Replica>),
    /// It is there already.
    Reply(Reply),
    /// It is yet to be asked for.
    Elsewhere,
}

impl Reading<'_> {
    pub(crate) async fn answer_over_shards(
        &mut self,
        shards: &Shards,
        mut queries: &[Query],
    ) -> io::Result<()> {
        while let [first, ..] = queries {
            let slot_of = |it: &Query| placement::one_slot_of(it.command, &it.request);
            let slots = shards.together(queries.iter().map_while(slot_of));
            let (some, rest) = queries.split_at(slots.len().max(1));
            self.remember(some).await;
            match slots.is_empty() {
                true => self.answer_from(Source::Elsewhere, std::slice::from_ref(first)).await?,
                false => self.answer_by_slot(shards, some, &slots).await?,
            }
            queries = rest;
        }
        Ok(())
    }

    async fn answer_by_slot(
        &mut self,
        shards: &Shards,
        queries: &[Query],
        slots: &[u16],
    ) -> io::Result<()> {
        let groups = shards.group(0..queries.len(), |at| slots[at]);
        let (server, mut sources) = (self.server, vec![Source::Elsewhere; queries.len()]);
        let prepared = join_all(groups.iter().map(|(route, places)| {
            prepare(server, shards, route, places.iter().map(|at| &queries[*at]).collect())
        }));
        for (found, (_, places)) in prepared.await.into_iter().zip(groups.iter()) {
            places.iter().zip(found).for_each(|(at, source)| sources[*at] = source);
        }
        let (mut sources, mut at) = (sources.into_iter().peekable(), 0);
        while let Some(source) = sources.next() {
            let is_same = |next: &Source| matches!((&source, next), (Source::Here(a), Source::Here(b)) if Arc::ptr_eq(a, b));
            let count = 1 + std::iter::from_fn(|| sources.next_if(is_same)).count();
            self.answer_from(source, &queries[at..at + count]).await?;
            at += count;
        }
        Ok(())
    }

    /// Only a replica answers more than one.
    async fn answer_from(&mut self, source: Source, queries: &[Query]) -> io::Result<()> {
        let reply = match source {
            Source::Here(replica) => return self.answer_at(replica, queries).await,
            Source::Reply(reply) if !self.server.shards.load().is_sent_on(&reply) => {
                self.if_allowed(&queries[0], reply)
            }
            Source::Reply(_) | Source::Elsewhere => self.ask_elsewhere(&queries[0]).await,
        };
        self.give_reply(&queries[0], reply).await
    }

    /// The reply to a query, from wherever its keys are.
    pub(crate) async fn ask_elsewhere(&mut self, query: &Query) -> Reply {
        if query.command.is_script() {
            return script_reads::call(self.server, self.wire.client(), query).await.into();
        }
        let (shards, way) =
            (self.server.shards.load_full(), Way::Read(self.server, query.consistency));
        let reply = shards.dispatch(way, &[item_of(query)]).await.swap_remove(0);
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

/// The sources of the first queries of one shard.
async fn prepare(
    server: &Arc<crate::Server>,
    shards: &Shards,
    route: &Route,
    queries: Vec<&Query>,
) -> Vec<Source> {
    route.count(queries.len());
    let Some(replica) = route.serving() else {
        // Scripts go through the log there, and what follows must not be read before them.
        let items: Vec<_> =
            queries.iter().copied().take_while(|it| !it.command.is_script()).map(item_of).collect();
        if items.is_empty() || shards.system.serves().is_err() {
            return Vec::new();
        }
        let items = Vec::from_iter(&items);
        let replies = match shards::fetch(server, shards, route, &items).await {
            // The first waits for all, or each would wait in its turn for a shard that is down.
            Err(_) => {
                Box::pin(shards::read(server, shards, route, &items[..1], queries[0].consistency))
                    .await
            }
            fetched => fetched,
        };
        let replies = replies.unwrap_or_else(|error| vec![error.into(); items.len()]);
        return replies.into_iter().map(Source::Reply).collect();
    };
    match catch_up_anonymously(&replica, queries[0].consistency).await {
        Ok(()) => vec![Source::Here(replica); queries.len()],
        // It has just left this node.
        Err(_) if route.serving().is_none() => Vec::new(),
        Err(error) => vec![Source::Reply(error.into()); queries.len()],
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
