//! Faults of shards: they split, their replicas move, their leaders make way.
//!
//! The cluster answers such a request when it has planned it, and other faults may be in the way. So
//! each is asked for again and again, and is carried out only if it was seen to have happened once.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::effect::{Effect, Installed, Outcome, Until};
use super::fault::Reshard;
use crate::cluster::http::Request;
use crate::cluster::shards::{Move, Shard, Shards};
use crate::cluster::{Cluster, Problem};
use crate::wait::retry_for;

const PAUSE: Duration = Duration::from_millis(700);
/// How long after its end a fault waits for the first thing that it has asked for.
const LATE_MAX: Duration = Duration::from_secs(15);
/// Each replica is a store of its own, and all are on one machine.
const SHARDS_MAX: usize = 32;

/// Whether what was asked for has happened.
type Wish = Box<dyn Fn(&Shards) -> bool>;
type Asked = Result<Wish, Problem>;

pub(super) fn reshard(cluster: &Cluster, kind: Reshard, seed: u64) -> Installed<'_> {
    let everybody: Vec<u32> = (1..=cluster.nodes()).collect();
    let undo = move || match kind {
        Reshard::Balance if cluster.shards()?.is_balancing => {
            cluster.ask_any("/v1/shards/balance", &Request::Delete).map(drop)
        }
        _ => Ok(()),
    };
    let effect = Effect::of(kind.name(), &everybody, undo);
    Ok(effect.driven(move |until| insist(cluster, kind, seed, until)))
}

fn insist(cluster: &Cluster, kind: Reshard, seed: u64, until: &Until<'_>) -> Outcome {
    let (mut rng, mut wishes) = (ChaCha8Rng::seed_from_u64(seed), Vec::<Wish>::new());
    let mut outcome = Err(Problem::new(kind.name(), "was not seen to happen"));
    // Balancing may need two moves in a row, of which the first creates the imbalance.
    let limit = if kind == Reshard::Balance { until.with_overtime() } else { *until };
    while until.lasts() || (outcome.is_err() && limit.lasts()) {
        let asked = cluster.shards().and_then(|view| {
            if wishes.iter().any(|wish| wish(&view)) {
                outcome = Ok(());
            }
            ask(cluster, kind, &view, &mut rng)
        });
        match asked {
            Ok(wish) => wishes.push(wish),
            Err(problem) => outcome = outcome.or(Err(problem)),
        }
        limit.sleep(PAUSE);
    }
    // What is planned goes on by itself; a later change of leader would be another's doing.
    let is_planned = !wishes.is_empty() && kind != Reshard::Handover;
    let has_happened = || cluster.shards().is_ok_and(|view| wishes.iter().any(|wish| wish(&view)));
    outcome.or_else(|problem| {
        let limit = if is_planned { LATE_MAX } else { Duration::ZERO };
        retry_for(limit, || has_happened().then_some(()).ok_or_else(|| problem.clone()))
    })
}

fn ask(cluster: &Cluster, kind: Reshard, view: &Shards, rng: &mut ChaCha8Rng) -> Asked {
    match kind {
        Reshard::Split => split(cluster, view, rng),
        Reshard::Move => move_one(cluster, view, rng),
        Reshard::Balance => balance(cluster, view, rng),
        Reshard::Handover => hand_over(cluster, pick(view, rng)?),
    }
}

/// Every other time the busiest: some workloads have all their keys in one.
fn pick<'a>(view: &'a Shards, rng: &mut ChaCha8Rng) -> Result<&'a Shard, Problem> {
    let shard = if rng.random() { view.busiest() } else { view.shards.choose(rng) };
    shard.ok_or_else(|| Problem::new("shards", "there are none"))
}

fn split(cluster: &Cluster, view: &Shards, rng: &mut ChaCha8Rng) -> Asked {
    let shard = pick(view, rng)?;
    if view.shards.len() >= SHARDS_MAX || !view.splits.is_empty() || shard.first == shard.last {
        return Err(Problem::new("split", "one is under way, or there is no room for another"));
    }
    let at = rng.random_range(shard.first + 1..=shard.last);
    cluster.split(at)?;
    Ok(Box::new(move |view| view.at(at).is_some()))
}

