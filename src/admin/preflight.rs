//! What a change would do to the quorum, said before it is made.

use super::backend::{Action, ClusterFacts, MemberView, Quorum, ShardSummary, State};
use super::shards::Move;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// The predicted effect of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Preflight {
    /// A one-sentence summary.
    #[schema(example = "node 3 would be removed")]
    pub message: String,
    /// The current quorum. For a drain, drained members count as unreachable.
    pub before: Quorum,
    /// The quorum after the operation.
    pub after: Quorum,
    /// The consequence of forcing an operation that would otherwise be refused.
    pub loss: Option<String>,
    /// The current health of the data shards; null if the cluster is not sharded.
    pub shards_before: Option<ShardSummary>,
    /// Their health after the operation and its replica moves. Zone placement is not predicted.
    pub shards_after: Option<ShardSummary>,
}

impl Preflight {
    /// Predicts the effect of an action without consulting the planner.
    pub fn of(action: &Action, facts: ClusterFacts, message: String) -> Preflight {
        Self::with_moves(action, facts, message, &[])
    }

    /// Predicts the effect of an action and of the replica moves that it causes.
    #[doc(hidden)]
    pub fn with_moves(
        action: &Action,
        mut facts: ClusterFacts,
        message: String,
        moves: &[Move],
    ) -> Preflight {
        let is_drain = matches!(action, Action::Drain { .. } | Action::Undrain { .. });
        let there =
            |it: &MemberView| it.state.takes_part() && !(is_drain && it.state == State::Drained);
        let before = facts.tolerance(there);
        let (goes, comes) = action.votes();
        let replaces_standby = goes.and_then(|id| facts.member(id)).is_some_and(|it| it.standby);
        let comes = comes.filter(|_| !replaces_standby);
        let removed = goes.filter(|_| !matches!(action, Action::Demote { .. }));
        let up = Vec::from_iter(facts.members.iter().filter(|it| there(it)).map(|it| it.id));
        let mut shards = facts.replace_shards(Vec::new());
        if let Some((system, others)) = facts.voter_sets.split_first_mut() {
            swap(system, goes, comes);
            // Without details of the shards, assume that a removal moves each replica to any free voter.
            let relocates =
                shards.is_empty() && matches!(action, Action::Remove { force: false, .. });
            for voters in others.iter_mut().filter(|it| goes.is_none_or(|id| it.contains(&id))) {
                let free =
                    system.iter().copied().find(|id| up.contains(id) && !voters.contains(id));
                swap(voters, goes, comes.or(free.filter(|_| relocates)));
            }
        }
        // Only a shard with a quorum can change its voters.
        for shard in shards.iter_mut().filter(|it| it.quorum(|id| up.contains(id)).holds()) {
            for it in moves.iter().filter(|it| it.shard == shard.first) {
                swap(&mut shard.voters, it.from, it.to);
            }
            if shard.quorum(|id| up.contains(id) && Some(*id) != removed).holds() {
                swap(&mut shard.voters, removed, None);
            }
        }
        facts.replace_shards(shards);
        let after = facts.tolerance(|member| match *action {
            Action::Drain { id, .. } if id == member.id => false,
            Action::Undrain { id } if id == member.id => member.state.takes_part(),
            _ => there(member) && Some(member.id) != removed,
        });
        Preflight {
            message,
            before: before.quorum,
            after: after.quorum,
            loss: None,
            shards_before: before.shards,
            shards_after: after.shards,
        }
    }
}

fn swap(voters: &mut Vec<u64>, old: Option<u64>, new: Option<u64>) {
    voters.retain(|id| ![old, new].contains(&Some(*id)));
    voters.extend(new);
}

impl fmt::Display for Preflight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Preflight { message, before, after, loss, shards_before, shards_after } = self;
        writeln!(f, "{message}")?;
        writeln!(f, " now:        {before}{}", ShardSummary::suffix(shards_before.as_ref()))?;
        writeln!(f, " afterwards: {after}{}", ShardSummary::suffix(shards_after.as_ref()))?;
        loss.iter().try_for_each(|loss| writeln!(f, " ! {loss}"))
    }
}
