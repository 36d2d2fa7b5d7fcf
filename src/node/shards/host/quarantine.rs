//! Sets damaged replicas of data shards aside and has them replaced.
//!
//! ```text
//! set aside -> listed in the plan -> removed by the leader -> a new member votes -> files deleted
//! ```
//!
//! Invariants
//! * A replica keeps its log and its vote for as long as it is a member. Its replacement has another member ID.
//! * Its files are deleted only after the shard has regained its voters.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::{Mutant, NodeId, ShardId};

use super::super::context::{ReplicaFactory, blocking};
use super::super::{change_plan, planner, rules};
use super::Host;
use crate::maintenance::verify::DIVERGED;
use talus_base::identity::{LastFault, Listed, Roster, SetAside};
use talus_base::telemetry::history::{Event, EventKind};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_server::Replica;
use talus_server::shards::Jobs;
use talus_server::shards::map::{Map, Plan, Row};

/// How long a damaged leader tries to transfer leadership.
const TRANSFER_MAX: Duration = Duration::from_secs(2);

impl<F: ReplicaFactory> Host<F> {
    fn can_repair(&self) -> bool {
        self.shards.system.level() >= COMPATIBILITY_LEVEL
    }

    fn is_needed(&self, map: &Map, shard: ShardId, member: NodeId) -> bool {
        rules::is_needed(map, shard.first_slot().unwrap_or(0), member, |node| self.is_down(node))
    }

    fn is_down(&self, node: NodeId) -> bool {
        planner::is_silent(&self.shards, node)
    }

    /// Why an open replica must be set aside, if it must.
    pub(super) fn damage_of(&self, map: &Map, replica: &Replica) -> Option<String> {
        let consensus = &replica.consensus;
        // The store may no longer use a damaged file of its snapshot, so that is no reason for an outage.
        let is_replaceable =
            || self.can_repair() && !self.is_needed(map, consensus.shard(), consensus.node());
        let damage = replica.current.load().damage();
        damage.or_else(|| consensus.snapshot_damage().filter(|_| is_replaceable()))
    }

    /// Takes an open replica out of service.
    pub(super) async fn set_aside(
        self: Arc<Self>,
        replica: Arc<Replica>,
        listed: Listed,
        cause: String,
    ) {
        let (shard, store) = (replica.consensus.shard(), replica.current.load_full());
        // Closing the store may fail its readers, which must not stop the node.
        store.mark_damaged(cause.clone());
        let route = self.shards.learn(shard.first_slot().unwrap_or(0));
        self.shards.set_serving(&route, false);
        route.set_replica(None);
        if let Err(fault) = self.record_damage(shard, listed, cause).await {
            self.factory.stop_node(&fault);
        }
        if replica.leads() {
            let transfer = replica.consensus.transfer_leader(None);
            let _ = tokio::time::timeout(TRANSFER_MAX, transfer).await;
        }
        self.close(&replica).await;
        let _ = blocking(move || replica.current.load().close()).await;
    }

    /// Passes on the result of opening a replica, unless it is damage and the replica can be set aside.
    pub(super) async fn contain(
        &self,
        shard: ShardId,
        listed: Listed,
        opened: io::Result<()>,
    ) -> io::Result<()> {
        match opened {
            Err(error) if crate::lifecycle::damage::is_damage_at_open(&error) => {
                if Mutant::DamagedReplicaKeepsItsId.is_on() {
                    let dir = self.roster.dir_of(shard, listed.member);
                    let _ = self.shards.system.wal.forget(Roster::log_of(shard, listed.member));
                    let _ = std::fs::remove_dir_all(&dir);
                    return std::fs::create_dir(dir);
                }
                self.record_damage(shard, listed, error.to_string()).await
            }
            opened => opened,
        }
    }

    /// Adds a replica to the quarantine. Fails at feature levels that have none.
    async fn record_damage(&self, shard: ShardId, listed: Listed, cause: String) -> io::Result<()> {
        if !self.can_repair() {
            return Err(io::Error::other(LastFault::record(self.roster.dir(), &cause)));
        }
        let (first, Listed { member, since, .. }) = (shard.first_slot().unwrap_or(0), listed);
        let map = self.shards.map();
        let with_it = |row: &Row| row.voters.len() + usize::from(!row.voters.contains(&member));
        let voters = map.rows.get(&first).map_or(usize::MAX, with_it);
        let (what, is_diverged) = (format!("is set aside: {cause}"), cause.starts_with(DIVERGED));
        let quarantine = &self.roster.quarantine;
        quarantine.add(SetAside { first, member, since, voters, cause, is_diverged, is_new: true });
        self.save_quarantine().await;
        let next = if self.is_needed(&map, shard, member) {
            "the shard has no quorum without it: see docs/damaged-replica.md"
        } else if quarantine.unfit().contains(&first) {
            "after repeated damage, this node accepts no new copy: check its disk, then restart it"
        } else {
            "it is being replaced; check this node's disk and memory"
        };
        let event = self.event(EventKind::Trouble, first, &format!("{what}; {next}"));
        tracing::error!(event = "trouble", first, "{}", event.text);
        self.factory.report_damage(event);
        self.roster.born.notify_one();
        Ok(())
    }

