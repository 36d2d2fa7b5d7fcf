//! What a node does when others object to it.
//!
//! Who was superseded serves nobody any more. Who founded a cluster where another one has a member
//! serves nobody as long as that counts it: most likely this node has lost its data and was started
//! without `--join`, and clients would take an empty cluster for theirs. That ends when the member who
//! said so knows of the removal. It does not end when nobody says so any more: the other cluster may
//! be down, and it is still the one whose data are looked for here.

use std::sync::Arc;
use std::time::Duration;

use raft::{Claim, Node, Objection};

use crate::api::backend::{self, Report};
use talus_server::{Barred, Replica, Server};

/// How often the other cluster is asked whether it still counts this address.
const PERIOD: Duration = Duration::from_secs(1);

/// Heeds objections for as long as the node runs.
pub(crate) async fn watch(server: Arc<Server>) {
    loop {
        let replica = server.replica.load_full();
        let mut objection = replica.consensus.objection();
        let now = objection.borrow_and_update().clone();
        match now {
            Some(Objection::Superseded { .. }) => bar(&server, &replica, Barred::Superseded),
            Some(Objection::Claimed(claim)) if replica.has_founded() => {
                heed(&server, &replica, &claim).await
            }
            _ => {}
        }
        drop(replica);
        let _ = tokio::time::timeout(PERIOD, objection.changed()).await;
    }
}

fn bar(server: &Server, replica: &Replica, barred: Barred) {
    let (why, help) = (barred.why("this node"), barred.help());
    if !replica.is_removed() && server.bar(replica, barred) {
        tracing::error!(node = replica.identity.node, "{why}; it no longer serves clients: {help}");
    }
}

async fn heed(server: &Server, replica: &Replica, claim: &Claim) {
    bar(server, replica, Barred::Claimed { cluster: claim.cluster.to_string(), node: claim.node });
    let node = Node { rpc: claim.from.clone(), ..Node::default() };
    if backend::ask_soon(replica, &node).await.is_ok_and(|report| report.gives_up(claim)) {
        replica.consensus.drop_claim();
        replica.unbar();
        tracing::info!(
            "the other cluster no longer lists this address as a member; this node serves clients \
             again"
        );
    }
}

impl Report {
    /// Whether the member that has claimed this address knows of the removal.
    fn gives_up(&self, claim: &Claim) -> bool {
        self.cluster == claim.cluster.to_string()
            && self.applied >= self.membership_index
            && !self.members.is_empty()
            && !self.members.contains(&claim.node)
    }
}

#[cfg(test)]
mod tests {
    use raft::ClusterId;

    use super::*;

    #[test]
    fn only_a_committed_removal_in_that_cluster_ends_a_claim() {
        let claim = Claim { cluster: ClusterId([1; 16]), node: 2, from: "a:1".into() };
        let report = Report {
            cluster: claim.cluster.to_string(),
            applied: 9,
            membership_index: 9,
            members: vec![1, 3],
            ..Report::default()
        };
        assert!(report.gives_up(&claim));
        assert!(!Report { cluster: "another".into(), ..report.clone() }.gives_up(&claim));
        assert!(!Report { applied: 8, ..report.clone() }.gives_up(&claim));
        assert!(!Report { members: vec![1, 2, 3], ..report.clone() }.gives_up(&claim));
        assert!(!Report { members: vec![], ..report }.gives_up(&claim));
    }
}
