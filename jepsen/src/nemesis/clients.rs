//! Faults between clients and nodes, of which the cluster itself has none.
//!
//! They make outcomes unknown: a node loses its client at any point of a request, and what a client
//! sent into a cut arrives when that is mended, also after the client has given up.

use std::time::Duration;

use super::effect::{Effect, Installed, resolve};
use super::fault::Who;
use crate::cluster::network::Way;
use crate::cluster::{Cluster, Problem};

pub(super) fn reset<'a>(cluster: &'a Cluster, who: &Who, every_ms: u64) -> Installed<'a> {
    let nodes = resolve(cluster, who)?;
    let effect = Effect::of(&format!("every-{every_ms}-ms"), &nodes, || Ok(()));
    Ok(effect.driven(move |until| {
        let mut broken = 0;
        while until.sleep(Duration::from_millis(every_ms)) {
            for node in &nodes {
                broken += cluster.reset_clients(*node)?;
            }
        }
        (broken > 0).then_some(()).ok_or_else(|| Problem::new("reset", "no connection was broken"))
    }))
}

/// A cut that comes and goes is a pause: connections outlive it, and what they carry is late.
pub(super) fn cut<'a>(
    cluster: &'a Cluster,
    who: &Who,
    lost: Way,
    period_ms: Option<u64>,
) -> Installed<'a> {
    let nodes = resolve(cluster, who)?;
    let ways: Vec<_> = nodes.iter().map(|node| (cluster.redis(*node), lost)).collect();
    let cut = move || cluster.network().change(|it| it.clients_cut.clone_from(&ways));
    let mend = || cluster.network().change(|it| it.clients_cut.clear());
    cut()?;
    let kind = if lost == Way::Requests { "requests" } else { "replies" };
    let Some(period_ms) = period_ms else { return Ok(Effect::of(kind, &nodes, mend)) };
    let period = Duration::from_millis(period_ms);
    Ok(Effect::of(&format!("{kind}-{period_ms}-ms"), &nodes, mend).driven(move |until| {
        while until.sleep(period) {
            mend()?;
            until.sleep(period);
            cut()?;
        }
        Ok(())
    }))
}
