//! `# Shards`: a line for each shard with data, named by its first slot, and how many of them this node has.

use super::{Facts, Field, field};
use crate::shards::map::Row;

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    let shards = facts.server.shards.load();
    let (map, here) =
        (shards.map(), Vec::from_iter(shards.routes().iter().filter_map(|it| it.serving())));
    let counts = [
        field("shards", map.rows.len().max(1)),
        field("shards_here", here.len()),
        field("shards_led", here.iter().filter(|it| it.leads()).count()),
        field("shards_resting", here.iter().filter(|it| it.consensus.is_resting()).count()),
        field(
            "shards_suspended",
            here.iter().filter(|it| it.current.load().is_suspended()).count(),
        ),
    ];
    let lines = map.rows.iter().map(|(first, row)| line(facts, *first, row));
    counts.into_iter().chain(lines).collect()
}

fn line(facts: &Facts<'_>, first: u16, row: &Row) -> Field {
    let seen = facts.shards.get(&first).cloned().unwrap_or_default();
    let keys = seen.keys().map(|keys| format!(",keys={keys}")).unwrap_or_default();
    let bytes = seen.replica.map(|it| format!(",bytes={}", it.bytes)).unwrap_or_default();
    let (last, leader, load) = (row.end - 1, row.leader, seen.requests_per_s);
    let voters = row.voting_nodes().iter().map(u64::to_string).collect::<Vec<_>>().join(";");
    let text = format!(
        "slots={first}-{last},leader={leader},voters={voters}{keys}{bytes},ops_per_sec={load}"
    );
    field(format!("shard{first}"), text)
}
