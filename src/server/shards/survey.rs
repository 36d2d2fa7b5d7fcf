//! How the shards are now, by what all nodes say of their replicas: for INFO, WAIT and operators.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::join_all;
use proto::node::v1::cluster_client::ClusterClient;
use raft::{NodeId, ShardId};
use serde::{Deserialize, Serialize};
use storage::{DbStats, Kind, Stats};

use super::{Route, Shards};
use crate::Replica;

/// How long a node may take to answer.
const ANSWER_MAX: Duration = Duration::from_millis(700);

/// What one node says of a shard, or all of them together.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Seen {
    /// Of clients, in the last full second.
    pub requests_per_s: u64,
    /// The replica that leads, or else the one that has applied most.
    pub replica: Option<Held>,
}

/// A replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Held {
    /// Whether it leads.
    pub leads: bool,
    /// The log index that it has applied.
    pub applied: u64,
    /// Where it leads: how far each other member has the log.
    pub matched: Vec<u64>,
    /// The size of its data.
    pub bytes: u64,
    /// Whether its counts are those of its own keys. If not, they are too high.
    is_settled: bool,
    dbs: Vec<Counts>,
}

/// [`DbStats`], as it travels.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Counts {
    db: u32,
    kinds: [u64; Kind::ALL.len()],
    /// The types of feature level 5. Older versions neither send nor read this field.
    #[serde(default)]
    more_kinds: Vec<u64>,
    deadlines: u64,
    mean_deadline: Option<u64>,
    field_deadlines: u64,
}

impl Seen {
    /// Its keys of all databases; unknown if no replica has answered, and until a split is settled.
    pub fn keys(&self) -> Option<u64> {
        let settled = self.replica.as_ref().filter(|it| it.is_settled)?;
        Some(settled.dbs().map(|db| db.keys).sum())
    }
}

impl Held {
    fn of(replica: &Replica) -> Self {
        let (status, store) = (replica.consensus.status(), replica.current.load());
        let stats = store.stats();
        let counts = |it: &DbStats| {
            let DbStats { db, deadlines, mean_deadline, field_deadlines, .. } = *it;
            let count = |kind: &Kind| stats.keys_by_type.get(&(db, *kind)).copied().unwrap_or(0);
            Counts {
                db,
                kinds: it.kinds.map(|(_, keys)| keys),
                more_kinds: Kind::SUPPORTED[Kind::ALL.len()..].iter().map(count).collect(),
                deadlines,
                mean_deadline,
                field_deadlines,
            }
        };
        Self {
            leads: status.is_leader(),
            applied: status.applied,
            matched: status.matched_by_others(),
            bytes: stats.data_bytes(),
            is_settled: store.is_settled(),
            dbs: stats.dbs.iter().map(counts).collect(),
        }
    }

    /// Statistics that contain only its key counts.
    pub(crate) fn key_stats(&self) -> Stats {
        let counts = self.dbs.iter().flat_map(|it| {
            let groups = Kind::SUPPORTED.iter().map(move |kind| (it.db, *kind));
            groups.zip(it.kinds.iter().chain(&it.more_kinds).copied())
        });
        let keys_by_type = counts.filter(|(_, keys)| *keys > 0).collect();
        Stats { dbs: self.dbs().collect(), keys_by_type, ..Stats::default() }
    }

    /// Its databases.
    pub fn dbs(&self) -> impl Iterator<Item = DbStats> {
        self.dbs.iter().map(|it| {
            let Counts { db, deadlines, mean_deadline, field_deadlines, .. } = *it;
            let keys = it.kinds.iter().chain(&it.more_kinds).sum();
            let kinds = Kind::ALL.map(|kind| (kind, it.kinds[kind as usize]));
            DbStats { db, keys, kinds, deadlines, mean_deadline, field_deadlines }
        })
    }
}

impl Shards {
    /// What this node says, by first slot.
    pub fn own_survey(&self) -> BTreeMap<u16, Seen> {
        let seen = |route: &Route| Seen {
            requests_per_s: route.requests[1].load(Relaxed),
            replica: route.serving().as_deref().map(Held::of),
        };
        self.routes().iter().map(|route| (route.first(), seen(route))).collect()
    }

    /// What all say that answer.
    pub async fn survey(&self) -> BTreeMap<u16, Seen> {
        let (consensus, own) = (&self.system.consensus, self.system.identity.node);
        let others = consensus
            .status()
            .members
            .into_keys()
            .filter(|id| *id != own && consensus.may_be_present(*id));
        let answers = join_all(others.map(|node| self.ask_for_survey(node))).await;
        let mut all = self.own_survey();
        for (first, seen) in answers.into_iter().flatten().flatten() {
            let known = all.entry(first).or_default();
            known.requests_per_s += seen.requests_per_s;
            let both = known.replica.take().into_iter().chain(seen.replica);
            known.replica = both.max_by_key(|it| (it.leads, it.applied));
        }
        all
    }

    async fn ask_for_survey(&self, node: NodeId) -> Option<BTreeMap<u16, Seen>> {
        let (channel, route) = self.call(node, ShardId::SYSTEM)?;
        let reply =
            tokio::time::timeout(ANSWER_MAX, ClusterClient::new(channel).survey(route)).await;
        serde_json::from_slice(&reply.ok()?.ok()?.into_inner().body).ok()
    }
}
