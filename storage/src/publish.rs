//! Publishes a large transaction without blocking readers for the time that its rows take to insert.
//!
//! Readers wait for the lock on threads that serve all shards. A large commit therefore builds the next dirty table
//! first, and holds the write lock only to exchange it.

use crate::core::Core;
use crate::overlay::Change;
use crate::row::{Column, hash};
use crate::table::{Dirty, PARTS};

/// Inserting this many rows takes a few milliseconds.
const LOCKED_ROWS_MAX: usize = 16 << 10;
/// At most this many unchanged rows are copied for each changed row.
const COPIES_MAX: usize = 4;

impl Core {
    /// Returns the active rows with `changes` applied, or `None` if those are few enough to insert under the lock.
    /// The caller must hold the writer lock, and no lock on the published state.
    pub fn prepare_large_commit(&self, changes: &[Change]) -> Option<Dirty> {
        if changes.len() <= LOCKED_ROWS_MAX || self.read().active.rows > COPIES_MAX * changes.len()
        {
            return None;
        }
        let (published, mut next) = (self.read(), Dirty::default());
        for column in Column::ALL {
            for row in (0..PARTS).flat_map(|part| published.active.part(column, part)) {
                next.put(column, hash(row.key()), row.clone());
            }
        }
        drop(published);
        for batch in changes.chunks(LOCKED_ROWS_MAX) {
            for change in batch {
                next.put(change.column, change.hash, change.row.clone());
            }
            // The filter may contain keys that do not exist yet.
            let mut published = self.published.write();
            let keys = batch.iter().filter(|it| it.column == Column::Meta && it.row.is_present());
            keys.for_each(|key| published.filter.add(key.hash));
        }
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Shared, Store};

    #[test]
    fn a_large_commit_keeps_and_replaces_earlier_dirty_rows() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(256 << 20)).unwrap();
        let end = LOCKED_ROWS_MAX + 10;
        for (keys, value, expiry) in [(0..4, b"old", Some(77)), (2..end, b"new", None)] {
            let mut txn = store.begin();
            for key in keys {
                txn.set_string(&key.to_be_bytes(), value, expiry).unwrap();
            }
            store.commit(txn, Default::default()).unwrap();
        }
        for _ in ["dirty", "written back"] {
            for key in 0..end {
                let value = store.view(0, 0).string(&key.to_be_bytes()).unwrap().unwrap();
                assert_eq!(&value[..], if key < 2 { b"old" } else { b"new" });
            }
            assert_eq!(store.next_deadline().unwrap(), Some(77));
            store.drain().unwrap();
        }
    }
}
