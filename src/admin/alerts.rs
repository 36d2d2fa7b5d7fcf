//! What is wrong with a cluster, and the command that mends it: the rules of `talus doctor` and `/v1/alerts`.

use super::backend::{ClusterView, Health, MemberView, ShardSummary, State};
use super::failure::Failure;
use super::refusal::Refusal;
use super::routes::{Backend, Output};
use axum::Json;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use utoipa::ToSchema;

/// The cluster warning for a log time that is ahead. Unlike other warnings, it makes the cluster degraded.
#[doc(hidden)]
pub const LOG_TIME_AHEAD: &str = "log time is ahead of the clocks (talus_log_time_ahead_seconds), so keys \
    with absolute expiry times expire early; correct the clocks, then wait for them to catch up or \
    restore a backup into a new cluster";

pub(crate) fn is_log_time_ahead(warnings: &[String]) -> bool {
    warnings.iter().any(|warning| warning == LOG_TIME_AHEAD)
}

/// Severity of a finding, which is also the exit code of `talus doctor`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Grade {
    /// Nothing is wrong.
    Ok = 0,
    /// An operator should investigate.
    Warning = 1,
    /// Clients are not served.
    Failure = 2,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// Severity.
    pub grade: Grade,
    /// What was checked.
    #[schema(example = "members")]
    pub topic: String,
    /// The condition found and its impact.
    pub text: String,
    /// Suggested fix.
    pub mend: Option<String>,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let grade = ["ok", "warn", "FAIL"][self.grade as usize];
        writeln!(f, " {grade:<4}  {:<11} {}", self.topic, self.text)?;
        self.mend.iter().try_for_each(|mend| writeln!(f, "{:19}fix: {mend}", ""))
    }
}

impl Finding {
    #[doc(hidden)]
    pub fn of(topic: &str, failure: Failure) -> Vec<Self> {
        let finding =
            |(text, mend)| Self { grade: Grade::Failure, topic: topic.into(), text, mend };
        failure.into_reasons().into_iter().map(finding).collect()
    }

    #[doc(hidden)]
    pub fn ok(topic: &str, text: impl Into<String>) -> Self {
        Self { grade: Grade::Ok, topic: topic.into(), text: text.into(), mend: None }
    }

    /// Makes it a warning if `is_bad`, and says `why` that matters.
    #[doc(hidden)]
    pub fn warn_if(self, is_bad: bool, why: &str, mend: impl Into<String>) -> Self {
        if !is_bad {
            return self;
        }
        let text = format!("{}: {why}", self.text);
        Self { grade: Grade::Warning, text, mend: Some(mend.into()), ..self }
    }

    #[doc(hidden)]
    pub fn warning(topic: &str, text: impl Into<String>, mend: Option<String>) -> Self {
        Self { grade: Grade::Warning, mend, ..Self::ok(topic, text) }
    }

    #[doc(hidden)]
    pub fn failure(topic: &str, text: impl Into<String>, mend: impl Into<String>) -> Self {
        Self { grade: Grade::Failure, mend: Some(mend.into()), ..Self::ok(topic, text) }
    }
}

/// Lists active alerts with suggested fixes, most severe first.
#[utoipa::path(get, path = "/v1/alerts", responses(
    (status = 200, body = Vec<Finding>),
    (status = 401, body = Refusal),
))]
#[doc(hidden)]
pub async fn alerts(backend: Backend) -> Output<Vec<Finding>> {
    Ok(Json(backend.alerts().await?))
}

/// Those that are not in order, the worst first.
pub fn of(findings: impl IntoIterator<Item = Finding>) -> Vec<Finding> {
    let mut alerts = Vec::from_iter(findings.into_iter().filter(|it| it.grade > Grade::Ok));
    alerts.sort_by_key(|alert| Reverse(alert.grade));
    alerts
}

