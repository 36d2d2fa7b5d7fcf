//! Supplies the facts about data shards for status, health and alerts.

use std::collections::{BTreeMap, BTreeSet};

use raft::{NodeId, node_of};
use talus_admin::ClusterFacts;
use talus_admin::backend::{MemberView, Role, State};
use talus_server::Server;
use talus_server::shards::spread::breaks_zone_rule;
use talus_server::shards::tolerance::Placement;

use super::planner;

/// Adds the data shards, their damaged replicas and the pending repairs to the facts.
pub(crate) fn add_to(facts: &mut ClusterFacts, server: &Server) {
    let (shards, config) = (server.shards.load(), server.config.config());
    shards.refresh();
    let map = shards.map();
    let layout = planner::layout(&shards, &config, &map.plan.leaving);
    let misplaced = layout.misplaced();
    facts.shards = Placement::all(server, &map);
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
    }
    facts.warnings.extend(crowded_votes(&facts.members));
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

/// Warns if a healthy standby would spread the voters of the system shard more evenly over the zones.
fn crowded_votes(members: &[MemberView]) -> Option<String> {
    let zones: BTreeMap<NodeId, String> =
        members.iter().filter_map(|it| Some((it.id, it.zone.clone()?))).collect();
    let voters = members.iter().filter(|it| matches!(it.role, Role::Leader | Role::Voter));
    let voters = BTreeSet::from_iter(voters.map(|it| it.id));
    let mut hosts = voters.clone();
    hosts.extend(
        members.iter().filter(|it| it.standby && it.state == State::Healthy).map(|it| it.id),
    );
    breaks_zone_rule(&voters, &hosts, &zones).then(|| {
        "the cluster's voters are not spread evenly over the zones; wait for the votes to be reassigned".into()
    })
}
