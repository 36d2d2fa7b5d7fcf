//! Describes what the recovery of shards gives up.

use std::sync::Arc;
use std::time::Duration;

use raft::NodeId;
use tokio::time::{Instant, timeout_at};

use super::inventory::Contents;
use super::plan::{Plan, Repair, Source};
use talus_admin::{Code, Refusal};
use talus_backup::{RangeExtent, time_text};
use talus_server::Server;

/// The total time for comparing replicas with the log archive, whose location may be down too.
const COMPARE_MAX: Duration = Duration::from_secs(10);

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
    let deadline = Instant::now() + COMPARE_MAX;
    for repair in &plan.repairs {
        let (first, last) = (repair.slots.start, repair.slots.end - 1);
        let advice = timeout_at(deadline, advise_backup(server, repair)).await;
        let advice = advice.ok().flatten().unwrap_or_default();
        match lost_writes(server, repair).await {
            Ok(writes) => {
                lines.push(format!("shard {first} (slots {first}-{last}): {writes}{advice}"))
            }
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

/// Recommends the backup if it has entries that the chosen replica lacks.
async fn advise_backup(server: &Server, repair: &Repair) -> Option<String> {
    let (Source::Replica(kept) | Source::Ancestor(kept)) = &repair.source else { return None };
    let extent = backup_extent(server, repair).await.ok()?;
    (extent.index > kept.last.index).then(|| {
        format!(
            "; --from-backup {} loses less, because the log archive reaches index {}",
            repair.slots.start, extent.index
        )
    })
}

pub(super) async fn backup_extent(server: &Server, repair: &Repair) -> Result<RangeExtent, String> {
    let repository = crate::backup::repository(server).map_err(|why| why.message)?.failing_fast();
    repository.range_extent(repair.slots.clone()).await.map_err(|why| why.to_string())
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
             {node}, which missed the split",
            time_text(*time_ms),
            slots.start
        ),
        Source::Empty => format!("all of its keys; it starts empty on node {node}"),
        Source::Backup => {
            let extent = backup_extent(server, repair).await?;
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
