//! Follows a Redis or a Valkey as its replica, on a thread of the leader.
//!
//! What the source sends is proposed in steps. Each names the record of progress that it continues and brings the next
//! one, with the replication id and the offset that it reaches; the log applies it only if that is still the record
//! there is (`TALUS.FOLLOW`). So a follower needs no memory: after any failure, and after a change of leader, the next
//! one asks the source for what comes after the record. A copy that is half done has no offset, and is begun again.
//!
//! Invariants
//! * A step ends with a command or a transaction, never within one.
//! * The source is told of an offset only when that is committed.
//! * Nothing after a command that fails here is applied.

mod link;

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::time::Duration;

use resp::{Reply, Request};
use storage::Millis;

use super::commands::{Commands, Unit, unknown};
use super::requests::{self, BATCH_WEIGHT, InPlace};
use super::{Progress, Source, import, invalid};
use link::{Answer, End, Link};
use talus_commands::follow::{Follow, OUTDATED};
use talus_commands::rdb::{self, Record};

/// Before a step is proposed again.
const PAUSE: Duration = Duration::from_millis(200);
/// Codes of errors that pass: of a cluster that is busy or has no leader, and of one that an operator must look after.
const PASSING: [&str; 3] = ["BUSY", "CLUSTERDOWN", "UNCERTAIN"];
const LASTING: [&str; 3] = ["OOM", "MISCONF", "NOREPLICAS"];

/// What a follower needs of its node.
pub struct Node<'n> {
    /// Has the log apply a request of the server.
    pub propose: &'n dyn Fn(Request) -> Reply,
    /// Whether the node still leads, and this migration still runs.
    pub is_wanted: &'n dyn Fn() -> bool,
    /// Where log time stands.
    pub log_time: Millis,
    /// Of a string in a copy.
    pub string_bytes_max: u64,
    /// Of a command or a transaction.
    pub unit_bytes_max: usize,
}

/// Follows from a record of progress on, until that fails; returns why, which it tries to record.
pub fn follow(node: &Node<'_>, source: &Source, progress: Progress) -> io::Error {
    let mut follower = Follower { node, source, progress, units: Vec::new(), weight: 0 };
    let Err(error) = follower.run();
    if (node.is_wanted)() {
        follower.note(&error.to_string(), error.kind() == ErrorKind::InvalidData);
    }
    error
}

/// The requests that empty a cluster.
pub fn delete_all() -> Vec<(u32, Request)> {
    vec![(0, request!["FLUSHALL"]), (0, request!["FUNCTION", "FLUSH"])]
}

fn unwanted() -> io::Error {
    io::Error::other("this node no longer runs the migration")
}

struct Follower<'f> {
    node: &'f Node<'f>,
    source: &'f Source,
    /// As it was committed last.
    progress: Progress,
    /// What waits for the next step.
    units: Vec<Waiting>,
    weight: usize,
}

/// Requests that are applied together, and what they mean for the record.
struct Waiting {
    requests: Vec<(u32, Request)>,
    left_out: Vec<String>,
    keys: u64,
    /// The offset that they reach, and the database there; none in a copy.
    reach: Option<(u64, u32)>,
}

