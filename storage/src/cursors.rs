//! The key names behind recent scan cursors.
//!
//! A cursor has room only for a slot and a hash of the last key. With the name, a scan resumes with one seek even if
//! the key has been deleted. Without it, the scan searches the slot.
//!
//! Invariants
//! * A transaction uses only the replicated list, which exists from feature level 5.
//! * That list follows from the sequence of scans alone. Rollbacks and the grouping of entries do not affect it.
//! * A scan has one pending entry, so a fast scan does not evict a slow one.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes};
use parking_lot::Mutex;

use crate::error::{Result, damaged};
use crate::layout::RowKey;
use crate::row::{Column, Row};
use crate::view::View;

/// The name of the replicated list among the keyspace's rows.
const ROW: &[u8] = b"open-scans";
const LOCAL_MAX: usize = 256;
const REPLICATED_MAX: usize = 64;
/// The total length of the names in the replicated list.
const REPLICATED_BYTES_MAX: usize = 16 << 10;

/// Cursors with their key names, oldest first.
#[derive(Default)]
struct List(VecDeque<(u64, Bytes)>);

impl List {
    /// If hashes collide, the least name counts: the scan then repeats keys instead of missing some.
    fn find(&self, cursor: u64) -> Option<&Bytes> {
        self.0.iter().filter(|(known, _)| *known == cursor).map(|(_, name)| name).min()
    }

    fn take(&mut self, cursor: u64) -> Option<(u64, Bytes)> {
        self.0.remove(self.0.iter().rposition(|(known, _)| *known == cursor)?)
    }

    fn push(&mut self, entry: Option<(u64, Bytes)>, len_max: usize) {
        self.0.extend(entry);
        if self.0.len() > len_max {
            self.0.pop_front();
        }
    }
}

/// The cursors that this replica has returned: pending ones, and used ones for retries.
#[derive(Default)]
pub(crate) struct Cursors(Mutex<[List; 2]>);

/// The pending cursors that transactions have returned.
pub(crate) struct Replicated(List);

impl Replicated {
    fn decode(mut row: Bytes) -> Option<Self> {
        let mut list = List::default();
        while !row.is_empty() {
            let (cursor, len) = (row.try_get_u64().ok()?, row.try_get_u16().ok()?.into());
            list.0.push_back((cursor, (len <= row.len()).then(|| row.split_to(len))?));
        }
        Some(Self(list))
    }

    /// The row of `system` that stores the list.
    pub fn row(&self) -> Row {
        let (key, mut value) = (RowKey::keyspace(ROW), Vec::new());
        for (cursor, name) in &self.0.0 {
            value.put_u64(*cursor);
            value.put_u16(name.len() as u16);
            value.put_slice(name);
        }
        if value.is_empty() { Row::absent(key.bytes()) } else { Row::of(key.bytes(), &value) }
    }

    fn advance(&mut self, from: u64, to: Option<(u64, Bytes)>) {
        let list = &mut self.0;
        list.take(from);
        list.push(to.filter(|(_, name)| name.len() <= REPLICATED_BYTES_MAX), REPLICATED_MAX);
        while list.0.iter().map(|(_, name)| name.len()).sum::<usize>() > REPLICATED_BYTES_MAX {
            list.0.pop_front();
        }
    }
}

impl View<'_> {
    /// The name of the last key before a cursor, if it is known.
    pub(crate) fn recall_cursor(&self, cursor: u64) -> Result<Option<Bytes>> {
        if self.is_committed() {
            let lists = self.core.cursors.0.lock();
            return Ok(lists.iter().filter_map(|list| list.find(cursor)).min().cloned());
        }
        Ok(self.with_replicated(|cursors| cursors.0.find(cursor).cloned())?.flatten())
    }

    /// Records that a scan has moved from one cursor to another, or has left this shard.
    pub(crate) fn advance_cursor(&self, from: u64, to: Option<(u64, Bytes)>) -> Result<()> {
        self.with_replicated(|cursors| cursors.advance(from, to.clone()))?;
        let [pending, used] = &mut *self.core.cursors.0.lock();
        used.push(pending.take(from), LOCAL_MAX);
        pending.push(to, LOCAL_MAX);
        Ok(())
    }

    fn with_replicated<T>(&self, f: impl FnOnce(&mut Replicated) -> T) -> Result<Option<T>> {
        if self.is_committed() || self.uses_released_scans() {
            return Ok(None);
        }
        // Loading can notice an exceeded limit, and replicas load at different times.
        self.steps().check()?;
        let mut cursors = self.read_state().cursors.borrow_mut();
        if cursors.is_none() {
            let row = self.row(Column::System, RowKey::keyspace(ROW).bytes())?;
            let decoded = Replicated::decode(row.map(|row| row.value_from(0)).unwrap_or_default());
            *cursors = Some(decoded.ok_or_else(|| damaged("scan cursors", "truncated row"))?);
        }
        Ok(cursors.as_mut().map(f))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_keys_with_one_cursor_the_lesser_counts() {
        let list = List(["b", "a", "c"].map(|name| (9, Bytes::from(name))).into());
        assert_eq!((list.find(9), list.find(7)), (Some(&"a".into()), None));
    }

    #[test]
    fn the_replicated_list_is_bounded_and_has_a_fixed_format() {
        let mut cursors = Replicated(List::default());
        cursors.advance(0, Some((9, "ab".into())));
        let row = cursors.row().value_from(0);
        assert_eq!(&row[..], b"\0\0\0\0\0\0\0\x09\0\x02ab");
        assert!(Replicated::decode(row.slice(..11)).is_none());
        for (name_bytes, kept) in [(1, REPLICATED_MAX), (4096, 4), (1 << 16, 4)] {
            (1..100).for_each(|it| cursors.advance(0, Some((it, vec![0; name_bytes].into()))));
            assert_eq!(Replicated::decode(cursors.row().value_from(0)).unwrap().0.0.len(), kept);
        }
    }
}
