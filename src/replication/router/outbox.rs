//! The outbox of a node: writes that wait, and batches that are on their way. No I/O here.

mod resume;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use prost::encoding::message;
use proto::log::put_item;
use proto::log::v1::{Item, Origin};
use raft::{Mutant, NodeId};
use resp::{Reply, ReplyError};

use super::rounds::Unanswered;
use super::{Awaited, RouterLimits};
use talus_base::telemetry::traces::{Parent, Span};

/// A write that has waited this long is part of a backlog.
const BACKLOG_AGE: Duration = Duration::from_millis(500);

/// Where batches go.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Route {
    /// This node leads.
    Local,
    /// Another node leads.
    Remote(NodeId),
}

/// What became of a batch.
#[derive(Debug)]
pub enum Verdict {
    /// Applied; one reply per command, or only for the first ones (see `resume`).
    Replies(Vec<Reply>),
    /// Applied before, its answers are no longer kept.
    Forgotten,
    /// Not proposed: the receiver does not lead.
    NotLeader,
    /// Proposed perhaps; nobody knows yet.
    Unknown,
    /// Not applied, because the batch before it was not.
    Gap,
    /// Refused for good, with nothing proposed.
    Refused(ReplyError),
}

/// A batch to be sent now.
#[derive(Debug)]
pub struct Shipment {
    /// Number of the batch.
    pub sequence: u64,
    /// The route's number; answers for older routes are stale.
    pub epoch: u64,
    /// Where to.
    pub route: Route,
    /// The encoded `talus.log.v1.Batch`.
    pub batch: Bytes,
    /// Commands in it.
    pub commands: usize,
    /// When the first of them was handed over.
    pub since: Instant,
    /// The traces that some of them belong to.
    pub traces: Vec<Parent>,
}

/// The writes of one connection that were handed over together.
#[derive(Debug)]
struct Ticket {
    replies: Awaited,
    /// Encoded size of the commands.
    bytes: usize,
    trace: Option<Box<Parent>>,
}

/// A batch from its first sending until its answer.
#[derive(Debug)]
struct Flight {
    sequence: u64,
    items: Bytes,
    tickets: Vec<Ticket>,
    /// The epoch in which it was last sent; none: it must be sent (again).
    sent: Option<u64>,
    /// What was sent last has left this node's hands. Until then it is known not to be proposed.
    departed: bool,
    /// Some sending of it may have been proposed.
    perhaps_proposed: bool,
    /// Of its last sending to another node, one for each trace.
    forwards: Vec<Span>,
    /// Set if the next round waits for this batch, which holds for at most one batch of a shard.
    round: Option<Unanswered>,
}

/// All writes of this node that are not answered yet.
#[derive(Debug)]
pub struct Outbox {
    node: NodeId,
    incarnation: u64,
    limits: RouterLimits,
    waiting: BytesMut,
    waiting_tickets: VecDeque<Ticket>,
    waiting_commands: usize,
    /// What waits belongs to a [round](super::Rounds) that has not set out.
    pub is_held: bool,
    flights: VecDeque<Flight>,
    flying_bytes: usize,
    last_sequence: u64,
    last_applied: u64,
    /// The leader has replied since the last check for progress.
    was_answered: bool,
    route: Option<Route>,
    epoch: u64,
    term: u64,
}

impl Outbox {
    /// An empty outbox that knows no leader yet.
    pub fn new(node: NodeId, incarnation: u64, limits: RouterLimits) -> Self {
        Self {
            node,
            incarnation,
            limits,
            waiting: BytesMut::new(),
            waiting_tickets: VecDeque::new(),
            waiting_commands: 0,
            is_held: false,
            flights: VecDeque::new(),
            flying_bytes: 0,
            last_sequence: 0,
            last_applied: 0,
            was_answered: false,
            route: None,
            epoch: 0,
            term: 0,
        }
    }

    /// Bytes of commands that wait or fly.
    pub fn bytes(&self) -> usize {
        self.waiting.len() + self.flying_bytes
    }

    /// Commands that are in no batch yet.
    pub fn waiting_commands(&self) -> usize {
        self.waiting_commands
    }

