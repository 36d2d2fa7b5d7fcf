//! The table of `talus cluster status`, and numbers as people read them.

use std::io::{IsTerminal, Write};
use talus_admin::backend::{ClusterView, Health, MemberView, Role, State};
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
    let members = view.members.iter().map(|member| row(view, member).to_vec()).collect();
    let table = print(&COLUMNS, members);
    let warnings: String = view.warnings.iter().map(|warning| format!(" ! {warning}\n")).collect();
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
    let parts = [
        Some(format!(
            "quorum {} of {} voters, {} there",
            quorum.needed, quorum.voters, quorum.reachable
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

fn next(view: &ClusterView) -> Option<String> {
    let member = |wanted: fn(&&MemberView) -> bool| view.members.iter().find(wanted);
    let votes = |member: &MemberView| matches!(member.role, Role::Leader | Role::Voter);
    if view.health == Health::NoQuorum && view.quorum.holds() {
        return Some("wait for the election".into());
    }
    if let Some(diverged) = member(|member| member.state == State::Diverged) {
        return Some(format!("`talus cluster rebuild {}`", diverged.id));
    }
    if let Some(refused) = member(|member| member.state == State::Refused) {
        return Some(format!("`talus cluster remove {}`, and let it join again", refused.id));
    }
    if let Some(away) = member(|member| member.state == State::Unreachable) {
        let replace = format!(", or `talus cluster replace {} NEW`", away.id);
        let can_replace = votes(away) && view.health != Health::NoQuorum;
        return Some(format!("start node {}{}", away.id, if can_replace { &replace } else { "" }));
    }
    if let Some(drained) = member(|member| member.state == State::Drained) {
        return Some(format!("restart node {0}, or `talus cluster undrain {0}`", drained.id));
    }
    let learner =
        |member: &&MemberView| member.role == Role::Learner && member.state == State::Healthy;
    member(learner).map(|learner| format!("`talus cluster promote {}`", learner.id))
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
