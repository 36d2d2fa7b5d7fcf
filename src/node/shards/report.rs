//! Supplies the facts about data shards for status, health and alerts.

use raft::{NodeId, node_of};
use talus_admin::ClusterFacts;
use talus_admin::backend::State;
use talus_server::Server;
use talus_server::shards::map::Plan;
use talus_server::shards::tolerance::{Placement, named};

use super::planner;

/// Adds the data shards, their damaged replicas and the pending repairs to the facts.
pub(crate) fn add_to(facts: &mut ClusterFacts, server: &Server) {
    let (shards, config) = (server.shards.load(), server.config.config());
    shards.refresh();
    let map = shards.map();
    let layout = planner::layout(&shards, &config, &map.plan.leaving);
    let misplaced = layout.misplaced();
    facts.replace_shards(Placement::all(server, &map));
    facts.shards.iter_mut().for_each(|it| it.is_misplaced = misplaced.contains(&it.first));
    facts.shards_short_of_voters = layout.short_of_voters();
    for member in facts.members.iter_mut().filter(|it| it.state == State::Unreachable) {
        let has_voters = facts.shards.iter().any(|it| it.voters.contains(&member.id));
        let delay = planner::repair_in(&map.plan, &config, member.id).filter(|_| has_voters);
        member.repair_in_s = delay.map(|it| it.as_secs());
    }
    for member in &mut facts.members {
        let is_here = |id: &NodeId| node_of(*id) == member.id;
        let damaged = map.plan.damaged.iter().filter(|(_, members)| members.iter().any(is_here));
        member.damaged = damaged.map(|(first, _)| *first).collect();
        facts.warnings.extend(unfit_warning(&map.plan, member.id));
    }
    if facts.shards_short_of_voters > 0 {
        let advice = if !facts.quorum(|it| it.state.takes_part()).holds() {
            "restore the quorum first"
        } else if layout.lacks_room(false) {
            "add a node or free disk space"
        } else {
            "follow the repair: talus cluster shards"
        };
        facts.warnings.push(format!(
            "some shards have fewer voters than shards.voters, so the loss of one disk may lose \
             their data; {advice}"
        ));
    }
}

/// Warns if a node accepts no new replica of some shards.
fn unfit_warning(plan: &Plan, node: NodeId) -> Option<String> {
    let refused = plan.unfit.iter().filter(|(_, nodes)| nodes.contains(&node));
    let refused = Vec::from_iter(refused.map(|(first, _)| *first));
    (!refused.is_empty()).then(|| {
        format!(
            "after repeated damage, node {node} accepts no replica of {}; check its disk, then restart it",
            named("shard", &refused)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_refuses_replicas_is_reported() {
        let plan =
            Plan { unfit: [(0, [2].into()), (8192, [2, 3].into())].into(), ..Plan::default() };
        assert_eq!(unfit_warning(&plan, 1), None);
        assert!(unfit_warning(&plan, 2).is_some_and(|it| it.contains("of shards 0, 8192; check")));
    }
}