/// Of a cluster that has a location for backups. What fails or is overdue is among its warnings.
pub fn backups(state: impl Into<String>, is_any_verified: bool) -> Finding {
    let mend = "talus backup create, or talus backup schedule --every 1day";
    Finding::ok("backups", state).warn_if(!is_any_verified, "the data may not be recoverable", mend)
}

/// All that a view tells, also what is in order.
pub fn judge(view: &ClusterView) -> Vec<Finding> {
    let mut findings = vec![quorum(view), versions(view)];
    findings.extend(view.shard_findings());
    let others = [
        (
            "members",
            "all are healthy",
            view.members.iter().filter_map(|it| member(view, it)).collect(),
        ),
        ("network", "all running members can reach each other", unreached(view)),
        (
            "machines",
            "clocks agree, disk space is sufficient, node identities are unique",
            warnings(view),
        ),
    ];
    for (topic, fine, troubles) in others {
        findings.extend(troubles.is_empty().then(|| Finding::ok(topic, fine)));
        let finding = |(text, mend): Trouble| Finding::warning(topic, text, mend);
        findings.extend(troubles.into_iter().map(finding));
    }
    findings
}

/// What is wrong, and what mends it.
type Trouble = (String, Option<String>);

fn quorum(view: &ClusterView) -> Finding {
    if view.health == Health::NoQuorum {
        return Finding::failure("quorum", view.sentence(), view.quorum_advice());
    }
    let (shards, voters) = (view.shards.as_ref(), view.quorum.voters);
    let finding = Finding::ok("quorum", format!("{}{}", view.quorum, ShardSummary::suffix(shards)));
    let why = match voters {
        1 => "one voter survives no failure".into(),
        _ => format!("{voters} voters tolerate no more failures than {}", voters - 1),
    };
    let is_weak = voters == 1 || voters.is_multiple_of(2);
    if view.members.iter().any(|member| member.joining) {
        return finding.warn_if(is_weak, &why, "wait for the joining nodes to become voters");
    }
    if let Some(shards) = shards.filter(|it| it.weakest.is_some()) {
        let is_configured = voters < 3 && shards.under_replicated.is_empty();
        return finding.warn_if(is_configured, &why, "set shards.voters to 3 on every node");
    }
    let any = view.members.iter().find(|member| member.id == view.node);
    let mend = format!(
        "add a voter on another machine: talus serve --join {}",
        any.map_or("", |it| &it.resp)
    );
    finding.warn_if(is_weak, &why, mend)
}

fn versions(view: &ClusterView) -> Finding {
    let named =
        |it: &MemberView| Some(format!("{} (feature level {})", it.version.as_ref()?, it.level?));
    let versions = Vec::from_iter(view.members.iter().filter_map(named).collect::<BTreeSet<_>>());
    let mend = "for one node at a time: talus cluster drain MEMBER, then restart it with the newest \
         version";
    let finding = Finding::ok("versions", versions.join(", "));
    if let Some(hold) = view.level_hold().filter(|_| versions.len() == 1) {
        let why = format!("the cluster is at feature level {}, {hold}", view.level);
        return finding.warn_if(true, &why, "when no rollback is needed: talus cluster finalize");
    }
    finding.warn_if(
        versions.len() > 1,
        "new features are unavailable until all nodes are upgraded",
        mend,
    )
}

fn member(view: &ClusterView, member: &MemberView) -> Option<Trouble> {
    let MemberView { id, resp, state, .. } = member;
    let repair = match member.repair_in_s.filter(|_| view.quorum.holds()) {
        None => String::new(),
        Some(0) => ", and its replicas are rebuilt as other nodes can take them".into(),
        Some(seconds) => format!(", and its replicas are due for repair in {seconds} s"),
    };
    let text = format!("node {id} at {resp} is {}{repair}", state.word());
    Some((text, Some(view.member_advice(member)?)))
}

