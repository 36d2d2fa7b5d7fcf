//! RocksDB, opened the one way in which it keeps our promises.
//!
//! The log of consensus is the write-ahead log; RocksDB's own is off. What it holds after a crash
//! is what its files held, and that must be the state after some applied entry. Therefore:
//!
//! Invariants
//! * All that one drain writes is one batch, with the applied record in it.
//! * Column families are flushed together: `atomic_flush` for RocksDB's own flushes,
//!   [`Rocks::flush`] for ours. Nothing else flushes: flushing one alone loses writes.
//! * Any error of RocksDB is a fault, but for a disk that has run out: see `room`.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BottommostLevelCompaction, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB,
    DBCompressionType, DBPinnableSlice, DBRawIterator, Env, ErrorKind, FlushOptions, InfoLogger,
    LogLevel, ReadOptions, ReadTier, SnapshotWithThreadMode, WriteBatch, WriteOptions,
};

use crate::ahead::CORES;
use crate::blocks::blocks;
use crate::collections;
use crate::error::{Error, Result, damaged};
use crate::garbage::{DeadSpaces, DropDeadSpaces};
use crate::layout::{FORMAT, FORMAT_KEY, ROOT_KEY};
use crate::options::{INSERT_HINT, MIB, Options, Shared};
use crate::pace::Pace;
use crate::row::Column;

/// RocksDB's own column family, which has to exist; it stays empty.
const DEFAULT: &str = "default";

/// When any snapshot ends, RocksDB writes anew the lowest files that no compaction has written, for the sake of deletions
/// that it may drop then. Backups would store them twice, so they are left alone for a day.
const LOWEST_FILES_REST_S: u32 = 24 * 60 * 60;

/// With so many files in the top level of a column RocksDB slows writes down.
const TOP_FILES_MAX: u64 = 40;

/// What the rows of users begin with: the upper byte of a slot.
pub(crate) const FIRST_BYTES: Range<u8> = 0..64;

impl Column {
    const fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Chunks => "chunks",
            Self::Pages => "pages",
            Self::System => "system",
        }
    }
}

const FAMILIES: [&str; 5] = [
    DEFAULT,
    Column::Meta.name(),
    Column::Chunks.name(),
    Column::Pages.name(),
    Column::System.name(),
];

/// One open database.
pub(crate) struct Rocks {
    db: DB,
    reads: ReadOptions,
    /// Of what is in memory.
    looks: ReadOptions,
    writes: WriteOptions,
    pace: Pace,
    pub access: Access,
}

/// What a database is opened for. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    Read,
    Write,
    Create,
}

/// What a look into memory has told.
pub(crate) enum Looked<'a> {
    /// The value, or that there is none.
    Found(Option<DBPinnableSlice<'a>>),
    /// Only a file can tell.
    InFile,
}

/// One consistent state of the database.
pub(crate) type Snapshot<'a> = SnapshotWithThreadMode<'a, DB>;

impl Rocks {
    /// Opens a database whose compactions drop what is `dead`. A directory of another format is left as it is.
    pub fn open(
        dir: &Path,
        access: Access,
        options: &Options,
        shared: &Shared,
        dead: &Arc<ArcSwap<DeadSpaces>>,
    ) -> Result<Self> {
        if options.background {
            provide_threads()?;
        }
        let families = FAMILIES
            .map(|name| ColumnFamilyDescriptor::new(name, family(name, options, shared, dead)));
        let database = database(access, options, shared);
        let db = match access {
            Access::Read => DB::open_cf_descriptors_read_only(&database, dir, families, false)?,
            Access::Write => DB::open_cf_descriptors(&database, dir, families)
                .inspect_err(|_| remove_empty_logs(dir))?,
            Access::Create => DB::open_cf_descriptors(&database, dir, families)
                .map_err(|error| other_format(dir).unwrap_or_else(|| error.into()))?,
        };
        let mut writes = WriteOptions::default();
        writes.disable_wal(true);
        let (reads, looks) = (ReadOptions::default(), reads_of_memory());
        let rocks = Self { db, reads, looks, writes, pace: shared.pace.clone(), access };
        rocks.check_format()?;
        Ok(rocks)
    }

