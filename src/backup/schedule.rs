//! How often backups are taken. It is kept with them, so it outlasts leaders, restarts and the cluster itself.

use serde::{Deserialize, Serialize};

use super::{Backup, BackupId, Check, Repository, Result};

const SCHEDULE: &str = "schedule";

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Seconds from one backup to the next.
    pub every_s: u64,
    /// When this was set, in milliseconds since 1970.
    pub since_ms: u64,
}

/// What a node may be told to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Task {
    /// Take a backup, and verify it.
    Create,
    /// Verify one that was taken.
    Verify(BackupId),
}

impl Repository {
    /// The schedule of this cluster. One that never had any, as after a restore, follows the last that was set here.
    ///
    /// # Errors
    /// When the location cannot be read.
    pub async fn schedule(&self) -> Result<Option<Schedule>> {
        match self.location.find_json(&self.path(SCHEDULE)).await? {
            Some(own) => Ok(own),
            None => Ok(self.location.find_json(SCHEDULE).await?.flatten()),
        }
    }

    /// Sets it, or ends it.
    ///
    /// # Errors
    /// When the location cannot be written to.
    pub async fn set_schedule(&self, schedule: Option<Schedule>) -> Result<()> {
        if schedule.is_some() {
            self.location.put_json(SCHEDULE, &schedule).await?;
        }
        self.location.put_json(&self.path(SCHEDULE), &schedule).await
    }
}

impl Schedule {
    /// What is to be done now, given the newest backup and whether the archive goes on from that.
    pub fn due(&self, newest: Option<Backup>, goes_on: bool, now_ms: u64) -> Option<Task> {
        let is_current = |Backup { id, .. }: &Backup| {
            now_ms.saturating_sub(id.time_ms) / 1000 < self.every_s && goes_on
        };
        match newest.filter(is_current) {
            None | Some(Backup { check: Check::Damaged, .. }) => Some(Task::Create),
            Some(Backup { check: Check::Unverified, id }) => Some(Task::Verify(id)),
            Some(Backup { check: Check::Verified, .. }) => None,
        }
    }

    /// Whether a backup has been missed, given when the last verified one was taken.
    pub fn is_overdue(&self, verified_ms: Option<u64>, now_ms: u64) -> bool {
        const GRACE_S: u64 = 300;
        let age_s = now_ms.saturating_sub(self.since_ms.max(verified_ms.unwrap_or(0))) / 1000;
        age_s > self.every_s.saturating_mul(2).saturating_add(GRACE_S)
    }
}
