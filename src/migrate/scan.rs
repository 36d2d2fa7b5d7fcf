//! Copies all keys of a dataset over several connections, one database of one shard at a time.
//!
//! It works in rounds: one page of keys is divided among the connections. Once all of them are written, a later run
//! can resume at the next page.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::dataset::{Dataset, INTERRUPTED, Position, Reader};
use super::{Import, Report, Selection, Tally, invalid};
use talus_commands::rdb::Record;

/// The number of keys per connection and round.
const SHARE: usize = 512;

/// Where a scan resumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    #[serde(default)]
    shard: usize,
    db: u32,
    #[serde(flatten)]
    position: Position,
    /// What was left out before it: a run that fails reports nothing, so the one that ends must.
    left_out: Tally,
}

/// Copies from the beginning or from a saved place, with one source connection per import. After each round,
/// `passed` receives the next place and the number of keys so far.
pub fn copy(
    source: &mut Dataset,
    imports: &mut [Import<'_>],
    selection: &Selection,
    from: Option<Place>,
    mut passed: impl FnMut(&Place, u64) -> io::Result<()>,
) -> io::Result<Report> {
    let from = from.unwrap_or_default();
    let mut report = Report { left_out: from.left_out, ..Report::default() };
    let first = (from.shard, from.db);
    for (shard, db) in selected(source, selection)?.into_iter().filter(|it| *it >= first) {
        let mut next =
            Some(if (shard, db) == first { from.position.clone() } else { Position::default() });
        // Kept apart, so that a restarted listing counts nothing twice.
        let mut current = Report::default();
        while let Some(position) = next {
            let mut place = Place { shard, db, position, left_out: report.left_out.clone() };
            place.left_out.add(current.left_out.clone());
            passed(&place, report.keys + current.keys)?;
            let mut listing = source.list((shard, db), &place.position, SHARE * imports.len())?;
            if listing.has_restarted {
                current = Report::default();
            }
            listing.gap.into_iter().try_for_each(|gap| imports[0].leave_out(gap))?;
            for (key, why) in listing.left_out {
                imports[0].put(Record::LeftOut(key, why))?;
            }
            current.add(imports[0].flush()?);
            listing.keys.retain(|key| selection.has_name(key));
            let share = listing.keys.len().div_ceil(imports.len()).max(1);
            let mut shares = Vec::from_iter(listing.keys.chunks(share));
            source.read(shard, shares.len(), |readers| {
                copy_shares(readers, imports, db, &mut shares, &mut current)
            })?;
            next = listing.next;
        }
        report.add(current);
        source.release(shard);
    }
    if selection.has_functions() {
        let (libraries, missing) = source.libraries()?;
        missing.into_iter().try_for_each(|what| imports[0].leave_out(what))?;
        libraries.into_iter().try_for_each(|code| imports[0].put(Record::Library(code)))?;
        report.add(imports[0].flush()?);
    }
    source.confirm().map(|()| report)
}

fn selected(source: &mut Dataset, selection: &Selection) -> io::Result<Vec<(usize, u32)>> {
    let mut databases = source.databases()?;
    databases.retain(|(_, db)| selection.has_database(*db));
    let absent =
        selection.databases.iter().find(|named| databases.iter().all(|(_, db)| db != *named));
    match absent.filter(|_| source.lists_all_databases()) {
        Some(db) => Err(invalid(format!("the source has no database {db}; check --db"))),
        None => Ok(databases),
    }
}

/// Copies the shares concurrently. Those that fail remain in `shares`.
fn copy_shares(
    readers: &mut [Reader],
    imports: &mut [Import<'_>],
    db: u32,
    shares: &mut Vec<&[Bytes]>,
    report: &mut Report,
) -> io::Result<()> {
    let mut errors = Vec::new();
    std::thread::scope(|scope| {
        let work = readers.iter_mut().zip(imports).zip(std::mem::take(shares));
        let threads = work.map(|((reader, import), keys)| {
            (keys, scope.spawn(move || copy_keys(reader, import, db, keys)))
        });
        for (keys, thread) in Vec::from_iter(threads) {
            match thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
                Ok(done) => report.add(done),
                Err(error) => {
                    shares.push(keys);
                    errors.push(error);
                }
            }
        }
    });
    // A permanent error must not be hidden by one that is retried.
    errors.into_iter().min_by_key(|error| error.kind() == INTERRUPTED).map_or(Ok(()), Err)
}

fn copy_keys(
    reader: &mut Reader,
    import: &mut Import<'_>,
    db: u32,
    keys: &[Bytes],
) -> io::Result<Report> {
    match reader.values.read(db, keys, &mut |record| import.put(record)) {
        Err(error) if error.kind() == INTERRUPTED => import.abandon().and(Err(error)),
        read => read.and_then(|()| import.flush()),
    }
}
