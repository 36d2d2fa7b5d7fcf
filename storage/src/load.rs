//! Loading: a store that takes much at once, while nobody waits for what is read from it.
//!
//! Keys come in any order, so every flushed file overlaps all others, and to keep few of them means to rewrite all
//! again and again. Here they pile up, uncompressed, and are merged once. Meanwhile a large filter tells that a key is
//! new, so that hardly anybody looks into them.

use std::path::Path;
use std::sync::Arc;

use crate::engine::LEVELS;
use crate::error::{Fault, Result};
use crate::options::{Budget, MIB, Options, Shared};
use crate::row::Column;
use crate::store::Store;

/// 0.7 GiB in all. The filter is sized for 64 million keys; with more, files are asked more and more often.
const BUDGET: Budget = Budget {
    dirty: 32 * MIB,
    rows: 32 * MIB,
    blocks: 96 * MIB,
    memtables: 256 * MIB,
    filter: 128 * MIB,
};

impl Store {
    /// Like [`Store::open`], with memory of its own. Until the end it needs room for its data once more,
    /// uncompressed, and fails if the disk is full.
    pub fn open_for_loading(dir: &Path) -> Result<Arc<Self>> {
        let (memtable_bytes, usual) = (BUDGET.memtables / 2, Options::default());
        let options = Options { is_loading: true, waits_for_room: false, memtable_bytes, ..usual };
        Self::open(dir, &options, &Shared::of(BUDGET))
    }

    /// Merges all files and [closes](Self::close) it: whoever opens it next finds nothing to compact.
    pub fn end_loading(&self) -> Result<()> {
        let _hurry = self.core.pace.hurry();
        self.flush()?;
        let rocks = self.core.rocks.writable()?;
        Column::ALL.into_iter().for_each(|column| _ = rocks.compact(column, &(0..u8::MAX)));
        self.close()?;
        // The binding does not tell what has become of a compaction.
        let is_merged = rocks.files().all(|(level, _)| level == LEVELS - 1);
        let why = "the files could not be merged; is the disk full?";
        if is_merged { Ok(()) } else { Err(Fault::Stopped(why.into()).into()) }
    }
}
