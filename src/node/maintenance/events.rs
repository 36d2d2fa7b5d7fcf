//! What happens to a cluster, as this node sees it: for its history, and for the log that people read. A line says
//! what has happened, to whom, and what to do; another one says when it is over.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::{Consensus, NodeId, Room, Status};

use talus_admin::backend::Quorum;
use talus_base::clock::{is_jump_pending, now, wall_clock_ms};
use talus_base::telemetry::history::{Event, EventKind as Kind, Topology};
use talus_replication::keyspace::Keyspace;
use talus_server::Server;
use talus_server::shards::tolerance::{
    Condition, SILENCE_MAX, ShardSummary, Tolerance, named, reachable,
};

const PERIOD: Duration = Duration::from_millis(250);
/// A clock is wrong that differs by more from the majority's.
const SKEW_MS_MAX: u64 = 1000;
/// Under load snapshots come every few seconds, and would crowd all else out of the history.
const SNAPSHOTS_TOLD_EVERY: Duration = Duration::from_secs(60);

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

/// What has happened, to whom, and the same for people.
type Change = (Kind, Option<NodeId>, String);

/// What was seen last.
#[derive(Default)]
struct Seen {
    /// None until this node is a member: the log that it gets before tells of other times.
    topology: Option<Topology>,
    /// Who led last, and in which term.
    led: Option<(NodeId, u64)>,
    /// When each voter was first seen to be one.
    met: BTreeMap<NodeId, Instant>,
    troubles: BTreeSet<Trouble>,
    /// The worst condition of any data shard.
    shards: Condition,
    snapshots_taken: u64,
    snapshots_received: u64,
    snapshot_told: Option<Instant>,
}

/// Watches for as long as the node runs.
pub(crate) async fn run(server: Arc<Server>) {
    let (node, version) = (server.replica.load().identity.node, env!("CARGO_PKG_VERSION"));
    let started = format!("node {node} has started, as version {version}");
    tell(&server, (Kind::Started, Some(node), started), None);
    let mut seen = Seen::default();
    loop {
        tokio::time::sleep(PERIOD).await;
        let consensus = &server.replica.load().consensus;
        let status = consensus.status();
        // Who takes no part in consensus asks nobody.
        if status.fault.is_none() {
            seen.watch_topology(&server, consensus, &status);
        }
        seen.watch_machine(&server, consensus);
        seen.watch_snapshots(&server, &status);
    }
}

fn tell(server: &Server, (kind, member, text): Change, topology: Option<Topology>) {
    // As `/v1/events` names it.
    let name = serde_json::json!(kind);
    let event = name.as_str();
    match kind {
        Kind::NoLeader | Kind::Away | Kind::Trouble => {
            tracing::warn!(event, member, "{text}")
        }
        // The start has a line of its own, and snapshots are routine.
        Kind::Started | Kind::Snapshot => tracing::debug!(event, member, "{text}"),
        _ => tracing::info!(event, member, "{text}"),
    }
    let time_ms = server.replica.load().consensus.agreed_time_ms();
    server.telemetry.history.add(Event { time_ms, kind, member, text, topology });
}

impl Seen {
    fn watch_topology(
        &mut self,
        server: &Server,
        consensus: &Consensus<Keyspace>,
        status: &Status,
    ) {
        let met = |id: &NodeId| (*id, self.met.get(id).copied().unwrap_or_else(now));
        self.met = status.voters.iter().map(met).collect();
        let topology = topology(status, absent(consensus, status, &self.met));
        let is_starting = topology.leader.is_none() && server.started.elapsed() < SILENCE_MAX;
        if self.topology.is_none() && (is_starting || !status.members.contains_key(&status.node)) {
            return;
        }
        let before = self.topology.replace(topology.clone());
        let tolerance = tolerance(server, status, &topology);
        let mut changes = changes_of_members(before.as_ref(), &topology, status, &tolerance);
        if before.is_none_or(|it| leadership(&it) != leadership(&topology)) {
            changes.push(change_of_leader(self.led, &topology, status, &tolerance));
        }
        let (condition, _) = worst(&tolerance);
        if std::mem::replace(&mut self.shards, condition) != condition {
            changes.push(change_of_shards(&tolerance));
        }
        self.led = leadership(&topology).or(self.led);
        changes.into_iter().for_each(|change| tell(server, change, Some(topology.clone())));
    }

    fn watch_machine(&mut self, server: &Server, consensus: &Consensus<Keyspace>) {
        let (node, present) = (Some(consensus.node()), BTreeSet::from_iter(of_machine(consensus)));
        for trouble in present.difference(&self.troubles) {
            tell(server, (Kind::Trouble, node, trouble.to_string()), None);
        }
        for trouble in self.troubles.difference(&present) {
            tell(server, (Kind::Mended, node, format!("over: {}", trouble.what)), None);
        }
        self.troubles = present;
    }

