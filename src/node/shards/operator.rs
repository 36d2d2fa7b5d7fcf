//! What operators ask about shards. They change the plan, at any node, and are answered before it is carried out.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::{NodeId, node_of};
use storage::SLOTS;

use super::{PERIOD, balance, catch_up, change_plan, planner};
use talus_admin::shards::{Reshard, ShardView, ShardsView};
use talus_admin::{Code, Done, Refusal};
use talus_base::clock::now;
use talus_commands::{SHARDS_LEVEL, follow};
use talus_server::shards::map::{Map, Move, Plan, Row};
use talus_server::shards::survey::Seen;
use talus_server::{Server, Shards};

/// A cluster has no more.
pub const SHARDS_MAX: usize = 1024;
/// How long a removal waits for the replicas to leave the node, less than a request over HTTP may take.
const LEAVE_MAX: Duration = Duration::from_secs(45);

/// No election takes so long.
pub(super) const UNLED_MAX: Duration = Duration::from_secs(10);

/// How the shards are.
pub async fn view(server: &Server) -> ShardsView {
    let shards = server.shards.load_full();
    // Without a quorum it is as this node knows it.
    let _ = tokio::time::timeout(Duration::from_secs(1), catch_up(&shards)).await;
    let (map, seen) = (shards.map(), shards.survey().await);
    let mut views: Vec<_> = map
        .rows
        .iter()
        .map(|(first, row)| shard_view(&map, *first, row, seen.get(first)))
        .collect();
    if views.is_empty() {
        views.push(only_shard(server));
    }
    let (Plan { splits, is_balancing, leaving, moving }, config) =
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
        lacks_room: moving.is_none() && layout.lacks_room(true),
        awaits_node: moving.is_none() && layout.awaits_node(),
        moves: layout.moves(),
    }
}

fn shard_view(map: &Map, first: u16, row: &Row, seen: Option<&Seen>) -> ShardView {
    let replica = seen.and_then(|seen| seen.replica.as_ref());
    let is_led = replica.is_some_and(|it| it.leads);
    let doing = match map.plan.moving.filter(|it| it.shard == first) {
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
    }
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

/// How many shards have fewer voters than they are to have, and can.
pub fn short_of_voters(server: &Server) -> usize {
    let shards = server.shards.load();
    shards.refresh();
    planner::layout(&shards, &server.config.config(), &shards.map().plan.leaving).short_of_voters()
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
    }
}

/// Changes the plan as asked.
pub async fn reshard(server: &Server, asked: Reshard) -> Result<Done, Refusal> {
    let shards = server.shards.load_full();
    catch_up(&shards).await?;
    if !matches!(asked, Reshard::SplitInto(_) | Reshard::SplitAt(_)) && !server.is_split() {
        return Err(Refusal::new(
            Code::Conflict,
            "the cluster is not sharded, so every node holds all the data",
        )
        .help("split it first with `talus cluster split`"));
    }
    change_plan(&shards, |plan| change(server, &shards.map(), plan, asked)).await?;
    let map = shards.map();
    let message = match asked {
        Reshard::SplitInto(_) | Reshard::SplitAt(_) => {
            format!("the cluster will have {} shards", firsts(&map, &map.plan).len())
        }
        Reshard::Balance(true) => {
            "rebalancing started: replicas move one at a time until the nodes hold similar amounts of data".into()
        }
        Reshard::Balance(false) => "rebalancing paused: only moves that restore a voter or empty a node will start".into(),
        Reshard::Move(it) => format!("slots from {}: {it}", it.shard),
        Reshard::CancelMove => "cancelled: no replica moves except to restore a voter or empty a node".into(),
    };
    Ok(Done { message, id: None, index: None })
}

fn change(server: &Server, map: &Map, plan: &mut Plan, asked: Reshard) -> Result<(), Refusal> {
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
        Reshard::Move(it) => return begin_move(server, map, plan, it),
        Reshard::CancelMove => return cancel_move(server, plan),
    };
    if known.len() + new.len() > SHARDS_MAX {
        return Err(Refusal::new(
            Code::BadRequest,
            format!("a cluster has at most {SHARDS_MAX} shards"),
        ));
    }
    check_splittable(&server.shards.load()).map(|()| plan.splits.extend(new))
}

/// The first slots of all shards, once the plan is carried out.
fn firsts(map: &Map, plan: &Plan) -> BTreeSet<u16> {
    map.rows.keys().chain(&plan.splits).copied().chain([0]).collect()
}

