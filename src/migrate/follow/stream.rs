//! Replicates one master: a full copy if necessary, and then its commands.

use std::convert::Infallible;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::ops::Range;
use std::time::Duration;

use resp::Request;
use storage::{SLOTS, slot_of};

use super::link::{self, Answer, End, Link};
use super::masters::Masters;
use super::scope::{Action, Scope};
use super::session::{PAUSE, Session};
use super::targets::{Routed, Targets};
use super::{Limits, delete_all, unwanted};
use crate::commands::{Commands, Unit, unknown};
use crate::requests::{self, BATCH_WEIGHT, InPlace};
use crate::{Endpoint, Stream, about, import, invalid};
use talus_base::clock;
use talus_commands::COMPATIBILITY_LEVEL;
use talus_commands::rdb::{self, Record};

/// How the RDB reader reports a value above its limit.
const OVERSIZED: &str = "a value is too large to be held";
const RETRY: Duration = Duration::from_secs(1);
/// A request that exceeds a limit in a data shard is retried after this multiple of the time that it took.
const LIMIT_BACKOFF: u32 = 10;
const LIMIT_RETRY_MAX: Duration = Duration::from_secs(60);

/// Replicates the master of a scope until the session ends, and reconnects after errors.
pub fn replicate(session: &Session<'_>, masters: &Masters<'_>, scope: &Scope<'_>) {
    while session.is_running() {
        let Err(error) = masters.locate(scope.index).and_then(|server| {
            let is_wanted = || session.is_running() && !masters.is_replaced(scope.index, &server);
            let targets = Targets::claim(session, scope)?;
            let mut follower = Follower {
                session,
                scope,
                targets,
                history: None,
                input: None,
                units: Vec::new(),
                weight: 0,
            };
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
    targets: Targets<'f>,
    /// The replication ID, once the master sends commands.
    history: Option<String>,
    /// The link, once the master sends commands.
    input: Option<BufReader<Link<'f>>>,
    /// What waits for the next step.
    units: Vec<Waiting>,
    weight: usize,
}

/// Requests that are applied together, and what they mean for the record.
#[derive(Default)]
struct Waiting {
    /// Once the unit is queued, only those for the system shard remain here.
    requests: Vec<(u32, Request)>,
    /// What the data shards have yet to apply.
    routed: Routed,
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
        let stream = self.committed();
        let resumable = stream.replication_id.as_ref().filter(|_| self.targets.can_resume(&stream));
        let after = resumable.map(|id| (id, stream.offset));
        let (answer, mut input) = link::open(server, after, self.targets.log_time, is_wanted)?;
        match answer {
            Answer::Continue(id) => self.resume(server, stream, id)?,
            Answer::Copy { replication_id, offset } => {
                self.copy(&mut input, replication_id, offset, databases)?
            }
        }
        let Stream { replication_id, mut offset, db, .. } = self.committed();
        self.history = replication_id;
        let limits = (node.limits)();
        let mut commands = Commands::new(offset, db, limits.unit_bytes).with_databases(databases);
        commands.set_omissions(self.committed().left_out.count > 0);
        self.input = Some(input);
        while let Some(input) = &mut self.input {
            input.get_mut().acknowledge(offset)?;
            let bytes = input.fill_buf()?;
            let count = bytes.len();
            commands.set_level((node.limits)().level);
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

    /// Continues after a partial resynchronization. The master has confirmed only the recorded offset, but a shard that
    /// is ahead of it may hold writes that a failover has lost.
    fn resume(&mut self, server: &Endpoint, stream: Stream, id: Option<String>) -> io::Result<()> {
        let highest = self.targets.highest_offset();
        if let (Some(old), Some(new)) = (&stream.replication_id, &id)
            && old != new
            && highest > stream.offset
            && !link::has_inherited(server, old, new, highest)?
        {
            self.set_history(None)?;
            return Err(io::Error::other(
                "the new master lacks writes that were migrated; copying again",
            ));
        }
        self.set_history(id.or(stream.replication_id))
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
                    self.set_history(None)?;
                    self.push(Waiting {
                        requests: std::mem::take(&mut requests),
                        ..Waiting::default()
                    })?;
                    self.flush()?;
                    self.delete_keys(db)?;
                }
            }
        }
        self.push(Waiting { requests, left_out, reach: Some((offset, db)), ..Waiting::default() })?;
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
                .map(|it| if limits.level < COMPATIBILITY_LEVEL { it.into_portable() } else { it })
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

    /// Deletes the keys in the stream's slots. A shard that has no other slots is flushed.
    fn delete_keys(&mut self, only_db: Option<u32>) -> io::Result<()> {
        if self.scope.slots.is_none() {
            return Ok(());
        }
        let flush = only_db.map_or((0, request!["FLUSHALL"]), |db| (db, request!["FLUSHDB"]));
        let (mut routed, mut shared) = (Routed::new(), Vec::new());
        for shard in self.targets.ranges() {
            // Every shard gets a step, even an empty one, which clears the offset in its mark.
            let requests = routed.entry(shard.start).or_default();
            if self.scope.ranges_in(&shard).contains(&shard) {
                requests.push(flush.clone());
            } else {
                shared.push(shard);
            }
        }
        if routed.is_empty() {
            shared.push(0..SLOTS);
        }
        self.apply(&mut [Waiting { routed, ..Waiting::default() }])?;
        for (shard, state) in shared.iter().zip(self.session.inspect(self.scope.index, &shared)?) {
            for db in state.databases.into_iter().filter(|db| only_db.is_none_or(|it| it == *db)) {
                for slots in self.scope.ranges_in(shard) {
                    self.delete_in_batches(shard.start, db, slots)?;
                }
            }
        }
        Ok(())
    }

    fn delete_in_batches(&mut self, shard: u16, db: u32, mut slots: Range<u16>) -> io::Result<()> {
        loop {
            let keys = self.session.keys(self.scope.index, shard, db, slots.clone())?;
            let Some(last) = keys.last() else { return Ok(()) };
            slots.start = slot_of(last);
            for key in keys {
                let requests = vec![(db, request!["UNLINK", key])];
                self.push(Waiting { requests, ..Waiting::default() })?;
            }
            self.flush()?;
        }
    }

    fn push(&mut self, mut unit: Waiting) -> io::Result<()> {
        let weight: usize = unit.requests.iter().map(|(_, it)| requests::weight(it)).sum();
        unit.routed =
            self.targets.route(&mut unit.requests, unit.reach.map(|(offset, _)| offset))?;
        self.weight += weight + rdb::ELEMENT_WEIGHT;
        self.units.push(unit);
        if self.weight < BATCH_WEIGHT { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.weight = 0;
        let mut units = std::mem::take(&mut self.units);
        if units.is_empty() { Ok(()) } else { self.apply(&mut units) }
    }

    /// If they fail together they are halved: they may be too much work at once, or else that finds the one that fails.
    fn apply(&mut self, units: &mut [Waiting]) -> io::Result<()> {
        if units.len() == 1 {
            return self.within_limits(|follower| follower.commit(units));
        }
        let half = units.len().div_ceil(2);
        match self.commit(units) {
            Err(error)
                if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::QuotaExceeded) =>
            {
                units.chunks_mut(half).try_for_each(|half| self.apply(half))
            }
            done => done,
        }
    }

    /// Applies units in the data shards, and then in the system shard.
    fn commit(&mut self, units: &mut [Waiting]) -> io::Result<()> {
        let offset = units.last().and_then(|unit| unit.reach).map(|(offset, _)| offset);
        let position = self.history.clone().zip(offset);
        let mut routed = Vec::from_iter(units.iter_mut().map(|unit| &mut unit.routed));
        self.targets.send(&mut routed, position.as_ref())?;
        let requests = Vec::from_iter(units.iter().flat_map(|unit| unit.requests.clone()));
        self.record(&requests, |next| {
            for unit in &*units {
                next.keys += unit.keys;
                (next.offset, next.db) = unit.reach.unwrap_or((next.offset, next.db));
                unit.left_out.iter().for_each(|what| next.left_out.note(what));
            }
        })
    }

    fn record(&self, requests: &[(u32, Request)], change: impl Fn(&mut Stream)) -> io::Result<()> {
        self.session.step(self.scope.index, requests, |stream| {
            change(stream);
            stream.shard_steps = self.targets.steps();
        })
    }

    fn set_history(&mut self, replication_id: Option<String>) -> io::Result<()> {
        self.step(&[], |stream| stream.replication_id.clone_from(&replication_id))
    }

    /// Applies requests in the system shard, together with a change to the stream's state.
    fn step(
        &mut self,
        requests: &[(u32, Request)],
        change: impl Fn(&mut Stream),
    ) -> io::Result<()> {
        self.within_limits(|follower| follower.record(requests, &change))
    }

    /// Does work that cannot be divided, and pauses while it exceeds a limit.
    fn within_limits(
        &mut self,
        mut work: impl FnMut(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            let (limits, begun) = ((self.session.node.limits)(), clock::now());
            match work(self) {
                Err(error) if error.kind() == ErrorKind::QuotaExceeded => {
                    // A data shard has the limits of its own leader, which this node cannot see.
                    let timeout = match self.session.plan.shards.is_empty() {
                        true => Duration::MAX,
                        false => (begun.elapsed() * LIMIT_BACKOFF).clamp(RETRY, LIMIT_RETRY_MAX),
                    };
                    self.pause(limits, &error.to_string(), timeout)?;
                }
                done => return done,
            }
        }
    }

    /// Pauses at input that was too large to read. Returns the error that makes the stream reconnect.
    fn pause_to_reconnect(&mut self, limits: Limits, why: &str) -> io::Error {
        self.pause(limits, why, Duration::MAX)
            .err()
            .unwrap_or_else(|| io::Error::other("reconnecting after a change of limits"))
    }

    /// Waits until the limits change, or for `timeout`. The link stays open, so that the master buffers what follows.
    fn pause(&mut self, limits: Limits, why: &str, timeout: Duration) -> io::Result<()> {
        let place = if self.session.plan.shards.is_empty() { "the leader" } else { "every node" };
        let problem = format!("paused until the limit is raised on {place}: {why}");
        let begun = clock::now();
        while (self.session.node.limits)() == limits && begun.elapsed() < timeout {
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
        ..Waiting::default()
    }
}
