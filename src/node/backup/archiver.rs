//! Sees to it that the log of every shard is archived within ten seconds.
//!
//! The leader of a shard archives what it has applied, every two seconds. Every other replica looks every four whether the
//! archive has what it had applied at its look before, and if not, archives that itself. So nothing has to be
//! handed over when the leader changes, and it does not matter which node can reach the location.
//!
//! The first backup begins the archive of the system shard. While there is one, every other shard has one, from its birth on.
//!
//! Invariants
//! * A replica whose log is known to be archived costs no request, neither to the location nor to its shard. Only the
//!   node's watermarks are renewed.
//! * Every replica keeps the log that is not archived, but no more of it than for a slow member.
//! * Only the leader lets an archive go on after a gap, and only when the others have had time to fill it.
//! * Nobody adds to an archive whose last entry is not in its own history, nor to any other while it knows of such a one; and
//!   no backup is ahead of the archive. So a cluster that was set back as a whole, which keeps its id, mixes nothing
//!   into the log that a shard has left there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use raft::{ClusterId, Committed, NodeId, ShardId};
use tokio::time::{MissedTickBehavior, timeout};

use super::watermark::Publisher;
use talus_backup::{Error, Location, Repository, Result, SEGMENT_BYTES, Span};
use talus_base::clock::wall_clock_ms;
use talus_base::identity::Roster;
use talus_server::{Replica, Server, Shards};

/// Between two rounds of a leader; the others take part in every other one.
const PERIOD: Duration = Duration::from_secs(2);
/// Rounds that a leader waits for others to archive what its own log lacks.
const MISSES_MAX: u32 = 5;
/// Shards that are worked on at a time, each with up to a segment in memory.
const SHARDS_MAX: usize = 16;
/// So long a shard without a quorum may hold up the others.
const BARRIER_MAX: Duration = Duration::from_secs(1);
/// So long a backup waits for a barrier.
const BACKUP_BARRIER_MAX: Duration = Duration::from_secs(60);

/// Archives the logs of one life after the other, for as long as the node runs.
pub(super) async fn run(server: Arc<Server>, location: Location) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut archiver = Archiver::new(&server.shards.load().system, &location);
    loop {
        ticks.tick().await;
        let shards = server.shards.load_full();
        if archiver.life != life_of(&shards.system) {
            archiver = Archiver::new(&shards.system, &location);
            *server.backups.known.lock() = Default::default();
            *server.backups.unseen.lock() = None;
            server.backups.changed.notify_one();
        }
        if shards.system.barred().is_none() {
            archiver.round(&server, &shards).await;
        }
    }
}

/// Fails if the archive of any shard with a replica here is of another history.
pub(super) async fn check_history(repository: &Repository, shards: &Shards) -> Result<()> {
    let check = |replica: Arc<Replica>| async move {
        let span = repository.archive(replica.consensus.shard()).latest_span().await?;
        is_own(repository, &replica, span.unwrap_or(Span::after(0)), BARRIER_MAX).await.map(drop)
    };
    all(shards.replicas().into_iter().map(check).collect()).await.into_iter().collect()
}

/// Archives a log up to the index of a part that is about to be written. The first backup begins the archive so.
pub(super) async fn catch_up(repository: &Repository, replica: &Replica, index: u64) -> Result<()> {
    let archive = repository.archive(replica.consensus.shard());
    let found = archive.latest_span().await?;
    // An earlier backup may lead to the birth of a child.
    let first = birth_of(replica).unwrap_or(u64::MAX).min(index.saturating_sub(1));
    let mut span = found.unwrap_or(Span::after(first));
    if !is_own(repository, replica, span, BACKUP_BARRIER_MAX).await? {
        return Err(Error::OutOfReach("the shard has no quorum".into()));
    }
    while span.last < index {
        let entries = entries_after(replica, span.last, SEGMENT_BYTES).await?;
        span = match found {
            _ if !entries.is_empty() => archive.write_segment(span, entries).await?,
            None => Span::after(index),
            // A gap is the leader's to declare.
            Some(_) => break,
        };
    }
    if found.is_none() {
        archive.note(span).await?;
    } else if found != Some(span) {
        // The backup does not depend on the note. The archiver retries it and reports failures.
        let _ = repository.failing_fast().archive(replica.consensus.shard()).note(span).await;
    }
    Ok(())
}

