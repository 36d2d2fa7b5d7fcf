//! Who leads, as each node says, ten times a second. Where there are shards, that is of the system shard.
//!
//! Each node has a thread of its own, so that one that does not answer hides no other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;

use super::target::Standing;
use super::{Problem, Shared, http};
use crate::cluster::network::Network;

const PERIOD: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_millis(500);
/// What was heard longer ago says nothing of now.
const FRESH: Duration = Duration::from_millis(1000);
/// A day of five nodes; later samples are not kept.
const SAMPLES_MAX: usize = 5_000_000;

/// The part a node says it plays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It leads.
    Leader,
    /// It has a vote, and knows who leads.
    Follower,
    /// It has no vote: not yet, not for now, never, or not any more.
    Learner,
    /// It has a vote, and knows nobody who leads.
    Candidate,
    /// It does not answer.
    Down,
}

/// What one node said at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Sample {
    /// Nanoseconds since the run began.
    pub time: u64,
    /// Who said it.
    pub node: u32,
    /// The part it plays.
    pub role: Role,
    /// The newest term it has seen.
    pub term: u64,
    /// Who has said last that it leads this term.
    pub leader: Option<u32>,
}

#[derive(Debug, Default)]
struct Seen {
    samples: Vec<(Instant, Sample)>,
    last: BTreeMap<u32, (Instant, Standing)>,
    leaders: BTreeMap<u64, u32>,
    /// Who has ever answered: of a place that nobody has taken yet there is nothing to tell.
    known: BTreeSet<u32>,
}

/// The threads that ask.
#[derive(Debug)]
pub struct Sampler {
    seen: Arc<Mutex<Seen>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Sampler {
    /// Asks nodes 1 to `nodes` from now on.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        network: &Arc<Network>,
        nodes: u32,
    ) -> Result<Self, Problem> {
        let (seen, stop) = Default::default();
        let mut sampler = Self { seen, stop, threads: Vec::new() };
        for node in 1..=nodes {
            let (seen, stop) = (Arc::clone(&sampler.seen), Arc::clone(&sampler.stop));
            let (shared, network) = (Arc::clone(shared), Arc::clone(network));
            let name = format!("sampler-{node}");
            let thread = std::thread::Builder::new().name(name).spawn(move || {
                let address = network.address(node);
                if network.enter().is_ok() {
                    drop(network);
                    watch(&shared, node, address, &seen, &stop);
                }
            })?;
            sampler.threads.push(thread);
        }
        Ok(sampler)
    }

    /// Who leads: of those who say so, the one of the newest term.
    pub fn leader(&self) -> Option<u32> {
        self.seen.lock().leading().max().map(|(.., node)| node)
    }

    /// Fails unless one node says that it leads.
    pub fn expect_leader(&self) -> Result<(), Problem> {
        match self.seen.lock().leading().count() {
            1 => Ok(()),
            count => Err(Problem::new("the cluster", format!("{count} nodes lead"))),
        }
    }

    /// Everything that was said, with times since `began`.
    pub fn samples(&self, began: Instant) -> Vec<Sample> {
        let since = |at: Instant| at.saturating_duration_since(began).as_nanos() as u64;
        let timed = |(at, it): &(Instant, Sample)| Sample { time: since(*at), ..*it };
        self.seen.lock().samples.iter().map(timed).collect()
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn watch(shared: &Shared, node: u32, address: Ipv4Addr, seen: &Mutex<Seen>, stop: &AtomicBool) {
    let agent = http::agent(PATIENCE);
    while !stop.load(Ordering::Relaxed) {
        let begun = Instant::now();
        let standing = shared.options.target.standing(&agent, address);
        seen.lock().note(node, standing);
        std::thread::sleep(PERIOD.saturating_sub(begun.elapsed()));
    }
}

impl Seen {
    /// Who has said lately that it leads, with its term and when.
    fn leading(&self) -> impl Iterator<Item = (u64, Instant, u32)> {
        let leading = self.last.iter().filter(|(_, (at, it))| it.leads && at.elapsed() < FRESH);
        leading.map(|(node, (at, it))| (it.term, *at, *node))
    }

    fn note(&mut self, node: u32, standing: Option<Standing>) {
        let now = Instant::now();
        let role = role(standing);
        let term = standing.map_or(0, |it| it.term);
        if role == Role::Leader {
            self.leaders.insert(term, node);
        }
        match standing {
            Some(standing) => {
                self.known.insert(node);
                self.last.insert(node, (now, standing));
            }
            None if !self.known.contains(&node) => return,
            None => drop(self.last.remove(&node)),
        }
        let knows = standing.is_some_and(|it| it.leads || it.has_leader);
        let leader = self.leaders.get(&term).copied().filter(|_| knows);
        if self.samples.len() < SAMPLES_MAX {
            self.samples.push((now, Sample { time: 0, node, role, term, leader }));
        }
    }
}

fn role(standing: Option<Standing>) -> Role {
    match standing {
        None => Role::Down,
        Some(it) if it.leads => Role::Leader,
        Some(it) if !it.votes => Role::Learner,
        Some(it) if it.has_leader => Role::Follower,
        Some(_) => Role::Candidate,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_no_vote_is_a_learner_whether_it_knows_a_leader_or_not() {
        let mut seen = Seen::default();
        let says = |leads, has_leader, votes| Some(Standing { leads, has_leader, votes, term: 3 });
        let heard = [
            says(true, true, true),
            says(false, true, true),
            says(false, false, true),
            says(false, true, false),
            says(false, false, false),
            // A leader that was demoted leads until another does.
            says(true, true, false),
            None,
        ];
        heard.into_iter().for_each(|standing| seen.note(1, standing));
        let told: Vec<_> = seen.samples.iter().map(|(_, it)| (it.role, it.leader)).collect();
        let expected = [
            (Role::Leader, Some(1)),
            (Role::Follower, Some(1)),
            (Role::Candidate, None),
            (Role::Learner, Some(1)),
            (Role::Learner, None),
            (Role::Leader, Some(1)),
            (Role::Down, None),
        ];
        assert_eq!(told, expected);
    }
}
