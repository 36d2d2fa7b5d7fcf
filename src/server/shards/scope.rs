//! Keyspace-wide reads that cover only some slots. A Redis Cluster client sends them to every master.
//!
//! A scan keeps the scope that it started with, even if leadership moves, because any node can read any shard. A
//! storage cursor has no spare bits for the scope, so the client receives a *handle*, which refers to both.
//!
//! Invariants
//! * A handle is also a valid storage cursor that restarts its slot. A scan whose handle is unknown, for example after
//!   a restart, continues over all remaining slots: it can return duplicates, but it misses no key.
//! * Handles are even and lie inside a slot. The store returns only odd cursors and the starts of slots.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use resp::Reply;
use storage::{SLOTS, cursor_of_slot, slot_of_cursor};

use super::{Shards, Way};
use crate::read::plan::item_of;
use crate::session::Query;
use talus_commands::{Command, Reach};

/// The number of unused handles that a node keeps, and also that of used ones.
const HANDLES_MAX: usize = 8192;

/// Ascending slot ranges, each of which consists of whole shards.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Scope(pub Arc<[RangeInclusive<u16>]>);

impl Scope {
    /// Whether a scope restricts a command.
    pub fn restricts(command: &Command) -> bool {
        matches!(command.name, "scan" | "keys" | "dbsize" | "randomkey" | "slotsinfo")
    }

    pub fn contains(&self, slot: u16) -> bool {
        self.0.iter().any(|range| range.contains(&slot))
    }

    /// The first storage cursor in the scope that is not before `cursor`.
    fn seek(&self, cursor: u64) -> Option<u64> {
        let range = self.0.iter().find(|range| *range.end() >= slot_of_cursor(cursor))?;
        Some(cursor.max(cursor_of_slot(*range.start())))
    }
}

/// The storage cursors and scopes of recent handles, by the handle's offset within its slot.
pub(super) struct Scans {
    last_offset: u64,
    unused: BTreeMap<u64, (u64, Scope)>,
    /// These are kept for retries, but separately, so that a fast scan cannot evict a slow one.
    used: BTreeMap<u64, (u64, Scope)>,
}

impl Default for Scans {
    /// Offsets start at random, so that the handles of other processes are unknown here.
    fn default() -> Self {
        let last_offset = rand::random_range(0..cursor_of_slot(1) / 4) * 2;
        Self { last_offset, unused: BTreeMap::new(), used: BTreeMap::new() }
    }
}

impl Scans {
    fn suspend(&mut self, cursor: u64, scope: Scope) -> u64 {
        self.last_offset += 2;
        if self.last_offset == cursor_of_slot(1) {
            *self = Self { last_offset: 2, ..Self::default() };
        }
        insert(&mut self.unused, self.last_offset, (cursor, scope));
        cursor_of_slot(slot_of_cursor(cursor)) + self.last_offset
    }

    fn resume(&mut self, handle: u64) -> Option<(u64, Scope)> {
        let slot = slot_of_cursor(handle);
        let offset = handle - cursor_of_slot(slot);
        if let Some(scan) = self.unused.remove(&offset) {
            insert(&mut self.used, offset, scan);
        }
        self.used.get(&offset).filter(|(cursor, _)| slot_of_cursor(*cursor) == slot).cloned()
    }
}

fn insert(handles: &mut BTreeMap<u64, (u64, Scope)>, offset: u64, scan: (u64, Scope)) {
    if handles.len() == HANDLES_MAX {
        handles.pop_first();
    }
    handles.insert(offset, scan);
}

impl Shards {
    /// Answers a query that a scope [restricts](Scope::restricts).
    pub(crate) async fn read_within(&self, scope: Scope, way: Way<'_>, query: &Query) -> Reply {
        if let Reach::All(merge) = query.command.reach() {
            return self.to_all(way, item_of(query), merge, Some(&scope)).await;
        }
        let scan = match parse_cursor(&query.request[1]) {
            Some(0) => Some((0, scope)),
            handle => handle.and_then(|handle| self.scans.lock().resume(handle)),
        };
        match scan {
            Some((cursor, scope)) => self.scan_within(scope, cursor, way, query).await,
            None => self.dispatch(way, &[item_of(query)]).await.swap_remove(0),
        }
    }

    async fn scan_within(&self, scope: Scope, cursor: u64, way: Way<'_>, query: &Query) -> Reply {
        let (start, mut item) = (scope.seek(cursor), item_of(query));
        // With an empty scope, a scan of the last slot validates the arguments.
        item.requests[0].args[1] = start.unwrap_or(cursor_of_slot(SLOTS - 1)).to_string().into();
        let mut reply = self.dispatch(way, &[item]).await.swap_remove(0);
        if let Reply::Array(page) = &mut reply
            && let [Reply::Bulk(text), Reply::Array(keys)] = &mut page[..]
        {
            let next = parse_cursor(text).filter(|it| *it != 0).and_then(|it| scope.seek(it));
            *text =
                next.map_or(0, |next| self.scans.lock().suspend(next, scope)).to_string().into();
            if start.is_none() {
                keys.clear();
            }
        }
        reply
    }
}

fn parse_cursor(text: &Bytes) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope() -> Scope {
        Scope([10..=19, 40..=49].into())
    }

    #[test]
    fn a_scan_skips_slots_outside_its_scope() {
        let found = [0, 19, 20, 50].map(|slot| scope().seek(cursor_of_slot(slot) + 7));
        let [first, inside, second] =
            [cursor_of_slot(10), cursor_of_slot(19) + 7, cursor_of_slot(40)];
        assert_eq!(found, [Some(first), Some(inside), Some(second), None]);
    }

    #[test]
    fn a_handle_survives_faster_scans_and_retries() {
        let (mut scans, cursor) = (Scans::default(), cursor_of_slot(SLOTS - 1) + 7);
        let slow = scans.suspend(cursor, scope());
        assert!(slow < 1 << 53 && slot_of_cursor(slow) == SLOTS - 1);
        for _ in 0..2 * HANDLES_MAX {
            let fast = scans.suspend(9, scope());
            assert_eq!(scans.resume(fast), Some((9, scope())));
        }
        for _ in 0..2 {
            assert_eq!(scans.resume(slow), Some((cursor, scope())));
        }
        for unknown in [cursor, cursor_of_slot(3), slow - cursor_of_slot(1), u64::MAX] {
            assert_eq!(scans.resume(unknown), None);
        }
        assert_eq!((scans.unused.len(), scans.used.len()), (0, HANDLES_MAX));
    }
}
