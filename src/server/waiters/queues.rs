//! The queues of waiters: one for each key and for what is wanted there. No I/O here.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use storage::{Header, Kind, Touched};
use tokio::sync::{Notify, watch};

use super::TURN_MAX;
use talus_base::clock::now;
use talus_commands::{Wait, Want};
use talus_replication::keyspace::Attempt;

/// So many of one queue ask at the same time.
const ASKING_MAX: u64 = 64;

/// Keeps writers waiting for their answers, until no queue has it any more.
type Hold = Arc<watch::Sender<()>>;
/// The queues of one database, by key.
type Keys = HashMap<Bytes, BTreeMap<Want, Queue>>;

/// All queues.
#[derive(Default)]
pub struct Queues {
    dbs: BTreeMap<u32, Keys>,
    waiters: HashMap<u64, Waiter>,
    /// The waiters of this node, also before they are in a queue.
    own: HashMap<u64, Arc<Notify>>,
    /// Whether some queue may have a `turn`.
    has_turns: bool,
    /// The newest run of each node.
    incarnations: BTreeMap<u64, u64>,
    last_ticket: u64,
    /// Counts the changes of keys that have a queue.
    changes: u64,
    /// Keys where it may be somebody's turn now.
    changed: BTreeSet<(u32, Bytes)>,
}

#[derive(Default)]
struct Queue {
    /// By ticket.
    waiters: BTreeMap<u64, u64>,
    /// For how many of them there may be something.
    ready: u64,
    /// The value of [`Queues::changes`] after the last change of its key.
    last_change: u64,
    /// The waiter whose turn it is, and since when.
    turn: Option<(u64, Instant)>,
    holds: Vec<Hold>,
}

struct Waiter {
    ticket: u64,
    node: u64,
    db: u32,
    keys: BTreeSet<Bytes>,
    want: Want,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Asleep,
    Woken,
    /// Its attempt is on the way to the log.
    Asking,
}

