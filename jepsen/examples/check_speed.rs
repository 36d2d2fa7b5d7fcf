//! How long do the two heavy checkers take on histories of the sizes that runs have?
//!
//! `cargo run --release --example check_speed` builds histories of simulated correct stores, and
//! some with one wrong read near the end, and prints for each the time and the verdict.

use std::time::{Duration, Instant};

use jepsen::check::selftest::models::{Keys, Lists, Registers};
use jepsen::check::selftest::simulate::{self, Load, Model};
use jepsen::check::{Finding, elle, wgl};
use jepsen::history::{Event, History, Kind, Value};

const PATIENCE: Duration = Duration::from_secs(60);

/// About ten operations are open at a time; of a hundred `unknown` end so.
fn simulate(mut store: impl Model, operations: usize, unknown: u32) -> History {
    simulate::history(&mut store, Load { clients: 15, operations, unknown }, 7)
}

/// Every tenth read of a list sees only half of it.
fn stale(mut history: History) -> History {
    let done = history.events.iter_mut().filter(|event| event.kind == Kind::Ok);
    for seen in done.filter_map(seen).step_by(10) {
        if let Value::List(elements) = seen {
            elements.truncate(elements.len() / 2);
        }
    }
    history
}

/// Changes what the last read but `skip` saw: a register to a value that is gone or never was, a
/// list to one without its last element.
fn spoil(mut history: History, skip: usize) -> History {
    let done = history.events.iter_mut().rev().filter(|event| event.kind == Kind::Ok);
    match done.filter_map(seen).nth(skip) {
        Some(Value::List(elements)) => drop(elements.pop()),
        Some(Value::Int(value)) => *value -= 1,
        _ => {}
    }
    history
}

/// What the operation saw, if it is a read of a register, or has one of a list that is not short.
fn seen(event: &mut Event) -> Option<&mut Value> {
    let Value::List(parts) = &mut event.value else { return None };
    match event.f.as_str() {
        "read" => parts.last_mut(),
        "txn" => parts.iter_mut().find_map(elements),
        _ => None,
    }
}

fn elements(micro: &mut Value) -> Option<&mut Value> {
    let Value::List(parts) = micro else { return None };
    let long = matches!(&parts[2], Value::List(elements) if elements.len() > 3);
    long.then(|| &mut parts[2])
}

fn time(name: &str, history: &History, check: fn(&History, Duration) -> Finding) {
    let start = Instant::now();
    let finding = check(history, PATIENCE);
    let took = start.elapsed();
    let summary = finding.summary.lines().next().unwrap_or_default();
    println!("{took:>9.1?}  {:?}  {name}: {summary}", finding.verdict);
}

fn main() {
    let registers = |keys, uses, values| Registers::new(Keys::new(keys, uses), values);
    for (name, values) in [("5 values", Some(5)), ("unique values", None)] {
        let many = simulate(registers(10, 300, values), 100_000, 0);
        time(&format!("100 k operations, 300 a key, {name}"), &many, wgl::check);
        time("the same, one read changed", &spoil(many, 1000), wgl::check);
        let unsure = simulate(registers(10, 300, values), 100_000, 2);
        time("the same, 2 % unknown", &unsure, wgl::check);
        time("the same, one read changed", &spoil(unsure, 1000), wgl::check);
        let one = simulate(registers(1, i64::MAX, values), 5_000, 0);
        time(&format!("5 k operations on one key, {name}"), &one, wgl::check);
        time("the same, one read changed", &spoil(one, 100), wgl::check);
    }
    let bad = simulate(registers(10, 300, Some(5)), 100_000, 20);
    time("100 k operations, 20 % unknown", &bad, wgl::check);
    time("the same, one read changed", &spoil(bad, 1000), wgl::check);
    for operations in [10_000, 100_000] {
        let history = simulate(Lists::new(Keys::new(12, 256)), operations, 1);
        time(&format!("{operations} transactions"), &history, elle::check);
        time("the same, one read stale", &spoil(history.clone(), 100), elle::check);
        time("the same, an early read stale", &spoil(history.clone(), operations / 2), elle::check);
        time("the same, a tenth of the reads stale", &stale(history), elle::check);
    }
}