fn begin_move(server: &Server, map: &Map, plan: &mut Plan, asked: Move) -> Result<(), Refusal> {
    let conflict = |text: String| Err(Refusal::new(Code::Conflict, text));
    let no_shard =
        || Refusal::new(Code::NotFound, format!("no shard begins at slot {}", asked.shard));
    let voters = map.rows.get(&asked.shard).ok_or_else(no_shard)?.voting_nodes();
    let layout = planner::layout(&server.shards.load(), &server.config.config(), &plan.leaving);
    match (asked.from, asked.to) {
        (None, _) | (_, None) => {
            Err(Refusal::new(Code::BadRequest, "a move needs a source node and a target node"))
        }
        _ if asked.is_done(&voters) || plan.moving == Some(asked) => Ok(()),
        _ if plan.moving.is_some() => conflict(
            "another move is in progress; wait for it or run `talus cluster cancel-move`".into(),
        ),
        (Some(from), _) if !voters.contains(&from) => {
            conflict(format!("node {from} has no replica of that shard"))
        }
        (_, Some(to)) if voters.contains(&to) => {
            conflict(format!("node {to} already has a replica of that shard"))
        }
        (_, Some(to)) if !layout.has_room(to, asked.shard) => {
            conflict(format!("not enough disk space on node {to} for that shard"))
        }
        (_, Some(to)) if !layout.allows(&asked) => conflict(format!(
            "node {to} cannot accept a replica now, or the shard has no leader or no quorum; check `talus cluster status`"
        )),
        (_, Some(to)) if planner::has_old_learner(map, &asked) => conflict(format!(
            "node {to} still has a learner from an earlier move; retry after it is removed"
        )),
        _ => {
            plan.moving = Some(asked);
            Ok(())
        }
    }
}

fn cancel_move(server: &Server, plan: &mut Plan) -> Result<(), Refusal> {
    let layout = planner::layout(&server.shards.load(), &server.config.config(), &plan.leaving);
    if plan.moving.is_some_and(|it| layout.needs(&it)) {
        return Err(Refusal::new(
            Code::Conflict,
            "the shard needs this move, so it would restart if cancelled",
        )
        .help("to keep a node that is being removed, run `talus cluster undrain`"));
    }
    (plan.moving, plan.is_balancing) = (None, false);
    Ok(())
}

/// What knows one log only has to end before the first split.
pub fn check_splittable(shards: &Shards) -> Result<(), Refusal> {
    let store = shards.system.current.load_full();
    let (level, view) = (store.level(), store.view(0, 0));
    let (why, help) = if view.is_split() {
        return Ok(());
    } else if level < SHARDS_LEVEL {
        ("a member runs a version that does not support sharding", "upgrade all members")
    } else if view.has_backlog().unwrap_or(true) {
        (
            "the backlog for Redis replicas and the change feed is enabled",
            "disable it with TALUS BACKLOG 0",
        )
    } else if follow::is_on(&view).unwrap_or(true) {
        ("a migration is in progress", "cut over first, or abort it")
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::Conflict, why).help(help))
}

/// Has all replicas moved off a node, and returns when it has none. A dead node whose replicas fit nowhere is not waited for,
/// unless a shard needs it: its successor, which brings the room, may be waiting for its address.
pub async fn vacate(server: &Server, node: NodeId) -> Result<(), Refusal> {
    let (shards, deadline) = (server.shards.load_full(), now() + LEAVE_MAX);
    change_plan(&shards, |plan| Ok(_ = plan.leaving.insert(node))).await?;
    // The learner of a move may be about to get its vote. Those of a node that never votes go after it.
    let never_votes =
        shards.system.consensus.glance(|it| it.members.get(&node).is_some_and(|it| it.replica));
    let needs_it =
        |row: &&Row| row.member_at(node).is_some_and(|it| !never_votes || row.voters.contains(&it));
    loop {
        let map = shards.map();
        let left = map.rows.values().filter(needs_it).count();
        // A child that is not in the map yet has the members of its parent.
        if left == 0 && map.is_whole() && map.plan.moving.is_none_or(|it| it.to != Some(node)) {
            return Ok(());
        }
        let layout = planner::layout(&shards, &server.config.config(), &map.plan.leaving);
        let lacks_room = map.is_whole() && map.plan.moving.is_none() && layout.lacks_room(false);
        if lacks_room && planner::is_silent(&shards, node) {
            return check_dispensable(server, node).await;
        }
        if now() > deadline {
            let how = match map.plan.moving {
                None if lacks_room => "do not fit on the disk of any other node",
                None if layout.awaits_node() => "are waiting for an unreachable or drained node",
                _ => "are being moved to other nodes",
            };
            return Err(not_vacant(node, left, how));
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn not_vacant(node: NodeId, left: usize, how: &str) -> Refusal {
    let text = match left {
        0 => format!("node {node} cannot be removed until a split finishes"),
        _ => format!("node {node} still has {left} replicas, which {how}"),
    };
    Refusal::new(Code::Timeout, text)
        .help(format!("retry later, or run `talus cluster undrain {node}` to keep the node"))
}

/// Whether every shard has a majority without a node, which is to lose its replicas at once.
pub async fn check_dispensable(server: &Server, node: NodeId) -> Result<(), Refusal> {
    let shards = server.shards.load_full();
    if !server.is_split() {
        return Ok(());
    }
    catch_up(&shards).await?;
    let stays = |id: &&NodeId| **id != node && shards.system.consensus.is_present(**id);
    let needs_it = |voters: BTreeSet<NodeId>| {
        voters.contains(&node) && 2 * voters.iter().filter(stays).count() <= voters.len()
    };
    let map = shards.map();
    let Some((first, _)) = map.rows.iter().find(|(_, row)| needs_it(row.voting_nodes())) else {
        return Ok(());
    };
    let text = format!("the shard from slot {first} has no majority without node {node}");
    Err(Refusal::new(Code::Conflict, text).help("start its other voters"))
}

/// A node is not to leave after all.
pub async fn keep(server: &Server, node: NodeId) -> Result<(), Refusal> {
    change_plan(&server.shards.load_full(), |plan| Ok(_ = plan.leaving.remove(&node))).await
}
