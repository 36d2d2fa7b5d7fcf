//! The leader's packer: batches of all nodes become log entries.
//!
//! The price of consensus is per entry, not per command. While an entry is on its way, everything
//! that arrives is gathered into the next one; and whoever was just answered gets a turn to ask
//! again, or two halves of the clients would wait for each other's entries. Where that takes long,
//! as between distant places, nothing waits for longer than [`GATHER_MAX`], and several entries are
//! on their way at once; so they are where enough commands wait to be worth an entry.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::log::v1::{Entry, Item};
use proto::node::v1::{ForwardReply, forward_reply};
use raft::{Consensus, Mutant, WriteError};
use resp::{Reply, ReplyError};
use storage::Restrictions;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::outbox::Verdict;
use super::{ENOUGH_COMMANDS, GATHER_MAX, Inner, RequestLimits};
use crate::keyspace::{BatchOutcome, Keyspace, Outcome, encode_replies};
use crate::threads::Threads;
use talus_base::clock::LogClock;
use talus_base::config::Live;
use talus_base::telemetry::traces::{Parent, Span};
use talus_base::telemetry::{Histogram, Metrics};

/// Limits of the entries that a leader proposes.
#[derive(Debug, Clone, Copy)]
pub struct PackerLimits {
    /// Bytes of one entry, unless a single batch is larger.
    pub entry_bytes_max: usize,
    /// Entries proposed and not yet applied.
    pub entries_in_flight_max: usize,
    /// Bytes of another node's batches that are expected to wait at most. At twice as many, more are refused.
    pub waiting_bytes_max: usize,
    /// What one request may cost when it is applied, in steps of about a nanosecond.
    pub request_steps_max: u64,
}

/// Whom to tell what became of a batch.
pub enum Done {
    /// This node's own outbox.
    Local {
        /// The router.
        router: Weak<Inner>,
        /// The batch.
        sequence: u64,
        /// The route on which it came.
        epoch: u64,
    },
    /// Another node's router, at the end of its stream.
    Remote {
        /// The batch.
        sequence: u64,
        /// The stream's answers; bounded by the sender's window of batches.
        answers: mpsc::UnboundedSender<ForwardReply>,
    },
}

/// Proposes batches. A cheap handle.
#[derive(Clone)]
pub struct Packer {
    inner: Arc<PackerInner>,
}

struct PackerInner {
    consensus: Consensus<Keyspace>,
    telemetry: Arc<Metrics>,
    limits: PackerLimits,
    threads: Threads,
    clock: LogClock,
    state: Mutex<State>,
}

struct Waiting {
    batch: Bytes,
    commands: usize,
    since: Instant,
    traces: Vec<Parent>,
    done: Done,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    waiting_commands: usize,
    /// What waits is not to wait for more.
    is_gathered: bool,
    in_flight: usize,
    row_steps: u64,
    on_disk: f64,
    config: Option<Live>,
    restrictions: Restrictions,
    holds: Holds,
    /// A timer is set that pumps.
    timer: bool,
}

/// Nobody keeps writes waiting for longer than this.
const HOLD_MAX: Duration = Duration::from_secs(2);

/// Who keeps new entries from being proposed. Each ends its own hold: by itself, when its time is
/// over, or both.
#[derive(Default)]
struct Holds {
    begun: u64,
    live: BTreeSet<u64>,
}

impl Holds {
    fn begin(&mut self) -> u64 {
        self.begun += 1;
        self.live.insert(self.begun);
        self.begun
    }

    fn end(&mut self, number: u64) {
        self.live.remove(&number);
    }

    fn is_free(&self) -> bool {
        self.live.is_empty()
    }
}

/// While it lives, its packer proposes nothing.
pub struct Hold {
    packer: Packer,
    number: u64,
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.packer.release(self.number);
    }
}

impl Packer {
    /// A packer that proposes to `consensus` and completes on the right one of `threads`.
    pub fn new(
        consensus: Consensus<Keyspace>,
        telemetry: Arc<Metrics>,
        limits: PackerLimits,
        threads: Threads,
        clock: LogClock,
    ) -> Self {
        let state = Mutex::new(State::default());
        let inner = PackerInner { consensus, telemetry, limits, threads, clock, state };
        Self { inner: Arc::new(inner) }
    }

