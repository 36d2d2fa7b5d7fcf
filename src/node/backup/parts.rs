//! The work on one part of a backup, and which node does it.
//!
//! The map is not asked: nodes are tried in an order that depends on the shard alone, and one without a replica declines.
//! So a part is written by the same node as last time, whose files it shares, and by another one if that fails or has
//! lost its replica.
//!
//! Invariants
//! * A node works on one part at a time, and leaves nothing of it on its disk, even if nobody waits for it any more.
//! * That work gives way when the node's own disk runs out.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft::{NodeId, Room, ShardId};
use serde::de::DeserializeOwned;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::api::orders::{self, Order};
use talus_admin::{Code, Refusal};
use talus_backup::{BackupId, Checkpoint, Draft, Error, Meter, Part, Repository, Result};
use talus_base::clock::now;
use talus_base::config::Disk;
use talus_base::config::value::Bytes;
use talus_server::{Replica, Server};

/// How long a node that answers its probes may take over a part.
pub(crate) const PART_MAX: Duration = Duration::from_secs(24 * 3600);
/// How long a node may be silent, or a shard have nobody to copy it. No election and no birth takes so long.
const PATIENCE: Duration = Duration::from_secs(10);
/// Between two looks at what is waited for.
const PAUSE: Duration = Duration::from_millis(250);

/// What a node that was asked for a part answers, unless it declines.
type Outcome<T> = Result<Result<T>, Refusal>;

/// Has some node carry out an order about the shard that begins at a slot. Nodes that have `failed` are tried last.
pub(super) async fn delegate<T: DeserializeOwned>(
    server: &Arc<Server>,
    first: u16,
    failed: &[NodeId],
    order: impl Fn() -> Order,
) -> Result<T> {
    let (mut failure, mut deadline) = ("none of its replicas is reachable".to_owned(), None);
    while deadline.is_none_or(|deadline| now() < deadline) {
        let mut nodes = candidates(&server.replica.load_full(), first);
        nodes.sort_by_key(|node| failed.iter().rposition(|it| it == node));
        for node in nodes {
            match ask(server, node, order()).await {
                Ok(outcome @ (Ok(_) | Err(Error::Damaged { .. }))) => return outcome,
                Ok(Err(why)) => failure = format!("node {node}: {why}"),
                Err(refusal) if refusal.code == Code::NotFound => {}
                Err(refusal) => failure = refusal.message,
            }
        }
        deadline.get_or_insert(now() + PATIENCE);
        sleep(PAUSE).await;
    }
    Err(Error::OutOfReach(format!("the shard from slot {first}: {failure}")))
}

/// The nodes that are there: first those that clients need least, else each for as many shards.
fn candidates(system: &Replica, first: u16) -> Vec<NodeId> {
    let mut members = Vec::from_iter(system.consensus.status().members);
    members.retain(|(id, _)| system.consensus.is_present(*id));
    members
        .sort_by_key(|(id, it)| (!it.replica, xxh3_64_with_seed(&id.to_be_bytes(), first.into())));
    members.into_iter().map(|(id, _)| id).collect()
}

