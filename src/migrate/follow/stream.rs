//! Replicates one master: a full copy if necessary, and then its commands.

use std::convert::Infallible;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use resp::Request;

use super::link::{self, Answer, End, Link};
use super::masters::Masters;
use super::scope::{Action, Scope};
use super::session::{PAUSE, Session};
use super::{Limits, delete_all, unwanted};
use crate::commands::{Commands, Unit, unknown};
use crate::requests::{self, BATCH_WEIGHT, InPlace};
use crate::{Endpoint, Stream, about, import, invalid};
use talus_commands::rdb::{self, Record};

/// How the RDB reader reports a value above its limit.
const OVERSIZED: &str = "a value is too large to be held";
const RETRY: Duration = Duration::from_secs(1);

/// Replicates the master of a scope until the session ends, and reconnects after errors.
pub fn replicate(session: &Session<'_>, masters: &Masters<'_>, scope: &Scope<'_>) {
    while session.is_running() {
        let Err(error) = masters.locate(scope.index).and_then(|server| {
            let is_wanted = || session.is_running() && !masters.is_replaced(scope.index, &server);
            let mut follower =
                Follower { session, scope, input: None, units: Vec::new(), weight: 0 };
            follower.run(&server, &is_wanted).map_err(|error| match scope.slots {
                Some(slots) => about(format!("master {server} of slots {slots}"))(error),
                None => error,
            })
        });
        session.report(scope.index, error);
        if session.is_running() {
            std::thread::sleep(RETRY);
        }
    }
}

struct Follower<'f> {
    session: &'f Session<'f>,
    scope: &'f Scope<'f>,
    /// The link, once the master sends commands.
    input: Option<BufReader<Link<'f>>>,
    /// What waits for the next step.
    units: Vec<Waiting>,
    weight: usize,
}

/// Requests that are applied together, and what they mean for the record.
#[derive(Default)]
struct Waiting {
    requests: Vec<(u32, Request)>,
    left_out: Vec<String>,
    keys: u64,
    /// The offset that they reach, and the database there; none in a copy.
    reach: Option<(u64, u32)>,
}

impl<'f> Follower<'f> {
    fn run(
        &mut self,
        server: &Endpoint,
        is_wanted: &'f dyn Fn() -> bool,
    ) -> io::Result<Infallible> {
        let node = self.session.node;
        let store = (node.store)()?;
        let databases =
            talus_commands::databases::count(&store.view(0, 0)).map_err(io::Error::other)?;
        drop(store);
        let Stream { replication_id, offset, .. } = self.committed();
        let after = replication_id.as_ref().map(|id| (id, offset));
        let (answer, mut input) = link::open(server, after, node.log_time, is_wanted)?;
        match answer {
            Answer::Continue(id) => self.set_history(id.or(replication_id))?,
            Answer::Copy { replication_id, offset } => {
                self.copy(&mut input, replication_id, offset, databases)?
            }
        }
        let Stream { mut offset, db, .. } = self.committed();
        let limits = (node.limits)();
        let mut commands = Commands::new(offset, db, limits.unit_bytes).with_databases(databases);
        self.input = Some(input);
        while let Some(input) = &mut self.input {
            input.get_mut().acknowledge(offset)?;
            let bytes = input.fill_buf()?;
            let count = bytes.len();
            commands.feed(bytes);
            input.consume(count);
            let taken = self.take_units(&mut commands);
            // What has come before a fault counts.
            self.flush()?;
            if commands.is_oversized() {
                let why = format!(
                    "a command or transaction exceeds {} bytes; see proto-max-bulk-len and raft.entry_bytes_max",
                    limits.unit_bytes
                );
                return Err(self.pause_to_reconnect(limits, &why));
            }
            offset = taken?.unwrap_or(offset);
        }
        Err(unwanted())
    }

    /// Returns the offset after the last complete unit, if there was one.
    fn take_units(&mut self, commands: &mut Commands) -> io::Result<Option<u64>> {
        let mut reached = None;
        while let Some(unit) = commands.next()? {
            reached = Some(unit.offset);
            self.take_unit(unit)?;
        }
        Ok(reached)
    }

    fn take_unit(&mut self, unit: Unit) -> io::Result<()> {
        let Unit { requests: sent, unknown: left_out, offset, db } = unit;
        if let Some(command) = left_out.first().filter(|_| !self.scope.skips_unknown_commands) {
            return Err(unknown(command));
        }
        let (mut requests, mut suspended) = (Vec::new(), None);
        for (db, request) in sent {
            match self.scope.action(db, request)? {
                None => {}
                Some(Action::Apply(db, request)) => requests.push((db, request)),
                // This takes several steps, between which the data matches no offset. The stream gives up its
                // history meanwhile, so an interruption leads to a full copy.
                Some(Action::Flush(db)) => {
                    self.flush()?;
                    suspended = suspended.or(self.committed().replication_id);
                    self.step(&std::mem::take(&mut requests), |it| it.replication_id = None)?;
                    self.delete_keys(db)?;
                }
            }
        }
        self.push(Waiting { requests, left_out, keys: 0, reach: Some((offset, db)) })?;
        if suspended.is_some() {
            self.flush()?;
            self.set_history(suspended)?;
        }
        Ok(())
    }

