//! Collection of garbage: rows of flushed databases, and what deleted rows have left in the files.
//!
//! Compactions drop it one day, if writes go on. When it is much, a thread of its own compacts at once.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::core::Core;
use crate::error::Result;
use crate::layout::STAGED_TAG;
use crate::rocks::FIRST_BYTES;
use crate::row::Column;

/// Fewer dead keys than this are left to ordinary compactions.
const DEAD_KEYS_MIN: u64 = 100_000;
/// Where rows are deleted all the time ordinary compactions keep up, so no more is done than once in this
/// time.
const PERIOD: Duration = Duration::from_secs(120);
/// After a compaction has failed. RocksDB takes as long to notice that there is room again.
const RETRY: Duration = Duration::from_secs(5);
/// Between two looks at what is waited for.
const PAUSE: Duration = Duration::from_millis(50);
/// Fewer bytes of staged fragments are not worth a compaction.
const STAGED_BYTES_MIN: u64 = 64 << 10;
/// About so much is compacted at once.
const PART_BYTES: u64 = 128 << 20;

/// How many rows were deleted since the last collection, of each column that users fill.
#[derive(Default)]
pub(crate) struct Deleted([AtomicU64; USERS.len()]);

/// The columns that users fill, and how many deleted rows of each are left to ordinary compactions: some
/// megabytes. In `system`, only staged fragments count.
const USERS: [(Column, u64); 4] = [
    (Column::Meta, DEAD_KEYS_MIN),
    (Column::Chunks, 2_000),
    (Column::Pages, 10_000),
    (Column::System, 64),
];
pub(crate) const COLUMNS: [Column; 3] = [USERS[0].0, USERS[1].0, USERS[2].0];

impl Deleted {
    /// Counts rows.
    pub fn add(&self, column: Column, rows: u64) {
        let place = USERS.iter().position(|(other, _)| *other == column);
        place.into_iter().for_each(|place| _ = self.0[place].fetch_add(rows, Ordering::Relaxed));
    }

    /// Counts a deletion that is written back.
    pub fn note(&self, column: Column, key: &[u8]) {
        if column != Column::System || key.first() == Some(&STAGED_TAG) {
            self.add(column, 1);
        }
    }

    /// Forgets those of some columns.
    pub fn clear(&self, columns: &[Column]) {
        let all = self.0.iter().zip(USERS);
        let those = all.filter(|(_, (column, _))| columns.contains(column));
        those.for_each(|(rows, _)| rows.store(0, Ordering::Relaxed));
    }

    /// The columns that have half as many deleted rows as there are others, or more.
    fn due(&self, core: &Core, keys: u64) -> Vec<Column> {
        let is_due = |(deleted, (column, min)): &(&AtomicU64, (Column, u64))| {
            let deleted = deleted.load(Ordering::Relaxed);
            let others = || match column {
                Column::Meta => keys,
                Column::System => 0,
                _ => core.rocks.figure(|it| it.row_count(*column)).unwrap_or(u64::MAX),
            };
            deleted >= *min && deleted >= others() / 2
        };
        self.0.iter().zip(USERS).filter(is_due).map(|(_, (column, _))| column).collect()
    }
}

/// Compacts all that users have written, until done or told to stop.
pub(crate) fn collect_all(core: &Core, is_stopping: impl Fn() -> bool) -> Result<()> {
    core.dead_keys.store(0, Ordering::Relaxed);
    collect(core, &Column::ALL, is_stopping)
}

/// The same for some columns.
fn collect(core: &Core, columns: &[Column], is_stopping: impl Fn() -> bool) -> Result<()> {
    // Somebody may be waiting for the room.
    let _hurry = core.pace.hurry();
    expose_garbage(core, &is_stopping)?;
    core.deleted.clear(columns);
    let (system, others): (Vec<_>, Vec<_>) = columns.iter().partition(|it| **it == Column::System);
    let (from, until) = (STAGED_TAG, STAGED_TAG + 1);
    if core.rocks.readable()?.file_bytes_between(Column::System, &[from], &[until])
        > STAGED_BYTES_MIN
    {
        compact(core, &system, std::iter::once(from..until), &is_stopping)?;
    }
    compact(core, &others, core.rocks.readable()?.parts(FIRST_BYTES, PART_BYTES), is_stopping)
}

/// One part at a time.
pub(crate) fn compact(
    core: &Core,
    columns: &[Column],
    parts: impl Iterator<Item = Range<u8>>,
    is_stopping: impl Fn() -> bool,
) -> Result<()> {
    for part in parts {
        let mut pause = Duration::ZERO;
        loop {
            wait_for_room(core, pause, &is_stopping)?;
            let Some(_turn) = core.pace.collections.take(&is_stopping) else { return Ok(()) };
            // The disk may have filled while others had their turns.
            if core.collections_wait.load(Ordering::Relaxed) {
                continue;
            }
            if compact_part(core, columns, &part)? {
                break;
            }
            tracing::warn!("a compaction failed and will be retried");
            // Unless it was for want of room, the next wait ends with the fault.
            pause = RETRY;
        }
    }
    Ok(())
}

