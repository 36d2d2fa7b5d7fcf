//! What happens to a cluster, for the log that people read: a line when it begins, and one when it is over.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::{Consensus, NodeId, Room, Status};

use crate::clock::{now, wall_clock_ms};
use crate::keyspace::Keyspace;
use crate::server::Server;

const PERIOD: Duration = Duration::from_millis(250);
/// A member is missed after so long.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// A clock is wrong that differs by more from the majority's.
const SKEW_MS_MAX: u64 = 1000;

/// Something that is wrong for a while.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Trouble {
    what: String,
    /// What to do about it.
    help: String,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.what, self.help)
    }
}

/// Logs for as long as the node runs.
pub(super) async fn run(server: Arc<Server>) {
    let (mut led, mut troubles, mut met) = (None, BTreeSet::new(), BTreeMap::new());
    loop {
        tokio::time::sleep(PERIOD).await;
        let consensus = &server.replica.load().consensus;
        let status = consensus.status();
        if let Some(leader) = status.leader
            && led.replace((leader, status.term)) != led
        {
            tracing::info!(term = status.term, "{} leads", name(&status, leader));
        }
        let mut present = BTreeSet::from_iter(of_machine(consensus));
        met = status.voters.iter().map(|id| (*id, met.remove(id).unwrap_or_else(now))).collect();
        // Who takes no part in consensus asks nobody.
        if status.fault.is_none() {
            present.extend(absences(consensus, &status, &met));
        }
        present.difference(&troubles).for_each(|trouble| tracing::warn!("{trouble}"));
        troubles.difference(&present).for_each(|it| tracing::info!("over: {}", it.what));
        troubles = present;
    }
}

/// What is wrong with this node's machine, and what to do.
pub(super) fn warnings(consensus: &Consensus<Keyspace>) -> Vec<String> {
    of_machine(consensus).map(|trouble| trouble.to_string()).collect()
}

fn of_machine(consensus: &Consensus<Keyspace>) -> impl Iterator<Item = Trouble> {
    let node = consensus.node();
    let skew_ms = consensus.agreed_time_ms().abs_diff(wall_clock_ms());
    let clock = (skew_ms > SKEW_MS_MAX).then(|| Trouble {
        what: format!("the clock of node {node} differs from the majority's, by which keys expire"),
        help: "set it: timedatectl set-ntp true".into(),
    });
    let disk = (consensus.room() != Room::Enough).then(|| Trouble {
        what: format!("the disk of node {node} is full (storage.disk_free_min)"),
        help: "make room on it".into(),
    });
    clock.into_iter().chain(disk)
}

/// Members that this node probes, and that have not answered lately or at all.
pub(super) fn unheard(
    consensus: &Consensus<Keyspace>,
    status: &Status,
) -> impl Iterator<Item = NodeId> {
    // Learners do not ask each other.
    let is_probed =
        |id: &NodeId| status.voters.contains(id) || status.voters.contains(&status.node);
    let is_silent = |id: &NodeId| consensus.silence_of(*id).is_none_or(|it| it > SILENCE_MAX);
    status
        .members
        .keys()
        .copied()
        .filter(move |id| *id != status.node && is_probed(id) && is_silent(id))
}

/// Members that answer no more, and voters that never have since they were `met`.
fn absences(
    consensus: &Consensus<Keyspace>,
    status: &Status,
    met: &BTreeMap<NodeId, Instant>,
) -> Vec<Trouble> {
    let is_absent = |id: &&NodeId| {
        consensus.silence_of(**id).or(met.get(id).map(Instant::elapsed)) > Some(SILENCE_MAX)
    };
    let absent = status.members.keys().filter(|id| **id != status.node).filter(is_absent);
    let trouble = |id: &NodeId| Trouble {
        what: format!("{} does not answer", name(status, *id)),
        help: format!("if it is gone for good: talus cluster remove {id}"),
    };
    absent.map(trouble).collect()
}

fn name(status: &Status, id: NodeId) -> String {
    let place = status.members.get(&id).map(|node| format!(" at {}", node.resp));
    format!("node {id}{}", place.unwrap_or_default())
}
