//! Lives that end or begin with a mark.
//!
//! One that has diverged, or whose cluster was given up, takes no part in consensus, as if the node were
//! down: so it never leads, and its data reaches no other member by a snapshot. The process stays, to say
//! why, and to begin anew when it is told to.

use std::sync::Arc;

use raft::ClusterId;
use resp::ReplyError;

use super::{JOIN_MAX, Parts, refused};
use crate::lifecycle::damage;
use crate::membership::join::Joiner;
use talus_server::{Barred, Replica, Server};

impl Parts {
    /// Takes a replica out of its cluster's work, if its marks say so.
    pub async fn heed_marks(&self, replica: &Replica) {
        let Some(barred) = Barred::by_marks(&replica.marked()) else { return };
        let (why, help) = (barred.why("this node"), barred.help());
        replica.bar(barred);
        tracing::error!(node = replica.identity.node, "{why}; it is out of service: {help}");
        self.close(replica).await;
    }

    /// Begins a life without data in the cluster behind `address`, which has removed this node. The data that
    /// it had is dropped once the cluster has taken the new member.
    pub async fn rejoin(
        &self,
        server: &Arc<Server>,
        address: String,
        votes: bool,
    ) -> Result<(), ReplyError> {
        let replica = server.replica.load_full();
        let old = replica.marked();
        if old.marks.diverged.is_none() && !replica.is_removed() {
            return Err(refused("its data is not marked as diverged"));
        }
        let joiner = Joiner::new(&self.peers, self.own_node(old.replica), self.caller());
        let joined = joiner.join(&[address], JOIN_MAX).await;
        let mut identity = joined.map_err(|why| refused(&format!("it cannot join: {why}")))?;
        (identity.joining, identity.marks.given_up) = (votes, old.marks.given_up);
        tracing::warn!(
            was = old.node,
            node = identity.node,
            "this node is restarting with empty data"
        );
        if old.marks.diverged.is_none() {
            self.close(&replica).await;
        }
        let begun = self.data.prepare().and_then(|dir| {
            if let Err(error) = damage::carry_over(&replica.state_dir(), &dir) {
                tracing::warn!(%error, "cannot keep the damaged files");
            }
            self.data.begin(identity)
        });
        self.replace(server, begun.map_err(|e| e.to_string())).await;
        server.reset_logins();
        Ok(())
    }

    /// Goes on as the only voter of a new cluster, which remembers that it takes the place of the `lost` one.
    pub async fn recover(&self, server: &Arc<Server>, lost: ClusterId) -> Result<(), ReplyError> {
        let old = server.replica.load_full();
        if old.identity.cluster() != lost || old.barred().is_some() {
            return Err(refused("this node has left that cluster meanwhile"));
        }
        let mut marks = old.marked().marks;
        marks.given_up.push(lost.to_string());
        self.close(&old).await;
        self.replace(server, self.life_of_own(server.shards.load_full(), marks).await).await;
        Ok(())
    }
}
