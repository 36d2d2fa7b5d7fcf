//! Figures about a store, for INFO and metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::Millis;
use crate::cache::CacheStats;
use crate::header::Kind;
use crate::rocks::Rocks;
use crate::store::Store;

/// Keys of a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DbStats {
    /// The database.
    pub db: u32,
    /// Its keys, including those that have expired but are not yet removed.
    pub keys: u64,
    /// How many have each type of feature level 4. [`Stats::keys_by_type`] covers all types.
    pub kinds: [(Kind, u64); Kind::ALL.len()],
    /// Keys with a deadline.
    pub deadlines: u64,
    /// The mean of those deadlines.
    pub mean_deadline: Option<Millis>,
    /// Hashes with fields that have a deadline.
    pub field_deadlines: u64,
}

/// What a store holds, and has done since it was opened.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// Databases with keys, in order.
    pub dbs: Vec<DbStats>,
    /// The nonzero key counts by database and type.
    pub keys_by_type: BTreeMap<(u32, Kind), u64>,
    /// Bytes that wait for a drain.
    pub dirty_bytes: u64,
    /// Rows that wait for a drain.
    pub dirty_rows: u64,
    /// Clean rows in memory, of all stores of this node.
    pub cache: CacheStats,
    /// Bytes of blocks in memory, of all stores of this node.
    pub block_bytes: u64,
    /// Bytes of memtables.
    pub memtable_bytes: u64,
    /// Bytes of files on disk.
    pub file_bytes: u64,
    /// Those of them that hold keys and values, and are not only kept for readers of an older state. Of files that a
    /// split has left to two stores, each counts its part.
    pub live_file_bytes: u64,
    /// Rows that had to be asked of RocksDB.
    pub rocks_reads: u64,
    /// Transactions.
    pub commits: u64,
    /// Batches written to RocksDB.
    pub drains: u64,
    /// Rows written to RocksDB.
    pub drained_rows: u64,
    /// Keys removed because they had expired.
    pub expired: u64,
    /// Hash fields removed because they had expired.
    pub expired_fields: u64,
    /// Scripts of `EVAL` removed to make space for newer ones.
    pub evicted_scripts: u64,
    /// Whether what [`Store::compact_soon`] has asked for is yet to end.
    pub is_compacting: bool,
}

impl DbStats {
    /// Adds those of a database to a list that is in order.
    pub fn add_to(self, all: &mut Vec<Self>) {
        let at = all.partition_point(|other| other.db < self.db);
        let Some(sum) = all.get_mut(at).filter(|other| other.db == self.db) else {
            return all.insert(at, self);
        };
        let weighed =
            |it: &Self| u128::from(it.mean_deadline.unwrap_or(0)) * u128::from(it.deadlines);
        let mean =
            (weighed(sum) + weighed(&self)).checked_div((sum.deadlines + self.deadlines).into());
        sum.mean_deadline = mean.map(|mean| mean as Millis);
        sum.keys += self.keys;
        sum.kinds.iter_mut().zip(self.kinds).for_each(|(sum, (_, keys))| sum.1 += keys);
        sum.deadlines += self.deadlines;
        sum.field_deadlines += self.field_deadlines;
    }
}

/// What a transaction adds to the counters of [`Stats`] when it commits.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Removed {
    pub expired_fields: u64,
    pub evicted_scripts: u64,
}

impl Stats {
    /// Adds those of another store of this node.
    pub fn add(&mut self, other: &Self) {
        other.dbs.iter().for_each(|db| db.add_to(&mut self.dbs));
        for (group, keys) in &other.keys_by_type {
            *self.keys_by_type.entry(*group).or_default() += keys;
        }
        self.dirty_bytes += other.dirty_bytes;
        self.dirty_rows += other.dirty_rows;
        self.memtable_bytes += other.memtable_bytes;
        self.file_bytes += other.file_bytes;
        self.live_file_bytes += other.live_file_bytes;
        self.rocks_reads += other.rocks_reads;
        self.commits += other.commits;
        self.drains += other.drains;
        self.drained_rows += other.drained_rows;
        self.expired += other.expired;
        self.expired_fields += other.expired_fields;
        self.evicted_scripts += other.evicted_scripts;
        self.is_compacting |= other.is_compacting;
    }

    /// Keys of all databases.
    pub fn keys(&self) -> u64 {
        self.dbs.iter().map(|db| db.keys).sum()
    }

    /// The size of the data, in files and on its way there. What was deleted counts until it is compacted.
    pub fn data_bytes(&self) -> u64 {
        self.live_file_bytes + self.memtable_bytes + self.dirty_bytes
    }

    /// Room to keep free for compactions. One may write all the data before it frees its input, which a checkpoint
    /// holds for a while longer; of a large store it takes only a part.
    pub fn compaction_bytes(&self) -> u64 {
        Self::compaction_bytes_of(self.data_bytes())
    }

    /// The same for so much data.
    pub fn compaction_bytes_of(data_bytes: u64) -> u64 {
        (2 * data_bytes).min(1 << 30)
    }
}

impl Store {
    /// [`Stats::file_bytes`] alone.
    pub fn file_bytes(&self) -> u64 {
        let rocks = &self.core.rocks;
        rocks.figure(Rocks::file_bytes).unwrap_or_else(|| rocks.left.load().file_bytes)
    }

    /// Figures about this store.
    pub fn stats(&self) -> Stats {
        let core = &self.core;
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let memtable_bytes = |rocks: &Rocks| rocks.property("rocksdb.cur-size-all-mem-tables");
        let mut stats = Stats {
            cache: core.cache.stats(),
            block_bytes: core.blocks.get_usage() as u64,
            memtable_bytes: core.rocks.figure(memtable_bytes).unwrap_or(0),
            file_bytes: self.file_bytes(),
            live_file_bytes: core.own_file_bytes(),
            rocks_reads: count(&core.counters.rocks_reads),
            drained_rows: count(&core.counters.drained_rows),
            expired: count(&core.counters.expired),
            expired_fields: count(&core.counters.expired_fields),
            evicted_scripts: count(&core.counters.evicted_scripts),
            is_compacting: count(&core.collections_asked) > 0 || core.are_foreign_rows_due(),
            ..Stats::default()
        };
        let published = core.read();
        (stats.commits, stats.drains) = (published.commits, published.drains);
        for (db, space) in published.root.spaces.iter().filter(|(_, space)| space.keys() > 0) {
            let counts = Kind::SUPPORTED.iter().map(|kind| (*db, *kind)).zip(space.kinds);
            stats.keys_by_type.extend(counts.filter(|(_, keys)| *keys > 0));
            let kinds = Kind::ALL.map(|kind| (kind, space.kinds[kind as usize]));
            stats.dbs.push(DbStats {
                db: *db,
                keys: space.keys(),
                kinds,
                deadlines: space.deadlines,
                mean_deadline: space.mean_deadline(),
                field_deadlines: space.field_deadlines,
            });
        }
        for dirty in published.layers() {
            stats.dirty_bytes += dirty.bytes as u64;
            stats.dirty_rows += dirty.rows as u64;
        }
        stats
    }
}
