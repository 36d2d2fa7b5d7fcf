//! Stores of known isolation, and what one changed read does to a verdict.

use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::super::log::{Log, Micro};
use super::{PATIENCE, check, types};
use crate::check::Verdict;
use crate::check::scripted::{cases, list};
use crate::check::selftest::models::Lists;
use crate::check::selftest::simulate::{self, LIGHT, Load, Model};
use crate::history::{History, Kind, Value};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Isolation {
    /// A transaction happens at once.
    StrictSerializable,
    /// It reads as of its beginning, and fails if a list that it appends to has changed since.
    Snapshot,
    /// Each read sees what is committed when it is done.
    ReadCommitted,
}

/// Lists that can be read as they were.
struct Store {
    isolation: Isolation,
    /// What is asked of them.
    clients: Lists,
    /// List, element, and when that was committed.
    appends: Vec<(Value, Value, u64)>,
    begun: u64,
}

impl Model for Store {
    fn next(&mut self, process: u64, rng: &mut StdRng) -> (&'static str, Value) {
        self.clients.next(process, rng)
    }

    fn begun(&mut self, time: u64) {
        self.begun = time;
    }

    fn apply(&mut self, _: &str, value: &Value, now: u64) -> Option<Value> {
        let Value::List(steps) = value else { panic!() };
        let (mut own, mut results) = (Vec::<(Value, Value, u64)>::new(), Vec::new());
        for (done, step) in (1..).zip(steps) {
            let Value::List(step) = step else { panic!() };
            let [verb, key, element] = &step[..] else { panic!() };
            let as_of = match self.isolation {
                Isolation::StrictSerializable => now,
                Isolation::Snapshot => self.begun,
                Isolation::ReadCommitted => {
                    self.begun + (now - self.begun) * done / steps.len() as u64
                }
            };
            let mut committed = self.appends.iter().filter(|(list, ..)| list == key);
            let result = if *element == Value::Nil {
                let own = own.iter().filter(|(list, ..)| list == key);
                let seen = committed.filter(|(.., time)| *time <= as_of).chain(own);
                list(seen.map(|(_, element, _)| element.clone()))
            } else if self.isolation == Isolation::Snapshot && committed.any(|it| it.2 > as_of) {
                return None;
            } else {
                own.push((key.clone(), element.clone(), now));
                element.clone()
            };
            results.push(list([verb.clone(), key.clone(), result]));
        }
        self.appends.extend(own);
        Some(list(results))
    }

    fn last(&self) -> Vec<(&'static str, Value)> {
        self.clients.last()
    }
}

/// So long that some append surely fails.
fn simulated(isolation: Isolation, seed: u64) -> History {
    let mut store = Store { isolation, clients: Lists::default(), appends: Vec::new(), begun: 0 };
    simulate::history(&mut store, Load { operations: 600, ..LIGHT }, seed)
}

/// A read that is the only step of its transaction on its list: which completion, which step, which
/// list, what it saw.
#[derive(Debug, Clone)]
struct Read {
    event: usize,
    id: usize,
    step: usize,
    key: u32,
    seen: Vec<Value>,
}

fn reads(log: &Log<'_>) -> Vec<Read> {
    let mut reads = Vec::new();
    for (id, transaction) in log.transactions.iter().enumerate() {
        let key = |micro: &Micro<'_>| match *micro {
            Micro::Append(key, _) | Micro::Read(key, _) => key,
        };
        for (step, micro) in transaction.micros.iter().enumerate() {
            let alone = transaction.micros.iter().filter(|m| key(m) == key(micro)).count() == 1;
            if let (Micro::Read(key, seen), true) = (micro, alone) {
                let event = transaction.operation.ended().unwrap();
                reads.push(Read { event, id, step, key: *key, seen: seen.to_vec() });
            }
        }
    }
    reads
}

/// The history with `read` having seen something else.
fn tampered(history: &History, read: &Read, seen: Vec<Value>) -> History {
    let mut history = history.clone();
    let Value::List(micros) = &mut history.events[read.event].value else { panic!() };
    let Value::List(micro) = &mut micros[read.step] else { panic!() };
    micro[2] = Value::List(seen);
    history
}

/// Whether another transaction read more of the list than `length`.
fn others_saw(reads: &[Read], read: &Read, length: usize) -> bool {
    reads.iter().any(|other| {
        (other.key, other.id != read.id) == (read.key, true) && other.seen.len() > length
    })
}

