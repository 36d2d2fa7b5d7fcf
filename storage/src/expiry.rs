//! Keys and fields of hashes that have expired by log time, found by the index of deadlines.
//!
//! Invariants
//! * Which keys a sweep removes depends on the log alone: the index holds the same rows on every
//!   replica, for only transactions write to it, and no compaction filter touches it.

use std::sync::atomic::Ordering;

use crate::Millis;
use crate::core::Core;
use crate::error::Result;
use crate::layout::{EXPIRY_TAG, RowKey, end_of, key_in, parse_expiry, space_in};
use crate::row::{Column, Row};
use crate::share::is_foreign;
use crate::txn::Txn;

/// The first row the index can have for a deadline.
fn index_key(deadline: Millis) -> RowKey {
    RowKey::expiry(deadline, b"")
}

impl Txn<'_> {
    /// Removes keys and fields that have expired by log time, the oldest deadlines first, and returns how
    /// many it were, with what was left of dead spaces and other shards: `limit` means that there may be more. The keys
    /// are in [`crate::Touched::expired`].
    pub fn sweep(&mut self, limit: usize) -> Result<usize> {
        let (db, mut left) = (self.db(), limit);
        for row_key in self.due(limit)? {
            if left == 0 {
                break;
            }
            let (deadline, meta) = parse_expiry(&row_key)?;
            self.state.swept_to = Some(deadline);
            let root = &self.state.root;
            left -= match root.db_of(space_in(meta)).filter(|_| !is_foreign(root, meta)) {
                Some(db) => {
                    self.select(db);
                    // Finding a key that has expired removes it, and the index follows the header.
                    let fields = self.hash(key_in(meta))?.remove_expired(left as u64)?;
                    fields.max(1) as usize
                }
                None => {
                    self.put_row(Column::System, Row::absent(&row_key));
                    1
                }
            };
        }
        self.select(db);
        if left > 0 {
            self.state.swept_to = Some(self.now().saturating_add(1));
        }
        Ok(limit - left)
    }

    /// Lowers log time, for the first state of a new cluster only. Sweep first, or expired keys reappear. Reopen the
    /// store before it is used, because sweeps do not revisit the times that they have passed.
    #[doc(hidden)]
    pub fn rewind_time(&mut self, to: Millis) {
        self.state.root.log_time = self.now().min(to);
    }

    /// Rows of the index that are due, oldest first.
    fn due(&self, limit: usize) -> Result<Vec<Vec<u8>>> {
        let from = index_key(self.core.expiry_floor.load(Ordering::Relaxed));
        let until = end_of(index_key(self.now()).bytes());
        let view = self.view();
        let mut rows = view.ordered(Column::System, from.bytes(), until.as_deref())?;
        let mut due = Vec::new();
        while due.len() < limit
            && let Some((key, _)) = rows.row()
        {
            due.push(key.to_vec());
            rows.advance()?;
        }
        Ok(due)
    }
}

impl Core {
    /// A time before which no key expires; `None` if no key has a deadline.
    pub fn next_deadline(&self) -> Result<Option<Millis>> {
        let commits = self.read().commits;
        if let Some((_, known)) = self.next_deadline.lock().filter(|(after, _)| *after == commits) {
            return Ok(known);
        }
        self.find_next_deadline()
            .inspect(|found| *self.next_deadline.lock() = Some((commits, *found)))
    }

    fn find_next_deadline(&self) -> Result<Option<Millis>> {
        let from = index_key(self.expiry_floor.load(Ordering::Relaxed));
        let until = end_of(&[EXPIRY_TAG]);
        // Read before, so that nobody has to wait for a file while the state is locked.
        if let Some(rocks) = self.rocks.if_open() {
            rocks.rows(Column::System, from.bytes(), until.as_deref()).status()?;
        }
        let published = self.read();
        let dirty = published.layers().filter_map(|dirty| {
            let first = dirty.expiry.iter().find(|row| row.is_present())?;
            Some(parse_expiry(first.key()).map(|(deadline, _)| deadline))
        });
        let dirty = dirty.collect::<Result<Vec<_>>>()?.into_iter().min();
        let Some(rocks) = self.rocks.if_open() else {
            // That key may be gone since. To be sure is not worth opening all stores after an election.
            return Ok(dirty.into_iter().chain(self.rocks.left.load().next_deadline).min());
        };
        let mut stored = rocks.rows(Column::System, from.bytes(), until.as_deref());
        while let Some(key) = stored.key() {
            let is_hidden = published.layers().any(|dirty| dirty.expiry.contains(key));
            if !is_hidden {
                let (deadline, _) = parse_expiry(key)?;
                return Ok(Some(dirty.map_or(deadline, |dirty| dirty.min(deadline))));
            }
            stored.next();
        }
        stored.status()?;
        Ok(dirty)
    }
}

/// Moves the floor of the index up to where a sweep got.
pub(crate) fn raise_floor(core: &Core, swept_to: Option<Millis>) {
    if let Some(deadline) = swept_to {
        core.expiry_floor.fetch_max(deadline, Ordering::Relaxed);
    }
}
