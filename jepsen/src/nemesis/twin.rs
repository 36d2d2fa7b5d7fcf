//! Two processes with one identity: the data of a member are copied, and the copy is started
//! elsewhere, as who moves a node may do by mistake.
//!
//! The copy may refuse to start, and others may refuse to hear it. But what it acknowledges must be
//! there when the copy is gone and the original is back, and be there once. That is counted here: the
//! clients of a run do not know where the copy is.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use super::effect::{Effect, Installed, Outcome, Until, all};
use super::fault::listed;
use super::links;
use crate::client::{Reply, Trouble};
use crate::cluster::{Cluster, Problem};
use crate::history::Value;
use crate::wait::retry_for;

const PAUSE: Duration = Duration::from_millis(100);
/// How long nodes may take to serve that were started.
const READY_MAX: Duration = Duration::from_secs(20);
const KEY: &str = "twin";

/// Additions to one key.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: AtomicI64,
    /// Those too whose outcome nobody knows.
    possible: AtomicI64,
}

/// The first of `order` is copied. The copy and so many of the others that both sides have a majority
/// are kept apart from the rest: `beside` it, while all run, or instead of it, while the rest is down.
pub(super) fn twin<'a>(cluster: &'a Cluster, order: &'a [u32], beside: bool) -> Installed<'a> {
    if !cluster.is_talus() {
        return Err(Problem::new("unsupported", "only Talus knows who it is"));
    }
    let (own, others) = order.split_first().ok_or_else(|| Problem::new("twin", "of nobody"))?;
    let (with, rest) = others.split_at(order.len() / 2);
    let rest: Vec<u32> = rest.iter().chain([own]).copied().collect();
    insist(cluster, order, &["SET", KEY, "0"])?;
    let links = links::around(&[with, &[cluster.spare()]].concat(), cluster.spare());
    let begun = begin(cluster, *own, with, beside).and_then(|()| links::cut(cluster, &links));
    begun.inspect_err(|_| drop(end(cluster, with, &rest)))?;
    let kind = Value::Keyword(if beside { "beside" } else { "instead" }.to_owned());
    let tally = Arc::new(Tally::default());
    let counted = Arc::clone(&tally);
    let undo = move || {
        links::mend(cluster, &links)?;
        end(cluster, with, &rest)?;
        judge(cluster, *own, &counted)
    };
    let effect = Effect::new(Value::List(vec![kind, listed(&[*own]), listed(with)]), undo);
    Ok(effect.driven(move |until| count(cluster, &tally, until)))
}

/// Copies what the node has and starts the copy; the node itself and the others run, or do not.
fn begin(cluster: &Cluster, own: u32, with: &[u32], beside: bool) -> Outcome {
    let down: Vec<u32> = if beside { vec![own] } else { (1..=cluster.nodes()).collect() };
    all(&down, |node| {
        cluster.node(node)?.kill();
        Ok(())
    })?;
    copy(cluster, own)?;
    let up = if beside { &[own][..] } else { with };
    all(up, |node| cluster.launch(node))?;
    cluster.launch(cluster.spare())
}

fn copy(cluster: &Cluster, own: u32) -> Outcome {
    let from = cluster.node(own)?.data();
    let mut spare = cluster.node(cluster.spare())?;
    spare.wipe()?;
    let copied = Command::new("cp").arg("-r").arg(&from).arg(spare.data()).status()?;
    // It may refuse to start, for what it has is not its own.
    spare.mark_damaged();
    if copied.success() { Ok(()) } else { Err(Problem::new("cp -r", copied)) }
}

/// The copy goes. Those who have not heard it come back first: if they are a majority, they must know
/// what it acknowledged.
fn end(cluster: &Cluster, with: &[u32], rest: &[u32]) -> Outcome {
    cluster.node(cluster.spare())?.wipe()?;
    all(with, |node| {
        cluster.node(node)?.kill();
        Ok(())
    })?;
    all(rest, |node| cluster.launch(node))?;
    // Of two nodes one alone does not serve.
    let _ = cluster.wait_ready(rest, Instant::now() + READY_MAX / 2);
    all(with, |node| cluster.launch(node))
}

/// Tries with these nodes in turn, until one does it.
fn insist(cluster: &Cluster, nodes: &[u32], words: &[&str]) -> Result<Reply, Problem> {
    let mut nodes = nodes.iter().cycle();
    let attempt = || cluster.command(*nodes.next().unwrap_or(&1), words);
    retry_for(READY_MAX, attempt).map_err(|trouble| Problem::new("twin", trouble))
}

/// Adds by the copy, while it is there.
fn count(cluster: &Cluster, tally: &Tally, until: &Until<'_>) -> Outcome {
    let spare = cluster.spare();
    while until.sleep(PAUSE) && cluster.node(spare)?.runs() {
        let outcome = cluster.command(spare, &["INCR", KEY]);
        tally.acknowledged.fetch_add(outcome.is_ok().into(), Ordering::SeqCst);
        let possible = matches!(outcome, Ok(_) | Err(Trouble::Unknown(_)));
        tally.possible.fetch_add(possible.into(), Ordering::SeqCst);
    }
    Ok(())
}

/// Every node must know what was acknowledged.
fn judge(cluster: &Cluster, own: u32, tally: &Tally) -> Outcome {
    let low = tally.acknowledged.load(Ordering::SeqCst);
    let high = tally.possible.load(Ordering::SeqCst);
    for node in 1..=cluster.nodes() {
        let reply = insist(cluster, &[node], &["GET", KEY])?;
        let count = reply.number().map_err(|trouble| Problem::new("twin", trouble))?.unwrap_or(0);
        if !(low..=high).contains(&count) {
            return Err(Problem::impossible(format!(
                "a copy of node {own} acknowledged {low} additions of {high}, and node {node} has \
                 {count}"
            )));
        }
    }
    Ok(())
}
