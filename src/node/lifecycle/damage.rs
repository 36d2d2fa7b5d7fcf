//! Handles damage to the system shard, which holds all data of an unsharded cluster.
//!
//! The system shard's member ID is the node ID, so its replica can only be replaced by joining as a new node. An
//! unsharded node requests that from the leader, like `talus cluster rebuild`. A sharded node would lose its healthy
//! replicas that way, so it records the fault and stops.
//!
//! Invariants
//! * The node gives up its state only after a quorum without it has committed its removal.
//! * Until then, nothing on disk keeps it from starting again: its copy may turn out to be needed.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft::{MembershipError, NodeId, OpenError, Status, replace_file};
use tokio::time::sleep;

use crate::api::service;
use talus_admin::{Action, Done};
use talus_base::clock::now;
use talus_base::fault::fatal;
use talus_base::identity::LastFault;
use talus_base::telemetry::history::{Event, EventKind};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_replication::keyspace::Current;
use talus_server::{Barred, Replica, Request, Server};

const PERIOD: Duration = Duration::from_millis(100);
/// The time between two attempts to transfer leadership because of a damaged snapshot.
const TRANSFER_PERIOD: Duration = Duration::from_secs(10);
/// How long the node waits for the other members to rebuild it.
const REBUILD_MAX: Duration = Duration::from_secs(60);
/// The timeout of one request. The leader completes a rebuild even if its caller is gone.
const REQUEST_MAX: Duration = Duration::from_secs(10);
/// The number of automatic rebuilds of one data directory.
const REBUILDS_MAX: u32 = 3;
/// The file in the state directory that counts them.
const REBUILDS: &str = "REBUILDS";
/// The directory in the state directory that keeps the damaged store until the node has caught up.
const KEPT: &str = "damaged";

/// Whether a replica failed to open because its files are corrupt or missing.
pub(crate) fn is_damage_at_open(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData)
        || storage::is_damage(&error.to_string())
}

/// Why Raft did not start. If it found damage while replaying the log, its own error only says that applying has stopped.
pub(crate) fn open_error(current: &Current, error: OpenError) -> io::Error {
    match current.load().damage() {
        Some(cause) => io::Error::new(ErrorKind::InvalidData, cause),
        None => error.into(),
    }
}

/// The message for a system shard that did not open. Damage is recorded in the state directory `dir`.
pub(super) fn explain(dir: &Path, error: &io::Error, message: String) -> String {
    if is_damage_at_open(error) { LastFault::record(dir, &message) } else { message }
}

/// Runs for as long as the node does.
pub(crate) async fn watch(server: Arc<Server>) {
    if let Some(fault) = LastFault::read(&server.replica.load().state_dir()) {
        report(&server, format!("{fault}; {}", LastFault::HELP));
    }
    tokio::spawn(transfer_unusable_leaders(Arc::clone(&server)));
    let (mut seen, mut cleaned_by) = (0, None);
    loop {
        sleep(PERIOD).await;
        let (replica, count) = (server.replica.load_full(), storage::damaged_stores());
        if std::mem::replace(&mut seen, count) != count
            && let Some(roster) = server.shards.load().roster.get()
        {
            // Wakes the host, which handles the data shards.
            roster.born.notify_one();
        }
        if replica.barred().is_some() {
            continue;
        }
        let damage = replica.current.load().damage();
        // The store still works then, so the node stays for as long as the quorum needs it.
        let is_dispensable = || may_rebuild(&replica, |id| replica.consensus.is_present(id));
        let in_snapshot = || replica.consensus.snapshot_damage().filter(|_| is_dispensable());
        if let Some(cause) = damage.or_else(in_snapshot) {
            let advice = LastFault::record(&replica.state_dir(), &cause);
            if !may_rebuild(&replica, |_| true) || !rebuild(&server, &replica, cause).await {
                fatal(&advice);
            }
        } else if cleaned_by != Some(replica.identity.node) && replica.consensus.glance(has_joined)
        {
            cleaned_by = Some(replica.identity.node);
            let kept = replica.state_dir().join(KEPT);
            if kept.exists() {
                raft::remove_soon(kept);
            }
        }
    }
}

