//! The search: every state that a scenario can reach, breadth first.
//!
//! Invariants
//! * States are numbered as they are found, so the way back from one is a shortest trace.
//! * States are compared whole, never by a hash alone: none is missed.

use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasherDefault, Hasher};
use std::rc::Rc;

use crate::rules::{Law, Scenario};
use crate::steps::{self, Step};
use crate::world::World;

/// A law that is broken, and a shortest way there.
pub struct Violation {
    pub law: Law,
    trace: Vec<Step>,
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{:?} is broken after {} steps:", self.law, self.trace.len())?;
        self.trace.iter().try_for_each(|step| writeln!(out, "  {step:?}"))
    }
}

/// FNV-1a. A world is hashed a byte at a time, at which the standard hasher is slow.
#[derive(Default)]
struct Fnv(u64);

impl Hasher for Fnv {
    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

struct State {
    world: Rc<World>,
    /// The state and the step by which it was found.
    origin: Option<(usize, Step)>,
    /// The states that lead here by a step which is no fault.
    sources: Vec<usize>,
}

/// All worlds that can be reached, or the first violation.
pub fn explore(scenario: &Scenario) -> Result<Vec<Rc<World>>, Violation> {
    let first = Rc::new(World::new(scenario));
    let mut numbers = HashMap::<_, _, BuildHasherDefault<Fnv>>::from_iter([(first.clone(), 0)]);
    let mut states = vec![State { world: first, origin: None, sources: Vec::new() }];
    let mut at = 0;
    while let Some(world) = states.get(at).map(|state| state.world.clone()) {
        for step in steps::possible(&world, scenario) {
            let mut next = World::clone(&world);
            if let Err(law) = next.take(step, scenario) {
                return Err(Violation { law, trace: [trace(&states, at), vec![step]].concat() });
            }
            if next == *world {
                continue;
            }
            let number = *numbers.entry(Rc::new(next)).or_insert_with_key(|world| {
                let origin = Some((at, step));
                states.push(State { world: world.clone(), origin, sources: Vec::new() });
                states.len() - 1
            });
            states[number].sources.extend((!step.is_fault()).then_some(at));
        }
        at += 1;
    }
    match first_stuck(&states) {
        Some(stuck) => Err(Violation { law: Law::CanEnd, trace: trace(&states, stuck) }),
        None => Ok(states.into_iter().map(|state| state.world).collect()),
    }
}

/// Walks backwards from the states in which the split has ended; what that misses is stuck.
fn first_stuck(states: &[State]) -> Option<usize> {
    let mut can_end = vec![false; states.len()];
    let mut open: Vec<_> = (0..states.len()).filter(|&at| states[at].world.has_ended()).collect();
    while let Some(at) = open.pop() {
        if !std::mem::replace(&mut can_end[at], true) {
            open.extend(&states[at].sources);
        }
    }
    can_end.iter().position(|can| !can)
}

fn trace(states: &[State], to: usize) -> Vec<Step> {
    let origins = std::iter::successors(states[to].origin, |&(at, _)| states[at].origin);
    let mut steps: Vec<_> = origins.map(|(_, step)| step).collect();
    steps.reverse();
    steps
}
