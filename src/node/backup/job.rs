//! One backup at this node: take it, restore it to see that it does, prune the old ones.
//!
//! Invariants
//! * A node runs one job at a time, and leaves nothing of it on its disk.
//! * A job gives way when the node's own disk runs out.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft::{NodeId, Room};

use crate::admin::{Code, Refusal};
use crate::backup::{BackupId, Checkpoint, Error, Job, Meter, Phase, Repository, Task};
use crate::clock::wall_clock_ms;
use crate::config::Disk;
use crate::config::value::Bytes;
use crate::server::{Replica, Server};

/// Begins a job, which goes on by itself.
pub(in crate::node) fn begin(server: &Arc<Server>, task: Task) -> Result<Job, Refusal> {
    let (repository, replica) = (super::repository(server)?, server.replica.load_full());
    let (node, live) = (replica.identity.node, server.config.clone());
    let mut current = server.backups.job.lock();
    if current.as_ref().is_some_and(|(job, _)| job.is_running()) {
        return Err(busy(node));
    }
    let (begun_ms, phase) = (wall_clock_ms(), Phase::Writing);
    let job = Job { node, begun_ms, phase, bytes_done: 0, bytes_total: 0, outcome: None };
    let meter = Arc::new(Meter::new(move || live.now().backup.bytes_per_s.0));
    *current = Some((job.clone(), Arc::clone(&meter)));
    tokio::spawn(Work { server: Arc::clone(server), replica, repository, meter }.run(task));
    Ok(job)
}

pub(super) fn busy(node: NodeId) -> Refusal {
    Refusal::new(Code::Conflict, format!("node {node} is working on a backup"))
        .help("ask again when that is done")
}

/// Removes what a job has on the disks, also one that was cut short with its process.
pub(super) fn remove_scratch(server: &Server, replica: &Replica) {
    for dir in [replica.backup_dir(), verify_dir(server, replica)] {
        // What stays makes the next job fail, which says why.
        let _ = std::fs::remove_dir_all(dir);
    }
}

fn verify_dir(server: &Server, replica: &Replica) -> PathBuf {
    let name = format!("talus-{}-{}", replica.identity.cluster(), replica.identity.node);
    match server.config.now().backup.verify_dir.as_str() {
        "" => replica.backup_dir(),
        dir => Path::new(dir).join(name),
    }
}

struct Work {
    server: Arc<Server>,
    replica: Arc<Replica>,
    repository: Repository,
    meter: Arc<Meter>,
}

impl Work {
    async fn run(self, task: Task) {
        let outcome = tokio::select! {
            outcome = self.carry_out(task) => outcome,
            () = self.out_of_room() => Err("a backup was given up: the disk is full".into()),
        };
        self.clean_up().await;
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
                let id =
                    self.create().await.map_err(|why| format!("no backup was taken: {why}"))?;
                let (written, index) = (self.meter.progress().0, id.index);
                (id, format!("backup {id} of log index {index}, with {written} new bytes,"))
            }
            Task::Verify(id) => (id, format!("backup {id}")),
        };
        self.clean_up().await;
        self.enter(Phase::Verifying, None);
        self.verify(id).await.map_err(|why| format!("{taken} is not verified: {why}"))?;
        let pruned = self.repository.prune(self.server.config.config().backup.keep as usize).await;
        pruned.map_err(|why| format!("{taken} is verified, but old ones stay: {why}"))?;
        Ok(format!("{taken} is verified"))
    }

    async fn create(&self) -> Result<BackupId, Box<dyn std::error::Error + Send + Sync>> {
        // It holds every write that was acknowledged before it was asked for.
        self.replica.consensus.read_index().await?;
        let (store, node) = (self.replica.current.load_full(), self.replica.identity.node);
        let checkpoint = Checkpoint::take(store, node, &self.replica.backup_dir()).await?;
        super::archiver::catch_up(&self.repository, &self.replica, checkpoint.index()).await?;
        Ok(self.repository.create(checkpoint, &self.meter).await?)
    }

    async fn verify(&self, id: BackupId) -> Result<(), Error> {
        let dir = verify_dir(&self.server, &self.replica);
        let fetched = self.repository.fetch(id, &dir, self.spare_bytes(&dir), &self.meter).await;
        self.repository.note_check(id, &fetched).await?;
        fetched.map(drop)
    }

    /// What has to stay free so that the node does not take its disk for full.
    fn spare_bytes(&self, dir: &Path) -> u64 {
        let disk = dir.parent().and_then(Disk::of).map_or(0, |disk| disk.bytes);
        let free_min = self.server.config.now().storage.disk_free_min.of(Bytes(disk)).0;
        free_min + self.replica.current.load().stats().compaction_bytes()
    }

    async fn out_of_room(&self) {
        while self.replica.consensus.room() != Room::Exhausted {
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    }

    async fn clean_up(&self) {
        let (server, replica) = (Arc::clone(&self.server), Arc::clone(&self.replica));
        // It fails only while the node stops.
        let _ = tokio::task::spawn_blocking(move || remove_scratch(&server, &replica)).await;
    }

    fn enter(&self, phase: Phase, outcome: Option<String>) {
        if let Some((job, _)) = self.server.backups.job.lock().as_mut() {
            (job.phase, job.outcome) = (phase, outcome);
        }
    }
}
