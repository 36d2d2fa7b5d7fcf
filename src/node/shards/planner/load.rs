//! Measures the request rate of each shard and records it in the plan, so that all nodes plan with the same figures.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::has_full_plan;
use crate::shards::change_plan;
use talus_server::Server;

/// The longest interval between two samples, in seconds.
const INTERVAL_MAX_S: u64 = 10;
/// The number of samples in a window, unless the limits of the interval prevent it.
const SAMPLES: u64 = 30;
/// A recorded rate is replaced when it is off by this many requests per second, and by 25%.
const CHANGE_MIN: u64 = 20;

/// Requests per second, by first slot.
type Rates = BTreeMap<u16, u64>;

/// Samples the rates while this node leads the system shard, and records their means once per window.
pub async fn run(server: Arc<Server>) {
    let (mut sums, mut samples) = (Rates::new(), 0_u64);
    loop {
        let window_s = server.config.config().shards.load_window_s.0;
        let interval_s = (window_s / SAMPLES).clamp(1, INTERVAL_MAX_S);
        tokio::time::sleep(Duration::from_secs(interval_s)).await;
        let shards = server.shards.load_full();
        if !shards.system.leads() || !has_full_plan(&shards) {
            (sums, samples) = (Rates::new(), 0);
            continue;
        }
        if window_s > 0 {
            for (first, seen) in shards.survey().await {
                *sums.entry(first).or_default() += seen.requests_per_s;
            }
        }
        samples += 1;
        if samples * interval_s < window_s {
            continue;
        }
        sums.values_mut().for_each(|sum| *sum /= samples);
        let map = shards.map();
        let load = updated(&map.plan.load, &sums);
        (sums, samples) = (Rates::new(), 0);
        if load != map.plan.load {
            // After a failure, the next window records the rates.
            let _ = change_plan(&shards, |plan| {
                (plan.load, plan.queue) = (load.clone(), None);
                Ok(())
            })
            .await;
        }
    }
}

/// The rates to record. Small changes are ignored, so that noise moves no replica.
pub fn updated(recorded: &Rates, measured: &Rates) -> Rates {
    let update = |(first, new): (&u16, &u64)| {
        let old = recorded.get(first).copied().unwrap_or(0);
        let rate =
            if *new == 0 || old.abs_diff(*new) > CHANGE_MIN.max(old / 4) { *new } else { old };
        (rate > 0).then_some((*first, rate))
    };
    measured.iter().filter_map(update).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_significant_changes_are_recorded() {
        let recorded = [(0, 1000), (1, 1000), (2, 15)].into();
        let measured = [(0, 1200), (1, 1300), (2, 0), (3, 20), (4, 21)].into();
        assert_eq!(updated(&recorded, &measured), Rates::from([(0, 1000), (1, 1300), (4, 21)]));
    }
}
