//! Maintains the voters of the system shard: records zones, spreads the votes over them, and replaces lost voters.
//!
//! Invariants
//! * Nothing changes below feature level 5, or in a cluster that has never had zones or shards.
//! * Only standbys are promoted. Read replicas, and learners that an operator added or demoted, are not standbys.
//! * No member is removed, so a node that returns needs no operator.

mod choice;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::{MembershipError, NodeId, Status, VOTERS_MAX};

use super::changes;
use crate::shards::planner::{repair_delay, repair_in};
use choice::{Candidate, Condition, choose};
use talus_admin::{Action, Done, Refusal};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_server::{Replica, Server};

/// The verb with which a joining node asks for its promotion. An older leader treats it as an operator's action.
pub(crate) const ENLIST: &str = "enlist";

const PERIOD: Duration = Duration::from_millis(250);
/// The pause after a change that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// When this node first found each unreachable voter missing.
type Absences = BTreeMap<NodeId, Instant>;

/// Runs for the lifetime of the node. Followers also time absences, so that a failover does not restart the delay.
pub(crate) async fn run(server: Arc<Server>) {
    let mut absences = Absences::new();
    loop {
        tokio::time::sleep(PERIOD).await;
        let system = server.replica.load_full();
        note_absences(&system, &mut absences);
        if system.leads()
            && system.level() >= COMPATIBILITY_LEVEL
            && let Err(reason) = reconcile(&server, &system, &absences).await
        {
            tracing::info!(%reason, "cannot update the zones or voters of the cluster yet");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Handles a joining node's request for a vote, on the leader. If the vote depends on zones or on a vacancy, the node
/// becomes a standby.
pub(crate) async fn enlist(server: &Arc<Server>, action: &Action) -> Result<Done, Refusal> {
    let system = server.replica.load_full();
    let status = system.consensus.status();
    let must_wait = system.level() >= COMPATIBILITY_LEVEL
        && (has_zones(&status) || (server.is_split() && status.voters.len() >= VOTERS_MAX));
    match *action {
        Action::Promote { id, .. } if must_wait && status.learners.contains(&id) => {
            system.consensus.add_standby(id).await?;
            Ok(Done { message: format!("node {id} is a standby"), id: Some(id), index: None })
        }
        _ => changes::run_here(server, action).await,
    }
}

fn has_zones(status: &Status) -> bool {
    status.members.values().any(|node| !node.zone.is_empty() && !node.replica)
}

fn note_absences(system: &Replica, absences: &mut Absences) {
    let mut absent = system.consensus.glance(|status| status.voters.clone());
    absent.retain(|id| !system.consensus.is_present(*id));
    absences.retain(|id, _| absent.contains(id));
    for id in absent {
        absences.entry(id).or_insert_with(talus_base::clock::now);
    }
}

/// Makes at most one membership change.
async fn reconcile(
    server: &Server,
    system: &Replica,
    absences: &Absences,
) -> Result<(), MembershipError> {
    let (consensus, status) = (&system.consensus, system.consensus.status());
    if !status.is_leader()
        || status.is_joint()
        || !status.are_members_applied()
        || consensus.contact().is_err()
    {
        return Ok(());
    }
    let zones = changed_zones(system, &status);
    if !zones.is_empty() {
        return consensus.record_zones(zones).await;
    }
    // Standbys can outlast the last zone label, and must still receive their votes.
    let has_standbys = status.members.values().any(|node| node.standby);
    if !has_zones(&status) && !server.is_split() && !has_standbys {
        return Ok(());
    }
    let voters = choose(&candidates(server, system, &status, absences), status.node);
    if voters != status.voters {
        let (promoted, demoted) = (&voters - &status.voters, &status.voters - &voters);
        consensus.reassign_votes(&status, voters).await?;
        tracing::info!(
            ?promoted,
            ?demoted,
            "reassigned the cluster's votes by zone and reachability"
        );
    }
    Ok(())
}

fn changed_zones(system: &Replica, status: &Status) -> BTreeMap<NodeId, String> {
    let reported = |id: &NodeId| Some((*id, system.consensus.reported_zone(*id)?));
    let zones = status.members.keys().filter_map(reported);
    zones.filter(|(id, zone)| zone.as_str() != status.zone_of(*id)).collect()
}

fn candidates<'a>(
    server: &Server,
    system: &Replica,
    status: &'a Status,
    absences: &Absences,
) -> Vec<Candidate<'a>> {
    let (consensus, map) = (&system.consensus, server.shards.load().map());
    let config = server.config.config();
    let condition = |id: NodeId| {
        let is_drained = consensus.is_drained(id);
        // The downtime in the plan survives restarts, but only a sharded cluster records it.
        let is_overdue = |since: &Instant| match repair_in(&map.plan, &config, id) {
            Some(remaining) => remaining.is_zero(),
            None => repair_delay(&config, is_drained).is_some_and(|it| since.elapsed() >= it),
        };
        let matched = status.replication.get(&id).copied().unwrap_or(0);
        let is_ready = consensus.is_present(id)
            && !is_drained
            && !map.plan.leaving.contains(&id)
            && consensus.spare_bytes_of(id) != Some(0)
            && (id == status.node || matched >= status.membership_index.max(status.purged));
        match absences.get(&id) {
            Some(since) if is_overdue(since) => Condition::Lost,
            _ if is_ready => Condition::Ready,
            _ => Condition::Unready,
        }
    };
    let ids = status.members.keys().copied().filter(|id| status.is_full_member(*id));
    Vec::from_iter(ids.map(|id| Candidate {
        id,
        zone: status.zone_of(id),
        votes: status.voters.contains(&id),
        condition: condition(id),
    }))
}
