//! Copies all keys that SCAN finds, by several connections at once.
//!
//! It goes in rounds: the keys of one SCAN are shared out, and when all of them are written, the place after them is
//! one from which another run may go on.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use super::server::Server;
use super::values::Values;
use super::{Import, Report, Selection, Tally};
use talus_commands::rdb::Record;

/// So many keys are a worker's share of a round.
const SHARE: usize = 512;

/// Where a scan goes on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    db: u32,
    cursor: String,
    /// What was left out before it: a run that fails reports nothing, so the one that ends must.
    left_out: Tally,
}

impl Place {
    fn first_in(db: u32) -> Self {
        Self { db, cursor: "0".into(), left_out: Tally::default() }
    }
}

/// A connection to the source, and one to the target.
pub struct Worker<'w, S> {
    values: Values<S>,
    import: Import<'w>,
}

impl<'w, S: Server> Worker<'w, S> {
    /// Asks the source what it can be asked.
    pub fn new(source: S, import: Import<'w>) -> io::Result<Self> {
        Ok(Self { values: Values::to_copy(source)?, import })
    }

    fn copy(&mut self, db: u32, keys: &[Bytes]) -> io::Result<Report> {
        self.values.read(db, keys, &mut |record| self.import.put(record))?;
        self.import.flush()
    }

    fn copy_libraries(&mut self) -> io::Result<Report> {
        let mut left_out = Tally::default();
        let libraries = self.values.libraries()?.map_err(|why| left_out.note(why));
        for source in libraries.unwrap_or_default() {
            self.import.put(Record::Library(source))?;
        }
        Ok(Report { left_out, ..self.import.flush()? })
    }
}

/// Copies from the beginning, or from a place. `passed` hears after each round where the next begins.
pub fn copy<S: Server + Send>(
    workers: &mut [Worker<'_, S>],
    selection: &Selection,
    from: Option<Place>,
    mut passed: impl FnMut(&Place, &Report) -> io::Result<()>,
) -> io::Result<Report> {
    let left_out = from.as_ref().map(|place| place.left_out.clone()).unwrap_or_default();
    let mut report = Report { left_out, ..Report::default() };
    let mut databases = workers[0].values.server.databases()?;
    databases.retain(|db| selection.has_database(*db));
    let mut next = from.or_else(|| databases.first().copied().map(Place::first_in));
    while let Some(Place { db, cursor, .. }) = next {
        let count = SHARE * workers.len();
        let (mut keys, cursor) = workers[0].values.scan(db, &cursor.into(), count)?;
        keys.retain(|key| selection.has_name(key));
        share_out(workers, db, &keys)?.into_iter().for_each(|done| report.add(done));
        next = match cursor {
            Some(cursor) => Some(Place {
                db,
                cursor: String::from_utf8_lossy(&cursor).into(),
                ..Place::first_in(db)
            }),
            None => databases.iter().copied().find(|later| *later > db).map(Place::first_in),
        };
        if let Some(next) = &mut next {
            next.left_out.clone_from(&report.left_out);
            passed(next, &report)?;
        }
    }
    if selection.has_functions() {
        report.add(workers[0].copy_libraries()?);
    }
    Ok(report)
}

fn share_out<S: Server + Send>(
    workers: &mut [Worker<'_, S>],
    db: u32,
    keys: &[Bytes],
) -> io::Result<Vec<Report>> {
    let shares = keys.chunks(keys.len().div_ceil(workers.len()).max(1));
    std::thread::scope(|scope| {
        let begun = workers
            .iter_mut()
            .zip(shares)
            .map(|(worker, keys)| scope.spawn(move || worker.copy(db, keys)));
        let ended = Vec::from_iter(begun).into_iter().map(|thread| thread.join());
        ended.map(|done| done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}
