//! Where in the log a connection's writes are, for its reads at the level `session` and for `CLIENT LASTINDEX`.
//!
//! The log tells the index of a write only to those who ask with it. Of any other write nothing is known but that a
//! barrier covers it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use resp::{Reply, ReplyError};

/// That of one connection. Only that connection changes it, and a change of cluster.
#[derive(Default)]
pub struct Position {
    /// The highest index of its writes and tokens.
    highest: AtomicU64,
    /// Whether it has written at an unknown index since its last barrier.
    needs_barrier: AtomicBool,
    /// The index of its last write; 0 if that is unknown.
    last: AtomicU64,
    /// CLIENT LASTINDEX ON or ATTRIBUTE.
    is_shown: AtomicBool,
    /// The latter. Most libraries take an attribute for an error of the protocol.
    is_attached: AtomicBool,
}

impl Position {
    /// Takes the log's reply to a write, and returns it without its index.
    pub fn note(&self, reply: Reply) -> Reply {
        let (reply, index) = reply.split_index();
        self.last.store(index.unwrap_or(0), Relaxed);
        match (index, &reply) {
            (Some(index), _) => self.include(index),
            // Nothing was written, so reads need not wait for the quorum that is missing.
            (_, Reply::Error(ReplyError::ClusterDown(_))) => {}
            _ => self.needs_barrier.store(true, Relaxed),
        }
        reply
    }

    /// The reply to the last write as the client has asked for it.
    pub fn show(&self, reply: Reply) -> Reply {
        match self.last() {
            Some(index) if self.is_attached.load(Relaxed) && !reply.is_error() => {
                reply.with_index(index)
            }
            _ => reply,
        }
    }

    /// Its reads are to see the log up to an index.
    pub fn include(&self, index: u64) {
        self.highest.fetch_max(index, Relaxed);
    }

    /// How far they are to see it, at least.
    pub fn highest(&self) -> u64 {
        self.highest.load(Relaxed)
    }

    /// Whether they need a barrier, too.
    pub fn needs_barrier(&self) -> bool {
        self.needs_barrier.load(Relaxed)
    }

    /// They have had it.
    pub fn note_barrier(&self) {
        self.needs_barrier.store(false, Relaxed);
    }

    /// The index of its last write, if the log has told it.
    pub fn last(&self) -> Option<u64> {
        Some(self.last.load(Relaxed)).filter(|index| *index > 0)
    }

    /// Whether the client wants to know indexes.
    pub fn is_shown(&self) -> bool {
        self.is_shown.load(Relaxed)
    }

    /// CLIENT LASTINDEX ON, ATTRIBUTE or OFF.
    pub fn set_shown(&self, is_shown: bool, is_attached: bool) {
        self.is_attached.store(is_attached, Relaxed);
        self.is_shown.store(is_shown, Relaxed);
    }

    /// Forgets all indexes.
    pub fn forget(&self) {
        self.highest.store(0, Relaxed);
        self.last.store(0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_may_have_written_whatever_it_answers() {
        let (position, refusal) = (Position::default(), ReplyError::ClusterDown("sorry".into()));
        position.note(Reply::Error(refusal.clone()));
        assert!(!position.needs_barrier());
        position.note(Reply::Error(ReplyError::Raw(refusal.to_string())));
        assert!(position.needs_barrier());
    }
}
