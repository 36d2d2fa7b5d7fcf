//! The register of one key, and of the operations on it those that say something.
//!
//! An operation that was refused certainly did nothing and is left out; so is a read that nobody
//! saw the result of. A `cas` that failed without an error was not refused: it says that the
//! register did not hold what it expected. A write or `cas` of unknown outcome is `possible`: it
//! may happen once, at any time after its invocation, or never. All others are `certain`.

use std::collections::HashMap;

use crate::history::{History, Kind, Operation, Value};

/// What an operation does; values are places in the table of its register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Action {
    Read(u32),
    Write(u32),
    Cas(u32, u32),
    /// A `cas` that found another value than this.
    Miss(u32),
}

/// The place of nil in every table: what a register holds at first.
pub(super) const NIL: u32 = 0;

impl Action {
    /// The one value that the register must hold before; `None` if several will do.
    pub(super) fn expects(self) -> Option<u32> {
        if matches!(self, Self::Miss(_)) { None } else { self.looks_for() }
    }

    /// The value for which it makes a difference whether the register holds it.
    pub(super) fn looks_for(self) -> Option<u32> {
        match self {
            Self::Read(value) | Self::Cas(value, _) | Self::Miss(value) => Some(value),
            Self::Write(_) => None,
        }
    }

    /// What it writes; `None` if it leaves the register as it is.
    pub(super) fn writes(self) -> Option<u32> {
        match self {
            Self::Write(value) | Self::Cas(_, value) => Some(value),
            Self::Read(_) | Self::Miss(_) => None,
        }
    }

    /// Whether it may change the register so that `next` can happen.
    pub(super) fn enables(self, next: Self) -> bool {
        let changes = self.writes().filter(|value| self.expects() != Some(*value));
        changes.is_some_and(|value| next.can_follow(value))
    }

    /// Whether it can happen while the register holds `value`.
    pub(super) fn can_follow(self, value: u32) -> bool {
        match self {
            Self::Read(expected) | Self::Cas(expected, _) => expected == value,
            Self::Write(_) => true,
            Self::Miss(other) => other != value,
        }
    }
}

/// An operation and the indexes between which it took effect.
#[derive(Debug, Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) operation: Operation<'a>,
    pub(super) action: Action,
    pub(super) from: usize,
    /// `usize::MAX` if it may take effect at any time later.
    pub(super) until: usize,
}

/// All that is known of one key; calls in order of their invocations.
#[derive(Debug, Clone)]
pub(super) struct Register<'a> {
    pub(super) key: &'a Value,
    pub(super) values: Vec<&'a Value>,
    pub(super) certain: Vec<Call<'a>>,
    pub(super) possible: Vec<Call<'a>>,
}

impl<'a> Register<'a> {
    /// Whether any operation saw what the register held.
    pub(super) fn observed(&self) -> bool {
        self.certain.iter().any(|call| call.action.expects().is_some())
    }

    /// The register as it was known just before the event `front`.
    pub(super) fn before(&self, front: usize) -> Self {
        let (certain, mut possible): (Vec<Call<'a>>, Vec<Call<'a>>) =
            self.certain.iter().filter(|call| call.from < front).partition(|c| c.until < front);
        possible.extend(self.possible.iter().filter(|call| call.from < front));
        possible.retain(|call| call.action.writes().is_some());
        possible.iter_mut().for_each(|call| call.until = usize::MAX);
        possible.sort_by_key(|call| call.from);
        let mut prefix = Self { key: self.key, values: self.values.clone(), certain, possible };
        prefix.prune();
        prefix
    }

    /// Leaves out possible calls that cannot matter: nobody who could have come after needs what
    /// they write, so whatever follows them in an order overwrites it, and the order holds without.
    fn prune(&mut self) {
        let mut last_wanted = vec![0; self.values.len()];
        self.certain.iter().for_each(|call| want(&mut last_wanted, call));
        let missed = |call: &Call<'_>| match call.action {
            Action::Miss(value) => Some((value, call.until)),
            _ => None,
        };
        let misses: Vec<(u32, usize)> = self.certain.iter().filter_map(missed).collect();
        let (mut kept, mut left) = (Vec::new(), std::mem::take(&mut self.possible));
        left.retain(|call| call.action.expects() != call.action.writes());
        loop {
            let (more, rest): (Vec<_>, Vec<_>) = left.into_iter().partition(|call| {
                let value = call.action.writes().unwrap_or(NIL);
                let needs = |(other, until): &(u32, usize)| *other != value && *until > call.from;
                last_wanted[value as usize] > call.from || misses.iter().any(needs)
            });
            if more.is_empty() {
                break;
            }
            more.iter().for_each(|call| want(&mut last_wanted, call));
            kept.extend(more);
            left = rest;
        }
        kept.sort_by_key(|call| call.from);
        self.possible = kept;
    }
}

