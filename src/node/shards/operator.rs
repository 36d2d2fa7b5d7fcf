//! What operators ask about shards. They change the plan, at any node, and are answered before it is carried out.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft::{NodeId, node_of};
use storage::SLOTS;

use super::{backlog, balance, catch_up, change_plan, planner};
use crate::api::backend::facts;
use talus_admin::shards::{Condition, Reshard, ShardView, ShardsView, SplitPreview};
use talus_admin::{ClusterFacts, Code, Done, Refusal};
use talus_commands::{SHARDS_LEVEL, follow};
use talus_server::shards::map::{Map, Plan, Row};
use talus_server::shards::survey::Seen;
use talus_server::shards::tolerance::Placement;
use talus_server::{Server, Shards};

/// A cluster has no more.
pub const SHARDS_MAX: usize = 1024;

/// No election takes so long.
pub(super) const UNLED_MAX: Duration = Duration::from_secs(10);

/// How the shards are.
pub async fn view(server: &Arc<Server>) -> ShardsView {
    let shards = server.shards.load_full();
    // Without a quorum it is as this node knows it.
    let _ = tokio::time::timeout(Duration::from_secs(1), catch_up(&shards)).await;
    planner::await_newcomers(&shards).await;
    let (seen, facts) = tokio::join!(shards.survey(), facts(server));
    let map = shards.map();
    let mut views: Vec<_> = map
        .rows
        .iter()
        .map(|(first, row)| shard_view(&map, *first, row, seen.get(first)))
        .collect();
    if views.is_empty() {
        views.push(only_shard(server));
    }
    views.iter_mut().for_each(|view| add_condition(view, &facts));
    let (Plan { splits, is_balancing, leaving, moving, .. }, config) =
        (map.plan.clone(), server.config.config());
    let layout = planner::layout(&shards, &config, &leaving);
    let has_work = !splits.is_empty()
        || is_balancing
        || moving.is_some()
        || layout.next_move(config.shards.balance).is_some();
    let is_quiet = |it: &ShardView| it.doing.is_none();
    ShardsView {
        is_steady: !has_work
            && (map.rows.is_empty() || map.is_whole())
            && views.iter().all(is_quiet),
        shards: views,
        splits: splits.into_iter().collect(),
        is_balancing: is_balancing || config.shards.balance,
        leaving: leaving.into_iter().collect(),
        moving,
        running: map.plan.moves().collect(),
        lacks_room: moving.is_none() && layout.lacks_room(true),
        awaits_node: moving.is_none() && layout.awaits_node(),
        moves: layout.moves(),
    }
}

fn shard_view(map: &Map, first: u16, row: &Row, seen: Option<&Seen>) -> ShardView {
    let replica = seen.and_then(|seen| seen.replica.as_ref());
    let is_led = replica.is_some_and(|it| it.leads);
    let doing = match map.plan.move_of(first) {
        _ if !is_led => Some("without a leader".into()),
        _ if map.plan.splits.range(first..row.end).next().is_some() => Some("splitting".into()),
        _ if row.bytes.is_none() => Some("deleting the keys of its neighbour".into()),
        moving => moving.map(|it| it.to_string()),
    };
    ShardView {
        first,
        last: row.end - 1,
        leader: is_led.then_some(row.leader),
        voters: row.voting_nodes().into_iter().collect(),
        learners: row.learners.iter().copied().map(node_of).collect(),
        keys: seen.and_then(Seen::keys),
        bytes: replica.map(|it| it.bytes),
        requests_per_s: seen.map(|seen| seen.requests_per_s),
        doing,
        condition: Condition::Healthy,
        unreachable: Vec::new(),
        damaged: Vec::new(),
    }
}

