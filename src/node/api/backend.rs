//! Administration of this node, behind HTTP and gRPC.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use proto::node::v1::StatusRequest;
use proto::node::v1::cluster_client::ClusterClient;
use raft::{Node, NodeId, Status};
use resp::ReplyError;
use serde::{Deserialize, Serialize};
use storage::SLOTS;

use super::orders::{self, Order};
use super::service::ask_digest;
use super::{data, guests, stats};
use crate::backup;
use crate::maintenance::level::{self, Support};
use crate::maintenance::verify;
use crate::membership::{changes, recovery};
use crate::shards::operator;
use talus_admin::alerts::{self, Finding};
use talus_admin::backend::{
    Answer, Load, Login, MemberView, Reader, Right, Role, State, open_members,
};
use talus_admin::backup::{BackupView, Interval};
use talus_admin::commands::{Batch, Replies};
use talus_admin::refusal::Code;
use talus_admin::routes::Recovery;
use talus_admin::shards::{Reshard, ShardsView, SplitPreview};
use talus_admin::stats::{Event, Stats};
use talus_admin::{
    Action, AdminBackend, ClusterFacts, ClusterView, DigestView, Done, Preflight, Refusal,
};
use talus_backup::{Job, Task};
use talus_base::clock::wall_clock_ms;
use talus_base::config::live::Shown;
use talus_base::identity::Marks;
use talus_commands::effects::{Page, Watch};
use talus_commands::export::Format;
use talus_commands::feature_level;
use talus_server::{Allocator, Export, Replica, Server};

/// What a node says about itself to another.
#[derive(Debug, Clone, Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) node: NodeId,
    pub(crate) cluster: String,
    pub(crate) term: u64,
    pub(crate) committed: u64,
    pub(crate) applied: u64,
    /// The entry that the members come from.
    pub(crate) membership_index: u64,
    pub(crate) members: Vec<NodeId>,
    pub(crate) keys: u64,
    pub(crate) disk_bytes: u64,
    pub(crate) version: String,
    /// Whether clients need a password; an older node does not say.
    pub(crate) requires_password: Option<bool>,
    /// The highest feature level that its version knows.
    pub(crate) level: u32,
    /// Its `node.feature_level_max`.
    pub(crate) level_max: u32,
    /// How far its log time is ahead of the clocks.
    pub(crate) log_time_ahead_ms: u64,
    /// Why it serves nobody.
    pub(crate) barred: Option<String>,
    /// What it must not forget.
    pub(crate) marks: Marks,
    /// Whether it may be stopped at any time.
    pub(crate) drained: bool,
    /// Whether its data is still on its way to it, in however few entries.
    pub(crate) is_syncing: bool,
    /// Whether it keeps asking to become a voter.
    pub(crate) is_joining: bool,
    /// Whether it takes no part, because its disk is stalled.
    pub(crate) is_withdrawn: bool,
    /// Members of which it has refused a process that lives.
    pub(crate) doubles: Vec<NodeId>,
    pub(crate) digest: Option<String>,
    pub(crate) error: Option<String>,
    /// See [`MemberView`].
    pub(crate) unheard: Vec<NodeId>,
    pub(crate) load: Option<Load>,
    /// What takes long there now.
    pub(crate) busy: Vec<String>,
    /// What is wrong with its machine.
    pub(crate) warnings: Vec<String>,
}

/// What this node says about itself; the digest is taken when its state is at `digest_at`.
pub(crate) async fn report(server: &Arc<Server>, replica: &Arc<Replica>, digest_at: u64) -> Report {
    let status = replica.consensus.status();
    let mut warnings = crate::maintenance::events::warnings(&replica.consensus);
    warnings.extend(server.transaction_warnings());
    let mut report = Report {
        node: status.node,
        cluster: replica.identity.cluster().to_string(),
        term: status.term,
        committed: status.committed,
        applied: status.applied,
        membership_index: status.membership_index,
        members: status.members.keys().copied().collect(),
        keys: server.shards.load().stats().keys(),
        disk_bytes: replica.disk_bytes(),
        version: env!("CARGO_PKG_VERSION").into(),
        busy: busy(server),
        warnings,
        requires_password: Some(server.requires_password()),
        level: feature_level(),
        level_max: server.config.now().node.feature_level_max,
        log_time_ahead_ms: server.log_time_ahead_ms(),
        barred: replica.barred().map(|barred| barred.why(&format!("node {}", status.node))),
        marks: replica.marked().marks,
        unheard: crate::maintenance::events::unheard(&replica.consensus, &status).collect(),
        load: Some(load(server)),
        drained: replica.is_drained(),
        is_syncing: server.shards.load().is_syncing(),
        is_joining: replica.is_joining(),
        is_withdrawn: replica.consensus.is_withdrawn(),
        doubles: replica.consensus.doubles(),
        ..Report::default()
    };
    report.warnings.extend(super::gate::warnings(server, status.node));
    report.warnings.extend(server.setting_differences(status.node));
    report.warnings.extend(operator::warning(&server.shards.load()));
    report.warnings.extend(crate::backup::restore::warning(&server.shards.load()));
    report.warnings.extend(server.backups.warnings(
        status.node,
        status.is_leader(),
        wall_clock_ms(),
    ));
    if digest_at > 0 {
        match replica.digest(digest_at, 0..SLOTS).await {
            Ok(digest) => report.digest = digest,
            Err(reason) => report.error = Some(reason),
        }
    }
    report
}

