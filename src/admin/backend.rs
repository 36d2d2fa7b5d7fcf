//! What the administration of a node consists of, apart from how it is asked for.
//!
//! HTTP, gRPC and the command line all speak these types, so that a verb means the same on each.

use super::alerts::{Finding, is_log_time_ahead};
use super::backup::{BackupView, Interval};
use super::commands::{Batch, Replies};
use super::digest::DigestView;
use super::migration;
use super::preflight::Preflight;
use super::refusal::{Code, Refusal};
use super::shards::{Reshard, ShardsView, SplitPreview};
use super::stats::{Event, Stats};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::ops::{Not, Range};
use talus_backup::Job;
use talus_base::config::live::Shown;
use talus_commands::effects::{Page, Watch};
use talus_commands::export::Format;
use talus_server::Export;
use talus_server::shards::tolerance::{Placement, Tolerance};
pub use talus_server::shards::tolerance::{Quorum, ShardSummary};
use utoipa::ToSchema;

/// An answer that takes its time.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, Refusal>>;

/// A node, seen by those who administer it.
pub trait AdminBackend: Send + Sync + 'static {
    /// Whether a user's password is right, and the user has a right.
    fn admit(&self, login: Login, right: Right) -> Answer<'_, ()>;
    /// Whether clients should be sent here; if not, why not.
    fn ready(&self) -> Result<(), String>;
    /// The cluster as far as it can be known now. Answers without a leader, too: members that
    /// cannot be asked are unreachable.
    fn cluster(&self) -> Answer<'_, ClusterView>;
    /// Runs `action` at the leader, wherever that is. It succeeds if things are as asked for already.
    fn run(&self, action: Action) -> Answer<'_, Done>;
    /// What `action` would do now, or why it would be refused. Nothing changes.
    fn preflight(&self, action: Action) -> Answer<'_, Preflight>;
    /// Takes a snapshot on this node.
    fn snapshot(&self) -> Answer<'_, Done>;
    /// The digest of the state of every replica at one log index.
    fn digest(&self) -> Answer<'_, DigestView>;
    /// The same of some slots; replicas that differ from a majority of the voters are taken out of service.
    fn verify(&self, slots: Range<u16>) -> Answer<'_, DigestView>;
    /// Recovers from the loss of a quorum, if that is `confirmed`.
    fn recover(&self, confirmed: bool) -> Answer<'_, Done>;
    /// Like `recover`, with a choice of sources for shards.
    fn recover_with(&self, request: super::routes::Recovery) -> Answer<'_, Done> {
        self.recover(request.is_confirmed)
    }
    /// The shards, and what is going on with them.
    fn shards(&self) -> Answer<'_, ShardsView>;

    /// Changes what is to become of them.
    fn reshard(&self, asked: Reshard) -> Answer<'_, Done>;
    /// The same, where `keep_backlog` allows the first split while the change backlog is enabled.
    fn reshard_with(&self, asked: Reshard, _keep_backlog: bool) -> Answer<'_, Done> {
        self.reshard(asked)
    }
    /// What a split would do, or why it would be refused. Nothing changes.
    fn preview_split(&self, _asked: Reshard, _keep_backlog: bool) -> Answer<'_, SplitPreview> {
        Box::pin(async { Err(Refusal::new(Code::Conflict, "this backend cannot preview splits")) })
    }

    /// How the backups of the cluster are.
    fn backups(&self) -> Answer<'_, BackupView>;
    /// Has a member begin to take one.
    fn begin_backup(&self) -> Answer<'_, Job>;
    /// The job that each member runs, or ran last.
    fn backup_jobs(&self) -> Answer<'_, Vec<Job>>;
    /// Sets how often one is taken.
    fn schedule_backups(&self, interval: Interval) -> Answer<'_, Done>;
    /// Begins an export of all data.
    fn export(&self, reader: Reader, format: Format) -> Answer<'_, Export>;
    /// The next page of the change feed.
    fn changes(&self, reader: Reader, watch: Watch) -> Answer<'_, Page>;
    /// Runs Redis's commands for somebody at an address.
    fn commands(&self, from: SocketAddr, reader: Reader, batch: Batch) -> Answer<'_, Vec<Replies>>;
    /// The renamed and disabled commands.
    #[doc(hidden)]
    fn renames(&self) -> talus_commands::acl::Renames {
        Default::default()
    }
    /// All metrics in the text format of Prometheus.
    fn metrics(&self) -> String;
    /// The numbers of all members; with the names of keys if the reader may list them all.
    fn stats(&self, reader: Reader) -> Answer<'_, Stats>;
    /// What has happened from a time on, the oldest first.
    fn events(&self, since_ms: u64) -> Answer<'_, Vec<Event>>;
    /// What is wrong with the cluster, the worst first.
    fn alerts(&self) -> Answer<'_, Vec<Finding>>;
    /// The configuration of this node.
    fn settings(&self) -> Vec<Shown>;
    /// That of any member.
    fn settings_of(&self, member: u64) -> Answer<'_, Vec<Shown>>;
    /// How the migration from another server is doing.
    fn migration(&self) -> Answer<'_, migration::Status>;
    /// Begins or ends one.
    fn migrate(&self, order: migration::Order) -> Answer<'_, Done>;
    /// Raises the feature level to that of the members' version, even if they hold it.
    fn finalize(&self) -> Answer<'_, Done> {
        Box::pin(async {
            Err(Refusal::new(Code::Conflict, "this backend cannot finalize upgrades"))
        })
    }
}

