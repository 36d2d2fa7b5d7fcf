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

/// How the backups of a cluster are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupView {
    /// Where they lie.
    #[schema(example = "s3://bucket/talus")]
    pub location: String,
    /// Seconds from one to the next, if there is a schedule.
    pub every_s: Option<u64>,
    /// When the last one was taken that is verified, in milliseconds since 1970.
    pub verified_ms: Option<u64>,
    /// The last log index that is archived; none with shards.
    pub archived_index: Option<u64>,
}

/// How often a backup is to be taken.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Interval {
    /// In seconds; null ends the schedule.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(value_type = Option<u64>, required, minimum = 1)]
    pub every_s: Option<NonZeroU64>,
}

impl BackupView {
    /// The schedule, for people.
    pub fn schedule(&self) -> String {
        match self.every_s.map(Duration::from_secs).map(humantime::format_duration) {
            Some(every) => format!("a backup is taken to {} every {every}", self.location),
            None => format!("no backups to {} are scheduled", self.location),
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

/// Where backups lie, how often they are taken, and how recent they are.
#[utoipa::path(get, path = "/v1/backup", responses(
    (status = 200, body = BackupView),
    (status = 409, body = Refusal),
    (status = 500, body = Refusal),
))]
pub(super) async fn backups(State(backend): Backend) -> Output<BackupView> {
    Ok(Json(backend.backups().await?))
}

/// Has a member take a backup and verify it. Answers when that has begun.
#[utoipa::path(post, path = "/v1/backup/jobs", responses(
    (status = 200, body = Job),
    (status = 409, body = Refusal),
))]
pub(super) async fn begin_backup(State(backend): Backend) -> Output<Job> {
    Ok(Json(backend.begin_backup().await?))
}

/// The job that each member runs, or ran last.
#[utoipa::path(get, path = "/v1/backup/jobs", responses((status = 200, body = Vec<Job>)))]
pub(super) async fn backup_jobs(State(backend): Backend) -> Output<Vec<Job>> {
    Ok(Json(backend.backup_jobs().await?))
}

/// Sets how often a backup is taken.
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
