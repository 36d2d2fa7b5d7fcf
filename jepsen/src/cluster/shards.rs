//! The shards of a cluster of Talus, as an operator sees and changes them.
//!
//! A cluster *has shards* if it is to be split, be it only later, or is given any setting of theirs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::{Value, json};

use super::http::Request;
use super::{Cluster, Options, Problem, Track};
use crate::check::crashes;
use crate::wait::retry_for;

/// The setting for a node's zone. The harness accepts a comma-separated list and assigns its zones in turn.
pub(crate) const ZONE: &str = "node.zone";
/// The setting that delays automatic repair. Its default is longer than most runs.
pub(crate) const REPAIR_DELAY: &str = "shards.repair_after_s";
/// So many voters a shard has, unless the server is told otherwise.
const VOTERS: u32 = 3;
/// How long splits and moves may take while nothing is wrong.
const STEADY_MAX: Duration = Duration::from_secs(60);

/// All shards, and what is going on with them.
#[derive(Debug, Clone, Deserialize)]
pub struct Shards {
    /// In the order of their slots.
    pub shards: Vec<Shard>,
    /// Whether all have a leader, and nothing is left to do.
    pub is_steady: bool,
    /// Slots at which shards are yet to begin.
    pub splits: Vec<u16>,
    /// Whether replicas are moved until the nodes have about as much.
    pub is_balancing: bool,
    /// Members whose replicas are moved away.
    pub leaving: Vec<u64>,
    /// The moves that would balance the cluster.
    pub moves: Vec<Move>,
}

/// One of them. Nodes are named by their ids as members.
#[derive(Debug, Clone, Deserialize)]
pub struct Shard {
    /// Its first slot.
    pub first: u16,
    /// Its last one.
    pub last: u16,
    /// Who leads it.
    pub leader: Option<u64>,
    /// Who has a replica that votes.
    pub voters: Vec<u64>,
    /// Requests in the last second.
    pub requests_per_s: Option<u64>,
    /// What is going on with it, for whoever reads why shards do not come to rest.
    pub doing: Option<String>,
}

/// A change of the voters of a shard.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct Move {
    /// Its first slot.
    pub shard: u16,
    /// Who gives a replica up.
    pub from: Option<u64>,
    /// Who gets one.
    pub to: Option<u64>,
}

impl Shards {
    /// The one that begins at a slot.
    pub fn at(&self, first: u16) -> Option<&Shard> {
        self.shards.iter().find(|shard| shard.first == first)
    }

    /// The one that clients ask most.
    pub fn busiest(&self) -> Option<&Shard> {
        self.shards.iter().max_by_key(|shard| shard.requests_per_s)
    }

    /// Whether the voters are as a move leaves them.
    pub fn have(&self, Move { shard, from, to }: Move) -> bool {
        self.at(shard).is_some_and(|Shard { voters, .. }| {
            from.is_none_or(|from| !voters.contains(&from))
                && to.is_none_or(|to| voters.contains(&to))
        })
    }
}

impl Options {
    /// See the module.
    pub fn has_shards(&self) -> bool {
        self.shards.is_some() || self.settings.iter().any(|(key, _)| key.starts_with("shards."))
    }

    /// The fewest nodes that have any one key.
    pub fn voters(&self) -> u32 {
        let of_shard = self.setting("shards.voters");
        let of_shard = of_shard.and_then(|count| count.parse().ok()).unwrap_or(VOTERS);
        if self.has_shards() { of_shard.min(self.nodes) } else { self.nodes }
    }

    /// The zone of a node, if the cluster has zones.
    pub(crate) fn zone_of(&self, node: u32) -> Option<&str> {
        self.setting(ZONE)?.split(',').cycle().nth(node.checked_sub(1)? as usize)
    }

    /// The settings with which a node starts.
    pub(crate) fn settings_of(&self, node: u32) -> Vec<(String, String)> {
        let common = self.settings.iter().filter(|(key, _)| key != ZONE).cloned();
        common.chain(self.zone_of(node).map(|zone| (ZONE.to_owned(), zone.to_owned()))).collect()
    }

