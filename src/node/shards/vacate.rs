//! Moves the replicas off a node before it is removed. A removal and its dry run share [`check`].

use std::collections::BTreeSet;
use std::time::Duration;

use raft::{MembershipError, NodeId, VOTERS_MAX};

use super::balance::Layout;
use super::{PERIOD, catch_up, change_plan, planner};
use talus_admin::{Code, Refusal};
use talus_base::clock::now;
use talus_server::shards::map::{Map, Move, Row};
use talus_server::shards::tolerance::{Placement, named};
use talus_server::{Server, Shards};

/// How long a removal waits for the moves. This is below the HTTP request timeout.
const LEAVE_MAX: Duration = Duration::from_secs(45);
/// How long an obstacle must persist to cause a refusal. An election or a late probe ends sooner.
const OBSTACLE_MIN: Duration = Duration::from_secs(3);
/// The same while a node has just stopped answering and the planner still counts on it.
const UNDECIDED_MAX: Duration = Duration::from_secs(13);

/// Returns the moves that would empty a node, or the reason that it cannot be emptied.
pub(crate) async fn check(server: &Server, node: NodeId) -> Result<Vec<Move>, Refusal> {
    check_quorums(server, node).await?;
    let (shards, begun) = (server.shards.load_full(), now());
    loop {
        let up = present(&shards);
        let members = shards.system.consensus.status().members;
        let is_decided = |id: &NodeId| up.contains(id) || planner::is_silent(&shards, *id);
        let patience = if members.keys().all(is_decided) { OBSTACLE_MIN } else { UNDECIDED_MAX };
        let mut moves = moves_off(server, node);
        moves.retain(|it| it.to.is_none_or(|to| up.contains(&to)));
        let mut stuck = Placement::all(server, &shards.map());
        stuck.retain(|it| it.voters.contains(&node) && moves.iter().all(|m| m.shard != it.first));
        // The replicas of an unreachable node are given up if they cannot be rebuilt.
        if stuck.is_empty() || planner::is_silent(&shards, node) {
            return Ok(moves);
        }
        if begun.elapsed() > patience {
            return Err(no_target(server, node, &stuck));
        }
        tokio::time::sleep(5 * PERIOD).await;
    }
}

/// Like [`check`], before the node's successor is promoted. The planner does not consider a plain learner.
pub(crate) async fn check_replacement(
    server: &Server,
    node: NodeId,
    successor: NodeId,
) -> Result<Vec<Move>, Refusal> {
    let shards = server.shards.load_full();
    let status = shards.system.consensus.status();
    if !status.members.contains_key(&node) {
        return Err(MembershipError::UnknownMember(node).into());
    }
    if status.voters.len() >= VOTERS_MAX || planner::hosts(&status).contains(&successor) {
        return check(server, node).await;
    }
    check_quorums(server, node).await?;
    let (layout, planned) = (layout_without(server, node), moves_off(server, node));
    let (mut moves, mut stuck) = (Vec::new(), Vec::new());
    for shard in Placement::all(server, &shards.map()).iter().filter(|it| it.voters.contains(&node))
    {
        let removal = Move { shard: shard.first, from: Some(node), to: None };
        if shard.voters.len() > server.config.now().shards.voters as usize {
            moves.push(removal);
        } else if layout.has_room(successor, shard.first) {
            moves.push(Move { to: Some(successor), ..removal });
        } else if let Some(other) =
            planned.iter().find(|it| it.shard == shard.first && it.to.is_some())
        {
            moves.push(*other);
        } else {
            stuck.push(shard.first);
        }
    }
    if stuck.is_empty() || !shards.system.consensus.is_present(node) {
        return Ok(moves);
    }
    let text = format!("not enough disk space on node {successor} for {}", named("shard", &stuck));
    Err(Refusal::new(Code::Conflict, text).help("free disk space, or choose another node"))
}

fn no_target(server: &Server, node: NodeId, stuck: &[Placement]) -> Refusal {
    let stuck = named("shard", &Vec::from_iter(stuck.iter().map(|it| it.first)));
    let (cause, help) = match layout_without(server, node).lacks_room(false) {
        true => ("no other node has enough disk space", "add a node or free disk space"),
        false => (
            "the other nodes are unreachable, drained or short of disk space",
            "add a node, or resolve what `talus cluster status` reports",
        ),
    };
    Refusal::new(Code::Conflict, format!("{stuck} cannot move off node {node}: {cause}")).help(help)
}

