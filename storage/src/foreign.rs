//! How the rows go that a [split](crate::share) has made foreign: nearly all of them with their files, which are not written again.
//!
//! 1. The large values of foreign keys are [buried](crate::dead): their rows may lie under any slot.
//! 2. A row notes for which slots that is done, and is flushed.
//! 3. When older readers have ended, the files that have only foreign keys are dropped. One deletion covers the rest.
//!
//! Invariants
//! * Nothing goes before the root row that gives it up is written, and no file before that is on disk.
//! * No key is looked at after step 2. With a file its deletions go, so a crash in step 3 may bring an old key back; and its
//!   value may belong to one of our own keys by now, through `RENAME`.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::collect::COLUMNS;
use crate::core::Core;
use crate::error::{Result, damaged};
use crate::header::Entry;
use crate::layout::{UNBURIED_KEY, space_in};
use crate::polite::Polite;
use crate::rocks::Rocks;
use crate::row::Column;
use crate::slot::SLOTS;
use crate::snapshot::Snapshot;

/// Then other stores get their turn.
const TURN: Duration = Duration::from_millis(200);

/// The slots before and after these.
pub(crate) fn beside(own: &Range<u16>) -> [Range<u16>; 2] {
    [0..own.start, own.end..SLOTS]
}

impl Core {
    /// Whether a key of other slots than these is not deleted yet. Of a store without slots, whether anything is left.
    pub fn has_rows_beside(&self, own: &Range<u16>) -> Result<bool> {
        let rocks = self.rocks.readable()?;
        let [before, after] = beside(own).map(|slots| rocks.has_rows(Column::Meta, &slots));
        Ok(before? || after? || (own.is_empty() && rocks.user_file_bytes() > 0))
    }

    /// Deletes the keys of all other slots, unless it `is_stopping`. A drain has written that it is settled with these.
    pub fn delete_beside(&self, own: &Range<u16>, is_stopping: impl Fn() -> bool) -> Result<()> {
        self.bury_beside(own, &is_stopping)?;
        self.await_readers(&is_stopping);
        if is_stopping() {
            return Ok(());
        }
        let columns = if own.is_empty() { &COLUMNS[..] } else { &[Column::Meta] };
        for slots in beside(own).iter().filter(|slots| !slots.is_empty()) {
            let clear = |column: &Column| self.rocks.writable()?.clear(*column, slots);
            self.with_room(|| columns.iter().try_for_each(clear))?;
        }
        Ok(())
    }

    /// Steps 1 and 2.
    fn bury_beside(&self, own: &Range<u16>, is_stopping: impl Fn() -> bool) -> Result<()> {
        let rocks = self.rocks.readable()?;
        if !own.is_empty() && has_large_values(&rocks)? {
            let unburied = unburied(&rocks)?;
            self.bury_slots(unburied.start..own.start, &is_stopping)?;
            self.bury_slots(own.end..unburied.end, &is_stopping)?;
        }
        if is_stopping() {
            return Ok(());
        }
        self.with_room(|| set_unburied(&*self.rocks.writable()?, own))?;
        self.flush()
    }

    fn bury_slots(&self, slots: Range<u16>, is_stopping: impl Fn() -> bool) -> Result<()> {
        let mut next = Some(slots.start.to_be_bytes().to_vec());
        while let Some(from) = next
            && let Some(_turn) = self.turns.take(&is_stopping)
        {
            next = self.bury_some(&from, &slots.end.to_be_bytes())?;
        }
        Ok(())
    }

    /// Buries the values of the first keys between two. Returns the next key.
    fn bury_some(&self, from: &[u8], until: &[u8]) -> Result<Option<Vec<u8>>> {
        let (snapshot, begun) = (Snapshot::new(self)?, Instant::now());
        let mut rows = snapshot.rows(Column::Meta, from, Some(until));
        let mut polite = Polite::default();
        while let Some((key, value)) = rows.item() {
            let home = Entry::decode(value)?.body.home();
            if let Some(home) = home.filter(|_| !snapshot.published.root.is_dead(space_in(key))) {
                self.with_room(|| self.bury(&home))?;
            }
            let has_yielded = polite.pass(value);
            rows.next();
            if has_yielded && begun.elapsed() > TURN {
                break;
            }
        }
        rows.status()?;
        Ok(rows.key().map(<[u8]>::to_vec))
    }
}

fn has_large_values(rocks: &Rocks) -> Result<bool> {
    Ok(rocks.has_rows(Column::Chunks, &(0..SLOTS))?
        || rocks.has_rows(Column::Pages, &(0..SLOTS))?)
}

/// The slots whose keys still have their large values.
fn unburied(rocks: &Rocks) -> Result<Range<u16>> {
    match rocks.get(Column::System, UNBURIED_KEY)?.as_deref() {
        None => Ok(0..SLOTS),
        Some(&[a, b, c, d]) => Ok(u16::from_be_bytes([a, b])..u16::from_be_bytes([c, d])),
        Some(_) => Err(damaged("row of the unburied slots", "its length")),
    }
}

fn set_unburied(rocks: &Rocks, slots: &Range<u16>) -> Result<()> {
    let value = [slots.start, slots.end].map(u16::to_be_bytes);
    rocks.put(Column::System, UNBURIED_KEY, value.as_flattened())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    use bytes::Bytes;
    use rand::RngExt;

    use super::*;
    use crate::collect::collect_foreign;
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
        collect_foreign(&store.core, || false).expect("collects");
        assert_eq!(store.core.has_rows_beside(&OWN), Ok(false));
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
            collect_foreign(&store.core, || true).expect("stops");
            collect_foreign(&store.core, || store.values_to_free() > 0).expect("stops");
            assert!(store.has_foreign_rows());
            collect_foreign(&store.core, || false).expect("collects");
            assert_eq!((store.take_values_freed(), store.values_to_free()), (1, 0));
        }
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
        collect_foreign(&store.core, || false).expect("collects");
        let new = tables(dir.path()).into_iter().filter(|(file, _)| !before.contains_key(file));
        let written: u64 = new.map(|(_, bytes)| bytes).sum();
        let per_cent = [store.stats().live_file_bytes, written].map(|it| 100 * it / bytes);
        assert!(matches!(per_cent, [45..=55, 0]), "{per_cent:?} per cent are left, and new");
    }
}