/// Fails if an archive is of another history. False if this node cannot tell within a time.
async fn is_own(of: &Repository, replica: &Replica, span: Span, limit: Duration) -> Result<bool> {
    let is_applied = || span.last <= replica.consensus.applied();
    // What is archived was committed, so it is applied here after a barrier.
    if !is_applied() && !matches!(timeout(limit, replica.consensus.read_index()).await, Ok(Ok(_))) {
        return Ok(false);
    }
    let before_last = span.last.saturating_sub(1);
    let differs = |own: Vec<Committed>| own.first().is_some_and(|entry| span.contradicts(entry));
    match is_applied() && !differs(entries_after(replica, before_last, 1).await?) {
        true => Ok(true),
        false => Err(Error::OtherHistory(of.cluster().into())),
    }
}

pub(super) async fn entries_after(
    replica: &Replica,
    index: u64,
    bytes: usize,
) -> Result<Vec<Committed>> {
    let Replica { consensus, wal, .. } = replica;
    let log = wal.shard(Roster::log_of(consensus.shard(), consensus.node()), None);
    let entries = consensus.applied_after(log, index, bytes).await;
    entries.map_err(|why| Error::local("the log".as_ref(), why))
}

/// The log index at which a shard with data began, if this replica's log goes back to there.
fn birth_of(replica: &Replica) -> Option<u64> {
    replica.consensus.birth().filter(|_| replica.consensus.shard() != ShardId::SYSTEM)
}

fn life_of(system: &Replica) -> (ClusterId, NodeId) {
    (system.identity.cluster(), system.identity.node)
}

/// Does the work for some shards, a few at a time.
async fn all<T>(work: Vec<impl Future<Output = T>>) -> Vec<T> {
    stream::iter(work).buffer_unordered(SHARDS_MAX).collect().await
}

struct Archiver {
    life: (ClusterId, NodeId),
    repository: Repository,
    rounds: u64,
    /// By shard and member.
    tracks: BTreeMap<(ShardId, NodeId), Track>,
    watermarks: Publisher,
}

/// What is remembered of a replica from round to round.
#[derive(Default)]
struct Track {
    /// Its archive, which was found to be of its history.
    span: Option<Span>,
    /// What was applied at its last turn, and when that was.
    seen: (u64, u64),
    /// The archive has all that it had applied at this time.
    archived_ms: Option<u64>,
    /// Rounds in a row in which the archive has stood still before the beginning of its log.
    misses: u32,
    /// This replica has extended the archive beyond its note.
    owes_note: bool,
    error: Option<Error>,
}

/// A replica in one round.
struct Visit {
    replica: Arc<Replica>,
    track: Track,
    leads: bool,
    /// What has to be archived, and when it was applied. None if there is nothing to do, or not now.
    due: Option<(u64, u64)>,
    /// It has declared a gap.
    has_skipped: bool,
}

impl Archiver {
    fn new(system: &Replica, location: &Location) -> Self {
        system.hold.set(&system.consensus, 0, None);
        let repository = location.failing_fast().of(system.identity.cluster());
        Self {
            life: life_of(system),
            repository,
            rounds: 0,
            tracks: BTreeMap::new(),
            watermarks: Publisher::default(),
        }
    }

