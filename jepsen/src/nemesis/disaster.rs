//! Faults after which a sharded cluster must rebuild replicas.
//!
//! Each starts from a healthy cluster, runs without other faults, and lasts until the cluster is healthy again. A repair
//! that does not finish is therefore a violation.

mod damage;
mod placement;
mod recovery;

use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::effect::{Effect, Installed, Outcome, Until, all};
use super::links;
use super::marker::Marker;
use crate::check::crashes;
use crate::cluster::shards::Shard;
use crate::cluster::{Cluster, Options, Problem};
use crate::wait::retry_for;

/// How long the cluster may take to recover from earlier faults.
const PREPARE_MAX: Duration = Duration::from_secs(60);
/// The limit for each step of a repair, including the repair delay.
const STEP_MAX: Duration = Duration::from_secs(180);

/// What is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disaster {
    /// All nodes of a zone, until their replicas have been rebuilt.
    ZoneLost,
    /// One node, permanently.
    NodeLost,
    /// The files of a replica whose vote protects acknowledged writes.
    ReplicaDeleted,
    /// The integrity of a replica's table files.
    ReplicaCorrupted,
    /// Two of a shard's three voters.
    QuorumLost,
}

impl Disaster {
    /// The name of its fault.
    pub fn name(self) -> &'static str {
        match self {
            Self::ZoneLost => "zone-lost",
            Self::NodeLost => "node-lost",
            Self::ReplicaDeleted | Self::ReplicaCorrupted => "replica-damaged",
            Self::QuorumLost => "recover",
        }
    }

    /// The first variant with this name.
    pub fn named(name: &str) -> Option<Self> {
        let kinds = [Self::ZoneLost, Self::NodeLost, Self::ReplicaDeleted, Self::QuorumLost];
        kinds.into_iter().find(|it| it.name() == name)
    }

    /// Why a cluster cannot be tested with it.
    pub fn unfit(self, options: &Options) -> Option<&'static str> {
        match self {
            _ if options.shards < Some(2) => Some("it needs --shards"),
            _ if options.voters() != 3 => Some("it needs three voters per shard"),
            Self::ZoneLost if options.nodes < 5 => Some("it needs at least five nodes"),
            Self::NodeLost if options.nodes < 4 => Some("it needs at least four nodes"),
            _ => None,
        }
    }
}

/// A disaster in progress.
struct Scenario<'a> {
    cluster: &'a Cluster,
    until: Until<'a>,
    /// The busiest shard, so that the workload observes the fault.
    shard: Shard,
    /// The nodes of its voters, in random order. The first is the victim.
    voters: [u32; 3],
}

pub(super) fn inject(cluster: &Cluster, kind: Disaster, seed: u64) -> Installed<'_> {
    let (shard, mut voters) = retry_for(PREPARE_MAX, || choose_shard(cluster))?;
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    voters.shuffle(&mut rng);
    let (victim, variant): (u32, bool) = (voters[0], rng.random());
    let (label, targets) = match kind {
        Disaster::ZoneLost => (if variant { "isolate" } else { "kill" }, zone(cluster, victim)),
        Disaster::NodeLost => ("kill", vec![victim]),
        Disaster::ReplicaDeleted => ("delete", vec![victim]),
        Disaster::ReplicaCorrupted => ("corrupt", vec![victim]),
        Disaster::QuorumLost => ("two-of", voters.to_vec()),
    };
    cluster.note_members(crashes::CHANGING);
    let undo = move || {
        cluster.restore();
        Ok(())
    };
    Ok(Effect::of(label, &targets, undo).driven(move |until| {
        let scenario = Scenario { cluster, until: *until, shard, voters };
        let markers = match kind {
            Disaster::ZoneLost => scenario.lose_zone(&targets, variant),
            Disaster::NodeLost => scenario.lose_node(victim),
            Disaster::ReplicaDeleted => scenario.delete_replica(variant),
            Disaster::ReplicaCorrupted => scenario.corrupt_replica(),
            Disaster::QuorumLost => scenario.lose_quorum(),
        }?;
        scenario.await_placement(&[])?;
        scenario.read_markers(&markers, victim)
    }))
}

