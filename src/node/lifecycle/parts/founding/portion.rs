//! Starts a node whose data directory has one part of a restore.
//!
//! The node with part 1 bootstraps a cluster whose ID ends with the restore ID, and the others join only such a cluster.
//! Each node then claims its part and starts those shards as their only voter. The seed stays until then, so a restart
//! resumes the work.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raft::{ClusterId, ShardId};
use tokio::time::sleep;

use super::{Founder, Parts};
use crate::backup::restore::claim;
use crate::lifecycle::supervisor;
use crate::membership::unattended::WAIT_MAX;
use talus_admin::failure::{Failure, data_failure};
use talus_backup::Portion;
use talus_base::clock::{now, steady_clock_ms};
use talus_base::identity::{Life, Roster, Seed};
use talus_base::members::{JoinError, ask_members};
use talus_replication::keyspace::founding::Bounds;
use talus_server::Shards;

/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(250);
/// A shorter wait is part of a normal start and is not logged.
const QUIET: Duration = Duration::from_secs(5);

/// A new cluster ID that identifies the restore.
pub(super) fn cluster_id(portion: &Portion) -> ClusterId {
    let random = u128::from(rand::random::<u64>());
    ClusterId(((random << 64) | u128::from(portion.restore)).to_be_bytes())
}

fn belongs_to(portion: &Portion, cluster: &str) -> bool {
    cluster.ends_with(&format!("{:016x}", portion.restore))
}

impl Parts {
    /// The part of a restore that the data directory has, if any.
    pub(super) fn portion(&self) -> Result<Option<Portion>, Failure> {
        let seed = self.data.seed_dir();
        Portion::read(&seed).map_err(|why| {
            Failure::new(format!("{}: cannot read the restored part: {why}", seed.display()))
                .help("repeat the restore into an empty data directory")
        })
    }

    /// Joins the cluster that part 1 of the same restore has bootstrapped.
    pub(super) async fn join_with(&self, portion: &Portion) -> Result<Life, Failure> {
        let (config, path) = (self.live.config(), self.data.path());
        let others = config.others();
        if others.is_empty() || config.node.replica {
            let why = format!("{}: has {portion} and must join as a voter", path.display());
            return Err(Failure::new(why)
                .help("start it without --replica, and with --join set to the node with part 1"));
        }
        supervisor::report_empty();
        let address = self.await_first_part(portion, &others).await?;
        let identity = self.join_any(&[address], WAIT_MAX).await?;
        self.data.prepare().map_err(data_failure)?;
        self.data.begin(identity).map_err(data_failure)
    }

    /// The address of a member. There is no timeout, because part 1 may still be restoring.
    async fn await_first_part(
        &self,
        portion: &Portion,
        addresses: &[String],
    ) -> Result<String, Failure> {
        let mut logged = Vec::new();
        loop {
            let mut reasons = Vec::new();
            for address in addresses {
                match ask_members(address, self.caller()).await {
                    Ok(it) if belongs_to(portion, &it.cluster) => return Ok(address.clone()),
                    Ok(_) => {
                        let why = format!(
                            "cannot join with {portion}: the cluster at {address} was not started from that restore"
                        );
                        return Err(Failure::new(why).help(
                            "stop the old cluster, and restore all parts with the same options",
                        ));
                    }
                    Err(why @ (JoinError::NotNow(_) | JoinError::Empty(_))) => {
                        reasons.push(why.to_string())
                    }
                    Err(why) => {
                        return Err(Failure::new(format!("cannot join: {why}")).help(why.help()));
                    }
                }
            }
            if reasons != logged {
                tracing::info!("waiting for the node with part 1: {}", reasons.join("; "));
                logged = reasons;
            }
            sleep(PAUSE).await;
        }
    }

    /// Starts the shards of a restored part in the background. Any other seed has been copied and is deleted.
    pub(in super::super) fn finish_seed(&self) -> Result<(), Failure> {
        let host = self.host.lock().clone();
        let (Some(portion), Some(host)) = (self.portion()?, host) else {
            return self.data.remove_seed().map_err(data_failure);
        };
        let (shards, roster) = (Arc::clone(&host.shards), Arc::clone(&host.roster));
        if !belongs_to(&portion, &shards.system.identity.cluster().to_string()) {
            tracing::warn!("ignoring {portion}, because this node is in another cluster");
            return Ok(());
        }
        let founder = self.founder_in(self.data.seed_dir(), shards.system.identity.node);
        let (seed, mut is_stopping) = (self.data.seed_dir(), host.is_stopping.subscribe());
        let adoption = Adoption { portion, seed, founder, shards, roster };
        tokio::spawn(async move {
            tokio::select! {
                () = Arc::new(adoption).run() => {}
                _ = is_stopping.wait_for(|it| *it) => {}
            }
        });
        Ok(())
    }
}

/// Turns the stores of a part into replicas.
struct Adoption {
    portion: Portion,
    seed: PathBuf,
    founder: Founder,
    shards: Arc<Shards>,
    roster: Arc<Roster>,
}

impl Adoption {
    async fn run(self: Arc<Self>) {
        let (begun, mut logged) = (now(), String::new());
        while let Err(why) = Arc::clone(&self).attempt().await {
            if begun.elapsed() > QUIET && why != logged {
                tracing::warn!("cannot start the shards of {} yet: {why}", self.portion);
                logged = why;
            }
            sleep(PAUSE).await;
        }
    }

    async fn attempt(self: Arc<Self>) -> Result<(), String> {
        let is_own = claim(&self.shards, &self.portion).await?;
        let work = move || -> io::Result<()> {
            if is_own {
                self.create_replicas()?;
                tracing::info!("started the shards of {}", self.portion);
            } else {
                tracing::warn!("another node has supplied {}; deleting this copy", self.portion);
            }
            if let Err(error) = Portion::remove(&self.seed) {
                tracing::warn!(%error, "cannot delete the restored files until the next start");
            }
            Ok(())
        };
        let done = tokio::task::spawn_blocking(work).await;
        done.map_err(|why| why.to_string())?.map_err(|why| why.to_string())
    }

    fn create_replicas(&self) -> io::Result<()> {
        let (slots, first_store) = (self.portion.slots(), Seed::store_in(&self.seed));
        let (mut starts, mut next) = (Vec::new(), slots.start);
        while next < slots.end {
            let (_, found) = self.founder.open_shard(&first_store, next)?;
            if found.start != next || found.is_empty() || found.end > slots.end {
                return Err(io::Error::other(format!("no shard begins at slot {next}")));
            }
            starts.push(next);
            next = found.end;
        }
        // A removed node that had the same part may have started some of its shards.
        let map = self.shards.map();
        starts.retain(|first| map.row_of(*first).is_none_or(|(_, row)| row.end <= *first));
        let (common, level_min) = (self.shards.common(), self.shards.system.level());
        for first in starts.into_iter().rev() {
            self.roster.bear(ShardId::from_slot(first), self.founder.id, 0, |dir| {
                let (store, slots) = self.founder.open_shard(&first_store, first)?;
                let bounds = Bounds { level_min, time_ms_max: Some(steady_clock_ms()) };
                self.founder.copy_shard(&store, slots, dir, &common, bounds)
            })?;
        }
        Ok(())
    }
}
