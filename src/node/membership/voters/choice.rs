//! Chooses the voters of the system shard, as a pure function of the candidates.

use std::collections::BTreeSet;

use raft::{NodeId, VOTERS_MAX};

/// Lost voters are not demoted below this number. The quorum would stay at two, and they could not help on their return.
const VOTERS_MIN: usize = 3;

/// Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    Ready,
    /// Unreachable, drained, behind or out of disk space. It keeps a vote, but does not receive one.
    Unready,
    /// Unreachable for longer than the repair delay.
    Lost,
}

/// A voter or a standby.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub id: NodeId,
    /// If empty, the node counts as a zone of its own.
    pub zone: &'a str,
    pub votes: bool,
    pub condition: Condition,
}

impl Candidate<'_> {
    fn is_eligible(&self) -> bool {
        self.condition == Condition::Ready || (self.votes && self.condition == Condition::Unready)
    }

    /// The number of other nodes in `set` that share this node's zone.
    fn neighbors(&self, set: &[Self]) -> usize {
        set.iter()
            .filter(|it| it.id != self.id && !it.zone.is_empty() && it.zone == self.zone)
            .count()
    }
}

/// The largest evenly spread set that survives the loss of any zone or, if there is none, the largest set. While the
/// change would make an ongoing outage more dangerous, the result is the current set.
pub(super) fn choose(candidates: &[Candidate<'_>], leader: NodeId) -> BTreeSet<NodeId> {
    let mut chosen = spread(candidates, leader);
    if let Some(count) = (1..=chosen.len()).rfind(|count| survives_zone_loss(&chosen[..*count])) {
        chosen.truncate(count);
    }
    let current = Vec::from_iter(candidates.iter().copied().filter(|it| it.votes));
    let missing = VOTERS_MIN.saturating_sub(chosen.len());
    chosen.extend(current.iter().copied().filter(|it| !it.is_eligible()).take(missing));
    let is_safe = ready(&chosen) == chosen.len() || margin(&chosen) >= margin(&current);
    let voters = if is_safe { chosen } else { current };
    voters.iter().map(|it| it.id).collect()
}

/// Takes candidates from the zones in turn, so that every prefix is spread as evenly as possible. Current voters win
/// ties, which keeps the result stable.
fn spread<'a>(candidates: &[Candidate<'a>], leader: NodeId) -> Vec<Candidate<'a>> {
    let mut left = Vec::from_iter(candidates.iter().copied().filter(Candidate::is_eligible));
    left.sort_by_key(|it| (!it.votes, it.condition, it.id != leader, it.id));
    let mut chosen: Vec<Candidate<'a>> = Vec::new();
    while chosen.len() < VOTERS_MAX {
        let Some(next) = (0..left.len()).min_by_key(|at| left[*at].neighbors(&chosen)) else {
            break;
        };
        chosen.push(left.remove(next));
    }
    chosen
}

fn survives_zone_loss(voters: &[Candidate<'_>]) -> bool {
    voters.iter().all(|it| 2 * (1 + it.neighbors(voters)) < voters.len())
}

fn ready(voters: &[Candidate<'_>]) -> usize {
    voters.iter().filter(|it| it.condition == Condition::Ready).count()
}

/// The number of further failures that the set tolerates, or `None` if its ready voters are no quorum.
fn margin(voters: &[Candidate<'_>]) -> Option<usize> {
    ready(voters).checked_sub(voters.len() / 2 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a node, numbered from 1: its zone, then `+` for a voter, `?` if unready and `!` if lost.
    fn parse(nodes: &str) -> Vec<Candidate<'_>> {
        let numbered = (1..).zip(nodes.split(' '));
        Vec::from_iter(numbered.map(|(id, word)| Candidate {
            id,
            zone: word.trim_end_matches(['+', '-', '?', '!']),
            votes: word.contains('+'),
            condition: match word.chars().last() {
                Some('?') => Condition::Unready,
                Some('!') => Condition::Lost,
                _ => Condition::Ready,
            },
        }))
    }

    fn voters(nodes: &str) -> Vec<NodeId> {
        Vec::from_iter(choose(&parse(nodes), 1))
    }

    #[test]
    fn no_zone_gets_half_of_the_votes() {
        assert_eq!(voters("a+ a+ b+ c"), [1, 3, 4]);
        assert_eq!(voters("a+ a+ a+ b+ c+"), [1, 4, 5]);
        assert_eq!(voters("a+ a b+ b c+"), [1, 2, 3, 4, 5]);
        assert_eq!(voters("a+ a+ a+ a+ b+ b+ b+ c c"), [1, 2, 3, 5, 6, 8, 9]);
        assert_eq!(Vec::from_iter(choose(&parse("a+ a+ b+ c+"), 2)), [2, 3, 4]);
    }

    #[test]
    fn with_fewer_than_three_zones_all_nodes_vote() {
        assert_eq!(voters("a+ a"), [1, 2]);
        assert_eq!(voters("a+ a+ a b"), [1, 2, 3, 4]);
        assert_eq!(voters("+ - + + + + + +"), [1, 3, 4, 5, 6, 7, 8]);
    }

    #[test]
    fn only_lost_voters_are_replaced_or_demoted() {
        assert_eq!(voters("a+ b+ c+? c"), [1, 2, 3]);
        assert_eq!(voters("a+ a b+ c+! c"), [1, 3, 5]);
        assert_eq!(voters("a+ a b+ c+!"), [1, 2, 3]);
        assert_eq!(voters("+ + + +! +!"), [1, 2, 3]);
        assert_eq!(voters("+ + +! -?"), [1, 2, 3]);
    }

    #[test]
    fn spreading_waits_while_it_would_cost_the_last_spare_voter() {
        assert_eq!(voters("a+ a+ a+ b+ c+?"), [1, 2, 3, 4, 5]);
        assert_eq!(voters("a+ a+ a+? b+ c+"), [1, 4, 5]);
    }

    #[test]
    fn every_layout_of_three_zones_is_safe_and_stable_after_one_change() {
        for (sizes, voting) in (0..64).flat_map(|sizes| (1..=7).map(move |it| (sizes, it))) {
            let zones = [("a ", sizes % 4), ("b ", sizes / 4 % 4), ("c ", sizes / 16)];
            let text = zones.map(|(zone, more)| zone.repeat(1 + more)).concat();
            let mut nodes = parse(text.trim_end());
            nodes.iter_mut().for_each(|it| it.votes = it.id <= voting);
            let chosen = choose(&nodes, 1);
            nodes.iter_mut().for_each(|it| it.votes = chosen.contains(&it.id));
            for zone in ["a", "b", "c"] {
                let left = nodes.iter().filter(|it| it.votes && it.zone != zone).count();
                assert!(2 * left > chosen.len(), "{nodes:?}");
            }
            assert!(chosen.iter().all(|leader| choose(&nodes, *leader) == chosen), "{nodes:?}");
        }
    }
}
