//! What a node knows about the backups of its cluster, and which one it is working on.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use raft::Consensus;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use utoipa::ToSchema;

use super::archive::of_shard;
use super::{Backup, BackupId, Check, Error, Gap, Location, Meter, Schedule, Span, time_text};
use talus_replication::keyspace::Keyspace;

/// An archive that is further behind is worth a warning.
const LAG_MAX_MS: u64 = 60_000;

/// An archive that works has an entry by then.
pub const ARCHIVED_WITHIN: Duration = Duration::from_secs(10);
/// Between two looks at how far it is.
const PAUSE: Duration = Duration::from_millis(50);

const LOOK: &str = "check that `talus backup list` works on that node";
const CREATE: &str = "run talus backup create";

/// See the module.
#[derive(Default)]
pub struct State {
    /// Where they lie, if anywhere.
    pub location: OnceLock<Location>,
    /// What was seen there last.
    pub known: Mutex<Known>,
    /// Has the node look there again soon.
    pub changed: Notify,
    /// The job that runs, or ran last.
    pub job: Mutex<Option<(Job, Arc<Meter>)>>,
    /// Held while a part is written or verified here.
    pub turn: tokio::sync::Mutex<()>,
    /// A backup that another node has finished and this node has not found at its own location.
    #[doc(hidden)]
    pub unseen: Mutex<Option<BackupId>>,
}

/// What was seen at the location. Times are milliseconds since 1970.
#[derive(Debug, Default, Clone)]
pub struct Known {
    /// The schedule.
    pub schedule: Option<Schedule>,
    /// The backups of this cluster, once they were listed.
    pub backups: Option<Vec<Backup>>,
    /// Why they could not be listed.
    pub list_error: Option<Error>,
    /// A gap that the newest of them does not make up for.
    pub gap: Option<Gap>,
    /// The archive of the system shard.
    pub archived: Option<Span>,
    /// The archives have all that this node had applied at this time, in any shard.
    pub archived_ms: Option<u64>,
    /// Why an archive could not be read or written.
    pub archive_error: Option<Error>,
}

/// What a replica keeps of its log for the archive. At first nothing.
#[derive(Default)]
pub struct Hold {
    /// The index after which, and the pin by which.
    pin: Mutex<Option<(u64, Box<dyn Send + Sync>)>>,
    archived: Mutex<Option<u64>>,
}

impl Hold {
    /// Keeps a log after an index from now on, and notes the last one that is archived, unless there is no archive.
    pub fn set(&self, log: &Consensus<Keyspace>, after: u64, archived: Option<u64>) {
        *self.pin.lock() = Some((after, Box::new(log.keep_log_after(after))));
        *self.archived.lock() = archived;
    }

    /// The last log index that is not needed for the archive.
    pub fn last_unneeded(&self) -> u64 {
        self.pin.lock().as_ref().map_or(u64::MAX, |(after, _)| *after)
    }

    /// Returns when the archive has an entry, or should have; at once if there is none.
    pub async fn await_archive(&self, index: u64) {
        let lacks = || self.archived.lock().is_some_and(|last| last < index);
        let archived = async {
            while lacks() {
                tokio::time::sleep(PAUSE).await;
            }
        };
        // A location that fails holds nothing up for good.
        let _ = tokio::time::timeout(ARCHIVED_WITHIN, archived).await;
    }
}

/// A job that creates or verifies a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Job {
    /// The node that runs the job.
    pub node: u64,
    /// The start time in Unix milliseconds.
    pub begun_ms: u64,
    /// The current phase.
    pub phase: Phase,
    /// Bytes that were transferred in this phase.
    pub bytes_done: u64,
    /// Total bytes to transfer in this phase.
    pub bytes_total: u64,
    /// The result, in one sentence.
    pub outcome: Option<String>,
}

/// The phase of a backup job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The backup is being written.
    Writing,
    /// The backup is being restored to check its digest.
    Verifying,
    /// The backup is verified, and older backups are pruned.
    Done,
    /// Writing, verification or pruning failed.
    Failed,
}

impl Job {
    /// Whether it has yet to end.
    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Writing | Phase::Verifying)
    }
}

impl State {
    /// The job that runs, or ran last, as it is now.
    pub fn job(&self) -> Option<Job> {
        let (job, meter) = self.job.lock().clone()?;
        let (bytes_done, bytes_total) = meter.progress();
        Some(Job { bytes_done, bytes_total, ..job })
    }

    /// What an operator should look after, and after a semicolon what to do. What all nodes know is said by the one that `leads`.
    pub fn warnings(&self, node: u64, leads: bool, now_ms: u64) -> Vec<String> {
        let known = self.known.lock().clone();
        let error = known.archive_error.as_ref().or(known.list_error.as_ref());
        let error =
            error.map(|why| format!("node {node} cannot use the backup location: {why}; {LOOK}"));
        let lags = known.archived_ms.filter(|at| now_ms.saturating_sub(*at) > LAG_MAX_MS);
        let lags = lags.map(|at| {
            format!(
                "node {node} has log entries since {} that are not archived; {LOOK}",
                time_text(at)
            )
        });
        let failed = self.job().filter(|job| job.phase == Phase::Failed);
        let failed = failed.filter(|job| known.verified_ms() < Some(job.begun_ms));
        let failed =
            failed.and_then(|job| job.outcome).map(|why| format!("node {node}: {why}; {CREATE}"));
        let common = [known.gap(), known.overdue(now_ms)].into_iter().filter(|_| leads);
        let unshared = self.unseen.lock().map(|id| {
            format!(
                "the backup location of node {node} is not shared: it lacks backup {id}; \
                 give all nodes the same bucket or shared directory as backup.location"
            )
        });
        [error.or(lags), unshared, failed].into_iter().chain(common).flatten().collect()
    }
}

impl Known {
    /// When the last backup was taken that is verified.
    pub fn verified_ms(&self) -> Option<u64> {
        let backups = self.backups.as_ref()?;
        backups.iter().rfind(|backup| backup.check == Check::Verified).map(|it| it.id.time_ms)
    }

    /// The newest backup.
    pub fn newest(&self) -> Option<Backup> {
        self.backups.as_ref()?.last().copied()
    }

    fn gap(&self) -> Option<String> {
        let Gap { shard, last } = self.gap?;
        Some(format!(
            "the log archive{} has a gap up to index {last}: later writes cannot be restored \
             until the next backup; {CREATE}",
            of_shard(shard)
        ))
    }

    fn overdue(&self, now_ms: u64) -> Option<String> {
        let verified = self.verified_ms();
        self.schedule.filter(|schedule| schedule.is_overdue(verified, now_ms))?;
        Some(match verified.map(time_text) {
            Some(time) => {
                format!(
                    "a backup is overdue: the last verified backup was taken at {time}; {CREATE}"
                )
            }
            None => format!("a backup is overdue: none is verified; {CREATE}"),
        })
    }
}
