//! What a change would do to the quorum, said before it is made.

use super::backend::{Action, ClusterFacts, MemberView, Quorum, State};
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
}

impl Preflight {
    /// Of an action in a cluster with these facts.
    pub fn of(action: &Action, mut facts: ClusterFacts, message: String) -> Preflight {
        let is_drain = matches!(action, Action::Drain { .. } | Action::Undrain { .. });
        let there =
            |it: &MemberView| it.state.takes_part() && !(is_drain && it.state == State::Drained);
        let before = facts.quorum(there);
        let (goes, comes) = action.votes();
        let is_orderly = matches!(action, Action::Remove { force: false, .. });
        let mut heirs =
            facts.voter_sets.first().filter(|_| is_orderly).cloned().unwrap_or_default();
        heirs.retain(|id| facts.member(*id).is_some_and(there));
        for voters in
            facts.voter_sets.iter_mut().filter(|it| goes.is_none_or(|id| it.contains(&id)))
        {
            // The replica of a shard first moves to a node that has none.
            let heir = heirs.iter().copied().find(|id| !voters.contains(id));
            voters.retain(|id| ![goes, comes].contains(&Some(*id)));
            voters.extend(comes.or(heir));
        }
        let after = facts.quorum(|member| match *action {
            Action::Drain { id, .. } if id == member.id => false,
            Action::Undrain { id } if id == member.id => member.state.takes_part(),
            _ => there(member),
        });
        Preflight { message, before, after, loss: None }
    }
}

impl fmt::Display for Preflight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Preflight { message, before, after, loss } = self;
        writeln!(f, "{message}\n now:        {before}\n afterwards: {after}")?;
        loss.iter().try_for_each(|loss| writeln!(f, " ! {loss}"))
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Quorum { voters, needed, reachable, spare } = self;
        write!(f, "{reachable} of {voters} voters there, {needed} needed: ")?;
        if self.holds() { write!(f, "can lose {spare}") } else { f.write_str("no quorum") }
    }
}
