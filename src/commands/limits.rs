//! The errors of requests that exceed a limit on work, memory or disk reads.

use resp::ReplyError;
use storage::{Quota, Resource};

const PREFIX: &str = "ERR the request takes more than ";

/// The error for an exceeded limit. `consequence` is empty or continues the first clause.
pub fn exceeded(resource: Resource, quota: Quota, consequence: &str) -> ReplyError {
    let (amount, unit, setting) = match resource {
        Resource::Work => (quota.steps, "steps of work", "steps"),
        Resource::Memory => (quota.memory, "bytes of memory", "memory"),
        Resource::DiskReads => (quota.disk, "lookups in data that is partly on disk", "disk_reads"),
    };
    ReplyError::Raw(format!(
        "{PREFIX}{amount} {unit}{consequence}; see limits.request_{setting}_max"
    ))
}

/// Whether an error reports an exceeded limit, at any feature level.
pub fn is_exceeded(error: &ReplyError) -> bool {
    error.to_string().starts_with(PREFIX)
}