fn load(server: &Server) -> Load {
    let counters = &server.telemetry.counters;
    Load {
        uptime_ms: server.started.elapsed().as_millis() as u64,
        clients: server.clients.len() as u64,
        commands: counters.commands_processed.get(),
        errors: counters.errors_replied.get(),
        memory_bytes: Allocator::now().allocated,
    }
}

/// What has kept this node busy for a while, with the time it took so far.
fn busy(server: &Server) -> Vec<String> {
    const WORTH_MENTION: Duration = Duration::from_millis(100);
    let tasks = server.shards.load().replicas().into_iter().flat_map(|it| it.consensus.tasks());
    let shard = tasks.map(|(what, time)| (what.to_owned(), time));
    let long = shard.chain(server.long.running()).filter(|(_, time)| *time >= WORTH_MENTION);
    long.map(|(what, time)| format!("{what} for {:.1} s", time.as_secs_f64())).collect()
}

/// See the module.
pub(crate) struct Backend {
    server: Arc<Server>,
}

impl Backend {
    pub fn new(server: Arc<Server>) -> Self {
        Self { server }
    }
}

/// The revision of a user whose password is right, and who has a right.
pub(crate) async fn vouch(server: &Server, login: &Login, right: Right) -> Result<u64, Refusal> {
    let request: Vec<Bytes> = right.request().iter().copied().map(Bytes::from).collect();
    let Login { address, user, password } = login;
    let vouched = server.vouch(*address, [user, password], &request, right != Right::Look);
    vouched.await.map(|user| user.revision).map_err(|error| not_admitted(&error))
}

fn not_admitted(error: &ReplyError) -> Refusal {
    match error {
        ReplyError::WrongPass => {
            Refusal::new(Code::Unauthorized, "the user or the password is wrong")
        }
        ReplyError::NoPerm(_) | ReplyError::Busy(_) => {
            Refusal::new(Code::Forbidden, error.to_string())
        }
        _ => Refusal::new(Code::NoLeader, format!("cannot check the user's permissions: {error}"))
            .help(
                "without a quorum, use admin.token, or a local request if admin.trust_local is on",
            ),
    }
}

/// How long a member may take to say how it is.
pub(crate) const REPORT_MAX: Duration = Duration::from_millis(700);

/// How long whoever asks for a snapshot waits for it, less than a request over HTTP may take.
const SNAPSHOT_MAX: Duration = Duration::from_secs(50);

