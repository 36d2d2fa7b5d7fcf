//! How the rows go that a [split](crate::share) has made foreign: nearly all of them with their files, which are not written again.
//!
//! 1. The large values of foreign keys are [buried](crate::dead): their rows may lie under any slot.
//! 2. A row notes for which slots that is done, and is flushed.
//! 3. When older readers have ended, the files that have only foreign keys are dropped. One deletion covers the rest.
//! 4. Where much of them is left in files, those are compacted, unless the store splits again. Another row notes the end: without it a restart begins again.
//!
//! Invariants
//! * Nothing goes before the root row that gives it up is written, and no file before that is on disk.
//! * No key is looked at after step 2. With a file its deletions go, so a crash in step 3 may bring an old key back; and its
//!   value may belong to one of our own keys by now, through `RENAME`.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::collect::{COLUMNS, compact, expose_garbage, wait_while};
use crate::core::Core;
use crate::error::{Result, damaged};
use crate::header::Entry;
use crate::layout::{UNBURIED_KEY, UNCOLLECTED_KEY, space_in};
use crate::rocks::{FIRST_BYTES, Rocks};
use crate::row::Column;
use crate::slot::SLOTS;
use crate::snapshot::Snapshot;

/// Then other stores get their turn.
const TURN: Duration = Duration::from_millis(200);
/// About so much is compacted at once. Only the own rows at the edges of a part are written again.
const PART_BYTES: u64 = 1 << 30;
/// Foreign rows are left to ordinary compactions if a column has so many times as much of its own, with which they share files.
const OWN_PER_FOREIGN: u64 = 8;
/// On the way to many shards a store splits again so soon after it is settled.
const NEXT_SPLIT_WITHIN: Duration = Duration::from_secs(2);
/// A smaller store is compacted sooner than that.
const WAITING_BYTES_MIN: u64 = 16 << 20;

/// The slots before and after these.
fn beside(own: &Range<u16>) -> [Range<u16>; 2] {
    [0..own.start, own.end..SLOTS]
}

impl Core {
    /// Gets rid of the foreign rows if the store is settled, unless it `is_stopping`, which then stays so.
    pub fn collect_foreign(&self, is_stopping: impl Fn() -> bool) -> Result<()> {
        // It may split and be settled again meanwhile.
        while let Some(own) = self.slots_to_collect_beside().filter(|_| !is_stopping()) {
            self.collect_beside(own, &is_stopping)?;
        }
        Ok(())
    }

    fn collect_beside(&self, own: Range<u16>, is_stopping: impl Fn() -> bool) -> Result<()> {
        self.drain()?;
        let steps = [Self::bury_beside, Self::delete_beside, Self::compact_beside];
        let has_data = self.has_rows(Column::Meta)? || self.rocks.user_file_bytes() > 0;
        for step in steps.iter().take_while(|_| has_data && !is_stopping()) {
            step(self, &own, &is_stopping)?;
        }
        if !is_stopping() && !self.has_split_since(&own) {
            self.note_slots(UNCOLLECTED_KEY, &own)?;
            *self.only_slots.lock() = own;
        }
        Ok(())
    }

    /// Steps 1 and 2.
    fn bury_beside(&self, own: &Range<u16>, is_stopping: impl Fn() -> bool) -> Result<()> {
        if !own.is_empty() && (self.has_rows(Column::Chunks)? || self.has_rows(Column::Pages)?) {
            let unburied = noted_slots(&*self.rocks.readable()?, UNBURIED_KEY)?;
            self.bury_slots(unburied.start..own.start, &is_stopping)?;
            self.bury_slots(own.end..unburied.end, &is_stopping)?;
        }
        if is_stopping() {
            return Ok(());
        }
        self.note_slots(UNBURIED_KEY, own)?;
        self.flush()
    }

    fn bury_slots(&self, slots: Range<u16>, is_stopping: impl Fn() -> bool) -> Result<()> {
        let mut next = Some(slots.start.to_be_bytes().to_vec());
        while let Some(from) = next
            && let Some(_turn) = self.pace.scans.take(&is_stopping)
        {
            next = self.bury_some(&from, &slots.end.to_be_bytes())?;
        }
        Ok(())
    }

    /// Buries the values of the first keys between two. Returns the next key.
    fn bury_some(&self, from: &[u8], until: &[u8]) -> Result<Option<Vec<u8>>> {
        let (snapshot, begun) = (Snapshot::new(self)?, Instant::now());
        let bury = |key: &[u8], value: &[u8]| match Entry::decode(value)?.body.home() {
            Some(home) if !snapshot.published.root.is_dead(space_in(key)) => {
                self.with_room(|| self.bury(&home))
            }
            _ => Ok(()),
        };
        let rows = snapshot.rows(Column::Meta, from, Some(until));
        self.pace.scan(rows, |_| begun.elapsed() > TURN, bury)
    }

