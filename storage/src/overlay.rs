//! The changes of one transaction, each row once, in the order of their first change.
//!
//! Invariants
//! * Undone in reverse order, the log of changes leads back to any savepoint exactly.

use std::cell::OnceCell;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry as Place;

use crate::PREFETCHED_MAX;
use crate::core::Published;
use crate::row::{Column, Row, hash};
use crate::sorted::Sorted;
use crate::table::part_of;

/// An empty overlay does not keep room for more changes than this.
const ROOM_MAX: usize = 8192;

/// A changed row.
pub(crate) struct Change {
    pub column: Column,
    pub hash: u64,
    pub row: Row,
    /// The savepoint since which it is known how to take the change back.
    noted: u64,
}

/// A change that can be taken back: which, and what was there before in this transaction.
struct Undo {
    index: u32,
    before: Before,
    /// The previous value of [`Change::noted`].
    noted: u64,
}

enum Before {
    /// No change of that row.
    Nothing,
    /// Another row.
    Row(Row),
    /// The same row, with another number there.
    Number(usize, [u8; 8]),
}

/// Changed rows.
#[derive(Default)]
pub(crate) struct Overlay {
    changes: Vec<Change>,
    by_key: HashTable<u32>,
    undo: Vec<Undo>,
    replaced: Vec<Row>,
    /// By column: the indexes that ordered reads have built.
    sorted: [OnceCell<Sorted>; Column::ALL.len()],
    /// The savepoint for which changes are noted; 0 if there is none.
    savepoint: u64,
    savepoints: u64,
}

impl Overlay {
    /// The row under a key, if this transaction changed it.
    pub fn get(&self, column: Column, hash: u64, key: &[u8]) -> Option<&Row> {
        let Self { changes, by_key, .. } = self;
        let index = by_key.find(hash, |&index| is(&changes[index as usize], column, key))?;
        Some(&changes[*index as usize].row)
    }

    /// Changes a row.
    pub fn put(&mut self, column: Column, hash: u64, row: Row) {
        if let Some(sorted) = self.sorted[column as usize].get_mut() {
            sorted.put(&row);
        }
        let Self { changes, by_key, undo, savepoint, .. } = self;
        let noted = *savepoint;
        let same = |&index: &u32| is(&changes[index as usize], column, row.key());
        let undone = match by_key.entry(hash, same, |&index| changes[index as usize].hash) {
            Place::Occupied(place) => {
                let index = *place.get();
                let change = &mut changes[index as usize];
                let before = std::mem::replace(&mut change.row, row);
                // Once is enough: a page that changes a thousand times has one state to go back to.
                let previous = std::mem::replace(&mut change.noted, noted);
                if previous == noted {
                    return;
                }
                Undo { index, before: Before::Row(before), noted: previous }
            }
            Place::Vacant(place) => {
                let index = changes.len() as u32;
                place.insert(index);
                changes.push(Change { column, hash, row, noted });
                Undo { index, before: Before::Nothing, noted: 0 }
            }
        };
        if noted != 0 {
            undo.push(undone);
        }
    }

    /// Changes a number within the value of a row that is there. The transaction copies the row once, not
    /// for each change: only the number is noted.
    pub fn renumber(&mut self, column: Column, mut row: Row, at: usize, new: [u8; 8]) {
        self.sorted[column as usize].take();
        let Self { changes, by_key, .. } = self;
        let hash = hash(row.key());
        let is_row = |&index: &u32| is(&changes[index as usize], column, row.key());
        let Some(&index) = by_key.find(hash, is_row) else {
            row.renumber(at, new);
            return self.put(column, hash, row);
        };
        drop(row);
        let change = &mut changes[index as usize];
        let before = Before::Number(at, change.row.renumber(at, new));
        if ![0, change.noted].contains(&self.savepoint) {
            self.undo.push(Undo { index, before, noted: change.noted });
        }
    }

    /// All changes.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// The changed rows of a column, in order.
    pub fn sorted(&self, column: Column) -> &Sorted {
        let changes = self.changes.iter().filter(|change| change.column == column);
        self.sorted[column as usize].get_or_init(|| Sorted::new(column, changes.map(|it| &it.row)))
    }

    /// Begins to note changes for a new savepoint. Returns how far the log of changes is, and the
    /// savepoint before.
    pub fn begin_savepoint(&mut self) -> (usize, u64) {
        self.savepoints += 1;
        (self.undo.len(), std::mem::replace(&mut self.savepoint, self.savepoints))
    }

    /// Whether there is anything to take back to a mark.
    pub fn has_changed_since(&self, mark: usize) -> bool {
        self.undo.len() > mark
    }

    /// Hands the changes since a mark to the enclosing savepoint. That needs only the first version of each row, so
    /// the undo log does not grow with the number of commands in a script.
    pub fn merge_savepoint(&mut self, mark: usize, outer: u64) {
        if outer != 0 {
            let is_redundant = |undo: &mut Undo| {
                if !matches!(undo.before, Before::Number(..)) {
                    self.changes[undo.index as usize].noted = outer;
                }
                undo.noted == outer
            };
            self.undo.extract_if(mark.., is_redundant).for_each(drop);
        }
        self.end_savepoint(outer);
    }

    /// Goes on for the savepoint before.
    fn end_savepoint(&mut self, before: u64) {
        self.savepoint = before;
        if before == 0 {
            self.undo.clear();
        }
    }

