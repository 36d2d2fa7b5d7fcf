//! Turns a node's settings into the limits of a request.
//!
//! An entry carries the limits for both sets of rules, because the feature level can rise between proposal and apply.
//! Earlier versions skip the fields that they do not know.

use std::sync::LazyLock;

use proto::log::v1::Entry;
use storage::{Quota, Steps};

use talus_base::config::{Config, Live};

/// The defaults below feature level 5. There, steps also bound memory, so they are at most 1/8 of the node's bytes.
const COMBINED_STEPS: u64 = 1_000_000_000;
const COMBINED_MEMORY_SHARE: u64 = 8;
const COMBINED_STEPS_MIN: u64 = 1_000_000;
const COMBINED_DISK_READS: u64 = 20_000;

/// The request limits of a node at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestLimits {
    steps: u64,
    memory: u64,
    disk_reads: u64,
    /// The single budget below feature level 5, and what a disk read takes from it.
    combined_steps: u64,
    disk_read_steps: u64,
}

impl RequestLimits {
    /// The current settings.
    pub fn of(config: &Live) -> Self {
        static DEFAULTS: LazyLock<Config> = LazyLock::new(Config::default);
        let limits = &config.now().limits;
        let (steps, disk_reads) = (limits.request_steps_max, limits.request_disk_reads_max);
        let share = config.memory().map_or(u64::MAX, |it| it.bytes / COMBINED_MEMORY_SHARE);
        let combined_steps = match steps == DEFAULTS.limits.request_steps_max {
            true => (share >> 20 << 20).clamp(COMBINED_STEPS_MIN, COMBINED_STEPS),
            false => steps,
        };
        let disk_read_steps = match disk_reads == DEFAULTS.limits.request_disk_reads_max {
            true => combined_steps / COMBINED_DISK_READS,
            false => combined_steps / disk_reads,
        };
        let memory = limits.request_memory_max.0;
        Self { steps, memory, disk_reads, combined_steps, disk_read_steps }
    }

    /// One number for both steps and bytes.
    pub(super) fn fixed(steps: u64) -> Self {
        Self { steps, memory: steps, disk_reads: 0, combined_steps: steps, disk_read_steps: 0 }
    }

    /// The limits of a read that is charged to `steps`.
    pub fn for_read(&self, steps: &Steps) -> Quota {
        Quota {
            steps: steps.rate(self.combined_steps, self.steps),
            memory: steps.rate(u64::MAX, self.memory),
            disk: u64::MAX,
        }
    }

    /// The price of a row below feature level 5. `on_disk` is the fraction of the data that does not fit in memory.
    pub fn row_steps(&self, on_disk: f64) -> u64 {
        (on_disk * self.disk_read_steps as f64) as u64
    }

    /// An empty entry with these limits.
    pub(super) fn entry(&self, on_disk: f64) -> Entry {
        Entry {
            steps_max: self.combined_steps,
            work_max: self.steps,
            memory_max: self.memory,
            rows_max: if on_disk > 0.0 { (self.disk_reads as f64 / on_disk) as u64 } else { 0 },
            ..Entry::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use talus_base::config::{Memory, Sources};

    use super::*;

    fn node(gibibytes: u64) -> Live {
        let memory = Some(Memory { bytes: gibibytes << 30, source: "a test".into() });
        Live::new(Sources { memory, ..Sources::default() }.load().expect("the defaults are valid"))
    }

    #[test]
    fn level_4_keeps_its_defaults() {
        for (gibibytes, steps, memory) in [(1, 128 << 20, 256 << 20), (64, 1_000_000_000, 2 << 30)]
        {
            let limits = RequestLimits::of(&node(gibibytes));
            let entry = limits.entry(0.5);
            assert_eq!((entry.steps_max, limits.row_steps(0.5)), (steps, steps / 40_000));
            assert_eq!(limits.for_read(&Steps::at_level(4)).steps, steps);
            assert_eq!((entry.work_max, entry.memory_max), (60_000_000_000, memory));
            assert_eq!((entry.rows_max, limits.entry(0.0).rows_max), (2_000_000, 0));
        }
    }

    #[test]
    fn changed_settings_apply_at_every_level() {
        let config = node(1);
        let pairs = [("steps", "5000000000"), ("disk_reads", "1000")]
            .map(|(name, value)| (format!("limits.request_{name}_max"), value.into()));
        config.set(&pairs).expect("both are live");
        let limits = RequestLimits::of(&config);
        let entry = limits.entry(1.0);
        assert_eq!((entry.steps_max, limits.row_steps(1.0)), (5_000_000_000, 5_000_000));
        assert_eq!((entry.work_max, entry.rows_max), (5_000_000_000, 1000));
    }
}
