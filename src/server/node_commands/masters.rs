//! CLUSTER where there are several shards: each node is a master, of the slots of the shards that it leads.
//!
//! The replicas of shards are not named. To Redis's clients a node is a master or a replica, never both; and here each is both.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use raft::NodeId;
use resp::{Reply, ReplyError};
use storage::SLOTS;

use super::cluster::{endpoint, info_of, line_of, shard_node};
use super::place::{Member, Place};
use crate::session::{Door, Gatekeeper};
use crate::shards::Scope;
use crate::{Client, Server, read};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_commands::verbs::{ClusterVerb, SlotChoice};

/// Who leads which slots.
pub struct Masters<'a> {
    place: &'a Place,
    /// In order. Where no leader is known this node stands in, and forwards.
    ranges: Vec<(RangeInclusive<u16>, NodeId)>,
    /// How many slots have a leader.
    served: u16,
}

impl<'a> Masters<'a> {
    /// As this node knows them now.
    pub fn of(server: &Server, place: &'a Place) -> Self {
        let shards = server.shards.load();
        let firsts = Vec::from_iter(
            [0].into_iter().chain(shards.routes().iter().skip(1).map(|route| route.first())),
        );
        let (mut ranges, mut served) = (Vec::new(), 0);
        for (first, end) in
            firsts.iter().copied().zip(firsts.iter().copied().skip(1).chain([SLOTS]))
        {
            let leader =
                shards.leader_of(first).filter(|id| place.members.iter().any(|it| it.id == *id));
            served += leader.map_or(0, |_| end - first);
            ranges.push((first..=end - 1, leader.unwrap_or(place.me)));
        }
        Self { place, ranges, served }
    }

    /// The answer, unless it is the same as for one shard.
    pub fn answer(&self, verb: &ClusterVerb) -> Option<Reply> {
        let members = self.place.members.iter();
        let masters = members.clone().filter(|member| self.of_member(member).next().is_some());
        Some(match verb {
            ClusterVerb::Info => Reply::text(info_of(self.place, self.served, masters.count())),
            ClusterVerb::Nodes => {
                Reply::text(members.map(|it| self.line(it) + "\n").collect::<String>())
            }
            ClusterVerb::Slots => {
                Reply::Array(self.ranges.iter().filter_map(|it| self.range(it)).collect())
            }
            ClusterVerb::Shards => Reply::Array(members.map(|it| self.shard(it)).collect()),
            ClusterVerb::Replicas(_) => Reply::EMPTY_ARRAY,
            ClusterVerb::Failover => Reply::Error(ReplyError::Raw(
                "ERR You should send CLUSTER FAILOVER to a replica".into(),
            )),
            _ => return None,
        })
    }

    fn of_member(&self, member: &Member) -> impl Iterator<Item = &RangeInclusive<u16>> {
        let id = member.id;
        self.ranges.iter().filter(move |(_, leader)| *leader == id).map(|(slots, _)| slots)
    }

    fn line(&self, member: &Member) -> String {
        let slots =
            self.of_member(member).map(|slots| format!(" {}-{}", slots.start(), slots.end()));
        line_of(self.place, member, true, slots.collect())
    }

    fn range(&self, (slots, leader): &(RangeInclusive<u16>, NodeId)) -> Option<Reply> {
        let master = self.place.members.iter().find(|member| member.id == *leader)?;
        let nodes =
            [master].into_iter().chain(self.spares().filter(|_| *leader == self.ranges[0].1));
        Some(Reply::Array(bounds(slots).chain(nodes.map(|it| endpoint(self.place, it))).collect()))
    }

    /// Nodes that lead nothing. CLUSTER SLOTS names them as replicas of the first master: clients forget who is not named there,
    /// and have nobody to ask when the only master is gone.
    fn spares(&self) -> impl Iterator<Item = &Member> {
        self.place.members.iter().filter(|it| !it.is_down && self.of_member(it).next().is_none())
    }

    fn shard(&self, member: &Member) -> Reply {
        let (slots, node) = (
            self.of_member(member).flat_map(bounds).collect(),
            shard_node(self.place, member, true),
        );
        Reply::named([("slots", Reply::Array(slots)), ("nodes", Reply::Array(vec![node]))])
    }
}

/// Whether a client sees this node as one of several masters, each of which lists and counts only its own keys.
/// This requires the feature level that has `CLIENT ROUTING`, which tools need to see all keys.
pub(crate) fn is_scoped(server: &Server, client: &Client) -> bool {
    server.door(client) == Door::Cluster
        && server.is_split()
        && server.level() >= COMPATIBILITY_LEVEL
}

/// The slots that this node announces as its own, if the client [is scoped](is_scoped).
pub(crate) fn scope_of(server: &Server, client: &Client) -> Option<Scope> {
    is_scoped(server, client).then(|| {
        let place = Place::of(&server.replica.load_full());
        let ranges = Masters::of(server, &place).ranges.into_iter();
        Scope(ranges.filter(|(_, leader)| *leader == place.me).map(|(slots, _)| slots).collect())
    })
}

fn bounds(slots: &RangeInclusive<u16>) -> impl Iterator<Item = Reply> + use<> {
    [*slots.start(), *slots.end()].into_iter().map(Reply::count)
}

/// CLUSTER SLOT-STATS, of the slots that this node leads; of all where there is one shard. Their keys are gone through.
pub async fn slot_stats(
    server: &Arc<Server>,
    place: &Place,
    choice: SlotChoice,
) -> Result<Reply, ReplyError> {
    let is_own = |leader: &NodeId| *leader == place.me || !server.is_split();
    let own = Masters::of(server, place).ranges.into_iter().filter(|(_, leader)| is_own(leader));
    let mut counts = BTreeMap::new();
    for (slots, _) in own {
        let (first, last) = (choice.first.max(*slots.start()), choice.last.min(*slots.end()));
        if first <= last {
            counts.extend((first..=last).map(|slot| (i64::from(slot), 0)));
            counts.extend(key_counts(server, first, last).await?);
        }
    }
    let mut counts = Vec::from_iter(counts);
    match choice.most_first {
        Some(true) => counts.sort_by_key(|(_, keys)| Reverse(*keys)),
        Some(false) => counts.sort_by_key(|(_, keys)| *keys),
        None => {}
    }
    let stats = |(slot, keys)| {
        Reply::Array(vec![
            Reply::Integer(slot),
            Reply::named([("key-count", Reply::Integer(keys))]),
        ])
    };
    Ok(Reply::Array(counts.into_iter().take(choice.limit).map(stats).collect()))
}

async fn key_counts(
    server: &Arc<Server>,
    first: u16,
    last: u16,
) -> Result<Vec<(i64, i64)>, ReplyError> {
    let request =
        vec!["SLOTSINFO".into(), first.to_string().into(), (last - first + 1).to_string().into()];
    let pair = |reply: &Reply| match reply {
        Reply::Array(pair) if let [Reply::Integer(slot), Reply::Integer(keys)] = pair[..] => {
            Some((slot, keys))
        }
        _ => None,
    };
    match read::own(server, 0, vec![request]).await.swap_remove(0) {
        Reply::Array(pairs) => Ok(pairs.iter().filter_map(pair).collect()),
        Reply::Error(error) => Err(error),
        _ => Ok(Vec::new()),
    }
}
