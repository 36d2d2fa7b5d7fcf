//! Counts how long nodes have been unreachable, and decides when their replicas are rebuilt.
//!
//! The count is part of the plan, so it survives restarts. Every node continues it on its own monotonic clock, so a new
//! leader loses no time. Wall clocks are not used, and time during which the whole cluster is down does not count.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft::NodeId;

use super::{AWAY_AFTER, candidates, has_full_plan, is_absent};
use talus_base::clock::now;
use talus_base::config::Config;
use talus_server::Shards;
use talus_server::shards::map::{Absence, Plan};

/// A drained node was stopped on purpose, so its repair delay is this many times longer.
const DRAINED_FACTOR: u64 = 6;
/// The interval, in seconds, at which the leader records the count.
const RECORD_EVERY_S: u64 = 10;

/// The time until the replicas of a node are rebuilt elsewhere, which is zero once they are due. `None` if the node is not
/// recorded as unreachable or repair is off.
pub(crate) fn repair_in(plan: &Plan, config: &Config, node: NodeId) -> Option<Duration> {
    remaining_s(*plan.absent.get(&node)?, config.shards.repair_after_s.0).map(Duration::from_secs)
}

/// How long a node must be unreachable to count as lost. `None` if repair is off.
pub(crate) fn repair_delay(config: &Config, was_drained: bool) -> Option<Duration> {
    let absence = Absence { seconds: 0, was_drained };
    remaining_s(absence, config.shards.repair_after_s.0).map(Duration::from_secs)
}

pub(super) fn is_lost(plan: &Plan, config: &Config, node: NodeId) -> bool {
    repair_in(plan, config, node) == Some(Duration::ZERO)
}

fn remaining_s(absence: Absence, repair_after_s: u64) -> Option<u64> {
    (repair_after_s > 0).then(|| delay_s(absence, repair_after_s).saturating_sub(absence.seconds))
}

fn delay_s(absence: Absence, repair_after_s: u64) -> u64 {
    let factor = if absence.was_drained { DRAINED_FACTOR } else { 1 };
    repair_after_s.saturating_mul(factor).max(AWAY_AFTER.as_secs())
}

/// Logs the nodes that became lost between two plans.
pub(super) fn log_changes(old: &Plan, new: &Plan, config: &Config) {
    for (node, absence) in &new.absent {
        if is_lost(new, config, *node) && !is_lost(old, config, *node) {
            tracing::warn!(
                node = *node,
                seconds = absence.seconds,
                "node unreachable for longer than shards.repair_after_s; its replicas are rebuilt if other nodes can take them"
            );
        }
    }
}

/// For each recorded absence: the count when this process first saw it, and when that was.
#[derive(Default)]
pub(super) struct Downtime(BTreeMap<NodeId, (u64, Instant)>);

impl Downtime {
    /// Starts and stops the local clocks. Followers call this too.
    pub fn follow(&mut self, plan: &Plan, is_present: impl Fn(NodeId) -> bool, now: Instant) {
        self.0.retain(|node, _| plan.absent.contains_key(node) && !is_present(*node));
        for (node, absence) in &plan.absent {
            self.0.entry(*node).or_insert((absence.seconds, now));
        }
    }

    /// The absences that the leader should record now.
    pub fn absences(
        &self,
        shards: &Shards,
        config: &Config,
        plan: &Plan,
    ) -> BTreeMap<NodeId, Absence> {
        let consensus = &shards.system.consensus;
        let absence = |node: NodeId| match plan.absent.get(&node) {
            Some(recorded) => self.advance(node, *recorded, config.shards.repair_after_s.0, now()),
            None => Absence {
                // A longer silence may mean that this node was the one cut off.
                seconds: consensus.silence_of(node).map_or(0, |_| AWAY_AFTER.as_secs()),
                was_drained: consensus.is_drained(node),
            },
        };
        let (status, is_on) = (consensus.status(), has_full_plan(shards));
        let absent = candidates(&status).filter(|node| is_on && is_absent(shards, plan, *node));
        absent.map(|node| (node, absence(node))).collect()
    }

    fn advance(
        &self,
        node: NodeId,
        recorded: Absence,
        repair_after_s: u64,
        now: Instant,
    ) -> Absence {
        let Some((base, since)) = self.0.get(&node) else { return recorded };
        let seconds = base + now.duration_since(*since).as_secs();
        let delay = delay_s(recorded, repair_after_s);
        let is_due =
            recorded.seconds < delay && seconds >= delay.min(recorded.seconds + RECORD_EVERY_S);
        if is_due { Absence { seconds, ..recorded } } else { recorded }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which a node is lost, while leadership rotates among three nodes every second.
    fn lost_at(was_drained: bool, repair_after_s: u64, restart_all_every_s: u64) -> Option<u64> {
        let absent = [(9, Absence { seconds: 0, was_drained })].into();
        let (mut plan, begun) = (Plan { absent, ..Plan::default() }, now());
        let mut nodes = <[Downtime; 3]>::default();
        (0..5000_u64).find(|second| {
            if second.is_multiple_of(restart_all_every_s) {
                nodes = Default::default();
            }
            let time = begun + Duration::from_secs(*second);
            nodes.iter_mut().for_each(|it| it.follow(&plan, |_| false, time));
            let next =
                nodes[*second as usize % 3].advance(9, plan.absent[&9], repair_after_s, time);
            plan.absent.insert(9, next);
            remaining_s(next, repair_after_s) == Some(0)
        })
    }

    #[test]
    fn leader_changes_do_not_postpone_repair() {
        assert_eq!(lost_at(false, 605, u64::MAX), Some(605));
    }

    #[test]
    fn a_restart_of_all_nodes_loses_only_the_unrecorded_seconds() {
        assert_eq!(lost_at(false, 600, 105), Some(600 + 5 * 5));
    }

    #[test]
    fn a_drained_node_gets_longer_and_zero_disables_repair() {
        assert_eq!(lost_at(true, 600, u64::MAX), Some(3600));
        assert_eq!(lost_at(false, 0, u64::MAX), None);
    }
}
