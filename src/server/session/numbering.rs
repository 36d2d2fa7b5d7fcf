//! CLIENT SESSION and CLIENT SEQ: the numbers by which the log knows a write that a client sends again.
//!
//! In a session every write needs a number. Otherwise one whose CLIENT SEQ was refused would go through without,
//! and be applied twice.

use proto::log::v1::Item;
use resp::ReplyError;

use super::{Plan, Session};
use talus_base::config::Consistency;
use talus_commands::verbs::{AdminVerb, PositionVerb};

/// What a connection has said; 0 is nothing.
#[derive(Debug, Default)]
pub struct Numbering {
    session: u64,
    /// Of the next write.
    sequence: u64,
}

impl Numbering {
    /// Goes on in a session, or in none.
    pub fn of(session: u64) -> Self {
        Self { session, sequence: 0 }
    }

    /// Goes on in a session that the log is yet to open.
    pub fn open(&mut self) -> Plan {
        *self = Self::of(rand::random_range(1..=u64::MAX));
        Plan::Admin(AdminVerb::Position(PositionVerb::OpenSession(self.session)))
    }

    pub fn is_on(&self) -> bool {
        self.session != 0
    }

    /// Gives the next write a number.
    pub fn announce(&mut self, sequence: u64) -> Result<(), ReplyError> {
        if !self.is_on() {
            return Err(ReplyError::Raw("ERR CLIENT SEQ without CLIENT SESSION".into()));
        }
        self.sequence = sequence;
        Ok(())
    }
}

impl Session {
    /// Whether its writes ask the log for their index.
    pub fn wants_index(&self) -> bool {
        self.consistency == Consistency::Session || self.client.position.is_shown()
    }

    /// An item that is to go into the log, with what the connection has said about it.
    pub(super) fn number(&mut self, item: Item) -> Result<Item, ReplyError> {
        let (session, sequence) =
            (self.numbering.session, std::mem::take(&mut self.numbering.sequence));
        if session != 0 && sequence == 0 {
            return Err(ReplyError::Raw("ERR in a session each write needs CLIENT SEQ".into()));
        }
        Ok(Item { session, sequence, wants_index: self.wants_index(), ..item })
    }
}

/// What a write hears that would wait in a session: its retry could wait beside it, and miss what it takes.
pub fn cannot_block() -> ReplyError {
    ReplyError::Raw(
        "ERR in a session writes cannot block; use the non-blocking form of the command".into(),
    )
}