    /// Takes commands of one connection, one for each of the `replies`.
    pub fn accept<'i>(
        &mut self,
        items: impl IntoIterator<Item = &'i Item>,
        replies: Awaited,
        trace: Option<&Parent>,
    ) {
        let before = self.waiting.len();
        let commands = items.into_iter().map(|item| put_item(item, &mut self.waiting)).count();
        if commands != replies.count() {
            talus_base::fault::fatal(&"replies would go to the wrong commands");
        }
        self.waiting_commands += commands;
        let (bytes, trace) = (self.waiting.len() - before, trace.cloned().map(Box::new));
        self.waiting_tickets.push_back(Ticket { replies, bytes, trace });
    }

    /// Makes a batch of the held writes, which keeps `round` until it is answered. The next round does not wait for
    /// a shard that has a late batch, or that makes none because it has no leader or a full window.
    pub(super) fn release(&mut self, round: Unanswered) {
        self.is_held = false;
        let earlier = self.flights.len();
        if self.route.is_some() {
            self.board();
        }
        let is_late = self.flights.iter().filter_map(|f| f.round.as_ref()).any(Unanswered::is_late);
        if self.flights.len() > earlier && !is_late {
            self.flights.iter_mut().for_each(|flight| drop(flight.round.take()));
            self.flights[earlier].round = Some(round);
        }
    }

    /// The next batch that may be sent now, if any.
    pub fn next_shipment(&mut self) -> Option<Shipment> {
        let route = self.route?;
        self.board();
        let at = self.flights.iter().position(|f| f.sent.is_none())?;
        let after = self.before(at);
        let acknowledged = self.flights.front().map_or(self.last_sequence, |f| f.sequence - 1);
        let flight = self.flights.get_mut(at)?;
        flight.sent = Some(self.epoch);
        // What goes to another node leaves when the connection takes it: see `depart`.
        flight.departed = route == Route::Local;
        let origin = Origin {
            node: self.node,
            incarnation: self.incarnation,
            sequence: flight.sequence,
            after,
            acknowledged,
        };
        let batch = encode_batch(&origin, &flight.items);
        Some(Shipment {
            sequence: flight.sequence,
            epoch: self.epoch,
            route,
            batch,
            commands: flight.tickets.iter().map(|ticket| ticket.replies.count()).sum(),
            since: flight.tickets.first()?.replies.since,
            traces: flight.trace(route),
        })
    }

    /// The connection is about to carry away what was sent in `epoch`. False: it must not, for the
    /// batch is answered already or was sent again.
    pub fn depart(&mut self, sequence: u64, epoch: u64) -> bool {
        let Ok(at) = self.flights.binary_search_by_key(&sequence, |f| f.sequence) else {
            return false;
        };
        let flight = self.flights.get_mut(at).filter(|flight| flight.sent == Some(epoch));
        flight.map(|flight| flight.departed = true).is_some()
    }

    /// The batch that must be applied before the one at `at`.
    fn before(&self, at: usize) -> u64 {
        let previous = at.checked_sub(1).and_then(|p| self.flights.get(p));
        previous.map_or(self.last_applied, |f| f.sequence)
    }

    /// Makes a batch of what waits, if another one may fly.
    fn board(&mut self) {
        let full = self.flights.len() >= self.limits.batches_in_flight_max;
        if full || self.is_held || self.waiting_tickets.is_empty() {
            return;
        }
        self.last_sequence += 1;
        let (tickets, bytes) = self.take_tickets();
        let items = self.waiting.split_to(bytes).freeze();
        self.flying_bytes += items.len();
        self.flights.push_back(Flight {
            sequence: self.last_sequence,
            items,
            tickets,
            sent: None,
            departed: false,
            perhaps_proposed: false,
            forwards: Vec::new(),
            round: None,
        });
    }

    /// As many tickets as one batch may carry, at least one, and their bytes.
    fn take_tickets(&mut self) -> (Vec<Ticket>, usize) {
        let mut bytes = 0;
        let mut taken = 0;
        for ticket in &self.waiting_tickets {
            if taken > 0 && bytes + ticket.bytes > self.limits.batch_bytes_max {
                break;
            }
            bytes += ticket.bytes;
            self.waiting_commands -= ticket.replies.count();
            taken += 1;
        }
        (self.waiting_tickets.drain(..taken).collect(), bytes)
    }

    /// Takes note of what became of a batch that was sent in `epoch`.
    pub fn complete(&mut self, sequence: u64, epoch: u64, verdict: Verdict) {
        let Ok(at) = self.flights.binary_search_by_key(&sequence, |f| f.sequence) else { return };
        self.was_answered |= matches!(verdict, Verdict::Replies(_));
        match verdict {
            Verdict::Replies(replies) => self.answer(at, replies),
            Verdict::Forgotten => self.fail(at, &crate::keyspace::forgotten()),
            Verdict::Refused(error) => self.refuse(at, epoch, &error),
            // No earlier batch is pending, so there is nothing to wait for. A recovery may have lost the last applied one.
            Verdict::Gap if at == 0 => {
                self.last_applied = 0;
                self.send_again(at, epoch, false);
            }
            Verdict::NotLeader | Verdict::Gap => self.send_again(at, epoch, false),
            Verdict::Unknown => self.send_again(at, epoch, true),
        }
    }

    fn answer(&mut self, at: usize, replies: Vec<Reply>) {
        let Some(flight) = self.land(at) else { return };
        self.last_applied = self.last_applied.max(flight.sequence);
        if replies.len() < flight.tickets.iter().map(|ticket| ticket.replies.count()).sum() {
            return self.resume(at, flight, replies);
        }
        let mut replies = replies.into_iter();
        flight.tickets.into_iter().for_each(|ticket| ticket.replies.give(&mut replies));
    }

    /// Answers every command of a batch with one error.
    fn fail(&mut self, at: usize, error: &ReplyError) {
        if let Some(flight) = self.land(at) {
            flight.tickets.into_iter().for_each(|ticket| ticket.replies.fail(error));
        }
    }

    fn refuse(&mut self, at: usize, epoch: u64, error: &ReplyError) {
        let flight = self.flights.get(at);
        if flight.is_some_and(|f| f.perhaps_proposed || f.sent != Some(epoch)) {
            return self.send_again(at, epoch, false);
        }
        self.fail(at, error);
    }

    /// Takes a batch out of the air.
    fn land(&mut self, at: usize) -> Option<Flight> {
        let flight = self.flights.remove(at)?;
        self.flying_bytes -= flight.items.len();
        Some(flight)
    }

    fn send_again(&mut self, at: usize, epoch: u64, perhaps_proposed: bool) {
        let Some(flight) = self.flights.get_mut(at) else { return };
        flight.perhaps_proposed |= perhaps_proposed;
        if flight.sent == Some(epoch) {
            flight.sent = None;
            self.pause();
        }
    }

    /// Whoever said no says no again at once: the next tick or the next leader decides.
    fn pause(&mut self) {
        self.route = None;
    }

    /// What was sent in `epoch` must be sent again; what has departed may have been proposed.
    pub fn lost(&mut self, epoch: u64) {
        for flight in self.flights.iter_mut().filter(|f| f.sent == Some(epoch)) {
            flight.sent = None;
            flight.perhaps_proposed |= flight.departed;
        }
        if epoch == self.epoch {
            self.pause();
        }
    }

    /// Sends everything to this leader from now on.
    pub fn route_to(&mut self, term: u64, leader: Option<NodeId>) {
        let route = leader.map(|l| if l == self.node { Route::Local } else { Route::Remote(l) });
        if route == self.route && term == self.term {
            return;
        }
        let old = self.epoch;
        self.lost(old);
        self.epoch += 1;
        self.term = term;
        self.route = route;
    }

    /// Gives back the room of its largest batches. What is sent next has a new epoch.
    pub fn shrink(&mut self) {
        self.waiting = BytesMut::from(&self.waiting[..]);
        self.waiting_tickets.shrink_to_fit();
        self.flights.shrink_to_fit();
        self.lost(self.epoch);
    }

    /// True while nothing can be sent although something waits.
    pub fn stuck(&self) -> bool {
        self.route.is_none() && !(self.flights.is_empty() && self.waiting_tickets.is_empty())
    }

    /// Whether writes have been waiting for long, and the leader has replied to earlier ones since the previous call.
    pub fn has_backlog_advanced(&mut self, now: Instant) -> bool {
        let mut tickets =
            self.flights.iter().flat_map(|it| &it.tickets).chain(&self.waiting_tickets);
        let has_backlog = tickets.next().is_some_and(|it| it.replies.since + BACKLOG_AGE <= now);
        std::mem::take(&mut self.was_answered) && has_backlog
    }

    /// Fails the writes that are older than `timeout`, with `unsent` if they cannot have been proposed.
    pub fn expire(&mut self, now: Instant, timeout: Duration, unsent: fn() -> ReplyError) {
        let due = |t: &Ticket| t.replies.since + timeout <= now;
        while let Some(at) = self.flights.iter().position(|f| f.tickets.iter().all(due)) {
            let error = match self.flights.get(at) {
                Some(f) if f.perhaps_proposed || (f.sent.is_some() && f.departed) => uncertain(),
                _ => unsent(),
            };
            self.fail(at, &error);
        }
        while let Some(ticket) = self.waiting_tickets.pop_front_if(|t| due(t)) {
            self.waiting.advance(ticket.bytes);
            self.waiting_commands -= ticket.replies.count();
            ticket.replies.fail(&unsent());
        }
    }
}

