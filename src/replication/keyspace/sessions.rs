//! Sessions: why a write that is sent twice is applied once.
//!
//! Each process that proposes writes is a session `(node, incarnation)` and numbers its batches.
//! The replicated state remembers, per node, the newest incarnation, the last batch applied, and
//! the answers that the proposer has not confirmed yet. A retry after a change of leader finds its
//! answer here instead of being applied again (Raft dissertation §6.3).
//!
//! Invariants
//! * `applied` grows only, within an incarnation; incarnations of a node grow only.
//! * Answers are kept for the batches `kept_from ..= applied`, at most [`ANSWERS_MAX`] of them.
//! * A batch that was applied in part blocks later ones until its proposer acknowledges it and resends the rest.
//! * All of it is replicated state: same log, same sessions.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};
use proto::log::v1::Origin;
use resp::{Protocol, Reply};
use storage::{Store, Txn};

/// Answers kept per session; a proposer has fewer batches than this unanswered.
pub const ANSWERS_MAX: u64 = 256;
/// Of one batch, about so many bytes of answers are kept. Whose answer does not fit learns from a retry only that
/// the write was applied.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// An answer that is this short always fits: to say that it does not would save nothing.
const SHORT_ANSWER_BYTES: usize = 256;

pub(super) const SESSIONS: &[u8] = b"session/";
const ANSWERS: &[u8] = b"answer/";

/// What a batch is to its session.
#[derive(Debug, PartialEq)]
pub enum Admission {
    /// The next one: apply it.
    Fresh,
    /// Applied before, with these answers.
    Repeated(Bytes),
    /// Applied before, or its session has ended; the answers are not kept.
    Forgotten,
    /// The batch it follows has not been applied.
    Gap,
}

#[derive(Debug, Default, Clone, Copy, PartialEq)]
struct Session {
    incarnation: u64,
    applied: u64,
    kept_from: u64,
    /// Only the first items of batch `applied` were applied. Never below feature level 5.
    is_partial: bool,
}

/// The sessions of all nodes; a copy in memory of what the store holds.
#[derive(Debug, Default, Clone)]
pub struct Sessions {
    by_node: BTreeMap<u64, Session>,
}

impl Sessions {
    /// Reads the sessions that a store holds.
    ///
    /// # Errors
    /// When the store fails or a session's record is damaged.
    pub fn load(store: &Store) -> io::Result<Self> {
        let mut by_node = BTreeMap::new();
        let mut damaged = false;
        let view = store.view(0, 0);
        let read = view.for_each_system(SESSIONS, |name, record| {
            match be_u64(name, SESSIONS.len()).zip(Session::decode(record)) {
                Some((node, session)) => drop(by_node.insert(node, session)),
                None => damaged = true,
            }
            ControlFlow::Continue(())
        });
        read.map_err(io::Error::other)?;
        if damaged {
            return Err(io::Error::other("the record of a session is damaged"));
        }
        Ok(Self { by_node })
    }

    /// Decides what to do with a batch, and forgets the answers its proposer has received.
    ///
    /// # Errors
    /// When the store fails.
    pub fn admit(&mut self, txn: &mut Txn<'_>, origin: &Origin) -> io::Result<Admission> {
        let known = self.by_node.get(&origin.node).copied().unwrap_or_default();
        if origin.incarnation < known.incarnation {
            return Ok(Admission::Forgotten);
        }
        let begins = origin.incarnation > known.incarnation;
        let mut session = if begins { Session::new(origin.incarnation) } else { known };
        if origin.sequence <= session.applied {
            return answer_of(txn, origin);
        }
        let would_overtake = session.is_partial && origin.acknowledged < session.applied;
        if origin.after > session.applied || would_overtake {
            return Ok(Admission::Gap);
        }
        if begins {
            let mut ended = known;
            ended.forget(txn, origin.node, known.applied);
        }
        session.forget(txn, origin.node, origin.acknowledged);
        self.by_node.insert(origin.node, Session { is_partial: false, ..session });
        Ok(Admission::Fresh)
    }

    /// Notes that the batch to be remembered next has items that were not applied.
    pub fn mark_partial(&mut self, origin: &Origin) {
        self.by_node.entry(origin.node).or_default().is_partial = true;
    }

    /// Records that a batch was applied, with its answers.
    pub fn remember(&mut self, txn: &mut Txn<'_>, origin: &Origin, answers: &[Reply]) {
        let session = self.by_node.entry(origin.node).or_default();
        let oldest = origin.sequence.saturating_sub(ANSWERS_MAX);
        // First: of the numbers that were left out since the last batch none has answers.
        session.forget(txn, origin.node, oldest);
        session.applied = origin.sequence;
        session.kept_from = session.kept_from.max(oldest + 1);
        txn.put_system(&answer_name(origin.node, origin.sequence), &kept(answers));
        txn.put_system(&session_name(origin.node), &session.encode());
    }

    /// Records that a batch was applied. A retry learns only that.
    pub fn remember_without_replies(&mut self, txn: &mut Txn<'_>, origin: &Origin) {
        self.remember(txn, origin, &[]);
        txn.delete_system(&answer_name(origin.node, origin.sequence));
    }
}