/// Returns whether that has succeeded.
fn compact_part(core: &Core, columns: &[Column], part: &Range<u8>) -> Result<bool> {
    match core.rocks.writable() {
        Err(error) if error.lacks_room() => Ok(false),
        rocks => rocks.map(|rocks| columns.iter().all(|column| rocks.compact(*column, part))),
    }
}

/// Waits until a compaction fits on the disk, and at least so long. More may have been deleted by then.
fn wait_for_room(core: &Core, at_least: Duration, is_stopping: impl Fn() -> bool) -> Result<()> {
    let begun = Instant::now();
    let is_early = || begun.elapsed() < at_least || core.collections_wait.load(Ordering::Relaxed);
    let must_wait = || is_early() && !is_stopping();
    if !must_wait() {
        return Ok(());
    }
    wait_while(must_wait);
    expose_garbage(core, is_stopping)
}

/// Sleeps as long as it `must_wait`, which is asked every [`PAUSE`].
pub(crate) fn wait_while(must_wait: impl Fn() -> bool) {
    while must_wait() {
        std::thread::sleep(PAUSE);
    }
}

/// Lets compactions know of all that was deleted so far.
pub(crate) fn expose_garbage(core: &Core, is_stopping: impl Fn() -> bool) -> Result<()> {
    core.drain()?;
    core.delete_dead_values(is_stopping)?;
    core.flush()?;
    core.drop_dead_spaces()
}

fn are_many_dead(core: &Core, keys: u64) -> bool {
    core.dead_keys.load(Ordering::Relaxed) >= DEAD_KEYS_MIN.max(keys / 2)
}

/// Runs at most one collection in the background.
pub(crate) struct Collector<'c> {
    core: &'c Arc<Core>,
    is_stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    begun: Option<Instant>,
}

impl<'c> Collector<'c> {
    /// One for a store.
    pub fn new(core: &'c Arc<Core>) -> Self {
        Self { core, is_stopping: Arc::default(), thread: None, begun: None }
    }

    /// Whether a collection runs, or may become due although nothing is written.
    pub fn has_work_ahead(&self) -> bool {
        let core = self.core;
        let keys = core.read().root.keys();
        self.is_running()
            || core.collections_asked.load(Ordering::Relaxed) > 0
            || core.are_foreign_rows_due()
            || are_many_dead(core, keys)
            || !core.deleted.due(core, keys).is_empty()
    }

    /// Whether one ran at the last [look](Self::collect_if_due).
    pub fn is_running(&self) -> bool {
        self.thread.is_some()
    }

    /// Begins a collection if it is worth while, or asked for.
    pub fn collect_if_due(&mut self) {
        let core = self.core;
        let asked = || core.collections_asked.load(Ordering::Relaxed);
        // Whoever has asked also waits for the foreign rows, which come first.
        let _hurry = (asked() > 0).then(|| core.pace.hurry());
        self.thread.take_if(|thread| thread.is_finished());
        if self.is_running() {
            return;
        }
        if core.are_foreign_rows_due() {
            return self.start(|core, is_stopping| core.collect_foreign(is_stopping));
        }
        let keys = core.read().root.keys();
        // While somebody reads the dead keys, they cannot go.
        let are_many_dead = are_many_dead(core, keys) && !core.are_dead_spaces_held();
        let has_rested = self.begun.is_none_or(|begun| begun.elapsed() >= PERIOD);
        let columns = if has_rested { core.deleted.due(core, keys) } else { Vec::new() };
        let asked = asked();
        let is_all_due = are_many_dead || asked > 0;
        if !is_all_due && columns.is_empty() {
            return;
        }
        self.begun = Some(Instant::now());
        self.start(move |core, is_stopping| {
            let collected = match is_all_due {
                true => collect_all(core, is_stopping),
                false => collect(core, &columns, is_stopping),
            };
            core.collections_asked.fetch_sub(asked, Ordering::Relaxed);
            collected
        });
    }

    fn start(
        &mut self,
        collect: impl FnOnce(&Core, &dyn Fn() -> bool) -> Result<()> + Send + 'static,
    ) {
        let (core, is_stopping) = (self.core.clone(), self.is_stopping.clone());
        let thread = std::thread::Builder::new().name("talus-collect".into()).spawn(move || {
            if let Err(error) = collect(&core, &|| is_stopping.load(Ordering::Relaxed)) {
                core.fail(&error);
            }
        });
        // Without a thread it stays due.
        self.thread = thread.ok();
    }
}

impl Drop for Collector<'_> {
    fn drop(&mut self) {
        // A compaction that has begun is waited for.
        if let Some(thread) = self.thread.take_if(|thread| !thread.is_finished()) {
            let _hurry = self.core.pace.hurry();
            self.is_stopping.store(true, Ordering::Relaxed);
            let _ = thread.join();
        }
    }
}
