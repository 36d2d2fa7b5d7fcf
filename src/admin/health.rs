//! Words a cluster's health and the advice for its members and shards, for `health`, `status` and the alerts.

use std::collections::{BTreeMap, BTreeSet};

use talus_server::shards::spread::breaks_zone_rule;
use talus_server::shards::tolerance::{ShardSummary, named};

use super::alerts::{Finding, is_log_time_ahead};
use super::backend::{ClusterView, Health, MemberView, Quorum, Role, State};

const CROWDED_VOTES: &str = "the cluster's voters are not spread evenly over the zones";

/// Whether a healthy standby would spread the voters of the system shard more evenly over the zones.
pub(crate) fn has_crowded_votes(members: &[MemberView]) -> bool {
    let zones: BTreeMap<u64, String> =
        members.iter().filter_map(|it| Some((it.id, it.zone.clone()?))).collect();
    let voters = members.iter().filter(|it| matches!(it.role, Role::Leader | Role::Voter));
    let voters = BTreeSet::from_iter(voters.map(|it| it.id));
    let standbys = members.iter().filter(|it| it.standby && it.state == State::Healthy);
    breaks_zone_rule(&voters, &BTreeSet::from_iter(standbys.map(|it| it.id)), &zones)
}

impl ClusterView {
    /// The cluster's health in one line.
    pub fn sentence(&self) -> String {
        let (members, Quorum { reachable, voters, needed, spare }) =
            (self.members.len(), &self.quorum);
        let verdict = match self.health {
            Health::Healthy => format!("healthy: {members} of {members} nodes, can lose {spare}"),
            Health::Degraded => format!("degraded: {}, can lose {spare}", self.degradation()),
            Health::NoQuorum if self.quorum.holds() => return "no leader yet".into(),
            Health::NoQuorum => {
                format!("no quorum: {reachable} of {voters} voters there, {needed} needed")
            }
        };
        let joining = match self.ids(|it| it.joining).len() {
            0 => String::new(),
            1 => "; 1 node is joining".into(),
            count => format!("; {count} nodes are joining"),
        };
        format!("{verdict}{joining}{}", ShardSummary::suffix(self.shards.as_ref()))
    }

    /// The main reason that the cluster is degraded.
    fn degradation(&self) -> String {
        let away = self.ids(|it| !it.state.takes_part() || it.state == State::Drained).len();
        let behind = self.ids(|it| it.state == State::CatchingUp).len();
        let damaged = self.ids(|it| !it.damaged.is_empty());
        let counts = self.shards.as_ref().map(|it| (it.under_replicated.len(), it.misplaced.len()));
        let (under_replicated, misplaced) = counts.unwrap_or_default();
        let short = self.shards_short_of_voters.max(under_replicated);
        if away + behind > 0 {
            format!("{away} of {} nodes away, {behind} catching up", self.members.len())
        } else if is_log_time_ahead(&self.warnings) {
            "log time is ahead of the clocks".into()
        } else if !damaged.is_empty() {
            format!("damaged replicas on {}", named("node", &damaged))
        } else if short > 0 {
            format!("{short} of the shards short of voters")
        } else if misplaced > 0 {
            format!("{misplaced} of the shards not spread over the zones")
        } else {
            CROWDED_VOTES.into()
        }
    }

    fn ids(&self, is_wanted: impl Fn(&MemberView) -> bool) -> Vec<u64> {
        self.members.iter().filter(|it| is_wanted(it)).map(|it| it.id).collect()
    }

    /// What to do while the cluster has no quorum or no leader.
    #[doc(hidden)]
    pub fn quorum_advice(&self) -> String {
        match self.ids(|it| it.state == State::Unreachable).as_slice() {
            _ if self.quorum.holds() => "wait for the election".into(),
            _ if self.quorum.voters == 0 => {
                "start the nodes that hold the remaining parts of the restore".into()
            }
            [] => "talus cluster recover".into(),
            down => {
                format!("start {}; if permanently lost: talus cluster recover", named("node", down))
            }
        }
    }

    /// What to do about a member that is not healthy. Membership changes are advised only with a quorum.
    #[doc(hidden)]
    pub fn member_advice(&self, member: &MemberView) -> Option<String> {
        let id = member.id;
        Some(match (member.state, self.quorum.holds()) {
            (State::Healthy, _) => return None,
            (State::CatchingUp, _) => "wait for it to catch up: talus cluster status".into(),
            (State::Unreachable, false) => format!("start node {id}"),
            (_, false) => "restore the quorum first".into(),
            (State::Unreachable, true) => {
                format!("start node {id}; if it is permanently lost: talus cluster remove {id}")
            }
            (State::Drained, true) => {
                format!("restart node {id}, or run talus cluster undrain {id}")
            }
            (State::Refused, true) => format!("talus cluster remove {id}, and let it join again"),
            (State::Diverged, true) => format!("talus cluster rebuild {id}"),
        })
    }

