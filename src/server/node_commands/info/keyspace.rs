//! `# Keyspace` and `# Keytypes`: databases that have keys.

use storage::{DbStats, Stats};

use super::{Facts, Field, field};

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    let now_ms = facts.replica.packer.now_ms();
    key_stats(facts).dbs.iter().map(|db| line(db, now_ms)).collect()
}

/// The sum over the shards in the client's scope.
fn key_stats(facts: &Facts<'_>) -> Stats {
    if facts.shards.is_empty() {
        return facts.replica.current.load().stats();
    }
    let in_scope = |first| facts.scope.as_ref().is_none_or(|scope| scope.contains(first));
    let shards = facts.shards.iter().filter(|(first, _)| in_scope(**first));
    let (replicas, mut all) = (shards.flat_map(|(_, seen)| &seen.replica), Stats::default());
    replicas.for_each(|replica| all.add(&replica.key_stats()));
    all
}

fn line(DbStats { db, keys, deadlines, mean_deadline, .. }: &DbStats, now_ms: u64) -> Field {
    let ttl_ms = mean_deadline.map_or(0, |deadline| deadline.saturating_sub(now_ms));
    field(format!("db{db}"), format_args!("keys={keys},expires={deadlines},avg_ttl={ttl_ms}"))
}

/// Apart from the other counts: redis_exporter passes over a database whose line has more than those three.
pub(super) fn types(facts: &Facts<'_>) -> Vec<Field> {
    let stats = key_stats(facts);
    stats.dbs.iter().map(|db| types_line(db, &stats)).collect()
}

fn types_line(DbStats { db, field_deadlines, .. }: &DbStats, stats: &Stats) -> Field {
    let kinds = stats.keys_by_type.iter().filter(|((owner, _), _)| owner == db);
    let kinds: String = kinds.map(|((_, kind), keys)| format!(",{}={keys}", kind.name())).collect();
    field(format!("types_db{db}"), format_args!("subexpiry={field_deadlines}{kinds}"))
}

#[cfg(test)]
mod tests {
    use storage::Kind;

    use super::*;
    use crate::node_commands::info::tests::lines;

    #[test]
    fn a_line_a_database() {
        let kinds = Kind::ALL.map(|kind| (kind, if kind == Kind::Hash { 7 } else { 0 }));
        let db = DbStats {
            db: 3,
            keys: 7,
            kinds,
            deadlines: 2,
            mean_deadline: Some(100),
            field_deadlines: 1,
        };
        let keys_by_type = [((3, Kind::Hash), 7), ((4, Kind::TopK), 1)].into();
        let stats = Stats { keys_by_type, ..Stats::default() };
        assert_eq!(
            lines(&[line(&db, 40), types_line(&db, &stats)]),
            ["db3:keys=7,expires=2,avg_ttl=60", "types_db3:subexpiry=1,hash=7"]
        );
    }
}