fn choose_shard(cluster: &Cluster) -> Result<(Shard, [u32; 3]), Problem> {
    let view = placement::check(cluster, &[])?;
    let none = || Problem::new("the busiest shard", "does not have three voters");
    let shard = view.busiest().ok_or_else(none)?;
    let voters = <[u32; 3]>::try_from(cluster.voters_in(Some(shard.first)));
    Ok((shard.clone(), voters.map_err(|_| none())?))
}

/// All nodes in the zone of `node`.
fn zone(cluster: &Cluster, node: u32) -> Vec<u32> {
    let options = cluster.options();
    (1..=cluster.nodes()).filter(|it| options.zone_of(*it) == options.zone_of(node)).collect()
}

/// The writes that a scenario made, all of which must survive it.
type Written = Result<Vec<Marker>, Problem>;

impl Scenario<'_> {
    fn lose_zone(&self, nodes: &[u32], isolates: bool) -> Written {
        match isolates {
            true => links::cut(self.cluster, &links::around(nodes, self.cluster.spare()))?,
            false => self.kill(nodes)?,
        }
        let markers = self.outlast(nodes)?;
        self.cluster.restore();
        Ok(markers)
    }

    /// The node is removed only after the repair, because a removal also moves replicas.
    fn lose_node(&self, node: u32) -> Written {
        self.kill(&[node])?;
        let markers = self.outlast(&[node])?;
        self.replace_nodes(&[node])?;
        Ok(markers)
    }

    /// Requires every shard to serve, and to regain its voters, without the `lost` nodes.
    fn outlast(&self, lost: &[u32]) -> Written {
        let markers = self.write_markers(lost)?;
        self.await_placement(lost)?;
        self.until.wait();
        Ok(markers)
    }

    fn kill(&self, nodes: &[u32]) -> Outcome {
        all(nodes, |node| self.cluster.node(node).map(|mut it| it.kill()))
    }

    /// Starts an empty node in the place of each stopped one.
    fn replace_nodes(&self, nodes: &[u32]) -> Outcome {
        nodes.iter().try_for_each(|node| {
            self.require("a lost node was not removed", || self.cluster.readmit(*node))?;
            self.require("a new node did not join", || {
                // A node exits if its join times out.
                self.cluster.launch(*node)?;
                self.cluster.member(*node).map(drop)
            })
        })
    }

    fn await_placement(&self, lost: &[u32]) -> Outcome {
        let check = || placement::check(self.cluster, lost).map(drop);
        self.require("the cluster did not repair itself", check)
    }

    /// Commits a write in every shard.
    fn write_markers(&self, lost: &[u32]) -> Written {
        let node = (1..=self.cluster.nodes()).find(|node| !lost.contains(node));
        let node = node.ok_or_else(|| Problem::new("nodes", "all are lost"))?;
        let view = self.require("the shards were not listed", || self.cluster.shards())?;
        view.shards.iter().map(|shard| self.write_marker(shard, node)).collect()
    }

    fn write_marker(&self, shard: &Shard, node: u32) -> Result<Marker, Problem> {
        let marker = Marker::new(shard);
        self.require("a quorum accepted no write", || marker.write(self.cluster, node))?;
        Ok(marker)
    }

    fn read_markers(&self, markers: &[Marker], node: u32) -> Outcome {
        markers.iter().try_for_each(|marker| {
            self.require("a repaired shard served no read", || marker.verify(self.cluster, node))?
        })
    }

    /// Repeats an attempt until it succeeds. A timeout is a violation, which `failure` describes.
    fn require<T>(
        &self,
        failure: &str,
        attempt: impl FnMut() -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        self.poll(STEP_MAX, attempt).map_err(|why| match self.is_stopped() {
            true => Problem::new("the run was stopped", why),
            false => Problem::impossible(format!("{failure} within {STEP_MAX:?}: {why}")),
        })
    }

    /// Repeats an attempt until it succeeds, `limit` has passed or the run is stopped.
    fn poll<T>(
        &self,
        limit: Duration,
        attempt: impl FnMut() -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        self.until.renewed(limit).retry(attempt)
    }

    fn is_stopped(&self) -> bool {
        self.until.stop.load(Ordering::Relaxed)
    }
}