impl AdminBackend for Backend {
    fn admit(&self, login: Login, right: Right) -> Answer<'_, ()> {
        Box::pin(async move { vouch(&self.server, &login, right).await.map(drop) })
    }

    fn ready(&self) -> Result<(), String> {
        self.server.shards.load().readiness()
    }

    fn cluster(&self) -> Answer<'_, ClusterView> {
        Box::pin(async move {
            stay(&self.server.replica.load())?;
            let (facts, support) = survey(&self.server).await;
            let level_held_up_by = level::blockers(facts.level, &support);
            Ok(ClusterView { level_held_up_by, ..facts.into() })
        })
    }

    fn finalize(&self) -> Answer<'_, Done> {
        Box::pin(async move {
            let done = orders::ask_leader(&self.server, Order::Finalize).await?;
            // Lets the caller use the new level on this node. The upgrade is final even if this fails.
            let _ = self.server.replica.load_full().consensus.read_index().await;
            Ok(done)
        })
    }

    fn run(&self, action: Action) -> Answer<'_, Done> {
        Box::pin(changes::run_at_leader(&self.server, action))
    }

    fn preflight(&self, action: Action) -> Answer<'_, Preflight> {
        Box::pin(orders::ask_leader(&self.server, Order::Preflight { action }))
    }

    fn snapshot(&self) -> Answer<'_, Done> {
        Box::pin(async move {
            let replica = self.server.replica.load_full();
            let taken = self.server.shards.load_full().snapshot(SNAPSHOT_MAX).await;
            let index = taken.map_err(|error| Refusal::new(Code::Timeout, error.to_string()))?;
            let node = replica.identity.node;
            let message = format!("node {node} has a snapshot of log index {index}");
            Ok(Done { message, id: Some(node), index: Some(index) })
        })
    }

    fn digest(&self) -> Answer<'_, DigestView> {
        Box::pin(async move {
            let replica = self.server.replica.load_full();
            stay(&replica)?;
            match replica.consensus.status().is_leader() {
                true => verify::digest(&self.server).await,
                false => ask_digest(&replica).await,
            }
        })
    }

    fn verify(&self, slots: Range<u16>) -> Answer<'_, DigestView> {
        Box::pin(orders::ask_leader(&self.server, Order::Verify { slots }))
    }

    fn recover(&self, confirmed: bool) -> Answer<'_, Done> {
        self.recover_with(Recovery { is_confirmed: confirmed, ..Recovery::default() })
    }

    fn recover_with(&self, request: Recovery) -> Answer<'_, Done> {
        Box::pin(recovery::recover(&self.server, request))
    }

    fn shards(&self) -> Answer<'_, ShardsView> {
        Box::pin(async move {
            stay(&self.server.replica.load())?;
            Ok(operator::view(&self.server).await)
        })
    }

    fn reshard(&self, asked: Reshard) -> Answer<'_, Done> {
        self.reshard_with(asked, false)
    }

    fn reshard_with(&self, asked: Reshard, keep_backlog: bool) -> Answer<'_, Done> {
        Box::pin(async move {
            stay(&self.server.replica.load())?;
            operator::reshard(&self.server, asked, keep_backlog).await
        })
    }

    fn preview_split(&self, asked: Reshard, keep_backlog: bool) -> Answer<'_, SplitPreview> {
        Box::pin(async move {
            stay(&self.server.replica.load())?;
            operator::preview_split(&self.server, asked, keep_backlog).await
        })
    }

    fn backups(&self) -> Answer<'_, BackupView> {
        Box::pin(backup::view(&self.server))
    }

    fn begin_backup(&self) -> Answer<'_, Job> {
        Box::pin(backup::assign(&self.server, Task::Create))
    }

    fn backup_jobs(&self) -> Answer<'_, Vec<Job>> {
        Box::pin(async { Ok(backup::jobs(&self.server).await) })
    }

    fn schedule_backups(&self, interval: Interval) -> Answer<'_, Done> {
        Box::pin(orders::ask_leader(&self.server, Order::ScheduleBackups { interval }))
    }

    fn export(&self, reader: Reader, format: Format) -> Answer<'_, Export> {
        Box::pin(data::export(&self.server, reader, format))
    }

    fn changes(&self, reader: Reader, watch: Watch) -> Answer<'_, Page> {
        Box::pin(data::changes(&self.server, reader, watch))
    }

    fn commands(&self, from: SocketAddr, reader: Reader, batch: Batch) -> Answer<'_, Vec<Replies>> {
        Box::pin(guests::run(&self.server, from, reader, batch))
    }

    fn renames(&self) -> talus_commands::acl::Renames {
        self.server.renames()
    }

    fn metrics(&self) -> String {
        self.server.metrics()
    }

    fn stats(&self, reader: Reader) -> Answer<'_, Stats> {
        Box::pin(async move {
            stay(&self.server.replica.load())?;
            Ok(stats::gather(&self.server, &reader).await)
        })
    }

    fn events(&self, since_ms: u64) -> Answer<'_, Vec<Event>> {
        Box::pin(async move { Ok(stats::history(&self.server, since_ms).await) })
    }

    fn alerts(&self) -> Answer<'_, Vec<Finding>> {
        Box::pin(async move {
            // This may be asked every second, so it uses the cached listing. Each backup job refreshes that.
            let known = self.server.backups.known.lock().clone();
            let is_any_verified = known.backups.as_ref().map(|_| known.verified_ms().is_some());
            let backups = is_any_verified.map(|is| alerts::backups("no backup is verified", is));
            Ok(alerts::of(alerts::judge(&self.cluster().await?).into_iter().chain(backups)))
        })
    }

    fn settings(&self) -> Vec<Shown> {
        self.server.config.show()
    }

    fn settings_of(&self, member: u64) -> Answer<'_, Vec<Shown>> {
        Box::pin(orders::give(&self.server, member, Order::Settings))
    }

    fn migration(&self) -> Answer<'_, talus_migrate::Status> {
        Box::pin(crate::migration::status(&self.server))
    }

    fn migrate(&self, order: talus_admin::migration::Order) -> Answer<'_, Done> {
        Box::pin(crate::migration::carry_out(&self.server, order))
    }
}

