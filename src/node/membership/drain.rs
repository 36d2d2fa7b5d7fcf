//! Taking a member out for maintenance.
//!
//! A drained node is not ready, so that new clients go elsewhere, and has priority 0, so that it does not
//! lead. It goes on voting and serving: until it is stopped, the cluster is as safe as before. Only its
//! process knows of the drain, so it ends with the restart that it was for.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::{MembershipError, NodeId};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::api::backend::facts;
use crate::api::orders::{self, Order};
use crate::shards::vacate;
use talus_admin::backend::{MemberView, Quorum, State};
use talus_admin::{ClusterFacts, Code, Refusal};
use talus_base::clock::now;
use talus_server::Server;
use talus_server::shards::tolerance::{Placement, Tolerance};

/// Between two looks.
const PERIOD: Duration = Duration::from_millis(100);
/// How long a drain waits for other voters to catch up.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// How long it waits for the member to hand over.
const HAND_OVER_MAX: Duration = Duration::from_secs(8);

/// Drains a member, at the leader.
pub(crate) async fn begin(server: &Arc<Server>, id: NodeId, force: bool) -> Result<(), Refusal> {
    // Two drains at once would each count on the other's node.
    static TURN: Mutex<()> = Mutex::const_new(());
    let begun = now();
    let _turn = TURN.lock().await;
    let status = server.replica.load().consensus.status();
    if !status.is_leader() {
        return Err(MembershipError::NotLeader { leader: status.leader }.into());
    }
    if !force {
        await_others(server, id, begun).await?;
    }
    set(server, id, true).await?;
    await_hand_over(server, id)
        .await
        .or_else(|it| if force && it.code != Code::NotLeader { Ok(()) } else { Err(it) })
}

/// Repeats [`check`] while lagging members may still catch up. A drain and its dry run share it.
pub(crate) async fn await_others(
    server: &Arc<Server>,
    id: NodeId,
    begun: Instant,
) -> Result<(), MembershipError> {
    loop {
        let facts = facts(server).await;
        let is_any_behind = facts.members.iter().any(|it| it.state == State::CatchingUp);
        match check(server, facts, id) {
            Err(_) if is_any_behind && now() <= begun + CATCH_UP_MAX => sleep(PERIOD).await,
            checked => return checked,
        }
    }
}

/// Waits until this node has heard of the member's priority, and another one leads. If it is that member, it
/// refuses then, so that the next leader is asked: that has to hear of it, too.
async fn await_hand_over(server: &Server, id: NodeId) -> Result<(), Refusal> {
    let (consensus, deadline) = (server.replica.load().consensus.clone(), now() + HAND_OVER_MAX);
    while now() < deadline {
        match consensus.status() {
            it if !it.is_leader() => {
                return Err(MembershipError::NotLeader { leader: it.leader }.into());
            }
            it if it.node != id
                && consensus.priority_of(id) == 0
                && consensus.leaderships_of(id) == 0 =>
            {
                return Ok(());
            }
            _ => sleep(PERIOD).await,
        }
    }
    let refusal = Refusal::new(Code::Timeout, format!("node {id} is drained, but may still lead"));
    Err(refusal.help(
        "leadership transfer needs another voter with free disk space and a priority other than 0",
    ))
}

/// Returns a member to service and cancels its removal. Returns false if only the latter was possible, because the
/// member is unreachable.
pub(crate) async fn end(server: &Arc<Server>, id: NodeId) -> Result<bool, Refusal> {
    let was_leaving = vacate::is_leaving(server, id);
    if server.is_split() {
        vacate::cancel(server, id).await?;
    }
    match set(server, id, false).await {
        Err(it) if was_leaving && it == Refusal::from(MembershipError::Silent(id)) => Ok(false),
        told => told.map(|()| true),
    }
}

/// Tells a member whether it is drained.
pub(crate) async fn set(server: &Arc<Server>, id: NodeId, drained: bool) -> Result<(), Refusal> {
    orders::give(server, id, Order::Drain { drained }).await
}

/// Whether every shard keeps a quorum without a member, both before and after the running moves. Lagging and
/// drained members do not count.
pub(crate) fn check(
    server: &Server,
    mut facts: ClusterFacts,
    id: NodeId,
) -> Result<(), MembershipError> {
    let map = server.shards.load().map();
    let moved = |shard: &Placement| {
        let voters =
            map.plan.move_of(shard.first)?.applied_to(&shard.voters.iter().copied().collect());
        Some(Placement { voters: Vec::from_iter(voters), ..shard.clone() })
    };
    let moved = Vec::from_iter(facts.shards.iter().filter_map(moved));
    facts.replace_shards([facts.shards.clone(), moved].concat());
    let stays = |member: &MemberView| member.id != id && member.state == State::Healthy;
    let Tolerance { quorum, shards } = facts.tolerance(stays);
    if quorum.holds() || !facts.voter_sets.concat().contains(&id) {
        return Ok(());
    }
    let Quorum { reachable, voters, .. } = quorum;
    let shard = shards.and_then(|it| it.weakest).map(|first| format!(" in shard {first}"));
    Err(MembershipError::Refused(format!(
        "stopping node {id} leaves {reachable} of {voters} voters that are reachable, caught up \
         and not drained: no quorum{}",
        shard.unwrap_or_default()
    )))
}
