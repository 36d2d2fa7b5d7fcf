//! What the leader of the system shard does with the plan: strikes out what is done, and chooses what is next.

mod absence;
pub(super) mod load;
pub(super) mod manual;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft::{NodeId, Status, VOTERS_MAX, node_of};

use super::balance::{self, Layout, Nodes, Policy};
use super::operator::{SHARDS_MAX, check_splittable};
use super::{Context, PERIOD, backlog, change_plan};
use absence::Downtime;
pub(crate) use absence::{repair_delay, repair_in};
use talus_base::clock::now;
use talus_base::config::Config;
use talus_commands::COMPATIBILITY_LEVEL;
use talus_server::Shards;
use talus_server::shards::map::{Map, Plan, Row};

/// A node that has not answered for so long gets no replica, and a move to it is given up.
const AWAY_AFTER: Duration = Duration::from_secs(10);
/// How long a preview waits for the first probe reply of a new member.
const FIRST_PROBE_MAX: Duration = Duration::from_secs(2);

/// For as long as the node runs.
pub async fn run(node: Arc<impl Context>) {
    let mut downtime = Downtime::default();
    loop {
        let shards = node.shards();
        let has_work = shards.map().plan.has_work();
        tokio::time::sleep(if has_work { PERIOD } else { 5 * PERIOD }).await;
        let (map, config) = (shards.map(), node.config());
        downtime.follow(&map.plan, |id| shards.system.consensus.is_present(id), now());
        let revised = |plan: &Plan| {
            let absent = downtime.absences(&shards, &config, plan);
            revise(&shards, &config, Plan { absent, ..plan.clone() })
        };
        if shards.system.leads() && revised(&map.plan) != map.plan {
            // What fails is tried again, here or by the next leader.
            let _ = change_plan(&shards, |plan| {
                *plan = revised(plan);
                Ok(())
            })
            .await;
            absence::log_changes(&map.plan, &shards.map().plan, &config);
        }
    }
}

/// Whether the plan may hold downtime, load and concurrent moves.
fn has_full_plan(shards: &Shards) -> bool {
    shards.system.level() >= COMPATIBILITY_LEVEL && !shards.map().rows.is_empty()
}

/// The shards and the nodes as they are now, if these were to leave.
pub(super) fn layout(shards: &Shards, config: &Config, leaving: &BTreeSet<NodeId>) -> Layout {
    let map = shards.map();
    layout_for(shards, config, &map, &Plan { leaving: leaving.clone(), ..map.plan.clone() })
}

fn layout_for(shards: &Shards, config: &Config, map: &Map, plan: &Plan) -> Layout {
    let consensus = &shards.system.consensus;
    let status = consensus.status();
    // A joining node counts before it has its vote, so that the plan does not change when it gets one.
    let is_full = has_full_plan(shards);
    let joining = candidates(&status).filter(|id| is_full && consensus.is_joining(*id));
    let hosts = &(&hosts(&status) | &BTreeSet::from_iter(joining)) - &plan.leaving;
    // A node that was removed by force is still among the voters of its shards.
    let mut unreachable = BTreeSet::from_iter(map.rows.values().flat_map(Row::voting_nodes));
    unreachable.extend(status.members.keys());
    unreachable.retain(|id| !status.members.contains_key(id) || is_absent(shards, plan, *id));
    let spare = status.members.keys().filter_map(|id| Some((*id, consensus.spare_bytes_of(*id)?)));
    let nodes = Nodes {
        lost: unreachable
            .iter()
            .copied()
            .filter(|id| absence::is_lost(plan, config, *id))
            .collect(),
        drained: hosts.iter().copied().filter(|id| consensus.is_drained(*id)).collect(),
        spare: spare.collect(),
        zones: status.members.iter().map(|(id, node)| (*id, node.zone.clone())).collect(),
        hosts,
        unreachable,
    };
    let policy = Policy {
        voters: config.shards.voters as usize,
        corrects_zones: config.shards.repair_after_s.0 > 0,
        moves_per_node: is_full.then_some(config.shards.moves_per_node as usize),
    };
    Layout::of(&map.rows, plan, nodes, policy)
}

/// Whether a member is unreachable. A recorded absence ends only with a reply, so restarting this node does not end it.
fn is_absent(shards: &Shards, plan: &Plan, node: NodeId) -> bool {
    let has_replied = shards.system.consensus.silence_of(node).is_some();
    let is_own = node == shards.system.identity.node;
    is_silent(shards, node) || (plan.absent.contains_key(&node) && !has_replied && !is_own)
}

/// Whether a member without replicas has yet to answer its first probe, and is not known to be down.
fn has_newcomer(shards: &Shards, map: &Map) -> bool {
    let consensus = &shards.system.consensus;
    let is_new = |id: NodeId| {
        !consensus.is_present(id)
            && consensus.silence_of(id).is_none()
            && map.plan.absent.get(&id).is_none_or(|it| it.seconds < AWAY_AFTER.as_secs())
            && map.rows.values().all(|row| row.member_at(id).is_none())
    };
    has_full_plan(shards) && candidates(&consensus.status()).any(is_new)
}

/// Waits briefly for nodes that have just joined, so that a preview includes them.
pub(super) async fn await_newcomers(shards: &Shards) {
    let deadline = now() + FIRST_PROBE_MAX;
    while now() < deadline && has_newcomer(shards, &shards.map()) {
        tokio::time::sleep(PERIOD).await;
    }
}

