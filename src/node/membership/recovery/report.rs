//! Describes what the recovery of shards gives up.

use std::sync::Arc;

use raft::NodeId;

use super::inventory::Contents;
use super::plan::{Plan, Repair, Source};
use talus_admin::{Code, Refusal};
use talus_backup::time_text;
use talus_server::Server;

/// One list item for each loss. Fails if a shard needs a backup that is not available.
pub(super) async fn losses(server: &Arc<Server>, plan: &Plan) -> Result<String, Refusal> {
    let (mut lines, mut unavailable) = (Vec::new(), Vec::new());
    if let Some((node, best)) = &plan.system {
        lines.push(format!(
            "system shard: changes to members, users, functions and limits that no survivor has; \
             it continues from node {node} at log index {}",
            best.last.index
        ));
    }
    for repair in &plan.repairs {
        let (first, last) = (repair.slots.start, repair.slots.end - 1);
        match lost_writes(server, repair).await {
            Ok(writes) => lines.push(format!("shard {first} (slots {first}-{last}): {writes}")),
            Err(why) => unavailable.push((first.to_string(), why)),
        }
    }
    if let Some((first, why)) = unavailable.first() {
        let all = Vec::from_iter(unavailable.iter().map(|(first, _)| first.as_str())).join(",");
        let text = format!("shard {first} needs a backup, but none can be used: {why}");
        return Err(Refusal::new(Code::Conflict, text).help(format!(
            "restart a node that has the data, or make a backup available at backup.location; to \
             give up the keys instead, add --discard {all}"
        )));
    }
    let members = server.replica.load().consensus.status().members;
    let name = |id: &NodeId| match members.get(id) {
        Some(node) => format!("node {id} at {}", node.resp),
        None => format!("node {id}"),
    };
    if !plan.lost.is_empty() {
        let nodes = Vec::from_iter(plan.lost.iter().map(name)).join(", ");
        lines.push(format!("{nodes}: each can come back only with --join and an empty --data-dir"));
        lines.push(
            "split-brain protection: lost nodes that restart and reach no survivor can serve the \
             old data to their own clients"
                .into(),
        );
    }
    lines.push(super::FENCING.into());
    Ok(lines.iter().map(|line| format!("\n - {line}")).collect())
}

async fn lost_writes(server: &Arc<Server>, repair: &Repair) -> Result<String, String> {
    let node = repair.node;
    Ok(match &repair.source {
        Source::Replica(Contents { last, applied, time_ms, .. }) => format!(
            "every write after log index {}, even if it was acknowledged; it continues from the \
             replica on node {node}, with its writes until {} and {} more log entries",
            last.index,
            time_text(*time_ms),
            last.index.saturating_sub(*applied)
        ),
        Source::Ancestor(Contents { slots, time_ms, .. }) => format!(
            "every write after {}, even if it was acknowledged; it continues from shard {} on node \
             {node}, which missed the split (--from-backup {} may lose less)",
            time_text(*time_ms),
            slots.start,
            repair.slots.start
        ),
        Source::Empty => format!("all of its keys; it starts empty on node {node}"),
        Source::Backup => {
            let repository = crate::backup::repository(server).map_err(|why| why.message)?;
            let extent = repository.range_extent(repair.slots.clone()).await;
            let extent = extent.map_err(|why| why.to_string())?;
            format!(
                "every write after log index {}, even if it was acknowledged; node {node} restores \
                 it from backup {} and the log archive, which is complete until {}{}",
                extent.index,
                extent.backup,
                time_text(extent.complete_ms),
                if extent.has_gap { " and then has a gap" } else { "" }
            )
        }
    })
}
