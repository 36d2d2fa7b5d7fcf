//! Going on when a majority of the voters is lost for good.
//!
//! One survivor founds a new cluster with what it has applied. That has another id, so no message of the
//! old one reaches it, and no old member counts in it. But the lost voters may come back after all, and be
//! a quorum among themselves. So every node asks the members that it misses how they are, from its start
//! on; who hears that its cluster was given up takes part no more, and tells the same to whoever asks it.
//!
//! With shards that survivor needs a replica of each: nothing is fetched from others.
//!
//! What no node can prevent: old voters that reach each other, and nobody who knows, serve the old data.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use raft::{NodeId, ShardId, Status};
use storage::SLOTS;

use crate::api::backend::{ask_member, facts, stay};
use crate::api::orders;
use crate::maintenance::events;
use talus_admin::{ClusterFacts, Code, Done, Refusal};
use talus_server::shards::Route;
use talus_server::{Barred, Replica, Request, Server, Shards};

/// Between two rounds of asking.
const PERIOD: Duration = Duration::from_secs(1);
/// How long a node that has just started may take to apply again what it knows to be committed.
const REPLAY_MAX: Duration = Duration::from_secs(30);

/// Recovers the cluster from this node if that is `confirmed`. Either way it says what is given up.
pub(crate) async fn recover(server: &Arc<Server>, confirmed: bool) -> Result<Done, Refusal> {
    let shards = server.shards.load_full();
    let replica = &shards.system;
    stay(replica)?;
    try_join_all(shards.replicas().into_iter().map(await_replay)).await?;
    let (facts, status) = (facts(server).await, replica.consensus.status());
    check(&facts, &status, server.is_split())?;
    let writes = if server.is_split() { lost_in_shards(&shards)? } else { lost_in_log(&status) };
    let (node, losses) = (status.node, losses(&facts, &status, &writes));
    if !confirmed {
        let text = format!("node {node} would go on as a new cluster, and give up{losses}");
        let help = "restart the missing voters if possible; otherwise make sure that they stay down, and \
             repeat this command with --unsafe";
        return Err(Refusal::new(Code::WouldBreak, text).help(help));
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
        return refuse(text, "use `talus cluster remove` to remove permanently lost members");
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
         this node will serve the old data",
        others.join(", ")
    )
}

/// Looks out, for as long as the node runs, for word that its cluster was given up.
pub(crate) async fn watch(server: Arc<Server>) {
    loop {
        let replica = server.replica.load_full();
        let cluster = replica.identity.cluster().to_string();
        if Barred::by_marks(&replica.marked()).is_none() && is_given_up(&replica, &cluster).await {
            // It fails only at a node that is stopping, and the mark is made before.
            let _ = orders::take_out(&server, &replica, |marks| marks.given_up.push(cluster)).await;
        }
        drop(replica);
        tokio::time::sleep(PERIOD).await;
    }
}

async fn is_given_up(replica: &Replica, cluster: &String) -> bool {
    let (consensus, status) = (&replica.consensus, replica.consensus.status());
    let missed: Vec<NodeId> = match consensus.contact() {
        Ok(()) => events::unheard(consensus, &status).collect(),
        Err(_) => status.members.keys().copied().filter(|id| *id != status.node).collect(),
    };
    let reports =
        join_all(missed.iter().map(|id| ask_member(replica, *id, &status.members[id]))).await;
    reports.iter().flatten().any(|report| report.marks.given_up.contains(cluster))
}
