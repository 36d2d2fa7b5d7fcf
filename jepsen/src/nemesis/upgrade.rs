//! A rolling upgrade, as an operator does it: one node at a time is asked to end and started as the
//! current version, and the next one when all are well.
//!
//! Before the last one, which holds the feature level down, the first goes back to the previous version
//! for a while. Where all nodes are current already, the same steps are a rolling restart.

use std::time::{Duration, Instant};

use super::effect::{Effect, Installed, Outcome, Until, all};
use super::marker::Marker;
use super::processes::terminate;
use crate::cluster::{Cluster, Problem, Target};

/// So long clients work with each mixture of versions.
const PAUSE: Duration = Duration::from_millis(500);
/// For the level to rise, and for the shards to serve at the new level.
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) fn upgrade<'a>(cluster: &'a Cluster, order: &'a [u32]) -> Installed<'a> {
    let (last, others) = order.split_last().ok_or_else(|| Problem::new("upgrade", "of nobody"))?;
    cluster.wait_until_well()?;
    let (current, previous) = (&cluster.options().target, cluster.node(*last)?.target.clone());
    let kind = if previous == *current { "restart" } else { "upgrade" };
    // If time runs out, the others are current from their next start on: the level may rise any time.
    let undo = move || {
        all(order, |node| {
            cluster.node(node)?.target = current.clone();
            cluster.launch(node)
        })
    };
    Ok(Effect::of(kind, order, undo).driven(move |until| {
        let until = &until.with_overtime();
        let restart = |node: &u32, target| restart_as(cluster, *node, target, until);
        others.iter().try_for_each(|node| restart(node, current))?;
        if let Some(first) = others.first() {
            restart(first, &previous)?;
            restart(first, current)?;
        }
        restart(last, current)?;
        until.renewed(WAIT_MAX).retry(|| {
            cluster.expect_highest_level()?;
            check_shards(cluster, *last)
        })?
    }))
}

fn restart_as(cluster: &Cluster, node: u32, target: &Target, until: &Until<'_>) -> Outcome {
    if !until.sleep(PAUSE) {
        return Err(Problem::new("upgrade", format!("there was no time for node {node}")));
    }
    cluster.node(node)?.target = target.clone();
    // One that another fault has killed is down already.
    if cluster.node(node)?.runs() {
        terminate(cluster, node)?;
    }
    cluster.launch(node)?;
    // Another fault may keep somebody away for a while.
    until.retry(|| {
        cluster.wait_ready(&[node], Instant::now())?;
        cluster.wait_until_well()?;
        check_shards(cluster, node)
    })?
}

/// Writes to every shard through `node` and reads the result there, so that its replicas have caught up before the next
/// node stops. The outer error is a failed request, and the inner one a violation.
fn check_shards(cluster: &Cluster, node: u32) -> Result<Outcome, Problem> {
    if !cluster.options().has_shards() {
        return Ok(Ok(()));
    }
    for marker in cluster.shards()?.shards.iter().map(Marker::new) {
        marker.write(cluster, node)?;
        if let Err(violation) = marker.verify(cluster, node)? {
            return Ok(Err(violation));
        }
    }
    Ok(Ok(()))
}
