//! An exhaustive check of the cross-shard commit protocol in `docs/design/transactions.md`.
//!
//! Two transactions append to the same two keys, one in each shard. The search visits every order of messages,
//! timeouts, coordinator crashes and recovery steps, together with one observer. A shard is a single durable state
//! machine here; the seeded simulation covers Raft and the real code.

mod observers;
mod protocol;

use std::collections::{HashSet, VecDeque};

use observers::Observer;
use protocol::{Action, State};

/// A rule of the protocol that a search can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guard {
    ExclusiveLocks,
    WritesWait,
    ReadsWait,
    AllVotes,
    RoundCheck,
    Fence,
    Deduplication,
    NoLocalTimeout,
    NoAbortAfterDecide,
    LostDecisionIsUncertain,
    RecordOutlivesLocks,
    WaitDie,
    Resolver,
    DrainBeforeCheckpoints,
    PauseInCheckpoint,
    DecideAfterPrepare,
    CommitAfterDecide,
    ForgetAfterCommit,
}

/// The parameters of one search. Arrays are indexed by transaction; transaction 0 is the older one.
#[derive(Debug, Clone, Copy)]
struct Setup {
    primary: [usize; 2],
    /// Whether `Decide` carries all steps of the primary, which then gets no `Prepare`.
    is_direct: [bool; 2],
    /// How many transactions run.
    count: usize,
    removed: Option<Guard>,
}

impl Setup {
    fn has(&self, guard: Guard) -> bool {
        self.removed != Some(guard)
    }
}

/// The name of a violated invariant.
type Violation = &'static str;

/// Searches breadth first. Returns the number of states, or a shortest counterexample.
fn search(setup: &Setup, observer: Observer) -> Result<usize, (Violation, Vec<Action>)> {
    let start = State::new(setup, observer);
    let (mut seen, mut queue) = (HashSet::from([start]), VecDeque::from([(start, None)]));
    let mut edges: Vec<(Option<usize>, Action)> = Vec::new();
    while let Some((state, edge)) = queue.pop_front() {
        for action in state.actions(setup) {
            let mut next = state;
            let result = next.take(setup, action);
            if result.is_ok() && (next == state || !seen.insert(next)) {
                continue;
            }
            edges.push((edge, action));
            let last = Some(edges.len() - 1);
            if let Err(violation) = result.and_then(|()| next.check(setup)) {
                let path = std::iter::successors(last, |at| edges[*at].0);
                let mut trace = Vec::from_iter(path.map(|at| edges[at].1));
                trace.reverse();
                return Err((violation, trace));
            }
            queue.push_back((next, last));
        }
    }
    Ok(seen.len())
}

/// All setups, apart from mirror images.
fn setups(count: usize, removed: Option<Guard>) -> impl Iterator<Item = Setup> {
    (0..if count == 1 { 2 } else { 8 }).map(move |bits: usize| Setup {
        primary: [0, bits >> 2],
        is_direct: [bits & 1 == 0, bits & 2 == 0],
        count,
        removed,
    })
}

fn assert_holds(observer: Observer) {
    let run = |setup| search(&setup, observer).unwrap_or_else(|it| panic!("{setup:?}: {it:?}"));
    let states: usize = setups(2, None).map(run).sum();
    println!("{observer:?}: {states} states");
}

#[test]
fn conflicting_transactions_are_atomic_and_isolated() {
    assert_holds(Observer::READER);
}

#[test]
fn writers_backups_and_restores_keep_conflicting_transactions_whole() {
    for observer in [Observer::Writer, Observer::BACKUP, Observer::RESTORE] {
        assert_holds(observer);
    }
}

#[test]
fn every_guard_is_necessary() {
    for (guard, count, observer, expected) in [
        (Guard::ExclusiveLocks, 2, Observer::Done, "a locked key changed"),
        (Guard::WritesWait, 1, Observer::Writer, "a locked key changed"),
        (Guard::ReadsWait, 1, Observer::READER, "a reader saw half a transaction"),
        (Guard::AllVotes, 1, Observer::Done, "a committed part is missing"),
        (Guard::RoundCheck, 1, Observer::Done, "a committed part is missing"),
        (Guard::Fence, 1, Observer::Done, "a committed part is missing"),
        (Guard::Deduplication, 1, Observer::Done, "a part was applied twice"),
        (Guard::NoLocalTimeout, 1, Observer::Done, "a committed part is missing"),
        (Guard::NoAbortAfterDecide, 1, Observer::Done, "a committed part is missing"),
        (Guard::LostDecisionIsUncertain, 1, Observer::Done, "a commit was reported as failed"),
        (Guard::RecordOutlivesLocks, 1, Observer::Done, "a committed part is missing"),
        (Guard::WaitDie, 2, Observer::Done, "deadlock"),
        (Guard::Resolver, 1, Observer::Done, "recovery left a lock or a record"),
        (Guard::DrainBeforeCheckpoints, 1, Observer::BACKUP, "a copy has half a transaction"),
        (Guard::PauseInCheckpoint, 1, Observer::BACKUP, "a copy has half a transaction"),
        (Guard::DecideAfterPrepare, 1, Observer::RESTORE, "a copy has half a transaction"),
        (Guard::CommitAfterDecide, 1, Observer::RESTORE, "a copy has half a transaction"),
        (Guard::ForgetAfterCommit, 1, Observer::RESTORE, "a copy has half a transaction"),
    ] {
        let found = setups(count, Some(guard)).find_map(|setup| search(&setup, observer).err());
        println!("without {guard:?}: {found:?}");
        assert_eq!(found.map(|(violation, _)| violation), Some(expected), "without {guard:?}");
    }
}