    /// Reads the root row of a directory that nobody has open, and changes nothing in it.
    pub fn root_in(dir: &Path) -> Result<Option<Vec<u8>>> {
        let options = quiet();
        let families =
            FAMILIES.map(|name| ColumnFamilyDescriptor::new(name, rocksdb::Options::default()));
        let db = DB::open_cf_descriptors_read_only(&options, dir, families, false)?;
        let system = db.cf_handle(Column::System.name()).expect("opened above");
        check(db.get_cf(system, FORMAT_KEY)?.as_deref())?;
        Ok(db.get_cf(system, ROOT_KEY)?)
    }

    /// The value of a row.
    pub fn get(&self, column: Column, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>> {
        Ok(self.db.get_pinned_cf_opt(self.family(column), key, &self.reads)?)
    }

    /// The values of several rows, whose keys are in order.
    pub fn get_all(
        &self,
        column: Column,
        keys: &[&[u8]],
    ) -> impl Iterator<Item = Result<Option<DBPinnableSlice<'_>>>> {
        let values = self.db.batched_multi_get_cf_opt(self.family(column), keys, true, &self.reads);
        values.into_iter().map(|value| Ok(value?))
    }

    /// The value of a row, if no file has to be read to tell it.
    pub fn look_for(&self, column: Column, key: &[u8]) -> Result<Looked<'_>> {
        match self.db.get_pinned_cf_opt(self.family(column), key, &self.looks) {
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(Looked::InFile),
            found => Ok(Looked::Found(found?)),
        }
    }

    /// The root row that would still be there after a crash.
    pub fn persisted_root(&self) -> Result<Option<Vec<u8>>> {
        let mut reads = ReadOptions::default();
        reads.set_read_tier(ReadTier::Persisted);
        Ok(self.db.get_cf_opt(self.family(Column::System), ROOT_KEY, &reads)?)
    }

    /// The rows of a column from `from` up to `until`, which is not part of them.
    pub fn rows(&self, column: Column, from: &[u8], until: Option<&[u8]>) -> DBRawIterator<'_> {
        self.rows_by(ReadOptions::default(), column, from, until)
    }

    /// The same, up to the first one that only a file has: there the status is [`ErrorKind::Incomplete`].
    pub fn rows_in_memory(
        &self,
        column: Column,
        from: &[u8],
        until: Option<&[u8]>,
    ) -> DBRawIterator<'_> {
        self.rows_by(reads_of_memory(), column, from, until)
    }

    /// The same in a snapshot. What it reads stays, whatever is compacted meanwhile.
    pub fn rows_in<'a>(
        &'a self,
        snapshot: &Snapshot<'a>,
        column: Column,
        from: &[u8],
        until: Option<&[u8]>,
    ) -> DBRawIterator<'a> {
        let mut reads = reads_of_much();
        reads.set_snapshot(snapshot);
        self.rows_by(reads, column, from, until)
    }

    /// An unpositioned iterator over `meta` before `end`, in a snapshot or the current state, with or without file I/O.
    pub fn meta_rows(&self, at: Option<&Snapshot<'_>>, io: bool, end: &[u8]) -> DBRawIterator<'_> {
        let mut reads = if io { ReadOptions::default() } else { reads_of_memory() };
        reads.fill_cache(at.is_none());
        at.into_iter().for_each(|snapshot| reads.set_snapshot(snapshot));
        reads.set_iterate_upper_bound(end);
        self.db.raw_iterator_cf_opt(self.family(Column::Meta), reads)
    }

    fn rows_by(
        &self,
        mut reads: ReadOptions,
        column: Column,
        from: &[u8],
        until: Option<&[u8]>,
    ) -> DBRawIterator<'_> {
        reads.set_iterate_lower_bound(from);
        if let Some(until) = until {
            reads.set_iterate_upper_bound(until);
        }
        let mut rows = self.db.raw_iterator_cf_opt(self.family(column), reads);
        rows.seek(from);
        rows
    }

    /// The state as it is now.
    pub fn snapshot(&self) -> Snapshot<'_> {
        self.db.snapshot()
    }

    /// The value of a row in a snapshot.
    pub fn get_in<'a>(
        &'a self,
        snapshot: &'a Snapshot<'a>,
        column: Column,
        key: &[u8],
    ) -> Result<Option<DBPinnableSlice<'a>>> {
        Ok(snapshot.get_pinned_cf_opt(self.family(column), key, reads_of_much())?)
    }

    /// Writes all of a batch, or nothing.
    pub fn write(&self, batch: WriteBatch) -> Result<()> {
        let _hurry = self.hurry_if_behind();
        Ok(self.db.write_opt(batch, &self.writes)?)
    }

    /// Writes one row.
    pub fn put(&self, column: Column, key: &[u8], value: &[u8]) -> Result<()> {
        let _hurry = self.hurry_if_behind();
        Ok(self.db.put_cf_opt(self.family(column), key, value, &self.writes)?)
    }

    /// Writes the row that names the format. To do so again changes nothing.
    pub fn write_format(&self) -> Result<()> {
        self.put(Column::System, FORMAT_KEY, &FORMAT.to_be_bytes())
    }

    /// Brings everything that was written to disk, all column families at one point.
    pub fn flush(&self) -> Result<()> {
        let families = FAMILIES.map(|name| self.named(name));
        let families = families.each_ref();
        let _hurry = self.hurry_if_behind();
        Ok(self.db.flush_cfs_opt(&families, &FlushOptions::default())?)
    }

    /// Makes a copy in a directory that does not exist yet, out of hard links. To be called after a flush.
    pub fn checkpoint(&self, dir: &Path) -> Result<()> {
        Ok(Checkpoint::new(&self.db)?.create_checkpoint(dir)?)
    }

    /// A number that grows with each write.
    pub fn writes(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Whether a compaction runs or is due.
    pub fn has_work(&self) -> bool {
        let signs = ["rocksdb.compaction-pending", "rocksdb.num-running-compactions"];
        self.access > Access::Read && signs.iter().any(|name| self.property(name) > 0)
    }

    /// For what may have to wait for compactions: RocksDB has it do so at [`TOP_FILES_MAX`], or with 64 GiB to compact.
    fn hurry_if_behind(&self) -> Option<throttle::Bypass<'_>> {
        let pending = self.property("rocksdb.estimate-pending-compaction-bytes");
        (pending > 8 << 30 || self.do_files_pile_up()).then(|| self.pace.hurry())
    }

    /// Small files count for less: each split leaves a handful, whatever is written.
    fn do_files_pile_up(&self) -> bool {
        let count = |column| self.estimate(column, "rocksdb.num-files-at-level0");
        let most = Column::ALL.into_iter().map(count).max().unwrap_or(0);
        let large = || self.files().filter(|(level, bytes)| *level == 0 && *bytes >= MIB as u64);
        most >= TOP_FILES_MAX - 8 || (most >= 12 && large().count() >= 12)
    }

    /// Cuts rows of users, by their first byte, into parts of about so many bytes. Those should be several files: a file is
    /// rewritten with every part that it reaches into.
    pub fn parts(&self, rows: Range<u8>, bytes: u64) -> impl Iterator<Item = Range<u8>> {
        let count = (self.user_file_bytes() / bytes).clamp(1, FIRST_BYTES.end.into()) as u8;
        let (width, end) = (FIRST_BYTES.end / count, rows.end);
        rows.step_by(width.into()).map(move |start| start..end.min(start + width))
    }

    /// Deletes the rows under some slots. Most of their files are given up unread, so snapshots lose them, too.
    pub fn clear(&self, column: Column, slots: &Range<u16>) -> Result<()> {
        let (family, [from, until]) = (self.family(column), bounds(slots));
        self.db.delete_file_in_range_cf(family, from, until)?;
        // Afterwards: rows may have come back whose deletions were in those files.
        Ok(self.db.delete_range_cf_opt(family, from, until, &self.writes)?)
    }

    /// Compacts one part of a column that users fill, which drops the rows of dead spaces. Returns whether nothing
    /// has failed meanwhile: the binding does not tell more.
    pub fn compact(&self, column: Column, part: &Range<u8>) -> bool {
        let failures = || self.property("rocksdb.background-errors");
        let before = failures();
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let (from, until) = (Some([part.start]), Some([part.end]));
        self.db.compact_range_cf_opt(self.family(column), from, until, &options);
        failures() == before
    }

    /// Has RocksDB begin no compactions by itself, or do so again. Without them it slows no writes down.
    pub fn pause_compactions(&self, is_paused: bool) {
        let option = [("disable_auto_compactions", if is_paused { "true" } else { "false" })];
        for name in FAMILIES {
            // It holds even if there is no room to note it in a file, which we never read.
            let _ = self.db.set_options_cf(self.named(name), &option);
        }
    }

    /// Ends compactions early.
    pub fn cancel(&self) {
        self.db.cancel_all_background_work(true);
    }

    /// The column family of a column.
    pub fn family(&self, column: Column) -> &ColumnFamily {
        self.named(column.name())
    }

    /// Sum over all column families of a property that is a number.
    pub fn property(&self, name: &str) -> u64 {
        let of = |family| self.db.property_int_value_cf(self.named(family), name);
        FAMILIES.iter().filter_map(|family| of(family).ok().flatten()).sum()
    }

    /// About how many rows a column has.
    pub fn row_count(&self, column: Column) -> u64 {
        self.estimate(column, "rocksdb.estimate-num-keys")
    }

    /// About how many bytes of files its rows take.
    pub fn live_bytes(&self, column: Column) -> u64 {
        self.estimate(column, "rocksdb.estimate-live-data-size")
    }

    /// About how many bytes of files lie between two keys, deleted rows included.
    pub fn file_bytes_between(&self, column: Column, from: &[u8], until: &[u8]) -> u64 {
        self.db.get_approximate_sizes_cf(self.family(column), &[rocksdb::Range::new(from, until)])
            [0]
    }

    /// The same under some slots.
    pub fn file_bytes_in(&self, column: Column, slots: &Range<u16>) -> u64 {
        let [from, until] = bounds(slots);
        self.file_bytes_between(column, &from, &until)
    }

    /// Bytes of all table files.
    pub fn file_bytes(&self) -> u64 {
        self.property("rocksdb.total-sst-files-size")
    }

    /// Bytes of the current files of the columns that users fill.
    pub fn user_file_bytes(&self) -> u64 {
        let of = |column| self.estimate(column, "rocksdb.live-sst-files-size");
        of(Column::Meta) + of(Column::Chunks) + of(Column::Pages)
    }

    /// What each column family says of a property that is a text.
    pub fn texts(&self, name: &str) -> Vec<String> {
        let of = |family| self.db.property_value_cf(self.named(family), name);
        FAMILIES.iter().filter_map(|family| of(family).ok().flatten()).collect()
    }

    /// The level and the bytes of each current file.
    pub fn files(&self) -> impl Iterator<Item = (usize, u64)> {
        let files = self.db.live_files().unwrap_or_default().into_iter();
        files.map(|file| (file.level as usize, file.size as u64))
    }

    /// A property of one column that is a number.
    pub fn estimate(&self, column: Column, name: &str) -> u64 {
        self.db.property_int_value_cf(self.family(column), name).ok().flatten().unwrap_or(0)
    }

    fn named(&self, name: &str) -> &ColumnFamily {
        self.db.cf_handle(name).expect("every family is opened with the database")
    }

    fn check_format(&self) -> Result<()> {
        let found = self.get(Column::System, FORMAT_KEY)?;
        if found.is_none() && self.get(Column::System, ROOT_KEY)?.is_none() {
            self.write_format()?;
            return self.flush();
        }
        check(found.as_deref())
    }
}

