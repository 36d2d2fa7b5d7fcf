//! Whether a change would be granted now: the checks that it has to pass, and nothing proposed.

use super::{MembershipError, Result, check_candidate, voters};
use crate::consensus::{Consensus, Inner};
use crate::machine::StateMachine;
use crate::options::VOTERS_MAX;
use crate::types::NodeId;

impl<S: StateMachine> Consensus<S> {
    /// Whether `goes` could lose its vote and `comes` get one, without force and without a wait for
    /// anybody to catch up. What not even force allows is found first.
    pub async fn check_votes(&self, goes: Option<NodeId>, comes: Option<NodeId>) -> Result<()> {
        self.detached(move |inner| async move { inner.check_votes(goes, comes).await }).await
    }

    /// Who would lead after [`transfer_leader`](Self::transfer_leader).
    pub async fn check_transfer(&self, to: Option<NodeId>) -> Result<NodeId> {
        self.check_priority(to)?;
        self.detached(move |inner| async move { inner.choose_successor(to).await }).await
    }

    pub(super) fn check_priority(&self, to: Option<NodeId>) -> Result<()> {
        let unwilling = to.filter(|to| self.priority_of(*to) == 0);
        let refusal = |to| format!("node {to} is drained, or has priority 0");
        unwilling.map_or(Ok(()), |to| Err(MembershipError::Refused(refusal(to))))
    }
}

impl<S: StateMachine> Inner<S> {
    async fn check_votes(&self, goes: Option<NodeId>, comes: Option<NodeId>) -> Result<()> {
        self.established().await?;
        let metrics = self.leading()?;
        goes.map_or(Ok(()), |id| self.check_voter(id))?;
        comes.map_or(Ok(()), |id| check_candidate(&metrics, id, true))?;
        let before = voters(&metrics);
        let mut after = before.clone();
        after.retain(|id| Some(*id) != goes);
        // The successor of a standby gets no vote.
        after.extend(comes.filter(|_| goes.is_none_or(|id| before.contains(&id))));
        match after.len() {
            0 => return Err(MembershipError::LastVoter(self.node())),
            voters if voters > VOTERS_MAX => return Err(MembershipError::TooManyVoters),
            _ => self.check_quorum("the change", &before, &after).await?,
        }
        let Some(id) = comes else { return Ok(()) };
        self.check_caught_up(&metrics, id)?;
        check_candidate(&metrics, id, false)
    }
}
