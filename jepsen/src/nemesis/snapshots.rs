//! Snapshots under load: taken, installed, interrupted.
//!
//! A node needs a snapshot when the log behind it is gone, which takes much more writing than clients
//! of a short run do.

use std::fs::{read_dir, read_to_string};
use std::time::{Duration, Instant};

use super::effect::{Effect, Installed, Outcome, Until};
use super::fault::Snapshots;
use super::{ballast, marker};
use crate::cluster::shards::Shard;
use crate::cluster::{Cluster, Problem};

const PAUSE: Duration = Duration::from_millis(200);
/// How long a node that is back may take to be sent a snapshot, even if the fault ends before.
const INSTALL_MAX: Duration = Duration::from_secs(15);

pub(super) fn snapshot<'a>(cluster: &'a Cluster, snapshots: &'a Snapshots) -> Installed<'a> {
    if !cluster.is_talus() {
        return Err(Problem::new("unsupported", "only Talus has such requests"));
    }
    match snapshots {
        Snapshots::Taken => Ok(taken(cluster)),
        Snapshots::Installed(node) => away(cluster, *node, "install", false),
        Snapshots::Interrupted(node) => away(cluster, *node, "interrupt", true),
    }
}

fn taken(cluster: &Cluster) -> Effect<'_> {
    let everybody: Vec<u32> = (1..=cluster.nodes()).collect();
    let effect = Effect::of("taken", &everybody.clone(), || Ok(()));
    effect.driven(move |until| {
        let (mut count, mut last) = (0, Problem::new("snapshot", "there was no time for it"));
        for node in everybody.iter().cycle() {
            match cluster.snapshot(*node) {
                Ok(()) => count += 1,
                Err(problem) => last = problem,
            }
            if !until.sleep(PAUSE) {
                break;
            }
        }
        if count == 0 { Err(last) } else { Ok(()) }
    })
}

/// Keeps the node down until the others have no log for it, and lets it come back. Other faults may
/// be in the way: what they hinder is tried again while there is time.
fn away<'a>(cluster: &'a Cluster, node: u32, kind: &'a str, interrupt: bool) -> Installed<'a> {
    // Moves may have emptied the node. Other errors are retried below.
    if cluster.shard_of(0).is_some() && matches!(voting_shard(cluster, node), Ok(None)) {
        return Err(Problem::new(format!("node {node}"), "has no replica"));
    }
    // It may be down already. It is started again below, or by the undoing of this.
    cluster.node(node)?.kill();
    let effect = Effect::of(kind, &[node], move || cluster.launch(node));
    Ok(effect.driven(move |until| {
        until.with_overtime().retry(|| come_back(cluster, node, interrupt, until))
    }))
}

fn come_back(cluster: &Cluster, node: u32, interrupt: bool, until: &Until<'_>) -> Outcome {
    let mut needed = None;
    until.with_overtime().retry(|| outrun(cluster, node, &mut needed))?;
    if interrupt {
        cluster.launch(node)?;
        let is_receiving = || is_receiving(cluster, node);
        wait_for(cluster, node, until, "was sent no snapshot", is_receiving)?;
        cluster.node(node)?.kill();
    }
    cluster.launch(node)?;
    wait_for(cluster, node, until, "installed no snapshot", || {
        Ok(cluster.metric(node, "talus_snapshots_received_total").unwrap_or(0.0) > 0.0)
    })
}

/// Writes and takes a snapshot. An error until the log that the node needs is gone: all that there was
/// when it was last seen down.
fn outrun(cluster: &Cluster, node: u32, needed: &mut Option<(Option<u16>, f64)>) -> Outcome {
    if cluster.node(node)?.runs() {
        // Another fault has ended on it.
        cluster.node(node)?.kill();
        *needed = None;
    }
    let (shard, tag) = shard_at(cluster, node)?;
    let leader = cluster.leader_in(shard).filter(|leader| *leader != node);
    let leader = leader.ok_or_else(|| Problem::new("ballast", "nobody leads"))?;
    let needed = match *needed {
        Some((of, index)) if of == shard => index,
        _ => needed.insert((shard, cluster.metric_in(shard, leader, "last_log_index")?)).1,
    };
    // Writes before a timeout also lengthen the log.
    let written = ballast::write_at(cluster, leader, &tag).and(cluster.snapshot(leader));
    let purged = cluster.metric_in(shard, leader, "purged_index")?;
    if purged > needed {
        return Ok(());
    }
    written?;
    Err(Problem::new("log", format!("is there from {purged} on, and the node has {needed}")))
}

/// A shard in which the node votes, and a hash tag for it. Ballast that is spread over all shards may outgrow no log.
fn shard_at(cluster: &Cluster, node: u32) -> Result<(Option<u16>, String), Problem> {
    if cluster.shard_of(0).is_none() {
        return Ok((None, String::new()));
    }
    let shard = voting_shard(cluster, node)?;
    let shard = shard.ok_or_else(|| Problem::new(format!("node {node}"), "has no replica"))?;
    Ok((Some(shard.first), marker::tag(&shard)))
}

fn voting_shard(cluster: &Cluster, node: u32) -> Result<Option<Shard>, Problem> {
    let id = cluster.member(node)?.id;
    Ok(cluster.shards()?.shards.into_iter().find(|shard| shard.voters.contains(&id)))
}

/// Whether a snapshot is arriving: files of it are there from the first byte to the last.
fn is_receiving(cluster: &Cluster, node: u32) -> Result<bool, Problem> {
    let data = cluster.node(node)?.data();
    let life = read_to_string(data.join("CURRENT")).unwrap_or_default();
    let shards =
        read_dir(data.join(format!("life-{}", life.trim()))).into_iter().flatten().flatten();
    let mut incoming = shards.flat_map(|shard| read_dir(shard.path().join("incoming")));
    Ok(incoming.any(|mut entries| entries.next().is_some()))
}

fn wait_for(
    cluster: &Cluster,
    node: u32,
    until: &Until<'_>,
    otherwise: &str,
    mut holds: impl FnMut() -> Result<bool, Problem>,
) -> Outcome {
    let latest = Instant::now() + INSTALL_MAX;
    while !holds()? {
        // One that another fault has killed comes back at the end of that.
        let is_late = Instant::now() > latest && !until.lasts();
        if is_late || cluster.node(node)?.has_ended() {
            return Err(Problem::new(format!("node {node}"), otherwise));
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}
