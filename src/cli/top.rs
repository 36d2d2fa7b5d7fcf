//! `talus top`: how busy the members are, drawn again and again.

use super::cluster::Remote;
use super::failure::Failure;
use super::table::{self, Align, known, short, size};
use crate::admin::backend::{ClusterView, Load, MemberView};
use clap::Args;
use std::process::ExitCode;
use std::time::Duration;
use ureq::http::Method;

const COLUMNS: [(&str, Align); 11] = [
    ("NODE", Align::Right),
    ("ADDRESS", Align::Left),
    ("ROLE", Align::Left),
    ("STATE", Align::Left),
    ("COMMANDS/s", Align::Right),
    ("ERRORS/s", Align::Right),
    ("CLIENTS", Align::Right),
    ("LAG", Align::Right),
    ("KEYS", Align::Right),
    ("MEMORY", Align::Right),
    ("DISK", Align::Right),
];

#[derive(Args)]
pub struct Top {
    #[command(flatten)]
    remote: Remote,
    /// Seconds between two looks
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    interval: u64,
    /// End after so many looks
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
            let text = now.as_ref().map_or_else(Failure::lines, |now| frame(now, before.as_ref()));
            before = now.ok();
            if !table::redraw(&text) {
                break;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Rates are those since `before`.
fn frame(now: &ClusterView, before: Option<&ClusterView>) -> String {
    let load_before = |id| before?.members.iter().find(|member| member.id == id)?.load;
    let rows = now.members.iter().map(|member| row(member, load_before(member.id))).collect();
    let (sentence, members) = (table::sentence(now), table::print(&COLUMNS, rows));
    format!(" cluster \"{}\" · {sentence}\n{members}{}", now.name, table::busy(now))
}

fn row(member: &MemberView, before: Option<Load>) -> Vec<String> {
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
        table::state_word(member.state).into(),
        known(rate(|load| load.commands), short),
        known(rate(|load| load.errors), short),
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
    use crate::admin::backend::State;
    use crate::admin::tests::facts;

    #[test]
    fn rates_go_by_the_clock_of_each_node_and_not_over_its_restart() {
        let view = |loads: [(u64, u64); 2]| {
            let mut view = ClusterView::from(facts(&[State::Healthy; 2]));
            for (member, (uptime_ms, commands)) in view.members.iter_mut().zip(loads) {
                let memory_bytes = 1 << 30;
                member.load =
                    Some(Load { uptime_ms, clients: 7, commands, errors: 0, memory_bytes });
            }
            view
        };
        let text = frame(&view([(3000, 5100), (400, 9)]), Some(&view([(1000, 100), (9000, 0)])));
        let expected = [
            " cluster \"default\" · healthy: 2 of 2 nodes, can lose 0",
            " NODE  ADDRESS        ROLE    STATE    COMMANDS/s  ERRORS/s  CLIENTS  LAG  KEYS  MEMORY   DISK",
            "    1  10.0.0.1:6379  leader  healthy        2.5k         0        7    0     5   1 GiB  1 MiB",
            "    2  10.0.0.2:6379  voter   healthy           –         –        7    0     5   1 GiB  1 MiB",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
    }
}
