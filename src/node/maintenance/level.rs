//! Raises the feature level once all members support a higher one and none holds it with `node.feature_level_max`.
//!
//! While its version supports more than the log uses, every node polls the members to report which of them block the
//! rise. The leader of the system shard proposes it. An unreachable member may run any version. No node can join between
//! the poll and the entry; see [`raft::Consensus::write_among`].
//!
//! Every node is a member of the system shard, so its decision is safe for all shards. They receive the level with their
//! copy of the common state: from the proposer at once, or else from their own leader (`shards::rules`).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft::{Consensus, MembershipError, Node, NodeId, Status};
use storage::FIRST_LEVEL;

use crate::api::backend::{Report, ask_member};
use talus_admin::{Code, Done, Refusal};
use talus_base::config::Live;
use talus_commands::feature_level;
use talus_replication::keyspace::{Keyspace, level};
use talus_server::{Replica, Server, Shards};

/// Between two polls.
const PERIOD: Duration = Duration::from_secs(1);
/// How long a bootstrap node waits to lead.
const FOUND_MAX: Duration = Duration::from_secs(3);

/// The highest level that a member supports, and the highest that it accepts. Both are 0 if it is unreachable.
#[derive(Clone, Copy, Default)]
pub(crate) struct Support {
    known: u32,
    accepted: u32,
}

impl Support {
    fn new(known: u32, max: u32) -> Self {
        Self { known, accepted: if max == 0 { known } else { known.min(max) } }
    }

    fn own(config: &Live) -> Self {
        Self::new(feature_level(), config.now().node.feature_level_max)
    }

    pub(crate) fn of(report: Option<&Report>) -> Self {
        report.map_or_else(Self::default, |it| Self::new(it.level, it.level_max))
    }
}

/// The members that keep the cluster at `level` although some member supports more.
pub(crate) fn blockers(level: u32, members: &[(NodeId, Support)]) -> Vec<NodeId> {
    let can_rise = members.iter().any(|(_, it)| it.known > level);
    members.iter().filter(|(_, it)| can_rise && it.accepted <= level).map(|(id, _)| *id).collect()
}

/// Runs for the lifetime of the node.
pub(crate) async fn run(server: Arc<Server>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        if let Err(reason) = raise_if_accepted(&server.shards.load_full(), &server.config).await {
            tracing::info!(%reason, "raising the feature level did not complete; it will be retried");
        }
    }
}

async fn raise_if_accepted(shards: &Shards, config: &Live) -> Result<(), Refusal> {
    let system = &shards.system;
    let (status, level) = (system.consensus.status(), system.level());
    if feature_level() <= level {
        system.set_held_up_by(Vec::new());
        return Ok(());
    }
    let members = poll(system, &status, config).await;
    system.set_held_up_by(blockers(level, &members));
    let accepted = members.iter().map(|(_, it)| it.accepted).min().unwrap_or(0);
    if accepted > level && status.is_leader() {
        propose(&system.consensus, &status, accepted).await?;
        spread(shards).await?;
    }
    Ok(())
}

/// Raises every shard to the level of the newest version in the cluster, overriding all holds. Runs on the leader.
pub(crate) async fn finalize(server: &Server) -> Result<Done, Refusal> {
    let shards = server.shards.load_full();
    let (system, status) = (&shards.system, shards.system.consensus.status());
    let members = poll(system, &status, &server.config).await;
    let target = members.iter().map(|(_, it)| it.known).fold(feature_level(), u32::max);
    if target > system.level() {
        members.iter().try_for_each(|(id, it)| check_support(*id, it.known, target))?;
        propose(&system.consensus, &status, target).await?;
    }
    spread(&shards).await?;
    let message = format!("the upgrade is finalized at feature level {target}");
    Ok(Done { message, id: None, index: None })
}

fn check_support(id: NodeId, known: u32, target: u32) -> Result<(), Refusal> {
    let (cause, help) = match known {
        _ if known >= target => return Ok(()),
        0 => ("is unreachable".to_owned(), "start or remove that node, then retry"),
        _ => (format!("runs an older version, of level {known}"), "upgrade that node, then retry"),
    };
    let text = format!("cannot raise the feature level to {target}: node {id} {cause}");
    Err(Refusal::new(Code::Conflict, text).help(help))
}

async fn poll(system: &Replica, status: &Status, config: &Live) -> Vec<(NodeId, Support)> {
    join_all(status.members.iter().map(|(id, node)| ask(system, config, *id, node))).await
}

async fn ask(system: &Replica, config: &Live, id: NodeId, node: &Node) -> (NodeId, Support) {
    let own = &system.identity;
    if id == own.node {
        return (id, Support::own(config));
    }
    let report = ask_member(system, id, node).await.ok();
    let is_it = |report: &Report| report.node == id && report.cluster == own.cluster().to_string();
    (id, Support::of(report.filter(is_it).as_ref()))
}

async fn propose(
    consensus: &Consensus<Keyspace>,
    seen: &Status,
    to: u32,
) -> Result<(), MembershipError> {
    consensus.write_among(seen, level::entry(to)).await?;
    tracing::info!(level = to, "raised the feature level, which all members support");
    Ok(())
}

/// Copies the level to the data shards. Their leaders would do so only after a split or move in progress has ended.
async fn spread(shards: &Shards) -> Result<(), Refusal> {
    shards.spread_common().await.map_err(|_| {
        Refusal::new(
            Code::Timeout,
            "the feature level has risen, but not all shards have confirmed it",
        )
        .help("each shard follows once it has a quorum; see `talus cluster shards`")
    })
}

/// Sets the level of a new cluster, whose only member is this node, before clients can see a lower one.
pub(crate) async fn found(consensus: &Consensus<Keyspace>, config: &Live) {
    let level = Support::own(config).accepted;
    if level == FIRST_LEVEL {
        return;
    }
    let mut status = consensus.watch();
    let led = tokio::time::timeout(FOUND_MAX, status.wait_for(Status::is_leader)).await;
    // The status is locked until the result is dropped.
    let leads = led.is_ok_and(|led| led.is_ok());
    if leads && let Err(reason) = propose(consensus, &consensus.status(), level).await {
        tracing::info!(level, %reason, "cannot raise the feature level yet");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_unreachable_and_holding_members_block_the_level() {
        let blocking = |members: &[(u32, u32)]| {
            let members = members.iter().map(|(known, max)| Support::new(*known, *max));
            blockers(4, &Vec::from_iter((1..).zip(members)))
        };
        assert_eq!(blocking(&[(5, 0), (4, 9), (0, 0), (5, 4), (5, 1), (6, 5)]), [2, 3, 4, 5]);
        assert_eq!(blocking(&[(5, 4)]), [1]);
        assert!(blocking(&[(4, 4), (4, 3), (0, 0)]).is_empty());
    }
}
