//! Membership changes that the cluster makes by itself: recording zones, and moving votes between voters and standbys.
//!
//! A standby is a learner that may be promoted automatically. The flag changes in the same log entry as the vote, so every
//! later leader can distinguish an automatic demotion from an operator's.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ChangeMembers;

use super::{MembershipError, Metrics, Result, check_candidate, voters};
use crate::consensus::{Consensus, Inner};
use crate::machine::StateMachine;
use crate::options::VOTERS_MAX;
use crate::status::Status;
use crate::types::{Node, NodeId};

type Change = ChangeMembers<NodeId, Node>;

#[doc(hidden)]
impl<S: StateMachine> Consensus<S> {
    /// Records the zones of these members.
    pub async fn record_zones(&self, zones: BTreeMap<NodeId, String>) -> Result<()> {
        self.exclusively(move |inner| async move {
            let stored = inner.leading()?.membership_config;
            let mut nodes = BTreeMap::new();
            for (id, zone) in zones {
                if let Some(node) = stored.membership().get_node(&id) {
                    nodes.insert(id, Node { zone, ..node.clone() });
                }
            }
            inner.change(&stored, ChangeMembers::SetNodes(nodes), true).await
        })
        .await
    }

    /// Makes a learner a standby once it has the log. A read replica is refused.
    pub async fn add_standby(&self, id: NodeId) -> Result<()> {
        self.await_log(id).await?;
        self.exclusively(move |inner| async move {
            let metrics = inner.leading()?;
            check_candidate(&metrics, id, false)?;
            let change = ChangeMembers::SetNodes(flagged(&metrics, &[id].into(), true));
            inner.change(&metrics.membership_config, change, true).await
        })
        .await
    }

    /// Replaces the set of voters in one change; those that lose their vote become standbys. It is refused if the
    /// membership has changed since `seen`.
    pub async fn reassign_votes(&self, seen: &Status, after: BTreeSet<NodeId>) -> Result<()> {
        let (index, promoted) = (seen.membership_index, &after - &seen.voters);
        self.detached(move |inner| async move {
            for id in promoted {
                inner.ready_to_vote(id, false).await?;
            }
            let _turn = inner.turn().await?;
            inner.reassign_votes(index, after).await
        })
        .await
    }
}

impl<S: StateMachine> Inner<S> {
    /// Removes the standby `old` and makes the learner `new` a standby. The voters do not change.
    pub(super) async fn replace_standby(
        &self,
        metrics: &Metrics<S>,
        old: NodeId,
        new: NodeId,
    ) -> Result<()> {
        if old == new {
            return Err(MembershipError::NotVoter(old));
        }
        let changes = vec![
            ChangeMembers::SetNodes(flagged(metrics, &[new].into(), true)),
            ChangeMembers::RemoveNodes([old].into()),
        ];
        self.change(&metrics.membership_config, ChangeMembers::Batch(changes), false).await
    }

    async fn reassign_votes(&self, index: u64, after: BTreeSet<NodeId>) -> Result<()> {
        let metrics = self.leading()?;
        if metrics.membership_config.log_id().map_or(0, |id| id.index) != index {
            return Err(MembershipError::InProgress);
        }
        if after.len() > VOTERS_MAX {
            return Err(MembershipError::TooManyVoters);
        }
        let before = voters(&metrics);
        self.check_quorum("reassigning the votes", &before, &after).await?;
        if !after.contains(&self.node()) {
            self.leave_first(self.node()).await?;
        }
        let mut nodes = flagged(&metrics, &(&before - &after), true);
        nodes.extend(flagged(&metrics, &after, false));
        let changes = vec![ChangeMembers::SetNodes(nodes), ChangeMembers::ReplaceAllVoters(after)];
        self.change(&metrics.membership_config, ChangeMembers::Batch(changes), true).await
    }
}

/// Extends an operator's change to a member, so that the member is no standby afterwards.
pub(super) fn ending_standby<S: StateMachine>(
    metrics: &Metrics<S>,
    id: NodeId,
    change: Change,
) -> Change {
    match flagged(metrics, &[id].into(), false) {
        nodes if nodes.is_empty() => change,
        nodes => ChangeMembers::Batch(vec![ChangeMembers::SetNodes(nodes), change]),
    }
}

/// The member records that change when the flag is set to `standby`. A read replica never gets the flag.
fn flagged<S: StateMachine>(
    metrics: &Metrics<S>,
    ids: &BTreeSet<NodeId>,
    standby: bool,
) -> BTreeMap<NodeId, Node> {
    let nodes = metrics.membership_config.membership().nodes();
    nodes
        .filter(|(id, node)| ids.contains(*id) && node.standby != standby && !node.replica)
        .map(|(id, node)| (*id, Node { standby, ..node.clone() }))
        .collect()
}