    /// Replaces the data of this stream with the master's.
    fn copy(
        &mut self,
        input: &mut BufReader<Link<'_>>,
        replication_id: String,
        offset: u64,
        databases: u32,
    ) -> io::Result<()> {
        let end = link::end_of_copy(input)?;
        self.reset()?;
        let mut data = input.take(if let End::After(length) = end { length } else { u64::MAX });
        let (mut in_place, limits) = (InPlace::default(), (self.session.node.limits)());
        let db = rdb::read_file(&mut data, limits.string_bytes, &mut |record| match self
            .scope
            .has(&record)
        {
            true => import::within(record, databases)
                .map_or(Ok(()), |record| self.push(waiting(&mut in_place, &record))),
            false => self.push(stray(&record)),
        });
        let db = db.map_err(|error| match error.to_string() {
            why if why.contains(OVERSIZED) => {
                self.pause_to_reconnect(limits, &format!("{why}; see proto-max-bulk-len"))
            }
            _ => error,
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
        self.step(&[], |stream| {
            stream.replication_id = Some(replication_id.clone());
            (stream.offset, stream.db) = (offset, db);
        })
    }

    /// Deletes the data of this stream before a full copy.
    fn reset(&mut self) -> io::Result<()> {
        let requests = match self.scope.slots {
            None => delete_all(),
            Some(_) if self.scope.has_functions() => vec![(0, request!["FUNCTION", "FLUSH"])],
            Some(_) => Vec::new(),
        };
        self.step(&requests, |it| *it = Stream { copies: it.copies + 1, ..Stream::default() })?;
        self.delete_keys(None)
    }

    /// Deletes the keys in the slots of one of several streams, in batches. No other stream writes to these slots, so
    /// a snapshot lists them all.
    fn delete_keys(&mut self, only_db: Option<u32>) -> io::Result<()> {
        let Some(slots) = self.scope.slots else { return Ok(()) };
        let store = (self.session.node.store)()?;
        let snapshot = store.drain().and_then(|()| store.snapshot()).map_err(io::Error::other)?;
        let databases = only_db.map_or_else(|| snapshot.view(0, 0).databases(), |db| vec![db]);
        for db in databases {
            for range in slots.ranges() {
                let mut pushed = Ok(());
                let walked = snapshot.view(db, 0).for_each_key_in(range.clone(), |key, _| {
                    let requests = vec![(db, request!["UNLINK", Bytes::copy_from_slice(key)])];
                    pushed = self.push(Waiting { requests, ..Waiting::default() });
                    if pushed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
                });
                pushed.and(walked.map_err(io::Error::other))?;
            }
        }
        self.flush()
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
        let requests = Vec::from_iter(units.iter().flat_map(|unit| unit.requests.clone()));
        let advance = |next: &mut Stream| {
            for unit in units {
                next.keys += unit.keys;
                (next.offset, next.db) = unit.reach.unwrap_or((next.offset, next.db));
                unit.left_out.iter().for_each(|what| next.left_out.note(what));
            }
        };
        if units.len() == 1 {
            return self.step(&requests, advance);
        }
        match self.session.step(self.scope.index, &requests, advance) {
            Err(error)
                if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::QuotaExceeded) =>
            {
                units.chunks(units.len().div_ceil(2)).try_for_each(|half| self.apply(half))
            }
            done => done,
        }
    }

    fn set_history(&mut self, replication_id: Option<String>) -> io::Result<()> {
        self.step(&[], |stream| stream.replication_id.clone_from(&replication_id))
    }

    /// Applies requests that cannot be divided, and pauses while they exceed a limit.
    fn step(
        &mut self,
        requests: &[(u32, Request)],
        change: impl Fn(&mut Stream),
    ) -> io::Result<()> {
        loop {
            let limits = (self.session.node.limits)();
            match self.session.step(self.scope.index, requests, &change) {
                Err(error) if error.kind() == ErrorKind::QuotaExceeded => {
                    self.pause(limits, &error.to_string())?
                }
                done => return done,
            }
        }
    }

    /// Pauses at input that was too large to read. Returns the error that makes the stream reconnect.
    fn pause_to_reconnect(&mut self, limits: Limits, why: &str) -> io::Error {
        self.pause(limits, why)
            .err()
            .unwrap_or_else(|| io::Error::other("reconnecting after a change of limits"))
    }

    /// Waits until the limits change. The link stays open, so that the master buffers the commands that follow.
    fn pause(&mut self, limits: Limits, why: &str) -> io::Result<()> {
        let problem = format!("paused until the limit is raised on the leader: {why}");
        while (self.session.node.limits)() == limits {
            if !self.session.is_running() {
                return Err(unwanted());
            }
            self.session.report(self.scope.index, io::Error::other(problem.clone()));
            let offset = self.committed().offset;
            if let Some(input) = &mut self.input {
                // A broken link is noticed after the pause. Reconnecting now would only repeat the request.
                let _ = input.get_mut().acknowledge(offset);
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn committed(&self) -> Stream {
        self.session.stream(self.scope.index)
    }
}

/// Reports a key that a master stores outside its slots, as an interrupted resharding can leave it.
fn stray(record: &Record) -> Waiting {
    let key = record.key().filter(|_| !matches!(record, Record::Part(..)));
    let note = key.map(|key| format!("{key}: stored on a master that does not serve its slot"));
    Waiting { left_out: note.into_iter().collect(), ..Waiting::default() }
}

fn waiting(in_place: &mut InPlace, record: &Record) -> Waiting {
    Waiting {
        requests: if import::has_place(record) { in_place.requests(record) } else { Vec::new() },
        left_out: import::left_out(record).into_iter().collect(),
        keys: matches!(record, Record::Whole(..) | Record::End(_)).into(),
        reach: None,
    }
}
