//! Clusters that begin with data: that of a seed, or of a node that leaves its cluster.
//!
//! The founder is the only member, of every shard, and their logs begin after the data: who joins is sent a snapshot.
//! The map is empty at first, as after the first split; the leaders fill it.

mod portion;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::{Node, NodeId, ShardId};
use storage::{SLOTS, Shared, Store};

use super::{Parts, founder, store_options};
use crate::membership::unattended;
use talus_admin::failure::{Failure, data_failure};
use talus_backup::Portion;
use talus_base::clock::steady_clock_ms;
use talus_base::identity::{DataError, Identity, Life, Roster, Seed};
use talus_replication::keyspace::founding::{Bounds, copy_within};
use talus_replication::keyspace::shard::Common;
use talus_replication::keyspace::{self, Home, level};

impl Parts {
    /// The first life of a node in whose data directory there is a seed.
    pub(super) async fn life_of_seed(&self) -> Result<Option<Life>, Failure> {
        let portion = self.portion()?;
        if let Some(later) = portion.as_ref().filter(|it| it.number > 1) {
            return self.join_with(later).await.map(Some);
        }
        let Some(seed) = self.data.seed().map_err(data_failure)? else { return Ok(None) };
        self.bootstrap_from(seed, portion).await.map(Some)
    }

    async fn bootstrap_from(&self, seed: PathBuf, first: Option<Portion>) -> Result<Life, Failure> {
        let (config, path) = (self.live.config(), self.data.path().display());
        if !config.node.join.0.is_empty() && !unattended::is_first(&config) {
            let why =
                format!("{path}: has the data for a new cluster and cannot join an existing one");
            return Err(Failure::new(why)
                .help("start this node without --join, then join the other nodes to it"));
        }
        let mut identity = match &first {
            Some(it) => Identity::new(portion::cluster_id(it), 1, config.node.cluster_name.clone()),
            None => founder(&config),
        };
        let founder = self.prepare_founder(1).map_err(data_failure)?;
        let founder = Founder { time_ms_max: Some(steady_clock_ms()), ..founder };
        let copied = tokio::task::spawn_blocking(move || {
            let store = founder.open(&seed)?;
            match first {
                Some(_) => founder.copy_system(&store, store.level())?,
                None => founder.copy(&store, |slot| founder.open_shard(&seed, slot))?,
            }
            keyspace::last_incarnation(&store, 1)
        });
        let copied = copied.await.unwrap_or_else(|error| Err(error.into()));
        let incarnation =
            copied.map_err(|why| Failure::new(format!("the data in {path}: {why}")))?;
        // The data may know another node 1, whose clock was ahead. Writes of an earlier start are not applied.
        identity.starts.count(incarnation);
        self.data.begin(identity).map_err(data_failure)
    }

    /// Prepares the next life, in which this node founds a cluster under an id.
    pub(super) fn prepare_founder(&self, id: NodeId) -> Result<Founder, DataError> {
        Ok(self.founder_in(self.data.prepare()?, id))
    }

    fn founder_in(&self, dir: PathBuf, id: NodeId) -> Founder {
        let options = storage::Options { background: false, ..store_options(&self.live.config()) };
        let (node, shared) = (self.own_node(false), self.shared.clone());
        Founder { dir, id, node, options, shared, time_ms_max: None }
    }
}

/// The one voter of a new cluster.
pub(super) struct Founder {
    /// That of its first life.
    dir: PathBuf,
    id: NodeId,
    node: Node,
    options: storage::Options,
    shared: Shared,
    /// Only a seed has its log time reset. The clients of a running node never see it decrease.
    time_ms_max: Option<u64>,
}

impl Founder {
    /// Makes copies of stores its first state: of that of a system shard, and of those that `shard_at` has for the first
    /// slots of the others, each with the slots to take from it.
    pub fn copy(
        &self,
        system: &Store,
        shard_at: impl Fn(u16) -> io::Result<(Arc<Store>, Range<u16>)>,
    ) -> io::Result<()> {
        let index = system.applied().as_ref().map_or(Ok(0), raft::applied_index)?;
        let common = Common::of(&system.view(0, 0), index).map_err(io::Error::other)?;
        // If the level rose during a backup, some shards are above the system shard, which must not admit older nodes.
        let mut level = system.level();
        let (roster, mut next) = (Roster::open(&self.dir)?, system.slots().end);
        while next < SLOTS {
            let (store, slots) = shard_at(next)?;
            if slots.start != next || slots.is_empty() {
                return Err(io::Error::other(format!("no shard begins at slot {next}")));
            }
            level = level.max(store.level());
            roster.bear(ShardId::from_slot(next), self.id, 0, |dir| {
                self.copy_shard(&store, slots.clone(), dir, &common, self.bounds(level))
            })?;
            next = slots.end;
        }
        self.copy_system(system, level)
    }

    fn copy_system(&self, system: &Store, level: u32) -> io::Result<()> {
        let dir = self.dir.join("shard-0");
        self.copy_shard(system, system.slots(), &dir, &Common::default(), self.bounds(level))
    }

    fn copy_shard(
        &self,
        store: &Store,
        slots: Range<u16>,
        dir: &Path,
        common: &Common,
        bounds: Bounds,
    ) -> io::Result<()> {
        let home = Home::new(dir.into(), self.options.clone(), self.shared.clone());
        let record = raft::founding_record(store.applied(), self.id, self.node.clone())?;
        std::fs::create_dir_all(dir)?;
        copy_within(bounds, store, slots, &home, common, record)
    }

    fn bounds(&self, level_min: u32) -> Bounds {
        Bounds { level_min, time_ms_max: self.time_ms_max }
    }

    fn open_shard(&self, seed: &Path, first: u16) -> io::Result<(Arc<Store>, Range<u16>)> {
        let store = self.open(&Seed::shard_beside(seed, first))?;
        let slots = store.slots();
        Ok((store, slots))
    }

    /// The store in a directory of a seed.
    fn open(&self, dir: &Path) -> io::Result<Arc<Store>> {
        if !dir.join("CURRENT").exists() {
            return Err(io::Error::other(format!("{}: missing", dir.display())));
        }
        let store = Store::open(dir, &self.options, &self.shared).map_err(io::Error::other)?;
        level::check(store.level()).map(|()| store)
    }
}