    /// One finding for each kind of problem that shards have.
    #[doc(hidden)]
    pub fn shard_findings(&self) -> Vec<Finding> {
        let crowded = has_crowded_votes(&self.members).then(|| {
            let mend =
                "wait for the votes to be reassigned, which needs free disk space on the standbys";
            Finding::warning("zones", CROWDED_VOTES, Some(mend.into()))
        });
        let Some(shards) = &self.shards else { return Vec::from_iter(crowded) };
        let list = |what: &str, firsts: &[u16]| {
            (!firsts.is_empty()).then(|| format!("{what}: {}", named("shard", firsts)))
        };
        let warning =
            |text: String, mend: &str| Finding::warning("shards", text, Some(mend.into()));
        let inspect = "see which replicas are affected: talus cluster shards";
        let findings = [
            list("unavailable", &shards.unavailable)
                .map(|it| Finding::failure("shards", it, inspect)),
            list("under-replicated", &shards.under_replicated).map(|it| warning(it, inspect)),
            list("voters not spread evenly over the zones", &shards.misplaced)
                .map(|it| warning(it, "talus cluster balance --start --no-wait")),
        ];
        let damaged = self.members.iter().map(|member| {
            let text = list(&format!("damaged on node {}", member.id), &member.damaged)?;
            Some(warning(
                text,
                "check that node's disk and log, and follow the repair: talus cluster shards",
            ))
        });
        findings.into_iter().chain(damaged).flatten().chain(crowded).collect()
    }
}

#[cfg(test)]
mod tests {
    use talus_server::shards::tolerance::Placement;

    use super::*;
    use crate::fake::facts;
    use crate::{Action, ClusterFacts, Preflight, alerts};

    /// Five nodes with two shards.
    fn sharded(down: &[u64]) -> ClusterFacts {
        let state = |id: u64| if down.contains(&id) { State::Unreachable } else { State::Healthy };
        let shard = |first, voters| Placement { first, voters, wanted: 3, ..Placement::default() };
        let shards = vec![shard(0, vec![1, 2, 3]), shard(8192, vec![3, 4, 5])];
        let mut facts = facts(&[1, 2, 3, 4, 5].map(state));
        facts.replace_shards(shards);
        facts
    }

    fn advice(facts: ClusterFacts) -> String {
        Vec::from_iter(alerts::judge(&facts.into()).into_iter().filter_map(|it| it.mend)).join("\n")
    }

    #[test]
    fn removal_is_advised_only_while_all_shards_have_a_quorum() {
        assert!(advice(sharded(&[5])).contains("talus cluster remove 5"));
        let lost = advice(sharded(&[4, 5]));
        assert!(lost.contains("start nodes 4, 5") && !lost.contains("remove"), "{lost}");
    }

    #[test]
    fn voter_sets_cover_the_data_shards_with_or_without_their_details() {
        let detailed = sharded(&[5]);
        assert_eq!(detailed.voter_sets, [vec![1, 2, 3, 4, 5], vec![1, 2, 3], vec![3, 4, 5]]);
        let plain = ClusterFacts { shards: Vec::new(), ..detailed };
        let removal = Preflight::of(&Action::Remove { id: 5, force: false }, plain, String::new());
        assert_eq!((removal.before.spare, removal.after.spare), (0, 1));
    }

    #[test]
    fn crowded_system_voters_degrade_the_cluster() {
        let mut facts =
            ClusterFacts { voter_sets: vec![vec![1, 2, 3]], ..facts(&[State::Healthy; 4]) };
        for (member, zone) in facts.members.iter_mut().zip(["a", "a", "b", "c"]) {
            member.zone = Some(zone.into());
        }
        facts.members[3].role = Role::Learner;
        assert_eq!(ClusterView::from(facts.clone()).health, Health::Healthy);
        facts.members[3].standby = true;
        let line = ClusterView::from(facts.clone()).sentence();
        assert_eq!(line, format!("degraded: {CROWDED_VOTES}, can lose 1"));
        assert!(advice(facts).contains("reassigned"));
    }

    #[test]
    fn an_election_needs_no_recovery() {
        assert_eq!(advice(ClusterFacts { leader: None, ..sharded(&[]) }), "wait for the election");
    }

    #[test]
    fn damage_and_misplacement_degrade_the_cluster() {
        let mut facts = sharded(&[]);
        facts.shards[1].is_misplaced = true;
        let line = ClusterView::from(facts.clone()).sentence();
        assert!(line.starts_with("degraded: 1 of the shards not spread over the zones"), "{line}");
        (facts.shards[1].damaged, facts.members[3].damaged) = (vec![4], vec![8192]);
        assert_eq!(
            ClusterView::from(facts).sentence(),
            "degraded: damaged replicas on node 4, can lose 0; weakest: shard 8192; 2 of 2 shards serve"
        );
    }

    #[test]
    fn joining_nodes_are_reported_and_need_no_action() {
        let mut facts = ClusterFacts { voter_sets: vec![vec![1]], ..facts(&[State::Healthy; 3]) };
        facts.members[1..].iter_mut().for_each(|it| it.joining = true);
        let line = ClusterView::from(facts.clone()).sentence();
        assert_eq!(line, "healthy: 3 of 3 nodes, can lose 0; 2 nodes are joining");
        assert!(!advice(facts).contains("talus"));
    }

    #[test]
    fn no_membership_change_gives_a_shard_its_quorum_back() {
        let (id, force) = (5, true);
        for action in [
            Action::Remove { id, force },
            Action::Replace { id, with: 1, force },
            Action::Demote { id, force },
            Action::Promote { id: 1, force },
        ] {
            let after = Preflight::of(&action, sharded(&[4, 5]), String::new()).after;
            assert_eq!((after.reachable, after.voters), (1, 3), "{action:?}");
        }
    }
}