/// Changes one read as `change` tells and judges: the types of anomaly found.
fn judge_changed(
    seed: u64,
    change: impl Fn(&mut StdRng, &Log<'_>, &[Read], &Read) -> Option<Vec<Value>>,
) -> Vec<String> {
    let random = &mut StdRng::seed_from_u64(!seed);
    let history = simulated(Isolation::StrictSerializable, seed);
    let log = Log::read(&history).unwrap();
    let reads = reads(&log);
    let changed = reads.iter().filter_map(|read| Some((read, change(random, &log, &reads, read)?)));
    let changed: Vec<_> = changed.collect();
    let (read, seen) = changed.choose(random).unwrap();
    let finding = check(&tampered(&history, read, seen.clone()), PATIENCE);
    assert_eq!(finding.verdict, Verdict::Invalid, "{read:?} changed to {seen:?}");
    types(&finding)
}

proptest! {
    #![proptest_config(cases(32))]

    #[test]
    fn a_strictly_serializable_store_is_valid(seed: u64) {
        let finding = check(&simulated(Isolation::StrictSerializable, seed), PATIENCE);
        prop_assert_eq!(finding.verdict, Verdict::Valid, "{}", finding.summary);
    }

    #[test]
    fn an_element_dropped_from_a_read_is_found(seed: u64) {
        let types = judge_changed(seed, |random, _, reads, read| {
            let place = random.random_range(0..read.seen.len().max(2) - 1);
            let told = read.seen.len() > 1 && others_saw(reads, read, place);
            let mut seen = read.seen.clone();
            told.then(|| drop(seen.remove(place))).map(|()| seen)
        });
        prop_assert!(types.contains(&"incompatible-order".to_owned()), "{:?}", types);
    }

    #[test]
    fn two_elements_swapped_in_a_read_are_found(seed: u64) {
        let types = judge_changed(seed, |random, _, reads, read| {
            let place = random.random_range(0..read.seen.len().max(2) - 1);
            let told = read.seen.len() > 1 && others_saw(reads, read, place);
            let mut seen = read.seen.clone();
            told.then(|| seen.swap(place, place + 1)).map(|()| seen)
        });
        prop_assert!(types.contains(&"incompatible-order".to_owned()), "{:?}", types);
    }

    /// Without its last element, whose append had completed before the read began.
    #[test]
    fn a_stale_read_is_found(seed: u64) {
        let types = judge_changed(seed, |_, log, _, read| {
            let operation = |id: usize| &log.transactions[id].operation;
            let appended = |(key, element): (u32, &Value)| {
                key == read.key && Some(element) == read.seen.last()
            };
            let writer = log.transactions.iter().position(|t| t.appends().any(appended))?;
            let ended = operation(writer).ended()?;
            let stale = ended < operation(read.id).invoked.index;
            stale.then(|| read.seen[..read.seen.len() - 1].to_vec())
        });
        prop_assert!(types.iter().any(|name| name.starts_with("G-single")), "{:?}", types);
    }

    #[test]
    fn a_read_of_what_failed_is_found(seed: u64) {
        let types = judge_changed(seed, |_, log, _, read| {
            let failed = log.transactions.iter().filter(|t| t.outcome == Kind::Fail);
            let mut appends = failed.flat_map(|transaction| transaction.appends());
            let (_, element) = appends.find(|(key, _)| *key == read.key)?;
            Some(read.seen.iter().chain([element]).cloned().collect())
        });
        prop_assert!(types.contains(&"G1a".to_owned()), "{:?}", types);
    }

    /// Every cycle that snapshot isolation allows has two rw dependencies in a row; real time too,
    /// as a snapshot is of the transaction's beginning.
    #[test]
    fn snapshot_isolation_has_write_skew_and_nothing_stronger(seed: u64) {
        let types = types(&check(&simulated(Isolation::Snapshot, seed), PATIENCE));
        prop_assert!(types.iter().all(|name| name.starts_with("G2-item")), "{:?}", types);
    }

    #[test]
    fn read_committed_has_read_skew_and_lost_updates_too(seed: u64) {
        let types = types(&check(&simulated(Isolation::ReadCommitted, seed), PATIENCE));
        let forbidden = ["G0", "G1", "garbage-read", "duplicate-elements", "dirty-update"];
        let is_allowed = |name: &String| !forbidden.iter().any(|prefix| name.starts_with(prefix));
        prop_assert!(types.iter().all(is_allowed), "{:?}", types);
    }
}

/// Of 20 histories of a store most show what its isolation allows.
#[test]
fn weaker_stores_are_found_to_be_weaker() {
    let shown = |isolation, name: &str| {
        let histories = (0..20).map(|seed| simulated(isolation, seed));
        let found = histories.map(|history| types(&check(&history, PATIENCE)));
        found.filter(|types| types.iter().any(|found| found == name)).count()
    };
    assert!(shown(Isolation::Snapshot, "G2-item") > 10);
    assert!(shown(Isolation::ReadCommitted, "G-single") > 10);
    assert!(shown(Isolation::ReadCommitted, "lost-update") > 2);
}