/// What the rows under some slots lie between. No row has so short a key, so it is the same whether they are included.
fn bounds(slots: &Range<u16>) -> [[u8; 2]; 2] {
    [slots.start, slots.end].map(u16::to_be_bytes)
}

/// The format of a directory that cannot be opened, if that is the reason: others may have other column
/// families.
fn other_format(dir: &Path) -> Option<Error> {
    let families = [DEFAULT, Column::System.name()];
    let db = DB::open_cf_for_read_only(&quiet(), dir, families, false).ok()?;
    let found = db.get_cf(db.cf_handle(Column::System.name())?, FORMAT_KEY).ok()?;
    check(found.as_deref()).err()
}

/// Each attempt to open a database leaves one, and on a full disk there are many.
fn remove_empty_logs(dir: &Path) {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|file| file.path());
    let logs = files.filter(|file| file.extension().is_some_and(|it| it == "log"));
    let empty = logs.filter(|log| log.metadata().is_ok_and(|it| it.len() == 0));
    empty.for_each(|log| _ = std::fs::remove_file(log));
}

/// Whoever looks into memory reads no file.
fn reads_of_memory() -> ReadOptions {
    let mut looks = ReadOptions::default();
    looks.set_read_tier(ReadTier::BlockCache);
    looks
}

/// Whoever reads much must not push out what others read often.
fn reads_of_much() -> ReadOptions {
    let mut reads = ReadOptions::default();
    reads.fill_cache(false);
    reads
}

