//! Tests of the recovery plan and its checks.

use std::collections::BTreeSet;
use std::ops::Range;

use raft::{NodeId, member_id};
use storage::SLOTS;

use super::inventory::{Contents, Held, Inventory, Position, State};
use super::plan::{Source, Survey, Used};
use super::sharded::{check_request, check_settled};
use talus_admin::routes::Recovery;
use talus_server::shards::map::Row;

fn contents(slots: Range<u16>, (term, index): (u64, u64), voters: &[NodeId]) -> Contents {
    let (last, voters) = (Position { term, leader: 1, index }, voters.iter().copied().collect());
    Contents { slots, term, last, voter_sets: vec![voters], ..Contents::default() }
}

/// The first `count` of five nodes survive. They have no data replicas yet.
fn survivors(count: NodeId) -> Survey {
    let system = contents(0..0, (1, 10), &[1, 2, 3, 4, 5]);
    let node = Inventory { system, members: (1..=5).collect(), ..Inventory::default() };
    Survey { survivors: (1..=count).map(|id| (id, node.clone())).collect(), ..Survey::default() }
}

impl Survey {
    fn node(&mut self, id: NodeId) -> &mut Inventory {
        self.survivors.get_mut(&id).unwrap()
    }

    fn set(&mut self, member: NodeId, first: u16, state: State) {
        self.node(raft::node_of(member)).replicas.insert(first, Held { member, since: 0, state });
    }

    fn fill(&mut self, member: NodeId, contents: Contents) {
        self.set(member, contents.slots.start, State::Filled(contents));
    }

    fn repairs(&self) -> Vec<(Range<u16>, NodeId, Source)> {
        let repairs = self.plan(&Recovery::default()).repairs;
        repairs.into_iter().map(|it| (it.slots, it.node, it.source)).collect()
    }
}

#[test]
fn only_a_shard_without_a_quorum_is_rebuilt() {
    let (mut survey, lost) = (survivors(3), contents(100..SLOTS, (1, 9), &[3, 4, 7]));
    (1..=2).for_each(|id| survey.fill(id, contents(0..100, (1, 9), &[1, 2, 4])));
    survey.fill(3, lost.clone());
    assert_eq!(survey.repairs(), [(100..SLOTS, 3, Source::Replica(lost))]);
    let plan = survey.plan(&Recovery::default());
    assert_eq!(plan.system, None);
    assert_eq!(plan.lost, BTreeSet::from([4, 5, 7]), "node 7 was removed by force");
}

#[test]
fn a_later_term_beats_a_longer_log_and_no_number_is_reused() {
    let (mut survey, voters) = (survivors(2), [1, 2, 3, 4, 5]);
    survey.fill(1, contents(0..SLOTS, (3, 20), &voters));
    survey.fill(2, contents(0..SLOTS, (2, 90), &voters));
    let learners = [member_id(6, 4)].into();
    survey.rows.insert(0, Row { version: 70, end: SLOTS, term: 8, learners, ..Row::default() });
    survey.node(1).system.last.index = 11;
    let plan = survey.plan(&Recovery::default());
    assert_eq!(plan.repairs[0].node, 1);
    assert_eq!(plan.repairs[0].used, Used { term: 8, index: 90, generation: 4 });
    assert_eq!(plan.system.map(|(node, _)| node), Some(1));
}

#[test]
fn a_quorum_needs_usable_replicas_in_both_sets_of_a_joint_membership() {
    let (mut survey, mut best) = (survivors(3), contents(0..SLOTS, (1, 9), &[1, 2, 4]));
    survey.fill(1, best.clone());
    for (member, state, repairs) in [
        (2, State::Damaged, 1),
        (2, State::Removed, 1),
        (member_id(2, 1), State::Empty, 1),
        (2, State::Opening, 0),
        (2, State::Empty, 0),
    ] {
        survey.set(member, 0, state.clone());
        assert_eq!(survey.repairs().len(), repairs, "{member} {state:?}");
    }
    best.voter_sets.push([1, 4, 5].into());
    survey.fill(1, best);
    assert_eq!(survey.repairs().len(), 1);
}

#[test]
fn a_membership_that_only_a_learner_has_decides_nothing() {
    let logs = |index, sets: &[[NodeId; 3]]| Contents {
        voter_sets: sets.iter().map(|set| BTreeSet::from(*set)).collect(),
        ..contents(0..SLOTS, (1, index), &[])
    };
    let (good, bad) = ([1, 2, 4], [1, 4, 5]);
    for (voter, learner, is_lost) in [
        (logs(8, &[bad, good]), logs(9, &[good]), true),
        (logs(8, &[good]), logs(9, &[good, bad]), false),
    ] {
        let mut survey = survivors(3);
        for (id, log) in [(1, &voter), (2, &voter), (3, &learner)] {
            survey.fill(id, log.clone());
            survey.node(id).system = log.clone();
        }
        let plan = survey.plan(&Recovery::default());
        assert_eq!(plan.repairs.first().map(|it| it.node), is_lost.then_some(3));
        assert_eq!(plan.system.map(|(node, _)| node), is_lost.then_some(3));
    }
}

#[test]
fn every_slot_gets_a_source_after_missed_splits() {
    let (mut survey, parent) = (survivors(3), contents(0..200, (1, 9), &[1, 4, 5]));
    survey.fill(1, parent.clone());
    survey.rows.insert(0, Row { end: 100, ..Row::default() });
    survey.rows.insert(200, Row { end: 300, bytes: Some(50), ..Row::default() });
    survey.node(2).spare_bytes = 100;
    survey.node(3).spare_bytes = 80;
    let expected = [
        (0..100, 1, Source::Replica(parent.clone())),
        (100..200, 1, Source::Ancestor(parent)),
        (200..300, 2, Source::Backup),
        (300..SLOTS, 3, Source::Backup),
    ];
    assert_eq!(survey.repairs(), expected);
    assert_eq!(survey.plan(&Recovery::default()).repairs[0].descendants, BTreeSet::from([100]));
}

#[test]
fn a_second_run_keeps_a_rebuilt_shard_and_finishes_the_removal() {
    let (mut survey, request) = (survivors(3), Recovery::default());
    survey.fill(1, contents(0..SLOTS, (1_000_001, 2000), &[1]));
    survey.fill(2, contents(0..SLOTS, (1, 9), &[1, 2, 4, 5]));
    let plan = survey.plan(&request);
    assert!(check_request(&request, &survey, &plan).unwrap_err().message.contains("not needed"));
    survey.node(2).expelled = [4, 5].into();
    assert_eq!(check_request(&request, &survey, &plan), Ok(()));
}

#[test]
fn an_incomplete_survey_is_refused() {
    let refusal = |change: fn(&mut Survey)| {
        let mut survey = survivors(1);
        change(&mut survey);
        let checked =
            check_settled(&survey, &survey.plan(&Recovery::default()), &(1..=5).collect());
        checked.err().map(|it| it.message).unwrap_or_default()
    };
    assert_eq!(refusal(|_| ()), "");
    assert!(refusal(|it| it.node(1).reachable = [4].into()).contains("still reaches"));
    assert!(refusal(|it| it.node(1).members = [1, 9].into()).contains("list of members"));
    assert!(refusal(|it| it.set(1, 0, State::Opening)).contains("has not opened"));
}
