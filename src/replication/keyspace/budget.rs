//! The limits of the requests in one log entry, and of the entry as a whole.
//!
//! From feature level 5, every request gets the full limits that the entry carries. The entry itself is bounded by
//! ending early: once it has used enough, its remaining items are left for their proposers to send again.

mod combined;

use std::time::{Duration, Instant};

use proto::log::v1::{Entry, Item};
use resp::ReplyError;
use storage::{Quota, Resource, Steps};

use combined::Combined;
use talus_commands::Error;

/// An entry ends after this much work, this many priced rows, or this fraction of a request's memory.
const ENTRY_STEPS: u64 = 1_000_000_000;
const ENTRY_ROWS: u64 = 20_000;
const ENTRY_MEMORY_SHARE: u64 = 4;
/// Entries are committed after this much work or this fraction of a request's memory.
const COMMIT_STEPS: f64 = 50e6;
const COMMIT_MEMORY_SHARE: f64 = 16.0;
/// A request may use this multiple of its arguments on top of the memory limit, which is enough to store them.
const ARGUMENT_COPIES: u64 = 2;

/// Where others wait, a request is ended after so many steps, which are half a millisecond at most. What was done
/// until then is done again elsewhere.
const MOMENT_STEPS: u64 = 500_000;
/// Most requests take less time than their steps say, so between them the clock tells how long it has been.
const MOMENT: Duration = Duration::from_micros(500);

/// Since when others wait, if they do. Then work that takes longer than a moment is cut short.
pub type Hurry = Option<Instant>;

/// The limits of an entry, and what it has used.
#[derive(Debug)]
pub struct Budget {
    rules: Rules,
    hurry: Hurry,
}

#[derive(Debug)]
enum Rules {
    Combined(Combined),
    Separate { quota: Quota, used: Quota },
}

impl Budget {
    /// The limits that an entry carries for the feature level of `steps`.
    pub fn of(entry: &Entry, steps: &Steps, hurry: Hurry) -> Self {
        let rules = if steps.is_calibrated() && entry.work_max > 0 {
            let quota =
                Quota { steps: entry.work_max, memory: entry.memory_max, disk: entry.rows_max };
            Rules::Separate { quota, used: Quota { steps: 0, memory: 0, disk: 0 } }
        } else {
            Rules::Combined(Combined::of(entry))
        };
        Self { rules, hurry }
    }

    /// Begins a request.
    pub fn begin(&self, steps: &Steps, item: &Item) {
        let arguments = item.requests.iter().flat_map(|request| &request.args);
        self.begin_with(steps, arguments.map(|it| it.len() as u64).sum());
    }

    /// Begins a request whose arguments have this size.
    #[inline]
    pub fn begin_with(&self, steps: &Steps, argument_bytes: u64) {
        match &self.rules {
            Rules::Combined(budget) => budget.begin(steps),
            Rules::Separate { quota, .. } => {
                steps.grant_quota(self.quota(argument_bytes));
                steps.set_row_price((quota.disk > 0).into());
            }
        }
        if let Some(since) = self.hurry {
            steps.allow(if since.elapsed() < MOMENT { MOMENT_STEPS } else { 0 });
        }
    }

    /// Begins work that no limit may refuse. It can still be cut short.
    pub fn begin_unlimited(&self, steps: &Steps) {
        self.begin_with(steps, 0);
        steps.grant_quota(Quota::UNLIMITED);
    }

    /// Counts such work towards the entry.
    pub fn charge(&mut self, work: u64, memory: u64) {
        if let Rules::Separate { used, .. } = &mut self.rules {
            used.steps = used.steps.saturating_add(work);
            used.memory = used.memory.saturating_add(memory);
        }
    }

    /// The separate limits of a request whose arguments have this size.
    #[inline]
    pub fn quota(&self, argument_bytes: u64) -> Quota {
        let Rules::Separate { quota, .. } = &self.rules else { return Quota::UNLIMITED };
        Quota { memory: quota.memory.saturating_add(ARGUMENT_COPIES * argument_bytes), ..*quota }
    }

    /// Applies the limits of one request to work that was measured in several entries.
    pub fn check_total(
        &self,
        work: u64,
        memory: u64,
        argument_bytes: u64,
    ) -> Result<(), ReplyError> {
        let quota = self.quota(argument_bytes);
        if work > quota.steps {
            Err(self.exceeded(Resource::Work))
        } else if memory > quota.memory {
            Err(self.exceeded(Resource::Memory))
        } else {
            Ok(())
        }
    }

    /// Charges the request that has ended. The keyspace's own work is unlimited.
    pub fn end(&mut self, steps: &Steps) {
        match &mut self.rules {
            Rules::Combined(budget) => budget.end(steps),
            Rules::Separate { quota, used } => {
                used.steps += quota.steps.saturating_sub(steps.budget());
                used.disk += quota.disk.saturating_sub(steps.disk_left());
                used.memory = used.memory.saturating_add(steps.memory_used());
            }
        }
        steps.grant_quota(Quota::UNLIMITED);
    }

    /// Whether the remaining items must wait for another entry. Never true before the first request.
    pub fn is_used_up(&self) -> bool {
        let Rules::Separate { quota, used } = &self.rules else { return false };
        used.steps >= quota.steps.min(ENTRY_STEPS)
            || used.disk > quota.disk.min(ENTRY_ROWS)
            || used.memory > quota.memory / ENTRY_MEMORY_SHARE
    }

    /// What the entry has used, where 1 is enough for a commit.
    pub fn spent(&self) -> f64 {
        match &self.rules {
            Rules::Combined(budget) => budget.spent(),
            Rules::Separate { quota, used } => {
                let memory = COMMIT_MEMORY_SHARE * used.memory as f64 / quota.memory as f64;
                memory.max(used.steps as f64 / COMMIT_STEPS)
            }
        }
    }

    /// The reply to a failed request.
    ///
    /// # Errors
    /// A fault, or that the work was cut short and must restart on another thread.
    pub fn error_reply(&self, steps: &Steps, error: Error) -> storage::Result<ReplyError> {
        match error {
            Error::Reply(error) => Ok(error),
            Error::TooMuch if steps.is_cut_short() => Err(storage::Error::TooMuch),
            Error::TooMuch => Ok(self.exceeded(steps.exceeded().unwrap_or(Resource::Work))),
            Error::Fault(fault) => Err(fault),
        }
    }

    fn exceeded(&self, resource: Resource) -> ReplyError {
        match &self.rules {
            Rules::Combined(budget) => budget.refusal(),
            Rules::Separate { quota, .. } => {
                talus_commands::limits::exceeded(resource, *quota, ", and was not carried out")
            }
        }
    }
}
