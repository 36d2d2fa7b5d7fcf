//! Recovery from the permanent loss of a quorum.
//!
//! A sharded cluster rebuilds only the affected shards, in place (`sharded`). Without shards, or below the feature level
//! that this needs, one survivor bootstraps a new cluster from the writes that it has applied. The new cluster has another
//! ID, so it rejects the old members. In both cases, `fence` stops old members that return.

mod evidence;
mod fence;
mod inventory;
mod plan;
mod report;
mod sharded;
mod steps;
mod tail;
#[cfg(test)]
mod tests;
mod torn;

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use raft::{ShardId, Status};
use storage::SLOTS;

use crate::api::backend::{facts, stay};
use crate::api::orders;
pub(crate) use fence::{check_before_serving, watch};
pub(crate) use steps::RecoveryStep;
use talus_admin::routes::Recovery;
use talus_admin::{ClusterFacts, Code, Done, Refusal};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_server::shards::Route;
use talus_server::{Replica, Request, Server, Shards};

const CONFIRM: &str = "restart the missing voters if possible; otherwise make sure that they stay down, \
    and repeat this command with --unsafe";
const REMOVE_INSTEAD: &str = "use `talus cluster remove` to remove permanently lost members";
const FENCING: &str =
    "the guarantees of locks: a lost lock can be acquired twice, and fencing tokens may repeat";

/// How long a node that has just started may take to apply again what it knows to be committed.
const REPLAY_MAX: Duration = Duration::from_secs(30);

/// Performs a confirmed recovery. Otherwise the error describes what would be lost.
pub(crate) async fn recover(server: &Arc<Server>, request: Recovery) -> Result<Done, Refusal> {
    let system = server.replica.load_full();
    stay(&system)?;
    await_replay(Arc::clone(&system)).await?;
    if server.is_split() && system.level() >= COMPATIBILITY_LEVEL {
        return sharded::recover(server, request).await;
    }
    if !request.from_backup.is_empty() || !request.discard.is_empty() {
        let text = format!(
            "--from-backup and --discard need a sharded cluster at feature level {COMPATIBILITY_LEVEL}"
        );
        return Err(Refusal::new(Code::BadRequest, text)
            .help("omit the option, or restore the whole cluster with `talus backup restore`"));
    }
    recover_as_new_cluster(server, request.is_confirmed).await
}

/// Recovers the cluster from this node if that is `confirmed`. Either way it says what is given up.
async fn recover_as_new_cluster(server: &Arc<Server>, confirmed: bool) -> Result<Done, Refusal> {
    let shards = server.shards.load_full();
    let replica = &shards.system;
    try_join_all(shards.replicas().into_iter().map(await_replay)).await?;
    let (facts, status) = (facts(server).await, replica.consensus.status());
    check(&facts, &status, server.is_split())?;
    let writes = if server.is_split() { lost_in_shards(&shards)? } else { lost_in_log(&status) };
    let (node, losses) = (status.node, losses(&facts, &status, &writes));
    if !confirmed {
        let text = format!("node {node} would go on as a new cluster, and give up{losses}");
        return Err(Refusal::new(Code::WouldBreak, text).help(CONFIRM));
    }
    let lost = replica.identity.cluster();
    server.control.ask(|answer| Request::Recover(lost, answer)).await.map_err(orders::not_done)?;
    let cluster = server.replica.load().identity.cluster();
    let message = format!("node {node} goes on as cluster {cluster}, and has given up{losses}");
    tracing::warn!(%lost, "{message}");
    Ok(Done { message, id: Some(node), index: Some(status.applied) })
}

async fn await_replay(replica: Arc<Replica>) -> Result<(), Refusal> {
    let (status, mut applied) = (replica.consensus.status(), replica.consensus.watch_applied());
    let replayed = applied.wait_for(|applied| *applied >= status.committed.min(status.last_log));
    let late =
        |_| Refusal::new(Code::Timeout, "this node is still applying its log").help("retry later");
    tokio::time::timeout(REPLAY_MAX, replayed).await.map(drop).map_err(late)
}

/// Whether this is needed, and this node the one to do it.
fn check(facts: &ClusterFacts, status: &Status, is_split: bool) -> Result<(), Refusal> {
    let refuse = |text: String, help: &str| Err(Refusal::new(Code::Conflict, text).help(help));
    let quorum = facts.quorum(|member| member.state.takes_part());
    if quorum.holds() {
        let text = format!("recovery is not needed: {quorum}");
        return refuse(text, REMOVE_INSTEAD);
    }
    if status.applied == 0 {
        return refuse("this node has no data yet".into(), "run the recovery on another node");
    }
    let there = facts.members.iter().filter(|it| it.id != status.node && it.state.takes_part());
    match there.max_by_key(|member| member.applied) {
        // The log of a system shard that has split says nothing of the data.
        Some(best) if !is_split && best.applied > Some(status.applied) => {
            let text = format!("node {} at {} has more recent data", best.id, best.resp);
            refuse(text, "run the recovery on that node")
        }
        _ => Ok(()),
    }
}

fn lost_in_log(status: &Status) -> String {
    let (applied, unsure) = (status.applied, status.last_log.saturating_sub(status.applied));
    format!(
        "every write after log index {applied}, even if it was acknowledged: {unsure} entries in \
         its own log, and any entries that only other nodes have; those indexes will be reused"
    )
}

/// The same with shards, if each slot is here.
fn lost_in_shards(shards: &Shards) -> Result<String, Refusal> {
    let (mut kept, mut next) = (Vec::new(), shards.system.current.load().slots().end);
    while next < SLOTS {
        let (store, slots) = shards.newest_from(next).ok_or_else(|| {
            let text = format!("this node has no replica of the shard from slot {next}");
            Refusal::new(Code::Conflict, text)
                .help("run the recovery on a node that has all shards, or restore a backup")
        })?;
        kept.push(ShardId::from_slot(store.slots().start));
        next = slots.end;
    }
    let unsure = |replica: &Arc<Replica>| {
        replica.consensus.glance(|it| it.last_log.saturating_sub(it.applied))
    };
    let unsure: u64 = shards.replicas().iter().map(unsure).sum();
    // Its slots are taken from a parent that has missed the split.
    let is_dropped = |route: &&Arc<Route>| !kept.contains(&route.shard);
    let line = |route: &Arc<Route>| {
        format!(
            "\n - all writes to the shard from slot {} since it was split off, and those missing \
             from its parent shard",
            route.first()
        )
    };
    let dropped: String = shards.routes().iter().filter(is_dropped).map(line).collect();
    Ok(format!(
        "in each shard every write that this node has not applied, even if it was acknowledged: \
         {unsure} entries in its own logs, and any entries that only other nodes have; those \
         indexes will be reused{dropped}"
    ))
}

/// A line for each.
fn losses(facts: &ClusterFacts, status: &Status, writes: &str) -> String {
    let others = facts.members.iter().filter(|member| member.id != status.node);
    let others: Vec<_> = others.map(|it| format!("node {} at {}", it.id, it.resp)).collect();
    format!(
        "\n - {writes}\
         \n - {}: each can come back only with --join and an empty --data-dir\
         \n - split-brain protection: lost voters that restart and can reach each other but not \
         this node will serve the old data\
         \n - {FENCING}",
        others.join(", ")
    )
}
