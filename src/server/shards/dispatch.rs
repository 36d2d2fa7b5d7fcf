//! Takes items to the shards that they concern, and makes one reply of what those answer.
//!
//! Invariants
//! * An item goes to another shard only after [`ReplyError::Beyond`], so none is applied twice. That teaches a later first
//!   slot each time, so it ends.
//! * Items of one slot keep their order. Those of different shards are under way together, unless `shards.keep_order` says
//!   otherwise, but none overtakes one that concerns several.
//! * What concerns all shards meets each slot once, whatever splits meanwhile: each says where the next begins.
//! * An error of a write is definite only if no part of it was done.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use proto::log::v1::{Item, Request};
use resp::{Reply, ReplyError};
use storage::{SLOTS, slot_of};

use super::{Route, Shards, remote};
use crate::{Server, read};
use talus_base::config::Consistency;
use talus_base::telemetry::traces::Parent;
use talus_commands::{Merge, Reach};
use talus_replication::keyspace::{placement, users};
use talus_replication::router::Awaited;

/// How items are carried out.
#[derive(Clone, Copy)]
pub enum Way<'a> {
    /// By the log, perhaps as a part of a trace.
    Log(Option<&'a Parent>),
    /// From a state that is new enough for a level.
    Read(&'a Arc<Server>, Consistency),
}

/// Places in a list, by their shards. All go by one map: with a split in between, two of one slot would go different ways.
pub(crate) struct Groups<'s> {
    system: &'s Route,
    routes: Arc<Vec<Arc<Route>>>,
    places: Vec<usize>,
    /// For each place, how many of the routes begin at its slot or before. The last of those has it; if none, the system shard.
    shards: Vec<usize>,
}

impl Groups<'_> {
    fn are_several(&self) -> bool {
        self.shards.first() != self.shards.last()
    }

    /// Each shard with its places, which keep their order.
    pub fn iter(&self) -> impl Iterator<Item = (&Route, &[usize])> + Send {
        let mut rest = &self.places[..];
        self.shards.chunk_by(usize::eq).map(move |same| {
            let places;
            (places, rest) = rest.split_at(same.len());
            (same[0].checked_sub(1).map_or(self.system, |at| &self.routes[at]), places)
        })
    }
}

impl Shards {
    /// Has the logs carry out writes. They are handed over when this is first polled, if one shard takes them.
    pub async fn write(&self, items: &[Item], trace: Option<&Parent>) -> Vec<Reply> {
        if self.is_split() {
            return Box::pin(self.dispatch(Way::Log(trace), items)).await;
        }
        let mut replies = self.system.write_within(items, trace).await;
        // They are one entry, so the split has come before all of them or none.
        let left: Vec<_> = (0..items.len()).filter(|at| self.is_sent_on(&replies[*at])).collect();
        if !left.is_empty() {
            let items: Vec<_> = left.iter().map(|at| items[*at].clone()).collect();
            let answers = Box::pin(self.dispatch(Way::Log(trace), &items)).await;
            left.into_iter().zip(answers).for_each(|(at, reply)| replies[at] = reply);
        }
        replies
    }

    /// The same for a request of the server itself.
    pub async fn carry_out(&self, args: Vec<Bytes>) -> Reply {
        self.write(&[users::own_item(args)], None).await.swap_remove(0)
    }

    /// A reply for each item.
    pub(crate) async fn dispatch(&self, way: Way<'_>, items: &[Item]) -> Vec<Reply> {
        let mut replies = Vec::new();
        while let [first, ..] = &items[replies.len()..] {
            let (done, rest) = (replies.len(), &items[replies.len()..]);
            let slots = self.together(rest.iter().map_while(placement::one_slot));
            match slots.is_empty() {
                true => replies.push(Box::pin(self.to_several(way, first)).await),
                // Saves a copy.
                false if done == 0 => replies = self.by_slot(way, rest, &slots).await,
                false => replies.extend(self.by_slot(way, rest, &slots).await),
            }
            // It will be sent again, and the others must not overtake it.
            if replies[done..].iter().any(users::is_outdated) {
                replies.resize(items.len(), ReplyError::OutdatedUser.into());
            }
        }
        replies
    }

    /// Of the slots of successive items, the first ones: those that may be under way together. One shard would not be enough to
    /// keep their order, for it may just have split.
    pub(crate) fn together(&self, slots: impl Iterator<Item = u16>) -> Vec<u16> {
        let (keeps_order, mut first) = (self.live.now().shards.keep_order, None);
        slots.take_while(|slot| !keeps_order || first.get_or_insert(*slot) == slot).collect()
    }

    /// Whether a reply says that its item is for another shard, which is known from now on.
    pub(crate) fn is_sent_on(&self, reply: &Reply) -> bool {
        let Reply::Error(ReplyError::Beyond { end }) = reply else { return false };
        self.learn(*end);
        true
    }

    /// The first items, each to the shard of its slot.
    async fn by_slot(&self, way: Way<'_>, items: &[Item], slots: &[u16]) -> Vec<Reply> {
        let (mut replies, mut open) =
            (vec![Reply::Null; slots.len()], Vec::from_iter(0..slots.len()));
        while !open.is_empty() {
            let groups = self.group(open.drain(..), |at| slots[at]);
            let answers = match way {
                Way::Log(trace) if groups.are_several() => self.submit(&groups, items, trace).await,
                _ => {
                    let sent = join_all(groups.iter().map(|(route, places)| {
                        self.send(way, route, places.iter().map(|at| &items[*at]).collect())
                    }));
                    sent.await.into_iter().flatten().collect()
                }
            };
            for (at, reply) in groups.places.into_iter().zip(answers) {
                open.extend(self.is_sent_on(&reply).then_some(at));
                replies[at] = reply;
            }
        }
        replies
    }

