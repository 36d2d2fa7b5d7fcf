//! The paths for backups. Those that exist are listed, verified and restored without a node, by `talus backup`.

use std::num::NonZeroU64;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::routes::{Backend, Input, Output};
use super::{Code, Done, Refusal};
use talus_backup::{Error, Job};

/// The backup status of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupView {
    /// Backup location.
    #[schema(example = "s3://bucket/talus")]
    pub location: String,
    /// Seconds between scheduled backups; null without a schedule.
    pub every_s: Option<u64>,
    /// Unix time at which the last verified backup was taken, in milliseconds.
    pub verified_ms: Option<u64>,
    /// The last archived log index; null for a sharded cluster.
    pub archived_index: Option<u64>,
}

/// A backup schedule.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Interval {
    /// Seconds between backups; null disables the schedule.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(value_type = Option<u64>, required, minimum = 1)]
    pub every_s: Option<NonZeroU64>,
}

impl BackupView {
    /// The schedule, for people.
    pub fn schedule(&self) -> String {
        match self.every_s.map(Duration::from_secs).map(humantime::format_duration) {
            Some(every) => format!("a backup is taken to {} every {every}", self.location),
            None => format!("no backups are scheduled (location: {})", self.location),
        }
    }

    /// The last verified backup, for people.
    pub fn verified(&self) -> String {
        let Some(at) = self.verified_ms else { return "no backup is verified".into() };
        let age = Duration::from_secs(talus_base::clock::wall_clock_ms().saturating_sub(at) / 1000);
        format!("the last verified backup is {} old", humantime::format_duration(age))
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Refusal::new(Code::Fault, error.to_string())
    }
}

/// Returns the backup location, the schedule and the time of the last verified backup.
#[utoipa::path(get, path = "/v1/backup", responses(
    (status = 200, body = BackupView),
    (status = 409, body = Refusal),
    (status = 500, body = Refusal),
))]
pub(super) async fn backups(State(backend): Backend) -> Output<BackupView> {
    Ok(Json(backend.backups().await?))
}

/// Starts a job that takes and verifies a backup on one member. Returns once the job has started.
#[utoipa::path(post, path = "/v1/backup/jobs", responses(
    (status = 200, body = Job),
    (status = 409, body = Refusal),
))]
pub(super) async fn begin_backup(State(backend): Backend) -> Output<Job> {
    Ok(Json(backend.begin_backup().await?))
}

/// Lists each member's current or most recent backup job.
#[utoipa::path(get, path = "/v1/backup/jobs", responses((status = 200, body = Vec<Job>)))]
pub(super) async fn backup_jobs(State(backend): Backend) -> Output<Vec<Job>> {
    Ok(Json(backend.backup_jobs().await?))
}

/// Sets the backup schedule.
#[utoipa::path(post, path = "/v1/backup/schedule", request_body = Interval, responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn schedule_backups(
    State(backend): Backend,
    interval: Input<Interval>,
) -> Output<Done> {
    Ok(Json(backend.schedule_backups(interval?.0).await?))
}
