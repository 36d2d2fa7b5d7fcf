//! The steps of a recovery that run on the surviving nodes. Each is atomic, and continues if the coordinator fails.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{Incarnation, MembershipError, NodeId, ShardId, member_id};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use storage::{Options, Shared, Store};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::evidence::{Id, Search};
use super::inventory::Inventory;
use super::plan::{Repair, Source, Used};
use super::tail;
use crate::api::backend::stay;
use crate::api::orders::{self, Order};
use crate::lifecycle::parts::store_options;
use crate::shards::rules;
use talus_admin::{Code, Refusal};
use talus_backup::Meter;
use talus_base::identity::{Roster, Seed};
use talus_replication::keyspace::recovery::{prepare_data, prepare_system};
use talus_replication::keyspace::shard::Common;
use talus_replication::transaction::TxnId;
use talus_server::{Replica, Server, Shards};

/// A new incarnation skips this many terms, because lost members may have held elections that no survivor saw.
pub(super) const TERM_GAP: u64 = 1_000_000;
/// The log indexes that a data shard skips for the same reason.
const DATA_INDEX_GAP: u64 = 1_000_000_000_000;
/// The system shard's log grows slowly, and its indexes become node IDs.
const SYSTEM_INDEX_GAP: u64 = 1_000_000_000;
/// The memory budget of a store that is being prepared.
const MEMORY_BYTES: usize = 32 << 20;
/// How long an election, or the opening of a replica, may take.
const WAIT_MAX: Duration = Duration::from_secs(40);
const POLL_PERIOD: Duration = Duration::from_millis(100);

/// Held while the scratch directory is in use.
static REBUILDING: Semaphore = Semaphore::const_new(1);

/// A [`Common::request`].
pub(super) type CommonRequest = Vec<Vec<u8>>;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Step {
    /// Returns the node's [`Inventory`].
    Inventory,
    /// Returns the evidence of torn transactions in one shard.
    Search(Search),
    /// Permanently refuses messages from these nodes.
    Expel {
        nodes: BTreeSet<NodeId>,
    },
    /// On the leader of the system shard: removes the expelled members.
    RemoveExpelled,
    /// Returns the newest copy of users, functions and limits that is from after this index, and its index.
    NewerCommon {
        index: u64,
    },
    RebuildSystem {
        used: Used,
        common: Option<CommonRequest>,
    },
    /// Applies the log of a data shard up to the first split beyond `slots`, whose child may need this replica's keys.
    CommitLog {
        slots: Range<u16>,
    },
    Rebuild {
        repair: Box<Repair>,
        fences: BTreeSet<Id>,
    },
}

/// A step as part of an [`Order`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RecoveryStep(pub(super) Step);

impl RecoveryStep {
    /// How many seconds the coordinator waits for the result.
    pub fn limit_s(&self) -> u64 {
        match self.0 {
            Step::Inventory => 10,
            Step::Search(_) => 20,
            Step::Rebuild { .. } => 24 * 3600,
            _ => 600,
        }
    }

    pub async fn carry_out(self, server: &Arc<Server>) -> Result<Value, Refusal> {
        let shards = server.shards.load_full();
        stay(&shards.system)?;
        let node = shards.system.identity.node;
        let done = tokio::spawn(run(Arc::clone(server), shards, self.0)).await;
        done.unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| Refusal::new(Code::Fault, format!("node {node}: {error}")))
    }
}

/// Runs a step on a member, at its current address: without a quorum, the log does not record address changes.
pub(super) async fn run_on<T: DeserializeOwned>(
    server: &Arc<Server>,
    id: NodeId,
    step: Step,
) -> Result<T, Refusal> {
    let (system, order) = (server.replica.load_full(), Order::Recover(RecoveryStep(step)));
    if id == system.identity.node {
        return orders::give(server, id, order).await;
    }
    let node = system.consensus.status().members.remove(&id);
    let mut node = node.ok_or(MembershipError::UnknownMember(id))?;
    node.rpc = system.consensus.rpc_of(id, &node);
    orders::send(&system, id, &node, order).await
}

async fn run(server: Arc<Server>, shards: Arc<Shards>, step: Step) -> io::Result<Value> {
    let system = Arc::clone(&shards.system);
    match step {
        Step::Inventory => return Ok(json!(Inventory::take(&shards, roster_of(&shards)?).await?)),
        Step::Search(search) => return Ok(json!(search.run(&server).await?)),
        Step::Expel { nodes } => {
            system.consensus.expel(&nodes);
            let mark = move || system.mark(|marks| marks.expelled.extend(nodes));
            spawn_blocking(mark).await?.map_err(failed)?;
        }
        Step::RemoveExpelled => {
            for id in system.consensus.status().members.into_keys() {
                if system.consensus.is_expelled(id) {
                    system.consensus.remove(id, true).await.map_err(failed)?;
                }
            }
        }
        Step::NewerCommon { index } => {
            let newest = spawn_blocking(move || newer_common(&shards, index)).await?;
            return Ok(json!(newest.map_err(failed)?));
        }
        Step::CommitLog { slots } => {
            let replica = replica_of(&shards, slots.start)?;
            tail::commit(&replica, roster_of(&shards)?, slots.end, &BTreeSet::new()).await?;
        }
        Step::RebuildSystem { used, common } => {
            with_scratch(&system, rebuild_system(&server, &system, used, common)).await?;
        }
        Step::Rebuild { repair, fences } => {
            let fences = Vec::from_iter(fences.into_iter().map(TxnId::from_bytes));
            with_scratch(&system, rebuild(&server, &shards, *repair, fences)).await?;
        }
    }
    Ok(Value::Null)
}

