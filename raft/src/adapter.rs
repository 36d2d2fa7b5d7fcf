//! The state machine as openraft wants it: a queue to a thread that applies, see [`crate::worker`].
//!
//! `apply` returns as soon as the thread has accepted the entries, so a slow state machine never
//! holds consensus up. Everything openraft asks about the state goes through the same queue, hence
//! comes after what was handed over before.

use std::io;
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::beside::blocking;
use crate::log::ShardLogReader;
use crate::machine::{Checkpointer, Committed, StateMachine};
use crate::mutant::Mutant;
use crate::observe::LocalReads;
use crate::record::Applied;
use crate::snapshot::{Snapshot, SnapshotDir, Snapshots};
use crate::stage::{OnStage, Stage};
use crate::tasks::Tasks;
use crate::types::{Entry, LogId, Payload, SnapshotMeta, StoredMembership, Types};
use crate::worker::{Chunk, Job, Worker, stopped};
use crate::{Options, convert};

/// Entries that [`Mutant::ApplyTwiceAfterRestart`] applies twice.
const APPLIED_TWICE: u64 = 5;

/// openraft's side of the queue.
pub struct Adapter<S: StateMachine> {
    worker: Worker<S>,
    /// Has the entries of which openraft hands over [outlines](crate::log::Outlines).
    log: ShardLogReader,
    /// Whether this node votes alone: then nobody waits for its consensus.
    alone: Arc<LocalReads>,
    membership: StoredMembership,
    snapshots: Arc<Snapshots>,
    /// Stands in until there is a snapshot.
    pub promised: Option<SnapshotDir>,
    entries_max: usize,
    bytes_max: usize,
    in_place_bytes_max: usize,
    on_stage: OnStage,
    tasks: Tasks,
}

impl<S: StateMachine> Adapter<S> {
    pub(crate) fn new(
        worker: Worker<S>,
        log: ShardLogReader,
        alone: Arc<LocalReads>,
        snapshots: Arc<Snapshots>,
        options: &Options,
        on_stage: OnStage,
        tasks: Tasks,
    ) -> Self {
        let (entries_max, bytes_max) = (options.apply_entries_max, options.apply_bytes_max);
        let membership = StoredMembership::default();
        let promised = None;
        Self {
            worker,
            log,
            alone,
            membership,
            snapshots,
            promised,
            entries_max,
            bytes_max,
            in_place_bytes_max: options.in_place_bytes_max,
            on_stage,
            tasks,
        }
    }

    async fn ask<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<io::Result<T>>) -> Job<S>,
    ) -> io::Result<T> {
        let (reply, answer) = oneshot::channel();
        self.worker.submit(job(reply)).await?;
        answer.await.map_err(|_| stopped())?
    }

    /// Works on the files of a snapshot once there is room for it.
    async fn with_room<T: Send + 'static>(
        &self,
        dir: SnapshotDir,
        work: fn(&Snapshots, SnapshotDir) -> io::Result<T>,
    ) -> io::Result<T> {
        let attempt = || {
            let (snapshots, dir) = (Arc::clone(&self.snapshots), dir.clone());
            blocking(move || work(&snapshots, dir))
        };
        self.snapshots.with_room(attempt).await
    }

    async fn hand_over(&mut self, batch: &mut Batch<S>) -> io::Result<()> {
        let Batch { entries, responders, ids, bytes } = std::mem::take(batch);
        if entries.is_empty() {
            return Ok(());
        }
        let membership = self.membership.clone();
        let chunk = Chunk { entries, responders, ids, membership, since: Instant::now() };
        let rest = match self.alone.get() && bytes <= self.in_place_bytes_max {
            true => self.worker.apply_in_place(chunk)?,
            false => Some(chunk),
        };
        match rest {
            Some(chunk) => self.worker.submit(Job::Apply(chunk)).await,
            None => Ok(()),
        }
    }
}

/// Entries on their way into a chunk.
struct Batch<S: StateMachine> {
    entries: Vec<Committed>,
    responders: Vec<Option<openraft::storage::ApplyResponder<Types<S>>>>,
    ids: Vec<LogId>,
    bytes: usize,
}

impl<S: StateMachine> Default for Batch<S> {
    fn default() -> Self {
        Self { entries: Vec::new(), responders: Vec::new(), ids: Vec::new(), bytes: 0 }
    }
}

impl<S: StateMachine> Batch<S> {
    fn push(&mut self, (entry, responder): EntryResponder<Types<S>>) {
        self.bytes += convert::entry_size(&entry);
        self.ids.push(entry.log_id);
        self.entries.push(committed(entry));
        self.responders.push(responder);
    }
}

pub(crate) fn committed(entry: Entry) -> Committed {
    let command = match entry.payload {
        Payload::Normal(command) => Some(command.bytes),
        Payload::Blank | Payload::Membership(_) => None,
    };
    Committed { index: entry.log_id.index, term: entry.log_id.leader_id.term, command }
}

