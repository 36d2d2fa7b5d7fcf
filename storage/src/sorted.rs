//! An ordered index of rows that are kept in a hash table.
//!
//! The first ordered read builds the index, and later writes keep it current. Tables that are never scanned have none.

use std::collections::{BTreeMap, BTreeSet};

use crate::layout::space_in;
use crate::row::{Column, Row};

/// Rows of one column, including deletions, by [group](group_of) and key.
pub(crate) struct Sorted {
    column: Column,
    groups: BTreeMap<u32, BTreeSet<Row>>,
}

/// Rows of `meta` are grouped by space, so that a scan does not pass the keys of other databases.
pub(crate) fn group_of(column: Column, row_key: &[u8]) -> u32 {
    if column == Column::Meta { space_in(row_key) } else { 0 }
}

impl Sorted {
    pub fn new<'r>(column: Column, rows: impl Iterator<Item = &'r Row>) -> Self {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for row in rows {
            groups.entry(group_of(column, row.key())).or_default().push(row.clone());
        }
        let groups = groups.into_iter().map(|(group, rows)| (group, BTreeSet::from_iter(rows)));
        Self { column, groups: groups.collect() }
    }

    pub fn group(&self, group: u32) -> Option<&BTreeSet<Row>> {
        self.groups.get(&group)
    }

    pub fn put(&mut self, row: &Row) {
        self.group_mut(row).replace(row.clone());
    }

    pub fn remove(&mut self, row: &Row) {
        self.group_mut(row).remove(row);
    }

    fn group_mut(&mut self, row: &Row) -> &mut BTreeSet<Row> {
        self.groups.entry(group_of(self.column, row.key())).or_default()
    }
}
