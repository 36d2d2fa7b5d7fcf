//! Tracks the parts of a restore onto several nodes, in notes of the system shard.
//!
//! Invariants
//! * A node starts the shards of a part only while it holds that part's claim, so no slot gets two Raft groups.
//! * A claim passes to another node only after its holder has been removed from the cluster.
//! * The first shard of a part starts last. Its row in the map therefore shows that the part has arrived.

use raft::NodeId;
use resp::Reply;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use talus_backup::Portion;
use talus_base::fault::fatal;
use talus_commands::COMPATIBILITY_LEVEL;
use talus_replication::keyspace::shard;
use talus_server::Shards;

/// The note with the first slot of every part.
const STARTS: &str = "restore";

/// Claims a part for this node. Returns false if another node has already supplied it.
///
/// # Errors
/// The reason why the caller has to retry later.
pub(crate) async fn claim(shards: &Shards, portion: &Portion) -> Result<bool, String> {
    let system = &shards.system;
    system.consensus.read_index().await.map_err(|why| why.to_string())?;
    shards.refresh();
    let (node, status) = (system.identity.node, system.consensus.status());
    if system.level() < COMPATIBILITY_LEVEL {
        return Err(format!(
            "a restore in parts needs feature level {COMPATIBILITY_LEVEL}; if \
             node.feature_level_max holds it, run `talus cluster finalize`"
        ));
    }
    // Otherwise, the planner would move the shards away again.
    if !crate::shards::planner::hosts(&status).contains(&node) {
        return Err("this node is still a learner".into());
    }
    let name = format!("{STARTS}/{}", portion.number);
    // A recovery can cover several missing parts with one shard.
    let first = portion.slots().start;
    let is_served = shards.map().row_of(first).is_some_and(|(_, row)| first < row.end);
    let version = match read_note::<NodeId>(shards, &name) {
        Some((_, holder)) if holder == node => return Ok(true),
        _ if is_served => return Ok(false),
        Some((_, holder)) if status.members.contains_key(&holder) => {
            return Err(format!("node {holder} has the same part; remove that node if it is lost"));
        }
        former => former.map_or(0, |(version, _)| version),
    };
    write_note(shards, STARTS, 1, json!(portion.starts)).await?;
    match write_note(shards, &name, version + 1, json!(node)).await? {
        true => Ok(true),
        false => Err("another node has the same part".into()),
    }
}

/// The parts that have not arrived, as `K/N`.
pub(crate) fn missing_parts(shards: &Shards) -> Vec<String> {
    let map = shards.map();
    if map.is_whole() {
        return Vec::new();
    }
    let (_, starts) = read_note::<Vec<u16>>(shards, STARTS).unwrap_or_default();
    let missing = starts.iter().enumerate().filter(|(_, first)| !map.rows.contains_key(*first));
    missing.map(|(at, _)| format!("{}/{}", at + 1, starts.len())).collect()
}

/// The leader's warning about an incomplete restore.
pub(crate) fn warning(shards: &Shards) -> Option<String> {
    let missing = missing_parts(shards).join(", ");
    (shards.system.leads() && !missing.is_empty()).then(|| {
        format!(
            "the restore is waiting for part {missing}, and replicas are not added until then; \
             restore each missing part on a new node and start it with --join"
        )
    })
}

fn read_note<T: DeserializeOwned>(shards: &Shards, name: &str) -> Option<(u64, T)> {
    let store = shards.system.current.load_full();
    let note = shard::note_in(&store.view(0, 0), name);
    let (version, text) = note.unwrap_or_else(|fault| fatal(&fault))?;
    serde_json::from_slice(&text).ok().map(|value| (version, value))
}

/// Returns false if the note already has this version.
async fn write_note(
    shards: &Shards,
    name: &str,
    version: u64,
    value: Value,
) -> Result<bool, String> {
    match shards.system.carry_out(shard::note(name, version, value.to_string())).await {
        Reply::Error(error) => Err(error.to_string()),
        reply => Ok(reply == Reply::Integer(1)),
    }
}
