//! A shard's answer to a message. It travels as an array, so it cannot be confused with an error of the router.

use resp::{Reply, ReplyError};

use super::Key;

/// The result of a successful `Prepare` or `Decide`.
#[derive(Debug, Clone, PartialEq)]
pub struct Accepted {
    /// The log index of the message.
    pub index: u64,
    /// The time at which the transaction runs in this shard.
    pub time_ms: u64,
    /// After `Prepare`, 1 if any round changes data in this shard. After `Decide`, the total of all shards.
    pub parts: u32,
    /// One for each step of the message. The error of a command is an ordinary reply.
    pub replies: Vec<Reply>,
}

/// Every vote on `Prepare` or `Decide` other than `Accepted` proves that the message locked and committed nothing.
#[derive(Debug, Clone, PartialEq)]
pub enum Vote {
    Accepted(Accepted),
    /// A key is locked or reserved. The attempt may keep its locks and resend only if it is older than all rivals.
    Conflict {
        key: Key,
        may_wait: bool,
    },
    /// The shard is paused, or has too much prepared work. The request is retried later.
    Paused,
    /// A watched key has changed.
    WatchFailed,
    /// The attempt has ended or cannot begin. Also the answer to the renewal of a pause that has ended.
    Aborted,
    /// A definite error: an outdated range or user, a write restriction or an exceeded budget.
    Refused(ReplyError),
    /// The client's session already determines the reply to this numbered write. The attempt must abort.
    Repeated {
        index: u64,
        reply: Reply,
    },
    /// `Resolve` found the record of a decision at this index.
    Committed {
        index: u64,
        parts: u32,
    },
    /// `Commit`, `Abort`, `Forget` or `Withdraw` was applied at this index.
    Done {
        index: u64,
    },
    /// After `Pause` or `Resume`: where the shard's range ends, and how many intents it has.
    Status {
        end: u16,
        intents: u64,
    },
}

impl Vote {
    /// Encodes it as a tag, three numbers and any number of replies.
    pub fn into_reply(self) -> Reply {
        let (head, rest): ([u64; 4], Vec<Reply>) = match self {
            Self::Accepted(it) => ([1, it.index, it.time_ms, it.parts.into()], it.replies),
            Self::Conflict { key, may_wait } => {
                ([2, key.db.into(), may_wait.into(), 0], vec![Reply::Bulk(key.name)])
            }
            Self::Paused => ([3, 0, 0, 0], vec![]),
            Self::WatchFailed => ([4, 0, 0, 0], vec![]),
            Self::Aborted => ([5, 0, 0, 0], vec![]),
            Self::Refused(error) => ([6, 0, 0, 0], vec![Reply::Error(error)]),
            Self::Repeated { index, reply } => ([7, index, 0, 0], vec![reply]),
            Self::Committed { index, parts } => ([8, index, parts.into(), 0], vec![]),
            Self::Done { index } => ([9, index, 0, 0], vec![]),
            Self::Status { end, intents } => ([10, end.into(), intents, 0], vec![]),
        };
        let head = head.map(|number| Reply::Integer(number.cast_signed()));
        Reply::Array(head.into_iter().chain(rest).collect())
    }

    /// Decodes the reply to a message.
    ///
    /// # Errors
    /// The shard did not vote. The message may have been applied if the code is `UNCERTAIN`.
    pub fn of(reply: Reply) -> Result<Self, ReplyError> {
        let vote = match reply {
            Reply::Error(error) => return Err(error),
            Reply::Array(fields) => Self::decode(fields),
            _ => None,
        };
        vote.ok_or(ReplyError::Uncertain("a shard sent an unreadable transaction vote"))
    }

    fn decode(fields: Vec<Reply>) -> Option<Self> {
        let mut fields = fields.into_iter();
        let mut number = || match fields.next() {
            Some(Reply::Integer(number)) => Some(number.cast_unsigned()),
            _ => None,
        };
        Some(match [number()?, number()?, number()?, number()?] {
            [1, index, time_ms, parts] => {
                let parts = parts.try_into().ok()?;
                Self::Accepted(Accepted { index, time_ms, parts, replies: fields.collect() })
            }
            [2, db, may_wait, _] => {
                let Reply::Bulk(name) = fields.next()? else { return None };
                Self::Conflict {
                    key: Key { db: db.try_into().ok()?, name },
                    may_wait: may_wait != 0,
                }
            }
            [3, ..] => Self::Paused,
            [4, ..] => Self::WatchFailed,
            [5, ..] => Self::Aborted,
            [6, ..] => {
                let Reply::Error(error) = fields.next()? else { return None };
                Self::Refused(error)
            }
            [7, index, ..] => Self::Repeated { index, reply: fields.next()? },
            [8, index, parts, _] => Self::Committed { index, parts: parts.try_into().ok()? },
            [9, index, ..] => Self::Done { index },
            [10, end, intents, _] => Self::Status { end: end.try_into().ok()?, intents },
            _ => return None,
        })
    }
}