/// The newest incarnation of a node that a store knows; 0 if there is none.
///
/// # Errors
/// When the store fails or a session's record is damaged.
pub fn last_incarnation(store: &Store, node: u64) -> io::Result<u64> {
    Ok(Sessions::load(store)?.by_node.get(&node).map_or(0, |session| session.incarnation))
}

/// Ends the sessions of all nodes.
pub(super) fn forget_all(txn: &mut Txn<'_>) -> io::Result<()> {
    [SESSIONS, ANSWERS].into_iter().try_for_each(|prefix| delete_rows(txn, prefix))
}

/// Deletes the system rows whose names begin so.
pub(super) fn delete_rows(txn: &mut Txn<'_>, prefix: &[u8]) -> io::Result<()> {
    let mut names = Vec::new();
    let keep = |name: &[u8], _: &[u8]| {
        names.push(name.to_vec());
        ControlFlow::Continue(())
    };
    txn.view().for_each_system(prefix, keep).map_err(io::Error::other)?;
    names.iter().for_each(|name| txn.delete_system(name));
    Ok(())
}

/// The answers of a batch as they are kept. What is too long is not encoded to find that out.
fn kept(answers: &[Reply]) -> Bytes {
    let mut encoded = BytesMut::with_capacity(16 * answers.len());
    for answer in answers {
        let room = ANSWER_BYTES_MAX.saturating_sub(encoded.len()).max(SHORT_ANSWER_BYTES);
        match answer.held_bytes() <= room {
            true => resp::encode(answer, Protocol::Node, &mut encoded),
            false => resp::encode(&Reply::Error(super::forgotten()), Protocol::Node, &mut encoded),
        }
    }
    encoded.freeze()
}

fn answer_of(txn: &mut Txn<'_>, origin: &Origin) -> io::Result<Admission> {
    let name = answer_name(origin.node, origin.sequence);
    let replies = txn.get_system(&name).map_err(io::Error::other)?;
    Ok(replies.map_or(Admission::Forgotten, Admission::Repeated))
}

impl Session {
    fn new(incarnation: u64) -> Self {
        Self { incarnation, applied: 0, kept_from: 1, is_partial: false }
    }

    /// Drops the answers up to `through`.
    fn forget(&mut self, txn: &mut Txn<'_>, node: u64, through: u64) {
        let end = through.min(self.applied);
        for sequence in self.kept_from..=end {
            txn.delete_system(&answer_name(node, sequence));
        }
        self.kept_from = self.kept_from.max(end.saturating_add(1));
    }

    /// `tag, incarnation, applied, kept_from`, integers little-endian. The tag is 1, or 2 after a partial batch.
    fn encode(self) -> [u8; 25] {
        let mut record = [1 + u8::from(self.is_partial); 25];
        for (place, number) in
            record[1..].chunks_exact_mut(8).zip([self.incarnation, self.applied, self.kept_from])
        {
            place.copy_from_slice(&number.to_le_bytes());
        }
        record
    }

    fn decode(record: &[u8]) -> Option<Self> {
        let (tag @ (1 | 2), rest) = record.split_first().map(|(v, rest)| (*v, rest))? else {
            return None;
        };
        let mut numbers =
            rest.chunks_exact(8).map(|n| n.try_into().map(u64::from_le_bytes).unwrap_or(0));
        Some(Self {
            incarnation: numbers.next()?,
            applied: numbers.next()?,
            kept_from: numbers.next()?,
            is_partial: tag == 2,
        })
    }
}

fn be_u64(name: &[u8], at: usize) -> Option<u64> {
    name.get(at..at + 8)?.try_into().ok().map(u64::from_be_bytes)
}

fn session_name(node: u64) -> Vec<u8> {
    [SESSIONS, &node.to_be_bytes()].concat()
}

fn answer_name(node: u64, sequence: u64) -> Vec<u8> {
    [ANSWERS, &node.to_be_bytes(), &sequence.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use storage::{Options, Shared};

    use super::*;
    use crate::keyspace::encode_replies;

    /// Otherwise this never ends, and takes all memory.
    #[test]
    fn a_batch_may_have_any_number() {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(8 << 20)).expect("opens");
        let (mut txn, mut sessions) = (store.begin(), Sessions::default());
        for (incarnation, sequence) in [(1, 1), (1, u64::MAX), (2, 1)] {
            let origin = Origin { node: 1, incarnation, sequence, ..Origin::default() };
            let admission = sessions.admit(&mut txn, &origin).expect("reads");
            assert_eq!(admission, Admission::Fresh);
            sessions.remember(&mut txn, &origin, &[Reply::OK]);
            let again = sessions.admit(&mut txn, &origin).expect("reads");
            assert_eq!(again, Admission::Repeated(encode_replies(&[Reply::OK])));
        }
    }

    #[test]
    fn only_the_answer_that_does_not_fit_is_forgotten() {
        let bulk = |length| Reply::bulk(vec![b'x'; length]);
        let answers = [bulk(10 << 20), bulk(10 << 20), bulk(100_000)];
        let expected = [bulk(10 << 20), Reply::Error(crate::keyspace::forgotten()), bulk(100_000)];
        assert!(kept(&answers) == encode_replies(&expected));
    }
}
