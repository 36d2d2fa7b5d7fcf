//! How much memory there is for this process, and what of it is for what.
//!
//! What a node may hold in memory is bounded by settings. Those whose defaults are sizes for an
//! ordinary machine have a share in their row: with less memory the default is that share of it. What
//! was set by anybody is left as it is.

use std::path::Path;

use super::live::Live;
use super::load::{Loaded, Origin};
use super::settings::{SETTINGS, Setting};
use super::{Disk, groups};

/// What data takes by default where nothing says how much memory there is.
const FALLBACK_BYTES: u64 = 256 << 20;
/// Data takes one part of so many.
const DATA_SHARE: u64 = 4;

/// Memory that this process may have, and what says so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Memory {
    /// How much.
    pub bytes: u64,
    /// The file of the tightest control group, or of the machine.
    pub source: String,
}

impl Memory {
    /// What a file says.
    pub(super) fn new(bytes: u64, file: &Path) -> Self {
        Self { bytes, source: file.display().to_string() }
    }

    /// The smallest of the machine's memory and the limits of control groups, where they are known.
    pub fn of_process() -> Option<Self> {
        let read = |path: &Path| std::fs::read_to_string(path).ok();
        let text = |path: &str| read(Path::new(path)).unwrap_or_default();
        let total = kib(&text(MEMINFO), "MemTotal:");
        let machine = total.map(|bytes| Self::new(bytes, Path::new(MEMINFO)));
        let group =
            groups::tightest(&text("/proc/self/cgroup"), &text("/proc/self/mountinfo"), read);
        machine.into_iter().chain(group).min_by_key(|memory| memory.bytes)
    }
}

const MEMINFO: &str = "/proc/meminfo";

/// A line of `/proc/meminfo`, in bytes.
fn kib(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
}

impl Live {
    /// Bytes of memory for data: as set, or a quarter of what this process may have.
    pub fn data_bytes(&self) -> u64 {
        let by_default = || self.memory().map_or(FALLBACK_BYTES, |all| all.bytes / DATA_SHARE);
        match self.now().storage.memory_bytes.0 {
            0 => by_default(),
            bytes => bytes,
        }
    }
}

impl Loaded {
    /// Lowers what nobody has set and is more than its share of the machine, if that is known.
    pub(super) fn fit_machine(&mut self) {
        let Some(memory) = &self.memory else { return };
        self.fit("memory", memory.bytes, |row| row.memory_share);
        // The directory need not exist yet.
        let dir = Path::new(".").join(&self.config.node.data_dir);
        if let Some(disk) = dir.ancestors().find_map(Disk::of) {
            self.fit("disk", disk.bytes, |row| row.disk_share);
        }
    }

    /// Shares are whole megabytes, within the bounds of their rows.
    fn fit(&mut self, what: &'static str, bytes: u64, parts: fn(&Setting) -> Option<u64>) {
        for (row, origin) in SETTINGS.iter().zip(&mut self.origins) {
            let Some(parts) = parts(row) else { continue };
            let limit = ((bytes / parts) >> 20 << 20).max(row.bounds.map_or(0, |(min, _)| min));
            let is_more = row.value(&self.config).number().is_some_and(|bytes| bytes > limit);
            if is_more && matches!(origin, Origin::Default | Origin::Machine(_)) {
                row.assign(&mut self.config, &limit.to_string()).expect("it is within bounds");
                *origin = Origin::Machine(what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;

    const MB: u64 = 1 << 20;

    fn load(megabytes: u64, options: &[(&str, &str)]) -> Loaded {
        let memory = Some(Memory { bytes: megabytes * MB, source: "a test".into() });
        let option = |(name, value): &(&str, &str)| {
            (name.to_string(), value.to_string(), String::from("an option"))
        };
        let options = options.iter().map(option).collect();
        Sources { memory, options, ..Sources::default() }.load().expect("it is right")
    }

    #[test]
    fn data_takes_a_quarter_unless_it_is_said() {
        assert_eq!(Live::new(load(512, &[])).data_bytes(), 128 * MB);
        assert_eq!(Live::new(load(512, &[("storage.memory_bytes", "40mb")])).data_bytes(), 40 * MB);
        assert_eq!(Live::new(Loaded::default()).data_bytes(), FALLBACK_BYTES);
    }

    #[test]
    fn defaults_follow_the_memory_and_what_is_set_stays() {
        assert_eq!(load(8192, &[]).config, Loaded::default().config);
        let small = load(512, &[("raft.log_cache_bytes", "48mb")]);
        assert_eq!(small.config.limits.clients_bytes_max.0, 64 * MB);
        assert_eq!(small.config.raft.log_cache_bytes.0, 48 * MB);
        let origins = small.origins.iter().map(ToString::to_string);
        assert!(origins.filter(|origin| origin == "memory").count() >= 4);
        // A share below what a setting takes at all is none.
        assert_eq!(load(8, &[]).config.limits.pending_bytes_max.0, MB);
    }

    /// All that is bounded by a share may be there at once, beside data.
    #[test]
    fn the_shares_leave_room() {
        // Part of what clients may hold, or on disk. A start reads the log before all else.
        const ELSEWHERE: [&str; 5] = [
            "bulk_bytes_max",
            "query_buffer_bytes_max",
            "log_segment_bytes",
            "snapshot_log_bytes",
            "log_keep_bytes",
        ];
        let in_memory = SETTINGS.iter().filter(|row| !ELSEWHERE.contains(&row.key));
        let shares = in_memory.filter_map(|row| row.memory_share).chain([DATA_SHARE]);
        let all: f64 = shares.map(|share| 1.0 / share as f64).sum();
        assert!(all < 0.85, "{all}");
    }

    #[test]
    fn this_machine_has_memory() {
        let memory = Memory::of_process();
        assert!(memory.is_none_or(|memory| memory.bytes > MB && memory.source.starts_with('/')));
        assert_eq!(kib("MemFree: 1 kB\nMemTotal:       16 kB\n", "MemTotal:"), Some(16384));
    }
}
