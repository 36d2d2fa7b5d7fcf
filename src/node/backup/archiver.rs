//! Sees to it that the log is archived within ten seconds.
//!
//! The leader archives what it has applied, every two seconds. Every other node looks every four whether the
//! archive has what it had applied at its look before, and if not, archives that itself. So nothing has to be
//! handed over when the leader changes, and it does not matter which node can reach the location.
//!
//! Invariants
//! * Every node keeps the log that is not archived, but no more of it than for a slow member.
//! * Only the leader lets the archive go on after a gap, and only when the others have had time to fill it.
//! * Nobody adds to an archive whose last entry is not in its own history, and no backup is ahead of the archive.
//!   So a cluster that was set back as a whole, which keeps its id, mixes nothing into what it has left there.

use std::sync::Arc;
use std::time::Duration;

use raft::Committed;
use tokio::time::MissedTickBehavior;

use crate::backup::{Error, Location, Repository, Result, SEGMENT_BYTES, Span};
use crate::clock::wall_clock_ms;
use crate::server::{Replica, Server};

/// Between two rounds of the leader; the others take part in every other one.
const PERIOD: Duration = Duration::from_secs(2);
/// Rounds that a leader waits for others to archive what its own log lacks.
const MISSES_MAX: u32 = 5;

/// Archives the log of one life after the other, for as long as the node runs.
pub(super) async fn run(server: Arc<Server>, location: Location) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut archiver = Archiver::new(&server.replica.load(), &location);
    for round in 0_u64.. {
        ticks.tick().await;
        let replica = server.replica.load_full();
        if archiver.life != life_of(&replica) {
            archiver = Archiver::new(&replica, &location);
            *server.backups.known.lock() = Default::default();
            server.backups.changed.notify_one();
        }
        let leads = replica.consensus.status().is_leader();
        if replica.barred().is_some() || !(leads || round.is_multiple_of(2)) {
            continue;
        }
        let error = archiver.round(&server, &replica, leads).await.err();
        server.backups.known.lock().archive_error = error;
    }
}

/// Archives the log up to the index of a backup that is about to be written. The first one begins the archive so.
pub(super) async fn catch_up(repository: &Repository, replica: &Replica, index: u64) -> Result<()> {
    let found = repository.archived().await?;
    let mut span = found.unwrap_or(Span::after(index.saturating_sub(1)));
    if !is_own(repository, replica, span).await? {
        return Err(Error::OutOfReach("there is no quorum".into()));
    }
    while span.last < index {
        let entries = entries_after(replica, span.last, SEGMENT_BYTES).await?;
        span = match found {
            _ if !entries.is_empty() => repository.archive(span, entries).await?,
            None => repository.restart_archive(index).await?,
            // A gap is the leader's to declare.
            Some(_) => break,
        };
    }
    Ok(())
}

/// Fails if an archive is of another history. False if this node cannot tell now.
async fn is_own(repository: &Repository, replica: &Replica, span: Span) -> Result<bool> {
    let is_applied = || span.last <= replica.consensus.applied();
    // What is archived was committed, so it is applied here after a barrier.
    if !is_applied() && replica.consensus.read_index().await.is_err() {
        return Ok(false);
    }
    let before_last = span.last.saturating_sub(1);
    let differs = |own: Vec<Committed>| own.first().is_some_and(|entry| span.contradicts(entry));
    match is_applied() && !differs(entries_after(replica, before_last, 1).await?) {
        true => Ok(true),
        false => Err(Error::OtherHistory(repository.cluster().into())),
    }
}

async fn entries_after(replica: &Replica, index: u64, bytes: usize) -> Result<Vec<Committed>> {
    let entries = replica.consensus.applied_after(&replica.wal, index, bytes).await;
    entries.map_err(|why| Error::local("the log".as_ref(), why))
}

fn life_of(replica: &Replica) -> (raft::ClusterId, raft::NodeId) {
    (replica.identity.cluster(), replica.identity.node)
}

struct Archiver {
    life: (raft::ClusterId, raft::NodeId),
    repository: Repository,
    /// Keeps the log that is not archived.
    kept: Box<dyn Send + Sync>,
    /// What was applied at the last round, and when that was.
    seen: (u64, u64),
    /// Rounds in a row in which the archive has stood still before the beginning of this node's log.
    misses: u32,
}

impl Archiver {
    fn new(replica: &Replica, location: &Location) -> Self {
        Self {
            life: life_of(replica),
            repository: location.of(replica.identity.cluster()),
            kept: Box::new(replica.consensus.keep_log_after(0)),
            seen: (0, wall_clock_ms()),
            misses: 0,
        }
    }

    async fn round(&mut self, server: &Server, replica: &Replica, leads: bool) -> Result<()> {
        let now = (replica.consensus.applied(), wall_clock_ms());
        let before = std::mem::replace(&mut self.seen, now);
        let (due, due_ms) = if leads { now } else { before };
        let found = self.repository.archived().await?;
        // A slow node may have written down less than there is.
        let known = server.backups.known.lock().archived;
        let mut span = found.map(|found| known.filter(|it| it.last > found.last).unwrap_or(found));
        if let Some(new) = span.filter(|_| span != known)
            && !is_own(&self.repository, replica, new).await?
        {
            return Ok(());
        }
        self.note(server, replica, span);
        while let Some(behind) = span.filter(|span| span.last < due) {
            let Some(longer) = self.extend(replica, behind, leads).await? else { return Ok(()) };
            span = Some(longer);
            self.note(server, replica, span);
        }
        server.backups.known.lock().archived_ms = Some(due_ms);
        Ok(())
    }

    /// Archives one segment more, unless that is for another node to do.
    async fn extend(&mut self, replica: &Replica, span: Span, leads: bool) -> Result<Option<Span>> {
        let entries = entries_after(replica, span.last, SEGMENT_BYTES).await?;
        if !entries.is_empty() {
            return self.repository.archive(span, entries).await.map(Some);
        }
        let status = replica.consensus.status();
        self.misses += u32::from(leads);
        let may_be_filled = status.members.len() > 1 && self.misses <= MISSES_MAX;
        if !leads || may_be_filled || status.purged <= span.last {
            return Ok(None);
        }
        let (first, last) = (span.last + 1, status.purged);
        tracing::warn!("log entries {first} to {last} were dropped before they could be archived");
        self.repository.restart_archive(last).await.map(Some)
    }

    fn note(&mut self, server: &Server, replica: &Replica, span: Option<Span>) {
        let mut known = server.backups.known.lock();
        // The last archived entry, too, for `is_own`.
        known.needed_after = span.map_or(self.seen.0, |span| span.last).saturating_sub(1);
        self.kept = Box::new(replica.consensus.keep_log_after(known.needed_after));
        let before = std::mem::replace(&mut known.archived, span);
        if before != span {
            self.misses = 0;
        }
        if before.map(|it| it.after) != span.map(|it| it.after) {
            // A backup may be due.
            server.backups.changed.notify_one();
        }
    }
}