/// Refuses if a shard with a replica on the node has no quorum, because such a shard cannot change its members.
async fn check_quorums(server: &Server, node: NodeId) -> Result<(), Refusal> {
    let (shards, begun) = (server.shards.load_full(), now());
    catch_up(&shards).await?;
    loop {
        let (map, up) = (shards.map(), present(&shards));
        let (held, mut lost) = (held_by(&shards, &map, node), Placement::all(server, &map));
        lost.retain(|it| held.contains(&it.first) && !it.quorum(|id| up.contains(id)).holds());
        if lost.is_empty() {
            return Ok(());
        }
        if begun.elapsed() > OBSTACLE_MIN {
            let text = format!("node {node} cannot be removed: {} no quorum", shards_have(&lost));
            return Err(Refusal::new(Code::WouldBreak, text).help(
                "start the missing voters; if they are permanently lost, run `talus cluster recover`",
            ));
        }
        tokio::time::sleep(PERIOD).await;
    }
}

/// The moves that the planner would now make to empty a node.
pub(crate) fn moves_off(server: &Server, node: NodeId) -> Vec<Move> {
    layout_without(server, node).moves().into_iter().filter(|it| it.from == Some(node)).collect()
}

fn layout_without(server: &Server, node: NodeId) -> Layout {
    let shards = server.shards.load();
    let mut leaving = shards.map().plan.leaving.clone();
    leaving.insert(node);
    planner::layout(&shards, &server.config.config(), &leaving)
}

/// The members that answer probes right now.
fn present(shards: &Shards) -> BTreeSet<NodeId> {
    let consensus = &shards.system.consensus;
    consensus.status().members.into_keys().filter(|id| consensus.is_present(*id)).collect()
}

/// The shards that must release a node before it is removed. A learner counts because it may be about to be
/// promoted, unless the node is a read replica.
fn held_by(shards: &Shards, map: &Map, node: NodeId) -> BTreeSet<u16> {
    let never_votes =
        shards.system.consensus.glance(|it| it.members.get(&node).is_some_and(|it| it.replica));
    let is_held =
        |row: &Row| row.member_at(node).is_some_and(|it| !never_votes || row.voters.contains(&it));
    map.rows.iter().filter(|(_, row)| is_held(row)).map(|(first, _)| *first).collect()
}

fn shards_have(all: &[Placement]) -> String {
    let firsts = Vec::from_iter(all.iter().map(|it| it.first));
    format!("{} {}", named("shard", &firsts), if all.len() == 1 { "has" } else { "have" })
}

/// Returns when a node has no replicas left. It does not wait for replicas of a dead node that no other node can
/// take, because the node's successor may be waiting for its address.
pub(crate) async fn run(server: &Server, node: NodeId) -> Result<(), Refusal> {
    let (shards, deadline) = (server.shards.load_full(), now() + LEAVE_MAX);
    check(server, node).await?;
    change_plan(&shards, |plan| Ok(_ = plan.leaving.insert(node))).await?;
    loop {
        let map = shards.map();
        let left = held_by(&shards, &map, node);
        // A child that is not in the map yet has the members of its parent.
        let is_known = map.is_whole() && map.plan.moves().all(|it| it.to != Some(node));
        if is_known && left.is_empty() {
            return Ok(());
        }
        let is_idle = is_known && map.plan.moves().all(|it| !left.contains(&it.shard));
        if is_idle && planner::is_silent(&shards, node) && moves_off(server, node).is_empty() {
            return check_dispensable(server, node).await;
        }
        if now() > deadline {
            return Err(unfinished(node, left.len()));
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn unfinished(node: NodeId, left: usize) -> Refusal {
    let text = match left {
        0 => format!("node {node} cannot be removed until a split finishes"),
        _ => format!("node {node} still has {left} replicas to move to other nodes"),
    };
    Refusal::new(Code::Timeout, text).help(format!(
        "repeat the command to keep waiting, or run `talus cluster undrain {node}` to keep the node"
    ))
}

/// Refuses unless every shard keeps a majority when a node loses all its replicas at once.
pub(crate) async fn check_dispensable(server: &Server, node: NodeId) -> Result<(), Refusal> {
    if !server.is_split() {
        return Ok(());
    }
    let shards = server.shards.load_full();
    catch_up(&shards).await?;
    let (up, mut lost) = (present(&shards), Placement::all(server, &shards.map()));
    let stays = |id: &NodeId| *id != node && up.contains(id);
    lost.retain(|it| it.voters.contains(&node) && !it.quorum(stays).holds());
    if lost.is_empty() {
        return Ok(());
    }
    let text = format!("{} no majority without node {node}", shards_have(&lost));
    Err(Refusal::new(Code::Conflict, text).help("start the other voters"))
}

/// Whether a node's removal has begun.
pub(crate) fn is_leaving(server: &Server, node: NodeId) -> bool {
    let shards = server.shards.load();
    shards.refresh();
    shards.map().plan.leaving.contains(&node)
}

/// Cancels a node's removal. Replicas that have moved already stay where they are.
pub(crate) async fn cancel(server: &Server, node: NodeId) -> Result<(), Refusal> {
    change_plan(&server.shards.load_full(), |plan| Ok(_ = plan.leaving.remove(&node))).await
}