/// Judges a shard's replicas by the same facts as the cluster's health.
fn add_condition(view: &mut ShardView, facts: &ClusterFacts) {
    let is_up = |id: &NodeId| facts.member(*id).is_some_and(|it| it.state.takes_part());
    let known = facts.shards.iter().find(|it| it.first == view.first).cloned();
    let placement = Placement { voters: view.voters.clone(), ..known.unwrap_or_default() };
    view.condition = placement.condition(is_up);
    view.unreachable = view.voters.iter().copied().filter(|id| !is_up(id)).collect();
    view.damaged = placement.damaged;
}

/// What this node says if replicas here have long had no leader.
pub fn warning(shards: &Shards) -> Option<String> {
    let first = shards
        .routes()
        .iter()
        .find(|it| it.unled() >= UNLED_MAX && it.serving().is_some())?
        .first();
    let node = shards.system.identity.node;
    Some(format!(
        "node {node} has no contact with a leader of the shard from slot {first}; run `talus cluster shards`"
    ))
}

/// A cluster that has not split.
fn only_shard(server: &Server) -> ShardView {
    let replica = server.replica.load();
    let (status, stats) = (replica.consensus.status(), replica.current.load().stats());
    ShardView {
        first: 0,
        last: SLOTS - 1,
        leader: status.leader,
        voters: status.voters.into_iter().collect(),
        learners: status.learners.into_iter().collect(),
        keys: Some(stats.keys()),
        bytes: Some(stats.data_bytes()),
        requests_per_s: None,
        doing: None,
        condition: Condition::Healthy,
        unreachable: Vec::new(),
        damaged: Vec::new(),
    }
}

/// Changes the plan as asked.
pub async fn reshard(server: &Server, asked: Reshard, keep_backlog: bool) -> Result<Done, Refusal> {
    let shards = server.shards.load_full();
    catch_up(&shards).await?;
    if !matches!(asked, Reshard::SplitInto(_) | Reshard::SplitAt(_)) && !server.is_split() {
        return Err(Refusal::new(
            Code::Conflict,
            "the cluster is not sharded, so every node holds all the data",
        )
        .help("split it first with `talus cluster split`"));
    }
    if keep_backlog {
        backlog::consent(&shards).await?;
    }
    change_plan(&shards, |plan| change(server, &shards.map(), plan, asked, keep_backlog)).await?;
    let map = shards.map();
    let message = match asked {
        Reshard::SplitInto(_) | Reshard::SplitAt(_) => {
            format!("the cluster will have {} shards", firsts(&map, &map.plan).len())
        }
        Reshard::Balance(true) => {
            "rebalancing started: replicas move until the nodes have similar amounts of data and load".into()
        }
        Reshard::Balance(false) => "rebalancing paused: only moves that restore a voter, correct zones or empty a node will start".into(),
        Reshard::Move(it) => format!("slots from {}: {it}", it.shard),
        Reshard::CancelMove => "cancelled: no replica moves except to restore a voter, correct zones or empty a node".into(),
    };
    Ok(Done { message, id: None, index: None })
}

const CHANGES_OF_EVERY_SPLIT: [&str; 3] = [
    "A split cannot be undone: shards do not merge.",
    "Transactions, scripts and multi-key commands are slower across shards, and fail with CROSSSLOT below feature level 5. Give busy related keys the same {tag}.",
    "MGET, MSET, DEL and FLUSHALL are atomic, and pipelines are ordered, only within a shard. See shards.atomic_multi_key and shards.keep_order.",
];

const CHANGES_OF_THE_FIRST_SPLIT: [&str; 4] = [
    "Redis replicas are disconnected, and storage.rdb_file is no longer written.",
    "SWAPDB, DEBUG DIGEST, REPLICAOF on a member, Pika's range scans and restores with --to-index become unavailable.",
    "Backups and exports take one snapshot per shard, and fencing tokens are ordered only within a slot.",
    "The change feed is ordered only per key and its entries gain a slot range; live migration requires a Redis Cluster as its source. Both need feature level 5.",
];