/// What a client hears when nothing was proposed because there is no leader or no quorum.
pub fn no_leader() -> ReplyError {
    ReplyError::ClusterDown("no leader with a quorum; nothing was written".into())
}

/// The error for a write that timed out behind other writes before it was proposed.
pub fn shard_busy() -> ReplyError {
    let text = "timed out behind earlier writes (raft.write_timeout_ms, raft.busy_timeout_ms); nothing was written";
    ReplyError::ClusterDown(text.into())
}

/// What a client hears when the outcome of its write is unknown.
pub fn uncertain() -> ReplyError {
    if Mutant::WrongErrorClass.is_on() {
        return ReplyError::ClusterDown("the write was not proposed, or so".into());
    }
    ReplyError::Uncertain("the write was proposed, its outcome is unknown")
}

impl Flight {
    /// It is sent now: the spans within which its further way lies.
    fn trace(&mut self, route: Route) -> Vec<Parent> {
        self.forwards.clear();
        let traces = self.tickets.iter().filter_map(|ticket| ticket.trace.as_deref());
        let Route::Remote(leader) = route else { return traces.cloned().collect() };
        self.forwards.extend(traces.map(|trace| trace.begin("forward")));
        self.forwards.iter_mut().for_each(|span| span.set("talus.leader", leader as i64));
        self.forwards.iter().map(|span| span.own.clone()).collect()
    }
}