/// Who asks for data. What they may see is for the backend to say.
#[derive(Clone)]
pub enum Reader {
    /// Who has the token, and so all rights.
    Operator,
    /// Who says to be a user.
    User(Login),
    /// Who says nothing, and is at this address of this machine, where there is no token.
    Local(SocketAddr),
}

/// Who somebody says they are.
#[derive(Clone)]
pub struct Login {
    /// Where they are.
    pub address: SocketAddr,
    /// The name of a user of ACL.
    pub user: Vec<u8>,
    /// Its password.
    pub password: Vec<u8>,
}

/// What a user needs for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// To see metrics and the state of the cluster.
    Look,
    /// To see the settings.
    SeeSettings,
    /// To see who has changed what.
    SeeAudit,
    /// To change anything.
    Change,
    /// To make the cluster a replica of another server, and to see how that goes.
    Migrate,
}

impl Right {
    /// Whoever may make this request of Redis's has it.
    pub fn request(self) -> &'static [&'static str] {
        match self {
            Right::Look => &["INFO"],
            Right::SeeSettings => &["CONFIG", "GET", "*"],
            Right::SeeAudit => &["ACL", "LOG"],
            Right::Change => &["CONFIG", "SET", "", ""],
            Right::Migrate => &["REPLICAOF", "NO", "ONE"],
        }
    }
}

/// An operation that the leader performs. Nodes forward it in this format. Older versions reject unknown
/// fields, so newer fields are omitted unless they are used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "verb", rename_all = "snake_case", deny_unknown_fields)]
pub enum Action {
    /// Adds a learner, a member that replicates the log but does not vote.
    AddLearner {
        /// The new member's addresses.
        member: NewMember,
    },
    /// Promotes a learner to voter.
    Promote {
        /// Member ID.
        id: u64,
        /// Promote it even if it is unreachable, lagging or a read replica.
        #[serde(default, skip_serializing_if = "Not::not")]
        force: bool,
    },
    /// Demotes a voter to learner.
    Demote {
        /// Member ID.
        id: u64,
        /// Proceed even if the remaining voters have no quorum.
        #[serde(default, skip_serializing_if = "Not::not")]
        force: bool,
    },
    /// Removes a member.
    Remove {
        /// Member ID.
        id: u64,
        /// Proceed even if the remaining voters have no quorum.
        #[serde(default)]
        force: bool,
    },
    /// Promotes a learner and removes another member in one step.
    Replace {
        /// ID of the member to remove.
        id: u64,
        /// ID of the learner that replaces it.
        with: u64,
        /// Override the safety checks of both the promotion and the removal.
        #[serde(default, skip_serializing_if = "Not::not")]
        force: bool,
    },
    /// Transfers leadership to another voter.
    Transfer {
        /// ID of the new leader. Defaults to the best voter by priority and log position.
        to: Option<u64>,
    },
    /// Prepares a member for shutdown. Until it restarts, it does not lead and reports not ready.
    Drain {
        /// Member ID.
        id: u64,
        /// Proceed even if the other voters have no quorum.
        #[serde(default)]
        force: bool,
    },
    /// Returns a drained member to service.
    Undrain {
        /// Member ID.
        id: u64,
    },
    /// Makes a diverged member discard its data and rejoin with a new ID.
    Rebuild {
        /// Member ID.
        id: u64,
    },
}

