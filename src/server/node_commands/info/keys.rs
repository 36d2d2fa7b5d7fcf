//! `# Hotkeys` and `# Bigkeys`. The names of keys are only for who may list them all.

use super::{Facts, Field, field};
use talus_base::telemetry::big_keys::Big;
use talus_base::telemetry::hot_keys::{Hot, HotKeys};
use talus_base::telemetry::shown;

pub(super) fn hot(facts: &Facts<'_>) -> Vec<Field> {
    let metrics = &facts.server.telemetry;
    let mut fields = ranking(facts, "hot_read", &metrics.hot_reads);
    fields.extend(ranking(facts, "hot_write", &metrics.hot_writes));
    fields
}

pub(super) fn ranking(facts: &Facts<'_>, prefix: &str, keys: &HotKeys) -> Vec<Field> {
    let mut fields = Vec::new();
    for (rank, Hot { db, key, per_second }) in (1..).zip(keys.ranking()) {
        let line = format!("db={db},per_second={per_second}{}", name(facts, &key));
        fields.push(field(format!("{prefix}_{rank}"), line));
    }
    fields
}

pub(super) fn big(facts: &Facts<'_>) -> Vec<Field> {
    let line = |(rank, big): (usize, Big)| {
        let name = name(facts, &shown(&big.key));
        let line = format!("db={},{}={}{name}", big.db, big.unit(), big.size);
        field(format!("big_{}_{rank}", big.kind.name()), line)
    };
    facts.server.telemetry.big_keys.ranking().into_iter().map(line).collect()
}

/// Clients take a line apart at its commas and equals signs.
fn name(facts: &Facts<'_>, key: &str) -> String {
    match facts.shows_keys {
        true => format!(",key={}", key.replace(',', r"\x2c").replace('=', r"\x3d")),
        false => String::new(),
    }
}