    async fn round(&mut self, server: &Server, shards: &Arc<Shards>) {
        let archived_ms = server.backups.known.lock().archived_ms;
        let mut visits = self.visits(shards, archived_ms);
        self.look(&mut visits).await;
        if !visits.iter().any(|visit| visit.track.is_foreign()) {
            let due = visits.iter_mut().filter(|visit| visit.due.is_some());
            all(due.map(|visit| visit.archive(&self.repository)).collect()).await;
            let archived = BTreeMap::from_iter(visits.iter().filter_map(Visit::archived));
            self.watermarks.advance(&self.repository, shards, &archived).await;
        }
        tell(server, &visits, self.watermarks.error.as_ref());
        self.tracks = visits.into_iter().map(|it| (key_of(&it.replica), it.track)).collect();
        self.rounds += 1;
    }

    /// All replicas, that of the system shard first. One that is new had applied nothing when all was last archived.
    fn visits(&mut self, shards: &Shards, archived_ms: Option<u64>) -> Vec<Visit> {
        let (now_ms, is_for_all) = (wall_clock_ms(), self.rounds.is_multiple_of(2));
        let seen = (0, archived_ms.unwrap_or(now_ms));
        let new = || Track { seen, archived_ms, ..Track::default() };
        let visit = |replica: Arc<Replica>| {
            let mut track = self.tracks.remove(&key_of(&replica)).unwrap_or_else(new);
            let (leads, now) = (replica.leads(), (replica.consensus.applied(), now_ms));
            let due = (leads || is_for_all).then(|| track.take_turn(now, leads)).flatten();
            Visit { replica, track, leads, due, has_skipped: false }
        };
        shards.replicas().into_iter().map(visit).collect()
    }

    /// Finds out how far the archives are that have something due. Where it cannot, nothing is.
    async fn look(&self, visits: &mut [Visit]) {
        let is_any_due = visits.iter().any(|visit| visit.due.is_some());
        let Some((system, others)) = visits.split_first_mut().filter(|_| is_any_due) else {
            return;
        };
        // Also while it is idle: only its archive shows that the folder is still there.
        let is_known = system.look(&self.repository).await;
        if system.track.span.is_some() {
            let due = others.iter_mut().filter(|visit| visit.due.is_some());
            all(due.map(|visit| visit.look(&self.repository)).collect()).await;
        } else if is_known {
            // There is no backup.
            others.iter_mut().for_each(|visit| visit.note(None));
        } else {
            others.iter_mut().for_each(|visit| visit.due = None);
        }
    }
}

fn key_of(replica: &Replica) -> (ShardId, NodeId) {
    (replica.consensus.shard(), replica.consensus.node())
}

/// Makes known how far the slowest shard is.
fn tell(server: &Server, visits: &[Visit], watermark_error: Option<&Error>) {
    let Some(system) = visits.first().map(|visit| &visit.track) else { return };
    let (tracks, mut known) = (|| visits.iter().map(|it| &it.track), server.backups.known.lock());
    let before = std::mem::replace(&mut known.archived, system.span);
    known.archived_ms = tracks().map(|track| track.archived_ms).min().flatten();
    let worst = tracks().filter(|it| it.error.is_some()).max_by_key(|it| it.is_foreign());
    known.archive_error = worst.and_then(|track| track.error.as_ref()).or(watermark_error).cloned();
    if before.is_some() != system.span.is_some() || visits.iter().any(|visit| visit.has_skipped) {
        // A backup may be due.
        server.backups.changed.notify_one();
    }
}

impl Track {
    /// What is due, given what is applied now.
    fn take_turn(&mut self, now: (u64, u64), leads: bool) -> Option<(u64, u64)> {
        let before = std::mem::replace(&mut self.seen, now);
        // One that has applied nothing waits for its snapshot.
        if self.span.map_or(0, |span| span.last) >= now.0 && self.error.is_none() {
            self.archived_ms = Some(now.1);
            return None;
        }
        Some(if leads { now } else { before })
    }

    fn is_foreign(&self) -> bool {
        matches!(self.error, Some(Error::OtherHistory(_)))
    }
}