fn move_one(cluster: &Cluster, view: &Shards, rng: &mut ChaCha8Rng) -> Asked {
    let (shard, mut free) = (pick(view, rng)?, cluster.members()?);
    free.retain(|member| member.votes() && !shard.voters.contains(&member.id));
    let to = free.choose(rng).ok_or_else(|| Problem::new("move", "every node has the shard"))?;
    let it = Move { shard: shard.first, from: shard.voters.choose(rng).copied(), to: Some(to.id) };
    cluster.move_replica(it)?;
    Ok(Box::new(move |view| view.have(it)))
}

/// Where there is nothing to balance, a split or a move comes first. That is no balance.
fn balance(cluster: &Cluster, view: &Shards, rng: &mut ChaCha8Rng) -> Asked {
    // The preview includes moves in progress, which the harness may have requested itself.
    let is_idle = |it: &Move| view.at(it.shard).is_some_and(|shard| shard.doing.is_none());
    let is_planned = |it: &Move| !view.have(*it) && (view.is_balancing || is_idle(it));
    let moves: Vec<Move> = view.moves.iter().copied().filter(is_planned).collect();
    if moves.is_empty() {
        match view.shards.len() {
            1 => drop(split(cluster, view, rng)?),
            _ => unbalance(cluster, view)?,
        }
        return Err(Problem::new("balance", "the nodes have about as much"));
    }
    cluster.balance()?;
    Ok(Box::new(move |view| moves.iter().any(|it| view.have(*it))))
}

fn unbalance(cluster: &Cluster, view: &Shards) -> Outcome {
    let hosts = cluster.members()?.into_iter().filter(|it| it.votes() && it.state == "healthy");
    let zones = hosts.filter_map(|it| Some((it.id, cluster.options().zone_of(it.node?))));
    let worst = worst_move(&view.shards, &zones.collect());
    cluster.move_replica(worst.ok_or_else(|| Problem::new("balance", "no replica can move"))?)
}

/// The move within a zone that most increases the variance of slots per node. A random move often keeps the balance.
fn worst_move(shards: &[Shard], zones: &BTreeMap<u64, Option<&str>>) -> Option<Move> {
    let width = |shard: &Shard| i64::from(shard.last - shard.first) + 1;
    let slots =
        |id: &u64| shards.iter().filter(|it| it.voters.contains(id)).map(width).sum::<i64>();
    let mut moves = Vec::new();
    for shard in shards.iter().filter(|it| it.doing.is_none()) {
        for (to, zone) in zones.iter().filter(|(id, _)| !shard.voters.contains(*id)) {
            for from in shard.voters.iter().filter(|id| zones.get(*id) == Some(zone)) {
                let increase = width(shard) * (slots(to) - slots(from) + width(shard));
                let it = Move { shard: shard.first, from: Some(*from), to: Some(*to) };
                moves.push((increase, it));
            }
        }
    }
    moves.into_iter().max_by_key(|(increase, _)| *increase).map(|(_, it)| it)
}

/// A node of priority 0 gives away all that it leads; afterwards it is given its share again.
fn hand_over(cluster: &Cluster, shard: &Shard) -> Asked {
    let node = cluster.leader_of(shard).ok_or_else(|| Problem::new("handover", "nobody leads"))?;
    let set = |priority| cluster.command(node, &["CONFIG", "SET", "replica-priority", priority]);
    let lowered = set("0").inspect(|_| std::thread::sleep(PAUSE));
    lowered.and(set("100")).map_err(|trouble| Problem::new("handover", trouble))?;
    let (first, old) = (shard.first, shard.leader);
    let is_new = move |shard: &Shard| shard.leader.is_some() && shard.leader != old;
    Ok(Box::new(move |view| view.at(first).is_some_and(is_new)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_imbalance_comes_from_the_emptiest_node_of_a_zone_and_goes_to_the_fullest() {
        let shards = [(0, 1), (1, 2), (2, 2), (3, 3), (4, 3), (5, 3)].map(|(first, voter)| {
            let (leader, requests_per_s, doing) = Default::default();
            Shard { first, last: first, leader, voters: vec![voter], requests_per_s, doing }
        });
        let worst = |zones: [Option<&str>; 3]| {
            worst_move(&shards, &(1_u64..).zip(zones).collect()).and_then(|it| it.from.zip(it.to))
        };
        assert_eq!(worst([None; 3]), Some((1, 3)));
        assert_eq!(worst(["a", "a", "b"].map(Some)), Some((1, 2)));
        assert_eq!(worst(["a", "b", "c"].map(Some)), None);
    }
}