/// Members that run, and that another one does not reach where they say they are.
fn unreached(view: &ClusterView) -> Vec<Trouble> {
    let there = || view.members.iter().filter(|member| member.state.takes_part());
    let pairs = there().flat_map(|from| there().map(move |to| (from, to)));
    let trouble = |(from, to): (&MemberView, &MemberView)| {
        let mend = format!("open that port, or start node {} with --advertise HOST", to.id);
        (format!("node {} cannot reach node {} at {}", from.id, to.id, to.rpc), Some(mend))
    };
    pairs.filter(|(from, to)| from.unheard.contains(&to.id)).map(trouble).collect()
}

fn warnings(view: &ClusterView) -> Vec<Trouble> {
    let trouble = |warning: &String| match warning.rsplit_once("; ") {
        Some((text, mend)) => (text.into(), Some(mend.into())),
        None => (warning.clone(), None),
    };
    view.warnings.iter().map(trouble).collect()
}

impl State {
    /// As people read it.
    pub fn word(self) -> &'static str {
        match self {
            State::Healthy => "healthy",
            State::CatchingUp => "catching up",
            State::Drained => "drained",
            State::Unreachable => "unreachable",
            State::Refused => "refused",
            State::Diverged => "DIVERGED",
        }
    }
}

impl ClusterView {
    /// Names the members that support a higher feature level but hold the current one.
    #[doc(hidden)]
    pub fn level_hold(&self) -> Option<String> {
        self.level_blockers(true).map(|nodes| format!("held by node.feature_level_max on {nodes}"))
    }

    /// Names the members that block a higher feature level because they are older or unreachable.
    #[doc(hidden)]
    pub fn level_delay(&self) -> Option<String> {
        self.level_blockers(false).map(|nodes| format!("held up by {nodes}"))
    }

    fn level_blockers(&self, supports_more: bool) -> Option<String> {
        let blockers = self.members.iter().filter(|it| self.level_held_up_by.contains(&it.id));
        let blockers = blockers.filter(|it| (it.level > Some(self.level)) == supports_more);
        match Vec::from_iter(blockers.map(|it| it.id.to_string())).as_slice() {
            [] => None,
            [id] => Some(format!("node {id}")),
            ids => Some(format!("nodes {}", ids.join(", "))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::facts;

    fn troubles(states: &[State], change: impl FnOnce(&mut [MemberView])) -> Vec<String> {
        let mut facts = facts(states);
        change(&mut facts.members);
        let findings = judge(&facts.into()).into_iter().filter(|it| it.grade > Grade::Ok);
        findings.map(|finding| finding.text).collect()
    }

    #[test]
    fn what_is_wrong_with_a_cluster_is_found() {
        let three = [State::Healthy; 3];
        assert!(troubles(&three, |_| ()).is_empty());
        assert!(
            troubles(&three[..2], |_| ())[0].ends_with("2 voters tolerate no more failures than 1")
        );
        assert!(troubles(&three, |all| all[1].level = Some(2))[0].contains("(feature level 2)"));
        let one_way = troubles(&three, |all| all[1].unheard = vec![3]);
        assert_eq!(one_way, ["node 2 cannot reach node 3 at 10.0.0.3:16379"]);
        let away = troubles(&[State::Healthy, State::Healthy, State::Unreachable], |all| {
            all[1].unheard = vec![3]
        });
        assert_eq!(away, ["node 3 at 10.0.0.3:6379 is unreachable"]);
    }

    #[test]
    fn the_worst_comes_first_and_each_says_what_to_do() {
        let mut facts = facts(&[State::Healthy, State::Unreachable, State::Unreachable]);
        facts.warnings = vec!["the disk of node 1 is full; make room on it".into()];
        let alerts = of([backups("none", false)].into_iter().chain(judge(&facts.into())));
        let topics = Vec::from_iter(alerts.iter().map(|alert| &alert.topic));
        assert_eq!(topics, ["quorum", "backups", "members", "members", "machines"]);
        assert!(alerts.iter().all(|alert| alert.mend.is_some()));
        assert_eq!(alerts[4].mend.as_deref(), Some("make room on it"));
    }
}