impl Action {
    /// The member it is about, if it names one.
    pub fn member(&self) -> Option<u64> {
        match *self {
            Action::AddLearner { .. } => None,
            Action::Transfer { to } => to,
            Action::Promote { id, .. }
            | Action::Demote { id, .. }
            | Action::Remove { id, .. }
            | Action::Replace { with: id, .. }
            | Action::Drain { id, .. }
            | Action::Undrain { id }
            | Action::Rebuild { id } => Some(id),
        }
    }

    /// The member that is to have no vote afterwards, and the one that is to have one.
    pub fn votes(&self) -> (Option<u64>, Option<u64>) {
        match *self {
            Action::Promote { id, .. } => (None, Some(id)),
            Action::Demote { id, .. } | Action::Remove { id, .. } | Action::Rebuild { id } => {
                (Some(id), None)
            }
            Action::Replace { id, with, .. } => (Some(id), Some(with)),
            _ => (None, None),
        }
    }

    /// Whether it is to be done even at a loss.
    pub fn is_forced(&self) -> bool {
        match *self {
            Action::Promote { force, .. }
            | Action::Demote { force, .. }
            | Action::Remove { force, .. }
            | Action::Replace { force, .. }
            | Action::Drain { force, .. } => force,
            _ => false,
        }
    }
}

/// The addresses of a new member, each as HOST:PORT.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewMember {
    /// Address for Redis clients.
    #[schema(example = "10.0.0.4:6379")]
    pub resp: String,
    /// Address for Raft traffic. If empty, the port is the client port + 10000.
    #[serde(default)]
    pub rpc: String,
    /// HTTP address; empty if HTTP is not reachable.
    #[serde(default)]
    pub http: String,
}

/// The result of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Done {
    /// A one-sentence summary.
    #[schema(example = "node 3 is a voter")]
    pub message: String,
    /// ID of the affected member, if any.
    pub id: Option<u64>,
    /// The log index it took effect at, if it went through the log.
    pub index: Option<u64>,
}

/// Overall cluster health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// Every member is reachable and up to date.
    Healthy,
    /// The cluster is available, but a member is unreachable, lagging or drained, a shard is
    /// under-replicated or misplaced, or log time is ahead of the clocks.
    Degraded,
    /// At least one shard is unavailable: too few voters are reachable, or no leader is elected yet.
    NoQuorum,
}

/// A member's Raft role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The elected leader.
    Leader,
    /// A follower that counts toward the quorum.
    Voter,
    /// Replicates the log and does not vote until it is promoted.
    Learner,
    /// A read replica, which replicates the log and never votes.
    Replica,
}

/// A member's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Reachable and up to date.
    Healthy,
    /// Lagging behind the committed log.
    CatchingUp,
    /// Still replicating, and safe to stop.
    Drained,
    /// Not responding.
    Unreachable,
    /// Reachable, but not allowed to participate. The cluster's warnings give the reason.
    Refused,
    /// Out of service because its data differs from the majority's.
    Diverged,
}

impl State {
    /// Whether it counts for a quorum.
    pub fn takes_part(self) -> bool {
        matches!(self, State::Healthy | State::CatchingUp | State::Drained)
    }
}