fn check(found: Option<&[u8]>) -> Result<()> {
    match found.map(TryInto::try_into) {
        Some(Ok(bytes)) if u32::from_be_bytes(bytes) == FORMAT => Ok(()),
        Some(Ok(bytes)) => Err(Error::Format { found: u32::from_be_bytes(bytes), known: FORMAT }),
        _ => Err(damaged("format row", "missing or cut short")),
    }
}

/// Options that write RocksDB's messages to our log instead of a file of its own.
pub(crate) fn quiet() -> rocksdb::Options {
    let mut options = rocksdb::Options::default();
    options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, |level, message| {
        match level {
            LogLevel::Error | LogLevel::Fatal => tracing::error!(target: "rocksdb", "{message}"),
            _ => tracing::warn!(target: "rocksdb", "{message}"),
        }
    }));
    options
}

fn database(access: Access, options: &Options, shared: &Shared) -> rocksdb::Options {
    let mut db = quiet();
    db.create_if_missing(access == Access::Create);
    db.create_missing_column_families(access == Access::Create);
    db.set_atomic_flush(true);
    db.set_paranoid_checks(true);
    db.set_write_buffer_manager(&shared.memtables);
    db.set_max_background_jobs(2);
    // A sync of the log waits for what the disk was given before it. Nothing is logged during a load.
    let piece_bytes = if options.is_loading { 1 << 20 } else { 64 << 10 };
    db.set_bytes_per_sync(piece_bytes);
    db.set_writable_file_max_buffer_size(piece_bytes);
    let open_files = shared.open_files(options.stores) as i32;
    // A reader opens all files at once, for a writer that comes later may remove them.
    db.set_max_open_files(if access == Access::Read { -1 } else { open_files });
    if access != Access::Create {
        db.set_max_file_opening_threads(1);
    }
    // Each part of that cache takes memory, in each of many stores.
    db.set_table_cache_num_shard_bits(3);
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
    db.set_manifest_preallocation_size(64 << 10);
    db.set_max_manifest_file_size(4 << 20);
    db.set_max_total_wal_size(options.memtable_bytes as u64);
    if options.is_loading {
        db.set_max_subcompactions(*CORES as u32);
    }
    db
}

