//! Figures about RocksDB itself, over all column families. Unlike [`Stats`](crate::Stats) they take a while to gather.

use std::collections::BTreeMap;

use crate::rocks::Rocks;
use crate::row::Column;
use crate::store::Store;

pub(crate) const LEVELS: usize = 7;

/// One level of files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Level {
    /// How many.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// How RocksDB is doing. Counts are those since it was last opened.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EngineStats {
    /// From the level that flushes write to.
    pub levels: [Level; LEVELS],
    /// Bytes written to files for each byte that was flushed; none before the first.
    pub write_amplification: Option<f64>,
    /// Times that writes were delayed or stopped, by RocksDB's name of the cause.
    pub stalls: BTreeMap<String, u64>,
    /// Bytes that compactions have yet to rewrite.
    pub pending_compaction_bytes: u64,
    /// Compactions that run.
    pub running_compactions: u64,
    /// Flushes that run.
    pub running_flushes: u64,
    /// Memtables that are full and not yet flushed.
    pub full_memtables: u64,
    /// Flushes and compactions that have failed.
    pub background_errors: u64,
    /// About how many rows there are.
    pub rows: u64,
    /// About how many bytes of files would be left after compacting all.
    pub live_bytes: u64,
    /// Memory of open files, beside the cache of blocks.
    pub reader_bytes: u64,
    /// Bytes that the cache of blocks must keep.
    pub pinned_bytes: u64,
    /// Older states that somebody reads.
    pub snapshots: u64,
}

impl EngineStats {
    /// Adds those of another store of this node, with which it shares the cache of blocks. The higher amplification counts.
    pub fn add(&mut self, other: &Self) {
        for (sum, level) in self.levels.iter_mut().zip(other.levels) {
            (sum.files, sum.bytes) = (sum.files + level.files, sum.bytes + level.bytes);
        }
        for (cause, count) in &other.stalls {
            *self.stalls.entry(cause.clone()).or_default() += count;
        }
        if other.write_amplification > self.write_amplification {
            self.write_amplification = other.write_amplification;
        }
        self.pending_compaction_bytes += other.pending_compaction_bytes;
        self.running_compactions += other.running_compactions;
        self.running_flushes += other.running_flushes;
        self.full_memtables += other.full_memtables;
        self.background_errors += other.background_errors;
        self.rows += other.rows;
        self.live_bytes += other.live_bytes;
        self.reader_bytes += other.reader_bytes;
        self.snapshots += other.snapshots;
    }
}

impl Store {
    /// Figures about its RocksDB.
    pub fn engine_stats(&self) -> EngineStats {
        let rocks = &self.core.rocks;
        rocks.figure(EngineStats::of).unwrap_or_else(|| rocks.left.load().engine.clone())
    }
}

impl EngineStats {
    pub(crate) fn of(rocks: &Rocks) -> Self {
        // Every family tells these of the whole database.
        let common = |name| rocks.estimate(Column::System, name);
        let reports = rocks.texts("rocksdb.cfstats-no-file-histogram");
        let mut stats = Self {
            write_amplification: write_amplification(&reports),
            pending_compaction_bytes: rocks.property("rocksdb.estimate-pending-compaction-bytes"),
            running_compactions: common("rocksdb.num-running-compactions"),
            running_flushes: common("rocksdb.num-running-flushes"),
            full_memtables: rocks.property("rocksdb.num-immutable-mem-table"),
            background_errors: rocks.property("rocksdb.background-errors"),
            rows: rocks.property("rocksdb.estimate-num-keys"),
            live_bytes: rocks.property("rocksdb.estimate-live-data-size"),
            reader_bytes: rocks.property("rocksdb.estimate-table-readers-mem"),
            pinned_bytes: common("rocksdb.block-cache-pinned-usage"),
            snapshots: common("rocksdb.num-snapshots"),
            ..Self::default()
        };
        for (level, bytes) in rocks.files() {
            let level = &mut stats.levels[level.min(LEVELS - 1)];
            (level.files, level.bytes) = (level.files + 1, level.bytes + bytes);
        }
        for (cause, count) in reports.iter().flat_map(|report| stalls(report)) {
            *stats.stalls.entry(cause.to_owned()).or_default() += count;
        }
        stats
    }
}

/// The rest of the line that begins so. What follows is read from RocksDB's reports for people: the binding has
/// nothing else, short of statistics that would cost every read.
fn after<'r>(report: &'r str, start: &str) -> Option<&'r str> {
    report.lines().find_map(|line| line.trim_start().strip_prefix(start))
}

/// Each stall once: sums, and those that repeat another with more detail, are left out.
fn stalls(report: &str) -> impl Iterator<Item = (&str, u64)> {
    let counts = after(report, "Write Stall (count): ").unwrap_or_default().split(", ");
    let counts = counts.filter(|it| !it.starts_with("total-") && !it.starts_with("cf-"));
    counts
        .filter_map(|it| it.split_once(": ").and_then(|(cause, n)| Some((cause, n.parse().ok()?))))
}

fn write_amplification(reports: &[String]) -> Option<f64> {
    let of_family = |report: &String| {
        let column = after(report, "Level ")?.split_whitespace().position(|it| it == "W-Amp")?;
        // The size before it has a unit.
        let factor: f64 =
            after(report, "Sum ")?.split_whitespace().nth(column + 1)?.parse().ok()?;
        let flushed = after(report, "Flush(GB): cumulative ")?.split(',').next()?;
        // What was rounded to nothing still counts.
        (factor > 0.0).then_some((factor, flushed.parse::<f64>().ok()?.max(1e-4)))
    };
    let families = reports.iter().filter_map(of_family);
    let flushed: f64 = families.clone().map(|(_, flushed)| flushed).sum();
    (flushed > 0.0).then(|| families.map(|(factor, part)| factor * part).sum::<f64>() / flushed)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Options, Shared};

    /// Another version of RocksDB may word its reports otherwise.
    #[test]
    fn the_reports_of_rocksdb_are_understood() {
        let (dir, options) =
            (tempfile::tempdir().unwrap(), Options { background: false, ..Options::default() });
        let store = Store::open(dir.path(), &options, &Shared::new(8 << 20)).unwrap();
        let flush = |index: u64| {
            let mut txn = store.begin();
            txn.set_entry(index, 1000, 42);
            for key in 0..20_000_u64 {
                let value = crate::row::hash(&(key + index).to_be_bytes()).to_string();
                txn.set_string(&key.to_be_bytes(), value.as_bytes(), None).unwrap();
            }
            store.commit(txn, Bytes::new()).unwrap();
            store.flush().unwrap();
            store.engine_stats()
        };
        let flushed = flush(1);
        assert_eq!(flushed.write_amplification.map(f64::round), Some(1.0));
        assert_eq!(flushed.levels[0].bytes, store.file_bytes());
        assert_eq!(flushed.stalls.get("memtable-limit-stops"), Some(&0));
        flush(2);
        store.compact().unwrap();
        let compacted = store.engine_stats();
        assert!(compacted.write_amplification > Some(1.2), "{compacted:?}");
        assert!(compacted.levels[LEVELS - 1].files > 0, "{compacted:?}");
    }
}
