//! Who leads, as each node says, ten times a second: the system shard, which is all of a cluster that has not
//! split, and each shard with data.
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

use super::target::{Replica, Replicas, Standing};
use super::{Problem, Shared, http};
use crate::cluster::network::Network;

const PERIOD: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_millis(500);
/// What was heard longer ago says nothing of now.
const FRESH: Duration = Duration::from_millis(1000);
/// A day of five nodes with one shard, and all shards share it; later samples are not kept.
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

/// What was seen of a shard with data. A node that has given its replica up counts as down.
#[derive(Debug, Clone, Default)]
pub struct Track {
    /// What its replicas said, in order.
    pub samples: Vec<Sample>,
    /// When a leader heard a quorum, and had applied more than at the last look, or all that there was.
    pub served: Vec<u64>,
}

/// All shards, by their first slots; `None` is the system shard.
#[derive(Debug, Default)]
struct All(BTreeMap<Option<u16>, Seen>);

/// One shard.
#[derive(Debug, Default)]
struct Seen {
    /// No more is kept of it.
    is_full: bool,
    served: Vec<Instant>,
    /// By node, at the last look.
    applied: BTreeMap<u32, u64>,
    samples: Vec<(Instant, Sample)>,
    last: BTreeMap<u32, (Instant, Standing)>,
    leaders: BTreeMap<u64, u32>,
    /// Who has ever answered: of a place that nobody has taken yet there is nothing to tell.
    known: BTreeSet<u32>,
}

/// The threads that ask.
#[derive(Debug)]
pub struct Sampler {
    seen: Arc<Mutex<All>>,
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

    /// Who leads the shard from a slot, or the system shard: of those who say so, the one of the newest term.
    pub fn leader(&self, shard: Option<u16>) -> Option<u32> {
        self.seen.lock().0.get(&shard)?.leading().max().map(|(.., node)| node)
    }

    /// Who has said last that it has a vote in that shard.
    pub fn voters(&self, shard: Option<u16>) -> Vec<u32> {
        let all = self.seen.lock();
        let said = all.0.get(&shard).into_iter().flat_map(|seen| &seen.last);
        said.filter(|(_, (_, it))| it.votes).map(|(node, _)| *node).collect()
    }

    /// The first slot of the shard that has a slot; none before the first split.
    pub fn shard_of(&self, slot: u16) -> Option<u16> {
        *self.seen.lock().0.range(..=Some(slot)).next_back()?.0
    }

    /// Fails unless one node says that it leads the system shard.
    pub fn expect_leader(&self) -> Result<(), Problem> {
        match self.seen.lock().0.get(&None).map_or(0, |seen| seen.leading().count()) {
            1 => Ok(()),
            count => Err(Problem::new("the cluster", format!("{count} nodes lead"))),
        }
    }

    /// Everything that was said of the system shard, with times since `began`.
    pub fn samples(&self, began: Instant) -> Vec<Sample> {
        self.seen.lock().0.get(&None).map_or_else(Vec::new, |seen| seen.samples(began))
    }

    /// The same of the others, by their first slots.
    pub fn tracks(&self, began: Instant) -> BTreeMap<u16, Track> {
        let track = |(shard, seen): (&Option<u16>, &Seen)| {
            let served = seen.served.iter().map(|at| since(began, *at)).collect();
            Some(((*shard)?, Track { samples: seen.samples(began), served }))
        };
        self.seen.lock().0.iter().filter_map(track).collect()
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn watch(shared: &Shared, node: u32, address: Ipv4Addr, seen: &Mutex<All>, stop: &AtomicBool) {
    let agent = http::agent(PATIENCE);
    while !stop.load(Ordering::Relaxed) {
        let begun = Instant::now();
        let (standing, replicas) = shared.options.target.standing(&agent, address).unzip();
        seen.lock().note(node, standing, &replicas.unwrap_or_default());
        std::thread::sleep(PERIOD.saturating_sub(begun.elapsed()));
    }
}

impl All {
    fn note(&mut self, node: u32, standing: Option<Standing>, replicas: &Replicas) {
        for shard in replicas.keys().copied().map(Some).chain([None]) {
            self.0.entry(shard).or_default();
        }
        let samples_max = SAMPLES_MAX / self.0.len();
        for (shard, seen) in &mut self.0 {
            seen.is_full = seen.samples.len() >= samples_max;
            match shard {
                Some(first) => seen.note_replica(node, replicas.get(first)),
                None => seen.note(node, standing),
            }
        }
    }
}

fn since(began: Instant, at: Instant) -> u64 {
    at.saturating_duration_since(began).as_nanos() as u64
}

impl Seen {
    fn samples(&self, began: Instant) -> Vec<Sample> {
        self.samples.iter().map(|(at, it)| Sample { time: since(began, *at), ..*it }).collect()
    }

    fn note_replica(&mut self, node: u32, replica: Option<&Replica>) {
        self.note(node, replica.map(|it| it.standing));
        let Some(&Replica { standing, last_log, applied }) = replica else { return };
        let before = self.applied.insert(node, applied).unwrap_or(applied);
        let keeps_up = applied > before || applied >= last_log;
        if standing.leads && standing.has_leader && keeps_up && !self.is_full {
            self.served.push(Instant::now());
        }
    }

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
        if !self.is_full {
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

    #[test]
    fn a_shard_is_served_while_its_leader_has_a_quorum_and_keeps_up() {
        let mut all = All::default();
        let mut serves = |leads, has_leader, applied| {
            let standing = Standing { leads, has_leader, votes: true, term: 1 };
            all.note(1, None, &[(7, Replica { standing, last_log: 9, applied })].into());
            all.0.get_mut(&Some(7)).is_some_and(|seen| seen.served.pop().is_some())
        };
        assert!(!serves(true, true, 5) && !serves(true, true, 5), "it is stuck");
        assert!(serves(true, true, 6) && serves(true, true, 9) && serves(true, true, 9));
        assert!(!serves(true, false, 9) && !serves(false, true, 9));
    }
}