    fn watch_snapshots(&mut self, server: &Server, status: &Status) {
        let (counters, node) = (&server.telemetry.counters, status.node);
        let tell = |text| tell(server, (Kind::Snapshot, Some(node), text), None);
        let (taken, received) = (counters.snapshots_taken.get(), counters.snapshots_received.get());
        if std::mem::replace(&mut self.snapshots_received, received) < received {
            tell(format!("node {node} has installed a snapshot for a new or lagging replica"));
        }
        let is_due = self.snapshot_told.is_none_or(|at| at.elapsed() >= SNAPSHOTS_TOLD_EVERY);
        if is_due && taken > self.snapshots_taken {
            tell(match taken - self.snapshots_taken {
                1 => format!("node {node} has taken a snapshot"),
                count => format!("node {node} has taken {count} snapshots"),
            });
            (self.snapshots_taken, self.snapshot_told) = (taken, Some(now()));
        }
    }
}

/// Who does not answer, or has no majority that does, leads in name only.
fn topology(status: &Status, away: Vec<NodeId>) -> Topology {
    let (voters, learners) = (status.voters.iter().copied(), status.learners.iter().copied());
    let (voters, learners) = (voters.collect(), learners.collect());
    let topology = Topology { leader: None, term: status.term, voters, learners, away };
    let leads = |id: &NodeId| !topology.away.contains(id) && quorum(&topology).holds();
    Topology { leader: status.leader.filter(leads), ..topology }
}

fn leadership(topology: &Topology) -> Option<(NodeId, u64)> {
    topology.leader.map(|leader| (leader, topology.term))
}

fn quorum(topology: &Topology) -> Quorum {
    Quorum::of(&topology.voters, |id| !topology.away.contains(id))
}

/// The cluster's fault tolerance, counting the system voters exactly as `topology` does.
fn tolerance(server: &Server, status: &Status, topology: &Topology) -> Tolerance {
    let mut up = reachable(&server.shards.load());
    up.extend(&topology.voters);
    up.retain(|id| !topology.away.contains(id));
    Tolerance::with(server, status, &up)
}

fn margin(Tolerance { quorum, shards }: &Tolerance) -> String {
    let Quorum { reachable, voters, spare, .. } = quorum;
    let verdict = if quorum.holds() { format!("can lose {spare}") } else { "no quorum".into() };
    format!(
        "{reachable} of {voters} voters reachable, {verdict}{}",
        ShardSummary::suffix(shards.as_ref())
    )
}

/// The worst condition of any data shard, and the shards that are in it.
fn worst(tolerance: &Tolerance) -> (Condition, &[u16]) {
    match &tolerance.shards {
        Some(it) if !it.unavailable.is_empty() => (Condition::Unavailable, &it.unavailable[..]),
        Some(it) if !it.under_replicated.is_empty() => {
            (Condition::UnderReplicated, &it.under_replicated[..])
        }
        _ => (Condition::Healthy, Default::default()),
    }
}

fn change_of_shards(tolerance: &Tolerance) -> Change {
    let ((condition, shards), margin) = (worst(tolerance), margin(tolerance));
    let what = match condition {
        Condition::Unavailable => "unavailable",
        Condition::UnderReplicated => "under-replicated",
        _ => return (Kind::Mended, None, format!("all shards are fully replicated ({margin})")),
    };
    let shards = named("shard", shards);
    (Kind::Trouble, None, format!("{what}: {shards} ({margin}); see talus cluster status"))
}

fn changes_of_members(
    before: Option<&Topology>,
    after: &Topology,
    status: &Status,
    tolerance: &Tolerance,
) -> Vec<Change> {
    let first = Topology { away: Vec::new(), ..after.clone() };
    let before = before.unwrap_or(&first);
    let ids = [before, after].into_iter().flat_map(|it| it.voters.iter().chain(&it.learners));
    let mut changes = Vec::new();
    for &id in BTreeSet::from_iter(ids) {
        let votes = |it: &Topology| {
            (it.voters.contains(&id) || it.learners.contains(&id)).then(|| it.voters.contains(&id))
        };
        let part = match (votes(before), votes(after)) {
            (None, _) => Some((Kind::Joined, "has joined")),
            (_, None) => Some((Kind::Left, "was removed")),
            (Some(false), Some(true)) => Some((Kind::Promoted, "was promoted to voter")),
            (Some(true), Some(false)) => Some((Kind::Demoted, "was demoted to learner")),
            _ => None,
        };
        let presence = match (before.away.contains(&id), after.away.contains(&id)) {
            (false, true) => Some((Kind::Away, "does not answer")),
            (true, false) if votes(after).is_some() => Some((Kind::Back, "answers again")),
            _ => None,
        };
        for (kind, what) in part.into_iter().chain(presence) {
            let mut text = format!("{} {what} ({})", name(status, id), margin(tolerance));
            text += &match (kind, tolerance.quorum.holds()) {
                (Kind::Away, true) => {
                    format!("; start it, or if it is permanently lost: talus cluster remove {id}")
                }
                // Nobody can be removed without a quorum.
                (Kind::Away, false) => "; start it".into(),
                _ => String::new(),
            };
            changes.push((kind, Some(id), text));
        }
    }
    changes
}

