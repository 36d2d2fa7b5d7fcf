//! Backups at a running node: who takes them, and when.
//!
//! Nothing of this is in the log. The location is the one place that says what there is, and what is due:
//! every node looks there, the leader has a follower do what is due (`job`), that has each shard copied where it
//! is (`parts`), and all see to it that the logs are archived (`archiver`).
//!
//! Invariants
//! * Location and key are settings of the node. No request can send data anywhere else.
//! * Whatever fails here is a warning; the node serves on.

mod archiver;
pub(super) mod held;
pub(super) mod job;
pub(super) mod parts;
mod paused;
pub(crate) mod restore;
pub(super) mod watermark;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use raft::{NodeId, ShardId, Status};

use crate::api::orders::{self, Order};
use talus_admin::backup::{BackupView, Interval};
use talus_admin::failure::Failure;
use talus_admin::{Code, Done, Refusal};
use talus_backup::{BackupId, Job, Known, Location, Repository, Schedule, Task};
use talus_base::clock::{now, steady_clock_ms};
use talus_base::config::Config;
use talus_server::Server;

/// Between two looks at the location at most.
const LOOK_PERIOD: Duration = Duration::from_secs(60);
/// Between two jobs at most, while backups fail.
const RETRY_PAUSE: Duration = Duration::from_secs(300);
/// How long a member may take to say what it is doing.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The location that the settings name, if they do.
pub(super) fn location(config: &Config) -> Result<Option<Location>, Failure> {
    let (text, key_file) = (&config.backup.location, &config.backup.key_file);
    let key_file = (!key_file.is_empty()).then(|| Path::new(key_file));
    let location = (!text.is_empty()).then(|| Location::new(text, key_file)).transpose();
    location.map_err(|error| Failure::new(format!("no backups can be taken: {error}")))
}

/// Looks after backups for as long as the node runs.
pub(super) fn start(server: &Arc<Server>, location: Option<Location>) {
    parts::remove_scratch(server, &server.replica.load());
    // It exists only after a sharded backup.
    let _ = std::fs::remove_dir_all(server.replica.load().checkpoints_dir());
    let Some(location) = location else { return };
    server.backups.location.get_or_init(|| location.clone());
    tokio::spawn(archiver::run(Arc::clone(server), location.clone()));
    tokio::spawn(keep_schedule(Arc::clone(server), location));
}