/// A store runs one flush and one compaction at a time, on threads that are the process's. Left to itself, RocksDB has one of
/// each kind, for all shards on any machine.
fn provide_threads() -> Result<()> {
    let mut env = Env::new()?;
    env.set_low_priority_background_threads(CORES.div_ceil(2) as i32);
    env.set_high_priority_background_threads(CORES.div_ceil(4) as i32);
    Ok(())
}

fn family(
    name: &str,
    options: &Options,
    shared: &Shared,
    dead: &Arc<ArcSwap<DeadSpaces>>,
) -> rocksdb::Options {
    let extra = format!("bottommost_file_compaction_delay={LOWEST_FILES_REST_S};{INSERT_HINT}");
    let mut family = rocksdb::Options::default()
        .get_options_from_string(extra)
        .expect("RocksDB has these options, which its binding lacks");
    family.set_disable_auto_compactions(!options.background);
    let has_pages = name == Column::Pages.name();
    // To find one row a whole block is unpacked, so that must be cheap where rows are read one at a time.
    let is_read_by_row = name == Column::Meta.name() || has_pages;
    let block_bytes = if is_read_by_row { 4 << 10 } else { 8 << 10 };
    family.set_block_based_table_factory(&blocks(options, shared, block_bytes));
    let memtable_bytes = options.memtable_bytes_within(shared.budget());
    family.set_write_buffer_size(memtable_bytes);
    // The first block is taken at once, and the more stores there are, the more of them are idle.
    family.set_arena_block_size((memtable_bytes / 32 / options.stores).clamp(4 << 10, 1 << 20));
    family.set_max_write_buffer_number(4);
    if is_read_by_row {
        family.set_memtable_prefix_bloom_ratio(0.02);
        family.set_memtable_whole_key_filtering(true);
        family.set_bottommost_compression_type(DBCompressionType::Lz4);
    } else {
        family.set_bottommost_compression_type(DBCompressionType::Zstd);
        family.set_bottommost_compression_options(-14, 1, 0, 0, true);
    }
    // Pages are written again and again as their edits come down.
    let upper = if has_pages { DBCompressionType::None } else { DBCompressionType::Lz4 };
    family.set_compression_type(upper);
    family.set_level_compaction_dynamic_level_bytes(true);
    family.set_level_zero_slowdown_writes_trigger(TOP_FILES_MAX as i32);
    family.set_level_zero_stop_writes_trigger(TOP_FILES_MAX as i32 + 16);
    family.set_target_file_size_base(32 << 20);
    // Every few flushes rewrite the first level, so it is small where they are. But not by the number of stores:
    // a child would begin by pushing its parent's rows down.
    let flushed = options.memtable_bytes.min(shared.budget().memtables / 2).max(1 << 20);
    family.set_max_bytes_for_level_base(8 * flushed as u64);
    if name == Column::Meta.name() && flushed < options.memtable_bytes {
        // Small memtables flush often. Merge more files at once; both their number and their size trigger that.
        family.set_level_zero_file_num_compaction_trigger(8);
        family.set_max_bytes_for_level_base(16 * flushed as u64);
    }
    family.add_compact_on_deletion_collector_factory(1024, 512, 0.5);
    if has_pages {
        family.set_merge_operator(c"talus.pages", collections::merge, collections::join_edits);
    }
    if name != Column::System.name() && name != DEFAULT {
        family
            .set_compaction_filter_factory(DropDeadSpaces::new(dead.clone(), shared.pace.clone()));
    }
    if options.is_loading {
        let_files_pile_up(&mut family, flushed);
    }
    family
}

/// They are merged now and then, for a lookup may have to ask each. Writes never wait for that, which may lack room.
fn let_files_pile_up(family: &mut rocksdb::Options, file_bytes: usize) {
    const FILES: i32 = 64;
    family.set_level_zero_file_num_compaction_trigger(FILES);
    family.set_level_zero_slowdown_writes_trigger(1 << 30);
    family.set_level_zero_stop_writes_trigger(1 << 30);
    family.set_soft_pending_compaction_bytes_limit(0);
    family.set_hard_pending_compaction_bytes_limit(0);
    family.set_max_bytes_for_level_base(2 * FILES as u64 * file_bytes as u64);
    family.set_compression_type(DBCompressionType::None);
    family.set_memtable_prefix_bloom_ratio(0.0);
}
