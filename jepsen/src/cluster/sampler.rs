//! Who leads each shard, as each node says, ten times a second.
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
use super::{FIRST_SHARD, Problem, Shared, http};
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

/// What was said of each shard. The first is always among them.
pub type Samples = BTreeMap<u32, Vec<Sample>>;

type Shards = BTreeMap<u32, Seen>;

/// Of one shard.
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
    seen: Arc<Mutex<Shards>>,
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
        let seen = Mutex::new(Shards::from([(FIRST_SHARD, Seen::default())]));
        let (seen, stop) = (Arc::new(seen), Arc::new(AtomicBool::new(false)));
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

    /// Who leads a shard: of those who say so, the one of the newest term.
    pub fn leader(&self, shard: u32) -> Option<u32> {
        self.seen.lock().get(&shard)?.leading().max().map(|(.., node)| node)
    }

    /// Fails unless of each shard one node says that it leads.
    pub fn expect_leaders(&self) -> Result<(), Problem> {
        self.seen.lock().iter().try_for_each(|(shard, seen)| match seen.leading().count() {
            1 => Ok(()),
            count => Err(Problem::new(format!("shard {shard}"), format!("{count} nodes lead"))),
        })
    }

    /// Everything that was said, with times since `began`.
    pub fn samples(&self, began: Instant) -> Samples {
        let since = |at: Instant| at.saturating_duration_since(began).as_nanos() as u64;
        let timed = |(at, it): &(Instant, Sample)| Sample { time: since(*at), ..*it };
        let shards = self.seen.lock();
        shards
            .iter()
            .map(|(shard, seen)| (*shard, seen.samples.iter().map(timed).collect()))
            .collect()
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn watch(shared: &Shared, node: u32, address: Ipv4Addr, seen: &Mutex<Shards>, stop: &AtomicBool) {
    let agent = http::agent(PATIENCE);
    while !stop.load(Ordering::Relaxed) {
        let begun = Instant::now();
        let standings = shared.options.target.standings(&agent, address);
        note(&mut seen.lock(), node, &standings);
        std::thread::sleep(PERIOD.saturating_sub(begun.elapsed()));
    }
}

/// A node is down in the shards of which it says nothing.
fn note(shards: &mut Shards, node: u32, standings: &BTreeMap<u32, Standing>) {
    standings.keys().for_each(|shard| _ = shards.entry(*shard).or_default());
    shards.iter_mut().for_each(|(shard, seen)| seen.note(node, standings.get(shard).copied()));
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
    fn each_shard_has_its_own_leader_and_terms() {
        let mut shards = Shards::new();
        let says = |leads, term| Standing { leads, has_leader: true, votes: true, term };
        note(&mut shards, 1, &[(0, says(true, 3)), (5, says(false, 9))].into());
        note(&mut shards, 2, &[(0, says(false, 3)), (5, says(true, 9))].into());
        let leaders = |shard| Vec::from_iter(shards[&shard].leading().map(|(.., node)| node));
        assert_eq!([0, 5].map(leaders), [[1], [2]]);
    }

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
