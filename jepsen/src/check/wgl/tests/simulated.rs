//! Registers that are linearizable by construction, and what happens to a verdict if one event of
//! their history is changed.

use proptest::prelude::*;

use super::{PATIENCE, check};
use crate::check::Verdict;
use crate::check::scripted::cases;
use crate::check::selftest::models::{Keys, Registers};
use crate::check::selftest::simulate::{self, LIGHT, Load};
use crate::history::{History, Kind, Operation, Value};

/// Of kinds 1 and 2 each value is written once.
fn simulated(kind: u8, seed: u64) -> History {
    let crowded = Load { clients: 12, operations: 1500, unknown: 0 };
    let (keys, values, load) = match kind {
        0 => (4, Some(4), LIGHT),
        1 => (4, None, Load { unknown: 10, ..LIGHT }),
        2 => (1, None, crowded),
        _ => (1, Some(5), crowded),
    };
    simulate::history(&mut Registers::new(Keys::new(keys, i64::MAX), values), load, seed)
}

/// Replaces what the read that completed with event `index` saw.
fn tamper(history: &mut History, index: usize, seen: Value) {
    let Value::List(pair) = &mut history.events[index].value else { panic!() };
    pair[1] = seen;
}

/// A read and a value that was certainly replaced before it began; each value is written once.
fn stale(operations: &[Operation<'_>]) -> Option<(usize, Value)> {
    let known = |f: &'static str| {
        let done = move |o: &&Operation<'_>| o.outcome() == Kind::Ok && o.invoked.f == f;
        operations.iter().filter(done)
    };
    known("read").rev().find_map(|read| {
        let key = |operation: &Operation<'_>| pair(operation).0;
        let before = |end: usize| {
            known("write").filter(move |w| w.ended() < Some(end) && key(w) == key(read))
        };
        let last = before(read.invoked.index).next_back()?;
        let replaced = before(last.invoked.index).next_back()?;
        Some((read.ended()?, pair(replaced).1))
    })
}

fn pair(operation: &Operation<'_>) -> (Value, Value) {
    let Value::List(pair) = operation.value() else { panic!() };
    (pair[0].clone(), pair[1].clone())
}

proptest! {
    #![proptest_config(cases(48))]

    #[test]
    fn a_linearizable_register_is_valid(kind in 0_u8..4, seed: u64) {
        let finding = check(&simulated(kind, seed), PATIENCE);
        prop_assert_eq!(finding.verdict, Verdict::Valid, "{}", finding.summary);
    }

    #[test]
    fn a_value_that_was_never_written_is_found(kind in 0_u8..4, seed: u64) {
        let mut history = simulated(kind, seed);
        let reads = history.operations().into_iter();
        let mut reads = reads.filter(|o| o.outcome() == Kind::Ok && o.invoked.f == "read");
        let index = reads.next_back().unwrap().ended().unwrap();
        tamper(&mut history, index, Value::Int(-1));
        prop_assert_eq!(check(&history, PATIENCE).verdict, Verdict::Invalid);
    }

    #[test]
    fn a_stale_read_is_found(kind in 1_u8..3, seed: u64) {
        let mut history = simulated(kind, seed);
        let (index, seen) = stale(&history.operations()).unwrap();
        tamper(&mut history, index, seen);
        prop_assert_eq!(check(&history, PATIENCE).verdict, Verdict::Invalid);
    }
}