/// One member. Fields that the member itself reports are null while it is unreachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberView {
    /// Member ID. IDs are never reused.
    pub id: u64,
    /// Address for Redis clients.
    pub resp: String,
    /// Address for Raft traffic.
    pub rpc: String,
    /// HTTP address; may be empty.
    pub http: String,
    /// Raft role.
    pub role: Role,
    /// Current state.
    pub state: State,
    /// The newest term it has seen.
    pub term: Option<u64>,
    /// The log index it has applied.
    pub applied: Option<u64>,
    /// Number of committed log entries that it has not applied.
    pub lag: Option<u64>,
    /// Number of keys.
    pub keys: Option<u64>,
    /// Disk space used, in bytes.
    pub disk_bytes: Option<u64>,
    /// Round-trip time, in microseconds.
    pub rtt_us: Option<u64>,
    /// Talus version.
    pub version: Option<String>,
    /// Long-running operations in progress.
    #[serde(default)]
    pub busy: Vec<String>,
    /// Whether it requires a password from Redis clients.
    pub requires_password: Option<bool>,
    /// The highest feature level that it supports.
    pub level: Option<u32>,
    /// Members that did not respond to its recent probes.
    #[serde(default)]
    pub unheard: Vec<u64>,
    /// Current load. Older versions do not report it.
    pub load: Option<Load>,
    /// Its `node.zone`, if set.
    pub zone: Option<String>,
    /// Whether it is a new learner that will promote itself.
    #[serde(default)]
    pub joining: bool,
    /// Whether it is a learner that Talus promotes when the system shard needs another voter.
    #[serde(default)]
    pub standby: bool,
    /// First slots of the shards whose replica on this member is damaged.
    #[serde(default)]
    pub damaged: Vec<u16>,
    /// Seconds until the replicas of this unreachable member are due to be rebuilt on other nodes.
    pub repair_in_s: Option<u64>,
}

/// A node's load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Load {
    /// Uptime in milliseconds.
    pub uptime_ms: u64,
    /// Number of connected Redis clients.
    pub clients: u64,
    /// Commands executed since startup.
    pub commands: u64,
    /// Error replies since startup.
    pub errors: u64,
    /// Allocated memory, in bytes.
    pub memory_bytes: u64,
}

/// The cluster, seen from one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterView {
    /// Cluster ID: 32 hexadecimal digits.
    pub cluster: String,
    /// ID of the cluster that this one was recovered from. The recovery may have lost writes.
    pub recovered_from: Option<String>,
    /// Cluster name.
    pub name: String,
    /// ID of the responding node.
    pub node: u64,
    /// The leader, if one is known.
    pub leader: Option<u64>,
    /// The newest term the answering node has seen.
    pub term: u64,
    /// The newest log index it knows to be committed.
    pub committed: u64,
    /// The active feature level. Features of higher levels are refused.
    pub level: u32,
    /// Members that block a higher feature level: they run an older version, are unreachable, or hold the level with
    /// `node.feature_level_max`.
    pub level_held_up_by: Vec<u64>,
    /// The quorum of the weakest shard.
    pub quorum: Quorum,
    /// The health of the data shards; null if the cluster is not sharded.
    pub shards: Option<ShardSummary>,
    /// Number of shards with fewer voters than configured, although enough nodes exist.
    #[serde(default)]
    pub shards_short_of_voters: usize,
    /// Overall health.
    pub health: Health,
    /// p99 latency of recent writes on the responding node, in microseconds.
    pub commit_p99_us: Option<u64>,
    /// Problems that need attention but do not stop the cluster. The text after the last semicolon of each is
    /// the suggested fix.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// All members, ordered by ID.
    pub members: Vec<MemberView>,
}

/// What a backend knows; `ClusterView` is concluded from it.
#[derive(Debug, Clone)]
pub struct ClusterFacts {
    /// See `ClusterView`.
    pub cluster: String,
    /// See `ClusterView`.
    pub recovered_from: Option<String>,
    /// See `ClusterView`.
    pub name: String,
    /// See `ClusterView`.
    pub node: u64,
    /// See `ClusterView`.
    pub leader: Option<u64>,
    /// See `ClusterView`.
    pub term: u64,
    /// See `ClusterView`.
    pub committed: u64,
    /// See `ClusterView`.
    pub level: u32,
    /// See `ClusterView`.
    pub commit_p99_us: Option<u64>,
    /// The voter sets of all shards: that of the system shard, or two while its membership changes, followed by the
    /// distinct sets of the data shards.
    pub voter_sets: Vec<Vec<u64>>,
    /// Details of the data shards, which may be omitted. `replace_shards` keeps `voter_sets` consistent with them.
    pub shards: Vec<Placement>,
    /// See `ClusterView`.
    pub shards_short_of_voters: usize,
    /// See `ClusterView`.
    pub warnings: Vec<String>,
    /// See `ClusterView`.
    pub members: Vec<MemberView>,
}