    fn setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

impl Cluster {
    /// The shards, as the leader sees them, or whoever answers first.
    pub fn shards(&self) -> Result<Shards, Problem> {
        let view = self.ask_any("/v1/shards", &Request::Get)?;
        serde_json::from_value(view).map_err(|error| Problem::new("/v1/shards", error))
    }

    /// The node that leads a shard.
    pub fn leader_of(&self, shard: &Shard) -> Option<u32> {
        self.members().ok()?.iter().find(|member| Some(member.id) == shard.leader)?.node
    }

    /// The first slot of the shard that has a slot, as the nodes say; none before the first split.
    pub fn shard_of(&self, slot: u16) -> Option<u16> {
        self.sampler.as_ref()?.shard_of(slot)
    }

    /// Who says that it leads the shard from a slot, or the system shard.
    pub fn leader_in(&self, shard: Option<u16>) -> Option<u32> {
        self.sampler.as_ref()?.leader(shard)
    }

    /// Who says that it votes there.
    pub fn voters_in(&self, shard: Option<u16>) -> Vec<u32> {
        self.sampler.as_ref().map_or_else(Vec::new, |sampler| sampler.voters(shard))
    }

    /// What a node tells of its replica of that shard, such as `purged_index`.
    pub fn metric_in(&self, shard: Option<u16>, node: u32, name: &str) -> Result<f64, Problem> {
        match shard {
            Some(first) => self.metric(node, &format!("talus_shard_{name}{{shard=\"{first}\"}}")),
            None => self.metric(node, &format!("talus_raft_{name}")),
        }
    }

    /// What was seen of each shard with data, with times since `began`.
    pub fn tracks(&self, began: Instant) -> BTreeMap<u16, Track> {
        self.sampler.as_ref().map_or_else(BTreeMap::new, |sampler| sampler.tracks(began))
    }

    /// Asks for a shard that begins at a slot.
    pub fn split(&self, at: u16) -> Result<(), Problem> {
        self.reshard("split", Some(json!({ "at": at })))
    }

    /// Asks for one move.
    pub fn move_replica(&self, Move { shard, from, to }: Move) -> Result<(), Problem> {
        self.reshard("move", Some(json!({ "shard": shard, "from": from, "to": to })))
    }

    /// Asks for moves until the nodes have about as much.
    pub fn balance(&self) -> Result<(), Problem> {
        self.reshard("balance", None)
    }

    fn reshard(&self, verb: &str, body: Option<Value>) -> Result<(), Problem> {
        self.note_members(crashes::CHANGING);
        self.ask_any(&format!("/v1/shards/{verb}"), &Request::Post(body)).map(drop)
    }

    /// Waits until each shard has a leader, and nothing is left to do.
    pub fn wait_until_steady(&self) -> Result<Shards, Problem> {
        let steady = retry_for(STEADY_MAX, || {
            let view = self.shards()?;
            match view.is_steady {
                true => Ok(view),
                false => Err(Problem::new("the shards do not come to rest", format!("{view:?}"))),
            }
        });
        // With a short repair delay, any long fault can change members.
        if steady.is_ok() && self.options().setting(REPAIR_DELAY).is_none() {
            self.note_members(crashes::SETTLED);
        }
        steady
    }

    /// After a split every node has every shard. Only a balance leaves nodes that have to ask others.
    pub(super) fn spread(&self) -> Result<(), Problem> {
        let Some(count @ 2..) = self.options().shards else { return Ok(()) };
        retry_for(STEADY_MAX, || self.reshard("split", Some(json!({ "shards": count }))))?;
        self.wait_until_steady()?;
        retry_for(STEADY_MAX, || self.balance())?;
        self.wait_until_steady().map(drop)
    }

    /// A removal that was given up leaves a member that takes no replicas. Such stay after all.
    pub(super) fn keep_leaving(&self) -> Result<(), Problem> {
        let keep = |id| self.ask_any(&format!("/v1/members/{id}/undrain"), &Request::Post(None));
        self.shards()?.leaving.into_iter().try_for_each(|id| keep(id).map(drop))
    }
}
