//! Decides whether a cluster is fully replicated. It counts voters and zones itself instead of trusting the health report.

use std::collections::BTreeSet;

use crate::cluster::shards::Shards;
use crate::cluster::{Cluster, Options, Problem};

/// Fails unless all shards are steady and have all of their voters outside the `lost` nodes.
pub(super) fn check(cluster: &Cluster, lost: &[u32]) -> Result<Shards, Problem> {
    let (view, members) = (cluster.shards()?, cluster.members()?);
    let node_of = |id: &u64| members.iter().find(|member| member.id == *id)?.node;
    for shard in &view.shards {
        let problem = |why: String| Problem::new(format!("shard {}", shard.first), why);
        let listed: Option<BTreeSet<u32>> = shard.voters.iter().map(node_of).collect();
        let listed = listed.ok_or_else(|| problem("a removed node is still a voter".into()))?;
        let running = BTreeSet::from_iter(cluster.voters_in(Some(shard.first)));
        if let Some(defect) = defect(cluster.options(), &listed, running, lost) {
            return Err(problem(format!("{defect}; the map lists nodes {listed:?}")));
        }
    }
    let is_complete = members.len() == cluster.nodes() as usize
        && members.iter().all(|member| member.votes() && member.state == "healthy");
    if lost.is_empty() && !is_complete {
        return Err(Problem::new("not every node is a healthy voter", format!("{members:?}")));
    }
    if !view.is_steady {
        return Err(Problem::new("the shards are not steady", format!("{view:?}")));
    }
    Ok(view)
}

/// Compares the nodes that the shard map has `listed` as voters with those that report a `running` voter.
fn defect(
    options: &Options,
    listed: &BTreeSet<u32>,
    mut running: BTreeSet<u32>,
    lost: &[u32],
) -> Option<&'static str> {
    let zones = |nodes: &BTreeSet<u32>| {
        BTreeSet::from_iter(nodes.iter().map(|node| options.zone_of(*node))).len()
    };
    let alive = BTreeSet::from_iter((1..=options.nodes).filter(|node| !lost.contains(node)));
    let wanted = alive.len().min(options.voters() as usize);
    running.retain(|node| alive.contains(node));
    if !listed.is_subset(&alive) {
        Some("a lost node is still a voter")
    } else if listed.len() < wanted {
        Some("too few voters")
    } else if zones(listed) < zones(&alive).min(wanted) {
        Some("too few zones")
    } else {
        (running != *listed).then_some("the running voters differ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Disk, Mode, Target};

    /// Five nodes in the zones a, b, c, a and b.
    fn judge(listed: &[u32], running: &[u32], lost: &[u32]) -> Option<&'static str> {
        let options = Options {
            nodes: 5,
            shards: Some(8),
            mode: Mode::Loopback,
            target: Target::Talus("talus".into()),
            binaries: Vec::new(),
            dir: "nodes".into(),
            settings: vec![("node.zone".into(), "a,b,c".into())],
            disk: Disk::Plain,
            clock: false,
            env: Vec::new(),
        };
        defect(&options, &listed.iter().copied().collect(), running.iter().copied().collect(), lost)
    }

    #[test]
    fn a_lost_voter_must_be_replaced_by_a_running_one() {
        assert_eq!(judge(&[1, 2, 3], &[2, 3], &[1]), Some("a lost node is still a voter"));
        assert_eq!(judge(&[2, 3], &[2, 3], &[1]), Some("too few voters"));
        assert_eq!(judge(&[2, 3, 4], &[2, 3], &[1]), Some("the running voters differ"));
        assert_eq!(judge(&[2, 3, 4], &[2, 3, 4], &[1]), None);
        assert_eq!(judge(&[5], &[5], &[1, 2, 3, 4]), None);
    }

    #[test]
    fn a_zone_that_returns_regains_a_voter_and_drops_its_old_one() {
        assert_eq!(judge(&[2, 3, 5], &[1, 2, 3, 5], &[1, 4]), None);
        assert_eq!(judge(&[2, 3, 5], &[2, 3, 5], &[]), Some("too few zones"));
        assert_eq!(judge(&[2, 3, 4], &[1, 2, 3, 4], &[]), Some("the running voters differ"));
    }
}
