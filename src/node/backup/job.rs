//! One backup, at the node that sees to it: take it, restore it to see that it does, prune the old ones.
//!
//! This node copies the system shard. That tells whether there are others, and each of those where the next begins: so every
//! slot is met once, whatever splits meanwhile.
//!
//! Invariants
//! * A node runs one job at a time.
//! * Each part is taken behind a barrier of its own shard, which begins after the job has.
//! * The parts hold each cross-shard transaction whole or not at all (`paused`).

use std::ops::Range;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use raft::NodeId;
use storage::SLOTS;

use super::parts::{Worker, delegate};
use super::{held, paused};
use crate::api::orders::Order;
use talus_admin::{Code, Refusal};
use talus_backup::{BackupId, Draft, Error, Job, Part, Phase, Result, Task};
use talus_base::clock::wall_clock_ms;
use talus_server::Server;

/// So many parts are asked for at a time. Each node works on one.
pub(super) const PARTS_MAX: usize = 16;

/// Begins a job, which goes on by itself.
pub(crate) fn begin(server: &Arc<Server>, task: Task) -> Result<Job, Refusal> {
    let own = Worker::new(server)?;
    let (node, mut current) = (own.system.identity.node, server.backups.job.lock());
    if current.as_ref().is_some_and(|(job, _)| job.is_running()) {
        return Err(busy(node));
    }
    let (begun_ms, phase) = (wall_clock_ms(), Phase::Writing);
    let job = Job { node, begun_ms, phase, bytes_done: 0, bytes_total: 0, outcome: None };
    *current = Some((job.clone(), Arc::clone(&own.meter)));
    tokio::spawn(Work { server: Arc::clone(server), own }.run(task));
    Ok(job)
}

pub(super) fn busy(node: NodeId) -> Refusal {
    Refusal::new(Code::Conflict, format!("node {node} is working on a backup"))
        .help("retry when that backup has finished")
}

/// The remark on members that do not find a finished backup at their own location.
fn unshared_text(nodes: &[NodeId]) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    let nodes = Vec::from_iter(nodes.iter().map(|id| format!("node {id}"))).join(", ");
    format!(
        "; the location is not shared with {nodes}: give all nodes the same bucket or shared \
         directory as backup.location"
    )
}

/// The slots of the data shards in the routing table. Each may have split since.
pub(super) fn known_ranges(server: &Server) -> Vec<Range<u16>> {
    let shards = server.shards.load_full();
    shards.learn(0);
    let bounds = Vec::from_iter(shards.routes().iter().map(|it| it.first()).chain([SLOTS]));
    bounds.windows(2).map(|it| it[0]..it[1]).collect()
}

struct Work {
    server: Arc<Server>,
    /// For the part of the system shard. Its meter counts the others, too.
    own: Worker,
}

impl Work {
    async fn run(self, task: Task) {
        let outcome = self.carry_out(task).await;
        match &outcome {
            Ok(done) => tracing::info!("{done}"),
            Err(why) => tracing::warn!("{why}"),
        }
        let phase = if outcome.is_ok() { Phase::Done } else { Phase::Failed };
        self.enter(phase, Some(outcome.unwrap_or_else(|why| why)));
        self.server.backups.changed.notify_one();
    }

    async fn carry_out(&self, task: Task) -> Result<String, String> {
        let (id, taken) = match task {
            Task::Create => {
                self.create().await.map_err(|why| format!("no backup was taken: {why}"))?
            }
            Task::Verify(id) => (id, format!("backup {id}")),
        };
        self.enter(Phase::Verifying, None);
        let (repository, verified) = (&self.own.repository, self.verify(id).await);
        let verified = repository.note_check(id, &verified).await.and(verified);
        let unshared = unshared_text(&super::announce(&self.server, id).await);
        verified.map_err(|why| format!("{taken} is not verified: {why}{unshared}"))?;
        let pruned = repository.prune(self.server.config.config().backup.keep as usize).await;
        pruned
            .map_err(|why| format!("{taken} is verified, but pruning old backups failed: {why}"))?;
        Ok(format!("{taken} is verified{unshared}"))
    }

