//! The zone rule: the voters of a shard are spread over zones as evenly as the nodes allow.

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;

/// Whether replacing one of `voters` with another of `hosts` would spread the voters more evenly over zones.
///
/// A node whose zone is missing or empty counts as a zone of its own.
pub fn breaks_zone_rule(
    voters: &BTreeSet<NodeId>,
    hosts: &BTreeSet<NodeId>,
    zones: &BTreeMap<NodeId, String>,
) -> bool {
    let zone_of = |node: &NodeId| zones.get(node).filter(|zone| !zone.is_empty());
    let used = Vec::from_iter(voters.iter().filter_map(zone_of));
    let count = |zone: &String| used.iter().filter(|it| **it == zone).count();
    let most = used.iter().map(|zone| count(zone)).max().unwrap_or(0);
    most >= 2 && hosts.difference(voters).any(|node| zone_of(node).map_or(0, count) + 2 <= most)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is the zone of one node, and `-` means no zone.
    fn breaks(voters: &str, others: &str) -> bool {
        let names = voters.chars().chain(others.chars()).map(|it| it.to_string().replace('-', ""));
        let zones: BTreeMap<NodeId, String> = (0..).zip(names).collect();
        let hosts = zones.keys().copied().collect();
        breaks_zone_rule(&(0..voters.len() as u64).collect(), &hosts, &zones)
    }

    #[test]
    fn the_rule_is_broken_only_if_a_better_placement_exists() {
        for (voters, others) in [("aab", "c"), ("aaa", "b"), ("aaabc", "b"), ("aab", "-")] {
            assert!(breaks(voters, others), "{voters} with {others}");
        }
        for (voters, others) in [("abc", "ad"), ("aab", "ab"), ("aabbc", "c"), ("---", "a")] {
            assert!(!breaks(voters, others), "{voters} with {others}");
        }
    }
}
