//! Sessions of clients: why a write that a client sends twice, through any nodes, is applied once.
//!
//! [`super::sessions`] does that for what a node sends again. Here the client numbers its writes, and the state keeps
//! their answers (Raft dissertation §6.3). A session is opened by an item of its own, under a random id. So an unknown
//! one has been evicted, and is never taken for a new one.
//!
//! An answer lies in the slot that its number selects, until a higher number takes that. What the slot holds thus tells
//! of every number whether it is new, in whatever order they come.
//!
//! | system row | value; numbers are 8 bytes, big-endian |
//! |---|---|
//! | `clients` | sessions, bytes of their answers |
//! | `client/`, id | id of its user, log index of its last use, bytes of its answers, a bit for each slot in use |
//! | `client-answer/`, id, 1: slot | number, hash of the request, log index, the answer |
//!
//! Invariants
//! * No number of a session is applied twice. Whose answer is gone is told so.
//! * A session exists only for the user who has opened it.
//! * Who is evicted follows from the log alone.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use bytes::Bytes;
use proto::log::v1::Item;
use raft::Mutant;
use resp::{Reply, ReplyError};
use storage::Txn;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::items::is_deferral;
use super::{encode_replies, fault};

const TOTALS: &[u8] = b"clients";
const SESSIONS: &[u8] = b"client/";
pub(super) const ANSWERS: &[u8] = b"client-answer/";

const SLOTS: u64 = u64::BITS as u64;
/// A longer answer is not kept.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Part of what the log means, hence not a setting.
const LIMITS: Totals = Totals { sessions: 16_384, bytes: 256 << 20 };
/// An eviction looks at all sessions, so it makes room for many: one part of so many of a limit.
const EVICTED_PART: u64 = 64;
/// Below this feature level an eviction does not ask whose a session is.
const FAIR_EVICTION_LEVEL: u32 = 3;

/// A reply, and the log index at which it was first given.
type Answer = (Reply, u64);

/// Identifies a numbered write.
#[derive(Clone, Copy)]
pub(super) struct Number {
    pub session: u64,
    pub sequence: u64,
    /// See [`hash`].
    pub hash: u64,
}

impl Number {
    pub fn of(item: &Item) -> Self {
        Self { session: item.session, sequence: item.sequence, hash: hash(item) }
    }
}