impl Follower<'_> {
    fn run(&mut self) -> io::Result<std::convert::Infallible> {
        let Progress { replication_id, offset, .. } = &self.progress;
        let after = replication_id.as_ref().map(|id| (id, *offset));
        let (answer, mut input) =
            link::open(&self.source.server, after, self.node.log_time, self.node.is_wanted)?;
        match answer {
            Answer::Continue(id) => {
                let replication_id = id.or_else(|| replication_id.clone());
                self.step(Progress { replication_id, ..self.progress.clone() }, Vec::new())?;
            }
            Answer::Copy { replication_id, offset } => {
                self.copy(&mut input, replication_id, offset)?
            }
        }
        let mut commands =
            Commands::new(self.progress.offset, self.progress.db, self.node.unit_bytes_max);
        loop {
            input.get_mut().acknowledge(self.progress.offset)?;
            let bytes = input.fill_buf()?;
            let count = bytes.len();
            commands.feed(bytes);
            input.consume(count);
            let taken = self.take_units(&mut commands);
            // What has come before a fault counts.
            self.flush().and(taken)?;
        }
    }

    fn take_units(&mut self, commands: &mut Commands) -> io::Result<()> {
        while let Some(Unit { requests, unknown: left_out, offset, db }) = commands.next()? {
            if let Some(command) = left_out.first().filter(|_| !self.source.skips_unknown_commands)
            {
                return Err(unknown(command));
            }
            self.push(Waiting { requests, left_out, keys: 0, reach: Some((offset, db)) })?;
        }
        Ok(())
    }

    /// Replaces all data by the source's.
    fn copy(
        &mut self,
        input: &mut BufReader<Link<'_>>,
        replication_id: String,
        offset: u64,
    ) -> io::Result<()> {
        let end = link::end_of_copy(input)?;
        let (id, copies) = (self.progress.id, self.progress.copies + 1);
        self.step(
            Progress { id, epoch: rand::random(), copies, ..Progress::default() },
            delete_all(),
        )?;
        let mut data = input.take(if let End::After(length) = end { length } else { u64::MAX });
        let (mut in_place, bytes_max) = (InPlace::default(), self.node.string_bytes_max);
        let db = rdb::read_file(&mut data, bytes_max, &mut |record| {
            self.push(waiting(&mut in_place, &record))
        })?;
        let is_at_end = match end {
            End::After(_) => data.limit() == 0,
            End::At(mark) => {
                let mut found = vec![0; mark.len()];
                data.read_exact(&mut found).map(|()| found == mark)?
            }
        };
        if !is_at_end {
            return Err(invalid("the RDB snapshot does not end where the source announced"));
        }
        self.flush()?;
        let (epoch, replication_id) = (rand::random(), Some(replication_id));
        self.step(
            Progress { epoch, replication_id, offset, db, ..self.progress.clone() },
            Vec::new(),
        )
    }

    fn push(&mut self, unit: Waiting) -> io::Result<()> {
        let weight: usize = unit.requests.iter().map(|(_, it)| requests::weight(it)).sum();
        self.weight += weight + rdb::ELEMENT_WEIGHT;
        self.units.push(unit);
        if self.weight < BATCH_WEIGHT { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.weight = 0;
        let units = std::mem::take(&mut self.units);
        if units.is_empty() { Ok(()) } else { self.apply(&units) }
    }

    /// If they fail together they are halved: they may be too much work at once, or else that finds the one that fails.
    fn apply(&mut self, units: &[Waiting]) -> io::Result<()> {
        let mut next = self.progress.clone();
        for unit in units {
            next.keys += unit.keys;
            (next.offset, next.db) = unit.reach.unwrap_or((next.offset, next.db));
            unit.left_out.iter().for_each(|what| next.left_out.note(what));
        }
        match self.step(next, units.iter().flat_map(|unit| unit.requests.clone()).collect()) {
            Err(error) if error.kind() == ErrorKind::InvalidData && units.len() > 1 => {
                units.chunks(units.len().div_ceil(2)).try_for_each(|half| self.apply(half))
            }
            done => done,
        }
    }

    /// Has the log apply requests with the next record, and waits for as long as that may yet happen.
    fn step(&mut self, next: Progress, requests: Vec<(u32, Request)>) -> io::Result<()> {
        let next = Progress { step: rand::random(), problem: None, ..next };
        while (self.node.is_wanted)() {
            let Reply::Error(error) = self.propose(&next, requests.clone()) else { return Ok(()) };
            match error.code().as_str() {
                code if PASSING.contains(&code) => {}
                code if LASTING.contains(&code) => self.note(&error.to_string(), false),
                OUTDATED => {
                    return Err(io::Error::other(
                        "a previous leader advanced the migration concurrently",
                    ));
                }
                _ => return Err(invalid(error)),
            }
            std::thread::sleep(PAUSE);
        }
        Err(unwanted())
    }

    fn propose(&mut self, next: &Progress, requests: Vec<(u32, Request)>) -> Reply {
        let (expected, progress) = (self.progress.of_step(), next.row());
        let reply = (self.node.propose)(
            Follow { expected, progress, requests, ..Follow::default() }.into_request(),
        );
        if !reply.is_error() {
            self.progress = next.clone();
        }
        reply
    }

    /// Records why it does not go on, if that is new. Should that fail, the next try meets the same and records it.
    fn note(&mut self, problem: &str, has_stopped: bool) {
        let problem = Some(problem.chars().take(500).collect());
        if problem != self.progress.problem {
            let next =
                Progress { step: rand::random(), problem, has_stopped, ..self.progress.clone() };
            self.propose(&next, Vec::new());
        }
    }
}

fn waiting(in_place: &mut InPlace, record: &Record) -> Waiting {
    Waiting {
        requests: if import::has_place(record) { in_place.requests(record) } else { Vec::new() },
        left_out: import::left_out(record).into_iter().collect(),
        keys: matches!(record, Record::Whole(..) | Record::End(_)).into(),
        reach: None,
    }
}
