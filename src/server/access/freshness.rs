//! How new the users must be that allow a request which touches no data.
//!
//! Reads and writes meet the users of the state that they touch ([`super::recheck`]). What the node answers by itself meets
//! none, and a node that is cut off, or has just restarted, may know permissions that are gone.
//!
//! Invariants
//! * Nobody changes a node or learns its secrets by a permission whose end was acknowledged before the request came,
//!   but for [`Need::LatestIfReachable`].
//! * A new verb needs the latest users, until it is listed here.

use std::time::Duration;

use bytes::Bytes;
use resp::{Reply, ReplyError};

use crate::session::Plan;
use crate::{Client, Server, now, read};
use talus_commands::acl::AclVerb;
use talus_commands::verbs::{
    AdminVerb, ClusterVerb, LogVerb, Question, SentinelVerb, TrackingVerb,
};

/// By which users a request may be allowed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// Those that this node knows: health checks and statistics wait for nobody.
    Known,
    /// The latest ones, or without a quorum the known ones: what an operator needs just then.
    LatestIfReachable,
    /// The latest ones.
    Latest,
}

impl Need {
    fn of(plan: &Plan, client: &Client) -> Self {
        match plan {
            Plan::Admin(verb) => Self::of_verb(verb, client),
            Plan::Subscribe(asked) if !asked.ends => Self::once(client),
            _ => Self::Known,
        }
    }

    fn of_verb(verb: &AdminVerb, client: &Client) -> Self {
        use AdminVerb as Verb;
        match verb {
            Verb::Publish { .. } | Verb::PubSub(_) | Verb::Tracking(TrackingVerb::On(_)) => {
                Self::once(client)
            }
            Verb::ClientList { .. } | Verb::Shutdown(_) => Self::LatestIfReachable,
            // It rescues the data of a cluster that is lost, so it would also steal them.
            Verb::ReplicaOfNoOne if client.address().ip().to_canonical().is_loopback() => {
                Self::LatestIfReachable
            }
            Verb::Cluster(ClusterVerb::GetKeysInSlot { .. } | ClusterVerb::Failover)
            | Verb::Sentinel(SentinelVerb::About(_, Question::Failover)) => Self::Latest,
            Verb::Acl(AclVerb::WhoAmI | AclVerb::GenPass(_))
            | Verb::Cluster(_)
            | Verb::CommandLog(_, LogVerb::Len)
            | Verb::Info { .. }
            | Verb::LastSave
            | Verb::LatencyDoctor
            | Verb::LatencyGraph(_)
            | Verb::LatencyHistogram(_)
            | Verb::LatencyHistory(_)
            | Verb::LatencyLatest
            | Verb::MemoryDoctor
            | Verb::MemoryMallocStats
            | Verb::MemoryStats
            | Verb::Position(_)
            | Verb::ReplConf(_)
            | Verb::Role
            | Verb::Sentinel(_)
            | Verb::SlowlogLen
            | Verb::TalusMembers
            | Verb::Time
            | Verb::Tracking(_)
            | Verb::Wait { .. }
            | Verb::WaitAof { .. } => Self::Known,
            _ => Self::Latest,
        }
    }

    /// The latest users once for each login: messages must not wait for a quorum.
    fn once(client: &Client) -> Self {
        if client.login.is_confirmed() { Self::Known } else { Self::Latest }
    }
}

impl Server {
    /// Turns the plan of a request into a refusal, unless users that are new enough allow it. If they do, returns how
    /// long they were waited for: as with a login, that is not the time of the request.
    pub(crate) async fn recheck_plan(
        &self,
        client: &Client,
        request: &[Bytes],
        plan: &mut Plan,
    ) -> Option<Duration> {
        let need = Need::of(plan, client);
        if need == Need::Known {
            return Some(Duration::ZERO);
        }
        let begun = now();
        if let Err(error) = Box::pin(self.recheck_by(need, client, request)).await {
            *plan = Plan::Reply(Reply::Error(error));
            return None;
        }
        Some(begun.elapsed())
    }

    async fn recheck_by(
        &self,
        need: Need,
        client: &Client,
        request: &[Bytes],
    ) -> Result<(), ReplyError> {
        if need == Need::Latest {
            read::barrier(&self.replica.load_full()).await?;
        } else if !self.try_to_catch_up().await {
            return Ok(());
        }
        self.recheck(client, request).map(drop)
    }
}
