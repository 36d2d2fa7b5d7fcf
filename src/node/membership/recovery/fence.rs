//! How a node that returns after a recovery learns of it and stops serving.
//!
//! The node asks the members that it cannot reach through Raft. It records the answer in its marks, which it reports in
//! turn. Old voters that reach only each other cannot learn of the recovery, and serve the old data to their own clients.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft::NodeId;

use crate::api::backend::ask_member;
use crate::api::orders;
use crate::maintenance::events;
use talus_base::identity::Marks;
use talus_server::{Barred, Replica, Server};

/// The pause between two rounds of requests.
const PERIOD: Duration = Duration::from_secs(1);

/// Takes this node out of service once it learns that the cluster was recovered without it.
pub(crate) async fn watch(server: Arc<Server>) {
    super::steps::remove_leftovers(&server).await;
    loop {
        let replica = server.replica.load_full();
        if Barred::by_marks(&replica.marked()).is_none()
            && let Some(found) = find_exclusion(&replica, missed_members(&replica)).await
        {
            let mark = move |marks: &mut Marks| {
                marks.given_up.extend(found.given_up);
                marks.expelled.extend(found.expelled);
            };
            // This fails only if the node is stopping, and the mark is written first.
            let _ = orders::take_out(&server, &replica, mark).await;
        }
        drop(replica);
        tokio::time::sleep(PERIOD).await;
    }
}

/// Runs before a node with shards accepts clients. The only voter of a shard could otherwise serve old data at once.
pub(crate) async fn check_before_serving(server: &Arc<Server>) {
    let replica = server.replica.load_full();
    if !server.is_split() || replica.barred().is_some() {
        return;
    }
    // The status is empty until Raft has handled its first request.
    let _ = tokio::time::timeout(PERIOD, replica.consensus.log_end()).await;
    let members = replica.consensus.status().members.into_keys().collect();
    if let Some(found) = find_exclusion(&replica, members).await {
        let barred = if found.given_up.is_empty() { Barred::Removed } else { Barred::GivenUp };
        server.bar(&replica, barred);
    }
}

fn missed_members(replica: &Replica) -> Vec<NodeId> {
    let (consensus, status) = (&replica.consensus, replica.consensus.status());
    match consensus.contact() {
        Ok(()) => events::unheard(consensus, &status).collect(),
        Err(_) => status.members.keys().copied().collect(),
    }
}

/// The marks that this node must add, if one of `members` knows of a recovery without it.
async fn find_exclusion(replica: &Replica, members: Vec<NodeId>) -> Option<Marks> {
    let (own, cluster) = (replica.identity.node, replica.identity.cluster().to_string());
    let mut asked = replica.consensus.status().members;
    asked.retain(|id, _| *id != own && members.contains(id) && !replica.consensus.is_expelled(*id));
    let reports = join_all(asked.iter().map(|(id, node)| ask_member(replica, *id, node))).await;
    reports.into_iter().flatten().find_map(|report| {
        if report.marks.given_up.contains(&cluster) {
            return Some(Marks { given_up: vec![cluster.clone()], ..Marks::default() });
        }
        let expelled = report.marks.expelled;
        let is_expelled = report.cluster == cluster && expelled.contains(&own);
        is_expelled.then(|| Marks { expelled, ..Marks::default() })
    })
}
