//! Measures the request rate of each shard and records it in the plan, so that all nodes plan with the same figures.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use storage::SLOTS;

use super::has_full_plan;
use crate::shards::change_plan;
use talus_server::Server;
use talus_server::shards::map::{Map, Plan};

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
    let (mut sums, mut samples, mut shard_count) = (Rates::new(), 0_u64, 0);
    loop {
        let window_s = server.config.config().shards.load_window_s.0;
        let interval_s = (window_s / SAMPLES).clamp(1, INTERVAL_MAX_S);
        tokio::time::sleep(Duration::from_secs(interval_s)).await;
        let shards = server.shards.load_full();
        // Samples from before a split would credit the parent with the requests of its child.
        let count = shards.map().rows.len();
        let has_split = std::mem::replace(&mut shard_count, count) != count;
        if has_split || !shards.system.leads() || !has_full_plan(&shards) {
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

/// For each planned split whose child is now in the map, divides the parent's rate by slots until the next measurement.
pub(super) fn divide_at_splits(plan: &mut Plan, map: &Map) {
    let Plan { splits, load, .. } = plan;
    for child in splits.iter().copied().filter(|slot| map.rows.contains_key(slot)) {
        let Some((parent, _)) = map.rows.range(..child).next_back() else { continue };
        let Some(rate) = load.get_mut(parent) else { continue };
        let mut later = map.rows.range(child..).map(|(first, _)| *first);
        let end = later.find(|first| !splits.contains(first)).unwrap_or(SLOTS);
        let share = *rate * u64::from(end - child) / u64::from(end - *parent);
        *rate -= share;
        load.extend((share > 0).then_some((child, share)));
    }
}

/// The rates to record. Small changes are ignored, so that noise moves no replica.
fn updated(recorded: &Rates, measured: &Rates) -> Rates {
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
    fn a_split_divides_the_rate_among_the_shards_that_exist() {
        let rows = [0_u16, 1024, 4096, 8192].map(|first| (first, Default::default()));
        let map = Map { rows: BTreeMap::from(rows), ..Map::default() };
        let load = Rates::from([(0, 800), (8192, 50)]);
        let mut plan = Plan { splits: [1024, 4096, 12288].into(), load, ..Plan::default() };
        divide_at_splits(&mut plan, &map);
        assert_eq!(plan.load, Rates::from([(0, 100), (1024, 300), (4096, 400), (8192, 50)]));
    }

    #[test]
    fn only_significant_changes_are_recorded() {
        let recorded = [(0, 1000), (1, 1000), (2, 15)].into();
        let measured = [(0, 1200), (1, 1300), (2, 0), (3, 20), (4, 21)].into();
        assert_eq!(updated(&recorded, &measured), Rates::from([(0, 1000), (1, 1300), (4, 21)]));
    }
}