/// Notes until when `call` may see the value that it expects.
fn want(last_wanted: &mut [usize], call: &Call<'_>) {
    if let Some(value) = call.action.expects() {
        let last = &mut last_wanted[value as usize];
        *last = (*last).max(call.until);
    }
}

/// The registers of a history, in the order in which their keys appear; or which event is not
/// an operation on a register.
pub(super) fn partition(history: &History) -> Result<Vec<Register<'_>>, String> {
    let mut builders: Vec<Builder<'_>> = Vec::new();
    let mut places = HashMap::new();
    for operation in history.operations() {
        let Some(verb) = Verb::of(&operation.invoked.f) else { continue };
        let missed = verb == Verb::Cas && operation.is_unmet();
        let unseen = verb == Verb::Read && operation.outcome() != Kind::Ok;
        if operation.outcome() == Kind::Fail && !missed || unseen {
            continue;
        }
        let (key, argument) = pair(operation.value()).ok_or_else(|| malformed(&operation))?;
        let place = *places.entry(key).or_insert_with(|| {
            builders.push(Builder::new(key));
            builders.len() - 1
        });
        builders[place].add(operation, verb, argument).ok_or_else(|| malformed(&operation))?;
    }
    Ok(builders.into_iter().map(Builder::finish).collect())
}

fn malformed(operation: &Operation<'_>) -> String {
    let event = operation.completed.unwrap_or(operation.invoked);
    format!("event {}: {} is no value of {}", event.index, operation.value(), event.f)
}

fn pair(value: &Value) -> Option<(&Value, &Value)> {
    match value {
        Value::List(values) => match values.as_slice() {
            [first, second] => Some((first, second)),
            _ => None,
        },
        _ => None,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Read,
    Write,
    Cas,
}

impl Verb {
    fn of(f: &str) -> Option<Self> {
        match crate::check::shape::verb(f) {
            "read" => Some(Self::Read),
            "write" => Some(Self::Write),
            "cas" => Some(Self::Cas),
            _ => None,
        }
    }
}

/// A register whose values still get their numbers.
struct Builder<'a> {
    register: Register<'a>,
    numbers: HashMap<&'a Value, u32>,
}

impl<'a> Builder<'a> {
    fn new(key: &'a Value) -> Self {
        let register =
            Register { key, values: vec![&Value::Nil], certain: Vec::new(), possible: Vec::new() };
        Self { register, numbers: HashMap::from([(&Value::Nil, NIL)]) }
    }

    fn number(&mut self, value: &'a Value) -> u32 {
        let values = &mut self.register.values;
        *self.numbers.entry(value).or_insert_with(|| {
            values.push(value);
            values.len() as u32 - 1
        })
    }

    /// `None` if `argument` is none of `verb`.
    fn add(&mut self, operation: Operation<'a>, verb: Verb, argument: &'a Value) -> Option<()> {
        let action = match verb {
            Verb::Read => Action::Read(self.number(argument)),
            Verb::Write => Action::Write(self.number(argument)),
            Verb::Cas => {
                let (old, new) = pair(argument)?;
                match operation.is_unmet() {
                    true => Action::Miss(self.number(old)),
                    false => Action::Cas(self.number(old), self.number(new)),
                }
            }
        };
        let until = operation.ended();
        let from = operation.invoked.index;
        let call = Call { operation, action, from, until: until.unwrap_or(usize::MAX) };
        match until {
            Some(_) => self.register.certain.push(call),
            None => self.register.possible.push(call),
        }
        Some(())
    }

    fn finish(mut self) -> Register<'a> {
        self.register.prune();
        self.register
    }
}