/// Whether a member has not answered for long, or never.
pub(super) fn is_silent(shards: &Shards, node: NodeId) -> bool {
    let consensus = &shards.system.consensus;
    !consensus.may_be_present(node) && consensus.silence_of(node).is_none_or(|it| it > AWAY_AFTER)
}

/// The nodes that may have replicas with data. In a large cluster those are learners of the system shard, too: also while
/// that lacks a voter, or the removal of one would have them all emptied.
pub(crate) fn hosts(system: &Status) -> BTreeSet<NodeId> {
    let is_large = candidates(system).count() >= VOTERS_MAX;
    candidates(system).filter(|id| is_large || system.is_full_member(*id)).collect()
}

/// The members that are neither read replicas nor reserved as replacements.
fn candidates(system: &Status) -> impl Iterator<Item = NodeId> {
    system.members.iter().filter(|(_, node)| !node.replica && !node.reserved).map(|(id, _)| *id)
}

/// Removes completed and impossible work from a plan, and adds the next splits and moves.
pub fn revise(shards: &Shards, config: &Config, mut plan: Plan) -> Plan {
    let map = shards.map();
    let is_member = |id: NodeId| shards.system.consensus.glance(|it| it.members.contains_key(&id));
    plan.leaving.retain(|node| is_member(*node));
    load::divide_at_splits(&mut plan, &map);
    let layout = layout_for(shards, config, &map, &plan);
    prune_damage(&mut plan, &map, layout.wanted_voters(), is_member);
    // Nothing waits for a shard that is down, or is being copied.
    let is_splitting =
        |plan: &Plan| plan.splits.iter().any(|slot| layout.is_up(*slot) && !map.moves(*slot));
    plan.splits.retain(|slot| !map.rows.contains_key(slot));
    if !is_splitting(&plan) {
        let room = SHARDS_MAX.saturating_sub(map.rows.len() + plan.splits.len());
        let unasked = unasked_splits(shards, &map, config);
        if !unasked.is_empty() && backlog::admit_automatic_split(shards) {
            plan.splits.extend(unasked.into_iter().filter(|slot| layout.is_up(*slot)).take(room));
        }
    }
    if !plan.splits.is_empty() && check_splittable(shards, backlog::allows_split(shards)).is_err() {
        plan.splits.clear();
    }
    // The first nodes of a restore would otherwise receive copies that belong on the later ones.
    if !crate::backup::restore::missing_parts(shards).is_empty() {
        return plan;
    }
    let is_ready = !is_splitting(&plan)
        && map.is_whole()
        && map.rows.iter().all(|(first, row)| row.bytes.is_some() || !layout.is_up(*first))
        && !has_newcomer(shards, &map);
    let is_balancing = plan.is_balancing;
    layout.schedule(&mut plan, is_ready && (is_balancing || config.shards.balance));
    plan.is_balancing =
        is_balancing && (plan.moving.is_some() || !is_ready || !layout.is_balanced());
    plan
}

/// Forgets damaged replicas that have been replaced, and unfit nodes that have been removed.
fn prune_damage(plan: &mut Plan, map: &Map, voters: usize, is_member: impl Fn(NodeId) -> bool) {
    plan.damaged.retain(|first, members| {
        let Some(row) = map.rows.get(first) else { return true };
        members.retain(|member| {
            let awaits_replacement =
                row.voters.len() < voters && !row.voting_nodes().contains(&node_of(*member));
            row.voters.contains(member) || row.learners.contains(member) || awaits_replacement
        });
        !members.is_empty()
    });
    plan.unfit.retain(|_, nodes| {
        nodes.retain(|node| is_member(*node));
        !nodes.is_empty()
    });
}

/// Those that the settings call for.
fn unasked_splits(shards: &Shards, map: &Map, config: &Config) -> BTreeSet<u16> {
    let is_large = |bytes: u64| (1..bytes).contains(&config.shards.split_bytes.0);
    if !shards.system.current.load().is_split() {
        let is_large = config.shards.split_bytes.0 > 0 && is_large(shards.stats().data_bytes());
        return balance::splits(
            &[0].into(),
            (config.shards.count as usize).max(1 + usize::from(is_large)),
        );
    }
    let large = map
        .rows
        .iter()
        .filter(|(first, row)| row.bytes.is_some_and(is_large) && row.end - **first > 1);
    large.map(|(first, row)| first.midpoint(row.end)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_member_is_remembered_until_it_is_replaced() {
        let is_kept = |voters: &[NodeId]| {
            let row = Row { voters: voters.iter().copied().collect(), ..Row::default() };
            let map = Map { rows: [(0, row)].into(), ..Map::default() };
            let mut plan = Plan { damaged: [(0, [3].into())].into(), ..Plan::default() };
            prune_damage(&mut plan, &map, 3, |_| true);
            plan != Plan::default()
        };
        assert!(is_kept(&[1, 2, 3]) && is_kept(&[1, 2]));
        assert!(!is_kept(&[1, 2, 4]) && !is_kept(&[1, raft::member_id(3, 1)]));
    }

    #[test]
    fn the_learners_of_a_large_cluster_have_replicas_also_while_a_vote_is_vacant() {
        let count = |members: u64, voters: u64| {
            let members = (1..=members).map(|id| (id, raft::Node::default())).collect();
            hosts(&Status { members, voters: (1..=voters).collect(), ..Status::default() }).len()
        };
        assert_eq!([count(4, 3), count(9, 7), count(8, 6), count(7, 6)], [3, 9, 8, 7]);
    }
}
