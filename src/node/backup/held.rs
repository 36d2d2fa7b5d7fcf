//! The checkpoints that a node holds between the pause of a backup and their upload.
//!
//! They are directories below `checkpoints/ATTEMPT`. A watchdog deletes them if the job ends or its node fails, or if the
//! disk fills up. A lost checkpoint fails its upload, and the job then makes another attempt.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proto::Message as _;
use proto::log::v1::{Entry, Item};
use raft::{Committed, NodeId, Room, ShardId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::archiver::{catch_up, entries_after};
use super::parts::{Worker, replica_at, to_the_end};
use crate::api::orders::{self, Order};
use talus_admin::Refusal;
use talus_backup::{Checkpoint, Draft, Error, Job, Part, Phase, Result};
use talus_base::clock::now;
use talus_replication::transaction::{Message, Verb, rows};
use talus_server::{Replica, Server};

const WATCHDOG_PERIOD: Duration = Duration::from_secs(2);
/// How long the node that runs the job may be unreachable.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// One attempt of a job to copy all data shards.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Attempt {
    pub id: u64,
    /// The node and the start time of the job.
    pub job: (NodeId, u64),
}

/// A shard's position before the pause, which advances the log time even of an idle shard.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Flushed {
    index: u64,
    time_ms: u64,
}

/// A checkpoint that awaits its upload.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Held {
    pub node: NodeId,
    pub slots: Range<u16>,
    attempt: Attempt,
    /// Random, because an order can be repeated while it still runs.
    name: u64,
    pause: Option<u64>,
    /// The log time before the pause, if nothing has been written since.
    idle_since_ms: Option<u64>,
}

/// The work that a job orders from other nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Step {
    /// Writes a shard's memory to disk, which shortens the pause. Returns [`Flushed`].
    Flush { first: u16 },
    /// Returns a [`Held`], or null if the pause has ended.
    Take { attempt: Attempt, first: u16, pause: Option<u64>, flushed: Option<Flushed> },
    /// Returns a [`Part`], which shares files with that of an `earlier` attempt.
    Upload { draft: Draft, held: Held, earlier: Option<Part> },
    /// Deletes the remaining checkpoints.
    Discard { attempt: Attempt },
}

impl Step {
    pub fn order(self) -> Order {
        Order::Checkpoint(Box::new(self))
    }

    pub async fn carry_out(self, server: &Arc<Server>) -> Result<Value, Refusal> {
        // A node without a location declines before it is chosen for a checkpoint.
        let (worker, server) = (Worker::new(server)?, Arc::clone(server));
        Ok(match self {
            Self::Flush { first } => {
                let replica = replica_at(&server, first)?;
                json!(flush(&replica).await)
            }
            Self::Take { attempt, first, pause, flushed } => {
                let replica = replica_at(&server, first)?;
                json!(to_the_end(take(server, replica, attempt, pause, flushed)).await?)
            }
            Self::Upload { draft, held, earlier } => {
                let work = async move {
                    worker.in_turn(upload(&server, &worker, draft, held, earlier)).await
                };
                json!(to_the_end(work).await?)
            }
            Self::Discard { attempt } => {
                remove(attempt.dir(&worker.system)).await;
                Value::Null
            }
        })
    }
}

impl Attempt {
    fn dir(self, replica: &Replica) -> PathBuf {
        replica.checkpoints_dir().join(format!("{:016x}", self.id))
    }
}

impl Held {
    fn dir(&self, replica: &Replica) -> PathBuf {
        self.attempt.dir(replica).join(format!("{}-{:016x}", self.slots.start, self.name))
    }
}

async fn flush(replica: &Replica) -> Result<Flushed> {
    barrier(replica).await?;
    let store = replica.current.load_full();
    on_disk(replica, move || store.flush().map_err(io::Error::other)).await?;
    let index = replica.consensus.applied();
    Ok(Flushed { index, time_ms: replica.current.load().log_time() })
}

