//! What a session should be told about a batch, kept in the plainest way: all answers in a map.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::Message;
use proto::log::v1::{Batch, Entry, Origin};
use raft::Committed;
use resp::Reply;

use super::replica::brief;
use crate::keyspace::{BatchOutcome, Outcome, encode_replies};

/// Answers are kept for so many numbers before the last one.
const KEPT: u64 = 256;

#[derive(Default, Clone)]
struct Session {
    incarnation: u64,
    applied: u64,
    answers: BTreeMap<u64, Bytes>,
}

/// The sessions of all nodes.
#[derive(Default)]
pub struct Sessions {
    by_node: BTreeMap<u64, Session>,
    /// How often each key was incremented.
    counts: BTreeMap<Bytes, i64>,
}

impl Sessions {
    /// Fails unless an entry came to what it should: of the requests, only INCR is looked at.
    pub fn check(&mut self, entry: &Committed, outcome: &Outcome) {
        let entry = Entry::decode(entry.command.clone().unwrap_or_default()).unwrap();
        assert_eq!(entry.batches.len(), outcome.len());
        for (batch, outcome) in entry.batches.iter().zip(outcome) {
            match batch.origin.as_ref().and_then(|origin| self.admit(origin)) {
                Some(due) => assert_eq!(brief(outcome), brief(&due), "{:?}", batch.origin),
                None => self.check_applied(batch, outcome),
            }
        }
    }

    fn check_applied(&mut self, batch: &Batch, outcome: &BatchOutcome) {
        let BatchOutcome::Applied(replies) = outcome else {
            panic!("{outcome:?} for a batch to be applied: {:?}", batch.origin)
        };
        let requests = batch.items.iter().flat_map(|item| &item.requests);
        for (request, reply) in requests.zip(replies).filter(|(it, _)| it.args[0] == "INCR") {
            let count = self.counts.entry(request.args[1].clone()).or_default();
            *count += 1;
            assert_eq!(*reply, Reply::Integer(*count), "{request:?}");
        }
        if let Some(origin) = &batch.origin {
            self.remember(origin, encode_replies(replies));
        }
    }

    /// What becomes of a batch; nothing if it is to be applied.
    fn admit(&mut self, origin: &Origin) -> Option<BatchOutcome> {
        let mut session = self.by_node.get(&origin.node).cloned().unwrap_or_default();
        if origin.incarnation < session.incarnation {
            return Some(BatchOutcome::Forgotten);
        }
        if origin.incarnation > session.incarnation {
            session = Session { incarnation: origin.incarnation, ..Session::default() };
        }
        if origin.sequence <= session.applied {
            let answer = session.answers.get(&origin.sequence).cloned();
            return Some(answer.map_or(BatchOutcome::Forgotten, BatchOutcome::Repeated));
        }
        if origin.after > session.applied {
            return Some(BatchOutcome::Gap);
        }
        session.answers.retain(|sequence, _| *sequence > origin.acknowledged);
        self.by_node.insert(origin.node, session);
        None
    }

    /// Takes note that a batch was applied, with these answers.
    fn remember(&mut self, origin: &Origin, answer: Bytes) {
        let session = self.by_node.get_mut(&origin.node).unwrap();
        session.applied = origin.sequence;
        session.answers.retain(|sequence, _| sequence + KEPT > origin.sequence);
        session.answers.insert(origin.sequence, answer);
    }
}
