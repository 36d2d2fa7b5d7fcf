//! The table of `talus cluster status`, and numbers as people read them.

use std::io::{IsTerminal, Write};
use talus_admin::backend::{ClusterView, Health, MemberView, Role, ShardSummary, State};
use talus_base::units::scaled;
pub use talus_base::units::size;

const COLUMNS: [(&str, Align); 11] = [
    ("NODE", Align::Left),
    ("ADDRESS", Align::Left),
    ("ROLE", Align::Left),
    ("STATE", Align::Left),
    ("TERM", Align::Right),
    ("APPLIED", Align::Right),
    ("LAG", Align::Right),
    ("KEYS", Align::Right),
    ("DISK", Align::Right),
    ("RTT", Align::Right),
    ("VERSION", Align::Left),
];

const NONE: &str = "–";

#[derive(Clone, Copy, PartialEq)]
pub enum Align {
    Left,
    Right,
}

/// The members, the quorum, what might be done next, and warnings.
pub fn status(view: &ClusterView) -> String {
    let has_zones = view.members.iter().any(|member| member.zone.is_some());
    let columns = COLUMNS.into_iter().chain(has_zones.then_some(("ZONE", Align::Left)));
    let cells = |member: &MemberView| {
        let zone = has_zones.then(|| member.zone.clone().unwrap_or_else(|| NONE.into()));
        Vec::from_iter(row(view, member).into_iter().chain(zone))
    };
    let table = print(&Vec::from_iter(columns), view.members.iter().map(cells).collect());
    let shards = view.shard_findings().into_iter();
    let shards = shards.map(|it| format!("{}; {}", it.text, it.mend.unwrap_or_default()));
    let warnings: String =
        shards.chain(view.warnings.clone()).map(|it| format!(" ! {it}\n")).collect();
    format!("{table}{} {}\n{warnings}", busy(view), summary(view))
}

/// Prints a text in the place of the last one; below it if that is no terminal. Returns whether anybody reads it.
pub fn redraw(text: &str) -> bool {
    let mut out = std::io::stdout();
    let clear = if out.is_terminal() { "\x1b[2J\x1b[H" } else { "\n" };
    write!(out, "{clear}{text}").and_then(|()| out.flush()).is_ok()
}

/// A line for each node that is busy.
pub fn busy(view: &ClusterView) -> String {
    let members = view.members.iter().filter(|member| !member.busy.is_empty());
    members.map(|member| format!(" node {}: {}\n", member.id, member.busy.join(", "))).collect()
}

/// Pads cells to columns; the last one is not padded.
pub fn print(columns: &[(&str, Align)], rows: Vec<Vec<String>>) -> String {
    let head = columns.iter().map(|(name, _)| name.to_string()).collect();
    let rows: Vec<Vec<String>> = [head].into_iter().chain(rows).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<usize> = (0..columns.len()).map(|column| width(column).unwrap_or(0)).collect();
    let cell = |(text, ((_, align), width)): (&String, (&(&str, Align), &usize))| {
        let pad = " ".repeat(width - text.chars().count());
        if *align == Align::Right { pad + text } else { text.clone() + &pad }
    };
    let line = |row: &Vec<String>| {
        let cells: Vec<String> = row.iter().zip(columns.iter().zip(&widths)).map(cell).collect();
        format!(" {}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// A number, or a dash.
pub fn known(number: Option<u64>, print: fn(u64) -> String) -> String {
    number.map_or_else(|| NONE.to_string(), print)
}

fn row(view: &ClusterView, member: &MemberView) -> [String; 11] {
    let here = member.id == view.node;
    [
        format!("{:>2} {}", member.id, if here { "*" } else { " " }),
        member.resp.clone(),
        role_word(member.role).into(),
        member.state.word().into(),
        known(member.term, |term| term.to_string()),
        known(member.applied, grouped),
        known(member.lag, short),
        known(member.keys, short),
        known(member.disk_bytes, size),
        known(member.rtt_us.filter(|_| !here), time),
        member.version.clone().unwrap_or_else(|| NONE.into()),
    ]
}

pub fn role_word(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Voter => "voter",
        Role::Learner => "learner",
        Role::Replica => "replica",
    }
}

fn summary(view: &ClusterView) -> String {
    let quorum = &view.quorum;
    // With shards, the number does not follow from the list of members.
    let shows_spare = view.shards.is_some() && quorum.holds();
    let spare = if shows_spare { format!(", can lose {}", quorum.spare) } else { String::new() };
    let parts = [
        Some(format!(
            "quorum {} of {} voters, {} there{spare}{}",
            quorum.needed,
            quorum.voters,
            quorum.reachable,
            ShardSummary::suffix(view.shards.as_ref())
        )),
        Some(level(view)),
        view.recovered_from.as_ref().map(|lost| format!("recovered from cluster {lost}")),
        view.commit_p99_us.map(|us| format!("commit p99 {}", time(us))),
        next(view).map(|next| format!("next: {next}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" · ")
}

fn level(view: &ClusterView) -> String {
    let level = format!("feature level {}", view.level);
    let parts = [Some(level), view.level_delay(), view.level_hold()];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// The most urgent advice, as the alerts give it.
fn next(view: &ClusterView) -> Option<String> {
    if view.health == Health::NoQuorum {
        return Some(view.quorum_advice());
    }
    let in_state = |state: State| view.members.iter().find(|member| member.state == state);
    let states = [State::Diverged, State::Refused, State::Unreachable, State::Drained];
    if let Some(member) = states.into_iter().find_map(in_state) {
        return view.member_advice(member);
    }
    if let Some(member) = view.members.iter().find(|member| member.joining) {
        return Some(format!("wait for node {}, which is joining", member.id));
    }
    let voters = view.members.iter().filter(|it| matches!(it.role, Role::Leader | Role::Voter));
    let is_ready =
        |it: &&MemberView| it.role == Role::Learner && it.state == State::Healthy && !it.standby;
    let learner = view.members.iter().find(is_ready)?;
    (voters.count() < raft::VOTERS_MAX).then(|| format!("`talus cluster promote {}`", learner.id))
}

/// `481022` as `481 022`.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// Three digits and a unit: `20.7k`, `1.2M`.
pub fn short(number: u64) -> String {
    scaled(number as f64, 1000.0, &["", "k", "M", "G", "T"], "")
}

/// `0.4 ms`, `2.1 ms`, `1.3 s`.
pub fn time(us: u64) -> String {
    match us {
        0..1_000_000 => format!("{:.1} ms", us as f64 / 1e3),
        _ => format!("{:.1} s", us as f64 / 1e6),
    }
}