    /// To which it proposes.
    pub fn consensus(&self) -> &Consensus<Keyspace> {
        &self.inner.consensus
    }

    /// The time that this node would give the log, in milliseconds since the Unix epoch: by it a key
    /// is due.
    pub fn now_ms(&self) -> u64 {
        self.inner.clock.now_ms()
    }

    fn home(&self) -> &Handle {
        self.inner.threads.home(&self.inner.consensus)
    }

    /// Takes an encoded batch of so many commands that waits `since` then; `done` hears what becomes of it.
    pub fn push(
        &self,
        batch: Bytes,
        commands: usize,
        since: Instant,
        traces: Vec<Parent>,
        done: Done,
    ) {
        let mut state = self.inner.state.lock();
        if state.is_flooded_by(&done, self.inner.limits.waiting_bytes_max) {
            drop(state);
            let busy = ReplyError::Raw(
                "BUSY too many writes are waiting at the leader; retry later".into(),
            );
            return done.tell(Verdict::Refused(busy));
        }
        if self.inner.consensus.stir() {
            self.await_quorum(state.holds.begin());
        }
        state.waiting_bytes += batch.len();
        state.waiting_commands += commands;
        state.waiting.push_back(Waiting { batch, commands, since, traces, done });
        self.pump(&mut state);
    }

    /// Has what waits now proposed without waiting for more.
    pub(super) fn gather_no_more(&self) {
        let mut state = self.inner.state.lock();
        state.is_gathered = !state.waiting.is_empty();
        self.pump(&mut state);
    }

    /// Ends a hold when the voters have heard that their leader rests no more.
    fn await_quorum(&self, number: u64) {
        let hold = Hold { packer: self.clone(), number };
        self.home().spawn(async move {
            // If they have not, the entries find that out.
            let _ = tokio::time::timeout(HOLD_MAX, hold.packer.consensus().read_index()).await;
        });
    }

    /// What the next entries are to name as the price of a row.
    pub fn set_row_steps(&self, steps: u64) {
        self.inner.state.lock().row_steps = steps;
    }

    /// Takes the request limits from live settings instead of [`PackerLimits`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_settings(self, config: Live) -> Self {
        self.inner.state.lock().config = Some(config);
        self
    }

    /// Sets the fraction of the data that does not fit in memory.
    #[doc(hidden)]
    pub fn set_fraction_on_disk(&self, fraction: f64) {
        self.inner.state.lock().on_disk = fraction;
    }

    /// Which writes the next entries are to have refused.
    pub fn restrict(&self, restrictions: Restrictions) {
        self.inner.state.lock().restrictions = restrictions;
    }

    /// Keeps new entries from being proposed until the guard is dropped or its time is over;
    /// returns when the ones in flight are applied.
    pub async fn hold(&self) -> Hold {
        let number = self.inner.state.lock().holds.begin();
        let hold = Hold { packer: self.clone(), number };
        let deadline = tokio::time::Instant::now() + HOLD_MAX;
        while self.inner.state.lock().in_flight > 0 && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let packer = self.clone();
        self.home().spawn(async move {
            tokio::time::sleep_until(deadline).await;
            packer.release(number);
        });
        hold
    }

    fn release(&self, number: u64) {
        let mut state = self.inner.state.lock();
        state.holds.end(number);
        self.pump(&mut state);
    }

    fn pump(&self, state: &mut State) {
        while let Some(oldest) = state.waiting.front()
            && state.holds.is_free()
            && state.in_flight < self.inner.limits.entries_in_flight_max
        {
            let early = (oldest.since + GATHER_MAX).saturating_duration_since(Instant::now());
            let are_few = state.waiting_commands < ENOUGH_COMMANDS && !state.is_gathered;
            // Where rows come from files, one entry is logged while the one before is applied.
            let is_busy = state.in_flight > usize::from(state.row_steps > 0);
            if is_busy && are_few && !early.is_zero() {
                return self.pump_after(early, state);
            }
            let stages = &self.inner.telemetry.write;
            let now_ms = self.inner.clock.now_ms();
            let (entry, mut waiters, spans) = state.pack(now_ms, &self.inner.limits, &stages.queue);
            if Mutant::AckBeforeCommit.is_on() {
                waiters = acknowledge_early(&entry, waiters, self.home());
            }
            self.inner.telemetry.counters.entries_proposed.increment();
            state.in_flight += 1;
            // Submitted here and now, under the lock: that keeps the order.
            let outcome = self.inner.consensus.write_timed(entry);
            let packer = self.clone();
            self.home().spawn(async move {
                answer(end_spans(spans, outcome.await), waiters);
                tokio::task::yield_now().await;
                packer.next();
            });
        }
    }

    /// Pumps again when what waits has waited long enough, whatever is in flight then.
    fn pump_after(&self, time: Duration, state: &mut State) {
        if std::mem::replace(&mut state.timer, true) {
            return;
        }
        let packer = self.clone();
        self.home().spawn(async move {
            tokio::time::sleep(time).await;
            let mut state = packer.inner.state.lock();
            state.timer = false;
            packer.pump(&mut state);
        });
    }

    fn next(&self) {
        let mut state = self.inner.state.lock();
        state.in_flight -= 1;
        self.pump(&mut state);
    }
}

