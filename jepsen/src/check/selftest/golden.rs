//! Golden histories: each says in its name which checker must say what of it.
//!
//! `CHECKER-VERDICT-what.edn`; where the verdict is `invalid`, one of the anomalies that the checker
//! found is named `what`, or `what` begins with it. `history-unknown-N-what.edn` is malformed in line
//! N, and `crashes-VERDICT-what.log` is a node's log. Those that end in `-by-MUTANT` are [recorded].
//!
//! [recorded]: super::recorded

use serde_json::Value as Json;

use super::{Outcome, checker, coverage, differs};
use crate::check::{Finding, Verdict, crashes, unreadable};
use crate::cluster::{Role, Sample};
use crate::history::{Format, History};

/// The size of the clusters in golden histories of availability and coverage.
pub(super) const NODES: u32 = 3;

/// What golden histories of coverage have to cover.
pub(super) fn expected() -> coverage::Expected {
    let faults = vec!["partition".to_owned()];
    coverage::Expected { nodes: NODES, faults, operations_min: 2, ..Default::default() }
}

/// What golden histories of installed snapshots have to cover.
pub(super) fn expected_installs() -> coverage::Expected {
    coverage::Expected { faults: vec!["snapshot".to_owned()], installs: true, ..expected() }
}

/// What golden histories of elections have to cover: node 1 says for ten seconds that it leads term 1,
/// and the others say so too.
pub(super) fn expected_elections() -> coverage::Expected {
    let said = |tenth: u64, node| Sample {
        time: tenth * 100_000_000,
        node,
        role: if node == 1 { Role::Leader } else { Role::Follower },
        term: 1,
        leader: Some(1),
    };
    let roles = (0..100).flat_map(|tenth| (1..=NODES).map(move |node| said(tenth, node)));
    coverage::Expected { faults: Vec::new(), roles: Some(roles.collect()), ..expected() }
}

macro_rules! history {
    ($name:literal) => {
        ($name, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/histories/", $name)))
    };
}

/// File names and contents, as `build.rs` has listed them: the binary carries them.
pub(super) const HISTORIES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/histories.rs"));

pub(super) fn all() -> Vec<Outcome> {
    let judged = |(name, text): &(&str, &str)| Outcome {
        name: (*name).to_owned(),
        failure: judge(name, text),
    };
    HISTORIES.iter().map(judged).collect()
}

/// What is wrong with what its checker says.
fn judge(name: &str, text: &str) -> Option<String> {
    let mut parts = name.splitn(3, '-');
    let (Some(subject), Some(verdict), Some(what)) = (parts.next(), parts.next(), parts.next())
    else {
        return Some("no name of the form CHECKER-VERDICT-what".to_owned());
    };
    let wanted = match verdict {
        "valid" => Verdict::Valid,
        "unknown" => Verdict::Unknown,
        "invalid" => Verdict::Invalid,
        other => return Some(format!("{other} is no verdict")),
    };
    let finding = match examine(subject, text) {
        Ok(finding) => finding,
        Err(why) => return Some(why),
    };
    differs(&finding, wanted).or_else(|| unlike(subject, wanted, what, &finding))
}

fn examine(subject: &str, text: &str) -> Result<Finding, String> {
    if subject == "crashes" {
        return Ok(crashes::check(&[(1, text.to_owned())]));
    }
    match History::parse(text.as_bytes(), Format::Edn) {
        Err(malformed) if subject == "history" => Ok(unreadable(&malformed)),
        Err(malformed) => Err(malformed.to_string()),
        Ok(history) => match checker(subject) {
            Some(check) => Ok(check(&history)),
            None => Err(format!("there is no checker {subject}")),
        },
    }
}

/// The right verdict for the wrong reason is wrong.
fn unlike(subject: &str, verdict: Verdict, what: &str, finding: &Finding) -> Option<String> {
    let summary = &finding.summary;
    let alike = match (subject, verdict) {
        ("history", _) => {
            let line = what.split('-').next().unwrap_or_default();
            summary.starts_with(&format!("line {line}:"))
        }
        // Linearizability has one anomaly only.
        ("wgl", _) => true,
        (_, Verdict::Invalid) => names(finding).iter().any(|name| what.starts_with(name)),
        _ => true,
    };
    (!alike).then(|| format!("found something else: {summary}"))
}

/// The anomalies that were found: a list of them, or a map by their names.
fn names(finding: &Finding) -> Vec<&str> {
    match &finding.details["anomalies"] {
        Json::Object(groups) => groups.keys().map(String::as_str).collect(),
        Json::Array(all) => all.iter().filter_map(|one| one["name"].as_str()).collect(),
        _ => Vec::new(),
    }
}