/// Applies a split request to a copy of the plan, with the checks of the real request.
pub async fn preview_split(
    server: &Server,
    asked: Reshard,
    keep_backlog: bool,
) -> Result<SplitPreview, Refusal> {
    let shards = server.shards.load_full();
    catch_up(&shards).await?;
    let map = shards.map();
    let mut plan = map.plan.clone();
    change(server, &map, &mut plan, asked, keep_backlog)?;
    let splits = Vec::from_iter(&plan.splits - &map.plan.splits);
    let first = CHANGES_OF_THE_FIRST_SPLIT.into_iter().filter(|_| map.rows.is_empty());
    let changes = CHANGES_OF_EVERY_SPLIT.into_iter().chain(first).filter(|_| !splits.is_empty());
    let changes = changes.map(String::from).collect();
    Ok(SplitPreview { shards: firsts(&map, &plan).len(), splits, changes })
}

fn change(
    server: &Server,
    map: &Map,
    plan: &mut Plan,
    asked: Reshard,
    keep_backlog: bool,
) -> Result<(), Refusal> {
    let known = firsts(map, plan);
    let new = match asked {
        Reshard::SplitInto(count) if count < known.len() => {
            let text = format!("there are {} shards already, and shards do not merge", known.len());
            return Err(Refusal::new(Code::Conflict, text));
        }
        Reshard::SplitInto(count) => balance::splits(&known, count.min(SHARDS_MAX + 1)),
        Reshard::SplitAt(slot @ 1..SLOTS) => &BTreeSet::from([slot]) - &known,
        Reshard::SplitAt(_) => {
            return Err(Refusal::new(
                Code::BadRequest,
                format!("the split slot must be between 1 and {}", SLOTS - 1),
            ));
        }
        Reshard::Balance(false) | Reshard::CancelMove if server.config.config().shards.balance => {
            return Err(Refusal::new(Code::Conflict, "the setting shards.balance is on")
                .help("run `CONFIG SET shards.balance no` on every node"));
        }
        Reshard::Balance(is_on) => {
            plan.is_balancing = is_on;
            return Ok(());
        }
        Reshard::Move(it) => return planner::manual::begin_move(server, map, plan, it),
        Reshard::CancelMove => return planner::manual::cancel_moves(server, map, plan),
    };
    if known.len() + new.len() > SHARDS_MAX {
        return Err(Refusal::new(
            Code::BadRequest,
            format!("a cluster has at most {SHARDS_MAX} shards"),
        ));
    }
    check_splittable(&server.shards.load(), keep_backlog).map(|()| plan.splits.extend(new))
}

/// The first slots of all shards, once the plan is carried out.
fn firsts(map: &Map, plan: &Plan) -> BTreeSet<u16> {
    map.rows.keys().chain(&plan.splits).copied().chain([0]).collect()
}

/// What knows one log only has to end before the first split.
pub fn check_splittable(shards: &Shards, keep_backlog: bool) -> Result<(), Refusal> {
    let store = shards.system.current.load_full();
    let (level, view) = (store.level(), store.view(0, 0));
    let (why, help) = if follow::is_on(&view).unwrap_or(true) {
        ("a migration is in progress", "cut over first, or abort it")
    } else if view.is_split() {
        return Ok(());
    } else if level < SHARDS_LEVEL {
        ("a member runs a version that does not support sharding", "upgrade all members")
    } else if level < talus_commands::COMPATIBILITY_LEVEL && view.has_backlog().unwrap_or(true) {
        (
            "the backlog for Redis replicas and the change feed is enabled",
            "disable it with TALUS BACKLOG 0, or finalize the upgrade to feature level 5",
        )
    } else if !keep_backlog && !matches!(view.backlog(), Ok(None)) {
        (
            "the backlog for Redis replicas and the change feed is enabled",
            "disable it with TALUS BACKLOG 0, or run `talus cluster split` with --keep-backlog, which \
             disconnects Redis replicas and changes the order and format of change feed entries",
        )
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::Conflict, why).help(help))
}