async fn take(
    server: Arc<Server>,
    replica: Arc<Replica>,
    attempt: Attempt,
    pause: Option<u64>,
    flushed: Option<Flushed>,
) -> Result<Option<Held>> {
    barrier(&replica).await?;
    let (root, dir) = (replica.checkpoints_dir(), attempt.dir(&replica));
    let create = move || match std::fs::create_dir_all(root).and(std::fs::create_dir(dir)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        created => created.map(|()| true),
    };
    if on_disk(&replica, create).await? {
        tokio::spawn(watch(server, attempt, attempt.dir(&replica)));
    }
    let (store, node) = (replica.current.load_full(), replica.identity.node);
    let held = Held {
        node,
        slots: store.slots(),
        attempt,
        name: rand::random(),
        pause,
        idle_since_ms: None,
    };
    let dir = held.dir(&replica);
    // These checks only save a useless upload, which repeats them on the checkpoint itself.
    let checkpoint = move || {
        store.checkpoint(&dir).map_err(io::Error::other)?;
        if store.slots() != held.slots {
            return Err(io::Error::other("the shard split during its checkpoint"));
        }
        let gate = rows::gate(&store.view(0, 0)).map_err(io::Error::other)?;
        Ok(pause.is_none_or(|id| gate.has_pause(id)).then_some(held))
    };
    let held = on_disk(&replica, checkpoint).await?;
    let idle_since_ms = idle_since(&replica, flushed).await;
    Ok(held.map(|held| Held { idle_since_ms, ..held }))
}

/// The log time of the flush, if the log proves that only pauses have followed it.
async fn idle_since(replica: &Replica, flushed: Option<Flushed>) -> Option<u64> {
    const BYTES_MAX: usize = 64 << 10;
    let Flushed { index, time_ms } = flushed?;
    let last = replica.consensus.read_index().await.ok()?;
    let entries = entries_after(replica, index, BYTES_MAX).await.ok()?;
    (entries.last()?.index >= last && entries.iter().all(only_pauses)).then_some(time_ms)
}

fn only_pauses(committed: &Committed) -> bool {
    let is_pause = |item: &Item| {
        let verb = Message::of(item).and_then(|message| message.ok()?.verb);
        matches!(verb, Some(Verb::Pause(_) | Verb::Resume(_)))
    };
    Entry::decode(committed.command.clone().unwrap_or_default())
        .is_ok_and(|entry| entry.batches.iter().flat_map(|batch| &batch.items).all(is_pause))
}

async fn upload(
    server: &Server,
    worker: &Worker,
    draft: Draft,
    held: Held,
    earlier: Option<Part>,
) -> Result<Part> {
    let (Worker { system, repository, meter, .. }, first) = (worker, held.slots.start);
    let checkpoint = Checkpoint::adopt(&held.dir(system), held.node, system.backup_dir()).await?;
    // No backup may be ahead of the archive.
    if let Ok(replica) = replica_at(server, first) {
        catch_up(repository, &replica, checkpoint.index()).await?;
    } else {
        let archived = repository.archive(ShardId::from_slot(first)).latest_span().await?;
        if archived.is_none_or(|span| span.last < checkpoint.index()) {
            return Err(Error::OutOfReach("the replica moved before its log was archived".into()));
        }
    }
    let mut part =
        repository.write_paused_part(draft, checkpoint, held.pause, earlier, meter).await?;
    part.backdate(held.idle_since_ms.unwrap_or(u64::MAX));
    match part.slots == held.slots {
        true => Ok(part),
        false => Err(Error::OutOfReach("the shard split during its checkpoint".into())),
    }
}

/// Runs until the checkpoints of an attempt are gone.
async fn watch(server: Arc<Server>, attempt: Attempt, dir: PathBuf) {
    let ((node, begun_ms), mut answered) = (attempt.job, now());
    while dir.exists() {
        let is_needed = match orders::give::<Option<Job>>(&server, node, Order::BackupJob).await {
            Ok(job) => {
                answered = now();
                job.is_some_and(|job| job.begun_ms == begun_ms && job.phase == Phase::Writing)
            }
            Err(_) => answered.elapsed() < SILENCE_MAX,
        };
        let is_full = server.replica.load().consensus.room() == Room::Exhausted;
        if is_full || !is_needed {
            remove(dir.clone()).await;
        }
        tokio::time::sleep(WATCHDOG_PERIOD).await;
    }
}

async fn remove(dir: PathBuf) {
    // The watchdog retries.
    let _ = spawn_blocking(move || std::fs::remove_dir_all(dir)).await;
}

pub(super) async fn barrier(replica: &Replica) -> Result<()> {
    replica.consensus.read_index().await.map(drop).map_err(|why| Error::OutOfReach(why.to_string()))
}

async fn on_disk<T: Send + 'static>(
    replica: &Replica,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into()));
    done.map_err(|why| Error::local(&replica.checkpoints_dir(), why))
}