/// Whether this node has a part in the cluster that clients look for here: what else it knows is out
/// of date, or of another one.
pub(crate) fn stay(replica: &Replica) -> Result<(), Refusal> {
    let Some(barred) = replica.barred() else { return Ok(()) };
    let text = barred.why(&format!("node {}", replica.identity.node));
    let help = format!("use another node; {}", barred.help());
    Err(Refusal::new(Code::Removed, text).help(help))
}

/// Asks every member how it is.
pub(crate) async fn facts(server: &Arc<Server>) -> ClusterFacts {
    survey(server).await.0
}

/// The facts, and the feature levels that each member supports and accepts.
async fn survey(server: &Arc<Server>) -> (ClusterFacts, Vec<(NodeId, Support)>) {
    let replica = server.replica.load_full();
    let status = replica.consensus.status();
    let asked = status.members.iter().map(|(id, node)| ask(server, &replica, *id, node));
    let reports: BTreeMap<NodeId, Asked> = join_all(asked).await.into_iter().collect();
    let committed = reports.values().filter_map(|a| a.report.as_ref().ok()).map(|r| r.committed);
    let committed = committed.max().unwrap_or(0).max(status.committed);
    let member =
        |(id, node): (&NodeId, &Node)| member_view(*id, node, &status, reports.get(id), committed);
    let members: Vec<MemberView> = status.members.iter().map(member).collect();
    let answered = reports.values().filter_map(|asked| asked.report.as_ref().ok());
    let mut given_up = answered.clone().filter_map(|report| report.marks.given_up.last());
    let cluster = replica.identity.cluster().to_string();
    let recovered_from = given_up.find(|lost| **lost != cluster).cloned();
    let mut warnings = warnings(answered, &status);
    warnings.extend(open_members(&members));
    let support = reports.iter().map(|(id, it)| (*id, Support::of(it.report.as_ref().ok())));
    let mut facts = ClusterFacts {
        cluster,
        recovered_from,
        name: replica.identity.cluster_name.clone(),
        node: replica.identity.node,
        leader: status.leader,
        term: status.term,
        committed,
        level: replica.level(),
        commit_p99_us: commit_p99_us(server),
        voter_sets: voter_sets(&status),
        shards: Vec::new(),
        shards_short_of_voters: 0,
        warnings,
        members,
    };
    crate::shards::report::add_to(&mut facts, server);
    (facts, support.collect())
}

pub(crate) fn voter_sets(status: &Status) -> Vec<Vec<NodeId>> {
    status.voter_sets.iter().map(|set| set.iter().copied().map(raft::node_of).collect()).collect()
}

/// Clock skew and small clock corrections explain a lead of up to this much.
const LOG_TIME_AHEAD_MS_MAX: u64 = 2000;

/// What the members say that somebody should look at.
fn warnings<'a>(reports: impl Iterator<Item = &'a Report> + Clone, status: &Status) -> Vec<String> {
    let doubles: BTreeSet<NodeId> = reports.clone().flat_map(|it| it.doubles.clone()).collect();
    let double = |id: &NodeId| {
        format!(
            "two data directories have the identity of node {id}, and one of them was refused; \
             remove the node, and let it join again with an empty --data-dir"
        )
    };
    let doubles = doubles.iter().filter(|id| status.members.contains_key(*id)).map(double);
    let of_member = |it: &Report| {
        let barred = it.barred.iter().map(|why| format!("{why}; its log says what to do"));
        Vec::from_iter(barred.chain(it.warnings.clone()))
    };
    let is_ahead = reports.clone().any(|it| it.log_time_ahead_ms > LOG_TIME_AHEAD_MS_MAX);
    let log_time = is_ahead.then(|| alerts::LOG_TIME_AHEAD.to_owned());
    reports.flat_map(of_member).chain(doubles).chain(log_time).collect()
}

fn commit_p99_us(server: &Server) -> Option<u64> {
    let times = server.telemetry.write.total.recent();
    times.percentile(99.0).map(|time| time.as_micros() as u64)
}