    fn event(&self, kind: EventKind, first: u16, what: &str) -> Event {
        let system = &self.shards.system;
        let (node, time_ms) = (system.identity.node, system.consensus.agreed_time_ms());
        let text = format!("the damaged replica of shard {first} on node {node} {what}");
        Event { time_ms, kind, member: Some(node), text, topology: None }
    }

    async fn save_quarantine(&self) {
        let roster = Arc::clone(&self.roster);
        if let Ok(Err(error)) = blocking(move || roster.quarantine.save()).await {
            tracing::warn!(%error, "cannot save the list of damaged replicas; retrying");
        }
    }

    /// Takes the next step for each replica that is set aside, and keeps the plan informed.
    pub(super) fn tend_quarantine(self: &Arc<Self>, map: &Map, jobs: &mut Jobs) {
        let quarantine = &self.roster.quarantine;
        for replica in quarantine.replicas() {
            let (shard, member) = (replica.shard(), replica.member);
            if jobs.is_busy(shard) {
                continue;
            }
            let mut running = self.roster.running().into_iter();
            match running.find(|(it, listed)| *it == shard && listed.member == member) {
                Some((_, listed)) if rules::is_removed(map, shard, listed) => {
                    jobs.start(shard, Arc::clone(self).retire(shard, listed));
                }
                Some(_) if rules::may_reopen(map, &replica, |node| self.is_down(node)) => {
                    tracing::warn!(
                        first = replica.first,
                        "reopening a damaged replica because its shard has no quorum without it"
                    );
                    quarantine.release(&replica);
                }
                None if self.is_replaced(map, &replica) => self.discard(&replica),
                _ => {}
            }
        }
        let mut plan = map.plan.clone();
        self.report_in(&mut plan);
        if plan != map.plan || !quarantine.is_saved() {
            jobs.start(ShardId::SYSTEM, Arc::clone(self).publish());
        }
    }

    /// Drops the roster entry and the log of a replica that its shard has removed. Its directory stays.
    async fn retire(self: Arc<Self>, shard: ShardId, listed: Listed) {
        if self.unlist(shard, listed).await {
            self.factory.removed(shard, listed.member);
            let log = Roster::log_of(shard, listed.member);
            // A closed log forgets it at the next start.
            let _ = blocking(move || self.shards.system.wal.forget(log)).await;
        }
    }

    fn is_replaced(&self, map: &Map, replica: &SetAside) -> bool {
        let nodes = self.shards.system.consensus.glance(planner::hosts).len();
        let wanted = self.live.now().shards.voters as usize;
        nodes > 0 && rules::is_replaced(map, replica, wanted.min(nodes))
    }

    fn discard(&self, replica: &SetAside) {
        raft::remove_soon(self.roster.dir_of(replica.shard(), replica.member));
        self.roster.quarantine.release(replica);
        let event = self.event(EventKind::Mended, replica.first, "has been replaced");
        tracing::info!(event = "mended", first = replica.first, "{}", event.text);
        self.factory.report_damage(event);
    }

    /// The control loop repeats this if it fails.
    async fn publish(self: Arc<Self>) {
        self.save_quarantine().await;
        let mut is_stopping = self.is_stopping.subscribe();
        let report = |plan: &mut Plan| {
            self.report_in(plan);
            Ok(())
        };
        tokio::select! {
            _ = change_plan(&self.shards, report) => {}
            _ = is_stopping.wait_for(|it| *it) => {}
        }
    }

    /// Updates this node's entries in a plan. The planner drops the entries of removed members.
    fn report_in(&self, plan: &mut Plan) {
        let (map, node) = (self.shards.map(), self.shards.system.identity.node);
        plan.damaged.retain(|first, members| {
            let open = self.shards.replica(ShardId::from_slot(*first));
            members.retain(|id| open.as_ref().is_none_or(|it| it.consensus.node() != *id));
            !members.is_empty()
        });
        for SetAside { first, member, .. } in self.roster.quarantine.replicas() {
            if map.rows.get(&first).and_then(|row| row.member_at(node)) == Some(member) {
                plan.damaged.entry(first).or_default().insert(member);
            }
        }
        plan.unfit.retain(|_, nodes| {
            nodes.remove(&node);
            !nodes.is_empty()
        });
        for first in self.roster.quarantine.unfit() {
            plan.unfit.entry(first).or_default().insert(node);
        }
    }
}