impl<S: StateMachine> RaftStateMachine<Types<S>> for Adapter<S> {
    type SnapshotData = SnapshotDir;
    type SnapshotBuilder = Builder<S>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let Some(record) = self.ask(Job::Applied).await? else {
            return Ok((None, StoredMembership::default()));
        };
        let mut applied = Applied::decode(&record)?;
        if Mutant::ApplyTwiceAfterRestart.is_on() {
            applied.last.index = applied.last.index.saturating_sub(APPLIED_TWICE);
        }
        self.membership = applied.membership.clone();
        Ok((Some(applied.last), applied.membership))
    }

    async fn apply<I>(&mut self, mut outlines: I) -> io::Result<()>
    where
        I: Stream<Item = io::Result<EntryResponder<Types<S>>>> + Unpin + Send,
    {
        let (mut batch, mut read) = (Batch::default(), Vec::new().into_iter());
        while let Some(outline) = outlines.next().await {
            let (Entry { log_id, .. }, responder) = outline?;
            if read.len() == 0 {
                let end = log_id.index + 1 + outlines.size_hint().0 as u64;
                read = self.log.read_first(log_id.index, end).await?.into_iter();
            }
            let replaced = || io::Error::other(format!("the committed entry {log_id} is replaced"));
            let entry = read.next().filter(|it| it.log_id == log_id).ok_or_else(replaced)?;
            if let Payload::Membership(membership) = &entry.payload {
                // A chunk has one membership, so that any beginning of it has a record.
                self.hand_over(&mut batch).await?;
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
            }
            if let Some(took) = convert::since_proposal(&entry) {
                (self.on_stage)(Stage::Replicate, took);
            }
            batch.push((entry, responder));
            if batch.entries.len() >= self.entries_max || batch.bytes >= self.bytes_max {
                self.hand_over(&mut batch).await?;
            }
        }
        self.hand_over(&mut batch).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder<S>> {
        Some(Builder { is_needed: force, ..self.get_snapshot_builder().await })
    }

    async fn get_snapshot_builder(&mut self) -> Builder<S> {
        let checkpointer = self.ask(Job::Checkpointer).await;
        let snapshots = Arc::clone(&self.snapshots);
        let applied_in = S::applied_in;
        Builder {
            checkpointer: Mutex::new(Some(checkpointer)),
            is_needed: true,
            snapshots,
            applied_in,
            on_stage: Arc::clone(&self.on_stage),
            tasks: self.tasks.clone(),
            machine: PhantomData,
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, dir: SnapshotDir) -> io::Result<()> {
        let dir = self.with_room(dir, Snapshots::adopt).await?;
        let copy = self.with_room(dir, |snapshots, dir| snapshots.copy(&dir)).await?;
        let install = || self.ask(|reply| Job::Install(copy.clone(), reply));
        let record = self.snapshots.with_room(install).await?;
        let snapshots = Arc::clone(&self.snapshots);
        blocking(move || snapshots.installed()).await?;
        let applied = record.as_ref().map(Applied::decode).transpose()?;
        if applied.as_ref().map(|applied| applied.last) != meta.last_log_id {
            let found = applied.map(|applied| applied.last);
            let wanted = meta.last_log_id;
            let text = format!("installed a snapshot of {found:?} instead of {wanted:?}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.membership = meta.last_membership.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let current = self.snapshots.current().or_else(|| self.promised.clone());
        Ok(current.map(|dir| Snapshot { meta: dir.meta().clone(), snapshot: dir }))
    }
}

/// Builds one snapshot while entries are applied.
pub struct Builder<S> {
    checkpointer: Mutex<Option<io::Result<Checkpointer>>>,
    /// Whether consensus cannot go on without it.
    is_needed: bool,
    snapshots: Arc<Snapshots>,
    applied_in: fn(&Path) -> io::Result<Option<Bytes>>,
    on_stage: OnStage,
    tasks: Tasks,
    machine: PhantomData<fn() -> S>,
}

impl<S: StateMachine> RaftSnapshotBuilder<Types<S>> for Builder<S> {
    type SnapshotData = SnapshotDir;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let checkpointer = self.checkpointer.get_mut().take().unwrap_or_else(|| Err(stopped()))?;
        let (snapshots, applied_in) = (Arc::clone(&self.snapshots), self.applied_in);
        let (begun, _task) = (Instant::now(), self.tasks.begin("taking a snapshot"));
        let dir = match blocking(move || snapshots.build(checkpointer, applied_in)).await {
            // An error would stop openraft. A snapshot that is no newer than the last one it ignores: no log is
            // purged, and whoever wants one asks again.
            Err(error) if crate::error::is_out_of_space(&error) && !self.is_needed => {
                tracing::warn!(
                    "not enough disk space for a snapshot; the Raft log is retained until space is freed"
                );
                SnapshotDir::none()
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && !self.is_needed => {
                SnapshotDir::none()
            }
            built => built.inspect(|_| (self.on_stage)(Stage::SnapshotTaken, begun.elapsed()))?,
        };
        Ok(Snapshot { meta: dir.meta().clone(), snapshot: dir })
    }
}
