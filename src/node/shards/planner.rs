//! What the leader of the system shard does with the plan: strikes out what is done, and chooses what is next.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft::{NodeId, Status, VOTERS_MAX};

use super::balance::{self, Layout};
use super::operator::{SHARDS_MAX, check_splittable};
use super::{Context, PERIOD, change_plan};
use talus_base::config::Config;
use talus_server::Shards;
use talus_server::shards::map::{Map, Move, Plan, Row};

/// A node that has not answered for so long gets no replica, and a move to it is given up.
const AWAY_AFTER: Duration = Duration::from_secs(10);

/// For as long as the node runs.
pub async fn run(node: Arc<impl Context>) {
    loop {
        let shards = node.shards();
        let has_work = shards.map().plan != Plan::default();
        tokio::time::sleep(if has_work { PERIOD } else { 5 * PERIOD }).await;
        let revised = |plan: &Plan| revise(&shards, &node.config(), plan.clone());
        if shards.system.leads() && revised(&shards.map().plan) != shards.map().plan {
            // What fails is tried again, here or by the next leader.
            let _ = change_plan(&shards, |plan| {
                *plan = revised(plan);
                Ok(())
            })
            .await;
        }
    }
}

/// The shards and the nodes as they are now, if these were to leave.
pub(super) fn layout(shards: &Shards, config: &Config, leaving: &BTreeSet<NodeId>) -> Layout {
    let consensus = &shards.system.consensus;
    let (status, map) = (consensus.status(), shards.map());
    let nodes = &hosts(&status) - leaving;
    // A node that was removed by force is still among the voters of its shards.
    let mut away = BTreeSet::from_iter(map.rows.values().flat_map(Row::voting_nodes));
    away.extend(status.members.keys());
    away.retain(|id| !status.members.contains_key(id) || is_silent(shards, *id));
    let spare = status.members.keys().filter_map(|id| Some((*id, consensus.spare_bytes_of(*id)?)));
    let drained = nodes.iter().copied().filter(|id| consensus.is_drained(*id)).collect();
    Layout::of(&map, nodes, away, drained, spare.collect(), config.shards.voters as usize)
}

/// Whether a member has not answered for long, or never.
pub(super) fn is_silent(shards: &Shards, node: NodeId) -> bool {
    let consensus = &shards.system.consensus;
    !consensus.may_be_present(node) && consensus.silence_of(node).is_none_or(|it| it > AWAY_AFTER)
}

/// The nodes that may have replicas with data. In a large cluster those are learners of the system shard, too: also while
/// that lacks a voter, or the removal of one would have them all emptied.
fn hosts(system: &Status) -> BTreeSet<NodeId> {
    let may_vote = system.members.iter().filter(|(_, node)| !node.replica && !node.reserved);
    let may_vote = BTreeSet::from_iter(may_vote.map(|(id, _)| *id));
    if may_vote.len() >= VOTERS_MAX { may_vote } else { &may_vote & &system.voters }
}

/// Removes completed and impossible work from a plan, and adds the next splits and the next move.
pub fn revise(shards: &Shards, config: &Config, mut plan: Plan) -> Plan {
    let map = shards.map();
    plan.leaving.retain(|node| shards.system.consensus.glance(|it| it.members.contains_key(node)));
    let layout = layout(shards, config, &plan.leaving);
    // Nothing waits for a shard that is down, or is being copied.
    let is_splitting =
        |plan: &Plan| plan.splits.iter().any(|slot| layout.is_up(*slot) && !map.moves(*slot));
    plan.splits.retain(|slot| !map.rows.contains_key(slot));
    if !is_splitting(&plan) {
        let room = SHARDS_MAX.saturating_sub(map.rows.len() + plan.splits.len());
        let unasked = unasked_splits(shards, &map, config).into_iter();
        plan.splits.extend(unasked.filter(|slot| layout.is_up(*slot)).take(room));
    }
    if !plan.splits.is_empty() && check_splittable(shards).is_err() {
        plan.splits.clear();
    }
    plan.moving = plan.moving.filter(|it| layout.keeps(it));
    if plan.moving.is_none() {
        let are_sizes_known = !is_splitting(&plan)
            && map.is_whole()
            && map.rows.iter().all(|(first, row)| row.bytes.is_some() || !layout.is_up(*first));
        plan.moving = layout
            .next_move(are_sizes_known && (plan.is_balancing || config.shards.balance))
            .filter(|it| !has_old_learner(&map, it));
        plan.is_balancing &= plan.moving.is_some() || !are_sizes_known || !layout.is_balanced();
    }
    plan
}

/// Whether a move that was given up has left a learner at the target of this one. That may yet replace a voter, and must not
/// replace a second one.
pub(super) fn has_old_learner(map: &Map, it: &Move) -> bool {
    map.rows.get(&it.shard).zip(it.to).is_some_and(|(row, to)| row.member_at(to).is_some())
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
    fn the_learners_of_a_large_cluster_have_replicas_also_while_a_vote_is_vacant() {
        let count = |members: u64, voters: u64| {
            let members = (1..=members).map(|id| (id, raft::Node::default())).collect();
            hosts(&Status { members, voters: (1..=voters).collect(), ..Status::default() }).len()
        };
        assert_eq!([count(4, 3), count(9, 7), count(8, 6), count(7, 6)], [3, 9, 8, 7]);
    }
}
