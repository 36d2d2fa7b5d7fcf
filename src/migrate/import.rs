//! What every import does between its source and its target: it chooses keys, keeps a pace, and counts.

use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use storage::Millis;

use super::{Omissions, Tally, invalid};
use talus_base::clock;
use talus_commands::databases;
use talus_commands::rdb::{Key, Part, Record};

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
    omissions: &'i Omissions,
    databases: u32,
    /// The key whose parts are being written.
    unfinished: Option<Key>,
    /// What has expired by then is left behind. It is one time, so that all parts of a value fare alike.
    begun: Millis,
    report: Report,
}

impl<'i> Import<'i> {
    /// Starts an import into a target that has `databases` databases.
    pub fn new(
        target: Box<dyn Target>,
        databases: u32,
        selection: &'i Selection,
        throttle: &'i Throttle,
        omissions: &'i Omissions,
    ) -> Self {
        Self {
            target,
            selection,
            throttle,
            omissions,
            databases,
            unfinished: None,
            begun: clock::wall_clock_ms(),
            report: Report::default(),
        }
    }

    /// Hands a record on, if it is wanted.
    pub fn put(&mut self, record: Record) -> io::Result<()> {
        if !self.admits(&record) {
            return Ok(());
        }
        let Some(mut record) = within(record, self.databases) else { return Ok(()) };
        left_out(&record).into_iter().try_for_each(|what| self.leave_out(what))?;
        self.unfinished = None;
        match &record {
            Record::Library(_) => self.report.libraries += 1,
            Record::Whole(..) | Record::End(_) => self.report.keys += 1,
            Record::Part(key, _) => self.unfinished = Some(key.clone()),
            Record::LeftOut(..) | Record::Omitted(_) => {}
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

    /// Whether a record is selected and has not expired.
    fn admits(&mut self, record: &Record) -> bool {
        let Some(key) = record.key() else { return self.selection.has_functions() };
        if !(self.selection.has_database(key.db) && self.selection.has_name(&key.name)) {
            return false;
        }
        let has_expired = key.deadline.is_some_and(|deadline| deadline <= self.begun);
        self.report.expired += u64::from(has_expired && !matches!(record, Record::Part(..)));
        !has_expired
    }

    /// Reports something that does not arrive.
    pub(super) fn leave_out(&mut self, what: String) -> io::Result<()> {
        self.omissions.note(&mut self.report.left_out, what)
    }

    /// Removes a partially written value and forgets the counts since the last flush, before keys are read again.
    pub(super) fn abandon(&mut self) -> io::Result<()> {
        if let Some(key) = self.unfinished.take() {
            self.target.put(Record::LeftOut(key, String::new()))?;
        }
        self.flush().map(drop)
    }

    /// Writes all that waits, and returns what has come of it since this was last asked.
    pub fn flush(&mut self) -> io::Result<Report> {
        self.report.conflicts = self.target.flush()?;
        Ok(std::mem::take(&mut self.report))
    }
}

/// Adapts a record to a target with `count` databases. A value in another database becomes one omission.
pub fn within(record: Record, count: u32) -> Option<Record> {
    match record.key().filter(|key| key.db >= count) {
        None => Some(record),
        Some(_) if matches!(record, Record::Part(..)) => None,
        Some(key) => Some(Record::Omitted(format!("{key}: {}", missing_database(key.db, count)))),
    }
}

/// Explains how a target with `count` databases can get database `db`.
pub fn missing_database(db: u32, count: u32) -> String {
    if db >= databases::MAX {
        return format!("Talus supports at most {} databases", databases::MAX);
    }
    format!(
        "the cluster has only {count} databases; set `databases {}` on a node and restart it",
        db + 1
    )
}

/// Whether the database of a record can exist at all.
pub fn has_place(record: &Record) -> bool {
    record.key().is_none_or(|key| key.db < databases::MAX)
}

/// A line for people, if this record is the last of a value that does not arrive.
pub fn left_out(record: &Record) -> Option<String> {
    match record {
        Record::Omitted(what) => Some(what.clone()),
        Record::LeftOut(key, why) => Some(format!("{key}: {why}")),
        Record::Whole(key, _) | Record::End(key) if !has_place(record) => {
            Some(format!("{key}: {}", missing_database(key.db, databases::MAX)))
        }
        _ => None,
    }
}