/// A leader with a damaged snapshot cannot fill a new replica, and it cannot be replaced while its quorum needs it.
/// Another voter has to send the snapshot. This applies to data shards too.
async fn transfer_unusable_leaders(server: Arc<Server>) {
    loop {
        sleep(TRANSFER_PERIOD).await;
        for replica in server.shards.load_full().replicas() {
            let consensus = &replica.consensus;
            if let Some(cause) = consensus.snapshot_damage()
                && consensus.glance(|it| it.is_leader() && it.voters.len() > 1)
                && consensus.transfer_leader(None).await.is_ok()
            {
                tracing::warn!("transferred leadership: {cause}; check this node's disk");
            }
        }
    }
}

/// Whether the node has applied the log up to its own admission.
fn has_joined(status: &Status) -> bool {
    status.members.contains_key(&status.node) && status.are_members_applied()
}

fn report(server: &Server, text: String) {
    let replica = server.replica.load();
    let (member, time_ms) = (Some(replica.identity.node), replica.consensus.agreed_time_ms());
    tracing::error!(event = "trouble", member, "{text}");
    let kind = EventKind::Trouble;
    server.telemetry.history.add(Event { time_ms, kind, member, text, topology: None });
}

fn may_rebuild(replica: &Replica, is_up: impl Fn(NodeId) -> bool) -> bool {
    let status = replica.consensus.status();
    let others = status.voters.iter().filter(|id| **id != status.node && is_up(**id)).count();
    2 * others > status.voters.len()
        && replica.level() >= COMPATIBILITY_LEVEL
        && !replica.current.load().is_split()
        && rebuilds(&replica.state_dir()) < REBUILDS_MAX
}

fn rebuilds(dir: &Path) -> u32 {
    let text = std::fs::read_to_string(dir.join(REBUILDS)).unwrap_or_default();
    text.trim().parse().unwrap_or(0)
}

/// Takes the node out of service and has the leader rebuild it. Returns false if that does not happen in time.
async fn rebuild(server: &Arc<Server>, replica: &Arc<Replica>, cause: String) -> bool {
    let (id, mut others) = (replica.identity.node, replica.consensus.status().members);
    others.remove(&id);
    report(
        server,
        format!("node {id} is damaged and rejoins with a new ID: {cause}; check its disk"),
    );
    server.telemetry.counters.replicas_set_aside.increment();
    replica.current.load().mark_damaged(cause);
    let place = String::from("because a file is damaged");
    replica.mark_until_restart(|marks| marks.diverged = Some(place.clone()));
    server.bar(replica, Barred::Diverged { node: id, place });
    super::status::hand_over(server).await;
    if server.control.ask(Request::HeedMarks).await.is_err() {
        // The node is shutting down.
        return true;
    }
    let (begun, others) = (now(), Vec::from_iter(others));
    let is_rebuilt = || server.replica.load().identity.node != id;
    // Raft has stopped here, so the leader is unknown. All other members refuse.
    for (other, node) in others.iter().cycle() {
        if is_rebuilt() || begun.elapsed() > REBUILD_MAX {
            break;
        }
        let request = service::action(&Action::Rebuild { id });
        let silent = MembershipError::Silent(*other).into();
        let asked = service::call::<Done>(&replica.peers, node, request, REQUEST_MAX, silent);
        if let Err(refusal) = asked.await {
            tracing::debug!(%refusal, "the rebuild was refused; retrying");
            sleep(2 * PERIOD).await;
        }
    }
    is_rebuilt()
}

/// Moves a damaged store from the `old` state directory to the `new` one, and counts the rebuild.
pub(super) fn carry_over(old: &Path, new: &Path) -> io::Result<()> {
    if LastFault::read(old).is_none() {
        return Ok(());
    }
    replace_file(&new.join(REBUILDS), (rebuilds(old) + 1).to_string().as_bytes())?;
    std::fs::rename(old.join("shard-0"), new.join(KEPT))
}