fn newer_common(shards: &Shards, mut index: u64) -> storage::Result<Option<(u64, CommonRequest)>> {
    let mut newest = None;
    for replica in shards.replicas() {
        let store = replica.current.load_full();
        let view = store.view(0, 0);
        let copied_at = Common::index_in(&view)?;
        if copied_at > index {
            index = copied_at;
            let request = Common::of(&view, index)?.request;
            newest = Some((index, request.iter().map(|word| word.to_vec()).collect()));
        }
    }
    Ok(newest)
}

/// The other survivors stay members, and receive the new state as a snapshot.
async fn rebuild_system(
    server: &Server,
    system: &Replica,
    used: Used,
    common: Option<CommonRequest>,
) -> io::Result<()> {
    let consensus = &system.consensus;
    consensus.commit_log().await?;
    let raft::Status { mut voters, mut members, node, .. } = consensus.status();
    members.retain(|id, _| !consensus.is_expelled(*id));
    voters.retain(|id| members.contains_key(id));
    voters.insert(node);
    if voters.len() == 1 {
        // Only a full node can host the data shards.
        members.entry(node).and_modify(|own| own.replica = false);
    }
    let (term, index) = (used.term + TERM_GAP, skip(used.index, SYSTEM_INDEX_GAP));
    let (copy, options) = (copy_store(system).await?, scratch_options(server));
    let common = common.map(|words| Vec::from_iter(words.into_iter().map(Bytes::from)));
    let checkpoint = move |target: &Path, record: Bytes| {
        rewrite(&copy, &options, target, |it| prepare_system(it, common.as_deref(), record))
    };
    let staging = scratch_dir(system).join("snapshot");
    let incarnation = Incarnation { term, index, voters, members };
    consensus.start_incarnation(incarnation, staging, checkpoint).await?;
    tracing::warn!(term, index, "started a new incarnation of the system shard");
    Ok(())
}

async fn rebuild(
    server: &Arc<Server>,
    shards: &Shards,
    repair: Repair,
    fences: Vec<TxnId>,
) -> io::Result<()> {
    catch_up(shards).await?;
    let Repair { slots, source, used, descendants, .. } = repair;
    let scratch = scratch_dir(&shards.system);
    let copy = match source {
        Source::Replica(_) => {
            let replica = replica_of(shards, slots.start)?;
            tail::commit(&replica, roster_of(shards)?, slots.end, &descendants).await?;
            copy_store(&replica).await?
        }
        Source::Ancestor(it) => copy_store(&*replica_of(shards, it.slots.start)?).await?,
        Source::Empty => scratch.join("store"),
        Source::Backup => {
            let repository = crate::backup::repository(server).map_err(failed)?;
            let seed = Seed::begin(&scratch.join("backup")).map_err(failed)?;
            let meter = Meter::new(|| 0);
            let parts = repository.restore_range(slots, &seed, &meter).await.map_err(failed)?;
            // The archive can contain a split that no survivor knows of.
            for part in parts {
                let used = Used { index: used.index.max(part.index), ..used };
                let copy = seed.shard_dir(part.slots.start);
                install(server, shards, copy, part.slots, used, fences.clone()).await?;
            }
            return Ok(());
        }
    };
    install(server, shards, copy, slots, used, fences).await
}

/// Makes the closed store in `copy` the new incarnation of a data shard, with this node as its only member.
async fn install(
    server: &Server,
    shards: &Shards,
    copy: PathBuf,
    slots: Range<u16>,
    used: Used,
    fences: Vec<TxnId>,
) -> io::Result<()> {
    let (first, system) = (slots.start, &shards.system);
    let (term, index) = (used.term + TERM_GAP, skip(used.index, DATA_INDEX_GAP));
    let generation = used.generation.checked_add(1);
    let generation =
        generation.ok_or_else(|| failed("the shard has used all replica generations"))?;
    let replica = ensure_replica(shards, first, generation, index).await?;
    let (common, options) = (shards.common(), scratch_options(server));
    let checkpoint = move |target: &Path, record: Bytes| {
        rewrite(&copy, &options, target, |it| {
            prepare_data(it, slots, &common, generation, &fences, record)
        })
    };
    let member = replica.consensus.node();
    let members = BTreeMap::from([(member, system.consensus.own_addresses().clone())]);
    let incarnation = Incarnation { term, index, voters: [member].into(), members };
    let staging = scratch_dir(system).join(format!("snapshot-{first}"));
    replica.consensus.start_incarnation(incarnation, staging, checkpoint).await?;
    tracing::warn!(first, term, index, "started a new incarnation of the shard");
    Ok(())
}

