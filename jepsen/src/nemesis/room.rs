//! Disks that are nearly full, which is a state and not an end.
//!
//! Unless a majority has room, every node refuses what adds data with `-MISCONF`, and goes on reading
//! and deleting. While a majority has, that serves as ever. When there is room again all do. Nobody is
//! restarted for it, and nothing in a log is excused; that a refused write did not happen is judged
//! by the workload.

use std::time::Duration;

use super::effect::{Effect, Installed, Outcome, all, resolve};
use super::fault::Who;
use crate::client::Trouble;
use crate::cluster::{Cluster, Problem};
use crate::wait::retry_for;

/// What is left of a disk of a gigabyte. With the first a node keeps its reserve; with the second it
/// gives that up, which is taken from it too, and has run out.
pub(super) const LEFT_BYTES: [u64; 2] = [80 << 20, 32 << 20];
/// How long nodes may take to learn of each other's disks, and a full leader to hand over.
const NOTICE_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);
const KEY: &str = "room";

pub(super) fn low<'a>(cluster: &'a Cluster, who: &Who, left: u64) -> Installed<'a> {
    cluster.wait_until_well()?;
    let low = resolve(cluster, who)?;
    let everybody: Vec<u32> = (1..=cluster.nodes()).collect();
    let roomy: Vec<u32> = everybody.iter().copied().filter(|node| !low.contains(node)).collect();
    let fill = move |low: &[u32]| all(low, |node| cluster.node(node)?.store.leave(left));
    fill(&low).inspect_err(|_| drop(drain(cluster)))?;
    let effect = Effect::of(&format!("left-{}-mb", left >> 20), &low, move || {
        drain(cluster)?;
        expect("has room again", 1..=cluster.nodes(), |node| serves(cluster, node))
    });
    Ok(effect.driven(move |until| {
        // In between, some shards may have a majority with room and others not.
        let voters = cluster.options().voters() as usize;
        loop {
            if low.len() * 2 < voters {
                expect("is of a majority with room", roomy.clone(), |node| serves(cluster, node))?;
            } else if roomy.len() * 2 <= voters {
                let state = "is of a cluster without room";
                expect(state, everybody.clone(), |node| only_shrinks(cluster, node))?;
            }
            if !until.sleep(PAUSE) {
                return Ok(());
            }
            fill(&low)?;
        }
    }))
}

fn drain(cluster: &Cluster) -> Outcome {
    (1..=cluster.nodes()).try_for_each(|node| cluster.node(node).map(|node| node.store.drain()))
}

/// Each of the nodes must soon do as promised.
fn expect(
    state: &str,
    nodes: impl IntoIterator<Item = u32>,
    promise: impl Fn(u32) -> Result<(), String>,
) -> Outcome {
    nodes.into_iter().try_for_each(|node| {
        let broken = |what| Problem::impossible(format!("node {node} {state}, and {what}"));
        retry_for(NOTICE_MAX, || promise(node)).map_err(broken)
    })
}

fn serves(cluster: &Cluster, node: u32) -> Result<(), String> {
    answers(cluster, node, &["SET", KEY, "1"])?;
    answers(cluster, node, &["GET", KEY])
}

fn only_shrinks(cluster: &Cluster, node: u32) -> Result<(), String> {
    match cluster.command(node, &["SET", KEY, "1"]) {
        Err(Trouble::Refused(error)) if error.starts_with("MISCONF") => {}
        other => return Err(format!("SET gives {other:?}")),
    }
    answers(cluster, node, &["GET", KEY])?;
    answers(cluster, node, &["DEL", KEY])
}

fn answers(cluster: &Cluster, node: u32, words: &[&str]) -> Result<(), String> {
    let answer = cluster.command(node, words);
    answer.map(drop).map_err(|trouble| format!("{} gives {trouble}", words.join(" ")))
}
