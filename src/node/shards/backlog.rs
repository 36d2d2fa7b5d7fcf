//! The operator's consent to a first split while the change backlog is enabled.
//!
//! That split disconnects Redis replicas and changes the entries of the change feed. A consumer can enable the backlog
//! after a split is planned, so the consent is replicated state that the split entry checks. It only lets a planned
//! split proceed: each request needs its own consent, and an automatic split has none.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use resp::Reply;

use super::operator::check_splittable;
use talus_admin::{Code, Refusal};
use talus_replication::keyspace::split;
use talus_server::Shards;

/// Records the consent, if a split needs it. The split must be added to the plan afterwards.
pub(super) async fn consent(shards: &Shards) -> Result<(), Refusal> {
    let request = split::consent(&shards.system.current.load().view(0, 0));
    let request = request.map_err(|fault| Refusal::new(Code::Conflict, fault.to_string()))?;
    let Some(request) = request else { return Ok(()) };
    match shards.system.carry_out(request).await {
        Reply::Error(error) => Err(Refusal::new(Code::NoLeader, error.to_string())),
        _ => Ok(()),
    }
}

/// Whether a split that the settings call for may be planned. Logs the reason once if not.
pub(super) fn admit_automatic_split(shards: &Shards) -> bool {
    static IS_POSTPONED: AtomicBool = AtomicBool::new(false);
    let refusal = check_splittable(shards, false).err();
    if !IS_POSTPONED.swap(refusal.is_some(), Relaxed)
        && let Some(refusal) = &refusal
    {
        let why = &refusal.message;
        tracing::info!("an automatic split is postponed: {why}; see talus cluster split --help");
    }
    refusal.is_none()
}

/// Whether the backlog lets a planned split proceed.
pub(super) fn allows_split(shards: &Shards) -> bool {
    split::backlog_allows(&shards.system.current.load().view(0, 0)).unwrap_or(false)
}
