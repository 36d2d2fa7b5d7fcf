//! What a loss of power leaves between the log and the state of a shard, put right before consensus
//! looks at them.

use std::io;

use crate::consensus::LogStore;
use crate::machine::StateMachine;
use crate::record::Applied;
use crate::snapshot::Snapshots;
use crate::types::LogId;

/// Lets the log go on after what the state machine or a snapshot holds, if it ends before that.
///
/// A snapshot is on disk before the log knows that it takes its place. openraft purges such a log, but it
/// goes by terms first: a shorter log whose last entries are of a later term than the snapshot, and so never
/// were committed, is kept. Nothing could be appended to it.
///
/// Fails with [`io::ErrorKind::InvalidData`] if the log starts after both, which means that files were lost.
pub(crate) async fn close_gap<S: StateMachine, L: LogStore<S>>(
    log: &mut L,
    machine: &mut S,
    snapshots: &Snapshots,
) -> io::Result<()> {
    let applied = machine.applied()?.as_ref().map(Applied::decode).transpose()?;
    let snapshot = snapshots.current().and_then(|dir| dir.meta().last_log_id);
    let held = applied.map(|applied| applied.last).into_iter().chain(snapshot);
    let (held, bounds) = (held.max_by_key(|id| id.index), log.get_log_state().await?);
    let purged: Option<LogId> = bounds.last_purged_log_id;
    if let Some(LogId { index, .. }) = purged.filter(|_| held < purged) {
        let text = format!("the data up to log index {index} is missing, and no snapshot has it");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    let Some(held) = held else { return Ok(()) };
    let last: Option<LogId> = bounds.last_log_id;
    if last.map(|id| id.index) < Some(held.index) {
        log.purge(held).await?;
    }
    Ok(())
}
