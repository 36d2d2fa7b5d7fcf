//! How a node learns that it was removed from its cluster.
//!
//! The leader sends nothing more to a member once it is removed, so that this may never hear of it
//! and would only miss its leader. While it does, it asks the members it knows: a membership that is
//! newer than its own, committed, and does not name it, settles the matter, for an id is never
//! given twice. A joining node also replays memberships from before its admission; those prove nothing.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft::{FOUNDER_MAX, Status};

use crate::api::backend::{Report, ask_member};
use talus_server::{Barred, Replica, Server};

/// Between two rounds of asking.
const PERIOD: Duration = Duration::from_secs(1);

/// Looks after it for as long as the node runs.
pub(crate) async fn watch(server: Arc<Server>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        let replica = server.replica.load_full();
        let is_known = replica.is_removed() || replica.consensus.contact().is_ok();
        if !is_known && was_removed(&replica).await {
            server.bar(&replica, Barred::Removed);
            let (node, cluster) = (replica.identity.node, &replica.identity.cluster_name);
            let (why, help) = (Barred::Removed.why("this node"), Barred::Removed.help());
            let detach = match server.is_split() {
                true => "",
                false => "; REPLICAOF NO ONE over loopback makes it a standalone cluster instead",
            };
            tracing::error!(node, cluster, "{why} and no longer serves clients; {help}{detach}");
        }
        // Who is removed while it runs is meant to go; who is started afterwards, to come back.
        let started_removed = replica.is_removed() && replica.consensus.leader_silence().is_none();
        if started_removed && server.config.now().node.unattended {
            super::unattended::rejoin(&server, &replica).await;
        }
    }
}

async fn was_removed(replica: &Replica) -> bool {
    let own = replica.consensus.status();
    let others = own.members.iter().filter(|(id, _)| **id != own.node);
    let reports = join_all(others.map(|(id, node)| ask_member(replica, *id, node))).await;
    let cluster = replica.identity.cluster().to_string();
    is_removed(&own, &cluster, &Vec::from_iter(reports.into_iter().flatten()))
}

/// Decides by the newest membership that this node or one of its peers knows.
fn is_removed(own: &Status, cluster: &str, reports: &[Report]) -> bool {
    let listing =
        reports.iter().filter(|it| it.cluster == cluster && it.members.contains(&own.node));
    let last_listed = listing.map(|it| it.membership_index).max();
    // The ID of a joined node is the index of an entry that precedes its admission.
    let allocated = Some(own.node).filter(|id| *id > FOUNDER_MAX && !own.members.contains_key(id));
    let proofs = reports.iter().filter(|it| it.proves(cluster, own)).map(|it| it.membership_index);
    let last_omitted = proofs.chain(knows_of_it(own).then_some(own.membership_index)).max();
    last_omitted > last_listed.max(allocated)
}

/// Whether the entry that removes this node has come to it.
fn knows_of_it(own: &Status) -> bool {
    let is_committed = own.are_members_applied();
    is_committed && !own.members.is_empty() && !own.members.contains_key(&own.node)
}

impl Report {
    /// Whether whoever says this knows that the node with this status is no member any more.
    fn proves(&self, cluster: &str, own: &Status) -> bool {
        self.cluster == cluster
            && self.membership_index > own.membership_index
            && self.applied >= self.membership_index
            && !self.members.contains(&own.node)
    }
}

#[cfg(test)]
mod tests {
    use raft::Node;

    use super::*;

    #[test]
    fn only_a_newer_committed_membership_of_the_same_cluster_proves_it() {
        let own = Status { node: 3, membership_index: 5, applied: 9, ..Status::default() };
        let report = Report {
            cluster: "c".into(),
            applied: 12,
            membership_index: 12,
            members: vec![1, 2],
            ..Report::default()
        };
        assert!(report.proves("c", &own));
        assert!(!report.proves("another", &own));
        assert!(!Report { applied: 11, ..report.clone() }.proves("c", &own));
        assert!(!Report { membership_index: 5, ..report.clone() }.proves("c", &own));
        assert!(!Report { members: vec![1, 3], ..report }.proves("c", &own));
    }

    #[test]
    fn memberships_before_the_admission_are_no_removal() {
        let at = |index| {
            let members = [(1, Node::default())].into();
            Status {
                node: 641,
                applied: index,
                membership_index: index,
                members,
                ..Status::default()
            }
        };
        let report = |index, members: &[u64]| Report {
            cluster: "c".into(),
            applied: index,
            membership_index: index,
            members: members.to_vec(),
            ..Report::default()
        };
        assert!(!is_removed(&at(20), "c", &[]), "it is replaying the log");
        assert!(!is_removed(&at(20), "c", &[report(500, &[1])]), "the peer lags too");
        assert!(!is_removed(&at(642), "c", &[report(643, &[1, 641])]), "another node joined first");
        assert!(is_removed(&at(20), "c", &[report(643, &[1, 641]), report(700, &[1])]));
        assert!(is_removed(&at(700), "c", &[report(643, &[1, 641])]));
        assert!(is_removed(&at(700), "c", &[]));
        assert!(is_removed(&Status { node: 3, ..at(2) }, "c", &[]), "a founder's ID is no index");
    }

    #[test]
    fn a_node_that_awaits_its_data_is_not_removed() {
        let members = [(1, Node::default())].into();
        let gone =
            Status { node: 3, applied: 7, membership_index: 7, members, ..Status::default() };
        assert!(knows_of_it(&gone));
        assert!(!knows_of_it(&Status { applied: 6, ..gone }), "it may yet be undone");
        assert!(!knows_of_it(&Status { node: 3, ..Status::default() }));
    }
}
