//! `# Keyspace` and `# Keytypes`: databases that have keys.

use storage::DbStats;

use super::{Facts, Field, field};

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    let now_ms = facts.replica.packer.now_ms();
    dbs(facts).iter().map(|db| line(db, now_ms)).collect()
}

/// The sum over the shards in the client's scope.
fn dbs(facts: &Facts<'_>) -> Vec<DbStats> {
    if facts.shards.is_empty() {
        return facts.replica.current.load().stats().dbs;
    }
    let in_scope = |first| facts.scope.as_ref().is_none_or(|scope| scope.contains(first));
    let shards = facts.shards.iter().filter(|(first, _)| in_scope(**first));
    let (replicas, mut all) = (shards.flat_map(|(_, seen)| &seen.replica), Vec::new());
    replicas.flat_map(|replica| replica.dbs()).for_each(|db| db.add_to(&mut all));
    all
}

fn line(DbStats { db, keys, deadlines, mean_deadline, .. }: &DbStats, now_ms: u64) -> Field {
    let ttl_ms = mean_deadline.map_or(0, |deadline| deadline.saturating_sub(now_ms));
    field(format!("db{db}"), format_args!("keys={keys},expires={deadlines},avg_ttl={ttl_ms}"))
}

/// Apart from the other counts: redis_exporter passes over a database whose line has more than those three.
pub(super) fn types(facts: &Facts<'_>) -> Vec<Field> {
    dbs(facts).iter().map(types_line).collect()
}

fn types_line(DbStats { db, kinds, field_deadlines, .. }: &DbStats) -> Field {
    let kinds = kinds.iter().filter(|(_, keys)| *keys > 0);
    let kinds: String = kinds.map(|(kind, keys)| format!(",{}={keys}", kind.name())).collect();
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
        assert_eq!(
            lines(&[line(&db, 40), types_line(&db)]),
            ["db3:keys=7,expires=2,avg_ttl=60", "types_db3:subexpiry=1,hash=7"]
        );
    }
}
