//! `talus top`: how busy the members are, how fast, and with which keys, drawn again and again.

use super::cluster::Remote;
use super::table::{self, Align, known, short, size, time};
use clap::Args;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;
use talus_admin::backend::{ClusterView, Load, MemberView};
use talus_admin::failure::Failure;
use talus_admin::stats::{HotKey, Latency, NodeStats, Stats};
use ureq::http::Method;

const COLUMNS: [(&str, Align); 13] = [
    ("NODE", Align::Right),
    ("ADDRESS", Align::Left),
    ("ROLE", Align::Left),
    ("STATE", Align::Left),
    ("COMMANDS/s", Align::Right),
    ("ERRORS/s", Align::Right),
    ("READ P99", Align::Right),
    ("WRITE P99", Align::Right),
    ("CLIENTS", Align::Right),
    ("LAG", Align::Right),
    ("KEYS", Align::Right),
    ("MEMORY", Align::Right),
    ("DISK", Align::Right),
];

const HOT_COLUMNS: [(&str, Align); 4] = [
    ("READS/s", Align::Right),
    ("WRITES/s", Align::Right),
    ("DB", Align::Right),
    ("HOT KEY", Align::Left),
];
const HOT_KEYS_MAX: usize = 10;

#[derive(Args)]
pub struct Top {
    #[command(flatten)]
    remote: Remote,
    /// Refresh interval in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    interval: u64,
    /// Exit after this many refreshes
    #[arg(long, value_name = "COUNT")]
    count: Option<u64>,
}

impl Top {
    /// Nodes that do not answer are part of what is shown.
    pub fn run(self) -> Result<ExitCode, Failure> {
        let (client, mut before) = (self.remote.client()?, None);
        for look in 0..self.count.unwrap_or(u64::MAX) {
            if look > 0 {
                std::thread::sleep(Duration::from_secs(self.interval.max(1)));
            }
            let now = client.ask(Method::GET, "/v1/cluster", None);
            // An older version has none.
            let stats = now.is_ok().then(|| client.ask(Method::GET, "/v1/stats", None).ok());
            let stats = by_member(stats.flatten());
            let text =
                now.as_ref().map_or_else(Failure::lines, |now| frame(now, before.as_ref(), &stats));
            before = now.ok();
            if !table::redraw(&text) {
                break;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn by_member(stats: Option<Stats>) -> BTreeMap<u64, NodeStats> {
    let members = stats.into_iter().flat_map(|stats| stats.members);
    members.filter_map(|member| Some((member.id, member.stats?))).collect()
}

/// Rates of members are those since `before`.
fn frame(
    now: &ClusterView,
    before: Option<&ClusterView>,
    stats: &BTreeMap<u64, NodeStats>,
) -> String {
    let load_before = |id| before?.members.iter().find(|member| member.id == id)?.load;
    let rows = now.members.iter().map(|it| row(it, load_before(it.id), stats.get(&it.id)));
    let (sentence, members) = (now.sentence(), table::print(&COLUMNS, rows.collect()));
    format!(
        " cluster \"{}\" · {sentence}\n{members}{}{}",
        now.name,
        table::busy(now),
        hot_keys(stats)
    )
}

/// Of all members together. Keys whose names are withheld cannot be told apart, and count as one.
fn hot_keys(stats: &BTreeMap<u64, NodeStats>) -> String {
    let mut rates: BTreeMap<_, [u64; 2]> = BTreeMap::new();
    for node in stats.values() {
        for (column, keys) in [&node.hot_reads, &node.hot_writes].into_iter().enumerate() {
            for HotKey { db, key, per_second } in keys {
                let key = key.as_deref().unwrap_or("(hidden: requires read access to all keys)");
                rates.entry((db, key)).or_default()[column] += *per_second as u64;
            }
        }
    }
    let mut rates = Vec::from_iter(rates);
    rates.sort_by_key(|(_, [reads, writes])| std::cmp::Reverse(reads + writes));
    let rows = rates.iter().take(HOT_KEYS_MAX).map(|((db, key), [reads, writes])| {
        vec![short(*reads), short(*writes), db.to_string(), key.to_string()]
    });
    if rates.is_empty() {
        String::new()
    } else {
        format!("\n{}", table::print(&HOT_COLUMNS, rows.collect()))
    }
}

fn recent_p99_us(stages: &[Latency]) -> Option<u64> {
    let total = stages.iter().find(|stage| stage.name == "total")?.recent;
    (total.count > 0).then_some(total.p99_us as u64)
}

fn row(member: &MemberView, before: Option<Load>, stats: Option<&NodeStats>) -> Vec<String> {
    // None over a restart.
    let rate = |count: fn(Load) -> u64| {
        let (now, before) = member.load.zip(before)?;
        let ms = now.uptime_ms.checked_sub(before.uptime_ms)?;
        (1000 * count(now).checked_sub(count(before))?).checked_div(ms)
    };
    vec![
        member.id.to_string(),
        member.resp.clone(),
        table::role_word(member.role).into(),
        member.state.word().into(),
        known(rate(|load| load.commands), short),
        known(rate(|load| load.errors), short),
        known(stats.and_then(|it| recent_p99_us(&it.read_stages)), time),
        known(stats.and_then(|it| recent_p99_us(&it.write_stages)), time),
        known(member.load.map(|load| load.clients), short),
        known(member.lag, short),
        known(member.keys, short),
        known(member.load.map(|load| load.memory_bytes), size),
        known(member.disk_bytes, size),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_backend::facts;
    use talus_admin::backend::State;
    use talus_admin::stats::Times;

    #[test]
    fn rates_go_by_the_clock_of_each_node_and_hot_keys_are_added_up() {
        let view = |loads: [(u64, u64); 2]| {
            let mut view = ClusterView::from(facts(&[State::Healthy; 2]));
            for (member, (uptime_ms, commands)) in view.members.iter_mut().zip(loads) {
                let memory_bytes = 1 << 30;
                member.load =
                    Some(Load { uptime_ms, clients: 7, commands, errors: 0, memory_bytes });
            }
            view
        };
        let hot = |key: &str, per_second| HotKey { db: 0, key: Some(key.into()), per_second };
        let recent = Times { count: 1, p99_us: 2100.0, ..Times::default() };
        let write_stages = vec![Latency { name: "total".into(), recent, ..Latency::default() }];
        let hot_reads = vec![hot("cart", 900.0), hot("user", 800.0)];
        let first = NodeStats { write_stages, hot_reads, ..NodeStats::default() };
        let second = NodeStats { hot_writes: vec![hot("user", 300.0)], ..NodeStats::default() };
        let (now, before) = (view([(3000, 5100), (400, 9)]), view([(1000, 100), (9000, 0)]));
        let text = frame(&now, Some(&before), &[(1, first), (2, second)].into());
        let expected = [
            " cluster \"default\" · healthy: 2 of 2 nodes, can lose 0",
            " NODE  ADDRESS        ROLE    STATE    COMMANDS/s  ERRORS/s  READ P99  WRITE P99  CLIENTS  LAG  KEYS  MEMORY   DISK",
            "    1  10.0.0.1:6379  leader  healthy        2.5k         0         –     2.1 ms        7    0     5   1 GiB  1 MiB",
            "    2  10.0.0.2:6379  voter   healthy           –         –         –          –        7    0     5   1 GiB  1 MiB",
            "",
            " READS/s  WRITES/s  DB  HOT KEY",
            "     800       300   0  user",
            "     900         0   0  cart",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
    }
}
