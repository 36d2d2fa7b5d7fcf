//! Charges the memory that a request's changes occupy until they are committed, from feature level 5.
//!
//! Replicas batch entries differently and may store the same string inline or in chunks. The charges therefore follow
//! rules that depend on neither: each request pays for a row once, and a string that can be inline counts as inline.

use std::collections::HashMap;
use std::ops::Range;

use crate::header::Header;
use crate::layout::Home;
use crate::options::INLINE_BYTES_MAX;
use crate::row::{Column, hash};
use crate::steps::Steps;
use crate::strings::{CHUNK, chunks_of};
use crate::txn::{Found, Txn};

/// Write-back copies a row while the original is still in memory.
const COPIES: u64 = 2;
/// The entries of a row in the overlay, the undo log, the ledger and the table of dirty rows.
const ROW_BYTES: u64 = 160;
/// A change event, without its key. This includes the copy that a growing list makes.
pub(crate) const EVENT_BYTES: u64 = 128;
/// The work of changing a key after it was found, including the commit.
const CHANGE_STEPS: u64 = 1500;
/// This many writes of a request bypass the ledger, so that ordinary requests do not allocate one.
const WRITES_UNLISTED: u32 = 16;

/// What a request has paid for each row, by the hash of the row key.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    unlisted: u32,
    rows: Option<HashMap<u64, u64>>,
}

impl Ledger {
    /// Records the new charge for a row, and returns the previous one.
    #[inline]
    pub fn replace(&mut self, row: u64, bytes: u64) -> u64 {
        if self.unlisted < WRITES_UNLISTED {
            self.unlisted += 1;
            return 0;
        }
        self.rows.get_or_insert_default().insert(row, bytes).unwrap_or(0)
    }
}

/// The memory of a row with a key and value of this total length.
fn row_memory(bytes: u64) -> u64 {
    ROW_BYTES + COPIES * bytes
}

impl Txn<'_> {
    /// Charges a row that is the same on every replica.
    #[inline]
    pub(crate) fn charge_row(&self, hash: u64, bytes: usize) {
        self.steps().retain_row(hash, row_memory(bytes as u64));
    }

    /// Charges the row, event and expiry index entries of a changed key. `stored` bytes follow the new header.
    #[inline]
    pub(crate) fn charge_key(&self, found: &Found, new: Option<&Header>, stored: usize) {
        let steps = self.steps();
        if !steps.is_calibrated() {
            return;
        }
        let (key, old) = (found.meta.bytes().len() as u64, found.entry().map(|it| &it.header));
        let inline = |header: &Header| Some(header.size).filter(|size| *size <= INLINE_BYTES_MAX);
        let value = match new {
            // A string that outgrows its row is moved to chunks.
            Some(new) if new.kind.is_bytes() => inline(new).or_else(|| inline(old?)).unwrap_or(0),
            _ => stored as u64,
        };
        steps.retain_row(found.hash, row_memory(key + value));
        steps.retain(EVENT_BYTES + key);
        let deadlines = [old, new].map(|header| header.and_then(Header::next_deadline));
        let mut rows = 1;
        if deadlines[0] != deadlines[1] {
            rows += deadlines.iter().flatten().count() as u64;
            steps.retain((rows - 1) * row_memory(key));
        }
        steps.owe(rows * CHANGE_STEPS);
    }

    /// Charges the chunks in which a range of a string lies.
    pub(crate) fn charge_chunks(&self, header: &Header, home: &Home, range: Range<u64>) {
        if header.size > INLINE_BYTES_MAX && self.steps().is_calibrated() {
            chunks_of(&range).for_each(|it| self.charge_row(hash(&home.row(it)), CHUNK as usize));
        }
    }

    /// Whether a whole string goes into the row of its key. One that a transaction rewrites does so if it can: the
    /// chunks of its earlier versions would stay in memory without being charged.
    #[inline]
    pub(crate) fn stores_inline(&self, found: &Found, bytes: usize) -> bool {
        bytes <= self.core.options.inline_bytes_max
            || (bytes as u64 <= INLINE_BYTES_MAX
                && self.steps().is_calibrated()
                && self.overlay.get(Column::Meta, found.hash, found.meta.bytes()).is_some())
    }
}

impl Steps {
    /// Charges a whole string in new chunks.
    pub(crate) fn retain_chunks(&self, bytes: u64) {
        self.retain(COPIES * bytes);
    }
}