/// `Batch { origin, items }`; the items are encoded fields already.
fn encode_batch(origin: &Origin, items: &Bytes) -> Bytes {
    let mut batch = BytesMut::with_capacity(items.len() + 48);
    message::encode(1, origin, &mut batch);
    batch.extend_from_slice(items);
    batch.freeze()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const LEADER: Route = Route::Remote(2);

    fn outbox() -> Outbox {
        let limits = RouterLimits {
            waiting_bytes_max: 1 << 20,
            batch_bytes_max: 1 << 10,
            batches_in_flight_max: 4,
            timeout: Duration::from_secs(1),
        };
        let mut outbox = Outbox::new(1, 1, limits);
        outbox.route_to(1, Some(2));
        outbox
    }

    /// A write, and the batch that carries it to the leader.
    fn send(outbox: &mut Outbox) -> (impl Future<Output = Vec<Reply>> + use<>, Shipment) {
        let (replies, answer) = Awaited::new(1);
        outbox.accept(&[Item::default()], replies, None);
        let shipment = outbox.next_shipment().expect("it is sent");
        assert_eq!(shipment.route, LEADER);
        (answer, shipment)
    }

    /// What the client hears when its time is over.
    fn expired(outbox: &mut Outbox, answer: impl Future<Output = Vec<Reply>>) -> String {
        outbox.expire(Instant::now() + Duration::from_secs(2), outbox.limits.timeout, no_leader);
        let replies = answer.now_or_never().expect("answered");
        let Some(Reply::Error(error)) = replies.first() else { panic!("no error: {replies:?}") };
        error.to_string()
    }

    #[test]
    fn what_never_left_was_certainly_not_written() {
        let mut outbox = outbox();
        let (answer, shipment) = send(&mut outbox);
        outbox.lost(shipment.epoch);
        outbox.route_to(2, Some(2));
        let again = outbox.next_shipment().expect("it is sent again");
        assert!(!outbox.depart(shipment.sequence, shipment.epoch), "the old stream is closed");
        assert_eq!(expired(&mut outbox, answer), no_leader().to_string());
        assert!(!outbox.depart(again.sequence, again.epoch), "it is answered: it must not go");
    }

    #[test]
    fn what_has_left_is_uncertain_from_then_on() {
        let mut outbox = outbox();
        let (answer, shipment) = send(&mut outbox);
        assert!(outbox.depart(shipment.sequence, shipment.epoch));
        outbox.lost(shipment.epoch);
        outbox.route_to(2, Some(2));
        outbox.next_shipment().expect("it is sent again");
        assert_eq!(expired(&mut outbox, answer), uncertain().to_string());
    }

    #[test]
    fn a_refusal_makes_it_certain_again() {
        let mut outbox = outbox();
        let (answer, shipment) = send(&mut outbox);
        assert!(outbox.depart(shipment.sequence, shipment.epoch));
        outbox.complete(shipment.sequence, shipment.epoch, Verdict::NotLeader);
        assert_eq!(expired(&mut outbox, answer), no_leader().to_string());
    }

    #[test]
    fn what_is_held_stays_although_an_answer_makes_room() {
        let mut outbox = outbox();
        let (_answer, first) = send(&mut outbox);
        outbox.is_held = true;
        outbox.accept(&[Item::default()], Awaited::new(1).0, None);
        outbox.complete(first.sequence, first.epoch, Verdict::Replies(vec![Reply::OK]));
        assert!(outbox.next_shipment().is_none());
        outbox.is_held = false;
        assert_eq!(outbox.next_shipment().map(|it| it.sequence), Some(2));
    }

    #[test]
    fn the_end_of_a_stream_that_was_idle_does_not_concern_the_next() {
        let mut outbox = outbox();
        let (_answer, first) = send(&mut outbox);
        outbox.complete(first.sequence, first.epoch, Verdict::Replies(vec![Reply::OK]));
        outbox.shrink();
        outbox.route_to(1, Some(2));
        let (_answer, second) = send(&mut outbox);
        outbox.lost(first.epoch);
        assert!(outbox.depart(second.sequence, second.epoch));
    }
}