/// What came of asking a member.
struct Asked {
    report: Result<Report, String>,
    took: Option<Duration>,
}

async fn ask(
    server: &Arc<Server>,
    replica: &Arc<Replica>,
    id: NodeId,
    node: &Node,
) -> (NodeId, Asked) {
    if id == replica.identity.node {
        let report = Ok(report(server, replica, 0).await);
        return (id, Asked { report, took: None });
    }
    let begun = talus_base::clock::now();
    // Where the log has it: requests are not forwarded to a new address before.
    let report = ask_soon(replica, node).await.and_then(|report| match report.node {
        found if found == id => Ok(report),
        found => Err(format!("node {found} answers at its address")),
    });
    (id, Asked { report, took: Some(begun.elapsed()) })
}

/// The report of whoever answers soon at an address.
pub(crate) async fn ask_soon(replica: &Replica, node: &Node) -> Result<Report, String> {
    let asked = tokio::time::timeout(REPORT_MAX, ask_remote(replica, node, 0));
    asked.await.map_err(|_| "did not answer in time")?
}

/// The same where a member is now: without a leader, the log does not learn of a move.
pub(crate) async fn ask_member(
    replica: &Replica,
    id: NodeId,
    logged: &Node,
) -> Result<Report, String> {
    let node = Node { rpc: replica.consensus.rpc_of(id, logged), ..Node::default() };
    ask_soon(replica, &node).await
}

pub(crate) async fn ask_remote(
    replica: &Replica,
    node: &Node,
    digest_at: u64,
) -> Result<Report, String> {
    let channel = replica.peers.channel(node).map_err(|e| e.to_string())?;
    let reply = ClusterClient::new(channel).status(StatusRequest { digest_at }).await.map_err(
        |status| match status.code() {
            tonic::Code::Unavailable => "does not answer".into(),
            _ => status.message().to_owned(),
        },
    )?;
    serde_json::from_slice(&reply.into_inner().body).map_err(|e| e.to_string())
}

/// A member this far behind is catching up.
const LAG_MAX: u64 = 1000;

fn member_view(
    id: NodeId,
    node: &Node,
    status: &Status,
    asked: Option<&Asked>,
    committed: u64,
) -> MemberView {
    let report = asked.and_then(|a| a.report.as_ref().ok());
    let lag = report.map(|r| committed.saturating_sub(r.applied));
    let is_learner = role(id, node, status) == Role::Learner;
    let wants_vote = is_learner && report.is_some_and(|it| it.is_joining);
    let standby =
        (is_learner && node.standby) || (wants_vote && status.voters.len() >= raft::VOTERS_MAX);
    MemberView {
        id,
        resp: node.resp.clone(),
        rpc: node.rpc.clone(),
        http: node.http.clone(),
        role: role(id, node, status),
        state: match lag {
            None => State::Unreachable,
            Some(_) if report.is_some_and(|report| report.marks.diverged.is_some()) => {
                State::Diverged
            }
            Some(_) if report.is_some_and(|report| report.barred.is_some()) => State::Refused,
            Some(_) if report.is_some_and(|report| report.is_withdrawn) => State::Unreachable,
            Some(_) if report.is_some_and(|report| report.drained) => State::Drained,
            Some(lag) if lag > LAG_MAX || report.is_some_and(|it| it.is_syncing) => {
                State::CatchingUp
            }
            Some(_) => State::Healthy,
        },
        term: report.map(|r| r.term),
        applied: report.map(|r| r.applied),
        lag,
        keys: report.map(|r| r.keys),
        disk_bytes: report.map(|r| r.disk_bytes),
        rtt_us: report.and(asked).and_then(|a| a.took).map(|took| took.as_micros() as u64),
        version: report.map(|r| r.version.clone()),
        busy: report.map_or_else(Vec::new, |r| r.busy.clone()),
        requires_password: report.and_then(|r| r.requires_password),
        level: report.map(|r| r.level),
        unheard: report.map_or_else(Vec::new, |r| r.unheard.clone()),
        load: report.and_then(|r| r.load),
        zone: Some(node.zone.clone()).filter(|zone| !zone.is_empty()),
        joining: wants_vote && !standby,
        standby,
        damaged: Vec::new(),
        repair_in_s: None,
    }
}

fn role(id: NodeId, node: &Node, status: &Status) -> Role {
    if status.leader == Some(id) {
        Role::Leader
    } else if status.voters.contains(&id) {
        Role::Voter
    } else if node.replica {
        Role::Replica
    } else {
        Role::Learner
    }
}
