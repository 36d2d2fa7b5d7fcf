//! This node's replica of a shard, as the connections use it.

pub(crate) mod barred;
pub(crate) mod digests;
pub(crate) mod observers;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use parking_lot::Mutex;
use proto::log::v1::Item;
use raft::log::Wal;
use raft::{Consensus, NodeId, Peers};
use resp::{Reply, ReplyError};

use self::digests::Digests;
use super::{Barred, Pause};
use talus_backup::Hold;
use talus_base::identity::{DataError, Identity, Life, Marks};
use talus_base::telemetry::traces::Parent;
use talus_replication::keyspace::{Current, Keyspace, users};
use talus_replication::router::{Awaited, Broadcast, Packer, Router};
use talus_replication::upload;

/// A replica, the way to its leader, and what it shares with the others of its node.
pub struct Replica {
    /// Who this node is in which cluster.
    pub identity: Identity,
    /// Consensus of the shard.
    pub consensus: Consensus<Keyspace>,
    /// The state that readers use.
    pub current: Current,
    /// The way of writes to the leader.
    pub router: Router,
    /// What proposes them while this replica leads.
    pub packer: Packer,
    /// The way of messages to all other members.
    pub broadcast: Broadcast,
    /// Connections to the other nodes.
    pub peers: Peers,
    /// The log of this node.
    pub wal: Wal,
    /// Keeps what the archive lacks of its log.
    pub hold: Hold,
    /// Set by reads, and cleared by whoever invalidates the caches of clients for its sake.
    pub(super) was_read: AtomicBool,
    pub(super) digests: Digests,
    /// Held by the long read that waits for write-back.
    pub(super) write_back: tokio::sync::Mutex<()>,
    pub(super) pause: Arc<Pause>,
    life: Arc<Mutex<Life>>,
    held_up_by: Mutex<Vec<NodeId>>,
    barred: Arc<ArcSwapOption<Barred>>,
}

impl Replica {
    /// That of the system shard, in the life it was opened from.
    pub fn new(
        life: Life,
        packer: Packer,
        current: Current,
        router: Router,
        broadcast: Broadcast,
        peers: Peers,
        wal: Wal,
    ) -> Self {
        let identity = life.identity.clone();
        Self {
            identity,
            consensus: packer.consensus().clone(),
            current,
            router,
            packer,
            broadcast,
            peers,
            wal,
            hold: Hold::default(),
            was_read: false.into(),
            digests: Digests::default(),
            write_back: Default::default(),
            pause: Arc::default(),
            life: Arc::new(Mutex::new(life)),
            held_up_by: Mutex::default(),
            barred: Arc::default(),
        }
    }

    /// That of another shard at the same node.
    #[must_use]
    pub fn beside(&self, packer: Packer, current: Current, router: Router) -> Self {
        Self {
            identity: self.identity.clone(),
            consensus: packer.consensus().clone(),
            current,
            router,
            packer,
            broadcast: self.broadcast.clone(),
            peers: self.peers.clone(),
            wal: self.wal.clone(),
            hold: Hold::default(),
            was_read: false.into(),
            digests: Digests::default(),
            write_back: Default::default(),
            pause: Arc::clone(&self.pause),
            life: Arc::clone(&self.life),
            held_up_by: Mutex::default(),
            barred: Arc::clone(&self.barred),
        }
    }

    /// Whether it leads its shard.
    pub fn leads(&self) -> bool {
        self.consensus.glance(raft::Status::is_leader)
    }

    /// Whether it hears a leader, or is one that hears a quorum. One that rests does so by the probes of its node.
    pub fn is_led(&self) -> bool {
        self.consensus.is_resting() || self.consensus.contact().is_ok()
    }

    /// Obeys the CLIENT PAUSE of a node, which outlasts its replicas.
    pub fn paused_by(self, pause: Arc<Pause>) -> Self {
        Self { pause, ..self }
    }

    /// Whether this node still has to become a voter.
    pub fn is_joining(&self) -> bool {
        self.life.lock().identity.joining
    }

    /// This node is a voter now: should it lose its vote one day, it does not ask for it again.
    pub fn joined(&self) {
        let mut life = self.life.lock();
        if life.identity.joining {
            life.identity.joining = false;
            life.save().unwrap_or_else(|fault| talus_base::fault::fatal(&fault));
        }
    }

    /// Who this node is, with the marks that it has now.
    pub fn marked(&self) -> Identity {
        self.life.lock().identity.clone()
    }

    /// Changes its marks, and waits for the disk.
    ///
    /// # Errors
    /// Those of the file system; then the change holds until the process ends.
    pub fn mark(&self, change: impl FnOnce(&mut Marks)) -> Result<(), DataError> {
        let mut life = self.life.lock();
        change(&mut life.identity.marks);
        life.save()
    }

    /// Changes its marks without writing them to disk.
    #[doc(hidden)]
    pub fn mark_until_restart(&self, change: impl FnOnce(&mut Marks)) {
        change(&mut self.life.lock().identity.marks);
    }

