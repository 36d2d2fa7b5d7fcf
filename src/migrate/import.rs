//! What every import does between its source and its target: it chooses keys, keeps a pace, and counts.

use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use storage::Millis;

use super::{Tally, invalid};
use talus_base::clock;
use talus_commands::DATABASES;
use talus_commands::rdb::{Part, Record};

/// Where records go.
pub trait Target: Send {
    /// Takes the next one; it may wait for others.
    fn put(&mut self, record: Record) -> io::Result<()>;

    /// Writes all that waits. Returns what was there already, and was kept, since this was last asked.
    fn flush(&mut self) -> io::Result<Tally>;
}

/// What becomes of a key that the cluster has already.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum OnConflict {
    /// It stays as it is, and is reported
    Keep,
    /// It is replaced
    Replace,
    /// The import ends
    Fail,
}

/// A target that only looks whether values are sound.
pub struct DryRun;

impl Target for DryRun {
    fn put(&mut self, record: Record) -> io::Result<()> {
        match record {
            Record::Whole(key, Part::Dump(payload)) if Part::decode(&payload).is_none() => {
                Err(invalid(format!("the value of {key} is damaged")))
            }
            _ => Ok(()),
        }
    }

    fn flush(&mut self) -> io::Result<Tally> {
        Ok(Tally::default())
    }
}

/// Which keys are wanted.
#[derive(Debug, Default)]
pub struct Selection {
    /// All, if it is empty.
    pub databases: Vec<u32>,
    /// As KEYS takes it.
    pub pattern: Option<String>,
}

impl Selection {
    pub(super) fn has_database(&self, db: u32) -> bool {
        self.databases.is_empty() || self.databases.contains(&db)
    }

    pub(super) fn has_name(&self, name: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| resp::glob(pattern.as_bytes(), name, false))
    }

    /// Functions belong to no database and have no key, so they come only with everything.
    pub(super) fn has_functions(&self) -> bool {
        self.databases.is_empty() && self.pattern.is_none()
    }
}

/// Keeps all who share it to a number of bytes a second.
pub struct Throttle {
    bytes_per_second: Option<u64>,
    /// When the next bytes may pass.
    next: Mutex<Instant>,
}

impl Throttle {
    /// So far it may fall behind, and make up for it: no sleep is as short as most records are.
    const SLACK: Duration = Duration::from_millis(100);

    /// Without a number, one that holds nobody up.
    pub fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second, next: Mutex::new(clock::now()) }
    }

    fn wait(&self, bytes: usize) {
        let Some(rate) = self.bytes_per_second.filter(|rate| *rate > 0) else { return };
        let (now, mut next) = (clock::now(), self.next.lock());
        let due = now.checked_sub(Self::SLACK).unwrap_or(now).max(*next);
        *next = due + Duration::from_secs_f64(bytes as f64 / rate as f64);
        drop(next);
        std::thread::sleep(due.saturating_duration_since(now));
    }
}

/// What came of an import.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Keys that were given to the target, those among them that it had already.
    pub keys: u64,
    /// The same of libraries of functions.
    pub libraries: u64,
    /// Keys whose time was over.
    pub expired: u64,
    /// What the target had already, and has kept.
    pub conflicts: Tally,
    /// What could not be had.
    pub left_out: Tally,
}

impl Report {
    /// Counts what another one has, too.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.libraries += other.libraries;
        self.expired += other.expired;
        self.conflicts.add(other.conflicts);
        self.left_out.add(other.left_out);
    }
}

/// The way of records to one target.
pub struct Import<'i> {
    target: Box<dyn Target>,
    selection: &'i Selection,
    throttle: &'i Throttle,
    /// What has expired by then is left behind. It is one time, so that all parts of a value fare alike.
    begun: Millis,
    report: Report,
}

impl<'i> Import<'i> {
    /// One that has had nothing yet.
    pub fn new(target: Box<dyn Target>, selection: &'i Selection, throttle: &'i Throttle) -> Self {
        Self {
            target,
            selection,
            throttle,
            begun: clock::wall_clock_ms(),
            report: Report::default(),
        }
    }

    /// Hands a record on, if it is wanted.
    pub fn put(&mut self, mut record: Record) -> io::Result<()> {
        if !self.admits(&record) {
            return Ok(());
        }
        if let Record::Whole(_, part) | Record::Part(_, part) = &mut record {
            self.throttle.wait(part.weight());
            if let Part::Hash(fields) = part {
                fields.retain(|(.., deadline)| deadline.is_none_or(|at| at > self.begun));
            }
        }
        match &record {
            Record::Whole(_, Part::Hash(fields)) if fields.is_empty() => Ok(()),
            _ => self.target.put(record),
        }
    }

    /// Whether a record goes on; counts it either way.
    fn admits(&mut self, record: &Record) -> bool {
        let Some(key) = record.key() else {
            self.report.libraries += u64::from(self.selection.has_functions());
            return self.selection.has_functions();
        };
        let count = u64::from(!matches!(record, Record::Part(..)));
        if !(self.selection.has_database(key.db) && self.selection.has_name(&key.name)) {
            return false;
        }
        if key.deadline.is_some_and(|deadline| deadline <= self.begun) {
            self.report.expired += count;
            return false;
        }
        match left_out(record) {
            Some(what) => self.report.left_out.note(what),
            None => self.report.keys += count,
        }
        has_place(record)
    }

    /// Writes all that waits, and returns what has come of it since this was last asked.
    pub fn flush(&mut self) -> io::Result<Report> {
        self.report.conflicts = self.target.flush()?;
        Ok(std::mem::take(&mut self.report))
    }
}

/// Whether the database of a record exists here.
pub fn has_place(record: &Record) -> bool {
    record.key().is_none_or(|key| key.db < DATABASES)
}

/// A line for people, if this record is the last of a value that does not arrive.
pub fn left_out(record: &Record) -> Option<String> {
    match record {
        Record::LeftOut(key, why) => Some(format!("{key}: {why}")),
        Record::Whole(key, _) | Record::End(key) if !has_place(record) => {
            Some(format!("{key}: there are only {DATABASES} databases"))
        }
        _ => None,
    }
}
