//! What is only right as long as the members are who they are: a command that each of them must
//! know, and who may join once it is written.
//!
//! Both have the turn to change members, so neither comes between the other's decision and its
//! entry; and openraft appends neither for a leader that was replaced meanwhile.

use std::result;

use bytes::Bytes;
use openraft::errors::RaftError;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{MembershipError, Result, refusal};
use crate::consensus::{Consensus, Inner};
use crate::machine::StateMachine;
use crate::status::Status;
use crate::types::{Command, LeaderId, Node, NodeId, Responder};

impl<S: StateMachine> Consensus<S> {
    /// As [`add_learner`](Self::add_learner), unless `may` finds a reason against it in what is
    /// applied when it is the change's turn.
    pub async fn add_learner_if(
        &self,
        id: NodeId,
        node: Node,
        may: impl FnOnce() -> result::Result<(), String> + Send + 'static,
    ) -> Result<()> {
        self.exclusively(move |inner| async move {
            may().map_err(MembershipError::Refused)?;
            inner.add_learner(id, node).await
        })
        .await
    }

    /// Writes a command that is right for the members in `seen`, a status of this node as the leader.
    /// It is refused if members or leader have changed since.
    pub async fn write_among(&self, seen: &Status, command: Bytes) -> Result<()> {
        let (term, members) = (seen.term, seen.membership_index);
        self.exclusively(move |inner| async move {
            // Metrics may come later than the end of the change before.
            let now =
                inner.raft().with_raft_state(|state| *state.membership_state.effective().log_id());
            let now = now.await.map_err(|_| MembershipError::Stopped)?;
            if now.map_or(0, |id| id.index) != members {
                return Err(MembershipError::InProgress);
            }
            inner.write_as(LeaderId { term, node_id: inner.node() }, command).await
        })
        .await
    }
}

impl<S: StateMachine> Inner<S> {
    /// Writes a command if this node leads as `leader`.
    async fn write_as(&self, leader: LeaderId, command: Bytes) -> Result<()> {
        let (reply, answer) = oneshot::channel();
        let write = self.raft().write(Command::from(command));
        let written = async {
            let sent = write.with_leader(leader).responder(Responder::new(reply)).await;
            sent.map_err(|_| MembershipError::Stopped)?;
            match answer.await {
                Ok((outcome, _)) => {
                    outcome.map(drop).map_err(|error| refusal::of::<S>(RaftError::APIError(error)))
                }
                Err(_) => Err(MembershipError::Unknown),
            }
        };
        let late = Err(MembershipError::Unknown);
        timeout(self.options().change_timeout, written).await.unwrap_or(late)
    }
}
