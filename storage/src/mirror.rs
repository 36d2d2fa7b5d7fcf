//! An in-memory copy of the system rows under `txn/`, which hold the state of cross-shard transactions.
//!
//! These rows are few and short-lived. Reading them from RocksDB would pass many tombstones and reopen a suspended store.

use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};

use crate::error::Result;
use crate::layout::{KEYSPACE_TAG, RowKey, end_of};
use crate::locks::LOCK_COUNT;
use crate::overlay::Overlay;
use crate::rocks::Rocks;
use crate::row::{Column, Row, hash};
use crate::store::Store;
use crate::view::{Source, View};

/// The prefix of all mirrored rows.
pub const ROWS: &[u8] = b"txn/";
/// The prefix of the rows of prepared transactions.
pub const INTENTS: &[u8] = b"txn/intent/";
/// The prefix of commit records.
pub const RECORDS: &[u8] = b"txn/record/";

/// Whether a row of `system` is mirrored.
pub(crate) fn is_mirrored(row_key: &[u8]) -> bool {
    matches!(row_key, [KEYSPACE_TAG, name @ ..] if name.starts_with(ROWS))
}

/// The mirrored rows that a transaction has written or deleted.
pub(crate) fn changes_in(overlay: &Overlay) -> Vec<Row> {
    let changes = overlay.changes().iter().filter(|it| it.column == Column::System);
    changes.map(|it| &it.row).filter(|row| is_mirrored(row.key())).cloned().collect()
}

/// The committed rows.
#[derive(Default)]
pub(crate) struct Mirror {
    /// Empty in a snapshot, which reads its own.
    rows: BTreeSet<Row>,
    pub has_locks: bool,
}

impl Mirror {
    pub fn load(rocks: &Rocks) -> Result<Self> {
        let from = RowKey::keyspace(ROWS);
        let until = end_of(from.bytes());
        let mut stored = rocks.rows(Column::System, from.bytes(), until.as_deref());
        let (mut mirror, mut rows) = (Self::default(), Vec::new());
        while let Some((key, value)) = stored.item() {
            rows.push(Row::of(key, value));
            stored.next();
        }
        stored.status()?;
        mirror.update(rows);
        Ok(mirror)
    }

    pub fn update(&mut self, changes: Vec<Row>) {
        for row in changes {
            if row.is_present() {
                self.rows.replace(row);
            } else {
                self.rows.remove(row.key());
            }
        }
        self.has_locks = self.rows.contains(RowKey::keyspace(LOCK_COUNT).bytes());
    }

    /// A row, as a transaction with these changes sees it.
    pub fn get<'a>(&'a self, overlay: Option<&'a Overlay>, key: &[u8]) -> Option<&'a Row> {
        let changed = overlay.and_then(|it| it.get(Column::System, hash(key), key));
        changed.or_else(|| self.rows.get(key)).filter(|row| row.is_present())
    }

    fn with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a Row> {
        let rows = self.rows.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        rows.take_while(move |row| row.key().starts_with(prefix))
    }
}

impl Store {
    /// Whether it has an intent or a commit record.
    #[doc(hidden)]
    pub fn has_transactions(&self) -> bool {
        let published = self.core.read();
        let prefixes = [INTENTS, RECORDS].map(RowKey::keyspace);
        prefixes.iter().any(|it| published.mirror.with_prefix(it.bytes()).next().is_some())
    }
}

impl View<'_> {
    /// Whether this view reads the system rows with a key or prefix from the mirror.
    pub(crate) fn uses_mirror(&self, row_key: &[u8]) -> bool {
        is_mirrored(row_key) && !matches!(self.source, Source::Snapshot(_))
    }

    /// A row of `system`, from the mirror if possible.
    pub(crate) fn system_row(&self, key: &RowKey) -> Result<Option<Row>> {
        if !self.uses_mirror(key.bytes()) {
            return self.row(Column::System, key.bytes());
        }
        let (overlay, published) = self.layers();
        Ok(published.mirror.get(overlay, key.bytes()).cloned())
    }

    /// Calls `f` with the name and value of each mirrored row that has a prefix, in order.
    pub(crate) fn for_each_mirrored(
        &self,
        prefix: &[u8],
        mut f: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) {
        let (overlay, published) = self.layers();
        let mut rows: BTreeSet<Row> = published.mirror.with_prefix(prefix).cloned().collect();
        for row in overlay.into_iter().flat_map(changes_in) {
            rows.replace(row);
        }
        let mut rows = rows.iter().filter(|row| row.is_present() && row.key().starts_with(prefix));
        let _ = rows.try_for_each(|row| f(&row.key()[1..], row.value()));
    }
}