impl Queues {
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty() && self.own.is_empty()
    }

    pub fn key_count(&self) -> usize {
        self.dbs.values().map(Keys::len).sum()
    }

    pub fn group_key_count(&self) -> usize {
        let keys = self.dbs.values().flat_map(|keys| keys.values());
        keys.filter(|queues| queues.keys().any(|want| matches!(want, Want::Delivery(..)))).count()
    }

    /// A client of this node may have to wait.
    pub fn expect(&mut self, id: u64, wake: Arc<Notify>) {
        self.own.insert(id, wake);
    }

    /// It waits no more.
    pub fn forget(&mut self, id: u64) {
        self.own.remove(&id);
        self.leave(id);
    }

    /// Puts a waiter at the end of its queues, unless it has a place there.
    pub fn join(&mut self, id: u64, node: u64, db: u32, wait: &Wait) {
        if self.waiters.contains_key(&id) {
            return;
        }
        self.last_ticket += 1;
        // Copies: as they are, they would keep a whole entry in memory.
        let keys: BTreeSet<_> = wait.keys.iter().map(|key| Bytes::copy_from_slice(key)).collect();
        let want = match &wait.want {
            Want::Delivery(group) => Want::Delivery(Bytes::copy_from_slice(group)),
            other => other.clone(),
        };
        for key in &keys {
            let queues = self.dbs.entry(db).or_default().entry(key.clone()).or_default();
            queues.entry(want.clone()).or_default().waiters.insert(self.last_ticket, id);
        }
        let (ticket, state) = (self.last_ticket, State::Asleep);
        self.waiters.insert(id, Waiter { ticket, node, db, keys, want, state });
    }

    /// Takes a waiter out of its queues. Returns their holds.
    fn leave(&mut self, id: u64) -> Vec<Hold> {
        let mut holds = Vec::new();
        self.for_queues_of(id, |waiter, queue| {
            queue.waiters.remove(&waiter.ticket);
            holds.extend(queue.holds.iter().filter(|hold| !hold.is_closed()).cloned());
        });
        self.waiters.remove(&id);
        holds
    }

    fn for_queues_of(&mut self, id: u64, mut change: impl FnMut(&mut Waiter, &mut Queue)) {
        let Some(waiter) = self.waiters.get_mut(&id) else { return };
        let keys = self.dbs.entry(waiter.db).or_default();
        for key in waiter.keys.clone() {
            let queue = keys.get_mut(&key).and_then(|queues| queues.get_mut(&waiter.want));
            change(waiter, queue.expect("a queue is there for as long as somebody is in it"));
            self.changed.insert((waiter.db, key));
        }
    }

    /// A waiter that was woken has handed its attempt over.
    pub fn has_asked(&mut self, id: u64) {
        self.for_queues_of(id, |waiter, _| {
            if waiter.state == State::Woken {
                waiter.state = State::Asking;
            }
        });
    }

    /// A cross-shard waiter starts an attempt, and keeps any turn until it ends. Returns the number of changes so far.
    pub fn begin_attempt(&mut self, id: u64, db: u32, wait: &Wait) -> u64 {
        self.join(id, 0, db, wait);
        self.for_queues_of(id, |waiter, _| waiter.state = State::Woken);
        self.changes
    }

    /// That attempt found nothing. It saw the first `mark` changes, but it may have missed later ones.
    pub fn found_nothing(&mut self, id: u64, db: u32, wait: &Wait, mark: u64) {
        // While a slow waiter is out of its queues, changes of its keys may go unnoticed.
        if let Some(wake) = self.own.get(&id).filter(|_| !self.waiters.contains_key(&id)) {
            wake.notify_one();
        }
        self.join(id, 0, db, wait);
        self.for_queues_of(id, |waiter, queue| {
            waiter.state = State::Asleep;
            queue.turn = queue.turn.filter(|(whose, _)| *whose != id);
            if queue.last_change <= mark {
                queue.ready = 0;
            }
        });
    }

    /// Takes note of changes and attempts in the order in which they were applied.
    pub fn follow(&mut self, touched: &Touched, attempts: Vec<Attempt>) {
        let (mut changes, mut seen) = (touched.changes(), 0);
        for attempt in attempts {
            self.note_all(changes.by_ref().take(attempt.changes.start - seen), &[]);
            self.note_run(attempt.node, attempt.incarnation);
            let own = changes.by_ref().take(attempt.changes.len());
            let holds = if attempt.wait.is_none() { self.leave(attempt.waiter) } else { vec![] };
            self.note_all(own, &holds);
            self.sleep(&attempt);
            seen = attempt.changes.end;
        }
        if !self.waiters.is_empty() {
            self.note_all(changes, &[]);
        }
    }

    /// If an attempt was in vain, there is nothing for those behind it either.
    fn sleep(&mut self, attempt: &Attempt) {
        let Some(wait) = &attempt.wait else { return };
        self.join(attempt.waiter, attempt.node, attempt.db, wait);
        self.for_queues_of(attempt.waiter, |waiter, queue| {
            (waiter.state, queue.ready, queue.turn) = (State::Asleep, 0, None);
        });
    }

    /// `holds` last until those are served, too, whom these changes wake.
    fn note_all<'c>(
        &mut self,
        changes: impl Iterator<Item = (&'c [u8], &'c storage::Change)>,
        holds: &[Hold],
    ) {
        // What has no name brings nothing; attempts of consumers would wake each other without end.
        for (key, change) in changes.filter(|(_, change)| !change.event.is_empty()) {
            self.note(change.db, key, change.after.map(|kind| (kind, change.size)));
            for hold in holds {
                let lacks = |it: &&mut Queue| !it.holds.iter().any(|its| Arc::ptr_eq(its, hold));
                self.ready(change.db, key).filter(lacks).for_each(|it| it.holds.push(hold.clone()));
            }
        }
    }

    /// A key holds so many elements of a kind now, or nothing.
    fn note(&mut self, db: u32, key: &[u8], now: Option<(Kind, u64)>) {
        let Some(queues) = self.dbs.get_mut(&db).and_then(|keys| keys.get_mut(key)) else { return };
        self.changes += 1;
        for (want, queue) in queues {
            queue.last_change = self.changes;
            let before = queue.ready;
            queue.ready = match (want, now) {
                (Want::Element, Some((Kind::List, len))) => len,
                (Want::Member, Some((Kind::SortedSet, len))) => len,
                // Only an attempt tells how far a group has got, or that it is gone.
                (Want::Delivery(_), _) | (Want::Entry, Some((Kind::Stream, _))) => 1,
                _ => 0,
            };
            if queue.ready != before {
                self.changed.insert((db, Bytes::copy_from_slice(key)));
            }
        }
    }

    /// Any key of a database may have changed.
    pub fn look_again(&mut self, db: u32, header: impl Fn(&[u8]) -> Option<Header>) {
        let keys: Vec<_> = self.dbs.get(&db).into_iter().flat_map(Keys::keys).cloned().collect();
        for key in keys {
            self.note(db, &key, header(&key).map(|header| (header.kind, header.size)));
        }
    }

    /// The clients of a node have gone with its process.
    fn note_run(&mut self, node: u64, incarnation: u64) {
        if self.incarnations.insert(node, incarnation).is_some_and(|last| last != incarnation) {
            self.pass_over(|other| other == node);
        }
    }

    /// Takes waiters out of the queues that did not take their turn: one of this node until it asks again, and
    /// of another node all.
    pub fn pass_over_silent(&mut self, now: Instant) {
        if !self.has_turns {
            return;
        }
        let queues = self.dbs.values().flat_map(Keys::values).flat_map(BTreeMap::values);
        let turns: Vec<_> = queues.filter_map(|queue| queue.turn).collect();
        self.has_turns = !turns.is_empty();
        let late = turns.iter().filter(|(_, since)| now >= *since + TURN_MAX);
        let (own, others): (Vec<_>, Vec<_>) =
            late.map(|(id, _)| *id).partition(|id| self.own.contains_key(id));
        let silent: BTreeSet<_> = others.iter().map(|id| self.waiters[id].node).collect();
        own.into_iter().for_each(|id| drop(self.leave(id)));
        if !silent.is_empty() {
            self.pass_over(|node| silent.contains(&node));
        }
    }

    /// Takes the waiters of other nodes out of the queues.
    pub fn pass_over(&mut self, is_gone: impl Fn(u64) -> bool) {
        let others = self.waiters.iter().filter(|(id, _)| !self.own.contains_key(id));
        let gone: Vec<_> = others.filter(|(_, it)| is_gone(it.node)).map(|(id, _)| *id).collect();
        gone.into_iter().for_each(|id| drop(self.leave(id)));
    }

    /// Forgets the waiters of other nodes, and wakes all of this one.
    pub fn begin_anew(&mut self) {
        self.pass_over(|_| true);
        self.own.values().for_each(|wake| wake.notify_one());
    }

    /// Wakes the waiters of this node that wait under certain keys, and those whose attempt it has not seen.
    pub fn wake_own(&self, concerns: impl Fn(&[u8]) -> bool) {
        for (id, wake) in &self.own {
            if self.waiters.get(id).is_none_or(|it| it.keys.iter().any(|key| concerns(key))) {
                wake.notify_one();
            }
        }
    }

    /// Whether anybody waits to take something from a key.
    pub fn has_takers(&self, db: u32, key: &[u8]) -> bool {
        let queues = self.dbs.get(&db).and_then(|keys| keys.get(key));
        queues.is_some_and(|queues| queues.keys().any(|want| *want != Want::Entry))
    }

    /// What closes when there is nothing under a key any more that somebody waits for.
    pub fn hold(&mut self, db: u32, key: &[u8]) -> Vec<watch::Receiver<()>> {
        let subscribe = |queue: &mut Queue| {
            queue.holds.retain(|hold| !hold.is_closed());
            if queue.holds.is_empty() {
                queue.holds.push(Hold::default());
            }
            queue.holds[0].subscribe()
        };
        self.ready(db, key).map(subscribe).collect()
    }

    /// The queues of a key in which somebody can be served.
    fn ready(&mut self, db: u32, key: &[u8]) -> impl Iterator<Item = &mut Queue> {
        let queues = self.dbs.get_mut(&db).and_then(|keys| keys.get_mut(key));
        queues.into_iter().flat_map(BTreeMap::values_mut).filter(|queue| queue.ready > 0)
    }

    /// Wakes whose turn it has become, and gives up queues that are empty.
    pub fn give_turns(&mut self) {
        while let Some((db, key)) = self.changed.pop_first() {
            let Some(mut queues) = self.dbs.entry(db).or_default().remove(&key) else { continue };
            queues.retain(|_, queue| !queue.waiters.is_empty());
            for (want, queue) in &mut queues {
                if *want == Want::Entry {
                    self.wake_readers(queue)
                } else {
                    self.wake_next(queue)
                }
                if queue.ready == 0 {
                    queue.holds.clear();
                }
            }
            if !queues.is_empty() {
                self.dbs.entry(db).or_default().insert(key, queues);
            }
        }
    }

    /// Readers take nothing from each other.
    fn wake_readers(&self, queue: &mut Queue) {
        if std::mem::take(&mut queue.ready) > 0 {
            queue.waiters.values().for_each(|id| self.own[id].notify_one());
        }
    }

    /// One after the other, so that their attempts reach the log in their order.
    fn wake_next(&mut self, queue: &mut Queue) {
        let turn = queue.turn.take();
        let mut ready = queue.waiters.values().take(queue.ready.min(ASKING_MAX) as usize);
        let Some(id) = ready.find(|id| self.waiters[id].state != State::Asking) else { return };
        let waiter = self.waiters.get_mut(id).expect("it was just looked at");
        if let Some(wake) = self.own.get(id).filter(|_| waiter.state == State::Asleep) {
            waiter.state = State::Woken;
            wake.notify_one();
        }
        if queue.waiters.values().next() == Some(id) {
            queue.turn = turn.filter(|(whose, _)| whose == id).or(Some((*id, now())));
            self.has_turns = true;
        }
    }
}