async fn keep_schedule(server: Arc<Server>, location: Location) {
    let mut started: Option<Instant> = None;
    loop {
        let mut status = server.replica.load().consensus.watch();
        let leads = status.borrow().is_leader();
        let known = look(&server, &location).await.unwrap_or_default();
        let every = known.schedule.map_or(Duration::MAX, |it| Duration::from_secs(it.every_s));
        let goes_on = known.archived.is_some() && known.gap.is_none();
        let due = known.schedule.and_then(|it| it.due(known.newest(), goes_on, steady_clock_ms()));
        let has_rested = started.is_none_or(|at| at.elapsed() >= every.min(RETRY_PAUSE));
        // If a job is running, or nobody can do it now, the next look tells whether it is still due.
        if let Some(task) = due.filter(|_| leads && has_rested)
            && assign(&server, task).await.is_ok()
        {
            started = Some(now());
        }
        let has_changed = async {
            // Consensus that has ended may be followed by another.
            if status.wait_for(|it| it.is_leader() != leads).await.is_err() {
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
        };
        tokio::select! {
            () = tokio::time::sleep(LOOK_PERIOD.min(every / 4)) => {}
            () = server.backups.changed.notified() => {}
            () = has_changed => {}
        }
    }
}

/// Brings up to date what is known of the location.
async fn look(server: &Server, location: &Location) -> talus_backup::Result<Known> {
    let repository = location.failing_fast().of(server.replica.load().identity.cluster());
    let archive = repository.archive(ShardId::SYSTEM);
    let backups = async {
        let backups = repository.backups().await?;
        let Some(newest) = backups.last() else { return Ok((None, backups)) };
        Ok((repository.gap_after(newest.id).await?, backups))
    };
    let found = tokio::try_join!(repository.schedule(), backups, archive.span());
    let mut known = server.backups.known.lock();
    known.list_error = found.as_ref().err().cloned();
    let (schedule, (gap, backups), archived) = found?;
    server.backups.unseen.lock().take_if(|id| backups.iter().any(|it| it.id >= *id));
    (known.schedule, known.backups, known.gap) = (schedule, Some(backups), gap);
    Ok(Known { archived, ..known.clone() })
}

/// Has all reachable members list the location after a job. Returns those that do not find the backup there.
async fn announce(server: &Arc<Server>, backup: BackupId) -> Vec<NodeId> {
    let consensus = server.replica.load().consensus.clone();
    let mut members = Vec::from_iter(consensus.status().members.into_keys());
    members.retain(|id| consensus.is_present(*id));
    let ask = |id: NodeId| async move {
        let is_found: bool = orders::give(server, id, Order::FindBackup { backup }).await.ok()?;
        (!is_found).then_some(id)
    };
    join_all(members.into_iter().map(ask)).await.into_iter().flatten().collect()
}

/// Whether this node's location has a backup that a member has just finished.
pub(super) async fn find(server: &Server, backup: BackupId) -> Result<bool, Refusal> {
    let known = look(server, own_location(server)?).await?;
    let is_found = known.backups.iter().flatten().any(|it| it.id >= backup);
    *server.backups.unseen.lock() = (!is_found).then_some(backup);
    Ok(is_found)
}

/// Has the member begin a task that clients need least, unless a job is running.
pub(super) async fn assign(server: &Arc<Server>, task: Task) -> Result<Job, Refusal> {
    repository(server)?;
    let (answers, status) = (ask_members(server).await, server.replica.load().consensus.status());
    if let Some(job) = answers.iter().flat_map(|(_, job)| job).find(|job| job.is_running()) {
        return Err(job::busy(job.node));
    }
    // The same one each time, if possible: a backup shares files only with one of the same node.
    let chosen = answers.iter().map(|(id, _)| *id).min_by_key(|id| rank(&status, *id));
    orders::give(server, chosen.unwrap_or(status.node), Order::Backup { task }).await
}

/// Replicas, followers, the leader; last learners that are still on their way to a vote.
fn rank(status: &Status, id: NodeId) -> (bool, bool, bool, NodeId) {
    let is_replica = status.members.get(&id).is_some_and(|node| node.replica);
    let votes = status.voters.contains(&id);
    (!is_replica && !votes, status.leader == Some(id), votes, id)
}

/// The jobs that members run, or ran last.
pub(super) async fn jobs(server: &Arc<Server>) -> Vec<Job> {
    ask_members(server).await.into_iter().filter_map(|(_, job)| job).collect()
}

/// The members that can take a backup, with their jobs.
async fn ask_members(server: &Arc<Server>) -> Vec<(NodeId, Option<Job>)> {
    let members = server.replica.load().consensus.status().members;
    let ask = |id: NodeId| async move {
        let answer = tokio::time::timeout(ANSWER_MAX, orders::give(server, id, Order::BackupJob));
        Some((id, answer.await.ok()?.ok()?))
    };
    join_all(members.into_keys().map(ask)).await.into_iter().flatten().collect()
}

/// This node's job, if it can take a backup.
pub(super) fn own_job(server: &Server) -> Result<Option<Job>, Refusal> {
    if server.replica.load().consensus.is_withdrawn() {
        return Err(Refusal::new(Code::Conflict, raft::Lost::DiskStalled.to_string()));
    }
    repository(server).map(|_| server.backups.job())
}

/// How the backups of this cluster are.
pub(super) async fn view(server: &Server) -> Result<BackupView, Refusal> {
    let location = own_location(server)?;
    let known = look(server, location).await?;
    Ok(BackupView {
        location: location.to_string(),
        every_s: known.schedule.map(|schedule| schedule.every_s),
        verified_ms: known.verified_ms(),
        archived_index: known.archived.filter(|_| !server.is_split()).map(|span| span.last),
    })
}

/// At the leader: sets the schedule. The others learn of it when they look next.
pub(super) async fn set_schedule(server: &Server, interval: Interval) -> Result<Done, Refusal> {
    let since_ms = steady_clock_ms();
    let schedule = interval.every_s.map(|it| Schedule { every_s: it.get(), since_ms });
    repository(server)?.set_schedule(schedule).await?;
    server.backups.changed.notify_one();
    let message = view(server).await?.schedule();
    Ok(Done { message, id: None, index: None })
}

fn own_location(server: &Server) -> Result<&Location, Refusal> {
    let replica = server.replica.load();
    crate::api::backend::stay(&replica)?;
    server.backups.location.get().ok_or_else(|| {
        let text = format!("node {} has no backup location", replica.identity.node);
        Refusal::new(Code::Conflict, text).help("start all nodes with the same --backup-location")
    })
}

pub(crate) fn repository(server: &Server) -> Result<Repository, Refusal> {
    Ok(own_location(server)?.of(server.replica.load().identity.cluster()))
}