/// What [`Mutant::AckBeforeCommit`] does; who waits on, if anything but SET is in the entry.
fn acknowledge_early(entry: &Bytes, waiters: Vec<Done>, runtime: &Handle) -> Vec<Done> {
    let batches = Entry::decode(entry.clone()).map(|entry| entry.batches).unwrap_or_default();
    let is_set = |item: &Item| {
        let name = item.requests.first().and_then(|request| request.args.first());
        !item.transaction && name.is_some_and(|name| name.eq_ignore_ascii_case(b"set"))
    };
    if !batches.iter().flat_map(|batch| &batch.items).all(is_set) {
        return waiters;
    }
    runtime.spawn(async move {
        for (done, batch) in waiters.into_iter().zip(batches) {
            done.applied(BatchOutcome::Applied(vec![Reply::OK; batch.items.len()]));
        }
    });
    Vec::new()
}

/// Ends the spans of an entry, with its parts if it was applied.
fn end_spans(
    spans: Vec<Span>,
    outcome: Result<(Outcome, Range<Instant>), WriteError>,
) -> Result<Outcome, WriteError> {
    for mut span in spans {
        match &outcome {
            Ok((_, applying)) => {
                span.own.record("replicate", span.begun..applying.start);
                span.own.record("apply", applying.clone());
            }
            Err(WriteError::NotLeader { .. }) => span.fail("NOTLEADER"),
            Err(_) => span.fail("UNCERTAIN"),
        }
    }
    outcome.map(|(outcome, _)| outcome)
}

fn answer(outcome: Result<Outcome, WriteError>, waiters: Vec<Done>) {
    match outcome {
        Ok(outcomes) => {
            for (done, outcome) in waiters.into_iter().zip(outcomes) {
                done.applied(outcome);
            }
        }
        Err(error) => waiters.into_iter().for_each(|done| done.tell(verdict_of(&error))),
    }
}

fn verdict_of(error: &WriteError) -> Verdict {
    match error {
        WriteError::NotLeader { .. } => Verdict::NotLeader,
        WriteError::TooLarge => {
            Verdict::Refused(ReplyError::Raw("ERR the request is too large for the log".into()))
        }
        WriteError::Unknown | WriteError::Stopped => Verdict::Unknown,
    }
}

impl State {
    /// Whether another node has queued far more than its own backpressure allows. That happens when its writes time out
    /// and it sends new ones. Batches from closed streams count against every sender.
    fn is_flooded_by(&self, done: &Done, bytes_max: usize) -> bool {
        let Done::Remote { answers: stream, .. } = done else { return false };
        let bytes = self.waiting.iter().map(|it| match &it.done {
            Done::Remote { answers, .. } if answers.same_channel(stream) || answers.is_closed() => {
                it.batch.len()
            }
            _ => 0,
        });
        self.waiting_bytes / 2 >= bytes_max && bytes.sum::<usize>() / 2 >= bytes_max
    }