    /// Takes back every change after a mark.
    pub fn undo_to(&mut self, mark: usize) {
        for Undo { index, before, noted } in self.undo.drain(mark..).rev() {
            let change = &mut self.changes[index as usize];
            let sorted = &mut self.sorted[change.column as usize];
            match (&before, sorted.get_mut()) {
                (Before::Row(row), Some(sorted)) => sorted.put(row),
                (Before::Nothing, Some(sorted)) => sorted.remove(&change.row),
                _ => *sorted = OnceCell::new(),
            }
            match before {
                Before::Row(row) => (change.row, change.noted) = (row, noted),
                Before::Number(at, number) => {
                    change.row.renumber(at, number);
                }
                Before::Nothing => {
                    let hash = change.hash;
                    let place = self.by_key.find_entry(hash, |&other| other == index);
                    place.expect("every change is indexed").remove();
                    let last = self.changes.pop();
                    assert!(self.changes.len() == index as usize && last.is_some(), "undo order");
                }
            }
        }
    }

    /// Moves all changes into dirty rows; the rows they replace stay here until the next clear,
    /// so that no lock is held while they are freed.
    pub fn publish(&mut self, published: &mut Published) {
        let mut changes = self.changes.drain(..);
        while let Some(Change { column, hash, row, .. }) = changes.next() {
            if let Some(later) = changes.as_slice().get(PREFETCHED_MAX) {
                let part = part_of(later.row.key());
                published.active.table(later.column).prefetch(later.hash, part);
            }
            if column == Column::Meta && row.is_present() {
                published.filter.add(hash);
            }
            self.replaced.extend(published.active.put(column, hash, row));
        }
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        if self.changes.capacity() > ROOM_MAX {
            *self = Self::default();
            return;
        }
        self.changes.clear();
        self.replaced.clear();
        self.sorted = Default::default();
        self.by_key.clear();
        self.end_savepoint(0);
    }
}

fn is(change: &Change, column: Column, key: &[u8]) -> bool {
    change.column == column && change.row.key() == key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(overlay: &mut Overlay, key: &str, value: &str) {
        let row = Row::of(key.as_bytes(), value.as_bytes());
        overlay.put(Column::Meta, hash(key.as_bytes()), row);
    }

    fn value(overlay: &Overlay, key: &str) -> Option<String> {
        let row = overlay.get(Column::Meta, hash(key.as_bytes()), key.as_bytes())?;
        Some(String::from_utf8_lossy(row.value()).into())
    }

    #[test]
    fn changes_are_taken_back_to_the_mark() {
        let mut overlay = Overlay::default();
        put(&mut overlay, "a", "1");
        let (mark, _) = overlay.begin_savepoint();
        put(&mut overlay, "a", "2");
        put(&mut overlay, "b", "3");
        let (inner, outer) = overlay.begin_savepoint();
        put(&mut overlay, "b", "4");
        put(&mut overlay, "c", "5");
        put(&mut overlay, "c", "6");
        assert_eq!(overlay.undo.len(), inner + 2, "each is noted once");
        overlay.undo_to(inner);
        overlay.end_savepoint(outer);
        assert_eq!(value(&overlay, "b").as_deref(), Some("3"));
        assert_eq!(value(&overlay, "c"), None);
        overlay.undo_to(mark);
        assert_eq!(value(&overlay, "a").as_deref(), Some("1"));
        assert_eq!((value(&overlay, "b"), overlay.changes.len()), (None, 1));
        put(&mut overlay, "b", "6");
        assert_eq!(value(&overlay, "b").as_deref(), Some("6"));
    }

    #[test]
    fn released_savepoints_leave_one_version_of_a_row() {
        let mut overlay = Overlay::default();
        put(&mut overlay, "a", "first");
        let (start, _) = overlay.begin_savepoint();
        for round in 0..100 {
            let (mark, outer) = overlay.begin_savepoint();
            ["a", "b"].iter().for_each(|key| put(&mut overlay, key, &round.to_string()));
            if round % 3 == 0 {
                overlay.undo_to(mark);
            }
            overlay.merge_savepoint(mark, outer);
        }
        assert_eq!((overlay.undo.len(), value(&overlay, "a").as_deref()), (2, Some("98")));
        overlay.undo_to(start);
        assert_eq!((value(&overlay, "a").as_deref(), value(&overlay, "b")), (Some("first"), None));
    }

    #[test]
    fn numbers_are_taken_back_among_other_changes() {
        let mut overlay = Overlay::default();
        let renumber = |overlay: &mut Overlay, number: &str| {
            let row = Row::of(b"a", b"of 00000000");
            let found = overlay.get(Column::Meta, hash(b"a"), b"a").cloned();
            let number = number.as_bytes().try_into().expect("8 digits");
            overlay.renumber(Column::Meta, found.unwrap_or(row), 3, number);
        };
        renumber(&mut overlay, "00000001");
        let (mark, before) = overlay.begin_savepoint();
        renumber(&mut overlay, "00000002");
        put(&mut overlay, "a", "or 00000003");
        renumber(&mut overlay, "00000004");
        assert_eq!(overlay.undo.len(), mark + 2, "what is noted already is not noted again");
        assert_eq!(value(&overlay, "a").as_deref(), Some("or 00000004"));
        overlay.undo_to(mark);
        overlay.end_savepoint(before);
        assert_eq!(value(&overlay, "a").as_deref(), Some("of 00000001"));
    }
}
