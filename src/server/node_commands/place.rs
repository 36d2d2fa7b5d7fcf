//! This node's place in its shard, as ROLE, INFO, CLUSTER, SENTINEL, WAIT and FAILOVER see it.
//!
//! Taken once per request from the status of consensus, so that one answer never mixes two
//! states. Redis knows masters and slaves: the leader is the master, every other member a slave.

use std::sync::Arc;
use std::time::Duration;

use raft::{Lost, NodeId, Role, ShardId};

use crate::{Replica, read};

/// A member, and how far it has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// Its host for clients, without brackets.
    pub host: String,
    /// Its port for clients.
    pub port: u16,
    /// `host:port` for other nodes.
    pub rpc: String,
    /// `host:port` for people and their monitoring.
    pub http: String,
    /// Whether it has a vote.
    pub is_voter: bool,
    /// Its `replica-priority`; 0 without a vote, as Redis never makes a master of such a slave.
    pub priority: u32,
    /// Whether it is another node, which does not answer this one.
    pub is_down: bool,
    /// Up to where its log is known to equal the leader's; only the leader knows.
    pub matched: Option<u64>,
    /// Milliseconds since it last answered the leader; only the leader knows.
    pub silent_ms: Option<u64>,
}

/// Who has been silent for longer is not counted as connected.
const SILENT_MS_MAX: u64 = 10_000;

/// Who has not answered this node for so long is down.
pub const DOWN_AFTER: Duration = Duration::from_secs(2);

/// How long the question who leads waits for the end of an election.
const ELECTION_MAX: Duration = Duration::from_secs(2);

impl Member {
    /// Where clients reach it, as Redis writes that: without brackets.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Whether it follows the leader at present, as far as the leader knows.
    pub fn is_connected(&self) -> bool {
        self.silent_ms.is_some_and(|silent| silent <= SILENT_MS_MAX)
    }
}

/// The way of a node to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// There is none, or nothing comes over it.
    Down,
    /// The data is on its way.
    Sync,
    /// The log comes as it grows.
    Up,
}

impl Link {
    fn of(contact: &Result<(), Lost>) -> Self {
        match contact {
            Ok(()) => Self::Up,
            Err(Lost::Syncing) => Self::Sync,
            Err(_) => Self::Down,
        }
    }
}

/// The shard as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The cluster's id, 32 hexadecimal digits.
    pub cluster: String,
    /// The shard.
    pub shard: ShardId,
    /// This node.
    pub me: NodeId,
    /// What it does in its shard.
    pub role: Role,
    /// The term it is in.
    pub term: u64,
    /// Whom it follows; itself if it leads.
    pub leader: Option<NodeId>,
    /// Milliseconds since it last heard of its leader, if ever.
    pub leader_silent_ms: Option<u64>,
    /// The way to its leader, if it follows one.
    pub link: Link,
    /// It is no member any more.
    pub is_removed: bool,
    /// The last entry of its log.
    pub last_log: u64,
    /// The last entry it knows to be on a quorum.
    pub committed: u64,
    /// The last entry in its state.
    pub applied: u64,
    /// All members, this one included, by id.
    pub members: Vec<Member>,
}

impl Place {
    /// Where this node is now.
    pub fn of(replica: &Replica) -> Self {
        let consensus = &replica.consensus;
        let (status, link) = (consensus.status(), Link::of(&consensus.contact()));
        let votes = |id: NodeId| status.voters.contains(&id);
        let is_down = |id: NodeId| match consensus.silence_of(id) {
            _ if id == status.node => false,
            _ if Some(id) == status.leader => link == Link::Down,
            Some(silence) => silence > DOWN_AFTER,
            // Learners do not ask each other.
            None => votes(id) || votes(status.node),
        };
        let member = |(id, node): (&NodeId, &raft::Node)| {
            let (host, port) = host_and_port(&node.resp);
            Member {
                id: *id,
                host: host.to_owned(),
                port,
                rpc: node.rpc.clone(),
                http: node.http.clone(),
                is_voter: votes(*id),
                priority: if votes(*id) { consensus.priority_of(*id) } else { 0 },
                is_down: is_down(*id),
                matched: status.replication.get(id).copied(),
                silent_ms: status.silent_ms.get(id).copied(),
            }
        };
        Self {
            cluster: consensus.cluster().to_string(),
            shard: consensus.shard(),
            me: status.node,
            role: status.role,
            term: status.term,
            leader: status.leader,
            leader_silent_ms: consensus.leader_silence().map(|it| it.as_millis() as u64),
            link,
            is_removed: replica.is_removed(),
            last_log: status.last_log,
            committed: status.committed,
            applied: status.applied,
            members: status.members.iter().map(member).collect(),
        }
    }

    /// The same once a quorum has confirmed a leader, or has not for a while. Clients ask who leads when their master
    /// has just died: this node would name that one for a second more, and some would wait for it for ever.
    pub async fn after_election(replica: &Arc<Replica>) -> Self {
        let _ = tokio::time::timeout(ELECTION_MAX, read::barrier(replica)).await;
        Self::of(replica)
    }