pub(super) async fn ask<T: DeserializeOwned>(
    server: &Arc<Server>,
    node: NodeId,
    order: Order,
) -> Outcome<T> {
    let consensus = &server.replica.load_full().consensus;
    let is_gone = async {
        let is_heard = || consensus.silence_of(node).is_some_and(|it| it < PATIENCE);
        while consensus.is_present(node) || is_heard() {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        outcome = orders::give(server, node, order) => outcome,
        () = is_gone => Err(raft::MembershipError::Silent(node).into()),
    }
}

/// This node's replica of the shard that begins at a slot. Without one, it declines the order.
pub(super) fn replica_at(server: &Server, first: u16) -> Result<Arc<Replica>, Refusal> {
    let route = server.shards.load().route_of(first);
    let replica = route.serving().filter(|_| route.shard == ShardId::from_slot(first));
    replica.ok_or_else(|| Refusal::new(Code::NotFound, "this node has no replica of the shard"))
}

/// Writes the part of the shard that begins at a slot, if this node has a replica of it.
pub(crate) async fn write(server: &Arc<Server>, draft: Draft, first: u16) -> Outcome<Part> {
    let replica = replica_at(server, first)?;
    let worker = Worker::new(server)?;
    to_the_end(async move {
        let written = async {
            let checkpoint = worker.checkpoint(&replica).await?;
            drop(replica);
            worker.repository.write_part(draft, checkpoint, &worker.meter).await
        };
        worker.in_turn(written).await
    })
    .await
}

/// Restores that part.
pub(crate) async fn verify(server: &Arc<Server>, id: BackupId, first: u16) -> Outcome<()> {
    let worker = Worker::new(server)?;
    to_the_end(async move {
        let parts = worker.repository.parts(id).await?;
        let part = parts.iter().find(|part| part.slots.contains(&first));
        worker.verify(id, part.ok_or_else(|| Error::OutOfReach("no such slot".into()))?).await
    })
    .await
}

/// Runs work that cleans up after itself, and so must not be dropped.
pub(super) async fn to_the_end<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Outcome<T> {
    tokio::spawn(work).await.map_err(|error| Refusal::new(Code::Fault, error.to_string()))
}

/// Removes what the work on a part has on the disks, also if it was cut short with its process.
pub(super) fn remove_scratch(server: &Server, system: &Replica) {
    for dir in [system.backup_dir(), verify_dir(server, system)] {
        // What stays makes the next part fail, which says why.
        let _ = std::fs::remove_dir_all(dir);
    }
}

fn verify_dir(server: &Server, system: &Replica) -> PathBuf {
    let name = format!("talus-{}-{}", system.identity.cluster(), system.identity.node);
    match server.config.now().backup.verify_dir.as_str() {
        "" => system.backup_dir(),
        dir => Path::new(dir).join(name),
    }
}

/// This node, as it works on parts.
pub(super) struct Worker {
    server: Arc<Server>,
    pub system: Arc<Replica>,
    pub repository: Repository,
    pub meter: Arc<Meter>,
}

impl Worker {
    pub fn new(server: &Arc<Server>) -> Result<Self, Refusal> {
        let (repository, live) = (super::repository(server)?, server.config.clone());
        let meter = Arc::new(Meter::new(move || live.now().backup.bytes_per_s.0));
        Ok(Self {
            server: Arc::clone(server),
            system: server.replica.load_full(),
            repository,
            meter,
        })
    }

    /// Does work that needs the node's directories for backups, once no other does.
    pub async fn in_turn<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let _turn = self.server.backups.turn.lock().await;
        let outcome = tokio::select! {
            outcome = work => outcome,
            () = self.out_of_room() => Err(Error::local(&self.system.backup_dir(), "the disk is full")),
        };
        let (server, system) = (Arc::clone(&self.server), Arc::clone(&self.system));
        // It fails only while the node stops.
        let _ = tokio::task::spawn_blocking(move || remove_scratch(&server, &system)).await;
        outcome
    }

    /// One with every write that the shard has acknowledged, and which its archive has reached. To be taken [in turn](Self::in_turn).
    pub async fn checkpoint(&self, of: &Replica) -> Result<Checkpoint> {
        super::held::barrier(of).await?;
        let taken =
            Checkpoint::take(of.current.load_full(), of.identity.node, &of.backup_dir()).await?;
        super::archiver::catch_up(&self.repository, of, taken.index()).await.map(|()| taken)
    }

    pub async fn verify(&self, id: BackupId, part: &Part) -> Result<()> {
        let fetched = async {
            let dir = verify_dir(&self.server, &self.system);
            self.repository.fetch_part(id, part, &dir, self.spare_bytes(&dir), &self.meter).await
        };
        self.in_turn(fetched).await.map(drop)
    }

    /// What has to stay free so that the node does not take its disk for full.
    fn spare_bytes(&self, dir: &Path) -> u64 {
        let disk = dir.parent().and_then(Disk::of).map_or(0, |disk| disk.bytes);
        let free_min = self.server.config.now().storage.disk_free_min.of(Bytes(disk)).0;
        free_min + self.server.shards.load().stats().compaction_bytes()
    }

    async fn out_of_room(&self) {
        while self.system.consensus.room() != Room::Exhausted {
            sleep(PAUSE).await;
        }
    }
}