impl ClusterFacts {
    /// The quorum if only the members count that are `there`.
    pub fn quorum(&self, there: impl Fn(&MemberView) -> bool) -> Quorum {
        self.tolerance(there).quorum
    }

    /// The fault tolerance if only the members count that are `there`.
    #[doc(hidden)]
    pub fn tolerance(&self, there: impl Fn(&MemberView) -> bool) -> Tolerance {
        Tolerance::of(self.other_sets(), &self.shards, |id| self.member(*id).is_some_and(&there))
    }

    /// Replaces the data shards and their entries in `voter_sets`. Returns the previous shards.
    #[doc(hidden)]
    pub fn replace_shards(&mut self, shards: Vec<Placement>) -> Vec<Placement> {
        self.voter_sets = [self.other_sets().to_vec(), Placement::voter_sets(&shards)].concat();
        std::mem::replace(&mut self.shards, shards)
    }

    /// The voter sets that `shards` does not describe. A node's own facts leave only those of the system shard.
    fn other_sets(&self) -> &[Vec<u64>] {
        let (all, described) = (self.voter_sets.as_slice(), Placement::voter_sets(&self.shards));
        all.strip_suffix(described.as_slice()).filter(|rest| !rest.is_empty()).unwrap_or(all)
    }

    /// A member, if there is one with this id.
    pub fn member(&self, id: u64) -> Option<&MemberView> {
        self.members.iter().find(|member| member.id == id)
    }
}

impl From<ClusterFacts> for ClusterView {
    fn from(facts: ClusterFacts) -> ClusterView {
        let Tolerance { quorum, shards } = facts.tolerance(|member| member.state.takes_part());
        let health = health(&quorum, shards.as_ref(), &facts);
        let known = facts.members.iter().map(|member| (member.id, member.level));
        let level_held_up_by = held_up_by(facts.level, known);
        let ClusterFacts { cluster, name, node, leader, term, committed, level, .. } = facts;
        let ClusterFacts { recovered_from, commit_p99_us, members, warnings, .. } = facts;
        ClusterView {
            cluster,
            recovered_from,
            name,
            node,
            leader,
            term,
            committed,
            level,
            level_held_up_by,
            quorum,
            shards,
            shards_short_of_voters: facts.shards_short_of_voters,
            health,
            commit_p99_us,
            warnings,
            members,
        }
    }
}

/// The members that keep the feature level from rising although another one knows a higher one. Those
/// that do not answer know none.
pub fn held_up_by(level: u32, known: impl Iterator<Item = (u64, Option<u32>)> + Clone) -> Vec<u64> {
    let holds_up =
        |(id, known): (u64, Option<u32>)| known.is_none_or(|it| it <= level).then_some(id);
    match known.clone().filter_map(|(_, known)| known).max() {
        Some(highest) if highest > level => known.filter_map(holds_up).collect(),
        _ => Vec::new(),
    }
}

fn health(quorum: &Quorum, shards: Option<&ShardSummary>, facts: &ClusterFacts) -> Health {
    let healthy = |member: &MemberView| member.state == State::Healthy && member.damaged.is_empty();
    if facts.leader.is_none() || !quorum.holds() {
        Health::NoQuorum
    } else if facts.members.iter().all(healthy)
        && shards.is_none_or(|it| it.under_replicated.is_empty() && it.misplaced.is_empty())
        && !super::health::has_crowded_votes(&facts.members)
        && facts.shards_short_of_voters == 0
        && !is_log_time_ahead(&facts.warnings)
    {
        Health::Healthy
    } else {
        Health::Degraded
    }
}

/// Says so if some members let everybody in while others ask for a password: each has its own.
pub fn open_members(members: &[MemberView]) -> Option<String> {
    let open = members.iter().filter(|member| member.requires_password == Some(false));
    let open: Vec<String> = open.map(|member| format!("{} ({})", member.id, member.resp)).collect();
    let others_ask = members.iter().any(|member| member.requires_password == Some(true));
    (others_ask && !open.is_empty()).then(|| {
        let open = open.join(", node ");
        format!(
            "no password is needed at node {open}, but other nodes require one; set \
             server.password on every node"
        )
    })
}