/// Returns the local replica of a shard. If there is no usable one, creates an empty one that no map row older than
/// `since` can remove.
async fn ensure_replica(
    shards: &Shards,
    first: u16,
    generation: u16,
    since: u64,
) -> io::Result<Arc<Replica>> {
    let (shard, roster) = (ShardId::from_slot(first), roster_of(shards)?);
    let member = member_id(shards.system.identity.node, generation);
    retry(move || async move {
        let listed = roster.running().into_iter().find(|(id, _)| *id == shard).map(|(_, it)| it);
        let damaged = listed.filter(|it| roster.is_set_aside(shard, it.member));
        let is_leaving = listed.is_some_and(|it| rules::is_removed(&shards.map(), shard, it));
        match shards.replica(shard) {
            Some(replica) if listed.is_some() && damaged.is_none() && !is_leaving => {
                return Ok(replica);
            }
            None if !is_leaving => {
                let (roster, system) = (Arc::clone(roster), Arc::clone(&shards.system));
                let create = move || -> io::Result<()> {
                    if let Some(damaged) = damaged {
                        roster.remove(shard, damaged)?;
                        // If this fails, the next start drops the log.
                        let _ = system.wal.forget(Roster::log_of(shard, damaged.member));
                    }
                    roster.bear(shard, member, since, |_| Ok(())).map(drop)
                };
                spawn_blocking(create).await??;
            }
            _ => {}
        }
        Err(failed(format!("cannot open a replica of shard {first}")))
    })
    .await
}

/// The first round number that is more than `gap` above `index`.
fn skip(index: u64, gap: u64) -> u64 {
    (index / gap + 2) * gap
}

async fn copy_store(replica: &Replica) -> io::Result<PathBuf> {
    let (store, dir) = (replica.current.load_full(), scratch_dir(replica).join("store"));
    spawn_blocking(move || store.checkpoint(&dir).map(|()| dir)).await?.map_err(failed)
}

/// Opens the store in `dir`, changes it, and writes a checkpoint of the result to `target`.
fn rewrite(
    dir: &Path,
    options: &Options,
    target: &Path,
    change: impl FnOnce(&Store) -> io::Result<()>,
) -> io::Result<()> {
    let store = Store::open(dir, options, &Shared::new(MEMORY_BYTES)).map_err(failed)?;
    let written = change(&store).and_then(|()| store.checkpoint(target).map_err(failed));
    written.and(store.close().map_err(failed))
}

fn scratch_options(server: &Server) -> Options {
    Options { background: false, waits_for_room: false, ..store_options(&server.config.config()) }
}

fn scratch_dir(replica: &Replica) -> PathBuf {
    replica.state_dir().join("recovery")
}

/// Runs `work` with exclusive use of the empty scratch directory.
async fn with_scratch(
    system: &Replica,
    work: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    let _permit = REBUILDING.acquire().await.map_err(failed)?;
    remove_scratch(system).await;
    let dir = scratch_dir(system);
    spawn_blocking(move || std::fs::create_dir(dir)).await??;
    let done = work.await;
    remove_scratch(system).await;
    done
}

async fn remove_scratch(system: &Replica) {
    let dir = scratch_dir(system);
    // If the directory remains, the next attempt to create it reports the error.
    let _ = spawn_blocking(move || std::fs::remove_dir_all(dir)).await;
}

/// Deletes the files of a step that was interrupted by a crash.
pub(super) async fn remove_leftovers(server: &Server) {
    let system = server.replica.load_full();
    if scratch_dir(&system).exists() {
        let _permit = REBUILDING.acquire().await;
        remove_scratch(&system).await;
    }
}

pub(super) fn is_rebuilding() -> bool {
    REBUILDING.available_permits() == 0
}

/// Waits until the system shard has a leader, and reads its latest state.
pub(super) async fn catch_up(shards: &Shards) -> io::Result<()> {
    let read = retry(|| shards.system.consensus.read_index()).await;
    read.map_err(|why| failed(format!("cannot read the system shard: {why}")))?;
    shards.refresh();
    Ok(())
}

/// Repeats an attempt until it succeeds, for up to [`WAIT_MAX`].
pub(super) async fn retry<T, E, F>(attempt: impl Fn() -> F) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => {}
            result => return result,
        }
        sleep(POLL_PERIOD).await;
    }
}

fn roster_of(shards: &Shards) -> io::Result<&Arc<Roster>> {
    shards.roster.get().ok_or_else(|| failed("the node is still starting"))
}

fn replica_of(shards: &Shards, first: u16) -> io::Result<Arc<Replica>> {
    let replica = shards.replica(ShardId::from_slot(first));
    replica.ok_or_else(|| failed(format!("its replica of shard {first} is no longer open")))
}

fn failed(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(error.to_string())
}
