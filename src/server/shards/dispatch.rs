//! Takes items to the shards that they concern, and makes one reply of what those answer.
//!
//! Invariants
//! * An item is [sent again](super::retries) only after a refusal that had no effect, so none is applied twice.
//! * Items of one slot keep their order. Those of different shards are under way together, unless `shards.keep_order` says
//!   otherwise, but none overtakes one that concerns several.
//! * What concerns all shards meets each slot once, whatever splits meanwhile: each says where the next begins.
//! * An error of a write is definite only if no part of it was done.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::slice::from_ref;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{FutureExt, join_all};
use proto::log::v1::{Item, Request};
use resp::{Reply, ReplyError};
use storage::{SLOTS, slot_of};

use super::tracked::may_be_applied;
use super::{Groups, Leg, Reader, Route, Scope, Shards, remote};
use crate::{Client, read};
use talus_base::config::Consistency;
use talus_base::telemetry::traces::Parent;
use talus_commands::{COMPATIBILITY_LEVEL, Merge, Reach};
use talus_replication::keyspace::{placement, users};
use talus_replication::upload;

/// How items are carried out.
#[derive(Clone, Copy)]
pub enum Way<'a> {
    /// By the log, perhaps as a part of a trace.
    Log(Option<&'a Parent>),
    /// The same for a tracking client; see [`super::tracked`].
    Tracked(&'a Client, Option<&'a Parent>),
    /// From a state that is new enough for a level.
    Read(Reader<'a>),
}

impl Shards {
    /// Has the logs carry out writes. They are handed over when this is first polled, if one shard takes them.
    pub async fn write(&self, items: &[Item], trace: Option<&Parent>) -> Vec<Reply> {
        self.dispatch(Way::Log(trace), items).await
    }

    /// The same for a client. If it tracks keys, the invalidations for these writes are queued before this returns.
    pub(crate) async fn write_for(
        &self,
        client: &Client,
        items: &[Item],
        trace: Option<&Parent>,
    ) -> Vec<Reply> {
        let way =
            if client.tracking.is_on() { Way::Tracked(client, trace) } else { Way::Log(trace) };
        self.dispatch(way, items).await
    }

    /// The same for a request of the server itself.
    pub async fn carry_out(&self, args: Vec<Bytes>) -> Reply {
        self.write(&[users::own_item(args)], None).await.swap_remove(0)
    }

    /// Applies a request of the server in the shard that the routing table has for a slot, whatever keys it names.
    #[doc(hidden)]
    pub async fn carry_out_at(&self, slot: u16, args: Vec<Bytes>) -> Reply {
        let (route, item) = (self.route_of(slot), users::own_item(args));
        self.send_past_locks(Way::Log(None), &route, &item).await
    }

    /// A reply for each item.
    pub(crate) async fn dispatch(&self, way: Way<'_>, items: &[Item]) -> Vec<Reply> {
        let mut replies = Vec::new();
        while let rest @ [_, ..] = &items[replies.len()..] {
            let done = replies.len();
            let mut answers = self.send_leg(way, rest).await;
            if answers.iter().any(|reply| self.is_sent_on(reply)) {
                self.retry_refused(way, rest, &mut answers).await;
            }
            match done {
                0 => replies = answers,
                _ => replies.extend(answers),
            }
            // It will be sent again, and the others must not overtake it.
            if replies.len() < items.len() && replies[done..].iter().any(users::is_outdated) {
                replies.resize(items.len(), ReplyError::OutdatedUser.into());
            }
        }
        replies
    }

    /// Sends the leading items that may be in flight together, at least one, and returns their replies or refusals.
    pub(super) async fn send_leg(&self, way: Way<'_>, items: &[Item]) -> Vec<Reply> {
        let table = self.table.load_full();
        match table.next_leg(items, only_slot, || self.keeps_order()) {
            Leg::One(route, count) => self.send(way, route, &items[..count]).await,
            Leg::Scattered(groups) => Box::pin(self.scatter(way, &groups, items)).await,
            Leg::Wide => vec![self.to_several(way, &items[0]).boxed().await],
        }
    }

    /// Whether a pipeline takes effect in order across slots.
    pub(crate) fn keeps_order(&self) -> bool {
        self.live.now().shards.keep_order
    }

    /// Sends each group to its shard, concurrently. The replies are in the order of the items.
    async fn scatter(&self, way: Way<'_>, groups: &Groups<'_>, items: &[Item]) -> Vec<Reply> {
        let fits_one_round = || {
            groups.iter().all(|(route, _)| route.router.has_capacity())
                && !groups.places.iter().any(|at| upload::is_large(&items[*at]))
        };
        let answers = match way {
            Way::Log(trace) if fits_one_round() => self.submit(groups, items, trace).await,
            _ => {
                let part = |places: &[usize]| Vec::from_iter(places.iter().map(|at| &items[*at]));
                let parts =
                    Vec::from_iter(groups.iter().map(|(route, places)| (route, part(places))));
                let sent = join_all(parts.iter().map(|(route, it)| self.send(way, route, it)));
                sent.await.into_iter().flatten().collect()
            }
        };
        let mut replies = vec![Reply::Null; groups.places.len()];
        groups.places.iter().zip(answers).for_each(|(at, reply)| replies[*at] = reply);
        replies
    }

    /// Hands each shard its writes, in one round. The replies are in the order of the groups.
    async fn submit(
        &self,
        groups: &Groups<'_>,
        items: &[Item],
        trace: Option<&Parent>,
    ) -> Vec<Reply> {
        let count = groups.places.len();
        if let Err(error) = self.system.serves() {
            return vec![error.into(); count];
        }
        let parts = groups.iter().map(|(route, places)| {
            route.count(places.len());
            (&route.router, places.iter().map(|at| &items[*at]))
        });
        self.rounds.submit(count, parts, trace).await
    }

    pub(super) async fn send(
        &self,
        way: Way<'_>,
        route: &Route,
        items: &[impl Borrow<Item>],
    ) -> Vec<Reply> {
        route.count(items.len());
        let answered = async {
            self.system.serves()?;
            match way {
                Way::Log(trace) => Ok(self.submit_to(route, items, trace).await),
                Way::Tracked(client, trace) => {
                    Ok(Box::pin(self.submit_tracked(client, route, items, trace)).await)
                }
                Way::Read(reader) => {
                    let items: Vec<&Item> = items.iter().map(Borrow::borrow).collect();
                    Box::pin(remote::read(reader, self, route, &items)).await
                }
            }
        };
        answered.await.unwrap_or_else(|error| vec![Reply::Error(error); items.len()])
    }

    /// Handles an item that names several slots, or concerns whole shards.
    async fn to_several(&self, way: Way<'_>, item: &Item) -> Reply {
        let whole = || Item { wants_index: false, ..item.clone() };
        let (route, spans_shards) = self.locate(item);
        let has_transactions = spans_shards && self.system.level() >= COMPATIBILITY_LEVEL;
        match placement::reach(item) {
            Reach::Keys if has_transactions => self.across_shards(way, item).await,
            Reach::EachKey(..) if has_transactions && self.is_multi_key_atomic(way) => {
                self.across_shards(way, item).await
            }
            Reach::EachKey(words, merge) if spans_shards => {
                self.to_each_key(way, whole(), words, merge).await
            }
            Reach::Keys | Reach::EachKey(..) | Reach::Cursor => {
                self.send(way, &route, from_ref(item)).await.swap_remove(0)
            }
            Reach::All(merge) => self.to_all(way, whole(), merge, None).await,
            Reach::Common => self.to_system_first(way, whole()).await,
            Reach::Own | Reach::Unsplit => {
                self.send(way, &self.system_route, from_ref(item)).await.swap_remove(0)
            }
        }
    }

    /// The shard of an item's first slot, and whether the item also names another shard.
    fn locate(&self, item: &Item) -> (Arc<Route>, bool) {
        let (table, mut slots) = (self.table.load(), placement::slots(item));
        let route = table.route_of(slots.next().unwrap_or(0));
        let own = route.first()..table.end_of(route.first());
        (Arc::clone(route), slots.any(|slot| !own.contains(&slot)))
    }

    /// Whether `MSET`, `MGET` and their relatives are transactions. A stale read has to work without a quorum.
    fn is_multi_key_atomic(&self, way: Way<'_>) -> bool {
        let is_stale = matches!(way, Way::Read(Reader { consistency: Consistency::Stale, .. }));
        self.live.now().shards.atomic_multi_key && !is_stale
    }

    /// Asks each shard about its own keys.
    async fn to_each_key(&self, way: Way<'_>, mut item: Item, words: usize, merge: Merge) -> Reply {
        let request = item.requests.swap_remove(0).args;
        let (name, keys) = (&request[..1], Vec::from_iter(request[1..].chunks(words)));
        let part = |places: &[usize]| {
            let args = name.iter().chain(places.iter().flat_map(|at| keys[*at])).cloned().collect();
            Item { requests: vec![Request { args }], ..item.clone() }
        };
        let table = self.table.load_full();
        let groups = table.group(keys.iter().map(|words| slot_of(&words[0])).enumerate());
        let parts = Vec::from_iter(groups.iter().map(|(_, places)| part(places)));
        let sent = Vec::from_iter(
            groups.iter().zip(&parts).map(|((route, _), it)| self.send(way, route, from_ref(it))),
        );
        let mut answers = Vec::from_iter(join_all(sent).await.into_iter().flatten());
        if answers.iter().any(|reply| self.is_sent_on(reply)) {
            self.retry_refused(way, &parts, &mut answers).await;
        }
        match merged(way, merge, answers) {
            Reply::Array(values) => {
                let values = BTreeMap::from_iter(groups.places.iter().zip(values));
                Reply::Array(values.into_values().collect())
            }
            reply => reply,
        }
    }

    /// Has each shard do its part, the system shard first: that has no keys, but sessions and scripts.
    /// A `scope` selects some of the shards with data.
    pub(super) async fn to_all(
        &self,
        way: Way<'_>,
        item: Item,
        merge: Merge,
        scope: Option<&Scope>,
    ) -> Reply {
        let item = Item { is_part: true, ..item };
        let (end, first) = self.part(way, &self.system_route, &item).await;
        if end == SLOTS {
            return first;
        }
        self.learn(0);
        let routes = self.routes();
        let ends = routes.iter().skip(1).map(|route| route.first()).chain([SLOTS]);
        let mut walks = Vec::new();
        for (route, end) in routes.iter().zip(ends) {
            if scope.is_none_or(|scope| scope.contains(route.first())) {
                walks.push(self.walk(way, route, end, &item));
            }
        }
        merged(
            way,
            merge,
            [first].into_iter().chain(join_all(walks).await.into_iter().flatten()).collect(),
        )
    }

    /// The answers of a shard, and of those that have split off it before `end`.
    async fn walk(&self, way: Way<'_>, route: &Arc<Route>, end: u16, item: &Item) -> Vec<Reply> {
        let (mut route, mut answers) = (Arc::clone(route), Vec::new());
        loop {
            let (next, answer) = self.part(way, &route, item).await;
            answers.push(answer);
            if next >= end {
                return answers;
            }
            route = self.learn(next);
        }
    }

    /// Where the next shard begins, and the answer of this one. After an error no other is to be asked.
    async fn part(&self, way: Way<'_>, route: &Route, item: &Item) -> (u16, Reply) {
        match self.send_past_locks(way, route, item).await {
            Reply::Array(pair) => match <[Reply; 2]>::try_from(pair) {
                Ok([Reply::Integer(end), answer]) => (end as u16, answer),
                _ => (SLOTS, talus_replication::router::uncertain().into()),
            },
            error => (SLOTS, error),
        }
    }

    /// What the system shard has changed is acknowledged when all others have it, too. If they cannot be told now, their
    /// leaders see to it later.
    async fn to_system_first(&self, way: Way<'_>, item: Item) -> Reply {
        let (_, answer) = self.part(way, &self.system_route, &Item { is_part: true, ..item }).await;
        if answer.is_error() || matches!(way, Way::Read(..)) {
            return answer;
        }
        self.spread_common().await.map(|()| answer).into()
    }

    /// Brings all shards to the latest users, functions and limits.
    #[doc(hidden)]
    pub async fn spread_common(&self) -> Result<(), ReplyError> {
        let unfinished =
            || ReplyError::Uncertain("the change is committed but has not reached all shards yet");
        if !self.is_split() {
            return Ok(());
        }
        read::barrier(&self.system).await.map_err(|_| unfinished())?;
        self.refresh();
        let item = users::own_item(self.common().request.clone());
        let reply = self.to_all(Way::Log(None), item, Merge::Same, None).await;
        if reply.is_error() { Err(unfinished()) } else { Ok(()) }
    }
}

/// The slot of an item that concerns exactly one. Any other item travels alone: a split that this node has yet to learn
/// of could otherwise let a later item overtake it in one of its slots.
fn only_slot(item: &Item) -> Option<u16> {
    placement::sole_slot(item).or_else(|| {
        let has_slot =
            matches!(placement::reach(item), Reach::Keys | Reach::EachKey(..) | Reach::Cursor);
        let mut slots = placement::slots(item);
        let first = slots.next().unwrap_or(0);
        (has_slot && slots.all(|slot| slot == first)).then_some(first)
    })
}

fn merged(way: Way<'_>, merge: Merge, mut answers: Vec<Reply>) -> Reply {
    let Some(failed) = answers.iter().position(Reply::is_error) else {
        return merge.of(answers, rand::random::<u32>() as usize);
    };
    if !matches!(way, Way::Read(_)) && answers.iter().any(may_be_applied) {
        return ReplyError::Uncertain("the write may have been applied in only some shards").into();
    }
    answers.swap_remove(failed)
}