    /// The backup, and how it is told.
    async fn create(&self) -> Result<(BackupId, String)> {
        let Worker { system, repository, meter, .. } = &self.own;
        let begin = async {
            super::archiver::check_history(repository, &self.server.shards.load_full()).await?;
            let checkpoint = self.own.checkpoint(system).await?;
            // The backup's time serves as a watermark, but is later than the barrier of the checkpoint.
            let latest = system.consensus.read_index().await;
            let latest = latest.map_err(|why| Error::OutOfReach(why.to_string()))?;
            if latest > checkpoint.index() {
                super::archiver::catch_up(repository, system, latest).await?;
            }
            let draft = repository.draft(&checkpoint).await?;
            Ok((draft, repository.write_part(draft, checkpoint, meter).await))
        };
        let (draft, first) = self.own.in_turn(begin).await?;
        let parts = async { self.write_shards(draft, first?).await }.await;
        let what = match &parts {
            Ok(parts) if parts.len() > 1 => format!("{} shards", parts.len() - 1),
            _ => format!("log index {}", draft.id.index),
        };
        let id = repository.finish(draft, parts).await?;
        Ok((id, format!("backup {id} of {what}, with {} new bytes,", meter.progress().0)))
    }

    /// All parts, given that of the system shard.
    async fn write_shards(&self, draft: Draft, system: Part) -> Result<Vec<Part>> {
        if system.slots.end == SLOTS {
            return Ok(vec![system]);
        }
        let (shards, mut parts) = (self.server.shards.load_full(), Vec::new());
        let mut needs_pause = shards.copies_need_pause();
        if !needs_pause {
            let ranges = stream::iter(known_ranges(&self.server));
            let walks = ranges.map(|slots| self.walk(draft, slots.start, slots.end));
            parts = walks.buffer_unordered(PARTS_MAX).try_concat().await?;
            // The feature level may have risen meanwhile.
            held::barrier(&shards.system).await?;
            needs_pause = shards.copies_need_pause();
        }
        if needs_pause {
            parts = paused::write_parts(&self.server, draft, parts, &self.own.meter).await?;
        }
        parts.sort_by_key(|part| part.slots.start);
        parts.insert(0, system);
        Ok(parts)
    }

    /// The parts of a shard, and of those that have split off it before `end`.
    async fn walk(&self, draft: Draft, mut first: u16, end: u16) -> Result<Vec<Part>> {
        let mut parts = Vec::new();
        while first < end {
            let order = || Order::WritePart { draft, first };
            let part: Part = delegate(&self.server, first, &[], order).await?;
            self.own.meter.count(part.bytes_written_by(draft.id));
            first = part.slots.end;
            parts.push(part);
        }
        Ok(parts)
    }

    async fn verify(&self, backup: BackupId) -> Result<()> {
        let parts = self.own.repository.parts(backup).await?;
        self.own.meter.begin(Part::bytes(&parts));
        self.own.verify(backup, &parts[0]).await?;
        let others = stream::iter(1..parts.len()).map(|at| self.verify_shard(backup, &parts[at]));
        others.buffer_unordered(PARTS_MAX).try_collect().await
    }

    async fn verify_shard(&self, backup: BackupId, part: &Part) -> Result<()> {
        let first = part.slots.start;
        let verified =
            delegate(&self.server, first, &[], || Order::VerifyPart { backup, first }).await;
        verified.map(|()| self.own.meter.count(Part::bytes(std::slice::from_ref(part))))
    }

    fn enter(&self, phase: Phase, outcome: Option<String>) {
        if let Some((job, _)) = self.server.backups.job.lock().as_mut() {
            (job.phase, job.outcome) = (phase, outcome);
        }
    }
}
