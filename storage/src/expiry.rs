//! Keys and fields of hashes that have expired by log time, found by the index of deadlines.
//!
//! Invariants
//! * Which keys a sweep removes depends on the log alone: the index holds the same rows on every
//!   replica, for only transactions write to it, and no compaction filter touches it.

use std::ops::Bound;

use crate::Millis;
use crate::core::Core;
use crate::error::Result;
use crate::header::{Header, Kind};
use crate::layout::{EXPIRY_TAG, RowKey, end_of, key_in, parse_expiry, space_in};
use crate::locks::KeyScope;
use crate::row::{Column, Row};
use crate::share::is_foreign;
use crate::txn::Txn;

/// One change counts at most this many fields without a TTL, so that renaming a huge hash causes no huge sweep.
const COUNTED_FIELDS_MAX: u64 = 100_000;

/// The first row the index can have for a deadline.
fn index_key(deadline: Millis) -> RowKey {
    RowKey::expiry(deadline, b"")
}

/// The key from which the index is read.
fn start_of(floor: Option<&Row>) -> &[u8] {
    floor.map_or(&[EXPIRY_TAG], Row::key)
}

impl Txn<'_> {
    /// Removes keys and fields that have expired by log time, the oldest deadlines first, and returns how
    /// many it were, with what was left of dead spaces and other shards: `limit` means that there may be more. The keys
    /// are in [`crate::Touched::expired`].
    pub fn sweep(&mut self, limit: usize) -> Result<usize> {
        // The index has no locked key.
        self.with_key_scope(KeyScope::All, |txn| txn.remove_due(limit))
    }

    /// Removes a key if it has expired, or else its expired fields. Returns whether anything was removed.
    #[doc(hidden)]
    pub fn remove_expired(&mut self, key: &[u8]) -> Result<bool> {
        if self.state.root.space(self.db()).is_none() {
            return Ok(false);
        }
        let changes = self.touched().changes().len();
        let fields = self.find(self.db(), key)?.entry().and_then(|entry| entry.header.fields);
        if fields.is_some_and(|fields| fields.have_passed(self.now())) {
            return Ok(self.hash(key)?.remove_expired(u64::MAX)? > 0);
        }
        Ok(self.touched().changes().len() > changes)
    }

    fn remove_due(&mut self, limit: usize) -> Result<usize> {
        let (db, mut left) = (self.db(), limit);
        let due = self.due(limit)?;
        self.view().expect_keys(due.iter().filter_map(|row| {
            let (_, meta) = parse_expiry(row.key()).ok()?;
            Some((self.state.root.db_of(space_in(meta))?, key_in(meta)))
        }));
        for row in due {
            if left == 0 {
                break;
            }
            let (_, meta) = parse_expiry(row.key())?;
            self.state.swept_to = Some(row.clone());
            let root = &self.state.root;
            left -= match root.db_of(space_in(meta)).filter(|_| !is_foreign(root, meta)) {
                Some(db) => {
                    self.select(db);
                    // Finding a key that has expired removes it, and the index follows the header.
                    let fields = self.hash(key_in(meta))?.remove_expired(left as u64)?;
                    fields.max(1) as usize
                }
                None => {
                    self.put_row(Column::System, row.clone());
                    1
                }
            };
        }
        self.select(db);
        if left > 0 {
            self.state.swept_to =
                Some(Row::absent(index_key(self.now().saturating_add(1)).bytes()));
        }
        Ok(limit - left)
    }

    /// Lowers log time, for the first state of a new cluster only. Sweep first, or expired keys reappear. Reopen the
    /// store before it is used, because sweeps do not revisit the times that they have passed.
    #[doc(hidden)]
    pub fn rewind_time(&mut self, to: Millis) {
        self.state.root.log_time = self.now().min(to);
    }

    /// Updates the index for a changed header.
    pub(crate) fn update_expiry(
        &mut self,
        meta: &[u8],
        old: Option<&Header>,
        new: Option<&Header>,
    ) {
        // Any new field may get a TTL later.
        let fields =
            |it: Option<&Header>| it.filter(|it| it.kind == Kind::Hash).map_or(0, |it| it.size);
        let has_ttls = new.is_some_and(|header| header.fields.is_some());
        let added = fields(new).saturating_sub(fields(old));
        self.state.expirable += if has_ttls { added } else { added.min(COUNTED_FIELDS_MAX) };
        let [before, after] = [old, new].map(|header| header.and_then(Header::next_deadline));
        if before == after {
            return;
        }
        if let Some(before) = before {
            self.put_row(Column::System, Row::absent(RowKey::expiry(before, meta).bytes()));
        }
        if let Some(after) = after {
            self.state.expirable += u64::from(before.is_none());
            self.add_to_expiry_index(&RowKey::expiry(after, meta));
        }
    }

    pub(crate) fn add_to_expiry_index(&mut self, key: &RowKey) {
        let row = Row::of(key.bytes(), b"");
        // Sweeps may have passed its time: the key was locked, or it is a renamed hash with expired fields.
        if row.key() < self.expiry_floor() {
            self.state.swept_to = Some(row.clone());
        }
        self.put_row(Column::System, row);
    }

    fn expiry_floor(&self) -> &[u8] {
        start_of(self.state.swept_to.as_ref().or(self.published.expiry_floor.as_ref()))
    }

    /// The deletions of the index rows that are due, oldest first.
    fn due(&self, limit: usize) -> Result<Vec<Row>> {
        let until = end_of(index_key(self.now()).bytes());
        let view = self.view();
        let mut rows = view.ordered(Column::System, self.expiry_floor(), until.as_deref())?;
        let mut due = Vec::new();
        while due.len() < limit
            && let Some((key, _)) = rows.row()
        {
            due.push(Row::absent(key));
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
        let floor = self.read().expiry_floor.clone();
        let until = end_of(&[EXPIRY_TAG]);
        // Read before, so that nobody has to wait for a file while the state is locked.
        if let Some(rocks) = self.rocks.if_open() {
            rocks.rows(Column::System, start_of(floor.as_ref()), until.as_deref()).status()?;
        }
        let published = self.read();
        let from = start_of(published.expiry_floor.as_ref());
        let dirty = published.layers().filter_map(|dirty| {
            let mut rows = dirty.expiry.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
            let first = rows.find(|row| row.is_present())?;
            Some(parse_expiry(first.key()).map(|(deadline, _)| deadline))
        });
        let dirty = dirty.collect::<Result<Vec<_>>>()?.into_iter().min();
        let Some(rocks) = self.rocks.if_open() else {
            // That key may be gone since. To be sure is not worth opening all stores after an election.
            return Ok(dirty.into_iter().chain(self.rocks.left.load().next_deadline).min());
        };
        let mut stored = rocks.rows(Column::System, from, until.as_deref());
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