/// Opens the session of an item, or has `apply` carry the item out unless that was done before.
pub(super) fn apply(
    txn: &mut Txn<'_>,
    user: u64,
    number: Number,
    apply: impl FnOnce(&mut Txn<'_>) -> io::Result<Reply>,
) -> io::Result<Answer> {
    apply_within(LIMITS, txn, user, number, apply)
}

fn apply_within(
    limits: Totals,
    txn: &mut Txn<'_>,
    user: u64,
    number: Number,
    apply: impl FnOnce(&mut Txn<'_>) -> io::Result<Reply>,
) -> io::Result<Answer> {
    let (id, now) = (number.session, txn.log_index());
    let mut session = match Session::read(txn, id)? {
        None if number.sequence == 0 => {
            return open(limits, txn, id, user).map(|reply| (reply, now));
        }
        Some(session) if session.user == user => session,
        _ => return Ok((no_session(), now)),
    };
    let slot = number.sequence % SLOTS;
    let old = txn.get_system(&answer_name(id, slot)).map_err(fault)?;
    if let Some(answer) = old.as_ref().map(|old| repeat(old, number, now)).transpose()?.flatten()
        && !Mutant::RetryWithoutDedup.is_on()
    {
        return Ok(answer);
    }
    let reply = apply(txn)?;
    // As with any other BUSY, the same request may be tried again.
    let may_retry =
        |error: &ReplyError| matches!(error, ReplyError::CrowdedOut) || is_deferral(error);
    if !matches!(&reply, Reply::Error(error) if may_retry(error)) {
        let row = [pack([number.sequence, number.hash, now]), kept(&reply).into()].concat();
        let growth = row.len() as i64 - old.map_or(0, |old| old.len() as i64);
        txn.put_system(&answer_name(id, slot), &row);
        session.used = now;
        session.bytes = session.bytes.saturating_add_signed(growth);
        session.slots |= 1 << slot;
        session.write(txn);
        Totals::add(limits, txn, 0, growth)?;
    }
    Ok((reply, now))
}

fn open(limits: Totals, txn: &mut Txn<'_>, id: u64, user: u64) -> io::Result<Reply> {
    Session { id, user, used: txn.log_index(), bytes: 0, slots: 0 }.write(txn);
    Totals::add(limits, txn, 1, 0)?;
    Ok(Reply::bulk(format!("{id:016x}")))
}

/// What an item hears by the row in its slot; nothing if it is new.
fn repeat(row: &Bytes, number: Number, now: u64) -> io::Result<Option<Answer>> {
    let ([sequence, request, index], answer) = unpack(row)?;
    Ok(if sequence < number.sequence {
        None
    } else if sequence > number.sequence {
        Some((no_answer(), now))
    } else if request != number.hash {
        Some((refusal("ERR this CLIENT SEQ was used for another request"), now))
    } else {
        let replies = resp::decode_replies(&row.slice_ref(answer)).ok();
        Some((replies.and_then(|mut it| it.pop()).unwrap_or_else(no_answer), index))
    })
}

fn kept(reply: &Reply) -> Bytes {
    match reply.held_bytes() <= ANSWER_BYTES_MAX {
        true => encode_replies(std::slice::from_ref(reply)),
        false => encode_replies(&[no_answer()]),
    }
}

/// Not of what is watched: that is gone with the connection of the first attempt.
pub(super) fn hash(item: &Item) -> u64 {
    let words = item.requests.iter().flat_map(|request| &request.args);
    words.fold(item.db.into(), |hash, word| xxh3_64_with_seed(word, hash))
}

fn no_session() -> Reply {
    refusal(
        "NOSESSION the session is unknown or was evicted; earlier attempts may have been applied",
    )
}

fn no_answer() -> Reply {
    refusal("NOANSWER an earlier attempt may have been applied, but its answer is not kept")
}

fn refusal(text: &str) -> Reply {
    Reply::Error(ReplyError::Raw(text.into()))
}

/// The row of a session.
#[derive(Debug, Clone, Copy)]
struct Session {
    id: u64,
    user: u64,
    used: u64,
    bytes: u64,
    slots: u64,
}

impl Session {
    fn read(txn: &Txn<'_>, id: u64) -> io::Result<Option<Self>> {
        let name = session_name(id);
        txn.get_system(&name).map_err(fault)?.map(|row| Self::decode(&name, &row)).transpose()
    }

    fn all(txn: &Txn<'_>) -> io::Result<Vec<Self>> {
        let mut sessions = Vec::new();
        let read = txn.view().for_each_system(SESSIONS, |name, row| {
            sessions.push(Self::decode(name, row));
            ControlFlow::Continue(())
        });
        read.map_err(fault)?;
        sessions.into_iter().collect()
    }

    fn decode(name: &[u8], row: &[u8]) -> io::Result<Self> {
        let ([id], _) = unpack(&name[SESSIONS.len()..])?;
        let ([user, used, bytes, slots], _) = unpack(row)?;
        Ok(Self { id, user, used, bytes, slots })
    }

    fn write(&self, txn: &mut Txn<'_>) {
        let row = pack([self.user, self.used, self.bytes, self.slots]);
        txn.put_system(&session_name(self.id), &row);
    }

    fn delete(&self, txn: &mut Txn<'_>) {
        for slot in (0..SLOTS).filter(|slot| self.slots & (1 << slot) != 0) {
            txn.delete_system(&answer_name(self.id, slot));
        }
        txn.delete_system(&session_name(self.id));
    }
}

/// What all sessions take together.
#[derive(Debug, Clone, Copy)]
struct Totals {
    sessions: u64,
    bytes: u64,
}

impl Totals {
    /// Counts what was added, and evicts what is too much: of too many sessions those that have not written for
    /// longest, of too many bytes the largest, lest one client with long answers drive all others out.
    fn add(limits: Self, txn: &mut Txn<'_>, sessions: u64, bytes: i64) -> io::Result<()> {
        let row = txn.get_system(TOTALS).map_err(fault)?;
        let old = row.map_or(Ok([0; 2]), |row| unpack(&row).map(|(numbers, _)| numbers))?;
        let mut new =
            Self { sessions: old[0] + sessions, bytes: old[1].saturating_add_signed(bytes) };
        new.evict(txn, limits, |totals| totals.sessions, |session| session.used)?;
        new.evict(txn, limits, |totals| totals.bytes, |session| u64::MAX - session.bytes)?;
        txn.put_system(TOTALS, &pack([new.sessions, new.bytes]));
        Ok(())
    }

    /// If a measure is above its limit, deletes sessions from the lowest rank on.
    fn evict(
        &mut self,
        txn: &mut Txn<'_>,
        limits: Self,
        measure: fn(&Self) -> u64,
        rank: fn(&Session) -> u64,
    ) -> io::Result<()> {
        let limit = measure(&limits);
        if measure(self) <= limit {
            return Ok(());
        }
        let mut sessions = Session::all(txn)?;
        sessions.sort_by_key(rank);
        if txn.level() >= FAIR_EVICTION_LEVEL {
            heaviest_users_first(&mut sessions, measure);
        }
        for session in sessions {
            session.delete(txn);
            (self.sessions, self.bytes) = (self.sessions - 1, self.bytes - session.bytes);
            if measure(self) <= limit - limit / EVICTED_PART {
                break;
            }
        }
        Ok(())
    }
}

/// Orders sessions by what their user has left when their turn comes, so that nobody drives out one who has less.
fn heaviest_users_first(sessions: &mut [Session], measure: fn(&Totals) -> u64) {
    let (mut by_user, mut left) = (BTreeMap::new(), BTreeMap::new());
    for session in sessions.iter().rev() {
        let held = by_user.entry(session.user).or_insert(0);
        *held += measure(&Totals { sessions: 1, bytes: session.bytes });
        left.insert(session.id, *held);
    }
    sessions.sort_by_key(|session| Reverse(left[&session.id]));
}

fn session_name(id: u64) -> Vec<u8> {
    [SESSIONS, &id.to_be_bytes()].concat()
}

fn answer_name(id: u64, slot: u64) -> Vec<u8> {
    [ANSWERS, &id.to_be_bytes(), &[slot as u8]].concat()
}

fn pack<const N: usize>(numbers: [u64; N]) -> Vec<u8> {
    numbers.map(u64::to_be_bytes).concat()
}

/// The first numbers of a row, and its rest.
fn unpack<const N: usize>(row: &[u8]) -> io::Result<([u64; N], &[u8])> {
    let numbers = row.as_chunks().0.first_chunk::<N>();
    let numbers =
        numbers.ok_or_else(|| io::Error::other("a row of a client's session is damaged"))?;
    Ok((numbers.map(u64::from_be_bytes), &row[8 * N..]))
}

#[cfg(test)]
mod tests {
    use proto::log::v1::Request;
    use storage::{Options, Shared, Store};

    use super::*;

    const USER: u64 = 7;

    /// Items, each in an entry and a commit of its own.
    struct Log {
        store: std::sync::Arc<Store>,
        index: u64,
        _dir: tempfile::TempDir,
    }

    impl Log {
        const LIMITS: Totals = Totals { sessions: 3, bytes: 10_000 };

        fn with_sessions(ids: &[u64]) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let options = Options { background: false, ..Options::default() };
            let store = Store::open(dir.path(), &options, &Shared::new(8 << 20)).unwrap();
            let mut log = Self { store, index: 0, _dir: dir };
            ids.iter().for_each(|id| drop(log.write(*id, 0, Reply::OK)));
            log
        }

        /// A write that answers `reply` if it is applied.
        fn write(&mut self, session: u64, sequence: u64, reply: Reply) -> Answer {
            self.apply(USER, &Item { session, sequence, ..Item::default() }, reply)
        }

        fn apply(&mut self, user: u64, item: &Item, reply: Reply) -> Answer {
            self.index += 1;
            let mut txn = self.store.begin();
            txn.set_entry(self.index, 0, 0);
            let answer =
                apply_within(Self::LIMITS, &mut txn, user, Number::of(item), |_| Ok(reply))
                    .unwrap();
            self.store.commit(txn, Bytes::new()).unwrap();
            answer
        }

        fn rows(&self) -> usize {
            let mut rows = 0;
            let count = |_: &[u8], _: &[u8]| {
                rows += 1;
                ControlFlow::Continue(())
            };
            self.store.view(0, 0).for_each_system(b"client", count).unwrap();
            rows
        }
    }

    #[test]
    fn numbers_count_once_in_any_order_until_their_slot_is_taken() {
        let mut log = Log::with_sessions(&[1]);
        let second = log.write(1, 2, Reply::Integer(2));
        assert_eq!(log.write(1, 1, Reply::Integer(1)).0, Reply::Integer(1));
        assert_eq!(log.write(1, 1 + SLOTS, Reply::OK).0, Reply::OK);
        assert_eq!(log.write(1, 2, Reply::OK), second, "with the index of the first time");
        assert_eq!(log.write(1, 1, Reply::OK).0, no_answer());
    }

    #[test]
    fn an_answer_is_only_for_the_same_user_and_request() {
        let mut log = Log::with_sessions(&[1]);
        let item = |word| {
            let requests = vec![Request { args: vec![Bytes::from(word)] }];
            Item { session: 1, sequence: 1, requests, ..Item::default() }
        };
        log.apply(USER, &item("a"), Reply::bulk("secret"));
        assert_eq!(log.apply(USER + 1, &item("a"), Reply::OK).0, no_session());
        assert!(log.apply(USER, &item("b"), Reply::OK).0.is_error());
        assert_eq!(log.apply(USER, &item("a"), Reply::OK).0, Reply::bulk("secret"));
    }

    #[test]
    fn who_was_crowded_out_may_try_again_but_not_a_script_that_says_so() {
        let mut log = Log::with_sessions(&[1]);
        log.write(1, 1, Reply::Error(ReplyError::CrowdedOut));
        assert_eq!(log.write(1, 1, Reply::OK).0, Reply::OK);
        let said = log.write(1, 2, refusal(&ReplyError::CrowdedOut.to_string()));
        assert_eq!(log.write(1, 2, Reply::OK), said);
    }

    #[test]
    fn a_long_answer_is_given_once() {
        let (mut log, long) = (Log::with_sessions(&[1]), Reply::bulk(vec![0; ANSWER_BYTES_MAX]));
        assert!(log.write(1, 1, long.clone()).0 == long);
        assert_eq!(log.write(1, 1, Reply::OK).0, no_answer());
    }

    #[test]
    fn of_too_many_sessions_the_idlest_goes_with_its_answers() {
        let mut log = Log::with_sessions(&[1, 2, 3]);
        for id in [2, 1, 3] {
            log.write(id, 1, Reply::count(id));
        }
        log.store.drain().unwrap();
        log.write(4, 0, Reply::OK);
        assert_eq!(log.write(2, 1, Reply::OK).0, no_session());
        assert_eq!(log.write(1, 1, Reply::OK).0, Reply::Integer(1));
        assert_eq!(log.rows(), 1 + 3 + 2);
    }

    #[test]
    fn who_opens_too_many_sessions_loses_its_own() {
        let mut log = Log::with_sessions(&[1]);
        let mut txn = log.store.begin();
        txn.set_level(FAIR_EVICTION_LEVEL);
        log.store.commit(txn, Bytes::new()).unwrap();
        for session in 2..9 {
            log.apply(USER + 1, &Item { session, ..Item::default() }, Reply::OK);
        }
        assert_eq!(log.write(1, 1, Reply::OK).0, Reply::OK);
        assert_eq!(log.rows(), 1 + 3 + 1);
    }

    #[test]
    fn of_too_many_bytes_the_largest_goes() {
        let mut log = Log::with_sessions(&[1, 2]);
        let bulk = |bytes| Reply::bulk(vec![0; bytes]);
        log.write(1, 1, Reply::Integer(1));
        for round in 0..5 {
            assert_eq!(log.write(2, 1 + round * SLOTS, bulk(6000)).0, bulk(6000), "one slot");
        }
        log.write(1, 2, bulk(5000));
        assert_eq!(log.write(2, 2, Reply::OK).0, no_session());
        assert_eq!(log.write(1, 1, Reply::OK).0, Reply::Integer(1));
    }
}