    /// Sorts places by the shards of their slots.
    pub(crate) fn group(
        &self,
        places: impl Iterator<Item = usize>,
        slot_at: impl Fn(usize) -> u16,
    ) -> Groups<'_> {
        let routes = self.routes();
        let after = |slot| routes.partition_point(|route| route.first() <= slot);
        let mut sorted = Vec::from_iter(places.map(|at| (after(slot_at(at)), at)));
        sorted.sort_by_key(|(after, _)| *after);
        let (shards, places) = sorted.into_iter().unzip();
        Groups { system: &self.system_route, routes, places, shards }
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

    async fn send(&self, way: Way<'_>, route: &Route, items: Vec<&Item>) -> Vec<Reply> {
        route.count(items.len());
        let answered = async {
            self.system.serves()?;
            match way {
                Way::Log(trace) => {
                    let (awaited, replies) = Awaited::new(items.len());
                    route.router.submit(items.iter().copied(), awaited, trace);
                    Ok(replies.await)
                }
                Way::Read(server, level) => {
                    Box::pin(remote::read(server, self, route, &items, level)).await
                }
            }
        };
        answered.await.unwrap_or_else(|error| vec![Reply::Error(error); items.len()])
    }

    async fn to_several(&self, way: Way<'_>, item: &Item) -> Reply {
        let whole = Item { wants_index: false, ..item.clone() };
        match placement::reach(item) {
            Reach::EachKey(words, merge) => self.to_each_key(way, whole, words, merge).await,
            Reach::All(merge) => self.to_all(way, whole, merge).await,
            Reach::Common => self.to_system_first(way, whole).await,
            _ => self.send(way, &self.system_route, vec![item]).await.swap_remove(0),
        }
    }

    /// Asks each shard about its own keys.
    async fn to_each_key(&self, way: Way<'_>, mut item: Item, words: usize, merge: Merge) -> Reply {
        let request = item.requests.swap_remove(0).args;
        let (name, keys) = (&request[..1], Vec::from_iter(request[1..].chunks(words)));
        let part = |places: &[usize]| {
            let args = name.iter().chain(places.iter().flat_map(|at| keys[*at])).cloned().collect();
            Item { requests: vec![Request { args }], ..item.clone() }
        };
        let (mut open, mut order, mut answers) =
            (Vec::from_iter(0..keys.len()), Vec::new(), Vec::new());
        while !open.is_empty() {
            let groups = self.group(open.drain(..), |at| slot_of(&keys[at][0]));
            let parts = Vec::from_iter(groups.iter().map(|(route, places)| (route, part(places))));
            let sent = join_all(parts.iter().map(|(route, it)| self.send(way, route, vec![it])));
            for (reply, (_, places)) in sent.await.into_iter().flatten().zip(groups.iter()) {
                if self.is_sent_on(&reply) {
                    open.extend(places);
                } else {
                    order.extend(places.iter().copied());
                    answers.push(reply);
                }
            }
        }
        match merged(way, merge, answers) {
            Reply::Array(values) => {
                let values = BTreeMap::from_iter(order.into_iter().zip(values));
                Reply::Array(values.into_values().collect())
            }
            reply => reply,
        }
    }

    /// Has each shard do its part, the system shard first: that has no keys, but sessions and scripts.
    async fn to_all(&self, way: Way<'_>, item: Item, merge: Merge) -> Reply {
        let item = Item { is_part: true, ..item };
        let (end, first) = self.part(way, &self.system_route, &item).await;
        if end == SLOTS {
            return first;
        }
        self.learn(0);
        let routes = self.routes();
        let ends = routes.iter().skip(1).map(|route| route.first()).chain([SLOTS]);
        let walks = routes.iter().zip(ends).map(|(route, end)| self.walk(way, route, end, &item));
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
        match self.send(way, route, vec![item]).await.swap_remove(0) {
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
    pub(crate) async fn spread_common(&self) -> Result<(), ReplyError> {
        let unfinished = || ReplyError::Uncertain("the change is made, but not in all shards yet");
        if !self.is_split() {
            return Ok(());
        }
        read::barrier(&self.system).await.map_err(|_| unfinished())?;
        self.refresh();
        let item = users::own_item(self.common().request.clone());
        let reply = self.to_all(Way::Log(None), item, Merge::Same).await;
        if reply.is_error() { Err(unfinished()) } else { Ok(()) }
    }
}

fn merged(way: Way<'_>, merge: Merge, mut answers: Vec<Reply>) -> Reply {
    let Some(failed) = answers.iter().position(Reply::is_error) else {
        return merge.of(answers, rand::random::<u32>() as usize);
    };
    let may_be_done = |reply: &Reply| match reply {
        Reply::Error(error) => error.code() == "UNCERTAIN",
        _ => true,
    };
    if matches!(way, Way::Log(_)) && answers.iter().any(may_be_done) {
        return ReplyError::Uncertain("the write may be done in some shards, and not in others")
            .into();
    }
    answers.swap_remove(failed)
}