impl Visit {
    /// The shard and its last archived index.
    fn archived(&self) -> Option<(ShardId, u64)> {
        Some((self.replica.consensus.shard(), self.track.span?.last))
    }

    /// Returns whether it has found out how far its archive is.
    async fn look(&mut self, repository: &Repository) -> bool {
        match self.own_span(repository).await {
            Ok(Some(span)) => {
                self.note(span);
                return true;
            }
            Ok(None) => {}
            Err(error) => self.track.error = Some(error),
        }
        self.due = None;
        false
    }

    /// How far its archive is, if it is to have one. None if it cannot be told now whether that is of its history.
    async fn own_span(&self, repository: &Repository) -> Result<Option<Option<Span>>> {
        let (replica, known) = (&*self.replica, self.track.span);
        let shard = replica.consensus.shard();
        // Without its beginning there is a gap, unless another replica has it.
        let unbegun = || shard.first_slot().map(|_| Span::after(birth_of(replica).unwrap_or(0)));
        let archive = repository.archive(shard);
        let found =
            if known.is_some() { archive.span().await } else { archive.latest_span().await };
        let found = found?.or_else(unbegun);
        // A slow node may have written down less than there is.
        let span = found.map(|found| known.filter(|it| it.last > found.last).unwrap_or(found));
        match span.filter(|_| span != known) {
            Some(new) => Ok(is_own(repository, replica, new, BARRIER_MAX).await?.then_some(span)),
            None => Ok(Some(span)),
        }
    }

    /// Writes the segments that are due, and then the note once.
    async fn archive(&mut self, repository: &Repository) {
        let before = self.track.span;
        self.write_due(repository).await;
        self.track.owes_note |= self.track.span != before;
        if let Some(span) = self.track.span.filter(|_| self.track.owes_note) {
            let noted = repository.archive(self.replica.consensus.shard()).note(span).await;
            self.track.owes_note = noted.is_err();
            self.track.error = self.track.error.take().or(noted.err());
        }
    }

    async fn write_due(&mut self, repository: &Repository) {
        let Some((due, due_ms)) = self.due else { return };
        while let Some(behind) = self.track.span.filter(|span| span.last < due) {
            match self.extend(repository, behind).await {
                Ok(Some(longer)) => self.note(Some(longer)),
                Ok(None) => return,
                Err(error) => return self.track.error = Some(error),
            }
        }
        self.track.archived_ms = Some(due_ms);
    }

    /// Archives one segment more, unless that is for another node to do.
    async fn extend(&mut self, repository: &Repository, span: Span) -> Result<Option<Span>> {
        let shard = self.replica.consensus.shard();
        let entries = entries_after(&self.replica, span.last, SEGMENT_BYTES).await?;
        if !entries.is_empty() {
            return repository.archive(shard).write_segment(span, entries).await.map(Some);
        }
        let status = self.replica.consensus.status();
        self.track.misses += u32::from(self.leads);
        let may_be_filled = status.members.len() > 1 && self.track.misses <= MISSES_MAX;
        if !self.leads || may_be_filled || status.purged <= span.last {
            return Ok(None);
        }
        let (first, last) = (shard.first_slot(), status.purged);
        // What is older than the first backup is no loss.
        if span.last > 0 {
            tracing::warn!(
                first,
                "log entries up to {last} were dropped before they could be archived"
            );
        }
        self.has_skipped = true;
        repository.archive(shard).write_gap(last).await.map(Some)
    }

    fn note(&mut self, span: Option<Span>) {
        if std::mem::replace(&mut self.track.span, span) != span {
            self.track.misses = 0;
        }
        self.track.error = None;
        // The last archived entry stays, too, for `is_own`.
        let archived = span.map(|span| span.last);
        let after = archived.unwrap_or(self.track.seen.0).saturating_sub(1);
        self.replica.hold.set(&self.replica.consensus, after, archived);
    }
}
