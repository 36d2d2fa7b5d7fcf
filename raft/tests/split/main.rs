//! A model of the split that `raft/SHARDS.md` designs, searched exhaustively within small bounds.
//!
//! It shares no code with the server, and so judges the design alone. `steps.rs` is the protocol,
//! `world.rs` has the laws. `--nocapture` shows the numbers of states, and for each rule a shortest
//! trace of what goes wrong without it.
//!
//! Invariants
//! * With all rules, no scenario breaks a law, and each reaches the end that it is about.
//! * Every rule has a test in which a law breaks without it.

mod rules;
mod search;
mod steps;
mod world;
mod writes;

use rules::{Law, Rule, Scenario};
use world::{Phase, World};

const QUIET: Scenario = Scenario {
    voters: 3,
    writes: 0,
    forwarders: 0,
    numbered: false,
    power_fails: false,
    disk_fails: false,
    parent_moves: false,
    child_moves: 0,
    without: None,
};
const BIRTHS: Scenario = Scenario { power_fails: true, disk_fails: true, ..QUIET };
const LAGGING: Scenario = Scenario { writes: 1, forwarders: 1, disk_fails: true, ..QUIET };
const MOVES: Scenario = Scenario { parent_moves: true, child_moves: 1, disk_fails: true, ..QUIET };
const AWAY_AND_BACK: Scenario =
    Scenario { voters: 1, writes: 1, forwarders: 1, child_moves: 3, power_fails: true, ..QUIET };
const RETURNS: Scenario = Scenario { child_moves: 2, power_fails: true, ..QUIET };
const FORWARDING: Scenario =
    Scenario { voters: 1, writes: 2, forwarders: 2, power_fails: true, ..QUIET };
const NUMBERED: Scenario = Scenario { writes: 1, numbered: true, ..FORWARDING };

fn holds(scenario: Scenario) {
    let worlds = search::explore(&scenario).unwrap_or_else(|violation| panic!("{violation}"));
    println!("{} states", worlds.len());
    let is_complete = |world: &World| {
        world.parent().phase == Phase::Done
            && usize::from(world.acknowledged) == scenario.writes
            && world.child.invited.len() == scenario.child_moves.into()
            && !world.child.is_moving
    };
    assert!(worlds.iter().any(|world| is_complete(world)), "the scenario never comes to its end");
}

fn breaks(scenario: Scenario, without: Rule, law: Law) {
    let Err(violation) = search::explore(&Scenario { without: Some(without), ..scenario }) else {
        panic!("nothing breaks without {without:?}");
    };
    println!("Without {without:?}, {violation}");
    assert_eq!(violation.law, law);
}

macro_rules! tests {
    ($($name:ident: $body:expr;)*) => {$(
        #[test]
        fn $name() {
            $body;
        }
    )*};
}

tests! {
    births_survive_the_loss_of_power_and_of_a_disk: holds(BIRTHS);
    a_write_survives_lagging_members_and_the_loss_of_a_disk: holds(LAGGING);
    replicas_of_both_shards_move_while_a_disk_is_lost: holds(MOVES);
    a_child_moves_away_and_back_while_power_fails: holds(AWAY_AND_BACK);
    a_child_returns_to_a_node_that_lags: holds(RETURNS);
    forwarded_writes_apply_once: holds(FORWARDING);
    numbered_writes_apply_once_through_any_node: holds(NUMBERED);

    a_late_cancel_takes_the_slot_back: breaks(FORWARDING, Rule::InTurn, Law::OneOwner);
    two_shards_serve_one_slot: breaks(FORWARDING, Rule::CheckRange, Law::NothingLost);
    a_child_has_the_parents_older_state: breaks(FORWARDING, Rule::CopyApplied, Law::NothingLost);
    a_child_is_listed_without_files: breaks(FORWARDING, Rule::ListLast, Law::CanEnd);
    a_parent_is_durable_before_its_child: breaks(FORWARDING, Rule::BirthFirst, Law::CanEnd);
    a_split_is_replayed_over_a_living_child: breaks(BIRTHS, Rule::BornOnce, Law::NeverReborn);
    a_deleted_child_comes_back: breaks(AWAY_AND_BACK, Rule::KeepRow, Law::NeverReborn);
    a_late_invitation_revives_a_replica: breaks(AWAY_AND_BACK, Rule::RisingIds, Law::NeverReborn);
    a_birth_overwrites_a_newer_replica: breaks(RETURNS, Rule::BirthAlone, Law::NeverReborn);
    an_empty_learner_becomes_a_voter: breaks(MOVES, Rule::FillFirst, Law::CanEnd);
    members_skip_the_split_by_snapshot: breaks(LAGGING, Rule::HoldSnapshots, Law::CanEnd);
    a_member_leaves_before_its_child_is_born: breaks(MOVES, Rule::HoldMembers, Law::CanEnd);
    a_quorum_of_children_is_too_few: breaks(LAGGING, Rule::AllVoters, Law::CanEnd);
    a_retry_follows_the_new_map: breaks(FORWARDING, Rule::RetryInPlace, Law::AtMostOnce);
    an_applied_batch_is_told_moved: breaks(FORWARDING, Rule::AnswerFirst, Law::AtMostOnce);
    a_new_outbox_gets_old_answers: breaks(FORWARDING, Rule::KeepOutbox, Law::NothingLost);
    a_child_gives_its_parents_answers: breaks(FORWARDING, Rule::DropNodeSessions, Law::NothingLost);
    a_retry_applies_again_in_the_child: breaks(NUMBERED, Rule::KeepClientSessions, Law::AtMostOnce);
}