    /// Whether there is a leader, with which this node is in touch.
    pub fn is_served(&self) -> bool {
        self.leader.is_some() && self.link != Link::Down
    }

    /// Whether it answers as a master: it leads, or votes alone. A node that has yet to be told of
    /// the other members follows one of them.
    pub fn is_master(&self) -> bool {
        let votes_alone = || self.myself().is_some_and(|me| me.is_voter) && self.members.len() == 1;
        self.role == Role::Leader || votes_alone()
    }

    /// `master` or `slave`.
    pub fn redis_role(&self) -> &'static str {
        if self.is_master() { "master" } else { "slave" }
    }

    /// What consensus calls it.
    pub fn raft_role(&self) -> &'static str {
        match self.role {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
            Role::Stopped => "stopped",
        }
    }

    /// This node, unless it is no member yet.
    pub fn myself(&self) -> Option<&Member> {
        self.member(self.me)
    }

    /// The leader, if it is known.
    pub fn leader(&self) -> Option<&Member> {
        self.member(self.leader?)
    }

    /// Whom clients are sent to: the leader, or for want of one this node, which will know the next.
    pub fn master(&self) -> Option<&Member> {
        self.leader().or_else(|| self.myself())
    }

    /// All members but that one.
    pub fn followers(&self) -> impl Iterator<Item = &Member> {
        let master = self.leader.unwrap_or(self.me);
        self.members.iter().filter(move |member| member.id != master)
    }

    /// The members that have a vote.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_voter)
    }

    /// The members that follow this node, if it leads.
    pub fn replicas(&self) -> impl Iterator<Item = &Member> {
        self.others().filter(|member| member.is_connected())
    }

    /// The other members.
    pub fn others(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.id != self.me)
    }

    /// How far a member has come; 0 if that is not known here.
    pub fn offset_of(&self, member: &Member) -> u64 {
        if member.id == self.me { self.applied } else { member.matched.unwrap_or(0) }
    }

    /// The member at an address for clients.
    pub fn at(&self, host: &str, port: u16) -> Option<&Member> {
        self.members.iter().find(|member| member.port == port && member.host == host)
    }

    fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// 40 hexadecimal digits, as Redis Cluster wants them, for a member.
    pub fn node_name(&self, id: NodeId) -> String {
        format!("{}{:08x}", self.cluster, id)
    }

    /// 40 hexadecimal digits for the shard, which are also the id of its replication history.
    pub fn shard_name(&self) -> String {
        format!("{:08x}{}", self.shard.0, self.cluster)
    }
}

/// The parts of `host:port`; the port is 0 when there is none.
pub fn host_and_port(address: &str) -> (&str, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (host, port.parse().unwrap_or(0))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Three members, of which the third has no vote; node 1 leads.
    pub fn shard_of_three(me: NodeId) -> Place {
        let role = [Role::Leader, Role::Follower, Role::Learner][me as usize - 1];
        let member = |id: NodeId| Member {
            id,
            host: format!("10.0.0.{id}"),
            port: 6379,
            rpc: format!("10.0.0.{id}:16379"),
            http: format!("10.0.0.{id}:6380"),
            is_voter: id < 3,
            priority: if id < 3 { 100 } else { 0 },
            is_down: false,
            matched: (me == 1).then_some(100 - id),
            silent_ms: (me == 1 && id > 1).then_some(1200),
        };
        Place {
            cluster: "0123456789abcdef0123456789abcdef".into(),
            shard: ShardId(0),
            me,
            role,
            term: 4,
            leader: Some(1),
            leader_silent_ms: (me > 1).then_some(1100),
            link: Link::Up,
            is_removed: false,
            last_log: 99,
            committed: 98,
            applied: 98,
            members: (1..=3).map(member).collect(),
        }
    }

    #[test]
    fn addresses_are_split_at_the_last_colon() {
        assert_eq!(host_and_port("a.example:6379"), ("a.example", 6379));
        assert_eq!(host_and_port("[::1]:7000"), ("::1", 7000));
        assert_eq!(host_and_port("nowhere"), ("nowhere", 0));
    }

    #[test]
    fn names_have_forty_digits() {
        let place = shard_of_three(2);
        assert_eq!(place.node_name(255).len(), 40);
        assert_eq!(place.shard_name().len(), 40);
        assert!(place.node_name(255).ends_with("000000ff"));
    }

    #[test]
    fn only_the_leader_and_the_lonely_are_masters() {
        assert_eq!(shard_of_three(1).redis_role(), "master");
        assert_eq!(shard_of_three(2).redis_role(), "slave");
        let mut alone = shard_of_three(2);
        alone.members.retain(|member| member.id == 2);
        assert_eq!(alone.redis_role(), "master");
        // Before the first entry or snapshot has come, no members are known, not even oneself.
        let mut fresh = shard_of_three(3);
        fresh.members.clear();
        assert_eq!(fresh.redis_role(), "slave");
    }
}