    /// See [`Life::dir`].
    #[doc(hidden)]
    pub fn state_dir(&self) -> PathBuf {
        self.life.lock().dir().into()
    }

    /// Whether this node has founded its cluster, and nobody else has come to it.
    pub fn has_founded(&self) -> bool {
        let is_first = self.life.lock().number() == 1 && self.identity.node <= raft::FOUNDER_MAX;
        is_first && self.consensus.status().members.len() <= 1
    }

    /// Why this node may serve nobody, if so.
    pub fn barred(&self) -> Option<Arc<Barred>> {
        self.barred.load_full()
    }

    /// Whether this node is known to be no member of its cluster any more.
    pub fn is_removed(&self) -> bool {
        self.barred().is_some_and(|barred| *barred == Barred::Removed)
    }

    /// This node serves nobody from now on. Returns whether that is new.
    pub fn bar(&self, barred: Barred) -> bool {
        let before = self.barred.swap(Some(Arc::new(barred.clone())));
        before.is_none_or(|before| *before != barred)
    }

    /// It serves again.
    pub fn unbar(&self) {
        self.barred.store(None);
    }

    /// Whether an operator is about to stop this node.
    pub fn is_drained(&self) -> bool {
        self.consensus.is_drained(self.identity.node)
    }

    /// Whether clients may be served here.
    ///
    /// # Errors
    /// What they hear from a node that may serve nobody.
    pub fn serves(&self) -> Result<(), ReplyError> {
        self.barred.load().as_ref().map_or(Ok(()), |barred| Err(barred.reply()))
    }

    /// Whether clients should be sent here.
    ///
    /// # Errors
    /// Why not.
    pub fn readiness(&self) -> Result<(), String> {
        if let Some(barred) = self.barred() {
            return Err(barred.why(&format!("node {}", self.identity.node)));
        }
        if self.is_drained() {
            return Err("this node is drained".into());
        }
        self.consensus.contact().map_err(|lost| lost.to_string())
    }

    /// Has the log of this shard carry out a request of the server itself.
    pub async fn carry_out(&self, args: Vec<Bytes>) -> Reply {
        let item = users::own_item(args);
        if upload::is_large(&item)
            && self.level() >= talus_commands::COMPATIBILITY_LEVEL
            && self.serves().is_ok()
        {
            return Box::pin(upload::write(&self.router, &item, None)).await;
        }
        self.write(&[item]).await.swap_remove(0)
    }

    /// Hands writes over to the log, at once. The future has a reply for each.
    pub fn write(&self, items: &[Item]) -> impl Future<Output = Vec<Reply>> + use<> {
        self.write_within(items, None)
    }

    /// The same as a part of a trace, if there is one.
    pub fn write_within(
        &self,
        items: &[Item],
        trace: Option<&Parent>,
    ) -> impl Future<Output = Vec<Reply>> + use<> {
        let (awaited, replies) = Awaited::new(items.len());
        match self.serves() {
            Ok(()) => self.router.submit(items, awaited, trace),
            Err(error) => awaited.fail(&error),
        }
        replies
    }

    /// Removes so many keys whose time has come, but none during a pause. Either way that pushes log time
    /// forward to the leader's clock.
    pub async fn sweep(&self, keys_max: u32) {
        let keys_max = if self.pause.holds(true) { 0 } else { keys_max };
        let count = Bytes::from(keys_max.to_string());
        // An error here leaves log time as it is, which is always a correct time.
        let _ = self.carry_out(vec![Bytes::from_static(b"TALUS.SWEEP"), count]).await;
    }

    /// The feature level that the log has reached here.
    pub fn level(&self) -> u32 {
        self.current.load().level()
    }

    /// Members that keep the feature level from rising to one that this version knows.
    pub fn held_up_by(&self) -> Vec<NodeId> {
        self.held_up_by.lock().clone()
    }

    /// Takes note of them.
    pub fn set_held_up_by(&self, members: Vec<NodeId>) {
        *self.held_up_by.lock() = members;
    }

    /// Keys in all databases.
    pub fn key_count(&self) -> u64 {
        self.current.load().stats().keys()
    }

    /// See [`Life::backup_dir`].
    pub fn backup_dir(&self) -> PathBuf {
        self.life.lock().backup_dir()
    }

    /// Where the checkpoints of a sharded backup wait for their upload.
    #[doc(hidden)]
    pub fn checkpoints_dir(&self) -> PathBuf {
        self.state_dir().join("checkpoints")
    }

    /// Bytes of the files of all replicas of its node.
    pub fn disk_bytes(&self) -> u64 {
        let life = self.life.lock().clone();
        let backups = bytes_below(&life.backup_dir()) + bytes_below(&self.checkpoints_dir());
        bytes_below(life.dir()).saturating_sub(backups)
    }
}

fn bytes_below(dir: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
    let bytes_of = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(data) if data.is_dir() => bytes_below(&entry.path()),
        Ok(data) => data.len(),
        // A file that was just removed takes no room.
        Err(_) => 0,
    };
    entries.flatten().map(bytes_of).sum()
}
