//! Clusters that begin with data: that of a seed, or of a node that leaves its cluster.
//!
//! The founder is the only member, and its log begins after the data: who joins is sent a snapshot.

use std::io;
use std::path::{Path, PathBuf};

use raft::{Node, NodeId};
use storage::Store;

use super::{Parts, founder, store_options};
use crate::cli::{Failure, data_failure};
use crate::identity::Life;
use crate::keyspace::{self, level};
use crate::node::unattended;

impl Parts {
    /// The first life of a node in whose data directory there is a seed.
    pub(super) async fn life_of_seed(&self, seed: PathBuf) -> Result<Life, Failure> {
        let (config, path) = (self.live.config(), self.data.path().display());
        if !config.node.join.0.is_empty() && !unattended::is_first(&config) {
            let why = format!("{path}: has the data for a new cluster, which joins no other");
            return Err(Failure::new(why).help("start it without --join; the others join it"));
        }
        let mut identity = founder(&config);
        let dir = self.data.prepare().map_err(data_failure)?;
        let (node, shared) = (self.own_node(false), self.shared.clone());
        let options = storage::Options { background: false, ..store_options(&config) };
        let copied = tokio::task::spawn_blocking(move || {
            let store = Store::open(&seed, &options, &shared).map_err(io::Error::other)?;
            level::check(store.level())?;
            copy_for_founder(&store, &dir, 1, node)?;
            keyspace::last_incarnation(&store, 1)
        });
        let copied = copied.await.unwrap_or_else(|error| Err(error.into()));
        let incarnation =
            copied.map_err(|why| Failure::new(format!("the data in {path}: {why}")))?;
        // The data may know another node 1, whose clock was ahead. Writes of an earlier start are not applied.
        identity.starts.count(incarnation);
        self.data.begin(identity).map_err(data_failure)
    }
}

/// Makes a copy of a store the first state of the life in `dir`, with one voter.
pub(super) fn copy_for_founder(
    store: &Store,
    dir: &Path,
    id: NodeId,
    node: Node,
) -> io::Result<()> {
    let (shard, target) = (dir.join("shard-0"), dir.join("shard-0").join("store-1"));
    std::fs::create_dir_all(&shard)?;
    store.checkpoint(&target).map_err(io::Error::other)?;
    let record = raft::founding_record(store.applied(), id, node)?;
    Store::rewrite_applied(&target, &record).map_err(io::Error::other)?;
    raft::sync_dir(&shard)
}