    /// Step 3. A store without slots needs no large value either.
    fn delete_beside(&self, own: &Range<u16>, is_stopping: impl Fn() -> bool) -> Result<()> {
        self.await_readers(&is_stopping);
        let columns = if own.is_empty() { &COLUMNS[..] } else { &[Column::Meta] };
        for slots in beside(own).iter().filter(|slots| !slots.is_empty() && !is_stopping()) {
            let clear = |column: &Column| self.rocks.writable()?.clear(*column, slots);
            self.with_room(|| columns.iter().try_for_each(clear))?;
        }
        Ok(())
    }

    fn has_split_since(&self, own: &Range<u16>) -> bool {
        self.read().root.slots() != *own
    }

    /// Step 4. It is left to the next split, if one follows soon.
    fn compact_beside(&self, own: &Range<u16>, is_stopping: impl Fn() -> bool) -> Result<()> {
        let is_stopping = || is_stopping() || self.has_split_since(own);
        let (begun, is_large) = (Instant::now(), self.rocks.user_file_bytes() >= WAITING_BYTES_MIN);
        wait_while(|| is_large && begun.elapsed() < NEXT_SPLIT_WITHIN && !is_stopping());
        if is_stopping() {
            return Ok(());
        }
        expose_garbage(self, is_stopping)?;
        // A compaction would write again all that they see, and no other would follow.
        self.await_readers(is_stopping);
        let rocks = self.rocks.readable()?;
        let columns =
            Vec::from_iter(COLUMNS.into_iter().filter(|it| has_much_beside(&rocks, *it, own)));
        if columns.is_empty() {
            return Ok(());
        }
        self.deleted.clear(&columns);
        let sides = [0..own.start.div_ceil(256) as u8, (own.end / 256) as u8..FIRST_BYTES.end];
        let parts = sides.into_iter().flat_map(|side| rocks.parts(side, PART_BYTES));
        compact(self, &columns, parts, is_stopping)
    }

    fn has_rows(&self, column: Column) -> Result<bool> {
        let rocks = self.rocks.readable()?;
        let rows = rocks.rows(column, &[], None);
        Ok(rows.status().map(|()| rows.valid())?)
    }

    fn note_slots(&self, key: &[u8], slots: &Range<u16>) -> Result<()> {
        let value = [slots.start, slots.end].map(u16::to_be_bytes);
        self.with_room(|| self.rocks.writable()?.put(Column::System, key, value.as_flattened()))
    }
}

/// The slots that a system row names; all if there is none.
pub(crate) fn noted_slots(rocks: &Rocks, key: &[u8]) -> Result<Range<u16>> {
    match rocks.get(Column::System, key)?.as_deref() {
        None => Ok(0..SLOTS),
        Some(&[a, b, c, d]) => Ok(u16::from_be_bytes([a, b])..u16::from_be_bytes([c, d])),
        Some(_) => Err(damaged("row of slots", "its length")),
    }
}