    /// Makes one entry of what waits, and begins its spans. Field 4 of `Entry` is the batches, encoded already.
    fn pack(
        &mut self,
        now_ms: u64,
        limits: &PackerLimits,
        queue: &Histogram,
    ) -> (Bytes, Vec<Done>, Vec<Span>) {
        let bytes_max = limits.entry_bytes_max;
        let fixed = RequestLimits::fixed(limits.request_steps_max);
        let head = Entry {
            now_ms,
            seed: rand::random(),
            row_steps: self.row_steps,
            lacks_replicas: self.restrictions.lacks_replicas,
            is_full: self.restrictions.is_full,
            lacks_room: self.restrictions.lacks_room,
            ..self.config.as_ref().map_or(fixed, RequestLimits::of).entry(self.on_disk)
        };
        let mut entry = BytesMut::with_capacity(self.waiting_bytes.min(bytes_max) + 96);
        head.encode_raw(&mut entry);
        let mut waiters = Vec::with_capacity(self.waiting.len());
        let mut spans = Vec::new();
        while let Some(Waiting { batch, commands, since, traces, done }) = self
            .waiting
            .pop_front_if(|w| waiters.is_empty() || entry.len() + w.batch.len() <= bytes_max)
        {
            let packed = Instant::now();
            queue.record(packed - since);
            for trace in traces {
                trace.record("queue", since..packed);
                spans.push(trace.begin("consensus"));
            }
            self.waiting_bytes -= batch.len();
            self.waiting_commands -= commands;
            encode_key(4, WireType::LengthDelimited, &mut entry);
            encode_varint(batch.len() as u64, &mut entry);
            entry.put(batch);
            waiters.push(done);
        }
        self.is_gathered &= !self.waiting.is_empty();
        (entry.freeze(), waiters, spans)
    }
}

impl Done {
    fn applied(self, outcome: BatchOutcome) {
        match self {
            Self::Local { .. } => self.tell(local_verdict(outcome)),
            Self::Remote { sequence, answers } => {
                let outcome = Some(remote_outcome(outcome));
                let _ = answers.send(ForwardReply { sequence, outcome });
            }
        }
    }

    pub(super) fn tell(self, verdict: Verdict) {
        match self {
            Self::Local { router, sequence, epoch } => {
                if let Some(router) = router.upgrade() {
                    router.complete(sequence, epoch, verdict);
                }
            }
            Self::Remote { sequence, answers } => {
                let outcome = Some(remote_verdict(verdict));
                let _ = answers.send(ForwardReply { sequence, outcome });
            }
        }
    }
}

fn local_verdict(outcome: BatchOutcome) -> Verdict {
    match outcome {
        BatchOutcome::Applied(replies) => Verdict::Replies(replies),
        BatchOutcome::Repeated(replies) => match resp::decode_replies(&replies) {
            Ok(replies) => Verdict::Replies(replies),
            Err(_) => Verdict::Forgotten,
        },
        BatchOutcome::Forgotten => Verdict::Forgotten,
        BatchOutcome::Gap => Verdict::Gap,
    }
}

fn remote_outcome(outcome: BatchOutcome) -> forward_reply::Outcome {
    use forward_reply::Outcome as Wire;
    match outcome {
        BatchOutcome::Applied(replies) => Wire::Replies(encode_replies(&replies)),
        BatchOutcome::Repeated(replies) => Wire::Replies(replies),
        BatchOutcome::Forgotten => Wire::Forgotten(proto::node::v1::Nothing {}),
        BatchOutcome::Gap => Wire::Gap(proto::node::v1::Nothing {}),
    }
}

fn remote_verdict(verdict: Verdict) -> forward_reply::Outcome {
    use forward_reply::Outcome as Wire;
    match verdict {
        Verdict::Replies(replies) => Wire::Replies(encode_replies(&replies)),
        Verdict::Forgotten => Wire::Forgotten(proto::node::v1::Nothing {}),
        Verdict::NotLeader => Wire::NotLeader(0),
        Verdict::Unknown => Wire::Unknown("outcome unknown".into()),
        Verdict::Gap => Wire::Gap(proto::node::v1::Nothing {}),
        Verdict::Refused(error) => Wire::Refused(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_hold_does_not_end_a_younger_one() {
        let mut holds = Holds::default();
        let older = holds.begin();
        holds.end(older);
        assert!(holds.is_free());
        let younger = holds.begin();
        // Its time is over, long after it was dropped.
        holds.end(older);
        assert!(!holds.is_free());
        let youngest = holds.begin();
        holds.end(younger);
        assert!(!holds.is_free());
        holds.end(youngest);
        assert!(holds.is_free());
    }
}