fn change_of_leader(
    led: Option<(NodeId, u64)>,
    after: &Topology,
    status: &Status,
    tolerance: &Tolerance,
) -> Change {
    let Some(leader) = after.leader else {
        let help = match quorum(after).holds() {
            true => "requests wait for an election",
            false => "requests fail until a majority is back: talus doctor",
        };
        return (Kind::NoLeader, None, format!("no leader ({}); {help}", margin(tolerance)));
    };
    let before = led.filter(|(id, _)| *id != leader).map(|(id, _)| format!(", after node {id}"));
    let (name, before) = (name(status, leader), before.unwrap_or_default());
    (Kind::Leader, Some(leader), format!("{name} leads in term {}{before}", after.term))
}

/// What is wrong with this node's machine, and what to do.
pub(crate) fn warnings(consensus: &Consensus<Keyspace>) -> Vec<String> {
    of_machine(consensus).map(|trouble| trouble.to_string()).collect()
}

fn of_machine(consensus: &Consensus<Keyspace>) -> impl Iterator<Item = Trouble> {
    let node = consensus.node();
    let skew_ms = consensus.agreed_time_ms().abs_diff(wall_clock_ms());
    let clock = (skew_ms > SKEW_MS_MAX).then(|| Trouble {
        what: if is_jump_pending() {
            format!("the clock of node {node} has jumped, which is ignored unless it persists")
        } else {
            format!(
                "the clock of node {node} differs from the majority's, which determines key expiry"
            )
        },
        help: "synchronize it: timedatectl set-ntp true".into(),
    });
    let disk = (consensus.room() != Room::Enough).then(|| Trouble {
        what: format!("the disk of node {node} is full (storage.disk_free_min)"),
        help: "free disk space".into(),
    });
    let stall = consensus.is_withdrawn().then(|| Trouble {
        what: format!(
            "the disk of node {node} is stalled, so the node has withdrawn from replication"
        ),
        help: "check whether the disk is full, frozen or faulty".into(),
    });
    clock.into_iter().chain(disk).chain(stall)
}

/// Members that this node probes, and that have not answered lately or at all.
pub(crate) fn unheard(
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
fn absent(
    consensus: &Consensus<Keyspace>,
    status: &Status,
    met: &BTreeMap<NodeId, Instant>,
) -> Vec<NodeId> {
    let silence = |id: &NodeId| consensus.silence_of(*id).or(met.get(id).map(Instant::elapsed));
    unheard(consensus, status).filter(|id| silence(id) > Some(SILENCE_MAX)).collect()
}

fn name(status: &Status, id: NodeId) -> String {
    let place = status.members.get(&id).map(|node| format!(" at {}", node.resp));
    format!("node {id}{}", place.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three(leader: NodeId, away: &[NodeId]) -> Topology {
        let status = Status { leader: Some(leader), voters: [1, 2, 3].into(), ..Status::default() };
        topology(&status, away.to_vec())
    }

    #[test]
    fn nobody_leads_who_is_away_or_alone() {
        let leaders = [three(1, &[2]), three(1, &[1]), three(1, &[2, 3])].map(|it| it.leader);
        assert_eq!(leaders, [Some(1), None, None]);
    }

    #[test]
    fn each_change_of_a_member_is_told() {
        let before = Topology { learners: vec![4], ..three(1, &[2, 3]) };
        let (voters, learners, away) = (vec![2, 4], vec![1, 5], vec![1]);
        let after = Topology { voters, learners, away, ..Topology::default() };
        let tolerance = Tolerance::of(&[vec![2, 4]], &[], |_| true);
        let changes = changes_of_members(Some(&before), &after, &Status::default(), &tolerance);
        let told = Vec::from_iter(changes.iter().map(|(kind, id, _)| (*kind, id.unwrap_or(0))));
        use Kind::*;
        assert_eq!(
            told,
            [(Demoted, 1), (Away, 1), (Back, 2), (Left, 3), (Promoted, 4), (Joined, 5)]
        );
    }
}