fn has_much_beside(rocks: &Rocks, column: Column, own: &Range<u16>) -> bool {
    let [before, after] = beside(own).map(|slots| rocks.file_bytes_in(column, &slots));
    let has_files = rocks.estimate(column, "rocksdb.live-sst-files-size") > 0;
    has_files && before + after >= rocks.file_bytes_in(column, own) / OWN_PER_FOREIGN
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    use bytes::Bytes;
    use rand::RngExt;

    use super::*;
    use crate::{Options, Shared, Store, Txn, slot_of};

    /// It has `b`, and not `a`.
    const OWN: Range<u16> = 0..SLOTS / 2;
    static LARGE: [u8; 100_000] = [7; _];

    fn open(dir: &Path) -> Arc<Store> {
        let options = Options { background: false, ..Options::default() };
        Store::open(dir, &options, &Shared::new(64 << 20)).expect("opens")
    }

    fn write<T>(store: &Store, change: impl FnOnce(&mut Txn<'_>) -> Result<T>) {
        let mut txn = store.begin();
        change(&mut txn).expect("changes");
        store.commit(txn, Bytes::new()).and_then(|_| store.drain()).expect("commits");
    }

    fn keep(store: &Store, own: Range<u16>) {
        write(store, |txn| {
            txn.narrow(own);
            txn.settle(&[])
        });
    }

    fn tables(dir: &Path) -> BTreeMap<PathBuf, u64> {
        let files = std::fs::read_dir(dir).expect("lists").flatten();
        let tables = files.filter(|it| it.path().extension().is_some_and(|it| it == "sst"));
        tables.filter_map(|it| Some((it.path(), it.metadata().ok()?.len()))).collect()
    }

    #[test]
    fn a_key_that_a_crash_brings_back_takes_no_value_with_it() {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(dir.path());
        write(&store, |txn| txn.set_string(b"a", &LARGE, None));
        let rocks = store.core.rocks.writable().expect("opens");
        let owned = |(key, value): (&[u8], &[u8])| (key.to_vec(), value.to_vec());
        let (key, value) = rocks.rows(Column::Meta, b"", None).item().map(owned).expect("is there");
        write(&store, |txn| txn.rename(b"a", b"b"));
        keep(&store, OWN);
        store.core.bury_beside(&OWN, || false).expect("buries");
        drop((rocks, store));

        let store = open(dir.path());
        store
            .core
            .rocks
            .writable()
            .and_then(|it| it.put(Column::Meta, &key, &value))
            .expect("writes");
        store.core.collect_foreign(|| false).expect("collects");
        assert!(
            store.snapshot().and_then(|it| it.row(Column::Meta, &key)).expect("reads").is_none()
        );
        assert!(store.view(0, 0).string(b"b") == Ok(Some(Bytes::from_static(&LARGE))));
    }

    #[test]
    fn each_split_buries_its_values_once_however_often_it_is_stopped() {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(dir.path());
        write(&store, |txn| {
            txn.set_string(b"a", &LARGE, None).and(txn.set_string(b"b", &LARGE, None))
        });
        for own in [OWN, slot_of(b"b") + 1..OWN.end] {
            keep(&store, own);
            store.core.collect_foreign(|| true).expect("stops");
            store.core.collect_foreign(|| store.values_to_free() > 0).expect("stops");
            assert!(store.has_foreign_rows());
            store.core.collect_foreign(|| false).expect("collects");
            assert_eq!((store.take_values_freed(), store.values_to_free()), (1, 0));
        }
    }

    #[test]
    fn a_restart_goes_on_until_the_end_is_noted() {
        let dir = tempfile::tempdir().expect("creates");
        let restart = |store: Arc<Store>| {
            store.close().expect("closes");
            drop(store);
            open(dir.path())
        };
        let store = open(dir.path());
        write(&store, |txn| txn.set_string(b"a", &LARGE, None));
        keep(&store, OWN);
        store
            .core
            .collect_foreign(|| store.core.has_rows(Column::Chunks) == Ok(false))
            .expect("stops");
        let store = restart(store);
        assert!(store.has_foreign_rows() && store.core.rocks.user_file_bytes() > 0);
        store.core.collect_foreign(|| false).expect("collects");
        assert_eq!(store.core.rocks.user_file_bytes(), 0);
        assert!(!restart(store).has_foreign_rows());
    }

    #[test]
    fn a_store_that_splits_again_is_compacted_only_after_that() {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(dir.path());
        write(&store, |txn| txn.set_string(b"a", &LARGE, None));
        keep(&store, OWN);
        let split_midway = || {
            if store.is_settled() && store.core.has_rows(Column::Chunks) == Ok(false) {
                let mut txn = store.begin();
                txn.narrow(0..1);
                store.commit(txn, Bytes::new()).expect("commits");
            }
            false
        };
        store.core.collect_foreign(split_midway).expect("gives up");
        assert!(store.core.rocks.user_file_bytes() > 0);
        write(&store, |txn| txn.settle(&[]));
        store.core.collect_foreign(|| false).expect("collects");
        assert_eq!(store.core.rocks.user_file_bytes(), 0);
    }

    #[test]
    fn files_go_whole_and_none_is_written_again_for_a_few_rows() {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(dir.path());
        // A file for each eighth of the slots.
        for first in (0..64).step_by(8) {
            let is_in = |key: &[u8; 4]| (first..first + 8).contains(&slot_of(key).to_be_bytes()[0]);
            for key in (0..4000).map(u32::to_be_bytes).filter(is_in) {
                write(&store, |txn| txn.set_string(&key, &rand::rng().random::<[u8; 500]>(), None));
            }
            store.flush().expect("flushes");
            let rocks = store.core.rocks.writable().expect("opens");
            assert!(rocks.compact(Column::Meta, &(first..first + 8)));
        }
        let (before, bytes) = (tables(dir.path()), store.stats().live_file_bytes);
        keep(&store, 0..OWN.end - 100);
        store.core.collect_foreign(|| false).expect("collects");
        let new = tables(dir.path()).into_iter().filter(|(file, _)| !before.contains_key(file));
        let written: u64 = new.map(|(_, bytes)| bytes).sum();
        let per_cent = [store.stats().live_file_bytes, written].map(|it| 100 * it / bytes);
        assert!(matches!(per_cent, [45..=55, 0]), "{per_cent:?} per cent are left, and new");
    }
}
